//! Joins the ring.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use libp2p::Multiaddr;
use neblo_behaviour::internal::address::is_circuit;
use neblo_behaviour::{Failure, Handle, State};

use super::{Host, Request, Shared, circle_watch::watch_circle, code_watch::watch_codes, reconnect::keep_reconnecting};
use crate::address::find_peer;
use crate::error::Error;

/// Interval at which a waiting program hears that the node still tries.
const REPORT_EVERY: Duration = Duration::from_secs(1);
/// First pause between attempts. It grows by half each time.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
/// Longest pause between attempts.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// Time for nodes on the home network to answer. mDNS queries reach them within a second.
const NEIGHBOURS_WITHIN: Duration = Duration::from_secs(3);
/// Time for which a refused node goes on trying. A member may vouch that it came before its code was closed.
const VOUCH_TIMEOUT: Duration = Duration::from_secs(10);

/// How a host has got onto a ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Joined {
    /// Other members have let it in.
    Others,
    /// It knows nobody, so it has made the first ring.
    Founded,
    /// No known peer answers. It has started alone, and joins the others once one answers.
    Alone,
}

impl Host {
    /// Joins the network. Call it once: the protocol rejoins by itself when it loses all neighbours.
    ///
    /// It tries until it succeeds, because the others may be off for long. During each attempt it calls `on_wait` once a second. A program
    /// may then tell its user about the [`dial_failures`](Self::dial_failures).
    ///
    /// `Ok` means that the node is on a ring. [`Handle::states`] tells whether enough people are online, and whether the circle has room.
    ///
    /// # Errors
    ///
    /// - [`Protocol`](Error::Protocol) with [`CodeRefused`](Failure::CodeRefused) or [`Removed`](Failure::Removed): the node needs a new code.
    /// - [`Stopped`](Error::Stopped): the host has stopped.
    pub async fn join(&self, on_wait: impl FnMut()) -> Result<Joined, Error> {
        let (mut refusal, mut states) = (pin!(self.wait_for_refusal()), self.handle().states());
        let joined = tokio::select! {
            biased;
            joined = self.join_despite_refusal(on_wait) => joined?,
            error = &mut refusal => return Err(error),
        };
        tokio::select! {
            biased;
            error = refusal => Err(error),
            () = async { while states.next().await.and_then(find_refusal).is_some() {} } => Ok(joined),
        }
    }

    /// Waits until the circle has refused this node for some time, or the node has stopped.
    async fn wait_for_refusal(&self) -> Error {
        let (mut states, mut refusal) = (self.handle().states(), None);
        loop {
            match (
                self.clock().timeout(refusal.as_ref().map_or(Duration::MAX, |_| VOUCH_TIMEOUT), states.next()).await,
                refusal,
            ) {
                (Ok(Some(state)), _) => refusal = find_refusal(state),
                (Err(_), Some(refusal)) => return Error::Protocol(refusal),
                _ => return Error::Stopped,
            }
        }
    }

    /// Joins like [`join`](Self::join), but goes on trying with a refused code. A removed member still hands over its revocations.
    pub(crate) async fn join_despite_refusal(&self, mut on_wait: impl FnMut()) -> Result<Joined, Error> {
        let (bootstrap, shared) = (&self.membership().bootstrap, &self.0.shared);
        let naming = name_new_peers(self.handle().clone(), shared.clone(), bootstrap.clone());
        tokio::spawn(self.0.leaving.clone().run_until_cancelled_owned(naming));
        tokio::spawn(self.0.leaving.clone().run_until_cancelled_owned(watch_circle(Arc::downgrade(&self.0))));
        tokio::spawn(self.0.leaving.clone().run_until_cancelled_owned(watch_codes(Arc::downgrade(&self.0))));
        if self.0.uses_network {
            tokio::spawn(self.0.leaving.clone().run_until_cancelled_owned(keep_reconnecting(Arc::downgrade(&self.0))));
        }
        let mut pause = FIRST_PAUSE;
        loop {
            let mut targets = self.wait_for_targets().await;
            let knows_nobody = targets.is_empty();
            targets.extend(shared.look_up_names(bootstrap).await);
            if !knows_nobody {
                // Members dial a newcomer as soon as it joins.
                self.request(|reply| Request::MakeReachable(targets.clone(), reply)).await;
            }
            let mut joining = pin!(async {
                // The first node of a network creates the ring. So does a former member, if none of its known peers is on one.
                if bootstrap.is_empty() || self.was_member() {
                    self.handle().rejoin(targets).await
                } else {
                    self.handle().subscribe(targets).await
                }
            });
            let result = loop {
                tokio::select! {
                    biased;
                    result = &mut joining => break result,
                    () = self.clock().sleep(REPORT_EVERY) => on_wait(),
                }
            };
            match result {
                // The last attempt may have succeeded just when its time was up.
                Ok(_) | Err(Failure::AlreadySubscribed) => {
                    shared.save(|saved| saved.has_founded |= bootstrap.is_empty());
                    self.record_entry().await;
                    if knows_nobody {
                        return Ok(Joined::Founded);
                    }
                    let is_alone = self.handle().status().await.is_ok_and(|status| status.successors == 0);
                    return Ok(if is_alone { Joined::Alone } else { Joined::Others });
                }
                Err(Failure::Closed) => return Err(Error::Stopped),
                Err(failure) => tracing::debug!(target: "neblo", %failure, "cannot join yet"),
            }
            on_wait();
            let has_news = self.wait_for_another_address(pause).await;
            pause = if has_news { FIRST_PAUSE } else { (pause * 3 / 2).min(LONGEST_PAUSE) };
        }
    }

    /// Records that this node has a ring. From now on, it refuses codes of other networks.
    async fn record_entry(&self) {
        if !self.membership().is_only_invited {
            return;
        }
        let host = self.clone();
        let record = move || host.change_membership(|membership| Ok(std::mem::take(&mut membership.is_only_invited)));
        if let Ok(Err(error)) = self.0.blocking.run(record).await {
            tracing::warn!(target: "neblo", %error, "cannot record that the node has joined");
        }
    }

    /// Returns whether this node has been in its network before.
    pub fn was_member(&self) -> bool {
        let saved = self.0.shared.copy_saved();
        saved.has_founded || !saved.known.is_empty()
    }

    /// Returns true as soon as this machine gets another address or finds other nodes, and false after this time.
    async fn wait_for_another_address(&self, pause: Duration) -> bool {
        let list = || {
            let state = self.0.shared.lock();
            (state.list_addresses(), state.list_found(), state.reunions)
        };
        let before = list();
        self.wait_for_condition(pause, || list() != before).await
    }

    /// Returns true as soon as a condition on the host holds, and false after this time.
    async fn wait_for_condition(&self, within: Duration, condition: impl Fn() -> bool) -> bool {
        let mut activity = self.watch_activity();
        let waiting = async { while !condition() && activity.wait_for_change().await {} };
        self.clock().timeout(within, waiting).await.is_ok()
    }

    /// Returns the peers to join through. It gives those from mDNS or a recovery text a moment to answer.
    async fn wait_for_targets(&self) -> Vec<Multiaddr> {
        let to_try = self.membership().circle.and_then(|circle| circle.addresses_to_try);
        if self.0.uses_mdns || to_try.is_some_and(|addresses| !addresses.is_empty()) {
            self.wait_for_condition(NEIGHBOURS_WITHIN, || !self.list_targets().is_empty()).await;
        }
        self.list_targets()
    }

    /// Lists the bootstrap peers, the nodes that this one has found, and then remembered members, dialable and recent ones first.
    pub(super) fn list_targets(&self) -> Vec<Multiaddr> {
        let mut known = self.0.shared.copy_saved().known;
        known.reverse();
        known.sort_by_key(is_circuit);
        let mut all = [self.membership().bootstrap, self.0.shared.lock().list_found(), known].concat();
        all.retain(|address| find_peer(address) != Some(self.peer_id()));
        all
    }
}

fn find_refusal(state: State) -> Option<Failure> {
    match state {
        State::CodeRefused => Some(Failure::CodeRefused),
        State::Removed => Some(Failure::Removed),
        _ => None,
    }
}

/// Tells the protocol about peers that this node finds later.
///
/// Nodes on the home network or in the DHT may have a ring of their own, and bootstrap peers may have moved.
async fn name_new_peers(handle: Handle, shared: Arc<Shared>, bootstrap: Vec<Multiaddr>) {
    let clock = &shared.clock;
    let mut activity = shared.watch_activity();
    let (mut named, mut looked_up) = (Vec::new(), clock.now());
    loop {
        activity.wait_for_change().await;
        let mut found = shared.lock().list_found();
        if shared.lock().list_peers().next().is_none() && clock.elapsed(looked_up) > LONGEST_PAUSE {
            found.extend(shared.look_up_names(&bootstrap).await);
            looked_up = clock.now();
        }
        let reunited = std::mem::take(&mut shared.lock().reunited);
        if reunited.is_empty() && found.iter().all(|address| named.contains(address)) {
            continue;
        }
        found.splice(..0, reunited.into_values());
        match handle.add_known_peers(found.clone()).await {
            Ok(()) => named = found,
            Err(Failure::Closed) => return,
            Err(failure) => tracing::debug!(target: "neblo", %failure, "cannot name peers yet"),
        }
    }
}
