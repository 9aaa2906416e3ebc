//! Keeps a node and its circle in reach of each other, after one of them has moved or was recovered.

use std::sync::Weak;
use std::time::{Duration, Instant};

use libp2p::Multiaddr;

use super::{Host, Inner, Request};
use crate::error::Error;

/// Time from a change to the next look. A node that has just started or moved reaches a friend in this time, if it can.
const SETTLES_WITHIN: Duration = Duration::from_secs(2);
/// Time after a move in which a connection may still be a dead one from before. One that lasts longer leads to the new address.
const DEAD_CONNECTIONS_END_WITHIN: Duration = Duration::from_secs(45);
/// Interval between dials to the addresses in a recovery text.
const DIAL_EVERY: Duration = Duration::from_secs(16);

impl Host {
    /// Dials these addresses now, and again whenever this node looks for its friends.
    pub(crate) async fn introduce(&self, addresses: Vec<Multiaddr>) {
        addresses.iter().for_each(|address| self.0.shared.lock().introduce(address.clone()));
        self.request(|reply| Request::Dial(addresses, reply)).await;
    }

    /// Dials the addresses in a recovery text, until this node knows a friend.
    async fn look_for_circle(&self, is_dial_due: bool) -> Result<(), Error> {
        let Some(addresses) = self.membership().circle.and_then(|own| own.addresses_to_try) else { return Ok(()) };
        if !self.read_circle().await?.1.nodes.is_empty() {
            self.0.shared.lock().anonymous_addresses.clear();
            self.change_circle_aside(|own| own.addresses_to_try = None).await?;
        } else if is_dial_due {
            self.0.shared.lock().anonymous_addresses.clone_from(&addresses);
            self.request(|reply| Request::Dial(addresses, reply)).await;
        }
        Ok(())
    }
}

/// Runs until the host stops.
pub(super) async fn watch_circle(host: Weak<Inner>) {
    let Some(mut activity) = host.upgrade().map(|host| host.shared.watch_activity()) else { return };
    let clock = activity.clock.clone();
    let mut next_dial = clock.now();
    for look in 0.. {
        let Some(host) = host.upgrade().map(Host).filter(|host| host.membership().circle.is_some()) else { return };
        let addresses = host.list_ways_in();
        let connected = host.peers();
        // Connections from before a change of address take a while to end. They show nothing about the new address.
        let moved_at = host.0.shared.lock().moved_at;
        let has_older = |moved_at: &Instant| connected.iter().any(|peer| peer.since < *moved_at);
        let doubts_until = moved_at.filter(has_older).map(|moved_at| moved_at + DEAD_CONNECTIONS_END_WITHIN);
        let doubts_until = doubts_until.filter(|until| clock.now() < *until);
        let is_fresh = doubts_until.is_none();
        let is_dial_due = clock.now() >= next_dial;
        if is_dial_due {
            next_dial = clock.now() + DIAL_EVERY;
        }
        let mut result = host.look_for_circle(is_dial_due).await;
        if look > 0 || !host.has_known_addresses() {
            result = result.and(host.review_addresses(addresses, is_fresh).await);
        }
        if let Err(error) = result {
            tracing::debug!(target: "neblo", %error, "cannot look after the circle");
        }
        let is_recovering = host.membership().circle.is_some_and(|own| own.addresses_to_try.is_some());
        drop(host);
        if is_recovering {
            let _is_due = clock.timeout_at(next_dial - SETTLES_WITHIN, activity.wait_for_change()).await;
        } else if look > 0 {
            match doubts_until {
                Some(until) => _ = clock.timeout_at(until, activity.wait_for_change()).await,
                None => _ = activity.wait_for_change().await,
            }
        }
        clock.sleep(SETTLES_WITHIN).await;
    }
}
