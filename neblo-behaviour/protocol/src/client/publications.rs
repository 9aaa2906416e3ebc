//! This peer's publications, and their state at the leader.
//!
//! There may be very many. So each step looks up only those that it needs: by time, registration or command.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{ClientCtx, ClientEvent, Withdrawals};
use crate::codec::Blob;
use crate::context::{Peer, Time, random_bytes};
use crate::interface::{Answer, MAX_PUBLICATION, PublicationId, Purpose, ShelfRow, Token, publication_id};

/// Wait before repeating an unanswered announcement or renewal.
pub(super) const REPEAT_AFTER: Duration = Duration::from_secs(4);
/// How long requesters may use a hit. A publication keeps its registration for as long after a change of leader. Tuned by hand: a download
/// looks for its publisher again after some seconds without data.
const HITS_LAST: Duration = Duration::from_secs(120);
/// The publishing paths, in the same order as a publication's `paths`.
pub(super) const PATHS: [Purpose; 2] = [Purpose::Publishing, Purpose::PublishingAgain];

/// How the publisher keeps a publication at its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// No leader has stored it, so the publisher announces it.
    Announcing,
    /// A leader has stored it, so a renewal is enough.
    Renewing,
    /// The publisher announces it under another registration. It withdraws the `former` one once a leader has stored the new one.
    Replacing { former: [u8; 16] },
}

/// The X25519 secret of a publication. No log shows it.
pub(super) struct Secret(pub(super) [u8; 32]);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Secret").finish_non_exhaustive()
    }
}

#[derive(Debug)]
pub(super) struct Publication {
    pub(super) secret: Secret,
    pub(super) payload: Blob<{ MAX_PUBLICATION }>,
    pub(super) expiry_day: u32,
    pub(super) key: [u8; 32],
    /// The secret that this peer shares with its leader. It authorises renewal and withdrawal.
    pub(super) registration: [u8; 16],
    pub(super) stage: Stage,
    /// When a former leader may have learned the registration. It could withdraw the publication with it, or take over its streams.
    pub(super) exposed_since: Option<Time>,
    /// Commands that wait until a leader has stored it.
    pub(super) tokens: Vec<Token>,
    /// Whether the subgroup is large enough, or need not be.
    pub(super) may_send: bool,
    /// When this peer has first sent it to a leader.
    pub(super) sent_at: Option<Time>,
    /// Its state on the publishing path and on the second one.
    pub(super) paths: [PathState; 2],
}

/// State of a publication on one path.
#[derive(Clone, Copy, Debug)]
pub(super) struct PathState {
    /// Time of the next announcement or renewal.
    pub(super) due: Time,
    /// Whether an announcement or renewal on the current path is unanswered.
    pub(super) unanswered: bool,
    /// Whether the leader has stored it.
    pub(super) stored: bool,
}

/// When a publication needs its next announcement or renewal on a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Due {
    purpose: Purpose,
    /// Whether a renewal is enough.
    renews: bool,
    pub(super) at: Time,
    pub(super) id: PublicationId,
}

impl Publication {
    /// Returns its places in the schedule. It has none while the subgroup is too small.
    fn due(&self, id: PublicationId, purposes: &'static [Purpose]) -> impl Iterator<Item = Due> {
        let (may_send, renews) = (self.may_send, self.stage == Stage::Renewing);
        let paths = purposes.iter().copied().zip(&self.paths).filter(move |_| may_send);
        paths.map(move |(purpose, path)| Due { purpose, renews, at: path.due, id })
    }

    /// Returns the registrations by which a leader may know it.
    pub(super) fn registrations(&self) -> impl Iterator<Item = [u8; 16]> {
        let former = match self.stage {
            Stage::Replacing { former } => Some(former),
            Stage::Announcing | Stage::Renewing => None,
        };
        former.into_iter().chain([self.registration])
    }

    /// Counts a new announcement or renewal on this path. Returns whether the one before is unanswered.
    pub(super) fn start_request(&mut self, now: Time, purpose: Purpose) -> bool {
        let Some(path) = self.path_mut(purpose) else { return false };
        path.due = now + REPEAT_AFTER;
        std::mem::take(&mut path.unanswered)
    }

    /// Returns whether a leader has stored it, over either path.
    pub(super) fn is_stored(&self) -> bool {
        self.paths.iter().any(|path| path.stored)
    }

    pub(super) fn path_mut(&mut self, purpose: Purpose) -> Option<&mut PathState> {
        PATHS.iter().zip(&mut self.paths).find(|(path, _)| **path == purpose).map(|(_, path)| path)
    }

    /// Makes it due now, because the path has been repaired. If the leader holds it, it is due by the time `renewal`.
    pub(super) fn hurry(&mut self, purpose: Purpose, renewal: Time) {
        let Some(path) = self.path_mut(purpose) else { return };
        if path.stored {
            path.due = path.due.min(renewal);
        } else {
            (path.unanswered, path.due) = (false, Time(0));
        }
    }

    /// Resets its state after a path broke.
    pub(super) fn forget_leader(&mut self, purpose: Purpose) {
        if let Some(path) = self.path_mut(purpose) {
            (path.stored, path.unanswered, path.due) = (false, false, Time(0));
        }
    }

    /// Records that the leader has stored it, over this path.
    pub(super) fn record_stored<P: Peer>(
        &mut self,
        ctx: &mut ClientCtx<'_, P>,
        withdrawals: &mut Withdrawals<P>,
        id: PublicationId,
        purpose: Purpose,
        due: Time,
    ) {
        if let Stage::Replacing { former } = std::mem::replace(&mut self.stage, Stage::Renewing) {
            withdrawals.add(former);
        }
        // The next renewal draws another registration, which a former leader does not know.
        let exposed_since = self.exposed_since.filter(|_| purpose == Purpose::Publishing);
        let due = exposed_since.map_or(due, |since| due.min(since + HITS_LAST));
        let Some(path) = self.path_mut(purpose) else { return };
        let was_stored = path.stored;
        *path = PathState { due, unanswered: false, stored: true };
        if !was_stored {
            ctx.emit(ClientEvent::Stored(id));
        }
        for token in std::mem::take(&mut self.tokens) {
            ctx.emit(ClientEvent::Answer(token, Answer::Announced(id)));
        }
    }

    /// Records that the leader has no room for it, so the publisher tries again `later`. Returns the commands that have failed.
    pub(super) fn record_declined(&mut self, purpose: Purpose, later: Time) -> Vec<Token> {
        match self.stage {
            Stage::Announcing => {
                if let Some(path) = self.path_mut(purpose) {
                    (path.due, path.unanswered) = (later, false);
                }
                std::mem::take(&mut self.tokens)
            }
            Stage::Renewing => Vec::new(),
            Stage::Replacing { former } => {
                // The leader still holds it under the former registration.
                (self.registration, self.stage, self.exposed_since) = (former, Stage::Renewing, Some(later));
                self.paths.iter_mut().for_each(|path| (path.due, path.unanswered) = (Time(0), false));
                Vec::new()
            }
        }
    }

    /// Draws another registration if an earlier leader may know the present one.
    ///
    /// This waits until the present leader has held the publication for a while, because hits name the registration.
    pub(super) fn replace_registration<P: Peer>(&mut self, ctx: &mut ClientCtx<'_, P>) {
        let is_old = self.exposed_since.is_some_and(|since| ctx.now.since(since) >= HITS_LAST);
        if is_old && self.path_mut(Purpose::Publishing).is_some_and(|path| path.stored) {
            self.exposed_since = None;
            self.stage = Stage::Replacing { former: std::mem::replace(&mut self.registration, random_bytes(ctx.rng)) };
            // The leader knows no path of the new registration, so announce it over both.
            self.paths.iter_mut().for_each(|path| path.due = ctx.now);
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Publications {
    /// The purposes of the publishing paths that this peer uses.
    purposes: &'static [Purpose],
    /// They are boxed, because a third of a map's places are empty.
    by_id: BTreeMap<PublicationId, Box<Publication>>,
    by_registration: BTreeMap<[u8; 16], PublicationId>,
    by_token: BTreeMap<Token, PublicationId>,
    schedule: BTreeSet<Due>,
    /// Number of those that a leader has stored.
    stored: usize,
}

impl Publications {
    pub(super) fn new(has_second_path: bool) -> Self {
        let purposes: &[Purpose] = if has_second_path { &PATHS } else { &[Purpose::Publishing] };
        Self { purposes, ..Self::default() }
    }

    pub(super) fn purposes(&self) -> &'static [Purpose] {
        self.purposes
    }

    /// Takes the payload of a row in the catalogue in place of an own, equal one. So the node holds its bytes once.
    pub(super) fn share_payload(&mut self, row: &ShelfRow) {
        if !self.is_empty()
            && let Some(own) = self.by_id.get_mut(&publication_id(&row.key, row.expiry_day, &row.payload))
        {
            own.payload = row.payload.clone();
        }
    }

    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Returns the number of publications that a leader has stored.
    pub(super) fn stored(&self) -> usize {
        self.stored
    }

    pub(super) fn get(&self, id: PublicationId) -> Option<&Publication> {
        self.by_id.get(&id).map(Box::as_ref)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (PublicationId, &Publication)> {
        self.by_id.iter().map(|(id, publication)| (*id, publication.as_ref()))
    }

    /// Finds the publication that a leader knows by this registration.
    pub(super) fn find(&self, registration: &[u8; 16]) -> Option<PublicationId> {
        self.by_registration.get(registration).copied()
    }

    /// Finds the publication for which this command waits.
    pub(super) fn find_awaited(&self, token: Token) -> Option<PublicationId> {
        self.by_token.get(&token).copied()
    }

    /// Returns the publications to announce over this path, or those to renew, the earliest first.
    pub(super) fn due(&self, purpose: Purpose, renews: bool) -> impl Iterator<Item = &Due> {
        let first = Due { purpose, renews, at: Time(0), id: PublicationId([0; 32]) };
        self.schedule.range(first..).take_while(move |due| (due.purpose, due.renews) == (purpose, renews))
    }

    /// Returns when the next publication is due on this path.
    pub(super) fn next_due(&self, purpose: Purpose) -> Option<Time> {
        [false, true].into_iter().filter_map(|renews| self.due(purpose, renews).next()).map(|due| due.at).min()
    }

    pub(super) fn insert(&mut self, id: PublicationId, publication: Box<Publication>) {
        self.stored += usize::from(publication.is_stored());
        self.schedule.extend(publication.due(id, self.purposes));
        self.by_registration.extend(publication.registrations().map(|registration| (registration, id)));
        self.by_token.extend(publication.tokens.iter().map(|token| (*token, id)));
        self.by_id.insert(id, publication);
    }

    pub(super) fn remove(&mut self, id: PublicationId) -> Option<Box<Publication>> {
        let publication = self.by_id.remove(&id)?;
        self.stored -= usize::from(publication.is_stored());
        publication.due(id, self.purposes).for_each(|due| _ = self.schedule.remove(&due));
        publication.registrations().for_each(|registration| _ = self.by_registration.remove(&registration));
        publication.tokens.iter().for_each(|token| _ = self.by_token.remove(token));
        Some(publication)
    }

    /// Lists the publications whose last day is before `today`.
    pub(super) fn list_expired(&self, today: u32) -> Vec<PublicationId> {
        let expired = self.iter().filter(|(_, publication)| publication.expiry_day < today);
        expired.map(|(id, _)| id).collect()
    }

    /// Changes one publication.
    pub(super) fn change<R>(&mut self, id: PublicationId, act: impl FnOnce(&mut Publication) -> R) -> Option<R> {
        let mut publication = self.remove(id)?;
        let result = act(&mut publication);
        self.insert(id, publication);
        Some(result)
    }

    /// Changes all publications, but not their registrations or commands.
    pub(super) fn change_all(&mut self, act: impl FnMut(&mut Publication)) {
        self.by_id.values_mut().map(Box::as_mut).for_each(act);
        self.schedule = self.by_id.iter().flat_map(|(id, publication)| publication.due(*id, self.purposes)).collect();
        self.stored = self.by_id.values().filter(|publication| publication.is_stored()).count();
    }
}
