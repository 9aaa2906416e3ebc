"""Tries each kind of break, and many harmless changes, on a workspace of two small libraries."""

import os
import re
import tempfile
from collections.abc import Iterable
from pathlib import Path

from .check import Break, find_additions, find_breaks, find_rigid_types
from .compiler import Failure, build_libraries
from .record import record_snapshot
from .snapshot import Snapshot

# Each case is a module of the library `upper`, in which `«before¦after»` marks the change.
BREAKS = {
    "removed_item": "«pub fn f() {}¦»",
    "removed_hidden_item": "«#[doc(hidden)] pub fn f() {}¦»",
    "removed_path": "pub mod a { pub struct S(u8); } «pub use a::S;¦»",
    "removed_path_into_other_crate": "«pub use lower::Stays;¦»",
    "path_to_other_type": "pub mod a { pub struct S(u8); } «pub use a::S;¦pub struct S(u8);»",
    "alias_for_enum": "pub mod a { pub enum E { A } } «pub use a::E;¦pub type E = a::E;»",
    "removed_method": "pub struct S(u8); impl S { «pub¦» fn f(&self) {} }",
    "changed_argument": "pub fn f(_: «u8¦u16») {}",
    "coerced_argument": "pub fn f(_: «&Vec<u8>¦&[u8]») {}",
    "added_argument": "pub fn f(«¦_: u8») {}",
    "changed_result": "pub fn f() -> «u8¦u16» { 0 }",
    "changed_receiver": "pub struct S(u8); impl S { pub fn f(&«¦mut» self) {} }",
    "shorter_lifetime": 'pub fn f(_: &str) -> &«\'static¦» str { "" }',
    "changed_async_result": "pub async fn f(_: &str) -> «u8¦u16» { 0 }",
    "changed_iterator": "pub fn f() -> impl Iterator<Item = «u8¦u16»> { 0..1 }",
    "stricter_bound": "pub fn f(_: impl Clone «¦+ Send») {}",
    "lost_const": "pub «const¦» fn f() {}",
    "changed_constant": "pub const C: «u8¦u16» = 0;",
    "changed_alias": "pub type A = «u8¦u16»;",
    "changed_default": "pub struct S<T = «u8¦u16»>(T);",
    "changed_field": "#[non_exhaustive] pub struct S { pub a: «u8¦u16» }",
    "changed_capacity": "const N: usize = «1¦2»; pub struct A<const N: usize>(u8); pub struct S(pub A<N>);",
    "changed_variant": "#[non_exhaustive] pub enum E { A(«u8¦u16») }",
    "new_field": "pub struct S { pub a: u8, «¦pub b: u8» }",
    "new_private_field": "pub struct S { pub a: u8, «¦b: u8» }",
    "new_field_in_variant": "#[non_exhaustive] pub enum E { A { a: u8, «¦b: u8» } }",
    "new_variant": "pub enum E { A, «¦B» }",
    "reordered_variants": "pub enum E { «A, B¦B, A» }",
    "new_non_exhaustive": "«¦#[non_exhaustive]» pub struct S { pub a: u8 }",
    "new_drop": "pub struct S { pub a: String } «¦impl Drop for S { fn drop(&mut self) {} }»",
    "lost_send": "pub struct S(«u8¦std::sync::MutexGuard<'static, u8>»);",
    "lost_sync": "pub struct S(«u8¦std::cell::Cell<u8>»);",
    "lost_unpin": "pub struct S<T>(«Box<T>¦T»);",
    "lost_unwind_safe": "pub struct S(«u8¦&'static mut u8»);",
    "lost_send_of_future": "pub async fn f() { let _a = «0¦std::rc::Rc::new(0)»; async {}.await }",
    "lost_derive": "«#[derive(Clone)]¦» pub struct S<T>(T);",
    "lost_conversion": "pub struct S(u8); «impl From<S> for u8 { fn from(s: S) -> u8 { s.0 } }¦»",
    "lost_impl_for_foreign_type": "pub trait T {} «impl T for u8 {}¦»",
    "changed_associated_type": (
        "pub struct S(u8); impl std::ops::Not for S { type Output = «u8¦u16»; fn not(self) -> Self::Output { 0 } }"
    ),
    "new_required_method": "pub trait T { «¦fn f(&self);» }",
    "lost_provided_body": "pub trait T { fn f(&self) «{}¦;» }",
    "new_supertrait": "pub trait T «¦: Send» {}",
    "lost_supertrait": "pub trait T «: Send¦» {}",
    "lost_dyn": "pub trait T { «¦fn f<X>(&self) {}» }",
    "behind_a_feature": '«¦#[cfg(feature = "extra")]» pub fn f() {}',
    "no_longer_default": '#[cfg(feature = "dropped")] pub fn f() {}',
    "changed_macro": "#[macro_export] macro_rules! changed_macro { («$a:ident¦$a:literal») => {}; }",
}
RIGID = {
    "rigid_struct": "«¦pub struct S { pub a: u8 }»",
    "rigid_hidden_enum": "«¦#[doc(hidden)] pub enum E { A }»",
}
HARMLESS = {
    "hidden": "«¦#[doc(hidden)]» pub struct S { «¦#[doc(hidden)]» pub a: u8 }",
    "moved": "«pub enum E { A }¦mod released { pub enum E { A } } pub use released::*;»",
    "moved_to_other_crate": "«pub struct Moved(pub u8);¦pub use lower::Moved;» pub fn f(_: Moved) {}",
    "grown": "#[non_exhaustive] pub enum E { A, «¦B» } pub struct S { pub a: u8, b: u8, «¦pub c: u8» }",
    "provided_method": "pub trait T { fn f(&self); «¦fn g(&self) {}» }",
    "new_types": "«¦pub struct S(u8); #[non_exhaustive] pub enum E { A } pub(crate) struct Private;»",
    "new_function": "«¦pub fn f(_: foreign::S) {}»",
    "deprecated": "«¦#[deprecated]» pub fn f() {}",
}
PACKAGE = '[package]\nname = "{}"\nversion = "0.1.0"\nedition = "2024"\n'
FILES = {
    "Cargo.toml": PACKAGE.format("upper")
    + '[dependencies]\nlower.path = "lower"\nforeign.path = "outside"\n[workspace]\nexclude = ["outside"]\n'
    + '[features]\ndefault = [«"dropped"¦»]\ndropped = []\nextra = []\n«gone = []¦»\n',
    "src/lib.rs": "\n".join(f"pub mod {name} {{ {code} }}" for name, code in (BREAKS | RIGID | HARMLESS).items()),
    "outside/Cargo.toml": PACKAGE.format("foreign"),
    "outside/src/lib.rs": "pub struct S;",
    "lower/Cargo.toml": PACKAGE.format("lower"),
    "lower/src/lib.rs": "pub struct Stays(u8); «¦pub struct Moved(pub u8);»",
}


def run() -> None:
    with tempfile.TemporaryDirectory() as folder:
        workspace = Path(folder)
        file = workspace / "0.1.0.witness"
        write_workspace(workspace, r"\1")
        with build_libraries(workspace) as build:
            record_snapshot(build).write(file)
            snapshot = Snapshot.read(file)
            expect("breaks without a change", find_breaks(build, snapshot), [])

        write_workspace(workspace, r"\2")
        with build_libraries(workspace) as build:
            breaks = [name_case(item) or what for item, what, _ in find_breaks(build, snapshot)]
            expect("breaks", breaks, [*BREAKS, "the feature gone"])
            expect("rigid types", map(name_case, find_rigid_types(build, [snapshot])), RIGID)
            new_items, new_crates = find_additions(build, [snapshot])
            expect("foreign crates", new_crates, ["foreign"])
            unchanged = {"hidden", "moved", "deprecated"}
            expect("new items", set(map(name_case, new_items)) & {"new_function", *unchanged}, ["new_function"])

        file.write_text(file.read_text("utf-8").replace("u8", "u16"), "utf-8")
        try:
            Snapshot.read(file)
        except Failure:
            print(
                f"Found all {len(BREAKS) + 1} breaks and {len(RIGID)} rigid types, "
                f"and passed {len(HARMLESS)} harmless changes."
            )
        else:
            raise Failure("An edited snapshot was accepted.")


def write_workspace(workspace: Path, side: str) -> None:
    for name, text in FILES.items():
        file = workspace / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(re.sub("«(.*?)¦(.*?)»", side, text), "utf-8")
        # With this date, cargo takes every earlier build for fresh.
        os.utime(file, (1, 1))


def name_case(path: str) -> str:
    return path.partition("::")[2].partition("::")[0]


def expect(what: str, found: Iterable[str | Break], expected: Iterable[str]) -> None:
    found, expected = set(found), set(expected)
    if found != expected:
        raise Failure(
            f"Wrong {what}. Missed: {sorted(expected - found)}. Reported in error: {sorted(found - expected)}."
        )
