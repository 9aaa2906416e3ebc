"""Compares the libraries with the snapshots."""

import functools
import re
from collections.abc import Callable, Collection, Iterable

from .claims import Guess, list_claims
from .compiler import Build
from .names import Names
from .snapshot import RULE, Snapshot
from .surface import Surface

Break = tuple[str, str, str]

FUNCTION = re.compile(r"(?:const |async )?fn ([\w#]+)")


def find_breaks(
    build: Build, snapshot: Snapshot, on_false_claim: Callable[[str], None] = lambda claim: None
) -> list[Break]:
    """Returns triples of an item, what it has lost, and the reason."""
    breaks, dependencies = {}, []
    for package, versions in snapshot.dependencies:
        found = [
            crate for crate in build.dependencies if (crate.package, crate.compatible_versions) == (package, versions)
        ]
        dependencies += found
        if not found:
            breaks[package, f"version {versions}"] = "Its types are part of the API, so it must stay in that version."

    # Compiles ahead, in parallel. A section with a single set of features gains nothing from that.
    build.compile_variants(
        (package, features)
        for package, feature_sets in snapshot.sections
        if package in build.libraries and len(feature_sets) > 1
        for features in feature_sets
    )

    # Sections that meet the same libraries are compiled together.
    batches = {}
    for (package, feature_sets), items in snapshot.sections.items():
        if package not in build.libraries:
            breaks[package, "the library"] = "The workspace no longer has it."
            continue
        # The release had no features, so its programs had no reason to turn the default ones off.
        if feature_sets == ((),):
            feature_sets = (("default",),)
        for features in feature_sets:
            if missing := set(features) - set(build.features[package]) - {"default"}:
                breaks[package, f"the feature {min(missing)}"] = "Its manifest no longer has it."
        # A program that names no feature gets the default ones, and other crates may turn on all.
        for features in [build.features[package], *feature_sets]:
            libraries = build.select_features(package, features)
            _, claims = batches.setdefault(tuple(crate.metadata_file for crate in libraries), (libraries, []))
            claims += [(item, claim, features) for item in items for claim in items[item]]

    rules = {
        path: item.rules
        for item, paths in load_surface(build).paths.items()
        if item.kind == "macro"
        for _, path in paths
    }
    for libraries, claims in batches.values():
        errors = build.find_errors(
            [claim for _, claim, _ in claims if not claim.startswith(RULE)], libraries + dependencies
        )
        for item, claim, features in claims:
            if claim.startswith(RULE) and claim.removeprefix(RULE) not in rules.get(item, []):
                on_false_claim(claim)
                breaks[item, claim] = "The macro no longer has this rule."
            elif claim in errors:
                on_false_claim(claim)
                label = FUNCTION.match(claim)
                note = f" (with the features: {' '.join(features) or 'none'})" if isinstance(features, tuple) else ""
                breaks.setdefault((item, label[1] if label else "the path"), errors[claim] + note)
    return sorted((item, what, why) for (item, what), why in breaks.items())


def drop_lost_claims(build: Build, snapshot: Snapshot) -> list[Break]:
    """Removes the claims that no longer hold, and returns the breaks."""
    lost = set()
    breaks = find_breaks(build, snapshot, lost.add)
    snapshot.keep_claims(lambda item, claim: claim not in lost)
    return breaks


def find_rigid_types(build: Build, snapshots: Iterable[Snapshot]) -> list[str]:
    """Returns the public types that no release has, and that can never get another field or variant."""
    released = {item for snapshot in snapshots for item in snapshot.list_items()}
    return sorted(
        paths[0][1]
        for item, paths in load_surface(build).paths.items()
        if item.kind in ("struct", "enum") and item.is_rigid and not any(path in released for _, path in paths)
    )


def find_additions(build: Build, snapshots: Collection[Snapshot]) -> tuple[list[str], list[str]]:
    """Returns the public items that no release has, and the further crates whose types are public now."""
    surface = load_surface(build)
    names = Names(build, surface)
    released = {
        name
        for snapshot in snapshots
        for items in snapshot.sections.values()
        for item, claims in items.items()
        for claim in claims
        for name in (item, name_claim(item, claim))
    }
    # An item has claims about its members under only one of its paths, and that may differ between releases.
    aliases = {path: [other for _, other in paths] for paths in surface.paths.values() for _, path in paths}
    new_items = {
        name_claim(aliases[item][0], claim)
        for _, item, claim in list_claims(surface, names)
        if not isinstance(claim, Guess) and not any(name_claim(path, claim) in released for path in aliases[item])
    }
    tied = {package for snapshot in snapshots for package, _ in snapshot.dependencies}
    return sorted(new_items), sorted({crate.package for crate in names.used.values()} - tied)


def name_claim(item: str, claim: str) -> str:
    label = FUNCTION.match(claim)
    return f"{item}: {label[1]}" if label else item


@functools.cache
def load_surface(build: Build) -> Surface:
    return Surface(build.document_libraries())
