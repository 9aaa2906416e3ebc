//! The posts that the node has, and those that wait for its storage. The module `topic` reads them.

mod index;
mod post;
mod storage;

pub(crate) use self::index::PostIndex;
pub use self::post::{Post, PostId};
pub(crate) use self::post::{SECONDS_PER_DAY, find_expiry, to_system_time};
pub(crate) use self::storage::{UnsavedPosts, keep_saving};
