//! The requests that a node takes, and its answers. All front ends share them, and programs find them in [`api`](crate::api).

mod circle;
mod computers;
mod drafts;
mod getting;
pub(crate) mod hints;
mod keeping;
mod last_copies;
mod preferences;
mod programs;
mod publishing;
pub(crate) mod reachability;
mod searching;
mod secrets;
mod services;
mod status;
mod tokens;
mod types;

pub use circle::*;
pub use computers::Computers;
pub(crate) use drafts::{DraftFile, DraftOrder, Namesakes, NewDraft, Preview, PublishedDraft, SmallDraft};
pub use getting::*;
pub(crate) use hints::{write_hint, write_warning};
pub(crate) use keeping::*;
pub(crate) use last_copies::{AlbumReplacement, PlannedOrders, UnknownCopies};
pub(crate) use preferences::{PreferenceChanges, Preferences};
pub(crate) use programs::*;
pub use publishing::*;
pub use searching::*;
pub use services::*;
pub use status::*;
pub(crate) use tokens::*;
pub use types::*;
