//! The front of a node. [`Service`] starts its subjects, and gives each what it needs.
//!
//! | a node | in |
//! |---|---|
//! | does what programs ask for | `operations` |
//! | reports its state | `status` |
//! | takes choices that hold at once | `preferences` |
//! | gives consent to weak anonymity, and takes it back | `consent` |
//! | says which last copies an order would destroy | `last_copies` |
//! | invites friends, and takes invitations back | `circle` |
//! | remembers that no friend has heard of that yet | `untold` |
//! | ends in order | `shutdown` |

mod circle;
mod consent;
mod last_copies;
mod operations;
mod preferences;
mod shutdown;
mod status;
mod untold;

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use neblo_behaviour::internal::HandleExt;
use tokio::{sync::OnceCell, task::AbortHandle};
use tokio_util::sync::CancellationToken;

use self::untold::UntoldCodes;
use super::{
    contents::Contents, context::Context, downloads::Downloads, keeper::Keeper, programs::Programs,
    publications::Publications, search::Search, served_streams::ServedStreams, tunnels::Tunnels, uploads::Uploads,
};
use crate::{
    problem::NodeProblem,
    storage::index::Index,
    streams::{transfer::RateLimiter, tunnel::Rates},
    tasks,
};

/// Interval at which idle streams end if there are too many.
const END_IDLE_EVERY: Duration = Duration::from_secs(5);

/// The services of one node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Service {
    pub(crate) node: Arc<Context>,
    pub(crate) downloads: Downloads,
    pub(crate) publications: Publications,
    pub(crate) keeper: Keeper,
    pub(crate) search: Search,
    pub(crate) tunnels: Tunnels,
    pub(crate) programs: Programs,
    rates: Rates,
    served_streams: Arc<ServedStreams>,
    /// Cancelled when a command asks the node to end.
    stop_requested: CancellationToken,
    /// The result of [`Self::prepare_to_end`].
    prepared_to_end: Arc<OnceCell<bool>>,
    /// Locked while a command ends the consent of earlier ones, so that it does not end that of a later one.
    accepting_consent: Arc<tokio::sync::Mutex<()>>,
    untold: Arc<UntoldCodes>,
}

impl Service {
    /// Starts the services and returns their tasks.
    pub(super) async fn start(node: Context) -> Result<(Self, Vec<AbortHandle>), NodeProblem> {
        let index = Index::new();
        let (contents, node) = (Arc::new(Contents::open(node.data.clone())?), Arc::new(node));
        let limits = &node.config().limits;
        let [upload, download] = [limits.upload_rate, limits.download_rate]
            .map(|rate| RateLimiter::with_clock(rate.bytes(), node.clock().clone()));
        let rates = Rates { upload: upload.clone(), download: download.clone() };
        let served_streams = Arc::<ServedStreams>::default();
        let uploads = Uploads::new(upload);
        node.load_revocations().await?;
        node.load_batch_revocations().await?;
        let (publications, offering) =
            Publications::open(node.clone(), contents.clone(), uploads.clone(), served_streams.clone()).await;
        let keeper = Keeper::open(node.clone(), uploads, download.clone()).await?;
        let service = Self {
            downloads: Downloads::new(node.clone(), contents.clone(), download.clone(), Arc::new(keeper.clone())),
            keeper,
            publications,
            search: Search::new(node.clone()),
            tunnels: Tunnels::new(node.clone(), rates.clone()),
            programs: Programs::open(&node, rates.clone()).await?,
            node: node.clone(),
            rates,
            served_streams,
            stop_requested: CancellationToken::new(),
            prepared_to_end: Arc::default(),
            accepting_consent: Arc::default(),
            untold: Arc::new(UntoldCodes::load(node.store()).await?),
        };
        // Runs before anything is published, because publishing writes a hash tree before the row that uses it.
        contents.remove_unused().await;
        let tasks = vec![
            tasks::spawn(node.clone().keep_catalogue(node.open_catalogue().await)).abort_handle(),
            tasks::spawn(service.search.clone().keep_directory(index)).abort_handle(),
            tasks::spawn(node.clone().keep_watching_keepers()).abort_handle(),
            tasks::spawn(node.clone().keep_revoking()).abort_handle(),
            tasks::spawn(node.clone().keep_revoking_later()).abort_handle(),
            tasks::spawn(node.clone().keep_reading_revocations()).abort_handle(),
            tasks::spawn(node.clone().keep_parting()).abort_handle(),
            tasks::spawn(node.clone().keep_attendance()).abort_handle(),
            tasks::spawn(node.clone().keep_counting_people()).abort_handle(),
            tasks::spawn(node.clone().keep_consents()).abort_handle(),
            tasks::spawn(service.clone().keep_serving()).abort_handle(),
            tasks::spawn(service.clone().keep_telling_codes()).abort_handle(),
            tasks::spawn(service.downloads.clone().keep_pending()).abort_handle(),
            tasks::spawn(service.downloads.clone().keep_freeing_cache()).abort_handle(),
            tasks::spawn(service.keeper.clone().keep_copies()).abort_handle(),
            tasks::spawn(offering).abort_handle(),
        ];
        service.downloads.resume_downloads().await?;
        service.tunnels.resume_exposures().await?;
        // The node has not joined yet, so nothing has used a consent.
        service.apply_consent().await?;
        Ok((service, tasks))
    }

    /// Passes incoming streams to the keeper or the publications, until the node stops.
    async fn keep_serving(self) {
        let clock = self.node.clock();
        let (mut incoming, mut checks) = (self.node.handle().incoming(), clock.interval(END_IDLE_EVERY));
        loop {
            let has_streams = !self.served_streams.is_empty() || !self.keeper.served_streams().is_empty();
            tokio::select! {
                stream = incoming.next() => {
                    let Some(stream) = stream else { return };
                    self.keeper.accept(stream).into_iter().for_each(|stream| self.publications.accept(stream));
                }
                _ = checks.tick(), if has_streams => {
                    self.served_streams.end_idle(clock.now());
                    self.keeper.served_streams().end_idle(clock.now());
                }
            }
        }
    }

    /// Stops all downloads. They resume after the next start.
    pub(crate) async fn stop(&self) {
        if let count @ 1.. = self.node.list_unconfirmed().len() {
            tracing::warn!(target: "neblo", "taken back, but not confirmed, so a keeper may still show it: {count}");
        }
        self.node.stopping.cancel();
        // Each saves the data that has arrived.
        self.downloads.wait_for_downloads().await;
        self.keeper.close().await;
        self.node.save_catalogue().await;
    }

    /// Ends downloads and tunnels without waiting for them. They would otherwise keep the data directory locked.
    pub(super) fn cancel_work(&self) {
        self.node.stopping.cancel();
    }

    #[cfg(test)]
    pub(crate) fn disks(&self) -> &crate::storage::disks::Disks {
        &self.node.disks
    }

    /// Limits the download rate until the next start.
    pub fn limit_downloads(&self, rate: Option<u64>) {
        self.rates.download.set_rate(rate);
    }
}
