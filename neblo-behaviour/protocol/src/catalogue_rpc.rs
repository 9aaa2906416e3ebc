//! Messages that spread the catalogue (design D32).
//!
//! They travel in frames of the directory, and [`ShelfNews`] also in the leaders' multicast.

use std::collections::BTreeMap;

use crate::address::OverlayAddr;
use crate::codec::{Blob, List, choice, record, standalone};
use crate::context::{Contact, Peer, is_clock_corrected};
use crate::interface::ShelfRow;
use crate::seal::{Keys, signed};

/// Most shards in a catalogue.
pub const MAX_SHELVES: usize = 1_024;
/// Most pages of a shard. Their names fit a frame.
pub const MAX_PAGES: usize = 4_096;
/// Most rows on a page.
pub const MAX_PAGE_ROWS: usize = 256;
/// Most rows that a request for a page names as held.
pub const MAX_HELD: usize = 2 * MAX_PAGE_ROWS;

/// The hash of a row, a page or a shard.
pub type Digest = [u8; 16];

record! {
    /// A leader's signed statement about its shard.
    #[doc(alias("shard"))]
    pub struct ShelfHead<P> {
        1 => leader: Contact<P>,
        /// Its encoded public key.
        2 => identity: Blob<64>,
        3 => subgroup: OverlayAddr,
        /// A head replaces those of the same leader with a lower version.
        4 => version: u64,
        /// The X25519 key for sealing requests to the leader.
        5 => sealing: [u8; 32],
        /// The hash of the names of all pages.
        6 => root: Digest,
        /// The space that the rows take in a catalogue, in bytes.
        7 => size: u64,
        8 => signature: Blob<96>,
    }
}

impl<P: Peer> ShelfHead<P> {
    /// Returns whether it takes the place of a head that is known at the time `unix`. Versions follow their leader's clock.
    pub(crate) fn replaces(&self, known: &Self, unix: u64) -> bool {
        known.leader != self.leader
            || known.version < self.version
            || is_clock_corrected(known.version >> 16, self.version >> 16, unix)
    }

    /// Returns whether the named leader signed it.
    pub fn is_valid(&self, keys: &dyn Keys<P>) -> bool {
        // Addresses would only make each member's copy larger.
        !self.leader.has_addresses() && self.is_signed_by(keys, &self.leader.peer, &self.identity)
    }
}

signed!(ShelfHead<P>: b"neblo 1 shelf");

record! {
    /// Names a page. It has the rows after those of the page before it.
    pub struct PageName {
        /// The highest number that a row on it may have.
        1 => last: u64,
        /// The hash of its rows' hashes.
        2 => digest: Digest,
    }
}

record! {
    /// Turns the rows that the receiver holds into the present ones.
    #[derive(Default)]
    pub struct Difference {
        1 => added: List<ShelfRow, MAX_PAGE_ROWS>,
        /// The rows to remove, each named by the first eight bytes of its hash.
        2 => removed: List<u64, MAX_HELD>,
    }
}

record! {
    /// The latest head of a shard.
    #[doc(alias("shard update"))]
    pub struct ShelfNews<P> {
        1 => head: ShelfHead<P>,
        /// The change since the head before, if it is small.
        2 => difference: Option<Difference>,
        /// The names of all pages, in an answer to [`AskPages`].
        3 => pages: List<PageName, MAX_PAGES>,
    }
}

record! {
    /// A member asks its leader for all heads, now and whenever one changes.
    pub struct Follow {
        /// The hash of the heads that it has.
        1 => heads: Digest,
    }
}

record! {
    /// The shards that a leader has for its members.
    pub struct Overview {
        1 => subgroups: List<OverlayAddr, MAX_SHELVES>,
        /// Whether it still loads the shard of another leader.
        2 => is_loading: bool,
        /// Whether it knows leaders whose shards it cannot get.
        3 => is_partial: bool,
    }
}

record! {
    /// Asks a leader for the head of a shard, with the names of its pages.
    pub struct AskPages { 1 => subgroup: OverlayAddr }
}

record! {
    /// Asks any member for a page.
    pub struct AskPage {
        1 => subgroup: OverlayAddr,
        /// The lowest number that a row on it may have.
        2 => first: u64,
        3 => name: PageName,
        /// The rows that the sender has in this range, named as in [`Difference`].
        4 => held: List<u64, MAX_HELD>,
    }
}

record! {
    /// The answer to [`AskPage`].
    pub struct Page {
        1 => subgroup: OverlayAddr,
        2 => name: PageName,
        /// Absent if the sender lacks the page, or is too busy.
        3 => difference: Option<Difference>,
    }
}

choice! {
    /// The messages of the catalogue.
    pub enum CatalogueMessage<P> {
        0 => News(Box<ShelfNews<P>>),
        1 => Follow(Follow),
        2 => Overview(Overview),
        3 => AskPages(AskPages),
        4 => AskPage(AskPage),
        5 => Page(Page),
    }
}

record! {
    /// The rows of one shard, on a disk.
    pub struct SavedShelf { 1 => subgroup: OverlayAddr, 2 => rows: List<ShelfRow, { MAX_PAGES * MAX_PAGE_ROWS }> }
}

record! {
    /// A catalogue as a program keeps it over a restart. It has no heads, because the node checks all rows again.
    pub struct SavedCatalogue { 1 => shelves: List<SavedShelf, MAX_SHELVES> }
}

impl SavedCatalogue {
    /// Collects rows with their subgroups.
    pub fn new(rows: impl Iterator<Item = (OverlayAddr, ShelfRow)>) -> Self {
        let mut shelves = BTreeMap::<_, Vec<_>>::new();
        rows.for_each(|(subgroup, row)| shelves.entry(subgroup).or_default().push(row));
        let shelves = shelves.into_iter().map(|(subgroup, rows)| SavedShelf { subgroup, rows: List::chop(rows) });
        Self { shelves: List::chop(shelves.collect()) }
    }

    /// Returns the rows by subgroup.
    pub fn into_shelves(self) -> Vec<(OverlayAddr, Vec<ShelfRow>)> {
        self.shelves.into_inner().into_iter().map(|shelf| (shelf.subgroup, shelf.rows.into_inner())).collect()
    }
}

standalone!(CatalogueMessage<P>, SavedCatalogue);

/// Returns whether a message of the leaders' multicast belongs to the catalogue. It is then a CBOR array of two, while a lookup is a map.
///
/// Such messages have a topic of their own.
pub fn is_catalogue_news(bytes: &[u8]) -> bool {
    bytes.first() == Some(&0x82)
}
