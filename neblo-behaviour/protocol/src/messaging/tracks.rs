//! Tracks: each member remembers where a request came from, so that the response finds its way back (NEBLO paper §6.1, design D7).

use std::collections::BTreeMap;
use std::time::Duration;

use super::timer_wheel::TimerWheel;
use super::{MessagingCtx, MessagingTimer, ReturnKey, ReturnPath, Subject};
use crate::context::{Peer, Time};
use crate::shares::Shares;

/// Most tracks. When there are more, the neighbour with the most tracks loses its oldest ones.
const MAX_TRACKS: usize = 65_536;
/// Most tracks for one neighbour. When there are more, it loses its oldest ones.
///
/// Other peers send through the same neighbour. Old requests that nobody answers must not hold up their new ones.
const MAX_PER_NEIGHBOUR: usize = 4_096;
/// A neighbour with too many tracks loses one in this many at once, because a search for the oldest takes time.
const END_TOGETHER: usize = 16;
/// Length of a bucket. The tracks in a bucket expire together.
const BUCKET_LENGTH: Duration = Duration::from_millis(250);

/// The track of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Track<P> {
    /// The previous hop. `None` for an own request.
    pub(super) from: Option<P>,
    /// The track's id there. For an own request, its number.
    pub(super) previous_id: u64,
    /// Whether the request came in a flight. `previous_id` is then the flight's.
    pub(super) is_from_flight: bool,
    /// The next hop.
    pub(super) to: P,
    /// Time of its creation.
    pub(super) since: Time,
    /// Time of its expiry.
    pub(super) until: Time,
    /// The request's port and address, for forwarders of the response.
    pub(super) subject: Subject,
    /// The length of its payload.
    pub(super) len: usize,
}

impl<P: Copy> Track<P> {
    /// Returns the return path of the answer.
    pub(super) fn return_path(&self) -> ReturnPath<P> {
        match self.from {
            Some(peer) if self.is_from_flight => {
                ReturnPath::Neighbour { peer, by: ReturnKey::Flight(self.previous_id) }
            }
            Some(peer) => ReturnPath::Neighbour { peer, by: ReturnKey::Track(self.previous_id) },
            None => ReturnPath::Own(self.previous_id),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Tracks<P> {
    /// Tracks by their id at the next hop.
    tracks: BTreeMap<u64, Track<P>>,
    timer_wheel: TimerWheel,
    shares: Shares<P>,
}

impl<P: Peer> Default for Tracks<P> {
    fn default() -> Self {
        Self { tracks: BTreeMap::new(), timer_wheel: TimerWheel::new(BUCKET_LENGTH), shares: Shares::default() }
    }
}

impl<P: Peer> Tracks<P> {
    pub(super) fn len(&self) -> usize {
        self.tracks.len()
    }

    /// Makes room for a track of `from`, if necessary. Returns the tracks that end. Their requesters need an answer.
    pub(super) fn make_room(&mut self, from: P) -> Vec<Track<P>> {
        let loser = if self.shares.of(from) >= MAX_PER_NEIGHBOUR {
            Some(from)
        } else if self.tracks.len() >= MAX_TRACKS {
            self.shares.gives_way(from)
        } else {
            None
        };
        let Some(loser) = loser else { return Vec::new() };
        let tracks = self.tracks.iter().filter(|(_, track)| track.from == Some(loser));
        let mut oldest: Vec<_> = tracks.map(|(id, track)| (track.since, *id)).collect();
        oldest.sort_unstable();
        oldest.truncate(oldest.len().div_ceil(END_TOGETHER));
        oldest.into_iter().filter_map(|(_, id)| self.remove(id)).collect()
    }

    /// Adds a track and returns its id, or `None` if there are too many. Own requests have a limit elsewhere.
    pub(super) fn add(&mut self, ctx: &mut MessagingCtx<'_, P>, track: Track<P>) -> Option<u64> {
        if let Some(from) = track.from {
            if self.shares.of(from) >= MAX_PER_NEIGHBOUR || self.tracks.len() >= MAX_TRACKS {
                return None;
            }
            self.shares.add(from);
        }
        let id = ctx.rng.next_u64();
        self.remove(id);
        if let Some((after, bucket)) = self.timer_wheel.add(ctx.now, track.until, id) {
            ctx.out.arm(after, MessagingTimer::ExpireTracks(bucket));
        }
        self.tracks.insert(id, track);
        Some(id)
    }

    /// Removes and returns the track of an answer from `to`.
    pub(super) fn take(&mut self, to: P, id: u64) -> Option<Track<P>> {
        if self.tracks.get(&id)?.to != to {
            return None;
        }
        self.remove(id)
    }

    /// Removes and returns all tracks whose answer should come from `to`.
    pub(super) fn take_all(&mut self, to: P) -> Vec<Track<P>> {
        let ids: Vec<u64> = self.tracks.iter().filter(|(_, track)| track.to == to).map(|(id, _)| *id).collect();
        ids.into_iter().filter_map(|id| self.remove(id)).collect()
    }

    /// Removes expired tracks. Nobody needs an answer, because the requester has a time-out of its own.
    pub(super) fn expire(&mut self, bucket: u64) {
        for id in self.timer_wheel.expire(bucket) {
            self.remove(id);
        }
    }

    /// Removes a track.
    pub(super) fn remove(&mut self, id: u64) -> Option<Track<P>> {
        let track = self.tracks.remove(&id)?;
        self.timer_wheel.remove(track.until, id);
        if let Some(from) = track.from {
            self.shares.remove(from);
        }
        Some(track)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::{Ctx, Outputs};
    use crate::messaging::Messaging;
    use rand_chacha::ChaCha8Rng;
    use rand_chacha::rand_core::SeedableRng;

    /// Other peers send through the same neighbour.
    #[test]
    fn new_requests_replace_old_ones_that_nobody_answers() {
        let (mut tracks, mut rng) = (Tracks::default(), ChaCha8Rng::seed_from_u64(0));
        let mut ended = Vec::new();
        let subject = Subject { port: 1, to: Default::default(), copy: 0 };
        for at in 0..3 * MAX_PER_NEIGHBOUR as u64 {
            let now = Time(at);
            ended.extend(tracks.make_room(1).into_iter().map(|track| track.previous_id));
            let track = Track {
                from: Some(1),
                previous_id: at,
                is_from_flight: false,
                to: 2,
                since: now,
                until: now,
                subject,
                len: 0,
            };
            let mut ctx = Ctx { now, unix: 0, rng: &mut rng, out: &mut Outputs::<_, Messaging<u32>>::default() };
            assert!(tracks.add(&mut ctx, track).is_some(), "{at}");
        }
        assert!(tracks.len() <= MAX_PER_NEIGHBOUR && ended.len() + tracks.len() == 3 * MAX_PER_NEIGHBOUR);
        assert!(ended.into_iter().eq(0..(3 * MAX_PER_NEIGHBOUR - tracks.len()) as u64), "the oldest first");
        assert!(tracks.make_room(3).is_empty());
    }
}
