//! Networks, and circles: networks for invited people only.

mod addresses;
mod closing;
mod codes;
mod peers;
mod recovery;

pub use crate::code::network::{MAX_TITLE, Network, NetworkSecret, USUAL_SUBGROUP_SIZE, is_network_name, is_title};
pub use crate::membership::{Circle, Membership};
pub use codes::{CircleStatus, Invitation, InviteOptions, IssuedCode};
