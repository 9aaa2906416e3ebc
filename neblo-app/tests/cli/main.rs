//! Tests the program as users run it: separate processes with real sockets.
//!
//! They use signals and Unix sockets. `packaging/windows/test` tests the program for Windows.

#![cfg(unix)]
#![allow(clippy::disallowed_methods, reason = "processes run in real time")]

mod alone;
mod background;
mod crashes;
mod damage;
mod defaults;
mod failures;
mod following;
mod getting;
mod harness;
mod invitations;
#[cfg(target_os = "linux")]
mod keepers;
mod kills;
mod losses;
mod page;
mod photos;
mod presence;
mod programs;
mod publishing;
mod restarts;
mod services;
#[cfg(target_os = "linux")]
mod terminal;
mod tunnels;
mod typed;
mod usage;
#[cfg(target_os = "linux")]
mod visit;
