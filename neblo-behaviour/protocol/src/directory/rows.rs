//! The rows of a leader: its members' publications.

mod inspection;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use derive_where::derive_where;

use super::copying::TablePart;
use super::quota::Quota;
use super::repairable::BROKEN_FOR;
use super::{CopiedRow, Directory, DirectoryCtx, DirectoryEvent, ReturnPath, send_reply};
use crate::address::OverlayAddr;
use crate::circle::Party;
use crate::codec::{Blob, List};
use crate::context::{Contact, Peer, Time, below, is_clock_corrected};
use crate::hashing::{finish, hasher};
use crate::interface::{Event, Hit, MAX_PUBLICATION, ShelfRow, day_at};
use crate::leader_rpc::{Announce, Announced, Declined, LeaderReply, PathEnd, Renew, Renewed, Withdraw};
use crate::seal::{Keys, LAYER, LAYER_PLAIN};

/// How long hits include rows whose publisher's path is broken. A requester then waits for the repair.
///
/// Tuned by hand: in simulations, 99 of 100 broken paths work again within 7.8 s, and the last of 45,000 did after 18.5 s.
const REPAIRED_WITHIN: Duration = Duration::from_secs(20);
/// Shortest time for which a circle lists a row after its last renewal. It draws a time up to twice as long (design D31).
///
/// Nearly everybody is online once a week, so a row that stays tells nothing about its publisher's hours.
pub(super) const LINGERS_FOR: Duration = Duration::from_secs(7 * 86_400);

/// Computes a row's number, by which hits name it. It is the same at every leader, so a hit outlives its leader.
pub(super) fn row_number(registration: &[u8; 16]) -> u64 {
    let mut hasher = hasher!("neblo 1 row");
    hasher.update(registration);
    u64::from_be_bytes(finish(&hasher))
}

/// Returns when a row ends that is renewed now. Outside a circle, it `lasts` for a fixed time.
fn draw_end<P: Peer>(ctx: &mut DirectoryCtx<'_, P>, lasts: Duration) -> Time {
    if !ctx.paths.people().is_circle() {
        return ctx.now + lasts;
    }
    ctx.now + LINGERS_FOR + Duration::from_secs(below(ctx.rng, LINGERS_FOR.as_secs() as usize) as u64)
}

/// A copied row that is still sealed.
#[derive(Clone, Debug)]
pub(super) struct SealedRow<P> {
    pub(super) end: PathEnd<P>,
    pub(super) until: Time,
    pub(super) sealed: Vec<u8>,
}

/// A path to a publisher.
#[derive(Clone, Copy, Debug)]
struct PublisherPath<P> {
    return_path: ReturnPath<P>,
    /// Time of its break. The row stays for a while, until the path is repaired or the publisher announces again.
    broken: Option<Time>,
    /// Number of the publisher's last request on it.
    ///
    /// The numbers only grow. A request with a lower one was delayed on an earlier path.
    request: u64,
}

impl<P> PublisherPath<P> {
    fn is_working(&self) -> bool {
        self.broken.is_none()
    }
}

/// A publication in the table.
#[derive(Clone, Debug)]
pub(super) struct Row<P> {
    pub(super) registration: [u8; 16],
    /// The last relay whose share of space it uses ([`Quota`]).
    charged_relay: Party<P>,
    /// The publisher's path, and its second path if it has one. At least one is set.
    paths: [Option<PublisherPath<P>>; 2],
    /// Number of prepared streams. They alternate between both paths.
    turn: u8,
    key: [u8; 32],
    /// Whether the publisher has proven that it owns the key.
    is_owned: bool,
    expiry_day: u32,
    payload: Blob<{ MAX_PUBLICATION }>,
    until: Time,
    /// Whether hits include it until then, even without a path to its publisher.
    lingers: bool,
}

impl<P: Peer> Row<P> {
    fn paths(&self) -> impl Iterator<Item = &PublisherPath<P>> {
        self.paths.iter().flatten()
    }

    /// Returns whether a path to the publisher works, or may work again soon.
    fn is_reachable(&self, now: Time) -> bool {
        self.paths().any(|path| path.broken.is_none_or(|broken| now < broken + REPAIRED_WITHIN))
    }

    /// Returns whether a path to the publisher works.
    pub(super) fn has_working_path(&self) -> bool {
        self.paths().any(PublisherPath::is_working)
    }

    /// Returns a working path to the publisher. With two paths, the calls alternate.
    pub(super) fn next_path(&mut self) -> Option<ReturnPath<P>> {
        let working: Vec<_> = self.paths().filter(|path| path.is_working()).map(|path| path.return_path).collect();
        let nth = usize::from(self.turn).checked_rem(working.len())?;
        self.turn = self.turn.wrapping_add(1);
        working.get(nth).copied()
    }

    /// Returns whether a path of the publisher has this end.
    fn is_at(&self, end: PathEnd<P>) -> bool {
        self.paths().any(|path| path.return_path.end == end)
    }

    /// Moves a repaired path to its new end.
    fn move_path(&mut self, old: PathEnd<P>, new: PathEnd<P>) {
        for path in self.paths.iter_mut().flatten().filter(|path| path.return_path.end == old) {
            path.return_path.end = new;
            path.broken = None;
        }
    }

    /// Records a request from the publisher over a path. Returns whether waiting streams should move to this path.
    ///
    /// Late requests from an earlier path do not count.
    fn record_request(&mut self, now: Time, return_path: ReturnPath<P>, request: u64, is_second: bool) -> bool {
        let is_long_broken =
            |path: &PublisherPath<P>| path.broken.is_some_and(|broken| broken + REPAIRED_WITHIN <= now);
        let [one, two] = &mut self.paths;
        let (path, other) = if is_second { (two, one) } else { (one, two) };
        if path.is_some_and(|path| path.request > request && !(self.lingers && is_long_broken(&path))) {
            return false;
        }
        let is_unchanged = path.is_some_and(|path| path.return_path.end == return_path.end && path.is_working());
        // Streams wait for the first path as long as it works.
        let is_spare = is_second && other.is_some_and(|other| other.is_working());
        // One path cannot be both.
        other.take_if(|other| other.return_path.end == return_path.end);
        *path = Some(PublisherPath { return_path, broken: None, request });
        !is_unchanged && !is_spare
    }

    /// Lets this request count although earlier ones had higher numbers, if their clock was wrong. In a circle, numbers follow the clock.
    fn forget_wrong_numbers(&mut self, request: u64, unix: u64) {
        for path in self.paths.iter_mut().flatten() {
            if self.lingers && is_clock_corrected(path.request >> 24, request >> 24, unix) {
                path.request = 0;
            }
        }
    }

    fn mark_broken(&mut self, now: Time, end: PathEnd<P>) {
        for path in self.paths.iter_mut().flatten().filter(|path| path.return_path.end == end) {
            path.broken = Some(now);
        }
    }

    /// Returns whether the publisher has been out of reach for too long.
    pub(super) fn is_orphaned(&self, now: Time) -> bool {
        self.paths().all(|path| path.broken.is_some_and(|broken| broken + BROKEN_FOR <= now))
    }

    /// Returns the row as members see it, while its publisher is reachable or the row lingers.
    pub(super) fn to_shelf_row(&self, now: Time, number: u64) -> Option<ShelfRow> {
        let Self { key, expiry_day, is_owned, .. } = *self;
        let is_listed = self.lingers || self.is_reachable(now);
        is_listed.then(|| ShelfRow { number, key, expiry_day, payload: self.payload.clone(), is_owned })
    }

    /// Returns the same as a hit.
    pub(super) fn to_hit(&self, now: Time, subgroup: OverlayAddr, number: u64) -> Option<Hit> {
        self.to_shelf_row(now, number).map(|row| row.to_hit(subgroup))
    }

    pub(super) fn payload_len(&self) -> usize {
        self.payload.len()
    }

    pub(super) fn payload(&self) -> Vec<u8> {
        self.payload.clone().into_inner()
    }

    /// Takes over a row from the former leader, but keeps it no longer than a new one. Its publisher's path has ended.
    pub(super) fn inherit(&mut self, now: Time, lasts: Duration, lingers: bool) {
        self.lingers = lingers;
        self.until = self.until.min(now + if lingers { 2 * LINGERS_FOR } else { lasts });
        self.paths.iter_mut().flatten().for_each(|path| path.broken = Some(now));
    }

    /// Builds the copy for a candidate. It cannot read the publication without `table_key`, and knows paths by their `label`.
    pub(super) fn to_copy(
        &self,
        ctx: &mut DirectoryCtx<'_, P>,
        table_key: &[u8; 32],
        label: impl Fn(PathEnd<P>) -> PathEnd<P>,
    ) -> Option<CopiedRow<P>> {
        let path = self.paths().find(|path| path.is_working()).or(self.paths().next())?;
        let (day, is_owned) = (self.expiry_day.to_be_bytes(), [u8::from(self.is_owned), 0, 0, 0]);
        let head: Vec<u8> = [&self.registration[..], &path.return_path.reply, &self.key, &day, &is_owned].concat();
        let mut plain = [0; LAYER_PLAIN];
        plain.iter_mut().zip(head).for_each(|(to, from)| *to = from);
        let mut payload = self.payload();
        let layer = ctx.keys.seal_layer(ctx.rng, table_key, &plain, &mut payload);
        let label = label(path.return_path.end);
        Some(CopiedRow {
            row: row_number(&self.registration),
            last: Contact::bare(label.last_relay),
            id: label.id,
            lasts: u32::try_from(self.until.since(ctx.now).as_secs()).unwrap_or(u32::MAX),
            sealed: Blob::new([&layer[..], &payload].concat()).unwrap_or_default(),
        })
    }

    /// Opens a copied row. Returns `None` if `table_key` does not fit.
    pub(super) fn of_copy(keys: &dyn Keys<P>, table_key: &[u8; 32], copy: &SealedRow<P>) -> Option<Self> {
        let (layer, payload) = copy.sealed.split_first_chunk::<LAYER>()?;
        let mut payload = payload.to_vec();
        let plain = keys.open_layer(table_key, layer, &mut payload)?;
        let (registration, rest) = plain.split_first_chunk()?;
        let (reply, rest) = rest.split_first_chunk()?;
        let (key, rest) = rest.split_first_chunk()?;
        let (day, rest) = rest.split_first_chunk()?;
        let return_path = ReturnPath { end: copy.end, reply: *reply };
        Some(Self {
            registration: *registration,
            charged_relay: Party::Node(copy.end.last_relay),
            paths: [Some(PublisherPath { return_path, broken: None, request: 0 }), None],
            turn: 0,
            key: *key,
            is_owned: rest.first() == Some(&1),
            expiry_day: u32::from_be_bytes(*day),
            payload: Blob::new(payload)?,
            until: copy.until,
            lingers: false,
        })
    }
}

/// All rows by their numbers, and the space that they use.
#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct Rows<P> {
    /// They are boxed, because a third of a map's places are empty.
    rows: BTreeMap<u64, Box<Row<P>>>,
    /// Keys that their publishers own, each with the number of its row.
    owned: BTreeSet<([u8; 32], u64)>,
    quota: Quota<Party<P>>,
}

impl<P: Peer> Rows<P> {
    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub(super) fn numbers(&self) -> impl Iterator<Item = u64> {
        self.rows.keys().copied()
    }

    pub(super) fn get(&self, number: u64) -> Option<&Row<P>> {
        self.rows.get(&number).map(Box::as_ref)
    }

    pub(super) fn get_mut(&mut self, number: u64) -> Option<&mut Row<P>> {
        self.rows.get_mut(&number).map(Box::as_mut)
    }

    /// Returns the numbers of the rows with this key whose publishers own it.
    pub(super) fn owned_by(&self, key: [u8; 32]) -> impl Iterator<Item = u64> {
        self.owned.range((key, 0)..=(key, u64::MAX)).map(|(_, number)| *number)
    }

    /// Stores a row. It replaces the one with the same number.
    pub(super) fn put(&mut self, number: u64, row: Row<P>) {
        self.remove(number);
        if row.is_owned {
            self.owned.insert((row.key, number));
        }
        self.quota.take(row.charged_relay, row.payload.len());
        self.rows.insert(number, Box::new(row));
    }

    fn remove(&mut self, number: u64) {
        if let Some(row) = self.rows.remove(&number) {
            self.owned.remove(&(row.key, number));
            self.quota.give_back(row.charged_relay, row.payload.len());
        }
    }

    /// Renews a row by a request from its publisher. Returns whether waiting streams should move to this path, or `None` if the
    /// publication is unknown.
    fn renew(
        &mut self,
        ctx: &mut DirectoryCtx<'_, P>,
        registration: &[u8; 16],
        lasts: Duration,
        return_path: ReturnPath<P>,
        renew: &Renew,
    ) -> Option<bool> {
        let row = self.rows.get_mut(&row_number(registration)).filter(|row| row.registration == *registration)?;
        row.until = draw_end(ctx, lasts);
        let (last, len) = (ctx.paths.people().party(return_path.end.last_relay), row.payload.len());
        if row.charged_relay != last && self.quota.has(last, len) {
            // After a takeover, it still counts for the former leader.
            self.quota.give_back(row.charged_relay, len);
            self.quota.take(last, len);
            row.charged_relay = last;
        }
        row.forget_wrong_numbers(renew.request, ctx.unix);
        Some(row.record_request(ctx.now, return_path, renew.request, renew.second))
    }

    /// Moves a repaired path to its new end. Returns the numbers of its rows.
    pub(super) fn move_path(&mut self, old: PathEnd<P>, new: PathEnd<P>) -> Vec<u64> {
        let mut moved = Vec::new();
        for (number, row) in self.rows.iter_mut().filter(|(_, row)| row.is_at(old)) {
            row.move_path(old, new);
            moved.push(*number);
        }
        moved
    }
}

impl<P: Peer> Directory<P> {
    /// Stores a new publication, or replaces its earlier version.
    ///
    /// `is_owned` tells whether the publisher has proven that it owns the key.
    ///
    /// A restarted publisher draws a new registration. Its former row stays until a relay reports the broken path. The leader does not
    /// remove it by its key: otherwise, a relay could resend an old announcement to remove the current row, and two nodes that share a
    /// key would remove each other's.
    pub(super) fn on_announce(
        &mut self,
        ctx: &mut DirectoryCtx<'_, P>,
        from: ReturnPath<P>,
        announce: Announce,
        is_owned: bool,
    ) {
        let number = row_number(&announce.registration);
        let earlier = self.rows.get(number);
        let is_taken = earlier.is_some_and(|earlier| earlier.registration != announce.registration);
        let last_relay = ctx.paths.people().party(from.end.last_relay);
        let has_room = self.rows.quota.has(last_relay, announce.payload.len())
            || earlier.is_some_and(|earlier| earlier.payload.len() >= announce.payload.len());
        if announce.expiry_day < day_at(ctx.unix) || !has_room || is_taken {
            return send_reply(ctx, from, LeaderReply::Declined(Declined { request: announce.request }));
        }
        if earlier.is_none_or(|earlier| earlier.payload != announce.payload) {
            if earlier.is_some() {
                ctx.emit(DirectoryEvent::Application(Event::RowRemoved { row: number }));
            }
            let payload = announce.payload.clone().into_inner();
            ctx.emit(DirectoryEvent::Application(Event::RowAdded { row: number, payload }));
        }
        let mut row = Row {
            registration: announce.registration,
            charged_relay: last_relay,
            paths: earlier.map_or([None, None], |earlier| earlier.paths),
            turn: 0,
            key: announce.key,
            is_owned,
            expiry_day: announce.expiry_day,
            payload: announce.payload,
            until: draw_end(ctx, self.row_lifetime),
            lingers: ctx.paths.people().is_circle(),
        };
        row.forget_wrong_numbers(announce.request, ctx.unix);
        let moved = row.record_request(ctx.now, from, announce.request, announce.second);
        self.rows.put(number, row);
        self.sealed.remove(&number);
        self.mark_changed(ctx, TablePart::Row(number));
        let announced = Announced { request: announce.request, row: number };
        send_reply(ctx, from, LeaderReply::Announced(announced));
        if moved {
            self.retry_over_new_path(ctx, number);
        }
    }

    /// Renews known publications, and reports unknown ones.
    pub(super) fn on_renew(&mut self, ctx: &mut DirectoryCtx<'_, P>, from: ReturnPath<P>, renew: &Renew) {
        let mut unknown = Vec::new();
        for registration in renew.registrations.iter().copied() {
            let Some(moved) = self.rows.renew(ctx, &registration, self.row_lifetime, from, renew) else {
                // A publisher that has withdrawn it takes this answer for a confirmation. Any other announces it again.
                self.sealed.remove(&row_number(&registration));
                unknown.push(registration);
                continue;
            };
            let number = row_number(&registration);
            self.sealed.remove(&number);
            self.mark_changed(ctx, TablePart::Row(number));
            if moved {
                self.retry_over_new_path(ctx, number);
            }
        }
        let unknown = List::new(unknown).unwrap_or_default();
        send_reply(ctx, from, LeaderReply::Renewed(Renewed { request: renew.request, unknown }));
    }

    /// Removes a publication. Only its publisher knows the registration.
    pub(super) fn on_withdraw(&mut self, ctx: &mut DirectoryCtx<'_, P>, withdraw: &Withdraw) {
        let number = row_number(&withdraw.registration);
        if self.rows.get(number).is_some_and(|row| row.registration == withdraw.registration) {
            self.remove_row(ctx, number);
        }
        if self.sealed.remove(&number).is_some() {
            self.mark_for_shard(ctx, number);
        }
    }

    fn remove_row(&mut self, ctx: &mut DirectoryCtx<'_, P>, number: u64) {
        self.rows.remove(number);
        self.mark_changed(ctx, TablePart::Row(number));
        ctx.emit(DirectoryEvent::Application(Event::RowRemoved { row: number }));
    }

    pub(super) fn remove_stale_rows(&mut self, ctx: &mut DirectoryCtx<'_, P>) {
        let (now, today) = (ctx.now, day_at(ctx.unix));
        // Rows of publishers that are here need the space more.
        let is_scarce = self.rows.quota.is_scarce();
        let is_gone = |row: &Row<P>| row.is_orphaned(now) && (!row.lingers || is_scarce);
        let is_stale = |row: &Row<P>| row.until <= now || row.expiry_day < today || is_gone(row);
        let stale: Vec<_> = self.rows.rows.iter().filter(|(_, row)| is_stale(row)).map(|(number, _)| *number).collect();
        for number in stale {
            self.remove_row(ctx, number);
        }
    }

    /// Emits all rows again for an application that has just begun to listen.
    pub fn replay(&self, ctx: &mut DirectoryCtx<'_, P>) {
        ctx.emit(DirectoryEvent::Application(Event::RowsCleared));
        for (number, row) in &self.rows.rows {
            ctx.emit(DirectoryEvent::Application(Event::RowAdded { row: *number, payload: row.payload() }));
        }
    }

    /// Records a broken path. Its rows soon stop appearing in hits, unless the path is repaired or the publisher announces again.
    pub fn on_end_lost(&mut self, ctx: &mut DirectoryCtx<'_, P>, end: PathEnd<P>) {
        for row in self.rows.rows.values_mut() {
            row.mark_broken(ctx.now, end);
        }
        self.repairable.mark_broken(ctx.now, end);
        self.check_broken_later(ctx);
        self.retry_over_other_path(ctx, end);
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::run_at;
    use super::*;

    fn row() -> Row<u32> {
        let payload = Blob::new(b"picture".to_vec()).unwrap();
        Row {
            registration: [1; 16],
            charged_relay: Party::Node(7),
            lingers: false,
            paths: [None, None],
            turn: 0,
            key: [2; 32],
            expiry_day: 0,
            is_owned: false,
            payload,
            until: Time(0),
        }
    }

    fn return_path(last_relay: u32, id: u64) -> ReturnPath<u32> {
        ReturnPath { end: PathEnd { last_relay, id }, reply: [0; 32] }
    }

    fn last_relays(row: &Row<u32>) -> Vec<u32> {
        row.paths().map(|path| path.return_path.end.last_relay).collect()
    }

    #[test]
    fn late_requests_over_an_earlier_path_are_ignored() {
        let mut row = row();
        row.record_request(Time(0), return_path(7, 70), 10, false);
        row.record_request(Time(0), return_path(8, 80), 11, false);
        assert!(!row.record_request(Time(0), return_path(7, 70), 10, false));
        row.mark_broken(Time(1), return_path(7, 70).end);
        assert_eq!(last_relays(&row), [8]);
        assert!(row.has_working_path());
    }

    #[test]
    fn a_request_from_a_wrong_clock_holds_up_no_later_one() {
        let unix = 1_800_000_000;
        for (ahead, last_relay) in [(60, 7), (365 * 86_400, 8)] {
            let mut row = Row { lingers: true, ..row() };
            row.record_request(Time(0), return_path(7, 70), (unix + ahead) << 24, false);
            row.forget_wrong_numbers(unix << 24, unix);
            row.record_request(Time(0), return_path(8, 80), unix << 24, false);
            assert_eq!(last_relays(&row), [last_relay]);
        }
    }

    #[test]
    fn each_path_of_a_publisher_has_its_own_numbers() {
        // The announcement over the second path arrives first.
        let mut row = row();
        row.record_request(Time(0), return_path(9, 90), 6, true);
        row.record_request(Time(0), return_path(7, 70), 5, false);
        assert_eq!(last_relays(&row), [7, 9]);
    }

    #[test]
    fn a_leader_declines_rows_through_a_relay_that_has_filled_half_of_the_table() {
        let mut directory = Directory::new(1u32, Duration::from_secs(60));
        while directory.rows.quota.has(Party::Node(7), 0) {
            directory.rows.quota.take(Party::Node(7), 0);
        }
        for (last_relay, rows) in [(7, 0), (8, 1)] {
            let announce = Announce {
                request: 1,
                registration: [1; 16],
                key: [3; 32],
                expiry_day: 0,
                payload: Blob::default(),
                second: false,
                proof: None,
            };
            run_at(Time(0), &mut directory, |directory, ctx| {
                directory.on_announce(ctx, return_path(last_relay, 1), announce, true);
            });
            assert_eq!(directory.rows(), rows);
        }
    }

    #[test]
    fn a_resent_announcement_removes_no_newer_row() {
        let mut directory = Directory::new(1u32, Duration::from_secs(60));
        for (request, registration) in [(2, [2; 16]), (1, [1; 16])] {
            let payload = Blob::new(b"picture".to_vec()).unwrap();
            let announce =
                Announce { request, registration, key: [3; 32], expiry_day: 0, payload, second: false, proof: None };
            run_at(Time(0), &mut directory, |directory, ctx| {
                directory.on_announce(ctx, return_path(7, request), announce, true);
            });
        }
        assert_eq!(directory.rows.owned_by([3; 32]).count(), 2);
    }
}
