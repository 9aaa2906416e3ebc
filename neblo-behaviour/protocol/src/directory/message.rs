//! Messages between leaders, and between a leader and its candidates.

use crate::address::OverlayAddr;
use crate::catalogue_rpc::CatalogueMessage;
use crate::codec::{Blob, List, choice, record, standalone};
use crate::context::{Contact, Peer};
use crate::interface::{Hit, MAX_PUBLICATION};
use crate::leader_rpc::{MAX_CHECKS, SealedTarget};
use crate::seal::{Keys, LAYER, signed};

/// Most rows, and most paths, in one piece of a copy.
pub const MAX_COPIED: usize = 512;

record! {
    /// A lookup for all leaders, sent by multicast (paths paper §3.2, design D13).
    pub struct LeaderLookup<P> {
        /// The asking leader, never the requester.
        1 => asker: Contact<P>,
        2 => identity: Blob<64>,
        3 => subgroup: OverlayAddr,
        4 => term: u64,
        5 => nonce: [u8; 16],
        /// Seconds since 1970.
        6 => sent: u64,
        7 => query: Blob<{ MAX_PUBLICATION }>,
        8 => limit: u16,
        9 => signature: Blob<96>,
    }
}

impl<P: Peer> LeaderLookup<P> {
    /// Returns whether the named leader signed it.
    pub fn is_valid(&self, keys: &dyn Keys<P>) -> bool {
        self.is_signed_by(keys, &self.asker.peer, &self.identity)
    }
}

signed!(LeaderLookup<P>: b"neblo 1 lookup");
standalone!(LeaderLookup<P>);

record! {
    /// A leader's answer to [`LeaderLookup`], sent directly to the asking leader (lookup-response of the paper).
    pub struct LeaderHits {
        1 => nonce: [u8; 16],
        2 => subgroup: OverlayAddr,
        3 => hits: List<Hit, 256>,
        /// Whether this is the leader's last message for the lookup.
        4 => last: bool,
    }
}

record! {
    /// Asks the publisher's leader to prepare a stream.
    pub struct ResolveAsk {
        1 => nonce: [u8; 16],
        /// The number of the publication's row.
        2 => registration: u64,
        /// The hit's subgroup. A peer that does not lead it answers `elsewhere`.
        3 => subgroup: Option<OverlayAddr>,
    }
}

record! {
    /// Asks the publisher's leader to prepare a stream, without knowing to which row.
    pub struct SealedAsk {
        1 => nonce: [u8; 16],
        2 => subgroup: OverlayAddr,
        3 => target: SealedTarget,
    }
}

record! {
    /// Names the last relay that expects the stream, and its ticket. `next` is absent if the publisher has no path.
    pub struct ResolveAnswer<P> {
        1 => nonce: [u8; 16],
        2 => next: Option<Contact<P>>,
        3 => ticket: [u8; 16],
        /// Whether somebody else leads that subgroup.
        4 => elsewhere: bool,
    }
}

record! {
    /// A row of the leader's table for a candidate, which can read only these fields.
    pub struct CopiedRow<P> {
        1 => row: u64,
        /// The leader, and a label for the publisher's path. All rows and paths of a copy use the same labels.
        2 => last: Contact<P>,
        3 => id: u64,
        /// Seconds until the row expires.
        4 => lasts: u32,
        /// The announcement, sealed with the table key: a sealed layer, then the payload.
        5 => sealed: Blob<{ MAX_PUBLICATION + LAYER }>,
    }
}

record! {
    /// A repairable path (design D11) for a candidate.
    pub struct CopiedPath<P> {
        1 => last: Contact<P>,
        2 => id: u64,
        3 => checks: List<[u8; 8], MAX_CHECKS>,
        /// Number of repairs so far.
        4 => resumes: u8,
    }
}

record! {
    /// A path that has left the table.
    pub struct GonePath<P> { 1 => last: Contact<P>, 2 => id: u64 }
}

record! {
    /// A piece of the leader's table for a candidate (paths paper §4). The next follows after its acknowledgement.
    pub struct TableCopy<P> {
        1 => subgroup: OverlayAddr,
        /// Identifies the copy. A new id starts a full copy.
        2 => copy: u64,
        /// The piece's number within the copy, from 1.
        3 => sequence: u64,
        4 => rows: List<CopiedRow<P>, MAX_COPIED>,
        5 => rows_gone: List<u64, MAX_COPIED>,
        6 => paths: List<CopiedPath<P>, MAX_COPIED>,
        7 => paths_gone: List<GonePath<P>, MAX_COPIED>,
        /// Whether the copy is complete.
        8 => whole: bool,
    }
}

record! {
    /// Acknowledges this piece and all before it.
    pub struct TableCopied {
        1 => copy: u64,
        2 => sequence: u64,
        /// Whether the candidate has missed a piece and needs a full copy.
        3 => missed: bool,
    }
}

record! {
    /// The key of the copies, for a member that holds none, or for the next leader.
    pub struct TableKey { 1 => subgroup: OverlayAddr, 2 => key: [u8; 32] }
}

record! {
    /// A new leader asks members for the key of its copy.
    pub struct AskTableKey { 1 => subgroup: OverlayAddr }
}

choice! {
    /// Messages between leaders, and between a leader and its candidates.
    pub enum DirectoryMessage<P> {
        0 => Hits(LeaderHits),
        1 => ResolveAsk(ResolveAsk),
        2 => ResolveAnswer(ResolveAnswer<P>),
        3 => TableCopy(TableCopy<P>),
        4 => TableCopied(TableCopied),
        5 => TableKey(TableKey),
        6 => AskTableKey(AskTableKey),
        /// A lookup for a leader that may have missed the multicast.
        7 => Lookup(LeaderLookup<P>),
        8 => SealedAsk(SealedAsk),
        /// A message for the part `catalogue`.
        9 => Catalogue(CatalogueMessage<P>),
    }
}
