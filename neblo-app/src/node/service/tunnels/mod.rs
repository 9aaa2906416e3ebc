//! Both ends of a tunnel: `neblo expose` and `neblo connect`.
//!
//! | a node | in |
//! |---|---|
//! | exposes local ports, and accepts tunnels to them | `exposures`, `server` |
//! | listens at local ports, and opens tunnels for them | `connect`, `client` |
//! | tells the other ends when it stops | `orderly_end` |

pub(super) mod client;
mod connect;
pub(super) mod exposures;
mod orderly_end;
mod server;
