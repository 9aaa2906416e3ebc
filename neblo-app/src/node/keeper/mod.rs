//! The keeper: holds copies of what others share, and serves them in the open (design D38).
//!
//! | a keeper | in |
//! |---|---|
//! | takes its user's choices, and reports its state | `choices`, `last_copies`, `report` |
//! | compares its copies with the catalogue, in rounds | `rounds` |
//! | decides which it serves, takes and deletes | `ledger`, `copy_table`, `duty`, `quota`, `ranking` |
//! | does that in its folder and its database | `copies` |
//! | fetches them | `fetch`, `sources` |
//! | takes those that publishers hand over for a batch | `deposits` |
//! | announces and serves them | `rows`, `serve` |
//! | serves them while they arrive | `growth`, `serve_growing` |
//!
//! It knows nothing of its user's downloads and publications. So what it keeps says nothing about them.

mod choices;
mod copies;
mod copy_table;
mod deposits;
mod duty;
mod fetch;
mod growth;
mod last_copies;
mod ledger;
mod quota;
mod ranking;
mod report;
mod rounds;
mod rows;
mod serve;
mod serve_growing;
mod sources;
#[cfg(test)]
mod tests;
mod urgency;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use libp2p::identity::ed25519::Keypair;
use neblo_behaviour::swarm::Handle;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use self::{copies::Copies, deposits::Deposits, growth::Growth, rows::OfferedCopies};
use super::{context::Context, path_locks::PathLocks, run_blocking, served_streams::ServedStreams, uploads::Uploads};
use crate::{
    formats::metadata::{
        keeper::Declined,
        kept_copy::{KeptCopy, Owner},
        lease::LeaseId,
    },
    model::KeeperTrouble,
    problem::NodeProblem,
    storage::kept_files::KeptFolder,
    streams::transfer::RateLimiter,
    tasks,
};

/// Time that a stopping node waits for its keeper. Otherwise, the next start checks all copies.
const CLOSE_WITHIN: Duration = Duration::from_secs(2);
/// Time in which the members that are here tell a keeper what was revoked. They do so when they see its rows.
const REVOCATIONS_ARRIVE_WITHIN: Duration = Duration::from_secs(6);
/// Time that a change of the folder may take before publishers take over.
const FOLDER_CHANGE_WITHIN: Duration = Duration::from_secs(5);

/// A copy up to this space is *small*. It takes its time in round trips and syncs, and hardly loads a line.
const SMALL_SPACE: u64 = 1 << 20;

/// Returns whether a copy is a file that arrives in one window. Its beginning is then all of it.
fn is_tiny(copy: &KeptCopy) -> bool {
    !copy.is_folder() && (1..=growth::STEP).contains(&copy.metadata.len)
}

/// The keeper of one node. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Keeper {
    node: Arc<Context>,
    uploads: Uploads,
    download: RateLimiter,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    identity: Keypair,
    /// All its rows share it.
    open_handle: Arc<Handle>,
    copies: Arc<Copies>,
    state: Mutex<State>,
    /// Held during each change of `copies`. Jobs share it, and take turns by the lock inside, on their threads.
    changing: tokio::sync::RwLock<Arc<Mutex<()>>>,
    /// Each job holds it for reading, so that no folder moves under it. Take it before `changing`.
    working: tokio::sync::RwLock<()>,
    /// Lets one job at a time work on the versions of a publication, because they share their files.
    key_locks: PathLocks,
    deposits: Deposits,
    /// Starts the next round early.
    wake: Notify,
    /// Changes whenever the keeper may serve another copy.
    new_copies: watch::Sender<()>,
    /// Apart from those to the user's own publications. Otherwise, somebody could fill these and see which others refuse.
    served_streams: ServedStreams,
}

#[derive(Debug, Default)]
struct State {
    offered: OfferedCopies,
    /// False after a start, until members have had time to tell what was revoked meanwhile.
    may_serve: bool,
    /// How long the computer had slept at the last round. After another sleep, the keeper may have missed revocations.
    time_asleep: Duration,
    /// The copies that are being fetched. Deposits are not among them.
    growing: BTreeMap<LeaseId, Arc<Growth>>,
    urgency: urgency::Urgency,
    /// Cancels all jobs.
    jobs: CancellationToken,
    /// Why a job has failed, if that is the keeper's fault.
    trouble: Option<KeeperTrouble>,
    /// The versions that it does not take while their publishers offer them.
    declined: Declined,
    /// Number of publications that it has no room for.
    left_out: usize,
    /// Number of those that it wants, but has not begun.
    waiting: usize,
}

impl Keeper {
    pub(super) async fn open(node: Arc<Context>, uploads: Uploads, download: RateLimiter) -> Result<Self, NodeProblem> {
        let identity = node.data.identity()?.try_into_ed25519().unwrap_or_else(|_| Keypair::generate());
        let (config, data_dir) = (node.config(), node.data.path().to_owned());
        let secret = config.describe_network().secret.map(|secret| secret.to_string()).unwrap_or_default();
        let network = blake3::derive_key("neblo 1 kept folder", format!("{} {secret}", config.network).as_bytes());
        let (peer, network) = (node.net.peer_id().to_string(), hex::encode(network));
        let owner = Owner { network, peer, data_dir: data_dir.display().to_string() };
        let (store, leases) = (node.store().clone(), node.catalogue.leases.clone());
        let copies = Arc::new(run_blocking(move || Copies::open(store, data_dir, owner, leases)).await?);
        let (state, changing, working, key_locks, deposits, wake, new_copies, served_streams) = Default::default();
        let shared = Arc::new(Shared {
            identity,
            open_handle: Arc::new(node.handle().clone().without_anonymity()),
            copies,
            state,
            changing,
            working,
            key_locks,
            deposits,
            wake,
            new_copies,
            served_streams,
        });
        Ok(Self { node, uploads, download, shared })
    }

    fn is_serving(&self) -> bool {
        let time_asleep = self.node.watcher.get().time_asleep;
        let state = self.state();
        state.may_serve && state.time_asleep == time_asleep
    }

    pub(super) fn is_on(&self) -> bool {
        self.copies().folder().is_some()
    }

    /// Returns the folder that the user has chosen for the copies. Its disk may be missing.
    pub(super) fn folder(&self) -> Option<KeptFolder> {
        self.copies().folder()
    }

    /// Records that the node stops in order.
    pub(super) async fn close(&self) {
        self.state().jobs.cancel();
        let _is_checked_then = self.node.clock().timeout(CLOSE_WITHIN, self.change(Copies::close)).await;
    }

    pub(super) fn served_streams(&self) -> &ServedStreams {
        &self.shared.served_streams
    }

    /// Take this lock last.
    fn state(&self) -> parking_lot::MutexGuard<'_, State> {
        self.shared.state.lock()
    }

    fn copies(&self) -> &Arc<Copies> {
        &self.shared.copies
    }

    /// Changes the copies, on a thread that may block.
    async fn change<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Copies) -> T + Send + 'static,
    ) -> Result<T, NodeProblem> {
        self.change_at(None, work).await
    }

    /// Does the same on the drive of `path`, which may not answer. It goes on if the caller is dropped.
    async fn change_at<T: Send + 'static>(
        &self,
        path: Option<PathBuf>,
        work: impl FnOnce(&Copies) -> T + Send + 'static,
    ) -> Result<T, NodeProblem> {
        let keeper = self.clone();
        let changing = tasks::spawn(async move {
            let mut changing = keeper.shared.changing.write().await;
            // A thread may still hold the last lock, and wait for a drive that does not answer.
            *changing = Arc::default();
            let (node, copies) = (&keeper.node, keeper.copies().clone());
            let path = path.or_else(|| Some(copies.attached()?.0)).unwrap_or_else(|| node.store().path().to_owned());
            let changed = node.run_at(&path, move || Ok(work(&copies))).await;
            let rows = keeper.copies().take_unrestored();
            if !rows.is_empty() {
                node.restore_revocations(rows).await;
            }
            changed
        });
        changing.await.map_err(|error| NodeProblem::failed(format!("a task stopped: {error}")))?
    }

    /// Makes a job's change. The next one begins without waiting for a task, which takes longer than the change on a busy computer.
    async fn change_for_job<T: Send + 'static>(
        &self,
        path: PathBuf,
        work: impl FnOnce(&Copies) -> T + Send + 'static,
    ) -> Result<T, NodeProblem> {
        let keeper = self.clone();
        let changing = tasks::spawn(async move {
            let changing = keeper.shared.changing.read().await;
            let (turn, copies) = (changing.clone(), keeper.copies().clone());
            let change = move || {
                let _turn = turn.lock();
                Ok(work(&copies))
            };
            keeper.node.run_at(&path, change).await
        });
        changing.await.map_err(|error| NodeProblem::failed(format!("a task stopped: {error}")))?
    }

    /// Changes the copies while no job runs.
    async fn change_folder<T: Send + 'static>(
        &self,
        path: Option<PathBuf>,
        work: impl FnOnce(&Copies) -> T + Send + 'static,
    ) -> Result<T, NodeProblem> {
        // Asking first keeps new jobs out.
        let mut pausing = std::pin::pin!(self.shared.working.write());
        let paused = futures::poll!(pausing.as_mut());
        std::mem::take(&mut self.state().jobs).cancel();
        let _paused = match paused {
            std::task::Poll::Ready(paused) => paused,
            std::task::Poll::Pending => pausing.await,
        };
        let mut changing = std::pin::pin!(self.change_at(path, work));
        let changed = match self.node.clock().timeout(FOLDER_CHANGE_WITHIN, &mut changing).await {
            Ok(changed) => changed,
            Err(_) => {
                // Rounds wait for it, and without them the keeper serves nobody. Publishers take over.
                self.state().offered.clear();
                changing.await
            }
        };
        self.shared.wake.notify_one();
        changed
    }
}
