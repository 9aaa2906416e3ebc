"""Runs cargo, rustc and rustdoc."""

import json
import os
import re
import subprocess
import tempfile
from collections.abc import Collection, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

# An object in the output of cargo or rustdoc.
Json = dict[str, Any]

# `--examples` selects no target. It unifies features as `--all-targets` does, so the dependencies that clippy has
# checked serve here too.
CARGO_CHECK = ["cargo", "check", "--workspace", "--lib", "--examples", "--all-features"]

# The statements for one call of rustc. The calls use all cores.
BATCH_SIZE = 500

# Checking `neblo-app` with one set of features takes 1.4 GB of memory.
MAX_VARIANTS_AT_ONCE = 4


class Failure(Exception):
    """A message for the user."""


@dataclass
class Crate:
    """A checked crate, of the workspace or from a registry."""

    package: str
    version: str
    name: str
    metadata_file: Path

    @property
    def compatible_versions(self) -> str:
        """The part of the version that cargo holds fixed: 1 for 1.2.3, and 0.2 for 0.2.3."""
        return re.match(r"(0\.)*\d+", self.version)[0]


@contextmanager
def build_libraries(workspace: Path) -> Iterator["Build"]:
    """Checks the libraries of a workspace anew: those that it publishes, and all named `neblo-*`.

    Cargo trusts the dates of files, which lie after a copy. So only crates from registries come from its cache.
    """
    metadata = json.loads(run(["cargo", "metadata", "--format-version=1", "--no-deps"], cwd=workspace))
    packages = {
        package["id"]: package
        for package in metadata["packages"]
        if package["publish"] != [] or package["name"].startswith("neblo-")
        if any("lib" in target["kind"] for target in package["targets"])
    }
    with tempfile.TemporaryDirectory() as scratch:
        # With a wrapper, the workspace's crates get files of their own. So this disturbs no other build.
        env = {"RUSTC_WORKSPACE_WRAPPER": str(Path(__file__).with_name("log-rustc")), "PROMISES_LOG": scratch}
        artifacts = check_workspace(workspace, env)
        if any(artifacts[package]["fresh"] for package in packages):
            raise Failure("Cargo took a library from its cache, although `log-rustc` should prevent that.")
        yield Build(packages, artifacts, Path(scratch))


def check_workspace(workspace: Path, env: dict[str, str]) -> dict[str, Json]:
    output = run([*CARGO_CHECK, "--quiet", "--message-format=json-render-diagnostics"], cwd=workspace, env=env)
    messages = map(json.loads, output.splitlines())
    return {
        message["package_id"]: message
        for message in messages
        if message["reason"] == "compiler-artifact"
        and "example" not in message["target"]["kind"]
        and all(file.endswith(".rmeta") for file in message["filenames"])
    }


class Build:
    """The checked libraries of a workspace, and their dependencies."""

    def __init__(self, packages: dict[str, Json], artifacts: dict[str, Json], scratch: Path) -> None:
        self.scratch = scratch
        self.libraries, self.dependencies, self.features, self.variants = {}, [], {}, {}
        self.verdicts = {}
        for package_id, artifact in artifacts.items():
            name, file = artifact["target"]["name"], Path(artifact["filenames"][0])
            if package := packages.get(package_id):
                self.libraries[package["name"]] = Crate(package["name"], package["version"], name, file)
                self.features[package["name"]] = package["features"]
            elif found := re.search(r"#([\w-]+)@(.+)", package_id):
                self.dependencies.append(Crate(found[1], found[2], name, file))
        self.libraries = dict(sorted(self.libraries.items()))
        self.version = next(iter(self.libraries.values())).version

    def document_libraries(self) -> dict[str, Json]:
        """Returns rustdoc's JSON for each library."""

        def document(library: Crate) -> Json:
            options = ["-Zunstable-options", "--output-format=json", "--document-hidden-items", "-o", self.scratch]
            self.repeat_call("rustdoc", library.package, self.features[library.package], options, RUSTC_BOOTSTRAP="1")
            return json.loads((self.scratch / f"{library.name}.json").read_bytes())

        with ThreadPoolExecutor(os.cpu_count()) as pool:
            return dict(zip(self.libraries, pool.map(document, self.libraries.values()), strict=True))

    def select_features(self, package: str, wanted: Collection[str]) -> list[Crate]:
        """Returns all libraries, and among them `package` with only the `wanted` features and those that they imply."""
        self.compile_variants([(package, wanted)])
        variant = self.variants[package, self.expand_features(package, wanted)]
        return list({**self.libraries, package: variant}.values())

    def compile_variants(self, selections: Iterable[tuple[str, Iterable[str]]]) -> None:
        """Compiles each new pair of a package and its wanted features, several at once."""
        keys = dict.fromkeys((package, self.expand_features(package, wanted)) for package, wanted in selections)
        new = [key for key in keys if key not in self.variants]
        with ThreadPoolExecutor(min(os.cpu_count(), MAX_VARIANTS_AT_ONCE)) as pool:
            self.variants.update(zip(new, pool.map(lambda key: self.compile_variant(*key), new), strict=True))

    def compile_variant(self, package: str, features: frozenset[str]) -> Crate:
        library = self.libraries[package]
        if features | {"default"} >= set(self.features[package]):
            return library
        file = Path(tempfile.mkdtemp(dir=self.scratch), f"lib{library.name}.rmeta")
        self.repeat_call("rustc", package, features, ["--emit=metadata", "-o", file])
        return Crate(package, library.version, library.name, file)

    def expand_features(self, package: str, wanted: Iterable[str]) -> frozenset[str]:
        """Returns the `wanted` features and those that they imply, without the name `default`."""
        table, enabled, wanted = self.features[package], set(), list(wanted)
        while wanted:
            feature = wanted.pop().split("/")[0]
            if feature in table and feature not in enabled:
                enabled.add(feature)
                wanted += table[feature]
        return frozenset(enabled - {"default"})

    def repeat_call(
        self, program: str, package: str, features: Iterable[str], options: Iterable[str | Path], **env: str
    ) -> None:
        call = json.loads((self.scratch / f"{package}.call").read_text())
        command = [program, "--cap-lints=allow", *options, *(f'--cfg=feature="{feature}"' for feature in features)]
        for argument, value in zip(call["arguments"], [*call["arguments"][1:], ""], strict=True):
            if argument in ("--crate-name", "--crate-type", "--extern", "--cfg", "-L") and not value.startswith(
                "feature="
            ):
                command += [argument, value]
            elif argument.startswith("--edition=") or argument.endswith(".rs"):
                command.append(argument)
        run(command, cwd=call["cwd"], env=call["env"] | env)

    def find_errors(self, statements: Iterable[str], crates: Collection[Crate]) -> dict[str, str]:
        """Returns rustc's first error for each of the statements that does not compile.

        Releases share most claims. So it compiles a statement only once for the same builds of the crates that it
        names.
        """
        keys = {
            statement: (statement, *sorted(crate.metadata_file for crate in crates if crate.name in statement))
            for statement in statements
        }
        new = [statement for statement, key in keys.items() if key not in self.verdicts]
        batches = [new[start : start + BATCH_SIZE] for start in range(0, len(new), BATCH_SIZE)]
        with ThreadPoolExecutor(os.cpu_count()) as pool:
            for batch, errors in zip(
                batches, pool.map(lambda batch: self.compile_batch(batch, crates), batches), strict=True
            ):
                self.verdicts.update((keys[statement], errors.get(statement)) for statement in batch)
        return {statement: self.verdicts[key] for statement, key in keys.items() if self.verdicts[key] is not None}

    def compile_batch(self, statements: list[str], crates: Iterable[Crate]) -> dict[str, str]:
        """Compiles each of the statements on a line of its own, and returns the errors.

        One kind of error hides another, so it tries again without the failed statements until the rest compiles.
        """
        errors, source = {}, Path(tempfile.mkdtemp(dir=self.scratch), "witness.rs")
        command = [
            "rustc",
            "--edition=2024",
            "--crate-type=lib",
            "--emit=metadata",
            "--error-format=json",
            "--cap-lints=allow",
        ]
        command += [f"--extern={crate.name}={crate.metadata_file}" for crate in crates]
        command += {f"-Ldependency={library.metadata_file.parent}" for library in self.libraries.values()}
        while remaining := [statement for statement in statements if statement not in errors]:
            source.write_text("".join(f"const _: () = {{ {statement} }};\n" for statement in remaining), "utf-8")
            result = subprocess.run(
                [*command, "--out-dir", source.parent, source], check=False, capture_output=True, encoding="utf-8"
            )
            if result.returncode == 0:
                break
            known = len(errors)
            for message in (json.loads(line) for line in result.stderr.splitlines() if line.startswith("{")):
                for span in message["spans"]:
                    if message["level"] == "error" and span["is_primary"] and span["file_name"] == str(source):
                        errors.setdefault(
                            remaining[span["line_start"] - 1],
                            ": ".join(filter(None, [message["message"], span["label"]])),
                        )
            if len(errors) == known:
                raise Failure(result.stderr)
        return errors


def run(command: Sequence[str | Path], cwd: str | Path, env: dict[str, str] | None = None) -> str:
    result = subprocess.run(
        command, cwd=cwd, env=os.environ | (env or {}), check=False, capture_output=True, encoding="utf-8"
    )
    if result.returncode != 0:
        raise Failure(f"{command[0]} failed:\n{result.stderr}")
    return result.stdout
