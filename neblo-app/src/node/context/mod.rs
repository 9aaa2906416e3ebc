//! The state that downloads, publications, search and tunnels share: the host, the data directory, the settings and the catalogue.
//!
//! | a node | in |
//! |---|---|
//! | keeps its copy of all that is shared | `catalogue` |
//! | finds versions in it | `versions` |
//! | knows which keepers are here, and tells them what is taken back | `keepers`, `revocations`, `parting` |
//! | says what is taken back, but not confirmed | `confirmations` |
//! | knows when batches appear, and takes things back with them | `batches` |
//! | knows the time, and the network's date | `clock` |
//! | hides when its publications, downloads and ports return after it has joined | `comeback`, `session` |
//! | asks whether a small circle may share | `small_circle`, `consent` |
//! | judges what leader and keepers can tell | `observers` |

mod batches;
mod catalogue;
mod catching_up;
mod clock;
pub(super) mod comeback;
mod confirmations;
mod consent;
mod keepers;
pub(super) mod observers;
mod parting;
pub(super) mod revocation_posts;
mod revocations;
pub(super) mod session;
pub(super) mod small_circle;
pub(super) mod versions;

use std::path::Path;
use std::sync::Arc;

use neblo_behaviour::State;
use neblo_behaviour::internal::{HandleExt, Watcher};
use neblo_behaviour::swarm::Handle;
use neblo_protocol::interface;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub(super) use self::keepers::{Keepers, create_finder_of};
use self::{
    catalogue::HomeCatalogue, comeback::Attendance, consent::Consents, revocation_posts::BatchRevocations,
    revocations::RevocationOffers,
};
use super::{datadir::DataDir, diagnosis, failure, membership, net::Net};
use crate::{
    config::Config,
    formats::codes::link::{Inside, Target, Wanted},
    model,
    problem::{Code, NextStep, NodeProblem},
    storage::{disks::Disks, store::Store},
};

/// The shared state of one node.
#[derive(Debug)]
pub(crate) struct Context {
    pub(super) net: Arc<Net>,
    pub(super) data: Arc<DataDir>,
    config: Config,
    /// The members, readiness and sleeps of the node. A task that waits for them takes a clone.
    pub(super) watcher: Watcher,
    pub(super) disks: Disks,
    /// Among whom the user agrees to share in a small circle. It also wakes its receivers when members come or go.
    pub(super) consents: watch::Sender<Consents>,
    /// What the database has, if that is known. Its lock is held while they change.
    saved_consents: tokio::sync::Mutex<Option<Consents>>,
    /// Whether too few are online to hide this node. It counts so until the node is first ready.
    pub(super) has_too_few: watch::Sender<bool>,
    pub(super) catalogue: HomeCatalogue,
    pub(super) keepers: watch::Sender<Keepers>,
    pub(super) attendance: watch::Sender<Attendance>,
    /// It has one receiver for each task that waits after the start.
    start_waits: watch::Sender<()>,
    revocations: Mutex<RevocationOffers>,
    batch_revocations: BatchRevocations,
    /// The names of what this run has taken back. They stay off the disk.
    revoked_names: Mutex<confirmations::Names>,
    pub(super) stopping: CancellationToken,
}

impl Context {
    pub(super) async fn new(net: Arc<Net>, data: Arc<DataDir>, config: Config) -> Result<Self, NodeProblem> {
        net.host().handle().set_server_reader(keepers::read_keeper);
        let watcher = net.host().handle().watch().await.map_err(|failure| failure::explain("start", &failure))?;
        let disks = Disks::start(data.path(), data.clock())
            .map_err(|error| NodeProblem::failed(format!("cannot start threads: {error}")))?;
        let consents = Consents::load(data.store(), config.paths.allow_weak, &watcher.company()).await?;
        Ok(Self {
            watcher,
            disks,
            consents: watch::Sender::new(consents),
            saved_consents: tokio::sync::Mutex::default(),
            has_too_few: watch::Sender::new(true),
            revoked_names: Mutex::default(),
            catalogue: HomeCatalogue::new(data.clock().clone()),
            keepers: watch::Sender::default(),
            attendance: watch::Sender::default(),
            start_waits: watch::Sender::default(),
            revocations: Mutex::default(),
            batch_revocations: BatchRevocations::default(),
            stopping: CancellationToken::new(),
            net,
            data,
            config,
        })
    }

    /// Returns a generator for keys, delays and random choices.
    #[cfg_attr(test, track_caller)]
    pub(super) fn rng(&self) -> StdRng {
        self.data.randomness().rng()
    }

    pub(super) fn store(&self) -> &Store {
        self.data.store()
    }

    /// Runs `work`, which uses the user's files at `path`, on a thread that may block. Fails if their drive does not answer.
    pub(crate) async fn run_at<T: Send + 'static>(
        &self,
        path: &Path,
        work: impl FnOnce() -> Result<T, NodeProblem> + Send + 'static,
    ) -> Result<T, NodeProblem> {
        let result = async { self.disks.find(path).run(work).await? }.await;
        result.inspect_err(|error| tracing::debug!(target: "neblo", %error, ?path, "work on a drive has failed"))
    }

    /// Does the same for work that reads a whole folder. It fails if a drive that is mounted inside does not answer.
    pub(crate) async fn run_in<T: Send + 'static>(
        &self,
        folder: &Path,
        work: impl FnOnce() -> Result<T, NodeProblem> + Send + 'static,
    ) -> Result<T, NodeProblem> {
        self.disks.ask_inside(folder).await?;
        tokio::select! {
            biased;
            done = self.run_at(folder, work) => done,
            silent = self.disks.wait_for_silence_inside(folder) => Err(silent.into()),
        }
    }

    pub(super) fn handle(&self) -> &Handle {
        self.net.host().handle()
    }

    pub(super) fn config(&self) -> &Config {
        &self.config
    }

    pub(super) fn is_in_circle(&self) -> bool {
        self.net.host().membership().circle.is_some()
    }

    /// Parses a link or root, and checks that a link belongs to this network.
    pub(super) fn parse_target(&self, text: &str) -> Result<Target, NodeProblem> {
        let target: Target = text.parse()?;
        if let Target::Link(link) = &target {
            self.check_network(&link.network)?;
        }
        Ok(target)
    }

    /// Fails if a link of `network` cannot be used here.
    pub(super) fn check_network(&self, network: &str) -> Result<(), NodeProblem> {
        let here = &self.config.network;
        if network == here {
            return Ok(());
        }
        Err(NodeProblem::usage(format!("the link belongs to network {network:?}, this node is in {here:?}"))
            .next(NextStep::UseNetwork { network: network.to_owned() }))
    }

    /// Parses what a user asks for, and checks that a link belongs to this network.
    pub(super) fn parse_wanted(&self, text: &str) -> Result<Wanted, NodeProblem> {
        match Inside::read(text) {
            Some(inside) => {
                // A folder's link is whole, so only its network may be wrong.
                self.parse_target(&inside.folder.to_string())?;
                Ok(Wanted::Inside(inside))
            }
            None => self.parse_target(text).map(Wanted::Whole),
        }
    }

    /// Fails if this node's invitation has been taken back. Waiting does not help then.
    pub(super) fn check_membership(&self) -> Result<(), NodeProblem> {
        match self.watcher.get().state {
            State::Removed | State::CodeRefused => Err(membership::explain_removal()),
            _ => Ok(()),
        }
    }

    /// Explains what cuts this node off, if it knows that.
    pub(super) fn diagnose(&self) -> Option<NodeProblem> {
        self.check_membership().err().or_else(|| diagnosis::diagnose(&self.net, &self.data, &self.config))
    }

    /// Replaces a `problem` by its cause, if something cuts this node off. `what` is the command, as in "cannot search".
    pub(super) fn find_cause(&self, what: &str, problem: NodeProblem) -> NodeProblem {
        if problem.code != Code::Unreachable {
            return problem;
        }
        let cause = membership::explain_lost_place(self.net.host()).or_else(|| self.diagnose());
        cause.map_or(problem, |cause| NodeProblem { message: format!("cannot {what}: {}", cause.message), ..cause })
    }

    /// The protocol's own status.
    pub(super) async fn protocol_status(&self) -> Result<interface::Status, NodeProblem> {
        let status = self.handle().status().await;
        status.map_err(|failure| failure::explain("read the state of the node", &failure))
    }

    /// Counts the computers of a small network, and remembers who is here.
    pub(super) fn count_computers(&self, status: &interface::Status) -> Option<model::Computers> {
        let network = &self.config().network;
        let present = status.neighbours.iter().filter_map(|peer| peer_name(peer)).collect();
        let now = self.clock().unix_seconds();
        self.data.remember(|remembered| remembered.note_present(network, &present, now));
        let mut remembered = self.data.remembered();
        if self.is_in_circle() {
            // Somebody who was removed is not away.
            let company = self.watcher.company();
            for seen in remembered.seen.values_mut() {
                seen.retain(|name, _| {
                    name.parse().is_ok_and(|peer: libp2p::PeerId| company.known.contains(&peer.to_bytes()))
                });
            }
        }
        remembered.count_computers(network, &present, now)
    }
}

pub(super) fn peer_name(bytes: &[u8]) -> Option<String> {
    libp2p::PeerId::from_bytes(bytes).ok().map(|peer| peer.to_string())
}
