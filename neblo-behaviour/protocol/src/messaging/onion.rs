//! Return onions: the request carries its return path, so that forwarders store nothing (NEBLO paper §3.2, §6.1, design D7).
//!
//! An onion has 24 layers of 128 bytes. The requester fills it with random bytes, and seals a first layer for itself. Each
//! forwarder seals another layer on top. It holds the previous hop, an expiry time, and what forwarders of the response may know.
//! It pushes the other layers down and encrypts them. The last one falls out.
//!
//! The response carries the onion back. Each peer opens its own layer, learns the previous hop, and adds random bytes at the end.
//! So the length says nothing about a peer's position. Only the hop count gives a hint, to within eight hops: it starts at 15 to 22.
//! A request that takes more hops finds no way back, and the requester tries again.
//!
//! Each peer seals with a key that only it knows, and draws a new one every 120 s. Older onions have expired by then.
//!
//! **Replay:** a neighbour can return the same onion again until it expires. Each copy counts against the rates of that neighbour and
//! of each later peer ([`Rates`](crate::rate::Rates)). Forwarders of responses see each copy, but the requester accepts
//! only the first. Peers remember no onions, because a flood could fill that memory.
//!
//! When a neighbour dies, requesters should hear of their lost requests. So a peer keeps the return paths of the last 128 requests
//! for 3 s. During a flood, these may be too few. The requester then waits for its time-out.

use std::collections::VecDeque;
use std::time::Duration;

use derive_where::derive_where;

use super::{LONGEST_WAIT, MessagingCtx, Subject};
use crate::address::OverlayAddr;
use crate::context::{Peer, Time, below, random_bytes};
use crate::seal::{Keys, LAYER, LAYER_PLAIN};

/// Number of layers. Tuned by hand: 22 hops, a peer that answers in the owner's place, and the requester. A ring of a million peers
/// takes 12 hops on average (design D6).
const LAYERS: usize = 24;
/// Bytes of an onion on the wire.
pub const ONION: usize = LAYERS * LAYER;
/// Bytes for a peer in a layer: the longest id that libp2p keeps in full.
const PEER_BYTES: usize = 44;
/// Most requests that a peer remembers in case their next hop dies.
const MAX_RECENT: usize = 128;
/// How long it remembers them.
const REMEMBERED_FOR: Duration = Duration::from_secs(3);

/// A stack of layers, the outermost first.
pub type Onion = Box<[u8; ONION]>;

/// The content of a layer, readable only by the peer that sealed it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Layer<P> {
    /// The previous hop. `None` for the requester.
    pub(super) from: Option<P>,
    pub(super) until: Time,
    /// The request's number and attempt at the requester. At the exit of a flight, `id` is the flight's. Elsewhere, it is 0.
    pub(super) id: u64,
    pub(super) attempt: u64,
    pub(super) subject: Subject,
}

impl<P: Peer> Layer<P> {
    /// Encodes a layer. Returns `None` if the peer's id is too long.
    fn to_bytes(&self) -> Option<[u8; LAYER_PLAIN]> {
        let peer = self.from.map(|peer| peer.to_bytes()).unwrap_or_default();
        let mut bytes = vec![u8::try_from(peer.len()).ok()?];
        bytes.extend(&peer);
        bytes.resize(1 + PEER_BYTES, 0);
        for number in [self.until.0, self.id, self.attempt] {
            bytes.extend(number.to_le_bytes());
        }
        bytes.extend(self.subject.port.to_le_bytes());
        bytes.push(self.subject.copy);
        bytes.extend(self.subject.to.to_bytes());
        // A truncated id could not be decoded.
        (peer.len() <= PEER_BYTES).then(|| bytes.try_into().ok()).flatten()
    }

    fn from_bytes(bytes: &[u8; LAYER_PLAIN]) -> Option<Self> {
        let (len, rest) = bytes.split_first()?;
        let (peer, mut rest) = rest.split_at_checked(PEER_BYTES)?;
        let peer = peer.get(..usize::from(*len))?;
        let mut number = || -> Option<u64> {
            let (number, after) = rest.split_first_chunk()?;
            rest = after;
            Some(u64::from_le_bytes(*number))
        };
        let (until, id, attempt) = (Time(number()?), number()?, number()?);
        let (port, rest) = rest.split_first_chunk()?;
        let (copy, rest) = rest.split_first()?;
        let to = OverlayAddr::from_bytes(*rest.first_chunk()?);
        let from = if peer.is_empty() { None } else { Some(P::from_bytes(peer)?) };
        Some(Self { from, until, id, attempt, subject: Subject { port: u16::from_le_bytes(*port), to, copy: *copy } })
    }
}

/// The keys for this peer's layers, and recent return paths.
#[derive(Clone)]
#[derive_where(Default)]
pub(super) struct Onions<P> {
    key: Option<([u8; 32], Time)>,
    previous: Option<[u8; 32]>,
    recent: VecDeque<Recent<P>>,
}

/// A recently forwarded request.
#[derive(Clone)]
struct Recent<P> {
    to: P,
    from: P,
    onion: Onion,
    since: Time,
}

impl<P> std::fmt::Debug for Onions<P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Onions").field("recent", &self.recent.len()).finish_non_exhaustive()
    }
}

impl<P: Peer> Onions<P> {
    /// Creates a stack without layers.
    pub(super) fn empty(ctx: &mut MessagingCtx<'_, P>) -> Onion {
        Box::new(random_bytes(ctx.rng))
    }

    /// Draws the most hops for a request. The number is random, so that nobody can tell the distance to the requester.
    pub(super) fn first_hops(ctx: &mut MessagingCtx<'_, P>) -> u8 {
        15 + below(ctx.rng, 8) as u8
    }

    fn rotate(&mut self, ctx: &mut MessagingCtx<'_, P>) -> [u8; 32] {
        match self.key {
            Some((key, since)) if ctx.now.since(since) < LONGEST_WAIT => key,
            old => {
                let key = random_bytes(ctx.rng);
                self.previous = old.map(|(key, _)| key);
                self.key = Some((key, ctx.now));
                key
            }
        }
    }

    /// Seals a layer on top. Returns `None` if its peer's id is too long.
    pub(super) fn seal(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        keys: &dyn Keys<P>,
        layer: &Layer<P>,
        onion: &Onion,
    ) -> Option<Onion> {
        let key = self.rotate(ctx);
        let mut rest = onion.get(..ONION - LAYER)?.to_vec();
        let head = keys.seal_layer(ctx.rng, &key, &layer.to_bytes()?, &mut rest);
        let mut sealed = head.to_vec();
        sealed.append(&mut rest);
        sealed.into_boxed_slice().try_into().ok()
    }

    /// Opens the top layer, if this peer sealed it and it has not expired. Returns it with the rest.
    pub(super) fn open(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        keys: &dyn Keys<P>,
        onion: &Onion,
    ) -> Option<(Layer<P>, Onion)> {
        self.rotate(ctx);
        let (head, sealed) = onion.split_first_chunk::<LAYER>()?;
        let candidates = self.key.map(|(key, _)| key).into_iter().chain(self.previous);
        for key in candidates {
            let mut rest = sealed.to_vec();
            let Some(plain) = keys.open_layer(&key, head, &mut rest) else { continue };
            let layer = Layer::from_bytes(&plain)?;
            rest.extend(random_bytes::<LAYER>(ctx.rng));
            return (layer.until >= ctx.now).then_some((layer, rest.into_boxed_slice().try_into().ok()?));
        }
        None
    }

    /// Remembers the return path of a forwarded request for a moment.
    pub(super) fn remember(&mut self, now: Time, to: P, from: P, onion: Onion) {
        let old = |recent: &Recent<P>| now.since(recent.since) > REMEMBERED_FOR;
        while self.recent.len() >= MAX_RECENT || self.recent.front().is_some_and(old) {
            self.recent.pop_front();
        }
        self.recent.push_back(Recent { to, from, onion, since: now });
    }

    /// Removes and returns the return paths of requests that a lost peer has received just before.
    pub(super) fn take_lost(&mut self, now: Time, peer: P) -> Vec<(P, Onion)> {
        let recent = std::mem::take(&mut self.recent);
        let (gone, kept): (VecDeque<_>, _) = recent.into_iter().partition(|recent| recent.to == peer);
        self.recent = kept;
        let fresh = gone.into_iter().filter(|recent| now.since(recent.since) <= REMEMBERED_FOR);
        fresh.map(|recent| (recent.from, recent.onion)).collect()
    }
}
