//! Random paths. Each peer on a path keeps an entry (identifier, previous, next) for it (paths paper §3.1).

use derive_where::derive_where;

use super::{Connection, Paper, PaperCtx, PaperMessage};
use crate::context::{Peer, below, chance};

/// Most entries in all, and from one previous peer.
const MAX_ENTRIES: usize = 8_192;
const MAX_PER_PREVIOUS: usize = 512;
/// Draws from all members before a peer collects the valid ones.
const DRAWS: usize = 8;

/// An entry for a path. A path that visits a peer twice has two entries there, with different neighbours.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry<P> {
    /// The previous hop. `None` at the owner.
    pub(super) previous: Option<P>,
    pub(super) next: P,
}

/// A peer's table, sorted by identifier, then by time.
///
/// It is a list, because most peers have few entries. A map would take several times as much memory.
#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct RoutingTable<P> {
    entries: Vec<(Connection, Entry<P>)>,
}

impl<P: Peer> RoutingTable<P> {
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn relayed(&self) -> usize {
        self.entries.iter().filter(|(_, entry)| entry.previous.is_some()).count()
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (Connection, &Entry<P>)> {
        self.entries.iter().map(|(connection, entry)| (*connection, entry))
    }

    pub(super) fn all_mut(&mut self) -> impl Iterator<Item = &mut Entry<P>> {
        self.entries.iter_mut().map(|(_, entry)| entry)
    }

    pub(super) fn entries_of<'a>(&'a self, connection: &Connection) -> impl Iterator<Item = &'a Entry<P>> + use<'a, P> {
        let begins = self.entries.partition_point(|(other, _)| other < connection);
        let from = self.entries.get(begins..).unwrap_or_default();
        let ends = from.partition_point(|(other, _)| other == connection);
        from.iter().take(ends).map(|(_, entry)| entry)
    }

    /// Finds the entry for a message from `previous` towards the leader.
    pub(super) fn by_previous(&self, connection: &Connection, previous: Option<P>) -> Option<&Entry<P>> {
        self.entries_of(connection).find(|entry| entry.previous == previous)
    }

    /// Finds the entry for a message from `next` towards the owner.
    pub(super) fn by_next(&self, connection: &Connection, next: P) -> Option<&Entry<P>> {
        self.entries_of(connection).find(|entry| entry.next == next)
    }

    pub(super) fn has_room(&self, previous: P) -> bool {
        let of_one = self.entries.iter().filter(|(_, entry)| entry.previous == Some(previous));
        self.len() < MAX_ENTRIES && of_one.take(MAX_PER_PREVIOUS).count() < MAX_PER_PREVIOUS
    }

    pub(super) fn insert(&mut self, connection: Connection, entry: Entry<P>) {
        let after = self.entries.partition_point(|(other, _)| *other <= connection);
        self.entries.insert(after, (connection, entry));
    }

    pub(super) fn remove(&mut self, connection: &Connection, entry: &Entry<P>) {
        self.entries.retain(|(of, other)| of != connection || other != entry);
    }

    pub(super) fn remove_path(&mut self, connection: &Connection) {
        self.entries.retain(|(of, _)| of != connection);
    }
}

impl<P: Peer> Paper<P> {
    /// Tosses the coin, then draws the next hop of a path (§3.1).
    ///
    /// A path never uses a link twice in the same direction. Peers could not tell the two visits apart.
    fn draw_next_hop(&self, ctx: &mut PaperCtx<'_, P>, connection: &Connection, ttl: u8) -> Option<P> {
        let members = self.members.as_ref()?;
        if ttl <= 1 || !chance(ctx.rng, self.config.p) {
            return Some(members.leader.peer);
        }
        let (me, leader) = (self.me, members.leader.peer);
        let fresh = |peer: P| peer != me && peer != leader && self.table.by_next(connection, peer).is_none();
        // The first or second draw is almost always valid. Only small subgroups need the list below.
        for _ in 0..DRAWS {
            if let Some(drawn) = members.list.get(below(ctx.rng, members.list.len())).filter(|drawn| fresh(drawn.peer))
            {
                return Some(drawn.peer);
            }
        }
        let left: Vec<P> = members.list.iter().map(|member| member.peer).filter(|peer| fresh(*peer)).collect();
        Some(left.get(below(ctx.rng, left.len())).copied().unwrap_or(leader))
    }

    /// Returns the TTL for the next hop.
    pub(super) fn next_ttl(&self, ctx: &mut PaperCtx<'_, P>, ttl: u8) -> u8 {
        let may_stay = self.config.falls < 1.0 && ttl == self.config.ttl;
        if may_stay && !chance(ctx.rng, self.config.falls) { ttl } else { ttl.saturating_sub(1) }
    }

    /// Returns the next hop for a message from `previous`, or from this peer itself. If the path ends here, it first gets another hop.
    ///
    /// `ttl` is the TTL of the message on that hop.
    pub(super) fn extend_path(
        &mut self,
        ctx: &mut PaperCtx<'_, P>,
        connection: &Connection,
        previous: Option<P>,
        ttl: u8,
    ) -> Option<P> {
        if let Some(entry) = self.table.by_previous(connection, previous) {
            return Some(entry.next);
        }
        if previous.is_some_and(|previous| !self.table.has_room(previous)) {
            return None;
        }
        let next = self.draw_next_hop(ctx, connection, ttl)?;
        self.table.insert(*connection, Entry { previous, next });
        Some(next)
    }

    /// Sends a message to a peer on a path.
    pub(super) fn send(&mut self, ctx: &mut PaperCtx<'_, P>, to: P, message: PaperMessage<P>) {
        ctx.out.send(&self.contact(ctx, to), message);
    }
}
