//! The environment of the parts that use this peer's paths: the client, and the directory of a leader.
//!
//! They call the paths directly. What arrives over a path reaches them as an event.

use std::fmt;
use std::time::Duration;

use rand::Rng;

use super::{PathCtx, Paths};
use crate::context::{Contact, Part, Peer, Sink, Time};
use crate::seal::{KeyCtx, Keys};

/// Takes the outputs of a part, and those of the paths that it uses.
pub trait PathUserSink<P: Peer, X: Part<P>>: Sink<P, X> + Sink<P, Paths<P>> {}

impl<P: Peer, X: Part<P>, S: Sink<P, X> + Sink<P, Paths<P>>> PathUserSink<P, X> for S {}

/// The environment of a part that uses this peer's paths.
pub struct PathUserCtx<'a, P: Peer, X: Part<P>> {
    /// The current time.
    pub now: Time,
    /// Seconds since 1970, for values that peers compare, such as expiry dates.
    pub unix: u64,
    /// The source of randomness.
    pub rng: &'a mut dyn Rng,
    /// The node's keys.
    pub keys: &'a dyn Keys<P>,
    /// This peer, with its current addresses.
    pub me: &'a Contact<P>,
    /// The sink for outputs.
    pub out: &'a mut dyn PathUserSink<P, X>,
    /// This peer's paths.
    pub paths: &'a mut Paths<P>,
}

impl<P: Peer, X: Part<P>> fmt::Debug for PathUserCtx<'_, P, X> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PathUserCtx").field("now", &self.now).finish_non_exhaustive()
    }
}

impl<P: Peer, X: Part<P>> PathUserCtx<'_, P, X> {
    /// Sends a message to the same part of another peer.
    pub fn send(&mut self, to: &Contact<P>, message: X::Message) {
        Sink::<P, X>::send(self.out, to, message);
    }

    /// Returns `timer` to the part after the time `after`.
    pub fn arm(&mut self, after: Duration, timer: X::Timer) {
        Sink::<P, X>::arm(self.out, after, timer);
    }

    /// Reports an event of the part.
    pub fn emit(&mut self, event: X::Event) {
        Sink::<P, X>::emit(self.out, event);
    }

    /// Returns the environment without the paths.
    pub(crate) fn without_paths(&mut self) -> KeyCtx<'_, P, X> {
        let Self { now, unix, rng, keys, me, out, .. } = self;
        KeyCtx { now: *now, unix: *unix, rng: &mut **rng, keys: *keys, me, out: &mut **out }
    }

    /// Lets the paths do something.
    pub fn on_paths<T>(&mut self, act: impl FnOnce(&mut Paths<P>, &mut PathCtx<'_, P>) -> T) -> T {
        let Self { now, unix, rng, keys, me, out, paths } = self;
        act(paths, &mut KeyCtx { now: *now, unix: *unix, rng: &mut **rng, keys: *keys, me, out: &mut **out })
    }
}
