"""Writes the types and generics of rustdoc's JSON as Rust."""

from collections.abc import Iterable

from .compiler import Failure, Json
from .names import Names
from .surface import Item


class Scope:
    """The generics of one claim. It collects parameters and bounds while it writes types."""

    def __init__(self, item: Item, names: Names) -> None:
        self.item, self.names = item, names
        self.lifetimes, self.parameters, self.predicates = [], [], []
        # What stands for `Self`, or for another parameter.
        self.substitutes = {}
        # Returns what stands for an elided lifetime.
        self.elide = lambda: "'_"
        # Whether `impl Trait` is an argument, and so becomes a parameter.
        self.in_argument = False
        self.has_opaque_type = False

    def declare(self, generics: Json) -> list[str]:
        """Adds parameters with their bounds. Returns them as arguments."""
        names = self.add_parameters(generics)
        self.require(generics)
        return names

    def add_parameters(self, generics: Json) -> list[str]:
        names = []
        for parameter in generics["params"]:
            name, [(kind, details)] = parameter["name"], parameter["kind"].items()
            if name == "'_" or details.get("is_synthetic"):
                continue
            names.append(name)
            declaration = f"const {name}: {self.write_type(details['type'])}" if kind == "const" else name
            declared = self.lifetimes if kind == "lifetime" else self.parameters
            if declaration not in declared:
                declared.append(declaration)
        return names

    def require(self, generics: Json) -> None:
        """Adds the bounds of some generics."""
        for parameter in generics["params"]:
            name, [(kind, details)] = parameter["name"], parameter["kind"].items()
            if kind == "lifetime":
                self.add_predicate(self.write_lifetime(name), " + ".join(details["outlives"]))
            elif kind == "type" and not details["is_synthetic"]:
                self.add_predicate(self.substitutes.get(name, name), self.write_bounds(details["bounds"]))
        for predicate in generics["where_predicates"]:
            [(kind, details)] = predicate.items()
            if kind == "bound_predicate":
                subject = write_binder(details["generic_params"]) + self.write_type(details["type"])
                self.add_predicate(subject, self.write_bounds(details["bounds"]))
            elif kind == "lifetime_predicate":
                self.add_predicate(details["lifetime"], " + ".join(details["outlives"]))
            else:
                self.predicates.append(f"{self.write_type(details['lhs'])} = {self.write_term(details['rhs'])}")

    def add_predicate(self, subject: str, bounds: str) -> None:
        # Rustc refuses a second `?Sized`.
        if any(text.startswith(f"{subject}: ") and "?Sized" in text for text in self.predicates):
            bounds = " + ".join(bound for bound in bounds.split(" + ") if bound != "?Sized")
        if bounds and f"{subject}: {bounds}" not in self.predicates:
            self.predicates.append(f"{subject}: {bounds}")

    def add_lifetime(self) -> str:
        self.lifetimes.append(f"'_{len(self.lifetimes)}")
        return self.lifetimes[-1]

    def write_generics(self) -> str:
        return write_list(self.lifetimes + self.parameters)

    def write_where(self) -> str:
        return f" where {', '.join(self.predicates)}" if self.predicates else ""

    def write_function(self, name: str, inputs: str, output: str | None, body: str, qualifier: str = "") -> str:
        output = f" -> {output}" if output else ""
        return f"{qualifier}fn {name}{self.write_generics()}({inputs}){output}{self.write_where()} {{ {body} }}"

    def write_lifetime(self, lifetime: str | None) -> str:
        return self.elide() if lifetime in (None, "'_") else self.substitutes.get(lifetime, lifetime)

    def write_type(self, json: Json) -> str:
        [(kind, inner)] = json.items()
        if kind == "resolved_path":
            return self.write_path(inner)
        if kind == "generic":
            return self.substitutes.get(inner, inner)
        if kind == "primitive":
            return "!" if inner == "never" else inner
        if kind == "tuple":
            return write_tuple(map(self.write_type, inner))
        if kind == "slice":
            return f"[{self.write_type(inner)}]"
        if kind == "array":
            return f"[{self.write_type(inner['type'])}; {inner['len']}]"
        if kind == "borrowed_ref":
            lifetime = self.write_lifetime(inner["lifetime"])
            return f"&{lifetime} {'mut ' * inner['is_mutable']}{self.write_pointee(inner['type'])}".replace("&'_ ", "&")
        if kind == "raw_pointer":
            return f"*{'mut' if inner['is_mutable'] else 'const'} {self.write_pointee(inner['type'])}"
        if kind == "dyn_trait":
            bounds = [
                write_binder(bound["generic_params"]) + self.write_path(bound["trait"]) for bound in inner["traits"]
            ]
            return "dyn " + " + ".join(bounds + ([self.write_lifetime(inner["lifetime"])] if inner["lifetime"] else []))
        if kind == "impl_trait" and self.in_argument:
            self.parameters.append(name := f"Impl{len(self.parameters)}")
            self.add_predicate(name, self.write_bounds(inner))
            return name
        if kind == "impl_trait":
            self.has_opaque_type = True
            return f"impl {self.write_bounds(inner)}"
        if kind == "function_pointer":
            signature = self.write_signature([json for _, json in inner["sig"]["inputs"]], inner["sig"]["output"])
            return f"{write_binder(inner['generic_params'])}fn{signature}"
        if kind == "qualified_path":
            owner = self.write_type(inner["self_type"])
            # `T::Item` leaves out the arguments of the trait.
            if inner["trait"] and inner["trait"]["path"]:
                owner = f"<{owner} as {self.write_path(inner['trait'])}>"
            return f"{owner}::{inner['name']}{self.write_arguments(inner['args'])}"
        raise Failure(f"Unknown kind of type: {kind}")

    def write_pointee(self, json: Json) -> str:
        text = self.write_type(json)
        return f"({text})" if text.startswith(("dyn ", "impl ")) and " + " in text else text

    def write_path(self, path: Json, constraints: Iterable[str] = ()) -> str:
        return self.names.name(self.item.get(path["id"]), path["path"]) + self.write_arguments(
            path["args"], constraints
        )

    def write_arguments(self, arguments: Json | None, constraints: Iterable[str] = ()) -> str:
        if arguments and "parenthesized" in arguments:
            return self.write_signature(**arguments["parenthesized"])
        angled = arguments["angle_bracketed"] if arguments else {"args": [], "constraints": []}
        texts = [self.write_term(argument) for argument in angled["args"]]
        for constraint in angled["constraints"]:
            [(kind, binding)] = constraint["binding"].items()
            value = f" = {self.write_term(binding)}" if kind == "equality" else f": {self.write_bounds(binding)}"
            texts.append(constraint["name"] + value)
        return write_list([*texts, *constraints])

    def write_term(self, term: Json) -> str:
        [(kind, inner)] = term.items()
        if kind == "lifetime":
            return self.write_lifetime(inner)
        if kind == "type":
            return self.write_type(inner)
        text = inner["expr"]
        if text.replace("_", "").isdigit() or any(
            parameter.startswith(f"const {text}:") for parameter in self.parameters
        ):
            return text
        return self.substitutes.get(text) or self.names.add_placeholder()

    def write_signature(self, inputs: list[Json], output: Json | None) -> str:
        """Writes the signature of a closure or function pointer, whose elided lifetimes are its own."""
        outer, self.elide = self.elide, lambda: "'_"
        text = f"({', '.join(map(self.write_type, inputs))})" + (f" -> {self.write_pointee(output)}" if output else "")
        self.elide = outer
        return text

    def write_bounds(self, bounds: list[Json]) -> str:
        texts = []
        for bound in bounds:
            [(kind, inner)] = bound.items()
            if kind == "trait_bound":
                modifier = "?" if inner["modifier"] == "maybe" else ""
                texts.append(write_binder(inner["generic_params"]) + modifier + self.write_path(inner["trait"]))
            elif kind == "outlives":
                texts.append(self.write_lifetime(inner))
            else:
                texts.append(
                    f"use<{', '.join(entry.get('param') or self.write_lifetime(entry['lifetime']) for entry in inner)}>"
                )
        return " + ".join(texts)


def write_list(texts: list[str]) -> str:
    return f"<{', '.join(texts)}>" if texts else ""


def write_tuple(texts: Iterable[str]) -> str:
    texts = list(texts)
    return f"({', '.join(texts)}{',' * (len(texts) == 1)})"


def write_binder(parameters: list[Json]) -> str:
    return f"for{write_list([parameter['name'] for parameter in parameters])} " if parameters else ""
