//! Sends a store's requests to its members.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, Either, join_all, select};
use neblo_protocol::address::OverlayAddr;
use neblo_protocol::interface::{Failure, Recipients};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::error::Error;
use super::message::{Greeting, Request, Response, decode, encode};
use super::settings::Settings;
use super::time::{Clocks, Time};
use super::view::View;
use crate::swarm::Handle;

/// Time for the first answer to a short request of a program. It doubles with each attempt.
const SHORT_WITHIN: Duration = Duration::from_secs(10);
/// The same for a long one. Repeats of those would clog a slow line.
const LONG_WITHIN: Duration = Duration::from_secs(40);
const MAX_SHORT_LEN: usize = 4 << 10;
/// Pause before an owner is asked again.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub(super) struct Owners {
    /// A program's calls take its own handle. The upkeep takes one without anonymity.
    pub(super) handle: Handle,
    pub(super) settings: Settings,
    pub(super) views: watch::Receiver<Arc<View>>,
    pub(super) clocks: Arc<Mutex<Clocks>>,
}

impl Owners {
    pub(super) fn view(&self) -> Arc<View> {
        self.views.borrow().clone()
    }

    pub(super) fn read_time(&self) -> Time {
        self.clocks.lock().read(self.handle.clock().now(), self.handle.read_network_time())
    }

    /// Sends a request to the node that owns an address of the ring.
    pub(super) async fn ask(&self, to: OverlayAddr, request: Vec<u8>, timeout: Duration) -> Result<Response, Error> {
        let response = self.handle.request(Recipients::Only(0), self.settings.port, to, request, timeout).await?;
        match decode(&response.wait().await?) {
            None => Err(Error::BadAnswer),
            Some(Response::Failed) => Err(Error::OwnerFailed),
            Some(Response::NotYet) => Err(Failure::NotYet.into()),
            Some(response) => Ok(response),
        }
    }

    /// Says why a call has reached its deadline. `last` is the last failure of its requests.
    pub(super) async fn explain_timeout(&self, last: Failure) -> Error {
        match self.handle.address().await {
            Err(failure) => failure.into(),
            Ok(None) => Failure::NotSubscribed.into(),
            Ok(Some(_)) if self.view().is_alone() => Error::Alone,
            Ok(Some(_)) => last.into(),
        }
    }
}

/// A program's call to the owners of one address.
///
/// It never changes what this node knows about the members. The upkeep would then ask them on the direct route, and so name the caller.
pub(super) struct Call<'a> {
    pub(super) owners: &'a Owners,
    pub(super) address: OverlayAddr,
    last_failure: Mutex<Failure>,
}

impl<'a> Call<'a> {
    pub(super) fn new(owners: &'a Owners, address: OverlayAddr) -> Self {
        Self { owners, address, last_failure: Mutex::new(Failure::TimedOut) }
    }

    /// Runs an attempt on the owners, and begins again when they change.
    pub(super) async fn run<'b, T>(
        &self,
        attempt: impl Fn(Vec<OverlayAddr>) -> BoxFuture<'b, Result<T, Error>>,
    ) -> Result<T, Error> {
        let handle = &self.owners.handle;
        let mut views = self.owners.views.clone();
        let attempts = async {
            loop {
                let view = views.wait_for(|view| !view.is_alone()).await.map_err(|_| Failure::Closed)?.clone();
                let owners = view.find_owners(self.address);
                let attempting = attempt(owners.clone());
                let changing = async {
                    let changed = views.wait_for(|view| view.is_alone() || view.find_owners(self.address) != owners);
                    changed.await.map(drop).map_err(|_| Failure::Closed)
                };
                match select(attempting, pin!(changing)).await {
                    Either::Left((result, _)) => return result,
                    Either::Right((changed, _)) => changed?,
                }
            }
        };
        if let Ok(result) = handle.clock().timeout(handle.deadline(), attempts).await {
            return result;
        }
        let last = self.last_failure.lock().clone();
        Err(self.owners.explain_timeout(last).await)
    }

    pub(super) fn note(&self, failure: Failure) {
        *self.last_failure.lock() = failure;
    }

    /// Runs requests to some owners, and sends an empty greeting to the others with them.
    ///
    /// Hidden requests that begin together take no relay that is among their receivers. So no owner sees who has sent them.
    pub(super) async fn cover<T>(&self, asked: &[OverlayAddr], asking: impl Future<Output = T>) -> T {
        let mut greetings = Vec::new();
        for owner in self.owners.view().find_owners(self.address) {
            if !asked.contains(&owner) && !self.owners.handle.is_open {
                greetings.push(self.owners.ask(owner, encode(&Request::Greet(Greeting::default())), SHORT_WITHIN));
            }
        }
        match select(pin!(asking), join_all(greetings)).await {
            Either::Left((result, _)) => result,
            Either::Right((_, asking)) => asking.await,
        }
    }

    /// Asks an owner, again and again until it answers. `is_repeat` says that it has been asked before.
    pub(super) async fn ask(&self, owner: OverlayAddr, request: &[u8], mut is_repeat: bool) -> Result<Response, Error> {
        use Failure::{Closed, Invalid, NotPolled, Suppressed, TimedOut};
        let first = if request.len() <= MAX_SHORT_LEN { SHORT_WITHIN } else { LONG_WITHIN };
        // An attempt that ends before the deadline tells the cause.
        let mut timeout = first.min(self.owners.handle.deadline() / 4 * 3);
        loop {
            let asking = self.owners.ask(owner, request.to_vec(), timeout);
            let answer = if is_repeat {
                self.owners.handle.clock().sleep(ASK_AGAIN_AFTER).await;
                self.cover(&[owner], asking).await
            } else {
                asking.await
            };
            match answer {
                Err(Error::Network(failure)) if !matches!(failure, Closed | Invalid(_) | NotPolled | Suppressed) => {
                    if failure == TimedOut {
                        timeout = timeout.saturating_mul(2);
                    }
                    self.note(failure);
                }
                answer => return answer,
            }
            is_repeat = true;
        }
    }
}
