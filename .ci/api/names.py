"""Finds a path by which a program can name an item."""

import dataclasses
from collections.abc import Callable
from pathlib import Path

from .compiler import Build, Crate, Failure
from .surface import Item, Surface

PRELUDE = {
    f"std::{path}": path.split("::")[1]
    for path in [
        "boxed::Box",
        "clone::Clone",
        "cmp::Eq",
        "cmp::Ord",
        "cmp::PartialEq",
        "cmp::PartialOrd",
        "convert::AsRef",
        "convert::From",
        "convert::Into",
        "default::Default",
        "future::Future",
        "iter::IntoIterator",
        "iter::Iterator",
        "marker::Copy",
        "marker::Send",
        "marker::Sized",
        "marker::Sync",
        "marker::Unpin",
        "ops::Fn",
        "ops::FnMut",
        "ops::FnOnce",
        "option::Option",
        "result::Result",
        "string::String",
        "vec::Vec",
    ]
}


class Unnameable(Exception):
    """No program can write this type or trait."""


class Names:
    """Names the items of the libraries, and those of other crates that they mention."""

    def __init__(self, build: Build, surface: Surface) -> None:
        self.surface = surface
        self.dependencies = {crate.metadata_file.stem: crate for crate in build.dependencies}
        self.used, self.placeholders = {}, []
        # Rustdoc knows where a foreign item is defined, which is often a private module. So rustc tries the parts of
        # that path.
        items = surface.list_foreign_items()
        crates = {crate.metadata_file: crate for item in items if (crate := self.find_crate(item))}
        self.refused = build.find_errors(
            [f"use {path};" for item in items for path in self.list_candidates(item, alias)],
            [dataclasses.replace(crate, name=alias(crate)) for crate in crates.values()],
        )

    def name(self, item: Item, written: str) -> str:
        if item.is_defined and item in self.surface.paths:
            return self.surface.name(item)
        for tried, path in zip(
            self.list_candidates(item, alias), self.list_candidates(item, lambda crate: crate.name), strict=True
        ):
            if f"use {tried};" not in self.refused:
                if (crate := self.find_crate(item)) and self.used.setdefault(crate.name, crate) != crate:
                    raise Failure(f"The API has types of two versions of {crate.package}.")
                return PRELUDE.get(path, path)
        raise Unnameable(written)

    def add_placeholder(self) -> str:
        """Returns a number that stands for a constant whose value rustdoc does not tell."""
        self.placeholders.append(str(4_000_000_000 + len(self.placeholders)))
        return self.placeholders[-1]

    def find_crate(self, item: Item) -> Crate | None:
        crate = item.summary and item.document["external_crates"].get(str(item.summary["crate_id"]))
        return crate and self.dependencies.get(Path(crate["path"]).stem)

    def list_candidates(self, item: Item, name_crate: Callable[[Crate], str]) -> list[str]:
        if not item.summary:
            return []
        root, *modules = item.summary["path"]
        crate = self.find_crate(item)
        if not crate and root not in ("std", "core", "alloc"):
            return []
        root = name_crate(crate) if crate else "std"
        parts = [modules[start:end] for start in range(len(modules)) for end in reversed(range(start, len(modules)))]
        return list(dict.fromkeys("::".join([root, *part, modules[-1]]) for part in parts))


def alias(crate: Crate) -> str:
    """Returns a name that tells two versions of a crate apart."""
    return crate.metadata_file.stem.replace("-", "_")
