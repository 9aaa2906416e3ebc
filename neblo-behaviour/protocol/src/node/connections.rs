//! Holds the connections that ring, subgroups and paths need, and checks that their peers are alive.

use std::time::Duration;

use derive_where::derive_where;

use super::{Node, Output, Step, Timer, arm, part};
use crate::address::OverlayAddr;
use crate::context::{Contact, Peer, Time};
use crate::interface::StreamLoad;
use crate::link::{LinkMessage, LinkTimer, LinkUse};

/// Delay before checking connections, so that many changes need one check.
const REFRESH_AFTER: Duration = Duration::from_millis(50);
/// The same after a change of relayed paths. Tuned by hand: most path setups end within this time, so one check is enough.
const REFRESH_AFTER_SETUP: Duration = Duration::from_millis(300);

/// A connection that this node holds.
#[derive(Clone, Debug)]
struct HeldConnection<P> {
    contact: Contact<P>,
    used_for: LinkUse,
}

/// The connections that this node holds, and the ring at the last check of them.
#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct Connections<P> {
    /// Sorted by peer.
    held: Vec<HeldConnection<P>>,
    next_check: Option<Time>,
    circuit_relays: Vec<P>,
    pub(super) ring_neighbours: Vec<Contact<P>>,
    /// The successor list that the predecessor knows.
    pub(super) list_at_predecessor: Vec<(P, OverlayAddr)>,
}

/// A connection that a part needs.
struct WantedConnection<'a, P> {
    peer: P,
    contact: Option<&'a Contact<P>>,
    used_for: LinkUse,
}

impl<'a, P: Peer> WantedConnection<'a, P> {
    fn new(contact: &'a Contact<P>, used_for: LinkUse) -> Self {
        Self { peer: contact.peer, contact: Some(contact), used_for }
    }

    /// Returns whether the node already holds exactly this connection.
    fn is_same(&self, held: &HeldConnection<P>) -> bool {
        let same_contact = || match self.contact {
            Some(contact) => contact.is_same(&held.contact),
            None => held.contact.addresses.is_none(),
        };
        self.peer == held.contact.peer && self.used_for == held.used_for && same_contact()
    }

    fn to_held(&self) -> HeldConnection<P> {
        let contact = self.contact.cloned().unwrap_or_else(|| Contact::bare(self.peer));
        HeldConnection { contact, used_for: self.used_for }
    }
}

/// The difference between the connections that a node holds and those that it needs.
struct ConnectionChanges<P> {
    /// All connections to hold from now on, sorted by peer.
    held: Vec<HeldConnection<P>>,
    /// Peers to which no connection is needed any more.
    released: Vec<P>,
    /// Peers to which this node held no connection before.
    added: Vec<P>,
    /// The connections to these peers, and those with another purpose or contact.
    changed: Vec<HeldConnection<P>>,
}

impl<P: Peer> ConnectionChanges<P> {
    /// Compares two lists. Both are sorted by peer.
    fn between(before: &[HeldConnection<P>], wanted: &[WantedConnection<'_, P>]) -> Self {
        let mut before = before.iter().peekable();
        let held = Vec::with_capacity(wanted.len());
        let mut changes = Self { held, released: Vec::new(), added: Vec::new(), changed: Vec::new() };
        for wanted in wanted {
            while let Some(old) = before.next_if(|old| old.contact.peer < wanted.peer) {
                changes.released.push(old.contact.peer);
            }
            let old = before.next_if(|old| old.contact.peer == wanted.peer);
            if old.is_none() {
                changes.added.push(wanted.peer);
            }
            let connection = wanted.to_held();
            if old.is_none_or(|old| !wanted.is_same(old)) {
                changes.changed.push(connection.clone());
            }
            changes.held.push(connection);
        }
        changes.released.extend(before.map(|old| old.contact.peer));
        changes
    }
}

impl<P: Peer> Node<P> {
    /// Checks soon which connections to hold.
    pub(super) fn refresh_soon(&mut self, step: &mut Step<'_, P>) {
        self.refresh_within(step, REFRESH_AFTER);
    }

    /// Like [`refresh_soon`](Self::refresh_soon), but after a change of relayed paths.
    pub(super) fn refresh_after_setup(&mut self, step: &mut Step<'_, P>) {
        self.refresh_within(step, REFRESH_AFTER_SETUP);
    }

    fn refresh_within(&mut self, step: &mut Step<'_, P>, after: Duration) {
        let at = step.now + after;
        if self.connections.next_check.is_none_or(|sooner| at < sooner) {
            self.connections.next_check = Some(at);
            arm(step, after, Timer::RefreshConnections);
        }
    }

    /// Holds the connections that ring, subgroups and paths need, and releases the others.
    pub(super) fn refresh_connections(&mut self, step: &mut Step<'_, P>) {
        if self.connections.next_check.take_if(|at| *at <= step.now).is_none() {
            // Another check has already run, or will run.
            return;
        }
        self.obstacles.review_soon();
        if !self.is_ring_unchanged() {
            let neighbours = self.ring.neighbours().cloned().collect();
            let former_neighbours = std::mem::replace(&mut self.connections.ring_neighbours, neighbours);
            self.remember_departed(step.now, former_neighbours);
            self.update_known_addresses(step);
        }
        if !self.config.subgroups {
            self.update_consent();
        }
        self.update_flights(step);
        if let Some(changes) = self.compare_connections() {
            self.change_connections(step, changes);
        }
        self.nudge_predecessor(step);
    }

    /// Compares the connections held with those that the parts need. Returns `None` if they are the same.
    fn compare_connections(&self) -> Option<ConnectionChanges<P>> {
        let wanted = self.list_wanted_connections();
        // Usually nothing has changed. So compare first, and copy only after a change.
        let mut both = wanted.iter().zip(&self.connections.held);
        let unchanged = wanted.len() == self.connections.held.len() && both.all(|(wanted, held)| wanted.is_same(held));
        (!unchanged).then(|| ConnectionChanges::between(&self.connections.held, &wanted))
    }

    /// Returns the connections that the parts need, sorted by peer.
    fn list_wanted_connections(&self) -> Vec<WantedConnection<'_, P>> {
        let watched = self.subgroups.watched(|peer| self.links.is_patient(peer));
        // Others watch most fellow members, and the leader reports their deaths.
        let choose_use = |peer: P, if_stranger: LinkUse| match self.fellow_members.binary_search(&peer) {
            Err(_) => if_stranger,
            Ok(_) if watched.iter().all(|member| member.peer != peer) => LinkUse::Reported,
            Ok(_) if self.subgroups.memberships().any(|membership| membership.is_led_by(peer)) => LinkUse::Leader,
            Ok(_) => LinkUse::Neighbour,
        };
        let new = |contact, if_stranger| WantedConnection::new(contact, choose_use(contact.peer, if_stranger));
        let mut wanted = Vec::with_capacity(self.connections.held.len() + 8);
        wanted.extend(self.fingers.iter().map(|finger| new(&finger.contact, LinkUse::Seldom)));
        wanted.extend(self.connections.ring_neighbours.iter().map(|contact| match self.ring.is_spare(contact.peer) {
            // Another member watches it as a neighbour.
            true => new(contact, LinkUse::Seldom),
            false => new(contact, LinkUse::Neighbour),
        }));
        // Two clients cannot dial each other. Their leader watches both.
        let is_client = self.ring_client.is_wanted();
        let can_watch = |member: &&&Contact<P>| !is_client || member.is_dialable();
        wanted.extend(watched.iter().filter(can_watch).map(|contact| new(contact, LinkUse::Neighbour)));
        wanted.retain(|wanted| !self.is_skipped(wanted.peer));
        let kept_relays = self.subgroups.list_kept_relays().filter(|relay| relay.is_dialable());
        wanted.extend(kept_relays.map(|contact| new(contact, LinkUse::Neighbour)));
        let essential = self.subgroups.neighbours().chain(self.ring_client.gateway());
        wanted.extend(essential.map(|contact| new(contact, LinkUse::Neighbour)));
        wanted.extend(self.paths.neighbours().map(|(peer, contact, busy)| {
            let used_for = if busy { LinkUse::Streams } else { choose_use(peer, LinkUse::Neighbour) };
            WantedConnection { peer, contact, used_for }
        }));
        wanted.extend(self.flights.list_neighbours().map(|(peer, contact)| WantedConnection {
            peer,
            contact,
            used_for: choose_use(peer, LinkUse::Seldom),
        }));
        let circuit_relays = self.connections.circuit_relays.iter();
        wanted.extend(circuit_relays.map(|relay| WantedConnection {
            peer: *relay,
            contact: None,
            used_for: choose_use(*relay, LinkUse::Neighbour),
        }));
        wanted.retain(|wanted| wanted.peer != self.me.peer);
        // Keep one entry for each peer, with the first contact that has addresses and the most urgent purpose.
        wanted.sort_by_key(|wanted| wanted.peer);
        wanted.dedup_by(|next, kept| {
            let same = next.peer == kept.peer;
            if same && !kept.contact.is_some_and(Contact::has_addresses) {
                kept.contact = next.contact.or(kept.contact);
            }
            if same {
                kept.used_for = kept.used_for.max(next.used_for);
            }
            same
        });
        wanted
    }

    fn change_connections(&mut self, step: &mut Step<'_, P>, changes: ConnectionChanges<P>) {
        self.connections.held = changes.held;
        for peer in changes.released {
            self.links.forget(peer);
            step.out.push(Output::Release(peer));
        }
        for HeldConnection { contact, used_for } in changes.changed {
            if changes.added.contains(&contact.peer) {
                step.out.push(Output::Hold(contact.clone()));
            }
            part!(self, step, keyless | ctx | self.links.watch(ctx, &contact, used_for));
        }
    }

    /// Returns whether the ring's neighbours are the same as at the last check.
    fn is_ring_unchanged(&self) -> bool {
        let mut before = self.connections.ring_neighbours.iter();
        self.ring.neighbours().all(|now| before.next().is_some_and(|old| now.is_same(old))) && before.next().is_none()
    }

    /// Checks connections after a message for the ring, but only if the ring has changed. A check each time would be a third of an
    /// idle node's work.
    pub(super) fn refresh_if_ring_changed(&mut self, step: &mut Step<'_, P>) {
        if !self.is_ring_unchanged() || !self.successor_list().eq(self.connections.list_at_predecessor.iter().copied())
        {
            self.hurry_upkeep(step);
            self.refresh_soon(step);
        }
    }

    /// Returns the place of a peer among the connections, or where it would be.
    pub(super) fn find_connection(&self, peer: P) -> Result<usize, usize> {
        self.connections.held.binary_search_by_key(&peer, |held| held.contact.peer)
    }

    pub(super) fn record_stream_load(&mut self, step: &mut Step<'_, P>, peer: P, load: StreamLoad) {
        if !self.paths.set_stream_load(peer, load) {
            return;
        }
        // The link's timer may be due, so this cannot wait.
        if let Some(changes) = self.compare_connections() {
            self.change_connections(step, changes);
        }
        if load == StreamLoad::Heavy && self.line.is_unwatched() {
            self.watch_line(step);
        }
    }

    pub(super) fn set_circuit_relays(&mut self, step: &mut Step<'_, P>, relays: Vec<P>) {
        self.connections.circuit_relays = relays;
        self.refresh_soon(step);
    }

    /// Returns what this node holds the connection to a peer for, if it does.
    pub(super) fn find_use(&self, peer: P) -> Option<LinkUse> {
        let at = self.find_connection(peer).ok()?;
        self.connections.held.get(at).map(|held| held.used_for)
    }

    /// Stops holding the connection to a dead peer.
    pub(super) fn release_dead(&mut self, step: &mut Step<'_, P>, peer: P) {
        if let Ok(at) = self.find_connection(peer) {
            self.connections.held.remove(at);
            step.out.push(Output::Release(peer));
        }
        self.connections.circuit_relays.retain(|relay| *relay != peer);
        self.links.forget(peer);
    }

    /// Handles a probe or its answer. It may show that the peer watches others.
    pub(super) fn on_link_message(&mut self, step: &mut Step<'_, P>, from: P, message: LinkMessage) {
        let was_patient = self.links.is_patient(from);
        part!(self, step, keyless | ctx | self.links.on_message(ctx, from, message));
        if self.links.is_patient(from) != was_patient && self.subgroups.leads() {
            self.refresh_soon(step);
        }
    }

    /// Checks a link, and reports a fellow member that is silent.
    pub(super) fn on_link_timer(&mut self, step: &mut Step<'_, P>, timer: LinkTimer<P>) {
        let was_missing = self.links.is_missing(timer.peer());
        part!(self, step, keyless | ctx | self.links.on_timer(ctx, timer));
        if !was_missing && self.links.is_missing(timer.peer()) {
            part!(self, step, |ctx| self.subgroups.report_silent(ctx, timer.peer()));
        }
    }
}
