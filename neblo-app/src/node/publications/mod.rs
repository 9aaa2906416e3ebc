//! Publications: from `neblo publish` to the bytes that others fetch.
//!
//! | a node | in |
//! |---|---|
//! | publishes a file or folder | `publish`, `scan`, `source`, `cleaned`; `drafts` takes those of the page |
//! | applies the choices of earlier versions, and takes those back | `versions`, `upkeep` |
//! | keeps publications announced | `offers`, `rows`, `announcements` |
//! | withdraws rows that outlast their offers | `withdrawals` |
//! | brings them back after a start | `returning` |
//! | checks their sources | `source_check`, `lost_sources` |
//! | publishes new versions by itself | `new_versions` |
//! | serves their bytes to others, until they end | `serve`, `endings` |
//! | lists them | `listing` |

mod announcements;
mod cleaned;
mod drafts;
mod endings;
mod listing;
mod lost_sources;
mod new_versions;
mod offers;
mod publish;
mod returning;
mod rows;
mod scan;
mod serve;
mod source;
mod source_check;
#[cfg(test)]
mod tests;
mod upkeep;
mod versions;
mod withdrawals;

use std::sync::Arc;

use self::offers::Offers;
use super::{contents::Contents, context::Context, served_streams::ServedStreams};
use crate::transfer::RateLimiter;

/// The publications of one node. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Publications {
    node: Arc<Context>,
    contents: Arc<Contents>,
    upload: RateLimiter,
    served_streams: Arc<ServedStreams>,
    offers: Arc<Offers>,
}

impl Publications {
    pub(super) fn new(
        node: Arc<Context>,
        contents: Arc<Contents>,
        upload: RateLimiter,
        served_streams: Arc<ServedStreams>,
    ) -> Self {
        Self { node, contents, upload, served_streams, offers: Arc::default() }
    }

    /// Counts the announced rows that are no publications to the user, and those of them that a leader holds.
    pub(super) fn count_lists(&self) -> (usize, usize) {
        self.offers.announcements.count_lists()
    }
}
