"""Writes claims: lines of Rust that compile only as long as an item keeps its shape.

A result often passes through a tuple in a variable. That rules out coercions, so its type must stay exactly the same.
"""

import re
from collections.abc import Callable, Iterator
from contextlib import suppress

from .names import Names, Unnameable
from .snapshot import RULE
from .surface import Item, Surface, escape
from .syntax import Scope, write_list, write_tuple

AUTO_TRAITS = ["Send", "Sync", "Unpin", "std::panic::UnwindSafe", "std::panic::RefUnwindSafe"]
# No program can rely on these.
IGNORED_TRAITS = {"Drop", "Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}


class Guess(str):
    """A claim that may be false. Rustdoc does not know the traits of a future, for example, so rustc must try them."""


def list_claims(surface: Surface, names: Names) -> list[tuple[str, str, str]]:
    """Returns triples of a library, the path of an item, and a claim about it."""
    claims = []
    for item, paths in surface.paths.items():
        writer = Writer(item, surface.name(item), names)
        for package, path in paths:
            claims += [(package, path, claim) for claim in writer.write_path_claims(path)]
        claims += [(paths[0][0], writer.path, claim) for claim in writer.write_claims()]
    return sorted(dict.fromkeys(claims), key=lambda claim: claim[:2])


class Writer:
    """Writes the claims about one item."""

    def __init__(self, item: Item, path: str, names: Names) -> None:
        self.item, self.path, self.names = item, path, names

    def open_scope(self) -> Scope:
        return Scope(self.item, self.names)

    def open_type(self) -> tuple[Scope, list[str]]:
        """Returns a scope with the generics of the item, and the arguments that name it there."""
        scope = self.open_scope()
        arguments = [parameter["name"] for parameter in self.item.inner["generics"]["params"]]
        scope.substitutes["Self"] = "This" if self.item.kind == "trait" else self.path + write_list(arguments)
        scope.declare(self.item.inner["generics"])
        if self.item.kind == "trait":
            scope.parameters.append("This")
        if self.item.kind == "type_alias":
            self.inherit_bounds(scope)
        return scope, arguments

    def write_path_claims(self, path: str) -> Iterator[str]:
        """The item is there, and it is the same under all its paths."""
        kind = self.item.kind
        if kind == "function":
            yield from self.write_function_claims(self.item, lambda: (self.open_scope(), path))
        elif kind in ("constant", "static"):
            yield self.write_value_claim(self.item, self.open_scope(), path)
        elif kind in ("struct", "enum", "union", "type_alias") and path != self.path:
            scope, arguments = self.open_type()
            yield scope.write_function(
                "same", f"x: ({path}{write_list(arguments)},)", f"({scope.substitutes['Self']},)", "x"
            )
        elif kind == "trait" and path != self.path:
            scope, arguments = self.open_type()
            scope.add_predicate("This", path + write_list(arguments))
            yield scope.write_function("same", "x: This", f"impl {self.path}{write_list(arguments)}", "x")
        else:
            yield f"use {path} as _;"
        if kind == "foreign" and self.item.summary["kind"] in ("struct", "enum"):
            yield Guess(f"fn same(x: ({path},)) -> ({self.names.name(self.item, path)},) {{ x }}")
        # A type alias would pass the claim above, but it offers neither variants for import nor a constructor.
        if kind == "enum" and self.item.inner["variants"]:
            yield f"use {path}::*;"
        if kind == "struct" and self.item.is_rigid and self.item.form[0] != "named" and path != self.path:
            scope, arguments = self.open_type()
            yield scope.write_function(
                "constructor", f"{path}{'(..)' * (self.item.form[0] == 'tuple')}: {path}{write_list(arguments)}", "", ""
            )

    def write_claims(self) -> Iterator[str]:
        kind = self.item.kind
        if kind == "struct":
            yield from self.write_field_claims(self.item, self.path)
        elif kind == "enum":
            yield from self.write_enum_claims()
        elif kind == "trait":
            yield from self.write_trait_claims()
        elif kind == "type_alias":
            scope, _ = self.open_type()
            yield scope.write_function(
                "alias", f"x: ({scope.substitutes['Self']},)", f"({scope.write_type(self.item.inner['type'])},)", "x"
            )
        elif kind == "macro":
            yield from (RULE + rule for rule in self.item.rules)
        if kind in ("struct", "enum", "union", "type_alias"):
            yield from self.write_default_claims()
        if kind in ("struct", "enum", "union", "trait"):
            yield from self.write_impl_claims()

    def inherit_bounds(self, scope: Scope) -> None:
        """An alias states no bounds, but needs those of the type behind it."""
        path = self.item.inner["type"].get("resolved_path")
        target = path and self.item.get(path["id"])
        if target and target.is_defined and path["args"]:
            arguments = map(scope.write_term, path["args"]["angle_bracketed"]["args"])
            inner = Scope(target, self.names)
            # The alias may leave out parameters that have a default.
            inner.substitutes = dict(
                zip((parameter["name"] for parameter in target.inner["generics"]["params"]), arguments, strict=False)
            )
            inner.require(target.inner["generics"])
            scope.predicates += [
                text for text in inner.predicates if "?Sized" not in text and text.split(":")[0] in scope.parameters
            ]

    def write_default_claims(self) -> Iterator[str]:
        parameters = self.item.inner["generics"]["params"]
        defaults = {
            parameter["name"]: next(iter(parameter["kind"].values())).get("default") for parameter in parameters
        }
        if any(defaults.values()):
            scope, required = self.open_scope(), [name for name, default in defaults.items() if not default]
            scope.declare(
                {
                    "params": [parameter for parameter in parameters if parameter["name"] in required],
                    "where_predicates": [],
                }
            )
            full = [
                scope.write_type(default) if isinstance(default, dict) else default or name
                for name, default in defaults.items()
            ]
            yield scope.write_function(
                "defaults", f"x: ({self.path}{write_list(required)},)", f"({self.path}{write_list(full)},)", "x"
            )

    def write_field_claims(self, owner: Item, path: str) -> Iterator[str]:
        """The public fields of a struct or variant keep their types. A rigid one has no others."""
        form, fields = owner.form
        scope, _ = self.open_type()
        has_drop = any(impl.inner["trait"] and name_trait(impl) == "Drop" for impl in self.list_impls())
        reference = f"&{scope.add_lifetime()} " if has_drop else ""
        bindings, types = [], {}
        for index, field in enumerate(filter(None, fields)):
            with suppress(Unnameable):
                types[f"f{index}"] = reference + scope.write_type(field.inner)
            bindings.append(f"f{index}" if owner.is_rigid and form == "tuple" else f"{escape(field.name)}: f{index}")
        if not owner.is_rigid:
            pattern = f"{path} {{ {', '.join([*bindings, '..'])} }}"
        else:
            pattern = (
                path + {"unit": "", "tuple": f"({', '.join(bindings)})", "named": f" {{ {', '.join(bindings)} }}"}[form]
            )
        body = f"let {pattern} = x{' else { loop {} }' * (owner.kind == 'variant')}; let r = {write_tuple(types)}; r"
        if bindings or owner.is_rigid or owner.kind == "variant":
            name = escape(owner.name) if owner.kind == "variant" else "fields"
            yield scope.write_function(
                name, f"x: {reference}{scope.substitutes['Self']}", write_tuple(types.values()), body
            )

    def write_enum_claims(self) -> Iterator[str]:
        variants = [*map(self.item.get, self.item.inner["variants"])]
        for variant in variants:
            yield from self.write_field_claims(variant, f"{self.path}::{variant.name}")
        if not self.item.is_rigid:
            return
        scope, _ = self.open_type()
        arms = "".join(f"E::{variant.name} {{ .. }} => (), " for variant in variants)
        yield scope.write_function(
            "variants", f"x: {scope.substitutes['Self']}", "", f"use {self.path} as E; match x {{ {arms}}}"
        )
        if variants and all(variant.form[0] == "unit" for variant in variants):
            value, checks = -1, []
            for variant in variants:
                value = int(variant.inner["discriminant"]["value"]) if variant.inner["discriminant"] else value + 1
                checks.append(f"let _: [(); 1] = [(); (E::{variant.name} as i128 == {value}) as usize];")
            yield f"fn discriminants() {{ use {self.path} as E; {' '.join(checks)} }}"

    def write_trait_claims(self) -> Iterator[str]:
        inner = self.item.inner
        members = [*map(self.item.get, inner["items"])]

        def open_trait() -> tuple[Scope, str]:
            scope, arguments = self.open_type()
            scope.add_predicate("This", self.path + write_list(arguments))
            return scope, f"<This as {self.path}{write_list(arguments)}>"

        for member in members:
            yield from self.write_member_claims(member, open_trait)
        if inner["bounds"]:
            scope, _ = open_trait()
            yield scope.write_function(
                "supertraits", "x: This", f"impl Sized + {scope.write_bounds(inner['bounds'])}", "x"
            )
        if inner["is_dyn_compatible"]:
            scope, arguments = self.open_type()
            types = [member.name for member in members if member.kind == "assoc_type"]
            scope.parameters += types
            arguments = write_list(arguments + [f"{name} = {name}" for name in types])
            yield Guess(scope.write_function("dyn_compatible", f"_: &dyn {self.path}{arguments}", "", ""))
        # Programs cannot implement a trait that has an implementation for all types.
        kind = Guess if any("generic" in impl.inner["for"] for impl in self.list_impls()) else str
        required = [member for member in members if not any(map(member.inner.get, ["has_body", "value"]))]
        yield kind(self.write_implementation(required))
        if required != members:
            yield kind(self.write_implementation(members))

    def write_implementation(self, members: list[Item]) -> str:
        scope, arguments = self.open_type()
        scope.substitutes = {}
        types, texts = ["This"], []
        scope.add_predicate("Self", scope.write_bounds(self.item.inner["bounds"]))
        for member in members:
            if member.kind == "assoc_type":
                types.append(name := f"Type{len(types)}")
                scope.parameters.append(name)
                scope.add_predicate(name, scope.write_bounds(member.inner["bounds"]))
                texts.append(f"type {member.name} = {name};")
            elif member.kind == "assoc_const":
                texts.append(f"const {member.name}: {scope.write_type(member.inner['type'])} = panic!();")
            else:
                method, signature = self.open_scope(), member.inner["sig"]
                method.declare(member.inner["generics"])
                inputs = ", ".join(
                    f"{'self' if name == 'self' else '_'}: {method.write_type(json)}"
                    for name, json in signature["inputs"]
                )
                method.has_opaque_type = False
                output = signature["output"] and method.write_type(signature["output"])
                body = "async { loop {} }" if method.has_opaque_type else "loop {}"
                texts.append(
                    method.write_function(
                        escape(member.name), inputs, output, body, "async " * member.inner["header"]["is_async"]
                    )
                )
        header = (
            f"impl{scope.write_generics()} {self.path}{write_list(arguments)} "
            f"for Own{write_list(types)}{scope.write_where()}"
        )
        return (
            f"fn implementation() {{ struct Own{write_list(types)}{write_tuple(types)}; "
            f"{header} {{ {' '.join(texts)} }} }}"
        )

    def list_impls(self) -> list[Item]:
        impls = map(self.item.get, self.item.inner.get("impls", self.item.inner.get("implementations", [])))
        return [
            impl
            for impl in impls
            if impl.is_defined and not impl.inner["blanket_impl"] and not impl.inner["is_negative"]
        ]

    def open_impl(self, impl: Item) -> tuple[Scope, str]:
        scope = self.open_type()[0] if impl.inner["is_synthetic"] else self.open_scope()
        scope.elide = scope.add_lifetime
        scope.add_parameters(impl.inner["generics"])
        scope.substitutes["Self"] = scope.write_type(impl.inner["for"])
        scope.require(impl.inner["generics"])
        return scope, f"<{scope.substitutes['Self']}>"

    def write_impl_claims(self) -> Iterator[str]:
        # Traits that a type has under the same bounds share one claim.
        traits = {}
        for impl in self.list_impls():
            members = [member for member in map(self.item.get, impl.inner["items"]) if member.is_defined]
            if not impl.inner["trait"]:
                for member in members:
                    yield from self.write_member_claims(member, lambda impl=impl: self.open_impl(impl))
            elif name_trait(impl) not in IGNORED_TRAITS and not self.is_claimed_by_type(impl):
                try:
                    scope, _ = self.open_impl(impl)
                    scope.write_path(impl.inner["trait"])
                except Unnameable:
                    continue
                scope, _ = self.open_impl(impl)
                constraints = []
                for member in members:
                    try:
                        if member.kind == "assoc_type" and not member.inner["generics"]["params"]:
                            constraints.append(f"{member.name} = {scope.write_type(member.inner['type'])}")
                    except Unnameable:
                        pass
                bound = scope.write_path(impl.inner["trait"], constraints)
                claim = scope.write_function(
                    "traits", f"x: Box<{scope.substitutes['Self']}>", "Box<impl ?Sized + \0>", "x"
                )
                traits.setdefault(claim, []).append(bound)
        for claim, bounds in traits.items():
            yield claim.replace("\0", " + ".join(sorted(set(bounds))))

    def is_claimed_by_type(self, impl: Item) -> bool | None:
        """Whether the item is a trait, and a public type of the same library lists this implementation too."""
        path = self.item.kind == "trait" and impl.inner["for"].get("resolved_path")
        owner = path and self.item.get(path["id"])
        return (
            owner
            and owner.package == self.item.package
            and owner in self.item.surface.paths
            and impl.id in owner.inner.get("impls", [])
        )

    def write_member_claims(self, member: Item, open_owner: Callable[[], tuple[Scope, str]]) -> Iterator[str]:
        def open_member() -> tuple[Scope, str]:
            scope, owner = open_owner()
            return scope, f"{owner}::{escape(member.name)}"

        if member.kind == "function":
            yield from self.write_function_claims(member, open_member)
        elif member.kind == "assoc_const":
            yield self.write_value_claim(member, *open_member())
        else:
            scope, path = open_member()
            bounds = " + ".join(filter(None, ["Sized", scope.write_bounds(member.inner["bounds"])]))
            yield scope.write_function(member.name, f"x: {path}", f"impl {bounds}", "x")

    def write_value_claim(self, value: Item, scope: Scope, path: str) -> str:
        scope.elide = lambda: "'static"
        text = scope.write_type(value.inner["type"])
        text, expression = (f"&'static {text}", f"&{path}") if value.kind == "static" else (text, f"const {{ {path} }}")
        return scope.write_function(escape(value.name), "", f"({text},)", f"let r = ({expression},); r")

    def write_function_claims(self, function: Item, open_function: Callable[[], tuple[Scope, str]]) -> Iterator[str]:
        name, signature, header = escape(function.name), function.inner["sig"], function.inner["header"]
        scope, path = open_function()
        try:
            explicit = [name for name in scope.declare(function.inner["generics"]) if not name.startswith("'")]
            scope.elide, scope.in_argument = scope.add_lifetime, True
            inputs = [scope.write_type(json) for _, json in signature["inputs"]]
        except Unnameable:
            yield Guess(scope.write_function(name, "", "", f"let _ = {path};"))
            return
        # An elided lifetime of the result is that of `&self`, or else the only one among the inputs.
        lifetimes = re.findall(r"'\w+", " ".join(text for text in inputs if text != scope.substitutes.get("Self")))
        scope.elide, scope.in_argument = lambda: lifetimes[0], False
        try:
            output = scope.write_type(signature["output"]) if signature["output"] else "()"
        except Unnameable:
            output, scope.has_opaque_type = "impl Sized", True
        path += f"::{write_list(explicit)}" if explicit else ""
        pointer = f"{'unsafe ' * header['is_unsafe']}fn({', '.join(inputs)})"
        parameters = ", ".join(f"a{index}: {text}" for index, text in enumerate(inputs))
        arguments = f"({', '.join(f'a{index}' for index in range(len(inputs)))})"
        if header["is_const"]:
            yield scope.write_function(name, parameters, output, path + arguments, "const ")
        if not header["is_async"] and not scope.has_opaque_type:
            yield scope.write_function(name, "", f"{pointer} -> {output}", path)
            return
        qualifier, wait = ("async ", ".await") if header["is_async"] else ("", "")
        yield scope.write_function(
            name, parameters, f"({output},)", f"let r = (({path} as {pointer} -> _){arguments}{wait},); r", qualifier
        )
        # Futures and `impl Trait` show their auto traits, although no signature names them.
        predicates = scope.predicates
        for trait in AUTO_TRAITS:
            bounds = " + ".join(dict.fromkeys(["Send", "Sync", trait]))
            scope.predicates = predicates + [
                f"{name}: {bounds}" for name in scope.parameters if not name.startswith("const ")
            ]
            label = f"{function.name}_is_{trait.split('::')[-1]}"
            yield Guess(scope.write_function(label, parameters, f"impl {trait}", path + arguments))
            if header["is_async"] and scope.has_opaque_type:
                yield Guess(
                    scope.write_function(label, parameters, f"impl {trait}", path + arguments + wait, qualifier)
                )


def name_trait(impl: Item) -> str:
    return impl.inner["trait"]["path"].split("::")[-1]
