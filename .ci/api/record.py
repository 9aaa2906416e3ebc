"""Records what the libraries offer today."""

import re
from collections.abc import Iterable

from .claims import Guess, list_claims
from .compiler import Build, Crate, Failure
from .names import Names
from .snapshot import RULE, Snapshot
from .surface import Surface

NUMBER = r"\d+"


def record_snapshot(build: Build) -> Snapshot:
    surface = Surface(build.document_libraries())
    names = Names(build, surface)
    claims = list_claims(surface, names)
    dependencies = list(names.used.values())

    def find_errors(claims: list[tuple[str, str, str]], libraries: Iterable[Crate]) -> dict[str, str]:
        return build.find_errors(
            [claim for _, _, claim in claims if not claim.startswith(RULE)], [*libraries, *dependencies]
        )

    # Rustc reports each placeholder as a mismatch, and names the true value.
    while open_claims := [entry for entry in claims if set(re.findall(NUMBER, entry[2])) & set(names.placeholders)]:
        errors = find_errors(open_claims, build.libraries.values())
        pairs = re.findall(f"expected `({NUMBER})`, found `({NUMBER})`", " ".join(errors.values()))
        values = {key: value for pair in pairs for key, value in (pair, pair[::-1]) if key in names.placeholders}
        if not values:
            raise Failure("\n".join(["Found no value for a constant in:", *(claim for _, _, claim in open_claims)]))
        claims = [
            (*place, type(claim)(re.sub(NUMBER, lambda found, values=values: values.get(found[0], found[0]), claim)))
            for *place, claim in claims
        ]

    errors = find_errors(claims, build.libraries.values())
    if false := [
        f"{claim}\n    {errors[claim]}" for _, _, claim in claims if claim in errors and not isinstance(claim, Guess)
    ]:
        raise Failure(
            "\n".join(["The generator does not understand these items, because its claims are false:", *false])
        )

    snapshot = Snapshot(sorted((crate.package, crate.compatible_versions) for crate in dependencies))
    for package, features in build.features.items():
        own = [entry for entry in claims if entry[0] == package and entry[2] not in errors]
        # A claim needs no feature, or one of several, or else it is promised only for all together.
        choices = [(), *((feature,) for feature in sorted(features))] if features else []
        refused = {choice: find_errors(own, build.select_features(package, choice)) for choice in choices}
        for _, item, claim in own:
            holds = tuple(choice for choice in choices if claim not in refused[choice]) or (tuple(sorted(features)),)
            snapshot.sections.setdefault((package, holds), {}).setdefault(item, []).append(claim)
    snapshot.sections = dict(sorted(snapshot.sections.items()))
    return snapshot
