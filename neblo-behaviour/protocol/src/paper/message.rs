//! The frames of the paper's mechanism. They have exactly the paper's fields (paths paper §3).

use crate::codec::{Blob, List, choice, record, standalone};
use crate::context::{Contact, Peer};
use crate::interface::{MAX_PUBLICATION, PublicationId, publication_id};
use crate::seal::{Keys, signed};

/// A connection identifier, "great enough to avoid collisions" (paths paper §3.1). A peer draws one, and uses it for everything
/// that it publishes, searches and downloads.
pub type Connection = [u8; 16];

/// Most rows of a leader's table in one frame. Tuned by hand: they fit even with the largest publications.
const ROWS_PER_FRAME: usize = 16;

record! {
    /// A publication.
    pub struct Content {
        1 => key: [u8; 32],
        2 => expiry_day: u32,
        3 => payload: Blob<{ MAX_PUBLICATION }>,
    }
}

impl Content {
    /// Returns the id of the publication.
    pub fn id(&self) -> PublicationId {
        publication_id(&self.key, self.expiry_day, &self.payload)
    }
}

record! {
    /// Publish (§3.1). A peer's first message creates its path. Later ones follow it.
    pub struct Publish {
        1 => connection: Connection,
        2 => ttl: u8,
        3 => content: Content,
    }
}

record! {
    /// Lookup (§3.2), on its way to the requester's leader. It creates a path if there is none.
    pub struct Lookup {
        1 => connection: Connection,
        2 => ttl: u8,
        3 => query: Blob<{ MAX_PUBLICATION }>,
    }
}

record! {
    /// Lookup-response (§3.2). It goes to the requester's leader, then down the requester's path.
    pub struct LookupResponse<P> {
        /// The requester's connection identifier.
        1 => requester: Connection,
        2 => content: Content,
        /// The content owner's connection identifier.
        3 => owner: Connection,
        /// The last peer before the leader on the owner's path.
        4 => last: Contact<P>,
    }
}

record! {
    /// Download-request (§3.3). It goes up the requester's path, over to the owner's last peer, and down to the owner.
    pub struct DownloadRequest<P> {
        /// The requested publication.
        1 => content: [u8; 32],
        2 => requester: Connection,
        3 => owner: Connection,
        /// The last peer before the leader on the owner's path.
        4 => owner_last: Contact<P>,
        /// The last peer before the leader on the requester's path adds this field.
        5 => requester_last: Option<Contact<P>>,
    }
}

record! {
    /// A ping to the previous or next peer of a table entry, or its answer (§3.1).
    pub struct Ping { 1 => connection: Connection, 2 => answer: bool }
}

record! {
    /// RW failure notification (§3.1). Each receiver deletes its entry and forwards the message.
    pub struct Failure {
        1 => connection: Connection,
        /// Whether it travels to the leader. Otherwise, it travels to the content owner.
        2 => to_leader: bool,
    }
}

record! {
    /// A ping over the whole path, or its answer (§3.1, §3.2).
    pub struct TotalPing {
        1 => connection: Connection,
        /// Whether it travels to the leader. Otherwise, it travels to the content owner.
        2 => to_leader: bool,
        3 => answer: bool,
    }
}

record! {
    /// The leader tells all members that a path has failed (§3.2).
    pub struct PathFailed { 1 => connection: Connection }
}

record! {
    /// A leaving peer tells its neighbours on a path who replaces it (§3.1).
    pub struct Replace<P> {
        1 => connection: Connection,
        /// Whether the sender was the next peer. Otherwise, it was the previous one.
        2 => next: bool,
        3 => by: Contact<P>,
    }
}

record! {
    /// A row of a leader's table (§3.1, §4).
    pub struct TableRow<P> {
        1 => connection: Connection,
        /// The last peer of the path.
        2 => last: Contact<P>,
        /// The publication. Absent if the path has only carried lookups.
        3 => content: Option<Content>,
    }
}

record! {
    /// The leader's table, or a part of it, for a candidate or the new leader (§4).
    pub struct Table<P> {
        /// Whether this replaces all older rows.
        1 => whole: bool,
        2 => rows: List<TableRow<P>, ROWS_PER_FRAME>,
        /// Paths that no longer exist.
        3 => gone: List<Connection, 64>,
    }
}

impl<P: Peer> Table<P> {
    /// Spreads a whole table over frames.
    pub(super) fn whole(rows: &[TableRow<P>]) -> Vec<Self> {
        let mut frames = Self::frames(rows);
        if let Some(first) = frames.first_mut() {
            first.whole = true;
        }
        frames
    }

    /// Spreads changes of a table over frames.
    pub(super) fn changes(rows: &[TableRow<P>], gone: &[Connection]) -> Vec<Self> {
        let mut frames = Self::frames(rows);
        if let Some(first) = frames.first_mut() {
            first.gone = List::chop(gone.to_vec());
        }
        frames
    }

    fn frames(rows: &[TableRow<P>]) -> Vec<Self> {
        let mut frames: Vec<Self> = rows
            .chunks(ROWS_PER_FRAME)
            .map(|rows| Self { whole: false, rows: List::chop(rows.to_vec()), gone: List::default() })
            .collect();
        if frames.is_empty() {
            frames.push(Self { whole: false, rows: List::default(), gone: List::default() });
        }
        frames
    }
}

choice! {
    /// Messages of the paper's mechanism.
    pub enum PaperMessage<P> {
        0 => Publish(Publish),
        1 => Lookup(Lookup),
        2 => LookupResponse(LookupResponse<P>),
        3 => DownloadRequest(DownloadRequest<P>),
        4 => Ping(Ping),
        5 => Failure(Failure),
        6 => TotalPing(TotalPing),
        7 => PathFailed(PathFailed),
        8 => Replace(Replace<P>),
        9 => Table(Table<P>),
        /// A download-request between the last peers of both paths.
        10 => RequestCrosses(DownloadRequest<P>),
        /// A download-request on its way down the owner's path. It has a kind of its own, because a path may visit a peer twice.
        11 => RequestDown(DownloadRequest<P>),
    }
}

record! {
    /// A lookup on its way to all leaders (§3.2).
    pub struct PaperCast<P> {
        /// The asking leader, which receives the answers.
        1 => asker: Contact<P>,
        2 => identity: Blob<64>,
        3 => lookup: Lookup,
        /// Tells equal lookups apart.
        4 => nonce: [u8; 16],
        /// Seconds since 1970.
        5 => sent: u64,
        6 => signature: Blob<96>,
    }
}

impl<P: Peer> PaperCast<P> {
    /// Returns whether the named leader signed it.
    pub fn is_valid(&self, keys: &dyn Keys<P>) -> bool {
        self.is_signed_by(keys, &self.asker.peer, &self.identity)
    }
}

signed!(PaperCast<P>: b"neblo 1 paper lookup");
standalone!(PaperCast<P>);

record! {
    /// How to reach the owner of a hit. It is in [`Hit::reference`](crate::interface::Hit).
    pub struct Reference<P> {
        1 => owner: Connection,
        2 => last: Contact<P>,
    }
}

standalone!(Reference<P>);
