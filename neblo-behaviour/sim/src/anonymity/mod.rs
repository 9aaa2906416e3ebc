//! Measures what colluding peers learn.
//!
//! - [`Subgroup`] runs the path code of one subgroup and logs every step of path setup.
//! - [`Log::seen_by`] returns the part of this log that given colluders see.
//! - An estimator gets only that part and public facts: the size of the subgroup, *p* and the policy.
//!   [`Truth`] checks its guess.
//! - [`formulas`] has the closed formulas to compare with.
//!
//! Colluders follow the protocol, and the estimators know how many there are. The leader colludes only where a comment says so.

mod dialable;
mod ends;
mod exposure;
mod forged;
pub mod formulas;
mod guest;
mod linking;
mod log;
mod moments;
mod posterior;
mod resumes;
mod ring;
mod rounds;
mod subgroup;
mod sybils;
mod watched;

pub use dialable::{Places, places};
pub use ends::{Ends, ends};
pub use exposure::{Exposure, Keeping, hours_until_exposed};
pub use forged::{Forged, forged_list};
pub use guest::{Guest, guest};
pub use linking::{LinkedByLast, Linking, linked_by_last, linking, linking_of_hasty, linking_of_newcomers};
pub use log::{Follow, Log, Observation, Step, Tag, Truth};
pub use moments::{Moments, moments};
pub use posterior::{FirstPredecessor, first_predecessor, first_predecessor_of_nodes};
pub use resumes::{Resumes, resumes};
pub use ring::{Mapped, Senders, mapped, senders};
pub use rounds::{Attack, Rounds, attack_pinned_owners, predecessor_attack};
pub use subgroup::{Mix, Setting, Subgroup, Ttl};
pub use sybils::{Sybils, joined};
