//! Requests and replies that a path's owner and its leader seal for each other.
//!
//! Paths, clients and the directory share these types.

use std::time::Duration;

use rand::Rng;

use super::codec::{Blob, List, choice, record, standalone};
use super::context::Peer;
use super::interface::{Hit, MAX_PUBLICATION};
use super::seal::{Keys, SEAL_OVERHEAD};
use crate::address::OverlayAddr;
use crate::hashing::{finish, hasher};

/// The two sizes of a sealed payload on the wire, in bytes.
pub const SEALED_SIZES: [usize; 2] = [1_024, 16_384];
/// Most bytes that fit the larger size. The length takes four bytes.
pub const MAX_SEALED_PLAIN: usize = SEALED_SIZES[1] - SEAL_OVERHEAD - 4;

/// Relays of a path that can repair it (design D11).
///
/// The checks of 24 relays fit the smaller record; those of 32 do not. A path has three relays. A path without a count ends by a coin
/// toss, and exceeds 24 with probability 0.0003 at p = 0.7. The owner then rebuilds the path.
pub const REPAIRING_RELAYS: usize = 24;
/// Most repairs of one path by one relay (design D11).
pub const REPAIRS_PER_RELAY: u8 = 4;
/// Most repair checks of one path.
pub const MAX_CHECKS: usize = REPAIRING_RELAYS * REPAIRS_PER_RELAY as usize;

/// Longest time that a leader collects results for a lookup.
pub const LONGEST_WINDOW: Duration = Duration::from_secs(60);

/// The end of a path, as its leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PathEnd<P> {
    /// The path's last relay.
    pub last_relay: P,
    /// The path's id on the link from there to the leader.
    pub id: u64,
}

record! {
    /// A request with the key for its reply, sealed to the leader.
    pub struct Envelope {
        /// The leader seals its replies on this path to this X25519 key.
        1 => reply: [u8; 32],
        2 => request: LeaderRequest,
    }
}

record! {
    /// Announces a publication.
    pub struct Announce {
        1 => request: u64,
        /// A secret between publisher and leader. It authorises renewal and withdrawal.
        2 => registration: [u8; 16],
        3 => key: [u8; 32],
        4 => expiry_day: u32,
        5 => payload: Blob<{ MAX_PUBLICATION }>,
        /// Whether this came over the publisher's second path.
        6 => second: bool,
        /// The proof that the publisher owns `key` ([`prove_ownership`]). Without it, no search by key lists the row.
        7 => proof: Option<[u8; 16]>,
    }
}

/// Proves to a leader that a publisher owns its key.
///
/// The publisher computes the proof from the secret of its key and the leader's public key. The leader gets the same value from its own
/// secret and the publisher's public key. Nobody else can compute it.
pub fn prove_ownership<P: Peer>(keys: &dyn Keys<P>, secret: &[u8; 32], public: &[u8; 32]) -> Option<[u8; 16]> {
    let mut hasher = hasher!("neblo 1 ownership");
    Some(finish(hasher.update(&keys.agree(secret, public)?)))
}

/// Most publications in one renewal. They fit the smaller record.
pub const MAX_RENEWED: usize = 48;

record! {
    /// Renews publications that this leader or its predecessor holds. Any path of the publisher will do.
    pub struct Renew {
        1 => request: u64,
        2 => registrations: List<[u8; 16], MAX_RENEWED>,
        /// Whether this came over the publisher's second path.
        3 => second: bool,
    }
}

record! {
    /// Withdraws a publication.
    pub struct Withdraw { 1 => registration: [u8; 16] }
}

record! {
    /// Searches at all leaders.
    pub struct Lookup {
        1 => request: u64,
        2 => query: Blob<{ MAX_PUBLICATION }>,
        3 => limit: u16,
        /// How long to collect results, in milliseconds.
        4 => window: u32,
    }
}

record! {
    /// Requests a stream to the publisher of a hit.
    pub struct Resolve {
        1 => request: u64,
        2 => subgroup: OverlayAddr,
        /// The number of the publication's row at its leader.
        3 => row: u64,
        /// The requester draws this ticket. It names the stream on the requester's path.
        4 => ticket: [u8; 16],
        /// The requester draws it too. Its leader sends it to the publisher's leader, which computes the publisher's ticket from it.
        5 => nonce: Option<[u8; 16]>,
    }
}

impl Resolve {
    /// Returns the publisher's ticket, which the requester can compute before the leader answers.
    pub fn publisher_ticket(&self) -> Option<[u8; 16]> {
        self.nonce.map(|nonce| publisher_ticket(&nonce, self.subgroup, self.row))
    }
}

/// A row's number and the requester's nonce, sealed to the publisher's leader.
pub type SealedTarget = Blob<{ 8 + 16 + SEAL_OVERHEAD }>;

record! {
    /// Requests a stream like [`Resolve`], but hides the row from the requester's own leader.
    pub struct SealedResolve {
        1 => request: u64,
        2 => subgroup: OverlayAddr,
        3 => target: SealedTarget,
        /// The ticket on the requester's path.
        4 => ticket: [u8; 16],
        /// The publisher's ticket that the requester expects. The leader cannot compute it.
        5 => publisher_ticket: [u8; 16],
    }
}

impl SealedResolve {
    /// Seals a request to the key of the publisher's leader. Returns `None` if it has no nonce.
    pub fn new<P: Peer>(
        keys: &dyn Keys<P>,
        rng: &mut dyn Rng,
        leader_key: &[u8; 32],
        resolve: &Resolve,
    ) -> Option<Self> {
        let Resolve { request, subgroup, row, ticket, nonce } = *resolve;
        let target = Blob::new(keys.seal(rng, leader_key, &[&row.to_be_bytes()[..], &nonce?].concat()))?;
        Some(Self { request, subgroup, target, ticket, publisher_ticket: resolve.publisher_ticket()? })
    }
}

impl LeaderRequest {
    /// Returns the ticket on the requester's path, if this is a request for a stream.
    pub(crate) fn find_ticket(&mut self) -> Option<&mut [u8; 16]> {
        match self {
            Self::Resolve(Resolve { ticket, .. }) | Self::SealedResolve(SealedResolve { ticket, .. }) => Some(ticket),
            _ => None,
        }
    }
}

/// Opens a target with the leader's secret. Returns the row's number and the requester's nonce.
pub(crate) fn open_target<P: Peer>(
    keys: &dyn Keys<P>,
    secret: &[u8; 32],
    target: &SealedTarget,
) -> Option<(u64, [u8; 16])> {
    let plain = keys.open(secret, target)?;
    let (row, nonce) = plain.split_first_chunk()?;
    Some((u64::from_be_bytes(*row), nonce.try_into().ok()?))
}

/// Computes the ticket by which a publisher knows a stream.
///
/// Last relays see the ticket, but cannot use it for another publication. It is a hash of the publication and of the nonce, which only
/// the requester and the leaders know.
pub fn publisher_ticket(nonce: &[u8; 16], subgroup: OverlayAddr, row: u64) -> [u8; 16] {
    let mut hasher = hasher!("neblo 1 stream ticket");
    finish(hasher.update(nonce).update(&subgroup.to_bytes()).update(&row.to_be_bytes()))
}

record! {
    /// The checks of all values with which relays may repair the path (design D11).
    ///
    /// The owner shuffles them. The leader learns neither the values nor the length of the path.
    pub struct Vouch { 1 => checks: List<[u8; 8], MAX_CHECKS> }
}

record! {
    /// Moves everything from a path's broken end to this one. The relay before the break proves with a repair value that it belongs to
    /// the path.
    pub struct Resume { 1 => value: [u8; 16] }
}

impl Resume {
    /// Returns the check of the value. The leader keeps it until a relay uses the value.
    pub fn check(&self) -> [u8; 8] {
        let mut hasher = hasher!("neblo 1 resume check");
        finish(hasher.update(&self.value))
    }
}

choice! {
    /// A request to the leader, from a path's owner or from a relay that repairs the path.
    pub enum LeaderRequest {
        0 => Announce(Announce),
        1 => Withdraw(Withdraw),
        2 => Lookup(Lookup),
        3 => Resolve(Resolve),
        4 => Vouch(Vouch),
        5 => Resume(Resume),
        6 => Renew(Renew),
        7 => SealedResolve(SealedResolve),
    }
}

/// Bytes of every sealed handover. The largest post fits.
pub(crate) const HANDOVER_SIZE: usize = 9 * 1024;

/// A post or cover traffic, sealed to its recipient (design D41).
pub(crate) type SealedHandover = Blob<HANDOVER_SIZE>;

record! {
    /// Brings a handover to the leader itself, or through the leader to a holder.
    pub(crate) struct Delivery { 1 => recipient: Blob<64>, 2 => sealed: SealedHandover }
}

choice! {
    /// A request over a one-shot path. Its kinds go on from those of [`LeaderRequest`].
    pub(crate) enum OneShotRequest {
        8 => Delivery(Delivery),
    }
}

record! {
    /// An [`Envelope`] without a key for the reply, which the recipient seals.
    pub(crate) struct OneShotEnvelope { 2 => request: OneShotRequest }
}

record! {
    /// The leader has stored the publication in the row with this number.
    pub struct Announced { 1 => request: u64, 2 => row: u64 }
}

record! {
    /// The leader has renewed the publications, except the unknown ones. The publisher announces those again.
    pub struct Renewed { 1 => request: u64, 2 => unknown: List<[u8; 16], MAX_RENEWED> }
}

record! {
    /// Some results of a search, or its end.
    pub struct Hits {
        1 => request: u64,
        2 => hits: List<Hit, 256>,
        3 => answered: u32,
        4 => asked: u32,
        5 => ended: bool,
    }
}

record! {
    /// Whether both last relays are ready for the stream.
    pub struct Resolved {
        1 => request: u64,
        2 => found: bool,
        /// The ticket by which the publisher knows the stream.
        3 => publisher_ticket: Option<[u8; 16]>,
    }
}

record! {
    /// Tells the publisher to expect a stream.
    pub struct Incoming { 1 => registration: [u8; 16], 2 => ticket: [u8; 16] }
}

record! {
    /// The leader declines the request.
    pub struct Declined { 1 => request: u64 }
}

choice! {
    /// A reply or message from the leader to a path's owner.
    pub enum LeaderReply {
        0 => Announced(Announced),
        1 => Hits(Hits),
        2 => Resolved(Resolved),
        3 => Incoming(Incoming),
        4 => Declined(Declined),
        5 => Renewed(Renewed),
    }
}

standalone!(Envelope, LeaderReply);

#[cfg(test)]
mod tests {
    use super::*;

    /// Requesters and leaders must compute the same ticket.
    #[test]
    fn all_releases_compute_the_same_publishers_ticket() {
        let resolve = Resolve {
            request: 1,
            subgroup: OverlayAddr::from_bytes([0xaa; 16]),
            row: 5,
            ticket: [9; 16],
            nonce: Some([3; 16]),
        };
        let expected = u128::from_be_bytes(resolve.publisher_ticket().unwrap());
        assert_eq!(expected, 0x0354_9d80_448e_1e8d_fd00_f46c_fce2_345c);
    }
}
