//! Chooses the source of a download (design D38). It has no clock and no network.
//!
//! A whole copy comes first, then a growing one, then the publisher. A keeper that does not help loses the download, and may win it back.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use libp2p::PeerId;
use neblo_protocol::backoff::Backoff;

use crate::formats::metadata::keeper::Holder;

/// Keepers that may fail before the publisher gets its turn. Any member can claim to be one.
const MAX_TRIED_KEEPERS: usize = 2;
/// Streams from one keeper that may disappoint. It then gets no further one.
const MAX_LETDOWNS: u32 = 3;
/// Pauses before a keeper is asked again.
const RETRY: Backoff = Backoff { first: Duration::from_secs(2), longest: Duration::from_secs(30) };
/// A stream that has brought so many bytes was useful. If it breaks or falls silent, a relay is the likely cause.
const USEFUL_BYTES: u64 = 512 * 1024;
/// Waiting time that shows the speed of a source.
const SAMPLE_TIME: Duration = Duration::from_secs(5);
/// The same before a trial of the publisher. Streams share a slow relay unevenly, so each has seconds in which it gets little.
const TRIAL_SAMPLE_TIME: Duration = Duration::from_secs(10);
/// A download tries the publisher if it would take longer than this from the keeper. A trial costs it up to a tenth of that.
const TRIAL_FROM_SECONDS: u64 = 40;
/// A shorter download tries it too if it gets fewer bytes in a second.
const TRICKLE_RATE: u64 = 48 * 1024;
/// Factor on both limits while the keeper is probably not the slow part. It is finite, because members may lie about that.
const PATIENCE: u64 = 4;
/// Streams that may share a slow relay. A download that gets such a share may be as fast as its own path allows.
const STREAMS_PER_RELAY: u64 = 4;
/// A download counts a window only once that is whole, and a window may take this long. So one that has caught up seems to lag.
const WINDOW_SECONDS: u64 = 4;
/// Bytes by which it may seem to lag at any rate.
const LEAST_UNDER_WAY: u64 = 512 * 1024;
/// A download that ends sooner stays where it is. A move loses the bytes under way.
const MOVE_FROM_SECONDS: u64 = 5;
/// Seconds that a download waits for a keeper that catches up. Within these bounds, it is a third of the time that it would still need.
const CATCH_UP_SECONDS: RangeInclusive<u64> = 10..=30;
/// Bytes by which a keeper may always lag behind a download that moves to it.
const MAX_LAG: u64 = 256 * 1024;
/// Most rows that a keeper's job tries for one stream. Anybody can repeat a lease in a row of their own.
const MAX_TRIED_ROWS: usize = 8;
/// Time for a publisher to return after its keeper has failed.
const PUBLISHER_RETURNS_WITHIN: Duration = Duration::from_secs(8);
/// A listed copy that has failed gets another try after this time, if nobody else offers the content. Its keeper may have repaired it, and
/// its publisher has then left again.
const KEEPER_REPAIRS_WITHIN: Duration = Duration::from_secs(4);

/// Ranks a row by its holder, the best lowest. A listed copy that is not whole is damaged or stalled.
pub(super) fn rank_row(holder: Option<Holder>) -> u8 {
    holder.map_or(1, |holder| if holder.is_whole { 0 } else { 2 })
}

/// The sources that the catalogue lists for one version, without keepers that are away.
#[derive(Debug, Default)]
pub(super) struct Offers {
    pub(super) has_publisher: bool,
    pub(super) holders: Vec<Holder>,
    /// The keepers that serve growing copies and have not declined this one, in the order that all members agree on.
    pub(super) keepers: Vec<PeerId>,
    /// The lowest speed that a possible relay of the download's own path states.
    pub(super) slowest_relay: Option<u64>,
}

/// A row that has answered.
#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    pub(super) key: [u8; 32],
    pub(super) holder: Option<Holder>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Source {
    /// Any row that answers, and those of keepers first.
    #[default]
    Listed,
    /// The publisher, although a keeper has a row.
    Publisher,
    Growing(PeerId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Stay,
    /// Ask this keeper how far it is, and go on meanwhile.
    Ask(PeerId),
    Move,
}

/// Why a stream has ended early.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Unanswered,
    Broken,
    Silent,
    /// Its source no longer serves the content. A keeper also says that when it stops.
    Refused,
    /// Its source has sent wrong data.
    Faulty,
}

/// Bytes that have arrived, and the time that the download has waited for them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sample {
    pub(super) bytes: u64,
    pub(super) waited: Duration,
}

impl Sample {
    pub(super) fn add(&mut self, more: Self) {
        self.bytes = self.bytes.saturating_add(more.bytes);
        self.waited = self.waited.saturating_add(more.waited);
    }

    /// Returns the bytes in a second, and begins again, once the download has waited for `least`.
    fn take_rate(&mut self, least: Duration) -> Option<u64> {
        if self.waited < least {
            return None;
        }
        let Self { bytes, waited } = std::mem::take(self);
        Some((bytes as f64 / waited.as_secs_f64()) as u64)
    }
}

#[derive(Debug, Default)]
struct KeeperRecord {
    /// Set while the download stays away from it.
    retry_at: Option<Instant>,
    retries: u32,
    letdowns: u32,
    /// Its rate, if the download has left it for that.
    slow_rate: Option<u64>,
    /// Bytes from its growing copy.
    received: u64,
}

#[derive(Debug, Default)]
pub(super) struct SourceChoice {
    current: Source,
    /// The target of a move.
    next: Option<Source>,
    /// The row of the present stream, if that is a listed one.
    row: Option<Row>,
    /// The keys of rows whose source has refused, or has sent wrong data.
    faulty_rows: BTreeSet<[u8; 32]>,
    /// When a listed copy has last done so, and how often any has.
    copy_fault: Option<(Instant, u32)>,
    /// Whether such a copy may still get another try.
    may_retry_copy: bool,
    keepers: BTreeMap<PeerId, KeeperRecord>,
    publisher_rate: Option<u64>,
    /// The last rate of the present growing copy.
    keeper_rate: u64,
    has_publisher_failed: bool,
    sample: Sample,
    /// Bytes of the present stream.
    received: u64,
}

/// Whether one rate is clearly higher. Otherwise the keeper wins, because it spares the publisher's path.
fn is_faster(publisher: u64, keeper: u64) -> bool {
    publisher > keeper.saturating_add(keeper / 2)
}

/// Whether a download that needs `remaining` bytes is slow enough at this rate to try the publisher. `factor` eases both limits.
fn is_slow(rate: u64, remaining: u64, factor: u64) -> bool {
    rate < TRICKLE_RATE / factor || remaining > rate.saturating_mul(TRIAL_FROM_SECONDS * factor)
}

impl SourceChoice {
    /// Chooses the source of the next stream.
    pub(super) fn choose(&mut self, offers: &Offers) -> Source {
        let is_avoided = |keeper: &PeerId| self.keepers.get(keeper).is_some_and(|record| record.retry_at.is_some());
        let growing = offers.keepers.iter().take(MAX_TRIED_KEEPERS).find(|keeper| !is_avoided(keeper));
        let source = match (self.next.take(), growing) {
            (Some(next), _) => next,
            _ if offers.holders.iter().any(|holder| holder.is_whole && !is_avoided(&holder.keeper)) => Source::Listed,
            (_, Some(keeper)) if offers.has_publisher => Source::Growing(*keeper),
            _ if self.may_use_publisher(offers) && !offers.holders.is_empty() => Source::Publisher,
            _ => Source::Listed,
        };
        if std::mem::replace(&mut self.current, source) != source {
            self.sample = Sample::default();
        }
        self.received = 0;
        self.row = None;
        source
    }

    fn may_use_publisher(&self, offers: &Offers) -> bool {
        offers.has_publisher && !self.has_publisher_failed
    }

    /// Chooses the rows that a keeper's job tries, in their order. Equal ones keep theirs.
    pub(super) fn choose_rows<T>(&self, mut rows: Vec<(Row, T)>) -> Vec<T> {
        rows.retain(|(row, _)| !self.faulty_rows.contains(&row.key));
        rows.sort_by_key(|(row, _)| rank_row(row.holder));
        rows.into_iter().take(MAX_TRIED_ROWS).map(|(_, hit)| hit).collect()
    }

    /// Records which row has answered.
    pub(super) fn record_listed(&mut self, row: Row) {
        self.row = Some(row);
    }

    /// Returns whether a download that finds nobody should still expect the publisher, because a copy has just failed.
    pub(super) fn expects_publisher(&self, now: Instant) -> bool {
        self.copy_fault.is_some_and(|(at, _)| now < at + PUBLISHER_RETURNS_WITHIN)
    }

    /// Returns whether a download that finds nobody else tries the failed copies again now.
    pub(super) fn take_copy_retry(&mut self, now: Instant) -> bool {
        self.copy_fault.is_some_and(|(at, _)| now > at + KEEPER_REPAIRS_WITHIN)
            && std::mem::take(&mut self.may_retry_copy)
    }

    fn record_faulty_row(&mut self, now: Instant) {
        let Some(row) = self.row.take() else { return };
        self.faulty_rows.insert(row.key);
        if row.holder.is_some() {
            let count = self.copy_fault.map_or(0, |(_, count)| count).saturating_add(1);
            self.copy_fault = Some((now, count));
            self.may_retry_copy = count <= MAX_LETDOWNS;
        }
    }

    /// Returns the keeper of the present stream, unless its copy is damaged or stalled.
    fn find_keeper(&self) -> Option<PeerId> {
        match self.current {
            Source::Growing(keeper) => Some(keeper),
            _ => Some(self.row?.holder.filter(|holder| holder.is_whole)?.keeper),
        }
    }

    pub(super) fn record_sample(&mut self, sample: Sample) {
        self.received = self.received.saturating_add(sample.bytes);
        self.sample.add(sample);
        if let Source::Growing(keeper) = self.current {
            let record = self.keepers.entry(keeper).or_default();
            record.received = record.received.saturating_add(sample.bytes);
        }
    }

    pub(super) fn record_end(&mut self, ending: Ending, now: Instant) {
        match (self.current, ending) {
            (Source::Listed, Ending::Refused | Ending::Faulty) => self.record_faulty_row(now),
            (Source::Listed, _) => {}
            (_, Ending::Broken | Ending::Silent) if self.received >= USEFUL_BYTES => {}
            (Source::Publisher, _) => self.has_publisher_failed = true,
            (Source::Growing(keeper), Ending::Unanswered) => self.avoid(keeper, 0, now),
            (Source::Growing(keeper), Ending::Broken | Ending::Silent | Ending::Refused) => self.avoid(keeper, 1, now),
            (Source::Growing(keeper), Ending::Faulty) => self.avoid(keeper, MAX_LETDOWNS, now),
        }
    }

    /// Records that no source answers. A growing copy stalls while its publisher is away, so its keeper is not to blame.
    ///
    /// All downloads then meet at the publisher, one after the other. So the rates from before say nothing.
    pub(super) fn record_outage(&mut self, now: Instant) {
        self.publisher_rate = None;
        for record in self.keepers.values_mut().filter(|record| record.letdowns < MAX_LETDOWNS) {
            *record = KeeperRecord { retry_at: record.retry_at.map(|_| now), ..KeeperRecord::default() };
        }
    }

    fn avoid(&mut self, keeper: PeerId, letdowns: u32, now: Instant) {
        let record = self.keepers.entry(keeper).or_default();
        record.retry_at = Some(now + RETRY.after(record.retries));
        record.retries = record.retries.saturating_add(1);
        record.letdowns = record.letdowns.saturating_add(letdowns);
    }

    /// Decides about a running stream. The download still needs `remaining` bytes.
    pub(super) fn review(&mut self, offers: &Offers, remaining: u64, now: Instant) -> Step {
        // No relay explains so few bytes, so the short sample is enough for them.
        let is_starved = self.sample.bytes < TRICKLE_RATE / PATIENCE * SAMPLE_TIME.as_secs();
        let precedes_trial = self.find_keeper().is_some() && self.publisher_rate.is_none() && !is_starved;
        let rate = self.sample.take_rate(if precedes_trial { TRIAL_SAMPLE_TIME } else { SAMPLE_TIME });
        let takes_longer = |seconds: u64, rate: u64| remaining > rate.saturating_mul(seconds);
        if let Some(keeper) = self.find_keeper() {
            let Some(rate) =
                rate.filter(|rate| self.may_use_publisher(offers) && takes_longer(MOVE_FROM_SECONDS, *rate))
            else {
                return Step::Stay;
            };
            self.keeper_rate = rate;
            let is_too_slow = match self.publisher_rate {
                Some(publisher) => is_faster(publisher, rate),
                None if is_slow(rate, remaining, PATIENCE) => true,
                // The publisher's stream would cross the same relays.
                None if offers.slowest_relay.is_some_and(|speed| rate >= speed / STREAMS_PER_RELAY) => false,
                None => is_slow(rate, remaining, 1),
            };
            if !is_too_slow {
                return Step::Stay;
            }
            // A growing copy is no faster than its share of the publisher's path. Only its keeper can tell whether that is the reason.
            if self.current != Source::Listed && rate >= TRICKLE_RATE / PATIENCE {
                return Step::Ask(keeper);
            }
            return self.leave(keeper, !self.may_have_lost_publisher(keeper), now);
        }
        self.publisher_rate = rate.or(self.publisher_rate);
        if !takes_longer(MOVE_FROM_SECONDS, self.publisher_rate.unwrap_or(TRICKLE_RATE)) {
            return Step::Stay;
        }
        let may_help = |record: &KeeperRecord| {
            let is_slower = record
                .slow_rate
                .is_some_and(|rate| self.publisher_rate.is_none_or(|publisher| is_faster(publisher, rate)));
            !is_slower && record.letdowns < MAX_LETDOWNS && record.retry_at <= Some(now)
        };
        offers
            .keepers
            .iter()
            .find(|keeper| self.keepers.get(keeper).is_none_or(may_help))
            .map_or(Step::Stay, |keeper| Step::Ask(*keeper))
    }

    /// Whether a copy that has stalled was growing well before. Its publisher may be back before the download notices the outage.
    fn may_have_lost_publisher(&self, keeper: PeerId) -> bool {
        let was_useful = self.keepers.get(&keeper).is_some_and(|record| record.received >= USEFUL_BYTES);
        self.current == Source::Growing(keeper) && was_useful
    }

    /// Moves from a keeper to the publisher. If the keeper `is_slow` itself, the download returns only while the publisher is no faster.
    fn leave(&mut self, keeper: PeerId, is_slow: bool, now: Instant) -> Step {
        self.avoid(keeper, 1, now);
        self.keepers.entry(keeper).or_default().slow_rate = is_slow.then_some(self.keeper_rate);
        self.publisher_rate = None;
        self.next = Some(Source::Publisher);
        Step::Move
    }

    /// Whether the present copy is so slow that no answer of its keeper holds the download.
    fn is_out_of_patience(&self, remaining: u64) -> bool {
        match self.publisher_rate {
            Some(publisher) => publisher > self.keeper_rate.saturating_mul(PATIENCE),
            None => is_slow(self.keeper_rate, remaining, PATIENCE),
        }
    }

    /// Returns how long the download waits for a keeper that lags. All who wait leave it the publisher's path.
    pub(super) fn choose_catch_up_time(&self, remaining: u64) -> Duration {
        let alone = self.publisher_rate.and_then(|rate| remaining.checked_div(rate)).unwrap_or_default();
        Duration::from_secs((alone / 3).clamp(*CATCH_UP_SECONDS.start(), *CATCH_UP_SECONDS.end()))
    }

    /// Takes the answer of a keeper: the bytes that it lacks. Both fetch in the same order, so that tells who is ahead.
    pub(super) fn record_answer(&mut self, keeper: PeerId, lacking: Option<u64>, remaining: u64, now: Instant) -> Step {
        if self.current == Source::Growing(keeper) {
            let Some(lacking) = lacking else { return self.leave(keeper, !self.may_have_lost_publisher(keeper), now) };
            // A keeper that passes on all that it gets waits for the publisher's path. A trial would only take bytes from that.
            let under_way = self.keeper_rate.saturating_mul(WINDOW_SECONDS).max(LEAST_UNDER_WAY);
            let is_caught_up = remaining <= lacking.saturating_add(under_way);
            if is_caught_up && !self.is_out_of_patience(remaining) {
                return Step::Stay;
            }
            // Its rate was then only its share of that path, which grows as other downloads move to it.
            return self.leave(keeper, !is_caught_up, now);
        }
        // The keeper gets at least this download's share of the publisher's path, beside its own.
        let keeper_rate = self.publisher_rate.unwrap_or_default().saturating_mul(2);
        let reachable = keeper_rate.saturating_mul(self.choose_catch_up_time(remaining).as_secs());
        let max_lag = MAX_LAG.max(reachable.min(remaining / 2));
        if remaining == 0 || lacking.is_none_or(|lacking| lacking > remaining.saturating_add(max_lag)) {
            self.avoid(keeper, 0, now);
            return Step::Stay;
        }
        self.keepers.entry(keeper).or_default().retry_at = None;
        self.next = Some(Source::Growing(keeper));
        Step::Move
    }
}

#[cfg(test)]
mod tests;
