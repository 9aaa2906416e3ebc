//! Tracks for which addresses this node has all records, and from which members it must still fetch.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use neblo_protocol::address::OverlayAddr;

use super::span::Span;
use super::view::{Section, View};

/// Time for a member that has gone to say that it hands its records over.
const LEAVER_SPEAKS_WITHIN: Duration = Duration::from_secs(2);
/// Time after a leaver's last word until it counts as dead. It speaks three times as often.
pub(super) const LEAVER_SILENT_AFTER: Duration = Duration::from_secs(15);
const MAX_LEAVERS: usize = 64;
/// Time of failures after which this node waits for a member no more. One member could otherwise keep all from saying "not found".
const EXCUSED_AFTER: Duration = Duration::from_secs(30);

/// What waits for a fetch from a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Waiting {
    Nothing,
    /// The addresses that this node has gained.
    Gained,
    /// All its addresses, because a new member may bring any record.
    Everything,
}

/// A fetch that is due.
#[derive(Clone, Copy, Debug)]
struct Due {
    /// A fetch that began under an earlier number is not enough.
    number: u64,
    waiting: Waiting,
    /// Whether the member must know the same owners. It then stores nothing more without this node.
    needs_agreement: bool,
    failing_since: Option<Instant>,
}

/// How a fetch has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fetched {
    /// This node has all that the member had for it.
    All { agrees: bool },
    /// This node has no room for more.
    Full,
    /// The member has failed, and sent nothing new.
    Nothing,
    /// The fetch has failed, but another one may get further.
    Part,
}

#[derive(Debug, Default)]
pub(super) struct Coverage {
    pub(super) view: Arc<View>,
    /// The parts of the share that this node has received.
    settled: Vec<Span>,
    is_complete: bool,
    due: BTreeMap<OverlayAddr, Due>,
    last_number: u64,
    /// Members with records for which this node has had no room.
    overflowing: BTreeSet<OverlayAddr>,
    /// Former members that may still hand records over, each until a time.
    leavers: BTreeMap<OverlayAddr, Instant>,
}

impl Coverage {
    pub(super) fn set_view(&mut self, now: Instant, view: Arc<View>) {
        if view.own != self.view.own || !view.is_explored {
            *self = Self { last_number: self.last_number, ..Self::default() };
        }
        self.settle(now);
        let former = std::mem::replace(&mut self.view, view.clone());
        if view.own.is_none() {
            return;
        }
        let gained: Vec<_> = view.share.iter().filter(|section| !is_covered(section.span, &former.share)).collect();
        let is_gaining = !gained.is_empty();
        for member in view.list_others() {
            if !former.contains(member) {
                self.add(member, Waiting::Everything, is_gaining || !self.is_complete);
            } else if is_gaining && (!self.is_complete || gained.iter().any(|it| it.owners.contains(&member))) {
                self.add(member, Waiting::Gained, true);
            }
        }
        if is_gaining {
            self.is_complete = false;
            for member in former.list_others().filter(|member| !view.contains(*member)) {
                self.wait_for_leaver(member, now + LEAVER_SPEAKS_WITHIN);
            }
        }
        self.due.retain(|member, _| view.contains(*member));
        self.overflowing.retain(|member| view.contains(*member));
        let spans = view.share.iter().map(|section| section.span);
        self.settled = spans.flat_map(|span| self.settled.iter().filter_map(move |it| it.intersect(span))).collect();
    }

    fn add(&mut self, member: OverlayAddr, waiting: Waiting, needs_agreement: bool) {
        self.last_number += 1;
        let number = self.last_number;
        let due = self.due.entry(member).or_insert(Due { number, waiting, needs_agreement, failing_since: None });
        due.number = number;
        due.waiting = due.waiting.max(waiting);
        due.needs_agreement |= needs_agreement;
    }

    /// Makes a fetch from a member due, for which nothing waits.
    pub(super) fn repeat(&mut self, member: OverlayAddr) {
        if self.view.own.is_some_and(|own| own != member) && self.view.contains(member) {
            self.add(member, Waiting::Nothing, true);
        }
    }

    /// Lists the members from which a fetch is due.
    pub(super) fn list_due(&self) -> Vec<OverlayAddr> {
        self.due.keys().copied().collect()
    }

    /// Returns the number of a fetch that begins now, for [`finish`](Self::finish). Returns `None` if none is due.
    pub(super) fn find_number(&self, member: OverlayAddr) -> Option<u64> {
        self.due.get(&member).map(|due| due.number)
    }

    /// Records the end of a fetch. Returns whether another one is due.
    pub(super) fn finish(&mut self, now: Instant, member: OverlayAddr, number: u64, fetched: Fetched) -> bool {
        let Some(due) = self.due.get_mut(&member) else { return false };
        let is_done = match fetched {
            Fetched::All { agrees } => agrees || !due.needs_agreement,
            Fetched::Full => true,
            Fetched::Nothing | Fetched::Part => false,
        };
        if is_done || fetched == Fetched::Part {
            due.failing_since = None;
        } else if now.saturating_duration_since(*due.failing_since.get_or_insert(now)) >= EXCUSED_AFTER {
            due.waiting = Waiting::Nothing;
        }
        if is_done || matches!(fetched, Fetched::All { .. }) {
            due.waiting = due.waiting.min(Waiting::Gained);
        }
        if !is_done || due.number != number {
            return true;
        }
        self.due.remove(&member);
        if fetched == Fetched::Full {
            self.overflowing.insert(member);
        } else {
            self.overflowing.remove(&member);
        }
        false
    }

    /// Keeps the gained addresses unsettled until a time.
    pub(super) fn wait_for_leaver(&mut self, member: OverlayAddr, until: Instant) {
        if self.leavers.len() < MAX_LEAVERS || self.leavers.contains_key(&member) {
            let end = self.leavers.entry(member).or_insert(until);
            *end = until.max(*end);
        }
    }

    pub(super) fn forget_leaver(&mut self, member: OverlayAddr) {
        self.leavers.remove(&member);
    }

    pub(super) fn is_receiving(&self) -> bool {
        !self.view.is_explored || self.due.values().any(|due| due.waiting != Waiting::Nothing)
    }

    pub(super) fn is_full(&self) -> bool {
        !self.overflowing.is_empty()
    }

    fn settle(&mut self, now: Instant) {
        self.leavers.retain(|_, until| *until > now);
        if !self.is_complete && !self.is_receiving() && self.leavers.is_empty() {
            self.settled = self.view.share.iter().map(|section| section.span).collect();
            self.is_complete = true;
        }
    }

    /// Returns whether this node has all that the members have at an address.
    pub(super) fn is_settled(&mut self, now: Instant, address: OverlayAddr) -> bool {
        self.settle(now);
        !self.view.is_alone()
            && self.settled.iter().any(|span| span.contains(address))
            && self.due.values().all(|due| due.waiting != Waiting::Everything)
    }
}

/// Returns whether sorted sections have each address of a span.
fn is_covered(span: Span, sections: &[Section]) -> bool {
    let mut rest = Some(span);
    for section in sections {
        if let Some(span) = rest.filter(|span| section.span.contains(span.first)) {
            rest = span.after(section.span.last);
        }
    }
    rest.is_none()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::swarm::Clock;

    const AGREED: Fetched = Fetched::All { agrees: true };

    /// The node has the address 100, and keeps a single copy.
    fn set_others(coverage: &mut Coverage, now: Instant, others: &[u128]) {
        let others = others.iter().map(|member| OverlayAddr(*member)).collect();
        coverage.set_view(now, Arc::new(View::new(&others, Some(OverlayAddr(100)), 1)));
    }

    fn finish_all(coverage: &mut Coverage, now: Instant, fetched: Fetched) {
        for member in coverage.list_due() {
            coverage.finish(now, member, coverage.find_number(member).unwrap(), fetched);
        }
    }

    #[test]
    fn a_node_settles_once_it_has_fetched_from_all_who_know_it() {
        let (mut coverage, now, address) = (Coverage::default(), Clock::system().now(), OverlayAddr(90));
        set_others(&mut coverage, now, &[50, 200]);
        finish_all(&mut coverage, now, Fetched::All { agrees: false });
        finish_all(&mut coverage, now + 2 * EXCUSED_AFTER, Fetched::Part);
        assert!(!coverage.is_settled(now, address));
        finish_all(&mut coverage, now, AGREED);
        assert!(coverage.is_settled(now, address));
        set_others(&mut coverage, now, &[50, 200, 300]);
        assert!(!coverage.is_settled(now, address), "a new member may bring its disk");
        finish_all(&mut coverage, now, Fetched::Nothing);
        finish_all(&mut coverage, now + EXCUSED_AFTER, Fetched::Nothing);
        assert!(coverage.is_settled(now, address));
        set_others(&mut coverage, now, &[]);
        assert!(!coverage.is_settled(now + EXCUSED_AFTER, address), "it is alone");
    }

    #[test]
    fn only_the_gained_addresses_wait_for_a_leaver() {
        let (mut coverage, now) = (Coverage::default(), Clock::system().now());
        set_others(&mut coverage, now, &[20, 50]);
        finish_all(&mut coverage, now, AGREED);
        set_others(&mut coverage, now, &[20]);
        assert!(coverage.is_settled(now, OverlayAddr(90)) && !coverage.is_settled(now, OverlayAddr(40)));
        coverage.wait_for_leaver(OverlayAddr(50), now + LEAVER_SILENT_AFTER);
        assert!(!coverage.is_settled(now + LEAVER_SPEAKS_WITHIN, OverlayAddr(40)));
        coverage.forget_leaver(OverlayAddr(50));
        assert!(coverage.is_settled(now + LEAVER_SPEAKS_WITHIN, OverlayAddr(40)));
    }
}
