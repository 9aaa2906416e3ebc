//! Gives a plain `cargo run` the features that tests and examples turn on, so that `cargo test --workspace` rebuilds no dependency.
//!
//! It is a default member of the workspace, and nothing depends on it. So packages and `cargo install` get none of these features.
