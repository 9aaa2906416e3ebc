//! Networks, and circles: networks for invited people only.

mod addresses;
mod codes;
mod membership;
mod network;
mod peers;
mod recovery;

pub use codes::{CircleStatus, Invitation, InviteOptions, IssuedCode};
pub(crate) use membership::Consent;
pub use membership::{Circle, Membership};
pub use network::{MAX_TITLE, Network, NetworkSecret, USUAL_SUBGROUP_SIZE, is_network_name, is_title};
pub(crate) use recovery::FounderKey;
