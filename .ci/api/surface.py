"""Finds all public items in rustdoc's JSON, and all paths that lead to them."""

import json
import re
from dataclasses import dataclass
from typing import Any

from .compiler import Json


@dataclass(frozen=True)
class Item:
    """An item, as the JSON of one library knows it."""

    surface: "Surface"
    package: str
    id: int

    def get(self, other_id: int) -> "Item":
        """Returns an item that this one refers to. For another library's item, that is its definition there."""
        other = Item(self.surface, self.package, other_id)
        if not other.is_defined and other.summary:
            return self.surface.definitions.get((other.summary["kind"], *other.summary["path"]), other)
        return other

    @property
    def document(self) -> Json:
        return self.surface.documents[self.package]

    @property
    def json(self) -> Json:
        return self.document["index"][str(self.id)]

    @property
    def summary(self) -> Json | None:
        return self.document["paths"].get(str(self.id))

    @property
    def is_defined(self) -> bool:
        """Whether this library defines it."""
        return str(self.id) in self.document["index"] and self.json["crate_id"] == 0

    @property
    def name(self) -> str:
        return self.json["name"]

    @property
    def kind(self) -> str:
        return next(iter(self.json["inner"])) if self.is_defined else "foreign"

    @property
    def inner(self) -> Any:
        """What is special to its kind: an object, but for a macro its text."""
        return self.json["inner"][self.kind]

    @property
    def is_non_exhaustive(self) -> bool:
        return "non_exhaustive" in json.dumps(self.json["attrs"])

    @property
    def form(self) -> tuple[str, list["Item | None"]]:
        """For a struct or a variant: `unit`, `tuple` or `named`, and its fields. A private field is `None`."""
        kind = self.inner["kind"]
        if isinstance(kind, str):
            return "unit", []
        if "tuple" in kind:
            return "tuple", [None if field is None else self.get(field) for field in kind["tuple"]]
        [named] = kind.values()
        return "named", [*map(self.get, named["fields"]), *[None] * named["has_stripped_fields"]]

    @property
    def is_rigid(self) -> bool:
        """Whether programs can name all its fields or variants, so that it can never get another."""
        if self.kind == "enum":
            return not self.is_non_exhaustive
        return self.kind in ("struct", "variant") and not self.is_non_exhaustive and None not in self.form[1]

    @property
    def rules(self) -> list[str]:
        """The patterns that a macro accepts."""
        return [
            " ".join(rule.split())
            for rule in re.findall(r"(.*?) => \{ \.\.\. \};", self.inner.partition("{")[2], re.DOTALL)
        ]


class Surface:
    """All that programs can name in some libraries."""

    def __init__(self, documents: dict[str, Json]) -> None:
        self.documents = documents
        self.definitions = {
            (summary["kind"], *summary["path"]): Item(self, package, int(item_id))
            for package, document in documents.items()
            for item_id, summary in document["paths"].items()
            if summary["crate_id"] == 0
        }
        # For each item its paths, each with the library in which it starts.
        self.paths = {}
        for package, document in documents.items():
            root = Item(self, package, document["root"])
            self.visit(package, root, root.name, [])
        for item, paths in self.paths.items():
            home = "::".join(item.summary["path"]) if item.summary else ""
            paths.sort(
                key=lambda entry: (
                    entry[0] != item.package,
                    not home.startswith(entry[1].rpartition("::")[0]),
                    len(entry[1]),
                    entry[1],
                )
            )

    def name(self, item: Item) -> str:
        """Returns the shortest path of an item in its own library, if possible on the way to its definition."""
        return self.paths[item][0][1]

    def list_foreign_items(self) -> list[Item]:
        """Returns the types and traits of other crates that the libraries mention."""
        items = set()
        for package, document in self.documents.items():
            own = [item for item in document["index"].values() if item["crate_id"] == 0]
            text = json.dumps([item["inner"] for item in own if not item["inner"].get("impl", {}).get("blanket_impl")])
            root = Item(self, package, document["root"])
            items |= {root.get(int(number)) for number in re.findall(r'"id": (\d+)', text)}
        return [item for item in items if not item.is_defined]

    def visit(self, package: str, item: Item, path: str, parents: list[Item]) -> None:
        self.paths.setdefault(item, []).append((package, path))
        if item.kind == "module" and item not in parents:
            for name, child in self.list_children(item, []):
                self.visit(package, child, f"{path}::{escape(name)}", [*parents, item])

    def list_children(self, parent: Item, seen: list[Item]) -> list[tuple[str, Item]]:
        if parent.kind == "enum":
            return [(variant.name, variant) for variant in map(parent.get, parent.inner["variants"])]
        own, globbed = [], []
        for child in map(parent.get, parent.inner["items"]):
            if child.kind == "use":
                target = child.get(child.inner["id"])
                if not child.inner["is_glob"]:
                    own.append((child.inner["name"], target))
                elif target.is_defined and target not in seen:
                    globbed += self.list_children(target, [*seen, parent])
            elif child.kind not in ("impl", "foreign") and not (child.kind == "module" and child.inner["is_stripped"]):
                own.append((child.name, child))
        # A name hides the same name from a glob, but types and values do not hide each other.
        taken = {(name, is_value(item)) for name, item in own}
        children = own + [(name, item) for name, item in globbed if (name, is_value(item)) not in taken]
        return [(name, item) for name, item in dict.fromkeys(children) if name != "_"]


KEYWORDS = {
    "as",
    "async",
    "await",
    "box",
    "do",
    "dyn",
    "final",
    "fn",
    "for",
    "gen",
    "in",
    "loop",
    "match",
    "mod",
    "move",
    "ref",
    "static",
    "try",
    "type",
    "use",
    "where",
    "yield",
}


def is_value(item: Item) -> bool:
    return item.kind in ("function", "constant", "static")


def escape(name: str) -> str:
    return f"r#{name}" if name in KEYWORDS else name
