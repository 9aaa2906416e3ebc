//! The environment of a part: time, randomness, contacts of peers, and a sink for its outputs.
//!
//! Each part is a state machine. [`Node`](super::Node) calls its methods with messages, expired timers and requests, and always with a
//! [`Ctx`]. The part gets time and randomness only from there, and acts only through its [`Sink`]. So a run depends on its inputs alone.

use std::fmt;
use std::hash::Hash;
use std::ops::Add;
use std::sync::Arc;
use std::time::Duration;

use rand::Rng;

use super::codec::{Blob, List, Reader, Wire, WireError, Writer, record};
pub use super::peer::Peer;
use super::prefix::is_circuit;

/// A point in time, in microseconds since an arbitrary start. It never appears on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Time(pub u64);

impl Time {
    /// Returns the time since `earlier`, or zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Time {
    type Output = Self;
    fn add(self, after: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(after.as_micros()).unwrap_or(u64::MAX)))
    }
}

/// Transport addresses of a peer. The protocol does not interpret them: with libp2p, they are binary multiaddrs.
pub type Addresses = List<Blob<128>, 8>;

/// A peer and its addresses. It is cheap to clone. Equality and order consider only the peer.
#[derive(Clone)]
pub struct Contact<P> {
    /// The peer.
    pub peer: P,
    /// Its transport addresses. `None` or empty if unknown.
    pub addresses: Option<Arc<Addresses>>,
}

impl<P: Peer> Contact<P> {
    /// Creates a contact without addresses. The peer is already connected, or cannot be dialled.
    pub fn bare(peer: P) -> Self {
        Self { peer, addresses: None }
    }

    /// Creates a contact with up to eight addresses, and ignores further ones.
    pub fn new(peer: P, addresses: Vec<Vec<u8>>) -> Self {
        let addresses: Vec<Blob<128>> = addresses.into_iter().filter_map(Blob::new).take(8).collect();
        Self { peer, addresses: List::new(addresses).map(Arc::new) }
    }

    /// Returns the addresses as bytes.
    pub fn addresses(&self) -> impl Iterator<Item = &[u8]> {
        self.addresses.iter().flat_map(|list| list.iter().map(|address| &**address))
    }

    /// Adds the addresses from another contact of the same peer, as long as there is room.
    pub fn with_addresses_of(&self, other: &Self) -> Self {
        let missing = other.addresses().filter(|address| !self.addresses().any(|known| known == *address));
        let missing: Vec<_> = missing.map(<[u8]>::to_vec).collect();
        if missing.is_empty() {
            return self.clone();
        }
        Self::new(self.peer, self.addresses().map(<[u8]>::to_vec).chain(missing).collect())
    }

    /// Returns whether both peer and addresses are equal.
    pub fn is_same(&self, other: &Self) -> bool {
        let addresses = match (&self.addresses, &other.addresses) {
            (Some(these), Some(those)) => Arc::ptr_eq(these, those) || these == those,
            (these, those) => these.is_none() && those.is_none(),
        };
        self.peer == other.peer && addresses
    }

    /// Returns whether any address is known.
    pub fn has_addresses(&self) -> bool {
        self.addresses().next().is_some()
    }

    /// Returns whether the peer has an address that others can dial directly.
    pub fn is_dialable(&self) -> bool {
        self.addresses().any(|address| !is_circuit(address))
    }

    /// Returns whether others reach the peer only through circuit relays.
    pub fn is_relayed(&self) -> bool {
        self.has_addresses() && !self.is_dialable()
    }
}

impl<P: PartialEq> PartialEq for Contact<P> {
    fn eq(&self, other: &Self) -> bool {
        self.peer == other.peer
    }
}
impl<P: Eq> Eq for Contact<P> {}
impl<P: Hash> Hash for Contact<P> {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.peer.hash(state);
    }
}
impl<P: fmt::Debug> fmt::Debug for Contact<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.peer.fmt(f)
    }
}

record! {
    /// A contact on the wire.
    #[doc(hidden)]
    pub struct WireContact {
        1 => peer: Blob<64>,
        2 => addresses: Option<Arc<Addresses>>,
    }
}

impl<P: Peer> Wire for Contact<P> {
    fn put(&self, writer: &mut Writer) {
        WireContact {
            peer: Blob::new(self.peer.to_bytes()).unwrap_or_default(),
            addresses: self.addresses.clone().filter(|list| !list.is_empty()),
        }
        .put(writer);
    }
    fn get(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let wire = WireContact::get(reader)?;
        let peer = P::from_bytes(&wire.peer).ok_or(WireError::Malformed("peer"))?;
        Ok(Self { peer, addresses: wire.addresses })
    }
}

/// A part of the protocol, with its messages, timers and events. `Node` passes one part's events to the next.
#[doc(hidden)]
pub trait Part<P: Peer> {
    /// Its messages to the same part of another peer.
    type Message;
    /// Its timers. They cannot be cancelled, so a part ignores outdated ones.
    type Timer;
    /// Its events.
    type Event;
}

/// Takes the outputs of a part.
#[doc(hidden)]
pub trait Sink<P: Peer, X: Part<P> + ?Sized> {
    /// Sends a message. If the peer is not connected, its known addresses are dialled.
    fn send(&mut self, to: &Contact<P>, message: X::Message);
    /// Returns `timer` to the part after the time `after`.
    fn arm(&mut self, after: Duration, timer: X::Timer);
    /// Reports an event to `Node`.
    fn emit(&mut self, event: X::Event);
}

/// Records what a part does, for tests.
#[derive(Debug)]
#[doc(hidden)]
pub struct Outputs<P: Peer, X: Part<P>> {
    /// The messages, each with its recipient.
    pub sent: Vec<(P, X::Message)>,
    /// The events.
    pub events: Vec<X::Event>,
    /// Number of timers.
    pub timers: usize,
}

impl<P: Peer, X: Part<P>> Default for Outputs<P, X> {
    fn default() -> Self {
        Self { sent: Vec::new(), events: Vec::new(), timers: 0 }
    }
}

impl<P: Peer, X: Part<P>> Sink<P, X> for Outputs<P, X> {
    fn send(&mut self, to: &Contact<P>, message: X::Message) {
        self.sent.push((to.peer, message));
    }
    fn arm(&mut self, _: Duration, _: X::Timer) {
        self.timers += 1;
    }
    fn emit(&mut self, event: X::Event) {
        self.events.push(event);
    }
}

/// The environment of a part while it handles one input.
#[doc(hidden)]
pub struct Ctx<'a, P: Peer, X: Part<P> + ?Sized> {
    /// The current time.
    pub now: Time,
    /// Seconds since 1970, for values that peers compare, such as expiry dates.
    pub unix: u64,
    /// The source of randomness.
    pub rng: &'a mut dyn Rng,
    /// The sink for outputs.
    pub out: &'a mut dyn Sink<P, X>,
}

impl<P: Peer, X: Part<P> + ?Sized> fmt::Debug for Ctx<'_, P, X> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ctx").field("now", &self.now).finish_non_exhaustive()
    }
}

/// Draws a number below `bound`, or 0 for a bound of 0. The bias is negligible: 64 bits for bounds below 2^32.
#[doc(hidden)]
pub fn below(rng: &mut dyn Rng, bound: usize) -> usize {
    match bound as u64 {
        0 => 0,
        bound => (rng.next_u64() % bound) as usize,
    }
}

/// Returns true with probability `p`.
#[doc(hidden)]
pub fn chance(rng: &mut dyn Rng, p: f64) -> bool {
    ((rng.next_u64() >> 11) as f64) < p * (1u64 << 53) as f64
}

/// Returns `N` random bytes.
pub(crate) fn random_bytes<const N: usize>(rng: &mut dyn Rng) -> [u8; N] {
    let mut bytes = [0; N];
    rng.fill_bytes(&mut bytes);
    bytes
}

/// Shuffles the items in place (Fisher-Yates).
pub(crate) fn shuffle<T>(rng: &mut dyn Rng, items: &mut [T]) {
    for last in (1..items.len()).rev() {
        items.swap(last, below(rng, last + 1));
    }
}

/// Most seconds by which a right clock is ahead of another one.
///
/// Tuned by hand: it covers a wrong time zone. With years, one proof of work would last for years.
pub(crate) const MAX_CLOCK_DIFFERENCE: u64 = 14 * 3600;

/// Returns whether a peer's clock was far ahead at the time `earlier`, and is right again at `later`. Both are its own readings.
///
/// Numbers that follow the clock then go back. Those from the wrong time must not hold up the new ones until that time comes.
pub(crate) fn is_clock_corrected(earlier: u64, later: u64, unix: u64) -> bool {
    let latest = unix.saturating_add(MAX_CLOCK_DIFFERENCE);
    earlier > latest && later <= latest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_contact_holds_at_most_eight_addresses() {
        let contact = |addresses: std::ops::Range<u8>| Contact::new(1_u32, addresses.map(|byte| vec![byte]).collect());
        let all = |contact: Contact<u32>| contact.addresses().map(<[u8]>::to_vec).collect::<Vec<_>>();
        assert_eq!(all(contact(0..2).with_addresses_of(&contact(1..4))), [[0], [1], [2], [3]]);
        assert_eq!(all(Contact::bare(1).with_addresses_of(&contact(1..2))), [[1]]);
        assert_eq!(all(contact(0..8).with_addresses_of(&contact(8..9))).len(), 8);
        assert!(contact(0..2).with_addresses_of(&contact(0..1)).is_same(&contact(0..2)));
    }
}
