//! Every link and code that users pass on.
//!
//! | text | leads to | in |
//! |---|---|---|
//! | `neblo:` | a file or folder | `link` |
//! | `neblo-follow:` | the latest version of one | `follow` |
//! | `neblo-join:` | a network | `invitation` |
//! | `neblo-connect:` | an exposed port | `connect` |
//! | `/ip4/...` | a node | `address` |
//!
//! `scheme` tells them apart, so that each command can name the right one. `envelope` writes and reads the binary codes: it finds them
//! in pasted text, and checks their checksum. A new kind of code needs a row in `scheme`, and a file for its fields.

pub mod address;
pub(crate) mod connect;
mod envelope;
pub(crate) mod follow;
pub mod invitation;
pub mod link;
mod scheme;

pub(crate) use scheme::Scheme;
