//! The examples of the libraries are short and complete, so users can copy them.

use std::fs;
use std::path::Path;

#[test]
fn each_example_is_one_short_file_without_helper_crates() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut count = 0;
    for folder in ["neblo-behaviour/examples", "neblo-behaviour/host/examples", "neblo-app/examples"] {
        for entry in fs::read_dir(root.join(folder)).unwrap() {
            let path = entry.unwrap().path();
            let code = fs::read_to_string(&path).unwrap();
            assert!(code.lines().count() <= 60, "{} is longer than 60 lines", path.display());
            assert!(!code.contains("example_nodes"), "{} needs a helper crate", path.display());
            count += 1;
        }
    }
    assert_eq!(count, 4, "chat, circle_chat, and share in two languages");
}

/// rustdoc ignores these blocks, because only together they make a program.
#[test]
fn the_blocks_of_the_guide_are_the_example_shout() {
    let blocks = include_str!("../../../docs/programming.md").split("```rust,ignore\n").skip(1);
    let blocks: Vec<_> = blocks.map(|rest| rest.split_once("```").unwrap().0).collect();
    let (_comment, code) = include_str!("../../../examples/shout/src/main.rs").split_once("\n\n").unwrap();
    assert_eq!(blocks.join("\n"), code);
}
