//! Hides when publications, downloads and exposed ports come back (design D31).
//!
//! Every member sees who joins. So a row that appears at that moment names its owner.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use neblo_behaviour::State;
use neblo_behaviour::internal::HandleExt;
use neblo_protocol::client::AnonymitySet;
use rand::RngExt;

use super::{Context, session::Session};
use crate::{formats::units::describe_moment, storage::store::Store};

/// They wait for the node to join, but no longer than this.
const JOINS_WITHIN: Duration = Duration::from_secs(10);
/// A session ends after this time alone, and with each sleep. A change of leader hides all members for a shorter time.
const AWAY_AFTER: Duration = Duration::from_secs(20);
/// Interval at which a node without news looks at the calendar.
const DATE_CHECK_INTERVAL: Duration = Duration::from_secs(3_600);
/// Days for which a leader lists a row at least after its publisher has left.
const ROWS_OUTLAST_DAYS: u32 = 7;
/// After this time away, a leader has probably dropped the rows. It does so after 7 to 14 days.
const ROWS_LOST_AFTER: Duration = Duration::from_secs(10 * 86_400);
/// Database setting with the last day on which the node has met its circle.
const LAST_SESSION_DAY: &str = "last session day";

/// Whether a node is with its circle.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::node) enum Attendance {
    #[default]
    Away,
    /// It has run, or slept, for so long without the others that they no longer list its rows.
    LongAway,
    Removed,
    Here(Session),
}

impl Attendance {
    pub(in crate::node) fn session(&self) -> Option<&Session> {
        if let Self::Here(session) = self { Some(session) } else { None }
    }

    /// Returns when the session began, which also identifies it.
    pub(in crate::node) fn find_start(&self) -> Option<Instant> {
        self.session().map(Session::joined_at)
    }

    /// Returns when something that has waited since this session began may appear, as far as that is known now.
    ///
    /// `subject` fixes its random time. `is_lost_row` says that it is only a row that the circle has lost, and nothing new.
    pub(in crate::node) fn choose_time(
        &self,
        subject: &[u8; 32],
        is_lost_row: bool,
        is_trusting: bool,
    ) -> Option<Instant> {
        let session = self.session()?;
        // Among so few, the user has agreed that the others can tell.
        let is_free = is_trusting && (2..AnonymitySet::LEAST).contains(&session.count_members());
        Some(if is_free { session.joined_at() } else { session.choose_time(subject, is_lost_row) })
    }
}

impl Context {
    /// Waits after the node's start. Its leader sees who joins, and must not see at once what they offer and fetch.
    pub(in crate::node) async fn wait_after_start(&self) {
        let _waiting = self.start_waits.subscribe();
        let handle = self.handle().clone().with_weak_anonymity(true).with_deadline(JOINS_WITHIN);
        if let Err(failure) = handle.ready().await {
            tracing::debug!(target: "neblo", %failure, "not ready yet");
        }
        // This delay protects anonymity.
        let longest = Duration::from_secs(self.config().paths.return_within);
        self.clock().sleep(self.rng().random_range(Duration::ZERO..=longest)).await;
    }

    /// Explains that wait while it lasts, if the user has made it longer than joining takes.
    pub(in crate::node) fn explain_start_wait(&self) -> Option<String> {
        let seconds = self.config().paths.return_within;
        (self.start_waits.receiver_count() > 0 && seconds > JOINS_WITHIN.as_secs()).then(|| {
            format!("files, downloads and services wait for up to {seconds} s after joining, which hides your restart (paths.return_within)")
        })
    }

    /// Says when [`wait_for_return`](Self::wait_for_return) ends at the latest.
    pub(in crate::node) fn describe_return(&self, key: &[u8; 32], allow_weak: bool) -> String {
        let is_trusting = self.has_command_consent(allow_weak) || self.allows_weak() == Some(true);
        let time = self.attendance.borrow().choose_time(key, true, is_trusting);
        let seconds = self.config().paths.return_within;
        match time {
            _ if !self.delays_returns() => format!("within {seconds} s after joining"),
            None => "within two hours after your node has met the others".to_owned(),
            Some(time) => {
                let left = time.saturating_duration_since(self.clock().now()).as_secs().max(seconds);
                // The text has only whole minutes.
                format!(
                    "before {}",
                    describe_moment(self.clock().unix_seconds().saturating_add(left).saturating_add(60))
                )
            }
        }
    }

    /// Returns whether rows wait for a random time before they come back. In an open network, they come and go with their node anyway.
    pub(in crate::node) fn delays_returns(&self) -> bool {
        self.config().paths.return_within > 0 && self.is_in_circle()
    }

    /// Returns whether the node is in a circle, but reaches none of its members.
    pub(in crate::node) fn is_cut_off(&self) -> bool {
        self.is_in_circle() && self.attendance.borrow().session().is_none_or(|session| session.count_members() < 2)
    }

    pub(in crate::node) fn is_long_away(&self) -> bool {
        *self.attendance.borrow() == Attendance::LongAway
    }

    /// Lists the keys of all rows, once the catalogue has loaded. A listed row can be taken over at once, because nobody sees that.
    pub(in crate::node) async fn list_row_keys(&self) -> BTreeSet<[u8; 32]> {
        self.catalogue.wait_until_loaded(self.clock().now() + JOINS_WITHIN).await;
        self.catalogue.wait_until_calm().await;
        self.handle().follow_rows().list().into_iter().map(|hit| hit.key).collect()
    }

    /// Waits after a start until the row with this key may come back.
    pub(in crate::node) async fn wait_for_return(&self, key: [u8; 32], allow_weak: bool) {
        self.wait_after_start().await;
        if !self.delays_returns() {
            return;
        }
        let _is_stopping = self.attendance.subscribe().wait_for(|now| now.session().is_some()).await.is_err();
        if self.list_row_keys().await.contains(&key) {
            return;
        }
        let mut attendance = self.attendance.subscribe();
        let mut consent = self.consents.subscribe();
        loop {
            let is_trusting = self.has_command_consent(allow_weak) || self.allows_weak() == Some(true);
            let time = attendance.borrow_and_update().choose_time(&key, true, is_trusting);
            tokio::select! {
                biased;
                // This delay protects anonymity.
                () = self.clock().sleep_until(time.unwrap_or(self.clock().now())), if time.is_some() => return,
                _ = attendance.changed() => {}
                _ = consent.changed() => {}
            }
        }
    }

    /// Follows the members of the circle until the node stops.
    pub(in crate::node) async fn keep_attendance(self: Arc<Self>) {
        let clock = self.clock();
        if !self.is_in_circle() {
            return;
        }
        let mut last_day = self.read_last_session_day().await;
        let mut watcher = self.watcher.clone();
        let mut was_with_others = false;
        // It includes the sleeps, during which the clock of the timers stands still.
        let mut alone_for = Duration::ZERO;
        let (mut looked_at, mut time_asleep) = (clock.now(), Duration::ZERO);
        loop {
            let snapshot = watcher.get();
            let slept = snapshot.time_asleep.saturating_sub(std::mem::replace(&mut time_asleep, snapshot.time_asleep));
            let awake = clock.now().saturating_duration_since(std::mem::replace(&mut looked_at, clock.now()));
            alone_for = slept.saturating_add(if was_with_others { Duration::ZERO } else { alone_for + awake });
            was_with_others = snapshot.members.len() > 1;
            let session = self.attendance.borrow().session().filter(|_| slept.is_zero()).cloned();
            let now = if self.is_removed(snapshot.state).await {
                Attendance::Removed
            } else if was_with_others {
                let was_here_lately = last_day.is_none_or(|day| self.today() < day.saturating_add(ROWS_OUTLAST_DAYS));
                let mut session =
                    session.unwrap_or_else(|| Session::begin(self.rng().random(), looked_at, was_here_lately));
                session.update_members(snapshot.members.iter().map(|member| member.to_bytes()).collect(), looked_at);
                Attendance::Here(session)
            } else if alone_for >= ROWS_LOST_AFTER {
                Attendance::LongAway
            } else {
                let session = session.filter(|_| alone_for < AWAY_AFTER);
                session.map_or(Attendance::Away, |session| Attendance::Here(session.without_members()))
            };
            let is_here = now.session().is_some();
            self.attendance.send_if_modified(|before| std::mem::replace(before, now.clone()) != now);
            let today = self.today();
            if is_here && was_with_others && last_day.replace(today) != Some(today) {
                let save = move |store: &Store| store.set_setting(LAST_SESSION_DAY, &today.to_string());
                if let Err(error) = self.store().run(save).await {
                    tracing::debug!(target: "neblo", %error, "cannot save the day of the last session");
                }
            }
            let is_session_ending = is_here && !was_with_others;
            let patience = if is_session_ending { AWAY_AFTER.saturating_sub(alone_for) } else { DATE_CHECK_INTERVAL };
            if let Ok(Err(_)) = clock.timeout(patience, watcher.changed()).await {
                return;
            }
        }
    }

    /// A day that cannot be read counts as long ago, which makes rows wait longer.
    async fn read_last_session_day(&self) -> Option<u32> {
        match self.store().run(|store| store.setting(LAST_SESSION_DAY)).await {
            Ok(saved) => saved.map(|day| day.parse().unwrap_or(0)),
            Err(error) => {
                tracing::debug!(target: "neblo", %error, "cannot read the day of the last session");
                Some(0)
            }
        }
    }

    /// A latecomer keeps its copies, because a member may still vouch for it.
    async fn is_removed(&self, state: State) -> bool {
        match state {
            State::Removed => true,
            State::CodeRefused => {
                self.net.host().describe_circle().await.is_ok_and(|circle| circle.is_removed && !circle.is_latecomer)
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{config::Config, node::tests::start_node_with};

    #[test]
    fn each_wait_after_a_start_ends_at_a_time_of_its_own() {
        const LONGEST: Duration = Duration::from_secs(60);
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let mut config = Config::default();
            config.paths.return_within = LONGEST.as_secs();
            let node = start_node_with(&net, dir.path(), config).await;
            let began = net.elapsed();
            let measure = async |_| {
                node.service().node.wait_after_start().await;
                net.elapsed() - began
            };
            let waits = BTreeSet::from_iter(futures::future::join_all((0..100).map(measure)).await);
            let shortest = *waits.first().unwrap();
            let longest = *waits.last().unwrap();
            // Chance puts them all into one half of the time in one of 10^28 runs.
            assert!(longest - shortest > LONGEST / 2, "{shortest:?} to {longest:?}");
            assert!(longest <= JOINS_WITHIN + LONGEST + Duration::from_secs(1), "{longest:?}");
        });
    }
}
