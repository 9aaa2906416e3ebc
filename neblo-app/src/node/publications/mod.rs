//! Publications: from `neblo publish` to the bytes that others fetch.
//!
//! | a node | in |
//! |---|---|
//! | decides what it shows, and when | `ledger` |
//! | carries that out | `executor`, `table`, `rows` |
//! | tells the ledger of time and sessions, and runs its jobs | `rounds` |
//! | publishes a file or folder | `publish`, `describing`, `scan`, `source`; `drafts` takes those of the page |
//! | cleans their files, and names those that reveal something | `reading`, `known`, `findings`, `cleaned`, `inspection` |
//! | applies the choices of earlier versions, and takes those back | `versions`, `replacement` |
//! | runs many such calls side by side | `permits` |
//! | withdraws rows that outlast their offers | `withdrawals` |
//! | checks a keeper's copy, or brings one for a batch | `visit`, `deposits` |
//! | takes publications back, or their consent to weak anonymity | `unpublish`, `consent` |
//! | knows which orders would destroy a last copy | `last_copies` |
//! | publishes thumbnails of a folder's photos | `previews` |
//! | checks their sources | `checks`, `source_check`, `lost_sources`, `losses`, `moves` |
//! | publishes new versions by itself | `new_versions` |
//! | serves their bytes | `serve` |
//! | lists them | `listing` |

mod albums;
mod checks;
mod cleaned;
mod consent;
mod deposits;
mod describing;
mod drafts;
mod executor;
mod findings;
mod inspection;
mod known;
mod last_copies;
mod ledger;
mod listing;
mod losses;
mod lost_sources;
mod moves;
mod new_versions;
mod permits;
mod previews;
mod previews_repair;
mod publish;
mod reading;
mod replacement;
mod rounds;
mod rows;
mod scan;
mod serve;
mod source;
mod source_check;
mod table;
#[cfg(test)]
mod tests;
mod unpublish;
mod versions;
mod visit;
mod withdrawals;

use std::sync::Arc;

use tokio::sync::Notify;

use self::{
    checks::OverdueChecks, executor::Executor, losses::RenamedFiles, moves::MovedSources, permits::Permits,
    source_check::EditedFiles,
};
use super::{
    contents::Contents, context::Context, path_locks::PathLocks, served_streams::ServedStreams, uploads::Uploads,
};

/// The publications of one node. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Publications {
    node: Arc<Context>,
    contents: Arc<Contents>,
    uploads: Uploads,
    served_streams: Arc<ServedStreams>,
    executor: Arc<Executor>,
    sources: Arc<Sources>,
    overdue: Arc<OverdueChecks>,
    permits: Arc<Permits>,
}

/// Coordinates the work on sources, and saves reading them again. Nothing here decides what is shown.
#[derive(Debug, Default)]
struct Sources {
    edited: EditedFiles,
    renamed: RenamedFiles,
    moved: MovedSources,
    /// Held while a version of the user's path is published, or a publication is deposited.
    paths: PathLocks,
    needs_previews: Notify,
    has_lost_source: Notify,
}

impl Publications {
    /// Reads the publications of the last run. Also returns the work that offers them until the node stops.
    pub(super) async fn open(
        node: Arc<Context>,
        contents: Arc<Contents>,
        uploads: Uploads,
        served_streams: Arc<ServedStreams>,
    ) -> (Self, impl Future<Output = ()>) {
        let (executor, jobs) = Executor::new(node.clone());
        let (overdue, finishing_checks) = OverdueChecks::new();
        let publications = Self {
            node,
            contents,
            uploads,
            served_streams,
            executor: executor.into(),
            sources: Arc::default(),
            overdue: overdue.into(),
            permits: Arc::default(),
        };
        let _each_check_tries_again = publications.read_records().await;
        (publications.clone(), publications.keep_offering(jobs, finishing_checks))
    }
}
