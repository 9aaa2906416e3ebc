"""Prints the names and parameters of this package. `check` compares them with api.txt."""

from collections.abc import Iterator
from pathlib import Path

import griffe

HERE = Path(__file__).parent
# Programs use these through Python's syntax. Only the package itself calls its constructors.
PROTOCOLS = {"__aenter__", "__aexit__", "__aiter__", "__anext__"}
# These need further packages, so `import neblo` leaves them out.
OPTIONAL_MODULES = ["asgi", "httpx"]


def list_promises(path: str, item: griffe.Object) -> Iterator[str]:
    """Yields one line for each fact that a program can rely on. A new optional parameter changes none of them."""
    if isinstance(item, griffe.Function):
        required = ", ".join(parameter.name for parameter in item.parameters if parameter.required)
        yield f"{'async ' if 'async' in item.labels else ''}def {path}({required}) -> {item.returns}"
        for position, parameter in enumerate(item.parameters):
            how = "by keyword" if parameter.kind is griffe.ParameterKind.keyword_only else f"at position {position}"
            if parameter.annotation:
                default = "" if parameter.required else f" = {parameter.default}"
                yield f"{path} takes {parameter.name}: {parameter.annotation}{default} {how}"
    elif isinstance(item, griffe.Class):
        yield f"class {path}"
        yield from (f"{path} inherits {base}" for base in item.bases)
        for name, member in item.all_members.items():
            if name in PROTOCOLS or not name.startswith("_"):
                yield from list_promises(f"{path}.{name}", resolve(member))
    else:
        yield f"attribute {path}"


def resolve(member: griffe.Object | griffe.Alias) -> griffe.Object:
    return member.final_target if isinstance(member, griffe.Alias) else member


def main() -> None:
    package = griffe.load("neblo", search_paths=[HERE / "src"])
    names = map(str, package.exports or [])
    promises = [line for name in names for line in list_promises(name, resolve(package[name]))]
    for module in OPTIONAL_MODULES:
        for path in (f"{module}.{name}" for name in package[module].exports or []):
            promises += list_promises(path, resolve(package[path]))
    print(*promises, sep="\n")


main()
