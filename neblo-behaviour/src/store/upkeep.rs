//! The background work of a store. All its requests take the direct route.
//!
//! | a node | in |
//! |---|---|
//! | greets the other members | `greeting` |
//! | answers requests | `answering` |
//! | fetches the records that it owns | `fetching`, `reconciliation` |
//! | hands over those that it does not own | `handover`, `reconciliation` |

mod answering;
mod fetching;
mod greeting;
mod handover;
mod reconciliation;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, Either, pending, select, select_all};
use futures::{FutureExt, StreamExt};
use neblo_protocol::backoff::Backoff;
use neblo_protocol::interface::Role;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, watch};

use super::backend::Backend;
use super::coverage::Coverage;
use super::error::Error;
use super::membership::Membership;
use super::owners::Owners;
use super::replica::Replica;
use super::settings::Settings;
use super::view::View;
use super::worker::Worker;
use crate::swarm::{Clock, Handle, RangeChange};

/// Requests that a store handles at once. Up to 64 more wait.
const MAX_HANDLED: usize = 16;
/// Batches of records that the upkeep has under way. They take 1 MiB at most, which the calls leave free.
const MAX_TRANSFERS: usize = 16;
/// Time between two comparisons while the members stay the same. It is also the longest time for one.
const COMPARE_EVERY: Duration = Duration::from_secs(15 * 60);
/// Pauses after a failed comparison.
const RETRY: Backoff = Backoff { first: Duration::from_millis(250), longest: Duration::from_secs(8) };
/// Time for the answer to a request without records.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

struct Upkeep {
    owners: Owners,
    worker: Worker,
    membership: Mutex<Membership>,
    /// Read it inside the worker's call that depends on it. No write can then pass a comparison under a later view.
    coverage: Arc<Mutex<Coverage>>,
    views: watch::Sender<Arc<View>>,
    greeting_is_due: Notify,
    fetch_is_due: Notify,
    has_range_changed: AtomicBool,
    /// Wakes a handover when the range changes, or the node has left.
    handover_is_outdated: Notify,
    transfers: Semaphore,
    /// Lets the members send their records one after the other, so that each record comes only once.
    fetch_turn: tokio::sync::Mutex<()>,
    /// Whether all records have been handed over since this node last had a range.
    is_handed_over: AtomicBool,
    /// Whether a member has answered when this node last said that it leaves.
    is_heard: AtomicBool,
    is_durable: bool,
}

/// Sets the store's handlers. Returns the way to the owners for a program's calls, and the future that runs the handlers.
pub(super) async fn start(
    handle: &Handle,
    settings: Settings,
    backend: Box<dyn Backend>,
) -> Result<(Owners, BoxFuture<'static, ()>), Error> {
    let is_durable = backend.is_durable();
    let worker = Worker::start(Replica::new(backend, settings.clone()), handle.clock())?;
    // Nobody has confirmed the time yet, so this only counts the records.
    worker.call(|replica| replica.sweep(0)).await?;
    let requests = handle.request_receiver(settings.port).await?;
    let views = watch::Sender::default();
    let owners = Owners { handle: handle.clone(), settings, views: views.subscribe(), clocks: Arc::default() };
    let upkeep = Arc::new(Upkeep {
        owners: Owners { handle: handle.clone().without_anonymity(), ..owners.clone() },
        worker,
        membership: Mutex::default(),
        coverage: Arc::default(),
        views,
        greeting_is_due: Notify::new(),
        fetch_is_due: Notify::new(),
        has_range_changed: AtomicBool::new(false),
        handover_is_outdated: Notify::new(),
        transfers: Semaphore::new(MAX_TRANSFERS),
        fetch_turn: tokio::sync::Mutex::new(()),
        is_handed_over: AtomicBool::new(false),
        is_heard: AtomicBool::new(false),
        is_durable,
    });
    let of_ranges = upkeep.clone();
    let following = handle.handle_ranges(move |change| of_ranges.clone().on_range_change(change).boxed()).await?;
    let running = async move {
        let answering = requests.for_each_concurrent(MAX_HANDLED, |request| upkeep.answer(request));
        let (greeting, fetching) = (upkeep.keep_greeting().boxed(), upkeep.keep_fetching().boxed());
        select_all([following.boxed(), answering.boxed(), greeting, fetching, upkeep.keep_handing_over().boxed()])
            .await;
    };
    Ok((owners, running.boxed()))
}

impl Upkeep {
    fn clock(&self) -> &Clock {
        self.owners.handle.clock()
    }

    async fn on_range_change(self: Arc<Self>, change: RangeChange) -> Result<(), Error> {
        match change {
            RangeChange::Owned { range, .. } => {
                self.is_handed_over.fetch_and(range.is_none(), Ordering::Relaxed);
                self.has_range_changed.store(true, Ordering::Relaxed);
                self.change_membership(|membership| membership.set_range(range));
                self.publish_view();
                self.handover_is_outdated.notify_waiters();
                Ok(())
            }
            // The ring's ranges say nothing about the store's copies, until a node has none.
            RangeChange::Migration(migration)
                if migration.role == Role::Primary && self.owners.view().own.is_none() =>
            {
                self.hand_over_everything().await
            }
            _ => Ok(()),
        }
    }

    fn change_membership<T>(&self, change: impl FnOnce(&mut Membership) -> T) -> T {
        self.greeting_is_due.notify_one();
        change(&mut self.membership.lock())
    }

    fn publish_view(&self) {
        let Some(view) = self.membership.lock().take_view(self.owners.settings.copies) else { return };
        let view = Arc::new(view);
        self.coverage.lock().set_view(self.clock().now(), view.clone());
        for member in self.owners.view().list_others().filter(|member| !view.contains(*member)) {
            self.owners.clocks.lock().forget(member);
        }
        self.views.send_replace(view);
    }

    /// Runs work on the present view, and begins it again with each new one.
    async fn follow_views<'a, T: Send + 'a>(&self, work: impl Fn(Arc<View>) -> BoxFuture<'a, T>) -> T {
        let mut views = self.views.subscribe();
        loop {
            let view = views.borrow_and_update().clone();
            let working = if view.is_explored { work(view) } else { pending().boxed() };
            if let Either::Right((result, _)) = select(pin!(views.changed()), working).await {
                return result;
            }
        }
    }
}
