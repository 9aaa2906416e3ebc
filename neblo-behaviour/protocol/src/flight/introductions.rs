//! Introduces the clients of a small ring to each other, a few at a time.
//!
//! A client that only a few members reach would be the likely sender of much that it relays. With a single member, there would be no route.

use std::collections::BTreeMap;

use crate::context::{Contact, Peer, Time};
use crate::rate::{Bucket, Limit};

/// Each introduction may take a circuit for some seconds, until a hole is punched. libp2p's relay has 16 for all its users.
const PACE: Limit = Limit { per_second: 3, burst: 4 };

/// The other clients that a member has suggested to each of its clients.
#[derive(Debug)]
pub(super) struct Introductions<P> {
    made: BTreeMap<P, Vec<Contact<P>>>,
    pace: Bucket,
    has_pending: bool,
}

impl<P> Default for Introductions<P> {
    fn default() -> Self {
        Self { made: BTreeMap::new(), pace: Bucket::new(PACE, Time::default()), has_pending: false }
    }
}

impl<P: Peer> Introductions<P> {
    /// Gives each client the `count` that follow it, as far as the pace allows. `clients` are in the order of their ids.
    pub(super) fn update(&mut self, now: Time, clients: &[Contact<P>], count: usize) {
        let earlier = std::mem::take(&mut self.made);
        let reachable: Vec<_> = clients.iter().filter(|client| client.has_addresses()).collect();
        self.has_pending = false;
        for distance in 0..count {
            for client in clients {
                let Some(other) = find_following(&reachable, client.peer, distance) else { continue };
                let is_made = earlier.get(&client.peer).is_some_and(|others| others.contains(other));
                if is_made || self.pace.take(now, PACE, 1) {
                    self.made.entry(client.peer).or_default().push(other.clone());
                } else {
                    self.has_pending = true;
                }
            }
        }
    }

    pub(super) fn find(&self, client: P) -> &[Contact<P>] {
        self.made.get(&client).map_or(&[], Vec::as_slice)
    }

    /// Returns whether further introductions wait for their turn.
    pub(super) fn has_pending(&self) -> bool {
        self.has_pending
    }
}

/// Returns the contact that follows a client at this distance. The first one follows the last, so each is suggested equally often.
fn find_following<'a, P: Peer>(sorted: &[&'a Contact<P>], client: P, distance: usize) -> Option<&'a Contact<P>> {
    let (earlier, later) = sorted.split_at(sorted.partition_point(|other| other.peer < client));
    later.iter().chain(earlier).copied().filter(|other| other.peer != client).nth(distance)
}
