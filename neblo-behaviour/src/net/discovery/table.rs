//! The listed instances, and when to ask each.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use neblo_protocol::backoff::Backoff;

use super::Event;
use super::exchange::Instance;
use crate::net::Address;

/// Most listed instances. Further ones are ignored.
const MAX_INSTANCES: usize = 512;
/// Pauses before an instance is asked again. One that answers gets the longest. A newcomer asks all, so none has to wait that long.
const PAUSE: Backoff = Backoff { first: Duration::from_secs(30), longest: Duration::from_secs(1_800) };
/// Least time between two questions to one instance, because anybody can say that it has changed.
const LEAST_PAUSE: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct Entry {
    instance: Option<Instance>,
    /// While a question is under way, only news set this.
    due: Option<Instant>,
    asked: Option<Instant>,
    is_asking: bool,
    failures: u32,
}

#[derive(Debug, Default)]
pub(super) struct Table(BTreeMap<Address, Entry>);

impl Table {
    pub(super) fn add(&mut self, listener: Address, now: Instant) {
        if self.0.len() < MAX_INSTANCES {
            self.0
                .insert(listener, Entry { instance: None, due: Some(now), asked: None, is_asking: false, failures: 0 });
        }
    }

    pub(super) fn remove(&mut self, listener: &Address) -> Vec<Event> {
        list_changes(self.0.remove(listener).and_then(|entry| entry.instance).as_ref(), None)
    }

    pub(super) fn list(&self) -> impl Iterator<Item = &Instance> {
        self.0.values().filter_map(|entry| entry.instance.as_ref())
    }

    /// Asks these instances again soon. The function gets each listener, and its last answer.
    pub(super) fn refresh(&mut self, now: Instant, is_meant: impl Fn(&Address, Option<&Instance>) -> bool) {
        for (_, entry) in self.0.iter_mut().filter(|(listener, entry)| is_meant(listener, entry.instance.as_ref())) {
            entry.due = Some(entry.asked.map_or(now, |asked| now.max(asked + LEAST_PAUSE)));
        }
    }

    /// Returns the listener that is asked next, and when.
    pub(super) fn find_next(&self) -> Option<(Instant, Address)> {
        let idle = self.0.iter().filter(|(_, entry)| !entry.is_asking);
        idle.filter_map(|(listener, entry)| Some((entry.due?, listener))).min().map(|(at, it)| (at, it.clone()))
    }

    pub(super) fn record_question(&mut self, listener: &Address, now: Instant) {
        if let Some(entry) = self.0.get_mut(listener) {
            (entry.due, entry.asked, entry.is_asking) = (None, Some(now), true);
        }
    }

    pub(super) fn record_answer(&mut self, listener: &Address, answer: Option<Instance>, now: Instant) -> Vec<Event> {
        let Some(entry) = self.0.get_mut(listener) else { return Vec::new() };
        let pause = if answer.is_some() { PAUSE.longest } else { PAUSE.after(entry.failures) };
        entry.failures = if answer.is_some() { 0 } else { entry.failures.saturating_add(1) };
        (entry.due, entry.is_asking) = (entry.due.or(Some(now + pause)), false);
        let before = std::mem::replace(&mut entry.instance, answer);
        list_changes(before.as_ref(), entry.instance.as_ref())
    }
}

fn list_changes(before: Option<&Instance>, after: Option<&Instance>) -> Vec<Event> {
    let [before, after] = [before, after].map(|instance| instance.map(Instance::list_addresses).unwrap_or_default());
    let [gone, new] = [(&before, &after), (&after, &before)]
        .map(|(one, other)| Some(Vec::from_iter(one.iter().filter(|it| !other.contains(it)).cloned())));
    let [gone, new] = [gone, new].map(|addresses| addresses.filter(|addresses| !addresses.is_empty()));
    gone.map(Event::Expired).into_iter().chain(new.map(Event::Discovered)).collect()
}
