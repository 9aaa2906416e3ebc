//! Publications: from `neblo publish` to the bytes that others fetch.
//!
//! | a node | in |
//! |---|---|
//! | publishes a file or folder | `publish`, `describing`, `scan`, `source`, `cleaned`; `drafts` takes those of the page |
//! | applies the choices of earlier versions, and takes those back | `versions`, `upkeep` |
//! | keeps publications announced | `offers`, `rows`, `announcements` |
//! | withdraws rows that outlast their offers | `withdrawals` |
//! | brings them back after it has joined | `returning` |
//! | lets keepers hold copies, checks those, and leaves the serving to them | `lessor`, `visit`, `handover` |
//! | hands them to a keeper for a batch, and never lists them itself | `deposits` |
//! | takes them back, or single files of them | `unpublish`, `leases` |
//! | publishes thumbnails of a folder's photos | `previews` |
//! | checks their sources | `source_check`, `lost_sources`, `losses`, `moves` |
//! | publishes new versions by itself | `new_versions` |
//! | serves their bytes to others, until they end | `serve`, `endings` |
//! | lists them | `listing` |

mod albums;
mod announcements;
mod cleaned;
mod deposits;
mod describing;
mod drafts;
mod endings;
mod handover;
mod leases;
mod lessor;
mod listing;
mod losses;
mod lost_sources;
mod moves;
mod new_versions;
mod offers;
mod previews;
mod publish;
mod returning;
mod rows;
mod scan;
mod serve;
mod source;
mod source_check;
#[cfg(test)]
mod tests;
mod unpublish;
mod upkeep;
mod versions;
mod visit;
mod withdrawals;

use std::sync::Arc;

use neblo_behaviour::swarm::OfferState;

use self::offers::Offers;
use super::{contents::Contents, context::Context, served_streams::ServedStreams, uploads::Uploads};

/// The publications of one node. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Publications {
    node: Arc<Context>,
    contents: Arc<Contents>,
    uploads: Uploads,
    served_streams: Arc<ServedStreams>,
    offers: Arc<Offers>,
}

impl Publications {
    pub(super) fn new(
        node: Arc<Context>,
        contents: Arc<Contents>,
        uploads: Uploads,
        served_streams: Arc<ServedStreams>,
    ) -> Self {
        Self { node, contents, uploads, served_streams, offers: Arc::default() }
    }

    /// Turns the protocol's count of rows, and of those that a leader holds, into the user's count of publications.
    pub(super) fn count_publications(&self, rows: usize, held: usize) -> (usize, usize) {
        let (lists, revocations) = (self.offers.announcements.count_lists(), self.node.count_revocations());
        let (announcements, previews) = (&self.offers.announcements, self.offers.previews.rows.lock().clone());
        let handed_over = self.offers.handed_over.lock().difference(&previews).count();
        let count = |rows: usize, others: [usize; 3]| {
            others.into_iter().fold(rows, usize::saturating_sub).saturating_add(handed_over)
        };
        let offered = previews.iter().map(|row| announcements.list(*row).len()).sum();
        let held_previews = previews.iter().filter(|row| announcements.state(**row) == OfferState::Held).count();
        (count(rows, [lists.0, revocations.0, offered]), count(held, [lists.1, revocations.1, held_previews]))
    }
}
