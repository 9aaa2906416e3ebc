//! Leads a download or a keeper's job to its source. `choice` decides, and this module gives it the facts and opens the streams.

mod choice;
mod moving_stream;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::FutureExt;
use libp2p::PeerId;
use neblo_behaviour::internal::{AnonymousStream, Finder, Hit};
use neblo_behaviour::swarm::Handle;
use parking_lot::{Mutex, MutexGuard};
use rand::seq::SliceRandom;

use self::choice::{Ending, Offers, Row, Sample, Source, SourceChoice, Step, rank_row};
pub(super) use self::moving_stream::{MovingStream, has_moved};
use super::context::{Context, create_finder_of};
use crate::{
    formats::metadata::{keeper::Declined, lease::LeaseId},
    storage::content::Root,
    streams::transfer::{
        StreamEnd,
        keeping::{FOR_A_GROWING_COPY, ask_for_copy},
    },
};

/// Time for a keeper to answer. It may first have to reach the publisher, and to fetch the list of files.
const KEEPER_ANSWERS_WITHIN: Duration = Duration::from_secs(4);
/// Content up to this size arrives in one window. Asking a keeper for a growing copy would take longer than fetching it.
const MAX_TINY: u64 = 64 * 1024;
const REVIEW_EVERY: Duration = Duration::from_secs(1);

/// Steers one download. Cheap to clone.
#[derive(Clone)]
pub(super) struct Steering(Arc<Shared>);

struct Shared {
    node: Arc<Context>,
    /// The content of a download. `None` for a keeper's job.
    root: Option<Root>,
    /// Stays empty for a publication without a lease, so no keeper is ever asked for it.
    version: OnceLock<LeaseId>,
    count_remaining: Box<dyn Fn() -> u64 + Send + Sync>,
    choice: Mutex<SourceChoice>,
    sample: Arc<Mutex<Sample>>,
    /// The stream to the keeper to which the download moves, and the bytes that it lacked.
    prepared: Mutex<Option<(AnonymousStream, u64)>>,
}

impl Steering {
    pub(super) fn for_download(
        node: Arc<Context>,
        root: Root,
        count_remaining: impl Fn() -> u64 + Send + Sync + 'static,
    ) -> Self {
        Self::new(node, Some(root), OnceLock::new(), Box::new(count_remaining))
    }

    pub(super) fn for_copy(
        node: Arc<Context>,
        id: LeaseId,
        count_remaining: impl Fn() -> u64 + Send + Sync + 'static,
    ) -> Self {
        Self::new(node, None, id.into(), Box::new(count_remaining))
    }

    fn new(
        node: Arc<Context>,
        root: Option<Root>,
        version: OnceLock<LeaseId>,
        count_remaining: Box<dyn Fn() -> u64 + Send + Sync>,
    ) -> Self {
        Self(Arc::new(Shared {
            node,
            root,
            version,
            count_remaining,
            choice: Mutex::default(),
            sample: Arc::default(),
            prepared: Mutex::default(),
        }))
    }

    /// Returns the choice, with the latest bytes counted.
    fn choice(&self) -> MutexGuard<'_, SourceChoice> {
        let mut choice = self.0.choice.lock();
        choice.record_sample(std::mem::take(&mut self.0.sample.lock()));
        choice
    }

    /// Opens a stream to the chosen source, and tells whether it has taken the early data. `None` lets the caller try the listed rows.
    pub(super) async fn connect(&self, handle: &Handle, early: &[u8]) -> Option<(AnonymousStream, bool)> {
        self.find_version();
        loop {
            let offers = self.read_offers();
            let source = self.choice().choose(&offers);
            tracing::debug!(target: "neblo", ?source, "chose a source");
            let prepared = self.0.prepared.lock().take();
            let ending = if prepared.is_some() { Ending::Silent } else { Ending::Unanswered };
            let opened = match (source, prepared) {
                (Source::Listed, _) => return None,
                (Source::Publisher, _) => connect_to(self.find_publishers(handle), early).await,
                (Source::Growing(keeper), Some(answer)) => {
                    self.let_catch_up(handle, keeper, answer).await.map(|stream| (stream, false))
                }
                (Source::Growing(keeper), None) => self.ask(handle, keeper).await.map(|(stream, _)| (stream, false)),
            };
            if opened.is_some() {
                return opened;
            }
            self.choice().record_end(ending, handle.clock().now());
        }
    }

    pub(super) fn is_revoked(&self) -> bool {
        self.0.version.get().is_some_and(|id| self.0.node.catalogue.leases.read().find_revocation(*id).is_some())
    }

    /// Records which listed row has answered.
    pub(super) fn record_listed(&self, hit: &Hit) {
        let holder =
            self.0.node.catalogue.leases.read().find_row((hit.subgroup, hit.registration)).and_then(|row| row.holder);
        self.choice().record_listed(Row { key: hit.key, holder });
    }

    /// Lists the rows that a keeper's job tries, the best first.
    pub(super) fn list_rows(&self) -> Vec<Hit> {
        let node = &self.0.node;
        let (present, me) = (node.keepers.borrow().present.clone(), node.net.peer_id());
        let leases = node.catalogue.leases.read();
        let listed = self.0.version.get().into_iter().flat_map(|id| leases.rows(*id));
        let mut rows: Vec<_> =
            listed.map(|row| (Row { key: row.hit.key, holder: row.holder }, row.hit.clone())).collect();
        drop(leases);
        rows.retain(|(row, _)| row.holder.is_none_or(|holder| holder.keeper != me && present.contains(&holder.keeper)));
        rows.shuffle(&mut node.rng());
        self.choice().choose_rows(rows)
    }

    /// See [`SourceChoice::expects_publisher`].
    pub(super) fn expects_publisher(&self) -> bool {
        self.choice().expects_publisher(self.0.node.clock().now())
    }

    /// See [`SourceChoice::take_copy_retry`].
    pub(super) fn take_copy_retry(&self) -> bool {
        self.choice().take_copy_retry(self.0.node.clock().now())
    }

    pub(super) fn record_end(&self, end: &StreamEnd) {
        let ending = match end {
            StreamEnd::Refused(_) if end.is_publishers_fault() => Ending::Refused,
            _ if end.is_publishers_fault() => Ending::Faulty,
            StreamEnd::Wire(_) => Ending::Broken,
            _ => Ending::Silent,
        };
        self.choice().record_end(ending, self.0.node.clock().now());
    }

    /// See [`SourceChoice::record_outage`].
    pub(super) fn record_outage(&self) {
        self.choice().record_outage(self.0.node.clock().now());
    }

    /// Lets a stream end once there is a better source, or once it `is_outdated`.
    pub(super) fn watch(
        &self,
        stream: AnonymousStream,
        handle: Handle,
        is_outdated: impl Future<Output = ()> + Send + 'static,
    ) -> MovingStream<AnonymousStream> {
        self.find_version();
        let review = futures::future::select(is_outdated.boxed(), self.clone().wait_for_move(handle).boxed());
        MovingStream::new(stream, review.map(drop).boxed(), self.0.sample.clone(), self.0.node.clock().clone())
    }

    async fn wait_for_move(self, handle: Handle) {
        let clock = handle.clock();
        let mut step = Step::Stay;
        while step != Step::Move {
            clock.sleep(REVIEW_EVERY).await;
            let mut offers = self.read_offers();
            // A keeper fetches in the open, without relays of its own.
            if self.0.root.is_some() && !offers.keepers.is_empty() {
                offers.slowest_relay = handle.details().await.unwrap_or_default().slowest_relay_speed;
            }
            step = self.choice().review(&offers, (self.0.count_remaining)(), clock.now());
            if let Step::Ask(keeper) = step {
                let (stream, lacking) = self.ask(&handle, keeper).await.unzip();
                step = self.choice().record_answer(keeper, lacking, (self.0.count_remaining)(), clock.now());
                *self.0.prepared.lock() = stream.zip(lacking).filter(|_| step == Step::Move);
            }
        }
    }

    /// Waits until a keeper is as far as the download, for as long as it advances. Its stream would count as silent meanwhile.
    async fn let_catch_up(
        &self,
        handle: &Handle,
        keeper: PeerId,
        answer: (AnonymousStream, u64),
    ) -> Option<AnonymousStream> {
        let clock = handle.clock();
        let began = clock.now();
        let within = self.choice().choose_catch_up_time((self.0.count_remaining)());
        let mut advanced_at = began;
        let (mut stream, mut lacking) = answer;
        while lacking > (self.0.count_remaining)() {
            drop(stream);
            if clock.elapsed(began) > within || clock.elapsed(advanced_at) > KEEPER_ANSWERS_WITHIN {
                return None;
            }
            clock.sleep(REVIEW_EVERY / 2).await;
            let before = lacking;
            (stream, lacking) = self.ask(handle, keeper).await?;
            if lacking < before {
                advanced_at = clock.now();
            }
        }
        Some(stream)
    }

    /// Opens a stream to a keeper's copy. Also returns the bytes that this lacks.
    async fn ask(&self, handle: &Handle, keeper: PeerId) -> Option<(AnonymousStream, u64)> {
        let id = *self.0.version.get()?;
        let leases = &self.0.node.catalogue.leases;
        let rows = leases.read().keepers().filter(|(owner, _)| *owner == keeper).map(|(_, hit)| hit.clone()).collect();
        let asking = async {
            let (mut stream, _) = connect_to(create_finder_of(handle, rows), FOR_A_GROWING_COPY).await?;
            let lacking = ask_for_copy(&mut stream, handle.clock(), id)
                .await
                .inspect_err(
                    |error| tracing::debug!(target: "neblo", %error, "a keeper has not said how far its copy is"),
                )
                .ok()?;
            tracing::debug!(target: "neblo", lacking, "asked a keeper");
            Some((stream, lacking?))
        };
        handle.clock().timeout(KEEPER_ANSWERS_WITHIN, asking).await.ok()?
    }

    /// Finds the lease of a download's content. Several people may share it.
    fn find_version(&self) {
        let Some(root) = self.0.root.filter(|_| self.0.version.get().is_none()) else { return };
        let leases = self.0.node.catalogue.leases.read();
        let rows = leases.rows_with_root(&root).filter(|row| leases.find_revocation(row.lease.id).is_none());
        if let Some(row) = rows.min_by_key(|row| (rank_row(row.holder), row.lease.id)) {
            self.0.version.get_or_init(|| row.lease.id);
        }
    }

    fn find_publishers(&self, handle: &Handle) -> Finder {
        let leases = self.0.node.catalogue.leases.read();
        let rows = self.0.version.get().into_iter().flat_map(|id| leases.rows(*id));
        let hits = rows.filter(|row| row.holder.is_none()).map(|row| row.hit.clone()).collect();
        create_finder_of(handle, hits)
    }

    fn read_offers(&self) -> Offers {
        let node = &self.0.node;
        let present = node.keepers.borrow().present.clone();
        let leases = node.catalogue.leases.read();
        let Some(&id) = self.0.version.get().filter(|id| leases.find_revocation(**id).is_none()) else {
            return Offers::default();
        };
        let rank = |keeper: &PeerId| *blake3::hash(&[&id.key[..], &keeper.to_bytes()].concat()).as_bytes();
        // A keeper follows only those before it, so two never wait for each other.
        let own_rank = self.0.root.is_none().then(|| rank(&node.net.peer_id()));
        let is_tiny = leases.rows(id).any(|row| row.bytes <= MAX_TINY);
        let may_grow = |(keeper, hit): &&(PeerId, Hit)| {
            !is_tiny
                && present.contains(keeper)
                && own_rank.is_none_or(|own| rank(keeper) < own)
                && Declined::read(&hit.payload, &hit.key).is_some_and(|declined| !declined.contains(id))
        };
        let mut keepers: Vec<_> = leases.keepers().filter(may_grow).map(|(keeper, _)| *keeper).collect();
        keepers.sort_by_cached_key(rank);
        keepers.dedup();
        let holders = leases.holders(id).map(|(holder, _)| holder);
        let holders = holders
            .filter(|holder| present.contains(&holder.keeper) && own_rank != Some(rank(&holder.keeper)))
            .collect();
        Offers { has_publisher: leases.rows(id).any(|row| row.holder.is_none()), holders, keepers, slowest_relay: None }
    }
}

/// Opens a stream to one of a finder's rows.
async fn connect_to(mut finder: Finder, early: &[u8]) -> Option<(AnonymousStream, bool)> {
    finder
        .connect(early)
        .await?
        .1
        .inspect_err(|error| tracing::debug!(target: "neblo", %error, "no stream to the chosen source"))
        .ok()
}
