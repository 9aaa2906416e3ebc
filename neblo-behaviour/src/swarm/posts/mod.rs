//! The posts that the node has, and those that wait for its storage. The module `topic` reads them.

mod drafts;
mod index;
mod post;
mod storage;

pub(crate) use self::drafts::{Draft, Drafts};
pub(crate) use self::index::PostIndex;
pub use self::post::{Post, PostId};
pub(crate) use self::post::{find_expiry, to_day, to_system_time};
pub(crate) use self::storage::{UnsavedPosts, keep_saving};
