//! The operations that a node offers to its user. The API and the Rust library both call [`Service`].
//!
//! | a node | in |
//! |---|---|
//! | publishes a file or folder | `publish`, `source`, `copies`; `listing` lists them; `drafts` takes those of the page |
//! | announces publications, and checks their sources | `offers`, `announcements`, `source_check`, `lost_sources` |
//! | publishes new versions of them | `new_versions` |
//! | serves their bytes to others, until they end | `serve`, `endings` |
//! | searches | `search` |
//! | asks whether a small circle may share | `small_circle` |
//! | downloads | `get` chooses what and where, `downloads` starts it, `fetch` and `folder` run it, `publishers` and `lookups` find the sources, `away` waits for them |
//! | writes a download | `destination`, `place`, `disk_limit`; `standard_output` sends it to a command |
//! | lists its downloads | `transfers`, `progress` |
//! | exposes local ports | `exposures`, `tunnel_server` |
//! | connects to those of others | `connect`, `tunnels` |
//! | tells the other ends of tunnels when it stops | `orderly_end` |
//! | ends idle streams when many are open | `served_streams` |
//! | ends when a command asks for it | `shutdown` |
//! | answers searches as a leader | `directory` |
//! | reports its state, and what is wrong | `status`, `failure`, `invite` |

mod announcements;
mod away;
mod connect;
mod copies;
mod destination;
mod directory;
mod disk_limit;
mod downloads;
mod drafts;
mod endings;
mod exposures;
mod failure;
mod fetch;
mod folder;
mod get;
mod invite;
mod listing;
mod lookups;
mod lost_sources;
mod new_versions;
mod offers;
mod orderly_end;
mod place;
mod progress;
mod publish;
mod publishers;
mod search;
mod serve;
mod served_streams;
mod shutdown;
mod small_circle;
mod source;
mod source_check;
mod standard_output;
mod status;
mod transfers;
mod tunnel_server;
mod tunnels;

use std::path::Path;
use std::sync::Arc;

use neblo_behaviour::swarm::Handle;
use tokio::{
    sync::{Semaphore, watch},
    task::AbortHandle,
};
use tokio_util::sync::CancellationToken;

use super::{datadir::DataDir, net::Net, trouble};
use crate::{
    config::Config,
    disks::Disks,
    index::{Index, Location},
    problem::{Code, Problem},
    store::{Store, StoreError},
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
    config: Config,
    disks: Disks,
    offers: offers::Offers,
    downloads: downloads::Downloads,
    exposures: exposures::Exposures,
    /// Whether the user agrees to share in a small circle.
    allows_weak: watch::Sender<Option<bool>>,
    served_streams: Arc<served_streams::ServedStreams>,
    tunnels: tunnels::Tunnels,
    last_search: search::LastSearch,
    /// Each running download to disk holds a permit.
    download_turns: Arc<Semaphore>,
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
        config: Config,
    ) -> Result<(Self, Vec<AbortHandle>), Problem> {
        let index = Index::open(&Location::Memory).map_err(|error| Problem::failed(error.to_string()))?;
        let disks =
            Disks::start(data.path()).map_err(|error| Problem::failed(format!("cannot start threads: {error}")))?;
        let service = Self(Arc::new(Inner {
            disks,
            offers: offers::Offers::open(data.path())?,
            downloads: downloads::Downloads::default(),
            exposures: exposures::Exposures::default(),
            allows_weak: watch::Sender::new(config.paths.allow_weak),
            served_streams: Arc::default(),
            tunnels: tunnels::Tunnels::default(),
            last_search: search::LastSearch::default(),
            download_turns: Arc::new(Semaphore::new(publishers::MAX_AT_ONCE)),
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
            tokio::spawn(service.clone().keep_directory(index)).abort_handle(),
            tokio::spawn(service.clone().keep_serving()).abort_handle(),
            tokio::spawn(service.clone().keep_offering()).abort_handle(),
        ];
        if service.allows_weak() == Some(true) {
            let told = service.handle().allow_weak_anonymity().await;
            told.map_err(|failure| failure::explain("share in a small circle", &failure))?;
        }
        service.resume_downloads().await?;
        service.resume_exposures().await?;
        Ok((service, tasks))
    }

    /// Ends all tunnels. Connections through them break at once.
    pub async fn end_tunnels(&self) {
        self.0.tunnels.orderly_end.run().await;
    }

    /// Stops all downloads. They resume after the next start.
    pub async fn stop(&self) {
        self.0.stopping.cancel();
        // Each saves the data that has arrived.
        self.wait_for_downloads().await;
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

    fn config(&self) -> &Config {
        &self.0.config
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
        match self.find_trouble() {
            Some(cause) if problem.code == Code::Unreachable => {
                Problem { message: format!("cannot {what}: {}", cause.message), ..cause }
            }
            _ => problem,
        }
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
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) => Err(Problem::failed(format!("a task stopped: {error}"))),
    }
}

#[cfg(test)]
mod tests;
