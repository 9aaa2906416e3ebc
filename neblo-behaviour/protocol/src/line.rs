//! This node's line: how fast it sends, and how much of that it gives to the streams of others (design D33, D34).
//!
//! The node sends ever larger bursts to a fellow member, until one takes long enough to tell the speed. Once a second measurement agrees,
//! it states a rounded speed in the member list. Paths can then avoid slow relays.
//!
//! While it relays, it times echoes of its neighbours on the streams. If all of them come late, its own line is busy, and it relays less.
//! A busy processor delays echoes too. The node sees that from its own late timers, and allows for it.
//! If its limit holds streams back while echoes come promptly, it tries a higher one.

mod probe;

use std::time::Duration;

use self::probe::{Probe, Round};
use crate::codec::Blob;
use crate::context::{Contact, Ctx, Part, Peer, Time, below};
use crate::line_rpc::{Burst, Echo, LineMessage, MAX_PADDING};
use crate::rate::{Limit, Rates};

/// Frames in the first and in the largest burst: 64 KiB and 2 MiB.
const FIRST_BURST: u32 = 2;
const LARGEST_BURST: u32 = 64;
/// A burst tells the speed if it takes this much longer than an empty one. Shorter times drown in the delays of the machines.
const LONG_ENOUGH: Duration = Duration::from_millis(250);
/// Time for an echo.
const ECHOED_WITHIN: Duration = Duration::from_secs(3);
/// Longest pause before a measurement that checks the last one, in milliseconds. It is random, because two nodes that measure each other
/// at once delay each other's echoes.
const CONFIRM_WITHIN: usize = 1_000;
/// Pauses before the measurements that check the first stated speed. Computer and line are often busy while a node starts, and a speed
/// that is too low slows every stream that the node relays.
const RECHECK_DELAYS: &[Duration] = &[Duration::from_secs(15), Duration::from_secs(45), Duration::from_secs(480)];
/// Interval of all later measurements.
const MEASURE_EVERY: Duration = Duration::from_secs(3 * 86_400);
/// Pause after a peer has sent no echo.
const RETRY_AFTER: Duration = Duration::from_secs(20);
/// Measurements that the node keeps. The fastest counts, because a busy line makes one slower.
/// The measurements of its start count as one, because a single download can keep the line busy during all rechecks.
const KEPT_MEASUREMENTS: usize = 3;
/// The speeds that a node states, in KiB a second: 1.75 to 56 Mbit/s. Usual lines of 5, 10, 20, 40 and 50 Mbit/s lie well between two.
const STATED_SPEEDS: [u32; 6] = [214, 427, 854, 1_709, 3_418, 6_836];
/// The largest and the smallest part of the line that relaying takes, in percent.
pub const RELAY_SHARE: u64 = 90;
const LEAST_SHARE: u64 = 20;
/// Percent that the share grows by with each timely echo. A late one takes a third of it.
const SHARE_GROWS_BY: u64 = 5;
/// Interval of echoes while this node relays.
const WATCH_EVERY: Duration = Duration::from_millis(500);
/// An echo counts as late if it takes this much longer than the fastest one. LEDBAT (RFC 6817) allows the same delay.
const BUSY_DELAY: Duration = Duration::from_millis(100);
/// An echo shows a queue if it takes this much longer than the fastest one. BBR keeps a queue on a full line that is about twice as long.
const QUEUE_DELAY: Duration = Duration::from_millis(20);
/// The longest delay of its own timers that a node allows for. A longer one is a stall, and says nothing about the next echo.
const MAX_OWN_DELAY: Duration = Duration::from_millis(500);
/// The own delay loses one of so many parts with each request for echoes. Load comes in bursts, so one punctual timer does not show its end.
const OWN_DELAY_FADING: u32 = 8;
/// Most neighbours whose echoes count.
const MAX_WATCHED: usize = 4;
/// Echoes for one peer.
const ECHOES_PER_PEER: Limit = Limit { per_second: 4, burst: 16 };

/// Timers of the line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LineTimer {
    /// Begin a measurement, or give up one whose echo has not come.
    Measure,
    /// Judge the last echoes, and ask for new ones.
    Watch,
}

/// Events of the line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LineEvent {
    /// State this speed, in KiB a second.
    Speed(u32),
    /// Relay at most so many bytes a second. `None` for a line that is faster than this node can measure.
    RelayRate(Option<u64>),
}

/// A measurement in progress.
#[derive(Debug)]
struct Measurement<P> {
    peer: P,
    id: u64,
    /// Frames of the last burst. The first two have none, and give the round trip.
    frames: u32,
    sent: Time,
    round_trip: Duration,
}

/// A neighbour on a relayed stream.
#[derive(Debug)]
struct Watched<P> {
    peer: P,
    /// Its fastest echo.
    fastest: Option<Duration>,
    /// Whether its last echo has come in time.
    is_timely: bool,
    /// Whether it has even met no queue.
    is_prompt: bool,
}

/// The line of one node.
#[derive(Debug)]
pub struct Line<P> {
    measurement: Option<Measurement<P>>,
    /// When the measurement fails, or the next one is due.
    due: Time,
    /// The last speeds in bytes a second, each with whether the line may be faster than that.
    speeds: Vec<(u64, bool)>,
    /// Frames of the burst that has told the last speed. The next measurement begins with as many.
    frames: u32,
    /// Whether the node has stated a speed.
    has_stated: bool,
    /// Pauses before the rechecks that have not ended yet.
    rechecks: &'static [Duration],
    /// Percent of the line for relaying.
    share: u64,
    watched: Vec<Watched<P>>,
    /// Id and time of the last request for echoes, while this node relays.
    watch: Option<(u64, Time)>,
    /// How late the timers for those requests have come lately.
    own_delay: Duration,
    echoes: Rates<P>,
    /// `None` for a speed that the user has set.
    probe: Option<Probe>,
    /// Whether the limit has held a stream back since the last request for echoes.
    is_held_back: bool,
    /// The highest speed that relaying has shown, since the last change of network.
    carried: u64,
}

impl<P: Peer> Part<P> for Line<P> {
    type Message = LineMessage;
    type Timer = LineTimer;
    type Event = LineEvent;
}

type LineCtx<'a, P> = Ctx<'a, P, Line<P>>;

impl<P: Peer> Line<P> {
    /// Creates a line. With a `known` speed in KiB a second, the node measures nothing.
    pub fn new(known: Option<u32>) -> Self {
        Self {
            measurement: None,
            due: Time(known.map_or(0, |_| u64::MAX)),
            speeds: known.map(|speed| (u64::from(speed) * 1024, false)).into_iter().collect(),
            frames: FIRST_BURST,
            has_stated: known.is_some(),
            rechecks: RECHECK_DELAYS,
            share: RELAY_SHARE,
            watched: Vec::new(),
            watch: None,
            own_delay: Duration::ZERO,
            echoes: Rates::new(ECHOES_PER_PEER),
            probe: known.is_none().then(Probe::default),
            is_held_back: false,
            carried: 0,
        }
    }

    /// Forgets the speed, because the node is on another line now. A measurement is due then.
    pub(crate) fn forget_speed(&mut self) {
        if self.probe.is_some() {
            let (watch, echoes) = (self.watch, std::mem::replace(&mut self.echoes, Rates::new(ECHOES_PER_PEER)));
            *self = Self { watch, echoes, ..Self::new(None) };
        }
    }

    /// Records that the limit has held a relayed stream back.
    pub(crate) fn record_held_back(&mut self) {
        self.is_held_back = true;
    }

    /// Returns whether the speed comes from relaying, and is higher than all measurements.
    pub(crate) fn has_grown(&self) -> bool {
        self.speed() == Some(self.carried)
    }

    /// Returns whether the node relays less because of other traffic on its line.
    pub(crate) fn is_busy(&self) -> bool {
        self.share < RELAY_SHARE
    }

    /// Returns the speed in bytes a second, once it is known.
    pub fn speed(&self) -> Option<u64> {
        self.speeds.iter().max().map(|(speed, _)| *speed)
    }

    /// Returns whether it is time for [`measure`](Self::measure).
    pub fn is_due(&self, now: Time) -> bool {
        self.due <= now
    }

    /// Begins to measure the line to a peer outside this node's home. Gives up the last measurement instead, if it is unfinished.
    pub fn measure(&mut self, ctx: &mut LineCtx<'_, P>, peer: P) {
        if self.measurement.take().is_some() {
            // The line may have become too slow for the last burst.
            self.frames = FIRST_BURST;
            return self.schedule(ctx, RETRY_AFTER);
        }
        self.send_burst(ctx, peer, 0, Duration::MAX);
    }

    fn schedule(&mut self, ctx: &mut LineCtx<'_, P>, after: Duration) {
        self.due = ctx.now + after;
        ctx.out.arm(after, LineTimer::Measure);
    }

    fn send_burst(&mut self, ctx: &mut LineCtx<'_, P>, peer: P, frames: u32, round_trip: Duration) {
        let (to, id) = (Contact::bare(peer), ctx.rng.next_u64());
        let padding = Blob::new(vec![0; MAX_PADDING]).unwrap_or_default();
        for _ in 0..frames {
            ctx.out.send(&to, LineMessage::Burst(Burst { id: None, padding: padding.clone() }));
        }
        ctx.out.send(&to, LineMessage::Burst(Burst { id: Some(id), padding: Blob::default() }));
        self.measurement = Some(Measurement { peer, id, frames, sent: ctx.now, round_trip });
        self.schedule(ctx, ECHOED_WITHIN);
    }

    /// Handles a message.
    pub fn on_message(&mut self, ctx: &mut LineCtx<'_, P>, from: P, message: &LineMessage) {
        match message {
            LineMessage::Burst(burst) => self.on_burst(ctx, from, burst),
            LineMessage::Echo(echo) => self.on_echo(ctx, from, echo),
        }
    }

    fn on_burst(&mut self, ctx: &mut LineCtx<'_, P>, from: P, burst: &Burst) {
        if let Some(id) = burst.id.filter(|_| self.echoes.take(ctx.now, from, 1)) {
            ctx.out.send(&Contact::bare(from), LineMessage::Echo(Echo { id }));
        }
    }

    fn on_echo(&mut self, ctx: &mut LineCtx<'_, P>, from: P, echo: &Echo) {
        let Some(last) = self.measurement.take_if(|it| it.peer == from && it.id == echo.id) else {
            return self.on_watched_echo(ctx.now, from, echo.id);
        };
        let took = ctx.now.since(last.sent);
        // An empty burst may have waited for its substream, or behind other frames. The line would then look faster than it is.
        let round_trip = last.round_trip.min(took);
        if last.frames == 0 {
            let is_first = last.round_trip == Duration::MAX;
            return self.send_burst(ctx, from, if is_first { 0 } else { self.frames }, round_trip);
        }
        let sending = took - round_trip;
        if sending < LONG_ENOUGH && last.frames < LARGEST_BURST {
            return self.send_burst(ctx, from, last.frames * 2, round_trip);
        }
        let bytes = u128::from(last.frames) * MAX_PADDING as u128;
        let speed = u64::try_from(bytes * 1_000_000 / sending.as_micros().max(1)).unwrap_or(u64::MAX);
        self.frames = last.frames;
        self.record_speed(ctx, speed, sending < LONG_ENOUGH);
    }

    fn record_speed(&mut self, ctx: &mut LineCtx<'_, P>, speed: u64, may_be_faster: bool) {
        tracing::debug!(speed, may_be_faster, "measured the line");
        // One pause of either machine makes a line look slow. So the node measures until its speed no longer grows by a quarter.
        let is_confirmed = self.has_stated || may_be_faster || self.speed().is_some_and(|best| speed < best + best / 4);
        self.speeds.insert(0, (speed, may_be_faster));
        self.speeds.truncate(KEPT_MEASUREMENTS);
        if !self.rechecks.is_empty() {
            self.speeds = self.speeds.iter().max().copied().into_iter().collect();
        }
        if !is_confirmed {
            let pause = below(ctx.rng, CONFIRM_WITHIN);
            return self.schedule(ctx, Duration::from_millis(pause as u64));
        }
        if may_be_faster {
            self.rechecks = &[];
        } else if self.has_stated {
            self.rechecks = self.rechecks.get(1..).unwrap_or_default();
        }
        self.has_stated = true;
        self.schedule(ctx, self.rechecks.first().copied().unwrap_or(MEASURE_EVERY));
        self.probe.iter_mut().for_each(Probe::stop);
        self.state_speed(ctx);
        self.report_rate(ctx);
    }

    fn state_speed(&self, ctx: &mut LineCtx<'_, P>) {
        ctx.out.emit(LineEvent::Speed(round_speed(self.speed().unwrap_or_default())));
    }

    fn report_rate(&self, ctx: &mut LineCtx<'_, P>) {
        let limited = self.speeds.iter().max().filter(|(_, may_be_faster)| !may_be_faster || self.is_busy());
        let on_trial = self.probe.as_ref().and_then(Probe::rate);
        ctx.out.emit(LineEvent::RelayRate(limited.map(|(speed, _)| on_trial.unwrap_or(speed / 100 * self.share))));
    }

    /// Lets the speed grow while the limit holds streams back, and the line shows no queue.
    fn follow_line(&mut self, ctx: &mut LineCtx<'_, P>, is_relaying: bool) {
        let is_held_back = std::mem::take(&mut self.is_held_back);
        let round = Round { is_held_back, has_queue: !self.watched.iter().any(|watched| watched.is_prompt) };
        let may_grow = is_relaying && !self.is_busy();
        let (Some(probe), Some((speed, _))) = (&mut self.probe, self.speeds.iter_mut().max()) else { return };
        if !may_grow {
            return probe.stop();
        }
        let Some(carried) = probe.record_round(ctx.now, *speed, round) else { return };
        let before = std::mem::replace(speed, carried);
        self.carried = carried;
        if round_speed(carried) != round_speed(before) {
            self.state_speed(ctx);
        }
    }

    /// Returns whether this node should call [`watch`](Self::watch) when it begins to relay.
    pub fn is_unwatched(&self) -> bool {
        self.watch.is_none() && self.has_stated
    }

    /// Adjusts the share by the last echoes, and asks for new ones. `neighbours` are those on the streams that this node relays.
    pub fn watch(&mut self, ctx: &mut LineCtx<'_, P>, mut neighbours: Vec<P>) {
        let lateness = self.watch.map(|(_, sent)| ctx.now.since(sent + WATCH_EVERY)).unwrap_or_default();
        let faded = self.own_delay - self.own_delay / OWN_DELAY_FADING;
        self.own_delay = lateness.min(MAX_OWN_DELAY).max(faded);
        // One late echo may be the fault of that neighbour's line.
        let answering = || self.watched.iter().filter(|watched| watched.fastest.is_some());
        let is_busy = answering().count() > 1 && answering().all(|watched| !watched.is_timely);
        self.share = match is_busy {
            _ if neighbours.is_empty() => RELAY_SHARE,
            true => (self.share * 2 / 3).max(LEAST_SHARE),
            false => (self.share + SHARE_GROWS_BY).min(RELAY_SHARE),
        };
        self.follow_line(ctx, !neighbours.is_empty());
        self.report_rate(ctx);
        neighbours.sort_unstable();
        neighbours.dedup();
        let fastest =
            |peer| self.watched.iter().find(|watched| watched.peer == peer).and_then(|watched| watched.fastest);
        let watched = neighbours.into_iter().take(MAX_WATCHED);
        self.watched =
            watched.map(|peer| Watched { peer, fastest: fastest(peer), is_timely: false, is_prompt: false }).collect();
        self.watch = (!self.watched.is_empty()).then(|| (ctx.rng.next_u64(), ctx.now));
        let Some((id, _)) = self.watch else { return };
        for Watched { peer, .. } in &self.watched {
            ctx.out.send(&Contact::bare(*peer), LineMessage::Burst(Burst { id: Some(id), padding: Blob::default() }));
        }
        ctx.out.arm(WATCH_EVERY, LineTimer::Watch);
    }

    fn on_watched_echo(&mut self, now: Time, from: P, id: u64) {
        let Some((_, sent)) = self.watch.filter(|(asked, _)| *asked == id) else { return };
        let Some(watched) = self.watched.iter_mut().find(|watched| watched.peer == from) else { return };
        let took = now.since(sent);
        let fastest = *watched.fastest.insert(watched.fastest.map_or(took, |fastest| fastest.min(took)));
        // The request waits for the processor, and so does its echo.
        watched.is_timely = took < fastest + BUSY_DELAY + 2 * self.own_delay;
        watched.is_prompt = took < fastest + QUEUE_DELAY + self.own_delay;
    }
}

/// Rounds bytes a second to the speed that a node states.
fn round_speed(speed: u64) -> u32 {
    STATED_SPEEDS.into_iter().rfind(|stated| u64::from(*stated) <= speed / 1024).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use rand::{SeedableRng, rngs::StdRng};

    use super::*;
    use crate::context::Outputs;

    const ROUND_TRIP: Duration = Duration::from_millis(30);

    fn run(
        line: &mut Line<u32>,
        now: Time,
        act: impl FnOnce(&mut Line<u32>, &mut LineCtx<'_, u32>),
    ) -> Outputs<u32, Line<u32>> {
        let mut out = Outputs::default();
        act(line, &mut Ctx { now, unix: 0, rng: &mut StdRng::seed_from_u64(now.0), out: &mut out });
        out
    }

    fn find_id(sent: &[(u32, LineMessage)]) -> Option<u64> {
        sent.iter().find_map(|(_, message)| if let LineMessage::Burst(burst) = message { burst.id } else { None })
    }

    fn measure(mbits: u64, late: Duration) -> (Vec<LineEvent>, usize) {
        measure_when_due(&mut Line::new(None), mbits, late)
    }

    /// Measures a line of so many Mbit/s until the node states a speed. The first echo of a burst comes `late`. Returns the events, and the
    /// bytes that the node has sent.
    fn measure_when_due(line: &mut Line<u32>, mbits: u64, mut late: Duration) -> (Vec<LineEvent>, usize) {
        let (mut now, mut sent) = (line.due, 0);
        loop {
            let mut out = run(line, now, |line, ctx| line.measure(ctx, 9));
            while let Some(id) = find_id(&out.sent) {
                let bytes = (out.sent.len() - 1) * MAX_PADDING;
                sent += bytes;
                now = now + ROUND_TRIP + Duration::from_micros(bytes as u64 * 8 / mbits);
                now = now + if bytes > 0 { std::mem::take(&mut late) } else { Duration::ZERO };
                out = run(line, now, |line, ctx| line.on_message(ctx, 9, &LineMessage::Echo(Echo { id })));
            }
            if !out.events.is_empty() {
                return (out.events, sent);
            }
        }
    }

    #[test]
    fn one_late_echo_does_not_make_a_line_slow() {
        assert_eq!(measure(20, Duration::from_millis(400)).0[0], LineEvent::Speed(1_709));
    }

    #[test]
    fn a_busy_start_limits_relaying_only_for_seconds() {
        let mut line = Line::new(None);
        assert_eq!(measure_when_due(&mut line, 2, Duration::ZERO).0[0], LineEvent::Speed(214));
        assert!(line.is_due(Time(0) + Duration::from_secs(20)));
        let (events, _) = measure_when_due(&mut line, 1_000, Duration::ZERO);
        assert_eq!(events, [LineEvent::Speed(6_836), LineEvent::RelayRate(None)]);
        assert!(!line.is_due(Time(0) + MEASURE_EVERY), "a line without a limit needs no recheck");
    }

    #[test]
    fn a_speed_falls_only_if_the_line_stays_slow_for_days() {
        let mut line = Line::new(None);
        measure_when_due(&mut line, 20, Duration::ZERO);
        let stated = [(); 6].map(|()| {
            let day = line.due.since(Time(0)).as_secs() / 86_400;
            (day, measure_when_due(&mut line, 5, Duration::ZERO).0[0])
        });
        let (fast, slow) = (LineEvent::Speed(1_709), LineEvent::Speed(427));
        assert_eq!(stated, [(0, fast), (0, fast), (0, fast), (3, fast), (6, fast), (9, slow)]);
    }

    #[test]
    fn a_node_states_a_rounded_speed_and_relays_nine_tenths() {
        for (mbits, stated) in [(1, 1), (5, 427), (10, 854), (20, 1_709), (40, 3_418), (50, 3_418)] {
            let (events, sent) = measure(mbits, Duration::ZERO);
            let [LineEvent::Speed(speed), LineEvent::RelayRate(Some(rate))] = events[..] else { panic!("{events:?}") };
            assert_eq!((speed, (rate * 8 + 50_000) / 100_000), (stated, mbits * 9));
            assert!(sent as u64 <= mbits * 187_500, "more than 1.5 s of the line: {sent}");
        }
        assert_eq!(measure(1_000, Duration::ZERO).0, [LineEvent::Speed(6_836), LineEvent::RelayRate(None)]);
    }

    /// Relays between two neighbours whose echoes take these milliseconds. Each timer comes `late`. Returns the share of the line at the end.
    fn relay(line: &mut Line<u32>, delays: [u64; 2], late: Duration, rounds: usize) -> u64 {
        let mut percent = 0;
        for _ in 0..rounds {
            let now = line.watch.map_or(Time(1), |(_, sent)| sent + WATCH_EVERY + late);
            let out = run(line, now, |line, ctx| line.watch(ctx, vec![1, 2]));
            let [LineEvent::RelayRate(Some(rate))] = out.events[..] else { panic!("{:?}", out.events) };
            let echo = LineMessage::Echo(Echo { id: find_id(&out.sent).unwrap() });
            for (peer, delay) in (1..).zip(delays) {
                run(line, now + Duration::from_millis(delay), |line, ctx| line.on_message(ctx, peer, &echo));
            }
            percent = rate / 10_240;
        }
        percent
    }

    #[test]
    fn a_relay_yields_while_all_its_echoes_are_late() {
        let (line, punctual) = (&mut Line::new(Some(1_000)), Duration::ZERO);
        assert_eq!(relay(line, [30, 50], punctual, 4), RELAY_SHARE);
        assert_eq!(relay(line, [400, 60], punctual, 4), RELAY_SHARE, "one slow neighbour is not this line's fault");
        assert_eq!(relay(line, [230, 250], punctual, 5), LEAST_SHARE);
        assert_eq!(relay(line, [30, 50], punctual, 15), RELAY_SHARE);
    }

    /// Relays streams that want `demand` bytes a second over a line of so many Mbit/s. Returns the limit in each round, and the events.
    fn relay_under_load(line: &mut Line<u32>, mbits: u64, demand: u64, rounds: usize) -> (Vec<u64>, Vec<LineEvent>) {
        let (capacity, mut rates, mut events) = (mbits * 125_000, Vec::<u64>::new(), Vec::new());
        for _ in 0..rounds {
            let now = line.watch.map_or(Time(1), |(_, sent)| sent + WATCH_EVERY);
            let out = run(line, now, |line, ctx| line.watch(ctx, vec![1, 2]));
            let Some(LineEvent::RelayRate(Some(rate))) = out.events.last() else { panic!("{:?}", out.events) };
            // The last round's limit has made the queue that these echoes meet.
            let before = rates.last().copied().unwrap_or_default();
            if before > 0 && before < demand.min(capacity * 3 / 2) {
                line.record_held_back();
            }
            let queue = Duration::from_millis(if before.min(demand) > capacity { 50 } else { 0 });
            let echo = LineMessage::Echo(Echo { id: find_id(&out.sent).unwrap() });
            for peer in [1, 2] {
                run(line, now + ROUND_TRIP + queue, |line, ctx| line.on_message(ctx, peer, &echo));
            }
            rates.push(*rate);
            events.extend(out.events);
        }
        (rates, events)
    }

    fn start_on(mbits: u64) -> Line<u32> {
        let mut line = Line::new(None);
        measure_when_due(&mut line, mbits, Duration::ZERO);
        line
    }

    #[test]
    fn the_limit_follows_a_line_that_has_become_faster_within_seconds() {
        let mut line = start_on(1);
        let (rates, events) = relay_under_load(&mut line, 10, u64::MAX, 24);
        assert!((1_000_000..=1_250_000).contains(&line.speed().unwrap()), "{rates:?}");
        assert!(rates[10] > 600_000, "{rates:?}");
        assert!(line.has_grown() && events.contains(&LineEvent::Speed(854)));
    }

    #[test]
    fn a_line_that_was_measured_rightly_is_seldom_full() {
        let mut line = start_on(10);
        let (rates, _) = relay_under_load(&mut line, 10, u64::MAX, 600);
        let above = rates.iter().filter(|rate| **rate > 1_250_000).count();
        assert!(!line.has_grown() && (1..=20).contains(&above), "{above} rounds");
    }

    #[test]
    fn the_speed_grows_only_as_far_as_streams_have_shown_it_and_never_past_a_setting() {
        let mut line = start_on(1);
        relay_under_load(&mut line, 10, 400_000, 60);
        assert!((200_000..=400_000).contains(&line.speed().unwrap()), "{:?}", line.speed());
        let mut line = Line::new(Some(100));
        relay_under_load(&mut line, 10, u64::MAX, 60);
        line.forget_speed();
        assert_eq!(line.speed(), Some(102_400));
    }

    #[test]
    fn another_network_is_measured_again_also_if_it_is_slower() {
        let mut line = start_on(20);
        line.forget_speed();
        assert!(line.is_due(Time(0)));
        assert_eq!(measure_when_due(&mut line, 5, Duration::ZERO).0[0], LineEvent::Speed(427));
    }

    #[test]
    fn a_busy_processor_is_no_busy_line() {
        let (line, punctual, late) = (&mut Line::new(Some(1_000)), Duration::ZERO, Duration::from_millis(80));
        relay(line, [30, 50], punctual, 4);
        assert_eq!(relay(line, [230, 250], late, 20), RELAY_SHARE);
        assert_eq!(relay(line, [430, 450], late, 5), LEAST_SHARE, "the processor explains only a part of that");
        assert_eq!(relay(line, [30, 50], late, 15), RELAY_SHARE);
        assert_eq!(relay(line, [230, 250], punctual, 10), LEAST_SHARE, "the allowance ends with the load");
    }
}
