//! The keeper: holds copies of what others share, and serves them in the open (design D38).
//!
//! | a keeper | in |
//! |---|---|
//! | takes its user's choices, and reports its state | `settings`, `report` |
//! | compares its copies with the catalogue, in rounds | `rounds` |
//! | remembers them, and decides which have room | `copies`, `room` |
//! | fetches and checks them | `fetch`, `sources` |
//! | announces and serves them | `rows`, `serve` |
//!
//! It knows nothing of its user's downloads and publications. So what it keeps says nothing about them.

mod copies;
mod fetch;
mod report;
mod room;
mod rounds;
mod rows;
mod serve;
mod settings;
mod sources;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use libp2p::identity::ed25519::Keypair;
use parking_lot::Mutex;
use tokio::sync::Notify;

use self::{rows::OfferedCopies, settings::KeeperSettings};
use super::{context::Context, served_streams::ServedStreams, uploads::Uploads};
use crate::{
    api::KeeperTrouble,
    metadata::lease::LeaseId,
    problem::NodeProblem,
    store::{KeptCopy, Store},
    transfer::RateLimiter,
};

/// Rounds come every three seconds, so a longer pause means that the computer has slept.
const SLEPT_AFTER: Duration = Duration::from_secs(10);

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
    state: Mutex<State>,
    /// Held while copies are added, deleted or moved.
    changing: tokio::sync::Mutex<()>,
    /// Starts the next round early.
    wake: Notify,
    /// Apart from those to the user's own publications. Otherwise, somebody could fill these and see which others refuse.
    served_streams: ServedStreams,
}

#[derive(Debug, Default)]
struct State {
    /// `None` unless this node is a keeper.
    settings: Option<KeeperSettings>,
    copies: BTreeMap<LeaseId, KeptCopy>,
    offered: OfferedCopies,
    /// False after a start, until members have had time to tell what was revoked meanwhile.
    may_serve: bool,
    /// The time of the last round. It is on the wall clock, which also runs while the computer sleeps.
    awake_at: Option<SystemTime>,
    trouble: Option<KeeperTrouble>,
    /// Publications that it has no room for.
    left_out: BTreeSet<LeaseId>,
    /// Number of those that it wants, but has not begun.
    waiting: usize,
}

impl State {
    /// Returns whether the computer has slept since the last round. It may have missed revocations then.
    fn has_slept(&self) -> bool {
        self.awake_at.is_some_and(|at| at.elapsed().is_ok_and(|pause| pause > SLEPT_AFTER))
    }
}

impl Keeper {
    pub(super) async fn open(node: Arc<Context>, uploads: Uploads, download: RateLimiter) -> Result<Self, NodeProblem> {
        let identity = node.data.identity()?.try_into_ed25519().unwrap_or_else(|_| Keypair::generate());
        let read = |store: &Store| Ok((KeeperSettings::read(store)?, store.kept_copies()?));
        let (settings, copies) = node.store().run(read).await?;
        let copies = copies.into_iter().map(|copy| (copy.id, copy)).collect();
        let state = Mutex::new(State { settings, copies, ..State::default() });
        let (changing, wake, served_streams) = Default::default();
        Ok(Self {
            node,
            uploads,
            download,
            shared: Arc::new(Shared { identity, state, changing, wake, served_streams }),
        })
    }

    pub(super) fn is_on(&self) -> bool {
        self.state().settings.is_some()
    }

    pub(super) fn served_streams(&self) -> &ServedStreams {
        &self.shared.served_streams
    }

    fn state(&self) -> parking_lot::MutexGuard<'_, State> {
        self.shared.state.lock()
    }
}
