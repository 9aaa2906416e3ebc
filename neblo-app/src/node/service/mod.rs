//! The operations that a node offers to its user. The API and the Rust library both call [`Service`].
//!
//! | a node | in |
//! |---|---|
//! | publishes files, and serves them | `publications` |
//! | searches in the catalogue, and at leaders if that is partial | `catalogue`, `search` |
//! | remembers the numbers that each terminal shows | `numbered_lists` |
//! | answers searches as a leader | `directory` |
//! | downloads | `downloads` |
//! | exposes local ports, and connects to those of others | `tunnels` |
//! | hides when its publications, downloads and ports return after a start | `comeback` |
//! | asks whether a small circle may share | `small_circle` |
//! | recognises the folder of a download or publication | `place` |
//! | lets one task at a time work on a path | `path_locks` |
//! | ends idle streams when many are open | `served_streams` |
//! | ends when a command asks for it | `shutdown` |
//! | reports its state, and what is wrong | `status`, `failure` |
//! | invites friends, and takes invitations back | `invite`, `codes` |

mod catalogue;
mod codes;
mod comeback;
mod directory;
mod downloads;
mod failure;
mod invite;
mod numbered_lists;
mod path_locks;
mod place;
mod publications;
mod search;
mod served_streams;
mod shutdown;
mod small_circle;
mod status;
mod tunnels;

use std::path::Path;
use std::sync::Arc;

use neblo_behaviour::swarm::Handle;
use tokio::{sync::watch, task::AbortHandle};
use tokio_util::sync::CancellationToken;

use self::{
    downloads::running::Downloads,
    publications::offers::Offers,
    tunnels::{client::Tunnels, exposures::Exposures},
};
use super::{datadir::DataDir, membership::Membership, net::Net, trouble};
use crate::{
    codes::link::{Inside, LinkError, Target, Wanted},
    config::Settings,
    disks::Disks,
    index::{Index, Location},
    problem::{Code, Problem},
    store::{Store, StoreError},
    tasks,
    transfer::RateLimiter,
};

/// The services of one node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Service(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    handle: Handle,
    net: Arc<Net>,
    data: Arc<DataDir>,
    config: Settings,
    /// Its place in a circle, as the database has it.
    membership: parking_lot::Mutex<Option<Membership>>,
    disks: Disks,
    offers: Offers,
    downloads: Downloads,
    exposures: Exposures,
    /// Whether the user agrees to share in a small circle.
    allows_weak: watch::Sender<Option<bool>>,
    served_streams: Arc<served_streams::ServedStreams>,
    tunnels: Tunnels,
    catalogue: catalogue::HomeCatalogue,
    numbered_lists: numbered_lists::NumberedLists,
    upload: RateLimiter,
    download: RateLimiter,
    stopping: CancellationToken,
    /// Cancelled when a command asks the node to end.
    stop_requested: CancellationToken,
}

impl Service {
    /// Starts the services and returns their tasks.
    pub(super) async fn start(
        handle: Handle,
        net: Arc<Net>,
        data: Arc<DataDir>,
        config: Settings,
    ) -> Result<(Self, Vec<AbortHandle>), Problem> {
        let index = Index::open(&Location::Memory).map_err(|error| Problem::failed(error.to_string()))?;
        let disks =
            Disks::start(data.path()).map_err(|error| Problem::failed(format!("cannot start threads: {error}")))?;
        let service = Self(Arc::new(Inner {
            membership: parking_lot::Mutex::new(data.read_membership()?),
            disks,
            offers: Offers::open(data.path())?,
            downloads: Downloads::default(),
            exposures: Exposures::default(),
            allows_weak: watch::Sender::new(config.paths.allow_weak),
            served_streams: Arc::default(),
            tunnels: Tunnels::default(),
            catalogue: catalogue::HomeCatalogue::default(),
            numbered_lists: numbered_lists::NumberedLists::default(),
            upload: RateLimiter::new(config.limits.upload_rate.bytes()),
            download: RateLimiter::new(config.limits.download_rate.bytes()),
            stopping: CancellationToken::new(),
            stop_requested: CancellationToken::new(),
            handle,
            net,
            data,
            config,
        }));
        // Runs before anything is published, because publishing writes a hash tree before the row that uses it.
        service.remove_unused().await;
        let tasks = vec![
            tasks::spawn(service.clone().keep_catalogue(service.open_catalogue().await)).abort_handle(),
            tasks::spawn(service.clone().keep_directory(index)).abort_handle(),
            tasks::spawn(service.clone().keep_serving()).abort_handle(),
            tasks::spawn(service.clone().keep_offering()).abort_handle(),
        ];
        if service.allows_weak() == Some(true) {
            let told = service.handle().allow_weak_anonymity().await;
            told.map_err(|failure| failure::explain("share in a small circle", &failure))?;
        }
        service.resume_downloads().await?;
        service.resume_exposures().await?;
        Ok((service, tasks))
    }

    /// Stops all downloads. They resume after the next start.
    pub async fn stop(&self) {
        self.0.stopping.cancel();
        // Each saves the data that has arrived.
        self.wait_for_downloads().await;
        self.save_catalogue().await;
    }

    /// Limits the download rate until the next start.
    pub fn limit_downloads(&self, rate: Option<u64>) {
        self.0.download.set_rate(rate);
    }

    fn store(&self) -> &Store {
        self.0.data.store()
    }

    /// Runs `work`, which uses the user's files at `path`, on a thread that may block. Fails if their drive does not answer.
    pub(crate) async fn run_at<T: Send + 'static>(
        &self,
        path: &Path,
        work: impl FnOnce() -> Result<T, Problem> + Send + 'static,
    ) -> Result<T, Problem> {
        self.0.disks.find(path).run(work).await?
    }

    fn handle(&self) -> &Handle {
        &self.0.handle
    }

    fn config(&self) -> &Settings {
        &self.0.config
    }

    fn is_in_circle(&self) -> bool {
        self.0.membership.lock().is_some()
    }

    /// Parses a link or root, and checks that a link belongs to this network.
    fn parse_target(&self, text: &str) -> Result<Target, Problem> {
        let wrong = |error: LinkError| {
            Problem::usage(error.to_string())
                .hint("copy the whole link, as `neblo publish` or `neblo search` printed it")
        };
        let target: Target = text.parse().map_err(wrong)?;
        if let Target::Link(link) = &target {
            // This error names the next step itself.
            link.check_network(&self.config().network).map_err(|error| Problem::usage(error.to_string()))?;
        }
        Ok(target)
    }

    /// Parses what a user asks for, and checks that a link belongs to this network.
    fn parse_wanted(&self, text: &str) -> Result<Wanted, Problem> {
        match Inside::read(text) {
            Some(inside) => {
                // A folder's link is whole, so only its network may be wrong.
                self.parse_target(&inside.folder.to_string())?;
                Ok(Wanted::Inside(inside))
            }
            None => self.parse_target(text).map(Wanted::Whole),
        }
    }

    /// Explains what cuts this node off, if it knows that.
    fn find_trouble(&self) -> Option<Problem> {
        trouble::find_trouble(&self.0.net, &self.0.data, &self.0.config)
    }

    /// Explains that another node runs with this identity.
    pub(super) fn find_twin(&self) -> Option<Problem> {
        trouble::find_twin(&self.0.net, &self.0.data)
    }

    /// Replaces a `problem` by its cause, if something cuts this node off. `what` is the command, as in "cannot search".
    fn find_cause(&self, what: &str, problem: Problem) -> Problem {
        if problem.code != Code::Unreachable {
            return problem;
        }
        let cause = self.0.data.is_removed().then(super::membership::explain_removal).or_else(|| self.find_trouble());
        cause.map_or(problem, |cause| Problem { message: format!("cannot {what}: {}", cause.message), ..cause })
    }
}

impl From<StoreError> for Problem {
    fn from(error: StoreError) -> Self {
        Self::failed(error.to_string())
    }
}

/// Runs `work`, which uses only the data directory, on a thread that may block. For other files see [`Service::run_at`].
async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    tasks::spawn_blocking(work).await?
}

#[cfg(test)]
mod tests;
