//! Keeps a node and its circle in reach of each other, after one of them has moved or was recovered.

use std::sync::Weak;
use std::time::Duration;

use libp2p::Multiaddr;

use super::{Host, Inner, Peer, Request};
use crate::error::Error;

/// Interval between two looks. A node that has just started reaches a friend in this time, if it can.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Looks between two dials to the addresses in a recovery text.
const LOOKS_PER_DIAL: usize = 8;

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
    // Connections from before a change of address take a while to end. They show nothing about the new address.
    let (mut addresses, mut connected, mut stale) = (Vec::new(), Vec::new(), Vec::<Peer>::new());
    for look in 0.. {
        let Some(host) = host.upgrade().map(Host).filter(|host| host.membership().circle.is_some()) else { return };
        let before = std::mem::replace(&mut connected, host.peers());
        if std::mem::replace(&mut addresses, host.list_ways_in()).iter().any(|old| !addresses.contains(old)) {
            stale = before;
        }
        stale.retain(|old| connected.iter().any(|peer| (peer.id, peer.since) == (old.id, old.since)));
        let mut result = host.look_for_circle(look % LOOKS_PER_DIAL == 0).await.and(host.date_closings().await);
        if look > 0 || !host.has_known_addresses() {
            result = result.and(host.review_addresses(addresses.clone(), stale.is_empty()).await);
        }
        if let Err(error) = result {
            tracing::debug!(target: "neblo", %error, "cannot look after the circle");
        }
        let pause = host.clock().sleep(LOOK_EVERY);
        let mut activity = host.watch_activity();
        let is_recovering = host.membership().circle.is_some_and(|own| own.addresses_to_try.is_some());
        drop(host);
        if is_recovering {
            pause.await;
        } else {
            activity.pause(LOOK_EVERY).await;
        }
    }
}
