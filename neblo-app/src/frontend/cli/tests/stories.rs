//! Stories of people who use the commands, on the test kit. Nodes and commands run in this process, and in virtual time.
//!
//! Stories about processes, signals, terminals and pipes are in `tests/cli`.

mod catalogue;
mod choices;
mod circles;
mod cleaning;
mod endings;
mod fetched;
mod following;
mod friends;
pub(crate) mod harness;
mod keepers;
mod many;
mod paper;
mod seeds;
mod versions;
