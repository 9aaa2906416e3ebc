// Prints the names and types of this package, which the checks compare with api.txt. Run `tsc` first.

import { fileURLToPath } from 'node:url';

import ts from 'typescript';

const entry = fileURLToPath(new URL('dist/index.d.ts', import.meta.url));
const program = ts.createProgram([entry], { strict: true, module: ts.ModuleKind.NodeNext, types: ['node'] });
const checker = program.getTypeChecker();

const describe = type => checker.typeToString(type, undefined, ts.TypeFormatFlags.NoTruncation);
const isOwn = symbol => symbol.declarations?.some(node => !node.getSourceFile().fileName.includes('node_modules'));

/** Yields one line for each fact that a program can rely on. A new optional parameter or option changes none of them. */
function* listValue(path, symbol) {
  const type = checker.getTypeOfSymbol(symbol);
  const signatures = type.getCallSignatures();
  if (signatures.length === 0) yield `${path}: ${describe(type)}`;
  for (const signature of signatures) {
    yield `${path} needs ${signature.minArgumentCount} arguments, and returns ${describe(signature.getReturnType())}`;
    for (const [position, parameter] of signature.parameters.entries()) {
      yield `${path} takes ${describe(checker.getTypeOfSymbol(parameter))} at position ${position}`;
    }
  }
}

function* listExport(alias) {
  const symbol = checker.getAliasedSymbol(alias);
  if (symbol.flags & ts.SymbolFlags.Function) return yield* listValue(alias.name, symbol);
  const type = checker.getDeclaredTypeOfSymbol(symbol);
  yield `type ${alias.name}`;
  for (const base of type.getBaseTypes() ?? []) yield `${alias.name} extends ${describe(base)}`;
  if (type.isUnion()) return yield* type.types.map(variant => `${alias.name} may be ${describe(variant)}`);
  for (const member of type.getProperties().filter(member => isOwn(member) && !/^(#|_[a-z])/.test(member.name))) {
    // The name of a symbol, such as `asyncIterator`, ends with a number that the compiler chooses.
    yield* listValue(`${alias.name}.${member.name.replace(/@\d+$/, '')}`, member);
  }
}

const exported = checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(entry)));
const promises = exported.flatMap(alias => [...listExport(alias)]);
console.log(promises.join('\n'));
