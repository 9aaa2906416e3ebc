//! Publishing: announces each publication until a leader has stored it, and renews it before it expires.
//!
//! ```text
//!            a leader stores it
//! Announcing ──────────────────▶ Renewing ◀───▶ Replacing
//!      ▲                            │
//!      └───── a leader lacks it ────┘
//! ```
//!
//! Announcements and renewals are *publish requests*. One request renews many publications. After a change of path or leader, the
//! publisher renews all of them. It announces the missing ones again (paths paper §3.1: "re-publishes all its contents").

use std::ops::Range;
use std::time::Duration;

use rand::Rng;

use super::publications::{PATHS, PathState, Publication, REPEAT_AFTER, Secret, Stage};
use super::{AnonymitySet, Client, ClientCtx, ClientEvent, ClientTimer};
use crate::codec::{Blob, List};
use crate::context::{Peer, Time, below, random_bytes};
use crate::hashing::{finish, hasher};
use crate::interface::{
    Announcement, Answer, Failure, Limit, PublicationId, Purpose, ShelfRow, Token, day_at, publication_id,
};
use crate::leader_rpc::{Announce, LeaderRequest, MAX_RENEWED, Renew, prove_ownership};

/// Most publications of one peer.
const MAX_OWN_PUBLICATIONS: usize = 100_000;
/// Most commands that wait for one publication.
const MAX_WAITING_COMMANDS: usize = 16;
/// Least and most milliseconds from a repair to the next renewal. The time is random, so it does not show the owner's distance.
const RENEWED_AFTER_REPAIR: Range<usize> = 5_000..20_000;
/// Announcements sent at once. The rest follow at the next check.
const ANNOUNCEMENTS_AT_ONCE: usize = 64;
/// Most unanswered publish requests on a path. The rest follow as the leader answers.
///
/// Tuned by hand: most take 1 KiB, so a slow home connection sends them in two seconds. More would delay everything else.
const MAX_UNANSWERED: usize = 256;
/// How long the leader's answer counts. Tuned by hand: it may come after the publisher has repeated the request.
const ANSWERED_WITHIN: Duration = Duration::from_secs(60);
/// Shortest time between checks for due announcements.
const SHORTEST_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Longest time between checks for due announcements.
const LONGEST_CHECK_INTERVAL: Duration = Duration::from_secs(600);
/// Renewals sent at once.
const RENEWALS_AT_ONCE: usize = 8;
/// Time after a path change until the publisher renews everything again.
///
/// The leader sends streams over the path that it heard from last. The old path stays open for 10 s, and its last messages arrive
/// before this time.
pub(super) const PATH_SETTLES_WITHIN: Duration = Duration::from_secs(8);

/// An unanswered announcement, or an unanswered renewal of several publications.
#[derive(Debug)]
pub(super) struct PublishRequest {
    /// The purpose of the path.
    pub(super) purpose: Purpose,
    registrations: Vec<[u8; 16]>,
    at: Time,
}

pub(super) fn draw_renewal_after_repair(rng: &mut dyn Rng) -> Duration {
    let milliseconds = RENEWED_AFTER_REPAIR.start + below(rng, RENEWED_AFTER_REPAIR.len());
    Duration::from_millis(milliseconds as u64)
}

impl<P: Peer> Client<P> {
    /// Updates the leader that holds the publications. Its predecessor keeps their registrations.
    ///
    /// In a circle, registrations stay. A new one would show when its publisher is online.
    pub fn set_leader(&mut self, now: Time, leader: P) {
        if self.leader.replace(leader).is_some_and(|former| former != leader) {
            // Later changes do not count. Otherwise, the first leader could use the registration for as long as leaders change.
            self.publications
                .change_all(|publication| publication.exposed_since = publication.exposed_since.or(Some(now)));
            for publication in self.paused.values_mut() {
                publication.exposed_since.get_or_insert(now);
            }
        }
    }

    /// Returns the number of publications, and of those that a leader holds.
    pub fn publications(&self) -> (usize, usize) {
        (self.publications.len() + self.paused.len(), self.publications.stored())
    }

    /// Lets the own publications among these rows of the catalogue share their payloads with them.
    pub(crate) fn share_payloads(&mut self, rows: &[ShelfRow]) {
        rows.iter().for_each(|row| self.publications.share_payload(row));
    }

    /// Publishes an announcement.
    pub fn announce(
        &mut self,
        ctx: &mut ClientCtx<'_, P>,
        anonymity_set: AnonymitySet,
        token: Token,
        allow_weak: bool,
        announcement: Announcement,
    ) -> Result<(), Failure> {
        let may_send = anonymity_set.check(allow_weak)?;
        announcement.check(ctx.unix)?;
        let key = ctx.keys.public(&announcement.secret);
        let id = publication_id(&key, announcement.expiry_day, &announcement.payload);
        self.resume(ctx, id, may_send);
        if let Some(publication) = self.publications.get(id) {
            if publication.is_stored() {
                ctx.emit(ClientEvent::Answer(token, Answer::Announced(id)));
                return Ok(());
            }
            if publication.tokens.len() >= MAX_WAITING_COMMANDS {
                return Err(Limit::Calls { what: "announcements of one publication", max: MAX_WAITING_COMMANDS }.into());
            }
            self.publications.change(id, |publication| {
                publication.tokens.push(token);
                publication.may_send |= may_send;
            });
            self.announce_due(ctx);
            return Ok(());
        }
        if self.publications.len() + self.paused.len() >= MAX_OWN_PUBLICATIONS {
            return Err(Limit::Held { what: "publications", max: MAX_OWN_PUBLICATIONS }.into());
        }
        let registration = match ctx.paths.people().is_circle() {
            // After a restart, the publication takes the row that has waited for it.
            true => finish(
                hasher!("neblo 1 registration").update(&announcement.secret).update(&id.0).update(&ctx.keys.identity()),
            ),
            false => random_bytes(ctx.rng),
        };
        self.withdrawals.cancel(registration);
        if self.removals.cancel(id, registration) {
            ctx.emit(ClientEvent::WithdrawalsEnded);
        }
        let publication = Publication {
            secret: Secret(announcement.secret),
            payload: Blob::new(announcement.payload).unwrap_or_default(),
            expiry_day: announcement.expiry_day,
            key,
            registration,
            stage: Stage::Announcing,
            exposed_since: None,
            tokens: vec![token],
            may_send,
            sent_at: None,
            paths: [PathState { due: Time(0), unanswered: false, stored: false }; 2],
        };
        self.publications.insert(id, Box::new(publication));
        self.visibility.open_path(ctx, Purpose::Publishing);
        self.announce_due(ctx);
        Ok(())
    }

    /// Withdraws a publication. The client repeats that until a leader confirms it.
    pub fn withdraw(&mut self, ctx: &mut ClientCtx<'_, P>, id: PublicationId) {
        let Some(publication) = self.publications.remove(id).or_else(|| self.paused.remove(&id)) else { return };
        // In a circle, a row of an earlier run may wait under the same registration.
        if publication.sent_at.is_none() && !ctx.paths.people().is_circle() {
            self.removals.finish_unless_pending(id);
        } else {
            self.removals.begin(id, publication.registrations(), publication.sent_at);
            publication.registrations().for_each(|registration| self.withdrawals.add(registration));
            self.send_withdrawals(ctx);
            self.schedule_check(ctx);
        }
        for token in publication.tokens {
            ctx.emit(ClientEvent::Answer(token, Answer::Failed(Failure::Gone)));
        }
    }

    /// Stops serving a publication as if this peer had gone. In a circle, it tells no leader.
    pub(crate) fn abandon(&mut self, ctx: &mut ClientCtx<'_, P>, id: PublicationId) {
        if !ctx.paths.people().is_circle() {
            // There, a row goes with its publisher anyway.
            self.withdraw(ctx, id);
            return self.removals.set_owed(id, false);
        }
        self.paused.remove(&id);
        self.take_silently(ctx, id, &Failure::Gone);
    }

    /// Sets a publication aside, and tells no leader. To others, its publisher seems to have gone.
    pub(crate) fn pause(&mut self, ctx: &mut ClientCtx<'_, P>, id: PublicationId, members: usize) {
        if let Some(publication) = self.take_silently(ctx, id, &Failure::TooWeak { members }) {
            self.paused.insert(id, publication);
        }
    }

    /// Serves a paused publication again, and asks the leader whether it still has it.
    pub(crate) fn resume(&mut self, ctx: &mut ClientCtx<'_, P>, id: PublicationId, may_send: bool) {
        let Some(mut publication) = self.paused.remove(&id) else { return };
        publication.may_send = may_send;
        PATHS.into_iter().for_each(|purpose| publication.forget_leader(purpose));
        self.publications.insert(id, publication);
        self.visibility.open_path(ctx, Purpose::Publishing);
        // One renewal then names all that resume together.
        self.schedule_check(ctx);
    }

    /// Removes a publication without a word to its leader. The commands that wait for it fail.
    fn take_silently(
        &mut self,
        ctx: &mut ClientCtx<'_, P>,
        id: PublicationId,
        why: &Failure,
    ) -> Option<Box<Publication>> {
        let mut publication = self.publications.remove(id)?;
        // The answer to one of these would cause a withdrawal.
        for request in self.unanswered.values_mut() {
            request.registrations.retain(|registration| publication.registrations().all(|own| own != *registration));
        }
        for token in std::mem::take(&mut publication.tokens) {
            ctx.emit(ClientEvent::Answer(token, Answer::Failed(why.clone())));
        }
        Some(publication)
    }

    /// Cancels a command that waits for an announcement.
    ///
    /// The application then counts the publication as not announced. So the client withdraws it, unless a leader already holds it
    /// or another command waits.
    pub(super) fn cancel_announcement(&mut self, ctx: &mut ClientCtx<'_, P>, token: Token) {
        let Some(id) = self.publications.find_awaited(token) else { return };
        let is_unwanted = self.publications.change(id, |publication| {
            publication.tokens.retain(|waiting| *waiting != token);
            publication.tokens.is_empty() && publication.stage == Stage::Announcing
        });
        if is_unwanted == Some(true) {
            self.withdraw(ctx, id);
        }
    }

    /// Announces everything over a path that has become ready.
    pub(super) fn announce_all(&mut self, ctx: &mut ClientCtx<'_, P>, purpose: Purpose) {
        self.resume_withdrawals(ctx, purpose);
        if purpose == Purpose::Publishing && !self.publications.is_empty() {
            // The path from joining carries no publication. This opens another one.
            self.visibility.open_path(ctx, purpose);
        }
        self.publications.change_all(|publication| {
            if let Some(path) = publication.path_mut(purpose) {
                (path.due, path.unanswered) = (Time(0), false);
            }
        });
        self.announce_due(ctx);
    }

    /// Runs the check for due announcements, unless it has already run.
    pub(super) fn run_check(&mut self, ctx: &mut ClientCtx<'_, P>) {
        if self.next_check.take_if(|at| *at <= ctx.now).is_some() {
            self.announce_due(ctx);
        }
    }

    /// Announces and renews what is due, and schedules the next check.
    pub(super) fn announce_due(&mut self, ctx: &mut ClientCtx<'_, P>) {
        let today = day_at(ctx.unix);
        // After a jump, the date may be wrong, and nobody would announce them again. The leader declines them until the next midnight.
        if std::mem::replace(&mut self.last_day, today).checked_add(1) == Some(today) {
            for id in self.publications.list_expired(today) {
                // Leaders drop these rows by themselves.
                self.publications.remove(id);
                self.removals.finish(id);
            }
        }
        while self.unanswered.first_key_value().is_some_and(|(_, sent)| sent.at + ANSWERED_WITHIN <= ctx.now) {
            self.unanswered.pop_first();
        }
        self.send_withdrawals(ctx);
        for purpose in self.publications.purposes() {
            let was_renewal_unanswered = self.renew_due(ctx, *purpose);
            let was_announcement_unanswered = self.announce_new(ctx, *purpose);
            if was_renewal_unanswered || was_announcement_unanswered {
                self.count_miss(ctx, *purpose, REPEAT_AFTER);
            }
        }
        self.schedule_check(ctx);
    }

    /// Counts the requests that may go over this path before the leader answers earlier ones.
    fn count_room(&self, now: Time, purpose: Purpose) -> usize {
        let recent = self.unanswered.values().rev().take_while(|sent| sent.at + REPEAT_AFTER > now);
        MAX_UNANSWERED.saturating_sub(recent.filter(|sent| sent.purpose == purpose).count())
    }

    /// Announces the publications that no leader has stored, over the path for this purpose.
    ///
    /// Returns whether an earlier announcement on this path was unanswered.
    fn announce_new(&mut self, ctx: &mut ClientCtx<'_, P>, purpose: Purpose) -> bool {
        let now = ctx.now;
        let room = self.count_room(now, purpose).min(ANNOUNCEMENTS_AT_ONCE);
        let due = self.publications.due(purpose, false).take_while(|due| due.at <= now).map(|due| due.id);
        let due: Vec<_> = due.take(room).collect();
        let (mut unanswered, keys, leader_key) = (false, ctx.keys, self.visibility.leader_key(ctx, purpose));
        for id in due {
            // The leader ignores lower numbers, such as that of a late copy from a broken path.
            let request = self.next_number(ctx);
            let announce = self.publications.change(id, |publication| {
                unanswered |= publication.start_request(now, purpose);
                Announce {
                    request,
                    registration: publication.registration,
                    key: publication.key,
                    expiry_day: publication.expiry_day,
                    payload: publication.payload.clone(),
                    second: purpose == Purpose::PublishingAgain,
                    proof: leader_key.and_then(|leader_key| prove_ownership(keys, &publication.secret.0, &leader_key)),
                }
            });
            let Some(announce) = announce else { continue };
            let registration = announce.registration;
            if self.visibility.send_request(ctx, purpose, LeaderRequest::Announce(announce)) {
                self.publications.change(id, |publication| _ = publication.sent_at.get_or_insert(now));
                self.on_publish_request_sent(ctx.now, purpose, request, &[registration]);
            }
        }
        unanswered
    }

    /// Schedules the next check for due announcements.
    pub(super) fn schedule_check(&mut self, ctx: &mut ClientCtx<'_, P>) {
        let due = self.publications.purposes().iter().filter_map(|purpose| self.publications.next_due(*purpose));
        let Some(next) = due.chain(self.withdrawals.next_attempt()).min() else { return };
        let next = next.max(ctx.now + SHORTEST_CHECK_INTERVAL).min(ctx.now + LONGEST_CHECK_INTERVAL);
        if self.next_check.is_none_or(|at| next < at) {
            self.next_check = Some(next);
            ctx.arm(next.since(ctx.now), ClientTimer::AnnounceDue);
        }
    }

    /// Renews the publications that leaders hold, including those due soon, over the path for this purpose.
    ///
    /// Returns whether an earlier request on this path was unanswered.
    fn renew_due(&mut self, ctx: &mut ClientCtx<'_, P>, purpose: Purpose) -> bool {
        let (now, soon) = (ctx.now, ctx.now + self.renew_every / 8);
        if self.publications.due(purpose, true).next().is_none_or(|due| due.at > now) {
            return false;
        }
        let due = self.publications.due(purpose, true).take_while(|due| due.at <= soon).map(|due| due.id);
        let room = self.count_room(now, purpose).min(RENEWALS_AT_ONCE);
        let due: Vec<_> = due.take(room * MAX_RENEWED).collect();
        let (mut renewed, mut unanswered) = (Vec::with_capacity(due.len()), false);
        for id in due {
            self.publications.change(id, |publication| {
                publication.replace_registration(ctx);
                if publication.stage == Stage::Renewing {
                    unanswered |= publication.start_request(now, purpose);
                    renewed.push(publication.registration);
                }
            });
        }
        for batch in renewed.chunks(MAX_RENEWED) {
            let request = self.next_number(ctx);
            let registrations = List::chop(batch.to_vec());
            let renew = Renew { request, registrations, second: purpose == Purpose::PublishingAgain };
            if self.visibility.send_request(ctx, purpose, LeaderRequest::Renew(renew)) {
                self.on_publish_request_sent(ctx.now, purpose, request, batch);
            }
        }
        unanswered
    }

    /// Records that a publish request was sent.
    fn on_publish_request_sent(&mut self, now: Time, purpose: Purpose, request: u64, registrations: &[[u8; 16]]) {
        for registration in registrations {
            let Some(id) = self.publications.find(registration) else { continue };
            self.publications.change(id, |publication| {
                if let Some(path) = publication.path_mut(purpose) {
                    path.unanswered = true;
                }
            });
        }
        self.unanswered.insert(request, PublishRequest { purpose, registrations: registrations.to_vec(), at: now });
    }

    /// Handles the leader's answer to a publish request. The client announces the `unknown` publications again.
    pub(super) fn on_publish_request_answered(
        &mut self,
        ctx: &mut ClientCtx<'_, P>,
        request: u64,
        unknown: &[[u8; 16]],
    ) {
        let Some(sent) = self.unanswered.remove(&request) else { return };
        let due = self.renew_at(ctx.now, sent.purpose);
        for registration in sent.registrations {
            let is_unknown = unknown.contains(&registration);
            let Some(id) = self.publications.find(&registration) else {
                if !is_unknown {
                    // The withdrawal went over the other path, and arrived first.
                    self.withdrawals.add(registration);
                }
                continue;
            };
            self.publications.change(id, |publication| {
                if publication.registration != registration {
                    // The answer is about the former registration.
                } else if is_unknown {
                    publication.stage = Stage::Announcing;
                    publication.forget_leader(sent.purpose);
                } else {
                    publication.record_stored(ctx, &mut self.withdrawals, id, sent.purpose, due);
                }
            });
        }
        if !unknown.is_empty() {
            self.announce_due(ctx);
        } else if self.withdrawals.has_unconfirmed() {
            self.send_withdrawals(ctx);
            self.schedule_check(ctx);
        }
    }

    /// Returns when to renew a publication over this path.
    fn renew_at(&self, now: Time, purpose: Purpose) -> Time {
        let usual = now + self.renew_every;
        self.new_until.get(&purpose).filter(|until| **until > now).map_or(usual, |until| usual.min(*until))
    }

    /// Handles a leader that has no room for a publication.
    pub(super) fn on_publish_request_declined(&mut self, ctx: &mut ClientCtx<'_, P>, request: u64) {
        let Some(sent) = self.unanswered.remove(&request) else { return };
        let later = ctx.now + self.renew_every;
        for registration in sent.registrations {
            let Some(id) = self.publications.find(&registration) else { continue };
            let failed = self.publications.change(id, |publication| {
                let is_current = publication.registration == registration;
                if is_current { publication.record_declined(sent.purpose, later) } else { Vec::new() }
            });
            let failed = failed.unwrap_or_default();
            if !failed.is_empty() {
                // The application hears that publishing failed, so withdraw it.
                self.withdraw(ctx, id);
            }
            for token in failed {
                ctx.emit(ClientEvent::Answer(token, Answer::Failed(Limit::LeaderRows.into())));
            }
        }
        self.announce_due(ctx);
    }
}
