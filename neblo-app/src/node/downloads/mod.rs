//! Downloads: from `neblo get` to the finished file or folder.
//!
//! | a node | in |
//! |---|---|
//! | chooses what to fetch, and where to | `get`, `latest`, `request`, `destination` |
//! | keeps that place out of what it shares | `places` |
//! | does that without a command that waits | `pending` |
//! | shows a file without saving it | `viewing` |
//! | starts, resumes and ends downloads | `running`, `disk_limit` |
//! | follows a link, version after version | `follow` |
//! | goes on when a folder is replaced | `new_versions` |
//! | reuses the data of an earlier version, or adds to its folder | `earlier`, `updates` |
//! | runs one | `fetch`, `folder`; `standard_output` sends it to a command |
//! | explains a failure, and chooses the next step | `fetch_failure`, `recovery` |
//! | finds its publishers, or waits for them | `publishers`, `lookups`, `away` |
//! | waits for its drive | `drives` |
//! | lists and stops downloads | `transfers`, `progress`, `missing` |

mod away;
mod destination;
mod disk_limit;
mod drives;
mod earlier;
mod fetch;
mod fetch_failure;
mod folder;
mod follow;
mod get;
mod latest;
mod lookups;
mod missing;
mod new_versions;
mod pending;
mod places;
mod progress;
mod publishers;
mod recovery;
mod request;
mod running;
mod standard_output;
mod transfers;
mod updates;
mod viewing;

use std::sync::Arc;

use self::{pending::PendingDownloads, running::Active, viewing::Viewing};
use super::{contents::Contents, context::Context, uploads::LocalSource};
use crate::{model::TransferState, streams::transfer::RateLimiter};

/// The downloads of one node. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Downloads {
    node: Arc<Context>,
    contents: Arc<Contents>,
    download: RateLimiter,
    /// The copies that this node keeps for others.
    kept: Arc<dyn LocalSource>,
    active: Arc<Active>,
    viewing: Arc<Viewing>,
    pending: Arc<PendingDownloads>,
}

impl Downloads {
    pub(super) fn new(
        node: Arc<Context>,
        contents: Arc<Contents>,
        download: RateLimiter,
        kept: Arc<dyn LocalSource>,
    ) -> Self {
        Self {
            node,
            contents,
            download,
            kept,
            active: Arc::default(),
            viewing: Arc::default(),
            pending: Arc::default(),
        }
    }

    /// Counts those that get data now.
    pub(super) fn count_receiving(&self) -> usize {
        let running = self.active.running();
        running.values().filter(|running| running.progress.borrow().transfer.state == TransferState::Running).count()
    }

    /// Counts those that have not ended yet.
    pub(super) fn count_active(&self) -> usize {
        self.active.running().values().filter(|running| running.progress.borrow().ended.is_none()).count()
    }
}
