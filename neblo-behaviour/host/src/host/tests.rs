//! Helpers for tests of the host's parts. Whole hosts are tested in the crate `neblo-testing`.

use neblo_behaviour::Config;
use tempfile::{TempDir, tempdir};

use super::*;
use crate::folder::Folder;

pub(crate) fn open_builder() -> (Builder, TempDir) {
    let dir = tempdir().unwrap();
    let builder =
        Host::builder(Folder::open(&dir).unwrap()).unwrap().with_protocol(Config::default().with_join_cost(0));
    (builder.with_listen(["/ip4/127.0.0.1/tcp/0".parse().unwrap()]), dir)
}

#[test]
fn the_readme_begins_with_the_example() {
    let example = include_str!("../../examples/circle_chat.rs");
    assert!(include_str!("../../README.md").contains(example) && example.lines().count() <= 60);
}
