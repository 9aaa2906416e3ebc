//! The key that seals the copies of the leader's table.
//!
//! Candidates hold the copies. They are relays too, and relays must not read publications. So two other members keep the key.
//! Neither side can read the table alone. In a handover, the leader sends the key. After its death, the new leader asks the
//! keepers. If both are gone, publishers announce everything again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::replica::EarlyMessage;
use super::{AskTableKey, Directory, DirectoryCtx, DirectoryMessage, DirectoryTimer, Leadership, TableKey};
use crate::context::{Contact, Peer, Time, random_bytes};
use crate::hashing::{finish, hasher};
use derive_where::derive_where;
use rand::Rng;

/// Members that keep the key. Tuned by hand: one may be dead.
const KEEPERS: usize = 2;
/// The leader chooses the keepers among this many candidates, from the top. Others have joined later.
const CONSIDERED_KEEPERS: usize = 8;
/// Keys that a keeper stores for a subgroup: for the leader's last copy and the one before.
const MAX_KEPT_KEYS: usize = 2;
/// Members that may receive one key, or copies under it.
const MAX_MEMBERS_PER_KEY: usize = 64;
/// How often a new leader asks for the key, before it abandons the copy. Tuned by hand: after a crash without a sign, some
/// members recognise the new leader seconds later than others.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(500);
const MAX_ASKS: u64 = 20;
/// How long searches wait for the key. Tuned by hand: publishers announce again within a second.
const SEARCHES_WAIT_FOR: Duration = Duration::from_millis(2_400);

/// The leader's own key.
#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct OwnTableKey<P> {
    pub(super) key: [u8; 32],
    /// Members that have received a copy under this key, and must not get the key.
    copied: BTreeSet<P>,
    /// Members that have received the key, and must not get a copy under it. Some may have left since.
    key_holders: BTreeSet<P>,
    /// Those that keep it now.
    keepers: BTreeSet<P>,
    /// Number of keys that each member has sent to this new leader.
    answers: BTreeMap<P, usize>,
}

impl<P: Peer> OwnTableKey<P> {
    pub(super) fn random(rng: &mut dyn Rng) -> Self {
        Self { key: random_bytes(rng), ..Self::default() }
    }

    /// Draws the first key of a leader, and its secret for the labels of paths. Keepers of the key learn nothing of the secret.
    pub(super) fn draw_first(rng: &mut dyn Rng) -> (Self, [u8; 32]) {
        let drawn: [u8; 32] = random_bytes(rng);
        let key = finish(hasher!("neblo 1 first table key").update(&drawn));
        let labels = finish(hasher!("neblo 1 path labels").update(&drawn));
        (Self { key, ..Self::default() }, labels)
    }
}

impl<P: Peer> Directory<P> {
    /// Sends the key to its keepers. Draws a new key if a member that has had it becomes a candidate.
    pub(super) fn choose_keepers(&mut self, ctx: &mut DirectoryCtx<'_, P>, followers: &[Contact<P>]) {
        let Some(Leadership { subgroup, .. }) = self.leads else { return };
        let own = &self.table_key;
        let has_holder = followers.iter().any(|follower| own.key_holders.contains(&follower.peer));
        if has_holder || own.copied.len().max(own.key_holders.len()) > MAX_MEMBERS_PER_KEY {
            self.table_key = OwnTableKey::random(ctx.rng);
            self.restart_copies(ctx);
        }
        self.table_key.copied.extend(followers.iter().map(|follower| follower.peer));
        let own = &self.table_key;
        let possible: Vec<_> =
            self.possible_keepers().filter(|member| !own.copied.contains(&member.peer)).cloned().collect();
        self.table_key.keepers.retain(|keeper| possible.iter().any(|member| member.peer == *keeper));
        for member in possible {
            if self.table_key.keepers.len() >= KEEPERS || followers.is_empty() {
                break;
            }
            if self.table_key.keepers.insert(member.peer) {
                self.table_key.key_holders.insert(member.peer);
                let key = TableKey { subgroup, key: self.table_key.key };
                ctx.send(&member, DirectoryMessage::TableKey(key));
            }
        }
    }

    /// Sends the key again if this peer keeps it. An earlier link may have lost it.
    pub(crate) fn repeat_table_key(&self, ctx: &mut DirectoryCtx<'_, P>, peer: P) {
        if let Some(Leadership { subgroup, .. }) = self.leads.filter(|_| self.table_key.keepers.contains(&peer)) {
            ctx.send(&Contact::bare(peer), DirectoryMessage::TableKey(TableKey { subgroup, key: self.table_key.key }));
        }
    }

    /// Returns the members that may keep the key, the best ones first.
    ///
    /// A member further down becomes a candidate later. Guests never do, but they may leave soon.
    fn possible_keepers(&self) -> impl Iterator<Item = &Contact<P>> {
        let others = || self.members.iter().filter(|member| member.peer != self.me);
        let (guests, at_home): (Vec<_>, Vec<_>) = others().partition(|member| self.guests.contains(&member.peer));
        let at_home = at_home.into_iter().take(CONSIDERED_KEEPERS).rev();
        at_home.chain(guests.into_iter().take(CONSIDERED_KEEPERS))
    }

    /// Asks the possible keepers for the key of the former leader's copy. `asked` counts the earlier attempts.
    pub(super) fn ask_for_table_key(&mut self, ctx: &mut DirectoryCtx<'_, P>, asked: u64) {
        if asked >= MAX_ASKS {
            self.sealed.clear();
        }
        self.run_delayed_searches(ctx);
        let Some(Leadership { subgroup, .. }) = self.leads.filter(|_| !self.sealed.is_empty()) else { return };
        for member in self.possible_keepers() {
            ctx.send(member, DirectoryMessage::AskTableKey(AskTableKey { subgroup }));
        }
        ctx.arm(ASK_AGAIN_AFTER, DirectoryTimer::AskForTableKey(asked + 1));
    }

    /// Returns whether searches wait, because most rows of the former leader are still sealed.
    pub(super) fn awaits_table_key(&self, now: Time) -> bool {
        !self.sealed.is_empty() && now.since(self.leads_since) < SEARCHES_WAIT_FOR
    }

    /// Sends the key to the new leader. A member recognises it only after the former one has died or handed over.
    pub(super) fn on_ask_table_key(&mut self, ctx: &mut DirectoryCtx<'_, P>, from: P, ask: &AskTableKey) {
        if !self.is_led_by(ask.subgroup, from) {
            return;
        }
        for kept in self.kept_keys.iter().filter(|kept| kept.subgroup == ask.subgroup) {
            ctx.send(&Contact::bare(from), DirectoryMessage::TableKey(kept.clone()));
        }
    }

    /// Stores a key from the leader. A new leader uses keys from members to open its copy.
    pub(super) fn on_table_key(&mut self, ctx: &mut DirectoryCtx<'_, P>, from: P, key: TableKey) {
        if self.leads.is_none_or(|leads| leads.subgroup != key.subgroup) {
            self.keep_key(from, key);
        } else if !self.sealed.is_empty() {
            let answers = self.table_key.answers.entry(from).or_insert(0);
            *answers += 1;
            if *answers > MAX_KEPT_KEYS || !self.members.iter().any(|member| member.peer == from) {
                return;
            }
            self.unseal(ctx, &[key.key]);
            self.run_delayed_searches(ctx);
        }
    }

    /// Keeps a key for the leader.
    pub(super) fn keep_key(&mut self, from: P, key: TableKey) {
        if !self.is_led_by(key.subgroup, from) {
            return self.keep_early(from, EarlyMessage::Key(key));
        }
        if self.kept_keys.contains(&key) {
            return;
        }
        let of_subgroup = |kept: &TableKey| kept.subgroup == key.subgroup;
        if self.kept_keys.iter().filter(|kept| of_subgroup(kept)).count() >= MAX_KEPT_KEYS
            && let Some(oldest) = self.kept_keys.iter().position(of_subgroup)
        {
            self.kept_keys.remove(oldest);
        }
        self.kept_keys.push_back(key);
    }
}

#[cfg(test)]
mod tests {
    use super::super::SubgroupLeader;
    use super::super::testing::run_at;
    use super::*;
    use crate::address::OverlayAddr;

    const SUBGROUP: OverlayAddr = OverlayAddr(1);

    #[test]
    fn no_member_gets_both_the_key_and_a_copy() {
        let mut leader = Directory::new(0, Duration::from_secs(60));
        run_at(Time(0), &mut leader, |leader, ctx| {
            leader.lead(ctx, Some(Leadership { subgroup: SUBGROUP, term: 1 }));
        });
        let mut key_among = |members: &[u32], candidates: &[u32]| {
            let contacts = |peers: &[u32]| peers.iter().map(|peer| Contact::bare(*peer)).collect::<Vec<_>>();
            run_at(Time(0), &mut leader, |leader, ctx| {
                leader.set_members(contacts(members), BTreeSet::new());
                leader.set_followers(ctx, &contacts(candidates));
            });
            leader.table_key.key
        };
        let key = key_among(&[0, 1, 2, 3, 4], &[1, 2]);
        // Member 4 keeps the key, leaves, and returns as a candidate.
        assert_eq!(key_among(&[0, 1, 2, 3], &[1, 2]), key);
        assert_ne!(key_among(&[0, 4, 1, 2, 3], &[4, 1]), key);
    }

    #[test]
    fn a_guest_keeps_a_key_that_came_before_the_news_of_its_leader() {
        let led_by = |peer: u32| Some(SubgroupLeader { subgroup: SUBGROUP, contact: Contact::bare(peer) });
        let key = |byte| TableKey { subgroup: SUBGROUP, key: [byte; 32] };
        let mut guest = Directory::new(1, Duration::from_secs(60));
        let out = run_at(Time(0), &mut guest, |guest, ctx| {
            guest.follow(ctx, None, led_by(2));
            guest.on_table_key(ctx, 3, key(3));
            // A stranger sends many.
            (0..9).for_each(|byte| guest.on_table_key(ctx, 4, key(byte)));
            guest.follow(ctx, None, led_by(3));
            for asker in [2, 3, 4] {
                guest.on_ask_table_key(ctx, asker, &AskTableKey { subgroup: SUBGROUP });
            }
        });
        assert_eq!(out.sent, [(3, DirectoryMessage::TableKey(key(3)))]);
    }
}
