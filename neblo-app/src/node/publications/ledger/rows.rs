//! Decides whether a publication has a row now.
//!
//! Nothing may appear because its publisher has joined (design D31). So until its random time, a publication gets no new row, version, key,
//! lease or previews. A row that is still listed is taken over as it is. Deleted files are withdrawn at once.

use std::time::Duration;

use rand::RngExt;

use super::record::{FailedRow, Row, Wait};
use super::step::{Action, Job, Situation, Step};
use super::version::Version;
use crate::{
    node::context::comeback::Attendance,
    storage::store::{Publication, PublicationState},
};

/// Days before its expiry at which a row gets a new key.
const RENEWAL_DAYS: u32 = 7;
/// Pause after a row that got no offer. The cause lies in the saved publication, so it rarely goes away.
const ANNOUNCEMENT_PAUSE: Duration = Duration::from_secs(600);

impl Step<'_> {
    fn choose_row(&self) -> Option<Row> {
        let (record, Version { publication, choices, lessor, is_unreadable, .. }) =
            (&self.record, &self.record.version);
        let is_later = choices.is_later || lessor.as_ref().is_some_and(|lessor| lessor.later.is_some());
        // An offer would bring a lost row back as soon as the node has a path.
        let is_long_away = *self.at.attendance == Attendance::LongAway && record.wait.is_some();
        let row = match publication.state {
            _ if *is_unreadable || is_later || is_long_away => return None,
            PublicationState::Published if record.kept.is_none() => Row::Publication,
            // The notice would name the root of what is unlisted.
            PublicationState::SourceLost
                if record.gone.is_none() && record.source_problem.is_some() && !publication.metadata.is_unlisted() =>
            {
                Row::ChangeNotice
            }
            _ => return None,
        };
        let may_appear = record.is_checked
            && record.wait.is_none_or(|wait| wait.is_listed)
            && (row == Row::Publication || record.may_show_changes());
        (may_appear || record.row == Some(row)).then_some(row)
    }

    /// Brings the row in line with the record. No other place asks for an announcement.
    pub(super) fn update_row(&mut self) {
        let today = self.at.today();
        let wanted = self.choose_row();
        self.record.failed_row.take_if(|failed| Some(failed.row) != wanted || failed.retries_at <= self.at.now);
        if let Some(failed) = &self.record.failed_row {
            self.wake_at(failed.retries_at);
        }
        let row = wanted.filter(|_| self.record.failed_row.is_none());
        let is_new = row != self.record.row;
        if is_new {
            self.drop_row();
        }
        self.record.row = row;
        let Publication { secret_key, expiry_day, .. } = self.record.version.publication;
        let is_expiring = expiry_day <= today.saturating_add(RENEWAL_DAYS) && self.record.may_show_news();
        let new_day = (is_expiring && row == Some(Row::Publication)).then(|| Situation::choose_last_day(today));
        let is_key_dropped = self.record.new_key.take_if(|(_, day)| Some(*day) != new_day).is_some();
        if is_key_dropped {
            self.actions.push(Action::DropOffers { except: Some(secret_key) });
        }
        let (secret_key, expiry_day) = match (row, new_day) {
            (_, Some(_)) if self.record.new_key.is_some() => return,
            // The old offer stays meanwhile, so that searches always find one.
            (_, Some(day)) => *self.record.new_key.insert((self.rng.random(), day)),
            // The saved key belongs to the publication itself, which returns if the user reverts the change.
            (Some(Row::ChangeNotice), _) if is_new => (self.rng.random(), expiry_day),
            (Some(Row::Publication), _) if is_new => (secret_key, expiry_day),
            // The saved key may have no offer. The next event announces the row again if it may appear.
            _ if is_key_dropped => return self.drop_row(),
            _ => return,
        };
        let publication = Publication { secret_key, expiry_day, ..self.record.version.publication.clone() };
        self.actions.push(Action::Announce(Box::new(publication), self.record.version.lessor.clone().map(Box::new)));
    }

    pub(super) fn on_announcement_failed(&mut self, reason: String) {
        let retries_at = self.at.now + ANNOUNCEMENT_PAUSE;
        self.record.failed_row = self.record.row.map(|row| FailedRow { row, reason, retries_at });
        self.drop_row();
    }

    pub(super) fn finish_key_change(&mut self) {
        let Some((key, day)) = self.record.new_key.take() else { return };
        self.save_withdrawal();
        let publication = &mut self.record.version.publication;
        (publication.secret_key, publication.expiry_day) = (key, day);
        self.actions.push(Action::DropOffers { except: Some(key) });
    }

    pub(super) fn drop_row(&mut self) {
        self.record.new_key = None;
        self.actions.extend(self.record.row.take().map(|_| Action::DropOffers { except: None }));
    }

    pub(super) fn save_withdrawal(&mut self) {
        self.actions.push(Action::SaveWithdrawal(Box::new(self.record.version.publication.clone())));
    }

    /// Withdraws the rows of a publication, also those of an earlier run, and gives it another key.
    pub(super) fn retire_row(&mut self) {
        if self.record.version.publication.state == PublicationState::Published {
            self.save_withdrawal();
            self.drop_row();
            self.record.version.publication.secret_key = self.rng.random();
        }
    }

    pub(super) fn begin_wait(&mut self) {
        self.record.wait = Some(Wait { was_kept: self.record.kept.is_some(), ..Wait::default() });
    }

    pub(super) fn on_joined(&mut self, is_listed: bool) {
        let Some(wait) = &mut self.record.wait else { return };
        (wait.has_joined, wait.is_listed) = (true, wait.is_listed || is_listed);
        if is_listed {
            self.check_before_showing();
        }
    }

    pub(super) fn end_wait_if_due(&mut self) {
        let Some(wait) = self.record.wait.filter(|wait| wait.has_joined) else { return };
        let publication @ Publication { metadata, .. } = &self.record.version.publication;
        // Previews have the time of their folder.
        let subject = metadata.find_previewed().unwrap_or(metadata.root);
        // A publication that keepers serve or hold has no row to lose. Its visits and deposits wait like all news.
        let needs_row = !wait.was_kept && self.record.kept.is_none() && !self.record.version.choices.is_later;
        let is_lost_row = needs_row && !wait.is_listed && wait.is_unchanged == Some(true);
        let is_trusting = self.at.has_consent(publication) || self.at.allows_weak;
        let time = self.at.attendance.choose_time(&subject, is_lost_row, is_trusting);
        if time.is_some_and(|time| self.is_due(time)) {
            self.end_wait();
        }
    }

    pub(super) fn withdraw_consent(&mut self) {
        let Version { publication, lessor, .. } = &mut self.record.version;
        publication.allow_weak = false;
        lessor.iter_mut().flat_map(|lessor| &mut lessor.later).for_each(|later| later.allow_weak = false);
        self.record.is_among_few = self.at.is_among_few;
        if self.record.new_key.take().is_some() {
            self.actions.push(Action::DropOffers { except: Some(self.record.version.publication.secret_key) });
        }
    }

    pub(super) fn on_follow_chosen(&mut self, follow: bool) {
        let choices = self.change_choices();
        (choices.follow, choices.declined) = (choices.follow || follow, !follow);
        if follow {
            self.end_wait();
        }
    }

    fn end_wait(&mut self) {
        self.record.wait = None;
        self.renew_ended_lease();
        self.check_before_showing();
    }

    /// Renews a lease that keepers would ignore, before its row appears.
    pub(super) fn renew_ended_lease(&mut self) {
        if self.record.row.is_none() && self.record.kept.is_none() && self.record.may_show_news() {
            self.record.version.lessor.iter_mut().for_each(|lessor| lessor.renew_if_ended(self.at.today(), self.rng));
        }
    }

    pub(super) fn check_before_showing(&mut self) {
        (self.record.is_checked, self.record.edition) = (false, self.rng.random());
        self.actions.push(Action::Start(Job::Check));
    }
}
