//! Tests nodes behind all common kinds of home router, in a small internet of network namespaces.
//!
//! The tests are skipped on machines that do not allow namespaces.

#![cfg(target_os = "linux")]

mod exchange;
mod firewall;
mod forwarding;
mod friends;
#[path = "../cli/harness.rs"]
mod harness;
mod ipfs;
mod lab;
mod nodes;
mod places;
mod probe;
mod quick;
mod router;
mod space;
mod whole;
