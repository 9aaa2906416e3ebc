//! Finds what may excuse a loss or a failure. Each cause reaches only some connections, and only for some time.
//!
//! | cause | reaches |
//! |---|---|
//! | a node dies or leaves | its own connections, from then on |
//! | a short stall or dropout | the paths of all connections, while it lasts |
//! | any other accident, or a departure | the paths of all connections, until the circle has recovered. Bytes arrive late, but none is lost |
//! | an end closes, and such an outage then lasts for 30 s | that connection, from then on |
//! | fewer than four members remain | all connections, from then on |

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::ops::Range;
use std::time::Duration;

use super::history::{Action, Action::*, Call, History, Outcome, Side};

/// The contract's time without progress after which `close` gives up.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Time after an accident in which the circle chooses a leader, and connections find new paths.
const RECOVERY: Duration = Duration::from_secs(40);
/// A stall or dropout that is shorter cuts no path.
const SHORT_ACCIDENT: Duration = Duration::from_millis(1_500);
/// Time in which accepted bytes arrive if nothing happens. The slowest relays need it for the bytes on their way.
pub(super) const DELIVERY: Duration = Duration::from_secs(20);
/// A path needs so many members.
const ENOUGH_MEMBERS: usize = 4;

const CLOSINGS: [Action; 4] = [CloseConnection, DropConnection, Shutdown, Leave];

pub(super) struct Causes<'a> {
    history: &'a History,
    /// The calls that concern a whole connection or node.
    endings: Vec<&'a Call>,
}

impl<'a> Causes<'a> {
    pub(super) fn new(history: &'a History) -> Self {
        Self { history, endings: history.calls.iter().filter(|call| call.action >= RefuseStreams).collect() }
    }

    /// Lists the calls with one of these actions that concern a side. A node ends for all its connections.
    pub(super) fn list_endings(&self, side: Side, actions: &[Action]) -> impl Iterator<Item = &'a Call> {
        let concerns = move |call: &Call| {
            call.side == side || call.side.member == side.member && matches!(call.action, Shutdown | Leave)
        };
        self.endings.iter().copied().filter(move |call| actions.contains(&call.action) && concerns(call))
    }

    /// Returns when the node of a side has died.
    pub(super) fn find_death(&self, side: Side) -> Option<Duration> {
        let accidents = self.history.accidents.iter();
        accidents
            .filter(|accident| accident.is_fatal && accident.member == side.member)
            .map(|death| death.time.start)
            .min()
    }

    /// Returns when a side has first made one of these calls, or has died.
    pub(super) fn find_first(&self, side: Side, actions: &[Action]) -> Option<Duration> {
        self.list_endings(side, actions).map(|call| call.time.start).chain(self.find_death(side)).min()
    }

    /// Lists the departures of the nodes that are no end of this connection.
    fn list_departures(&self, side: Side) -> impl Iterator<Item = &'a Call> {
        let is_other = move |call: &Call| ![side.member, side.opposite].contains(&call.side.member);
        self.endings.iter().copied().filter(move |call| matches!(call.action, Shutdown | Leave) && is_other(call))
    }

    /// Lists the times in which the path of a connection may be cut. They are sorted, and do not overlap.
    fn list_outages(&self, side: Side) -> Vec<Range<Duration>> {
        let with_recovery = |time: &Range<Duration>| time.start..time.end.saturating_add(RECOVERY);
        let accidents = self.history.accidents.iter().map(|accident| {
            let is_short = !accident.is_fatal && accident.time.end - accident.time.start < SHORT_ACCIDENT;
            if is_short { accident.time.clone() } else { with_recovery(&accident.time) }
        });
        let mut causes =
            Vec::from_iter(accidents.chain(self.list_departures(side).map(|call| with_recovery(&call.time))));
        causes.sort_by_key(|time| time.start);
        let mut outages = Vec::<Range<Duration>>::new();
        for time in causes {
            match outages.last_mut().filter(|last| last.end >= time.start) {
                Some(last) => last.end = last.end.max(time.end),
                None => outages.push(time),
            }
        }
        outages
    }

    /// Returns when a connection has first had this much calm in one piece, counted from a moment.
    pub(super) fn find_calm_end(&self, side: Side, from: Duration, calm: Duration) -> Duration {
        let postpone = |start: Duration, outage: Range<Duration>| {
            if outage.start < start.saturating_add(calm) { start.max(outage.end) } else { start }
        };
        self.list_outages(side).into_iter().fold(from, postpone).saturating_add(calm)
    }

    /// Returns the start of an outage that lets a side give up closing. It must last for 30 s while the connection closes.
    ///
    /// The result of a call only narrows that. A call that fails sooner has no excuse.
    fn find_giving_up(&self, side: Side) -> Option<Duration> {
        let outages = self.list_outages(side);
        let closes_from = [side, side.flip()].into_iter().filter_map(|end| self.find_first(end, &CLOSINGS)).min()?;
        let find_long = |until: Duration| {
            let is_long =
                |outage: &&Range<Duration>| outage.start.max(closes_from) + CLOSE_TIMEOUT <= outage.end.min(until);
            Some(outages.iter().find(is_long)?.start)
        };
        let find_cut = |time: Duration| {
            let is_cut =
                |outage: &&Range<Duration>| outage.start + CLOSE_TIMEOUT <= time && time + RECOVERY / 2 < outage.end;
            Some(outages.iter().find(is_cut)?.start)
        };
        let find_in = |call: &Call| match call.outcome {
            // `shutdown` waits only for its own bytes. The other end's stay behind if the node stops during a long cut.
            Outcome::Ok if call.action == Shutdown => find_cut(call.time.end).or(find_long(call.time.end)),
            Outcome::Ok | Outcome::Failed(ErrorKind::ConnectionRefused) => None,
            // A cancelled call still closes.
            Outcome::Cancelled => find_long(self.find_calm_end(side, call.time.start, DELIVERY)),
            Outcome::Failed(_) | Outcome::Waiting => find_long(call.time.end),
        };
        self.list_endings(side, &[CloseConnection, Shutdown]).filter_map(find_in).min()
    }

    /// Returns when so many members have left that a connection finds no path.
    fn find_shortage(&self, side: Side) -> Option<Duration> {
        let mut gone = BTreeSet::new();
        let last = self.list_departures(side).find(|call| {
            gone.insert(call.side.member);
            self.history.setting.members - gone.len() < ENOUGH_MEMBERS
        });
        Some(last?.time.start)
    }

    /// Returns from when on a connection may be broken.
    pub(super) fn find_break(&self, side: Side) -> Option<Duration> {
        let of_ends =
            [side, side.flip()].into_iter().flat_map(|end| [self.find_first(end, &[Leave]), self.find_giving_up(end)]);
        of_ends.chain([self.find_shortage(side)]).flatten().min()
    }

    /// Returns from when on a connection may be broken or closing.
    pub(super) fn find_end(&self, side: Side) -> Option<Duration> {
        let of_ends = [side, side.flip()].map(|end| self.find_first(end, &CLOSINGS));
        of_ends.into_iter().chain([self.find_break(side)]).flatten().min()
    }

    /// Returns from when on the other end may refuse the streams of a side. Some fatal accidents are a leave.
    pub(super) fn find_refusal(&self, side: Side) -> Option<Duration> {
        self.find_first(side.flip(), &[RefuseStreams, CloseConnection, DropConnection, Shutdown, Leave])
    }
}
