//! Cases that the model checker does not cover: repeated and forged frames, and extreme numbers.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;

use super::*;
use crate::address::OverlayAddr;
use crate::codec::List;
use crate::context::{Outputs, Time};
use crate::interface::{Ownership, PreviousHop};

type Out = Outputs<u32, Ring<u32>>;

fn act(ring: &mut Ring<u32>, input: RingInput<u32>) -> Out {
    let (mut rng, mut out) = (ChaCha8Rng::seed_from_u64(0), Out::default());
    ring.handle(&mut Ctx { now: Time(0), unix: 0, rng: &mut rng, out: &mut out }, input);
    out
}

pub(super) fn principal(peer: u32, address: u128) -> Principal<u32> {
    Principal { address: OverlayAddr(address), incarnation: u64::from(peer) + 7, contact: Contact::bare(peer) }
}

/// The range that peer 2 at address 200 offers to peer 1 at 100.
fn offer() -> Joined<u32> {
    Joined {
        by: principal(2, 200),
        successors: List::default(),
        after: OverlayAddr(300),
        epoch: 5,
        roster: None,
        incarnation: 8,
        before: None,
        predecessor: None,
    }
}

/// Peer 1 at address 100 in a large ring. Peer 3 at 300 comes before it, peer 2 at 200 after it.
pub(super) fn member() -> Ring<u32> {
    let mut ring = Ring::default();
    act(&mut ring, RingInput::Join { me: principal(1, 100) });
    let joined = Joined { successors: List::chop(vec![principal(3, 300)]), ..offer() };
    act(&mut ring, RingInput::Received(2, RingMessage::Joined(joined)));
    act(&mut ring, RingInput::Received(2, RingMessage::Migrated(HandoverStep { incarnation: 8, epoch: 5 })));
    assert_eq!(ring.ownership(OverlayAddr(50)), Ownership::Yes);
    ring.question = None;
    ring
}

#[test]
fn a_joiner_accepts_a_range_only_from_a_plausible_owner_that_knows_its_incarnation() {
    let forged = [
        (2, Joined { incarnation: 9, ..offer() }),
        (4, offer()),
        (2, Joined { after: OverlayAddr(150), ..offer() }),
        (2, Joined { by: principal(2, 100), ..offer() }),
    ];
    for (from, joined) in forged {
        let mut ring = Ring::default();
        act(&mut ring, RingInput::Join { me: principal(1, 100) });
        act(&mut ring, RingInput::Received(from, RingMessage::Joined(joined)));
        assert!(!ring.is_member());
    }
}

/// A peer may put a digest into its questions, and leave unchanged answers out.
#[test]
fn a_question_with_a_digest_gets_a_full_answer_and_a_short_answer_is_ignored() {
    let mut ring = member();
    let ask = Ask { request: 6, known: Some(1) };
    let answers = act(&mut ring, RingInput::Received(4, RingMessage::Ask(ask))).sent;
    let [(4, RingMessage::Neighbours(full))] = &answers[..] else { panic!("{answers:?}") };
    assert!(!full.same && full.request == 6 && full.me == Some(principal(1, 100)));
    assert_eq!(full.successors[..], [principal(2, 200), principal(3, 300)]);
    let questions = act(&mut ring, RingInput::Expired(RingTimer::Stabilise)).sent;
    let [(2, RingMessage::Ask(Ask { request, known: None }))] = questions[..] else { panic!("{questions:?}") };
    let full = Neighbours { request, me: Some(principal(2, 200)), predecessor: None, ..full.clone() };
    let short = Neighbours { same: true, me: None, successors: List::default(), ..full.clone() };
    let before = ring.clone();
    assert_eq!(act(&mut ring, RingInput::Received(2, RingMessage::Neighbours(short))).sent, []);
    assert_eq!(ring, before);
    let sent = act(&mut ring, RingInput::Received(2, RingMessage::Neighbours(full))).sent;
    assert!(matches!(sent[..], [(2, RingMessage::Notify(_))]), "{sent:?}");
}

#[test]
fn a_member_refuses_ranges_from_strangers() {
    let give = |by: Principal<u32>, after, to, incarnation| {
        let range = AddrRange { after: OverlayAddr(after), to: OverlayAddr(to) };
        (by.contact.peer, Give { by, incarnation, range, epoch: 9, before: None, predecessor: None })
    };
    let strangers = [
        // A closer successor, a leaving predecessor, another incarnation, and another sender.
        give(principal(9, 900), 150, 100, 8),
        give(principal(9, 900), 150, 900, 8),
        give(principal(2, 200), 250, 100, 1),
        (4, give(principal(2, 200), 250, 100, 8).1),
    ];
    for (from, give) in strangers {
        let mut ring = member();
        let range = ring.range();
        let out = act(&mut ring, RingInput::Received(from, RingMessage::Give(give)));
        assert_eq!(ring.range(), range);
        assert!(matches!(out.sent.as_slice(), [(to, RingMessage::Refused(_))] if *to == from));
    }
}

#[test]
fn a_leaving_member_cannot_take_a_part_of_another_range() {
    for (after, taken) in [(250, true), (100, true), (50, false)] {
        let mut ring = member();
        ring.predecessor = Some(principal(3, 300));
        let range = AddrRange { after: OverlayAddr(after), to: OverlayAddr(300) };
        let give = Give { by: principal(3, 300), incarnation: 8, range, epoch: 9, before: None, predecessor: None };
        let out = act(&mut ring, RingInput::Received(3, RingMessage::Give(give)));
        assert_eq!(out.sent.iter().any(|(_, message)| matches!(message, RingMessage::Accepted(_))), taken);
        assert_eq!(ring.range().unwrap().0.after, OverlayAddr(if taken { after } else { 300 }));
    }
}

#[test]
fn a_member_learns_the_epoch_of_a_range_that_it_refuses() {
    let mut ring = member();
    let range = AddrRange { after: OverlayAddr(250), to: OverlayAddr(300) };
    let give = Give { by: principal(3, 300), incarnation: 8, range, epoch: 90, before: None, predecessor: None };
    let out = act(&mut ring, RingInput::Received(3, RingMessage::Give(give)));
    assert!(matches!(out.sent.as_slice(), [(3, RingMessage::Refused(_))]));
    act(&mut ring, RingInput::Received(4, RingMessage::Join(join(4, 50, 1))));
    assert_eq!(ring.range().unwrap().1, 91);
}

#[test]
fn a_member_ignores_notifications_for_another_peer_or_its_own_address() {
    for (from, claimed) in [(4, principal(5, 50)), (4, principal(4, 100)), (1, principal(1, 50))] {
        let mut ring = member();
        let before = ring.clone();
        let notify = Notify { me: claimed, epoch: None, start: None };
        act(&mut ring, RingInput::Received(from, RingMessage::Notify(notify)));
        assert_eq!(ring, before);
    }
}

#[test]
fn a_member_nudges_its_old_predecessor_when_a_closer_one_appears() {
    let mut ring = member();
    let notify = |peer, address| {
        let notify = Notify { me: principal(peer, address), epoch: None, start: None };
        RingInput::Received(peer, RingMessage::Notify(notify))
    };
    act(&mut ring, notify(3, 300));
    assert_eq!(ring.predecessor().map(|before| before.contact.peer), Some(3));
    let nudges: Vec<_> = act(&mut ring, notify(4, 50)).sent;
    let nudges = nudges.iter().filter(|(_, message)| matches!(message, RingMessage::Nudge(Nudge { leaving: false })));
    assert_eq!(nudges.map(|(to, _)| *to).collect::<Vec<_>>(), [3]);
}

#[test]
fn a_forged_epoch_does_not_exhaust_the_numbers() {
    let mut ring = member();
    for _ in 0..100 {
        let notify = Notify { me: principal(3, 300), epoch: Some(u64::MAX), start: None };
        act(&mut ring, RingInput::Received(3, RingMessage::Notify(notify)));
    }
    // Even the highest epoch would be enough for one change.
    for (peer, address) in [(4, 50), (5, 60)] {
        let (_, epoch) = ring.range().unwrap();
        act(&mut ring, RingInput::Received(peer, RingMessage::Join(join(peer, address, 1))));
        ring.question = None;
        assert!(ring.range().unwrap().1 > epoch);
    }
}

fn join(peer: u32, address: u128, request: u64) -> Join<u32> {
    Join { request, me: principal(peer, address), proof: None, epoch: Some(0) }
}

#[test]
fn a_member_offers_few_ranges_at_once_and_takes_them_back_if_nobody_accepts() {
    let mut ring = member();
    for peer in 10..30 {
        act(&mut ring, RingInput::Received(peer, RingMessage::Join(join(peer, u128::from(peer) + 20, 1))));
        ring.question = None;
    }
    assert_eq!(ring.outgoing.open().count(), 4);
    for _ in 0..40 {
        act(&mut ring, RingInput::Expired(RingTimer::RepeatOffers));
    }
    assert_eq!(ring.outgoing.open().count(), 0);
    assert!(ring.outgoing.iter().len() <= 12 && ring.incoming.iter().len() <= 16);
}

/// The handover in which peer 1 has got its range.
const FIRST_STEP: HandoverStep = HandoverStep { incarnation: 8, epoch: 5 };

/// Peer 1 still receives its range from peer 2, and has given the part up to 50 to peer 4. Returns that handover too.
fn pass_range_on() -> (Ring<u32>, HandoverStep) {
    let mut ring = Ring::default();
    act(&mut ring, RingInput::Join { me: principal(1, 100) });
    act(&mut ring, RingInput::Received(2, RingMessage::Joined(offer())));
    ring.question = None;
    act(&mut ring, RingInput::Received(4, RingMessage::Join(join(4, 50, 1))));
    let step = HandoverStep { incarnation: 11, epoch: ring.range().unwrap().1 };
    act(&mut ring, RingInput::Received(4, RingMessage::Accepted(step.clone())));
    ring.successors.confirmed_start = Some(ring.own_range.after());
    let sent = act(&mut ring, RingInput::Migrated { epoch: step.epoch }).sent;
    assert!(!sent.contains(&(4, RingMessage::Migrated(step.clone()))));
    (ring, step)
}

#[test]
fn a_member_that_still_receives_a_range_lets_its_next_owner_wait() {
    let (mut ring, step) = pass_range_on();
    act(&mut ring, RingInput::Received(2, RingMessage::Migrating(FIRST_STEP)));
    let sent = act(&mut ring, RingInput::Expired(RingTimer::RepeatOffers)).sent;
    assert_eq!(sent, [(4, RingMessage::Migrating(step.clone()))]);
    // Its own requests say nothing about that data.
    ring.on_data_flow();
    assert_eq!(act(&mut ring, RingInput::Expired(RingTimer::RepeatOffers)).sent, []);
    let sent = act(&mut ring, RingInput::Received(2, RingMessage::Migrated(FIRST_STEP))).sent;
    assert!(sent.contains(&(4, RingMessage::Migrated(step))));
}

#[test]
fn lost_data_is_restored_also_where_it_was_passed_on() {
    let (mut ring, _) = pass_range_on();
    let events = act(&mut ring, RingInput::Expired(RingTimer::RestoreData(5))).events;
    let range = AddrRange { after: OverlayAddr(300), to: OverlayAddr(100) };
    assert_eq!(events, [RingEvent::Inherited { range, epoch: 5 }]);
}

#[test]
fn only_the_old_owner_prolongs_a_handover_and_not_for_ever() {
    for (from, minutes) in [(2, 361), (3, 1)] {
        let (mut ring, _) = pass_range_on();
        let mut waited = 0;
        while ring.is_receiving() {
            act(&mut ring, RingInput::Received(from, RingMessage::Migrating(FIRST_STEP)));
            act(&mut ring, RingInput::Expired(RingTimer::RestoreData(5)));
            waited += 1;
        }
        assert_eq!(waited, minutes);
    }
}

#[test]
fn completed_handovers_do_not_affect_routes() {
    let mut ring = member();
    act(&mut ring, RingInput::Received(4, RingMessage::Join(join(4, 50, 1))));
    let (_, epoch) = ring.range().unwrap();
    let step = HandoverStep { incarnation: 11, epoch };
    let route = |ring: &Ring<u32>| ring.route(OverlayAddr(30), &Fingers::new(0.5));
    act(&mut ring, RingInput::Received(4, RingMessage::Accepted(step.clone())));
    ring.successors.confirmed_start = Some(ring.own_range.after());
    act(&mut ring, RingInput::Migrated { epoch });
    act(&mut ring, RingInput::Received(4, RingMessage::Settled(step)));
    assert_eq!((ring.outgoing.open().count(), route(&ring)), (0, Hop::Next(Contact::bare(4))));
    // This member no longer watches peer 4, and would not notice its death.
    act(&mut ring, RingInput::Received(5, RingMessage::Join(join(5, 60, 1))));
    assert_eq!(ring.predecessor, Some(principal(5, 60)));
    let late = PreviousHop { peer: 3, past: Some(1) };
    let back = |late| ring.route_on(OverlayAddr(30), &Fingers::new(0.5), Some(late), &|_| false);
    assert_eq!(back(late), (Hop::Next(Contact::bare(5)), Some(0)));
    // It neither goes back endlessly nor returns to the previous hop.
    for late in [PreviousHop { past: Some(0), ..late }, PreviousHop { peer: 5, ..late }] {
        assert_eq!(back(late), (Hop::Nowhere, None));
    }
}

#[test]
fn messages_for_the_predecessor_go_back_and_not_around_the_ring() {
    let mut ring = member();
    ring.predecessor = Some(principal(4, 50));
    ring.own_range.set_after(OverlayAddr(50));
    ring.own_range.predecessor_start = Some(RangeStart { after: OverlayAddr(20), owner: Some(principal(5, 20)) });
    let route = |ring: &Ring<u32>, to| ring.route(OverlayAddr(to), &Fingers::new(0.5));
    let back = Hop::Next(Contact::bare(4));
    assert_eq!([20, 50, 51, 100].map(|to| route(&ring, to)), [back.clone(), back, Hop::Here, Hop::Here]);
    // Nobody knows who owns the range there.
    assert_eq!([19, 300, 200].map(|to| route(&ring, to)), [3, 3, 2].map(|peer| Hop::Next(Contact::bare(peer))));
    let mut fingers = Fingers::new(0.5);
    fingers.back_off(4, Time(0));
    assert_eq!(ring.route(OverlayAddr(30), &fingers), Hop::Next(Contact::bare(3)));
    // Other peers' messages do not go on to peer 3. They have been around the ring already.
    for past in [None, Some(8)] {
        let previous = Some(PreviousHop { peer: 2, past });
        assert_eq!(ring.route_on(OverlayAddr(30), &fingers, previous, &|_| false), (Hop::Nowhere, None));
    }
}

/// Peers 4 and 5, the predecessors of peer 1, have died. Then peer 3 appears. Peer 5 was at 20, peer 4 at 50, and peer 1 is at 100.
fn after_two_deaths() -> (Ring<u32>, Out) {
    let mut ring = member();
    ring.predecessor = Some(principal(4, 50));
    ring.own_range.set_after(OverlayAddr(50));
    ring.own_range.predecessor_start = Some(RangeStart { after: OverlayAddr(20), owner: Some(principal(5, 20)) });
    let notify = Notify { me: principal(3, 300), epoch: None, start: None };
    act(&mut ring, RingInput::Dead(4));
    act(&mut ring, RingInput::Received(3, RingMessage::Notify(notify)));
    let out = act(&mut ring, RingInput::Dead(5));
    (ring, out)
}

#[test]
fn a_refused_range_returns_to_its_owner() {
    let mut ring = member();
    let notify =
        Notify { me: principal(3, 300), epoch: None, start: Some(RangeStart { after: OverlayAddr(250), owner: None }) };
    act(&mut ring, RingInput::Received(3, RingMessage::Notify(notify)));
    let (before, range) = (ring.own_range.predecessor_start.clone(), ring.range().unwrap().0);
    act(&mut ring, RingInput::Received(4, RingMessage::Join(join(4, 50, 1))));
    let (_, epoch) = ring.range().unwrap();
    act(&mut ring, RingInput::Received(4, RingMessage::Refused(HandoverStep { incarnation: 11, epoch })));
    assert!(before.is_some());
    assert_eq!((ring.own_range.predecessor_start.clone(), ring.range().unwrap().0), (before, range));
}

fn inherits(out: &Out) -> Vec<AddrRange> {
    let ranges = out.events.iter().filter_map(|event| match event {
        RingEvent::Inherited { range, .. } => Some(*range),
        _ => None,
    });
    ranges.collect()
}

/// Makes all successors confirm the epoch.
fn all_hear(ring: &mut Ring<u32>) {
    let (head, hops) = (ring.successors[0].contact.peer, ring.successors.len() as u8);
    let epoch = ring.range().unwrap().1;
    act(ring, RingInput::Received(head, RingMessage::Heard(Hear { epoch, hops })));
}

#[test]
fn a_member_inherits_a_pending_range_if_nobody_appears_in_it() {
    let (mut ring, out) = after_two_deaths();
    all_hear(&mut ring);
    let claimed = AddrRange { after: OverlayAddr(300), to: OverlayAddr(20) };
    assert_eq!(inherits(&out), []);
    assert_eq!(ring.range().unwrap().0, AddrRange { after: OverlayAddr(20), to: OverlayAddr(100) });
    assert_eq!(
        (ring.ownership(OverlayAddr(30)), ring.ownership(OverlayAddr(10))),
        (Ownership::Yes, Ownership::Changing)
    );
    assert_eq!(ring.route(OverlayAddr(10), &Fingers::new(0.5)), Hop::Here);
    let (range, timer) = ring.pending_range().unwrap();
    assert_eq!(range, claimed);
    let out = act(&mut ring, RingInput::Expired(timer));
    all_hear(&mut ring);
    assert_eq!((inherits(&out), ring.ownership(OverlayAddr(10))), (vec![claimed], Ownership::Yes));
}

#[test]
fn a_member_that_starts_again_right_after_its_former_place_inherits_its_former_range() {
    let former = Principal { incarnation: 1, ..principal(1, 50) };
    let before = Some(RangeStart { after: former.address, owner: Some(former.clone()) });
    let mut ring = Ring::default();
    act(&mut ring, RingInput::Join { me: principal(1, 100) });
    act(&mut ring, RingInput::Received(2, RingMessage::Joined(Joined { after: former.address, before, ..offer() })));
    ring.question = None;
    let notify = Notify { me: principal(3, 300), epoch: None, start: None };
    let out = act(&mut ring, RingInput::Received(3, RingMessage::Notify(notify)));
    assert!(out.sent.iter().all(|(to, _)| *to != 1), "{:?}", out.sent);
    assert_eq!(ring.route(former.address, &Fingers::new(0.5)), Hop::Here);
    let (_, timer) = ring.pending_range().unwrap();
    let out = act(&mut ring, RingInput::Expired(timer));
    assert_eq!(inherits(&out), [AddrRange { after: OverlayAddr(300), to: former.address }]);
}

#[test]
fn a_member_that_appears_in_a_pending_range_keeps_its_own_range() {
    let (mut ring, _) = after_two_deaths();
    let (_, timer) = ring.pending_range().unwrap();
    let start = Some(RangeStart { after: OverlayAddr(300), owner: Some(principal(3, 300)) });
    let notify = Notify { me: principal(6, 5), epoch: None, start };
    let out = act(&mut ring, RingInput::Received(6, RingMessage::Notify(notify)));
    assert!(!out.sent.iter().any(|(_, message)| matches!(message, RingMessage::Give(_))));
    assert_eq!(ring.ownership(OverlayAddr(4)), Ownership::No);
    let out = act(&mut ring, RingInput::Expired(timer));
    assert_eq!(inherits(&out), [AddrRange { after: OverlayAddr(5), to: OverlayAddr(20) }]);
    assert_eq!(ring.ownership(OverlayAddr(4)), Ownership::No);
}

#[test]
fn a_leaving_member_can_extend_a_pending_range() {
    let (mut ring, _) = after_two_deaths();
    let range = AddrRange { after: OverlayAddr(200), to: OverlayAddr(300) };
    let give = Give { by: principal(3, 300), incarnation: 8, range, epoch: 9, before: None, predecessor: None };
    let out = act(&mut ring, RingInput::Received(3, RingMessage::Give(give)));
    assert!(out.sent.iter().any(|(_, message)| matches!(message, RingMessage::Accepted(_))));
    assert_eq!(ring.ownership(OverlayAddr(250)), Ownership::Changing);
    let (range, _) = ring.pending_range().unwrap();
    assert_eq!(range, AddrRange { after: OverlayAddr(200), to: OverlayAddr(20) });
}

#[test]
fn a_repeated_offer_is_answered_again_but_changes_nothing() {
    let mut ring = member();
    let notify = Notify { me: principal(3, 300), epoch: None, start: None };
    act(&mut ring, RingInput::Received(3, RingMessage::Notify(notify)));
    let range = AddrRange { after: OverlayAddr(250), to: OverlayAddr(300) };
    let give = Give { by: principal(3, 300), incarnation: 8, range, epoch: 9, before: None, predecessor: None };
    let first = act(&mut ring, RingInput::Received(3, RingMessage::Give(give.clone())));
    let owned = ring.range();
    let second = act(&mut ring, RingInput::Received(3, RingMessage::Give(give)));
    for out in [&first, &second] {
        assert!(matches!(out.sent.as_slice(), [(3, RingMessage::Accepted(_))]));
    }
    assert_eq!(ring.range(), owned);
    assert_eq!(ring.ownership(OverlayAddr(280)), Ownership::Changing);
    let step = HandoverStep { incarnation: 8, epoch: 9 };
    for _ in 0..2 {
        let out = act(&mut ring, RingInput::Received(3, RingMessage::Migrated(step.clone())));
        assert!(matches!(out.sent.as_slice(), [(3, RingMessage::Settled(_))]));
    }
    assert_eq!(ring.ownership(OverlayAddr(280)), Ownership::Yes);
}

#[test]
fn a_member_takes_rosters_only_from_their_founder() {
    let mut ring = Ring::default();
    act(&mut ring, RingInput::CreateRing { me: principal(1, 100) });
    let before = ring.clone();
    for members in [vec![principal(2, 200)], vec![principal(2, 200), principal(1, 100)], vec![principal(1, 100)]] {
        let members = List::chop(members);
        let roster = Roster { term: 9, version: 9, members, open: true, owner: None, epoch: Some(u64::MAX) };
        act(&mut ring, RingInput::Received(2, RingMessage::Roster(roster)));
        assert_eq!(ring, before);
    }
}

#[test]
fn a_fellow_member_cannot_send_a_roster_in_the_founders_name() {
    let create_roster = |version| {
        let members = List::chop(vec![principal(2, 200), principal(1, 100), principal(3, 300)]);
        Roster { term: 1, version, members, open: false, owner: None, epoch: None }
    };
    let mut ring = Ring::default();
    act(&mut ring, RingInput::CreateRing { me: principal(1, 100) });
    ring.roster = Some(create_roster(1));
    for (from, version) in [(3, 1), (2, 2)] {
        act(&mut ring, RingInput::Received(from, RingMessage::Roster(create_roster(2))));
        assert_eq!(ring.roster.as_ref().unwrap().version, version, "from {from}");
    }
}

#[test]
fn a_handover_ends_with_a_peer_that_the_founder_has_removed_first() {
    let create_roster = |version, others: &[Principal<u32>]| {
        let members = List::chop([&[principal(2, 200), principal(1, 100)], others].concat());
        Roster { term: 1, version, members, open: false, owner: None, epoch: None }
    };
    let leaving = RingMessage::Nudge(Nudge { leaving: true });
    for departure in [RingInput::Dead(3), RingInput::Received(3, leaving)] {
        let mut ring = Ring::default();
        act(&mut ring, RingInput::CreateRing { me: principal(1, 100) });
        ring.roster = Some(create_roster(1, &[]));
        // Peer 3 gets the range up to 50, and peer 4 that up to 70. Then peer 4 inherits from peer 3.
        let (third, fourth) = (principal(3, 50), principal(4, 70));
        let rosters = [
            create_roster(2, std::slice::from_ref(&third)),
            create_roster(3, &[third.clone(), fourth.clone()]),
            create_roster(4, std::slice::from_ref(&fourth)),
        ];
        for roster in rosters {
            let out = act(&mut ring, RingInput::Received(2, RingMessage::Roster(roster)));
            for (to, message) in out.sent {
                if let RingMessage::Give(Give { incarnation, epoch, .. }) = message {
                    let accepted = RingMessage::Accepted(HandoverStep { incarnation, epoch });
                    act(&mut ring, RingInput::Received(to, accepted));
                }
            }
        }
        let fingers = Fingers::new(0.1);
        assert_eq!(ring.route(OverlayAddr(40), &fingers), Hop::Next(third.contact));
        act(&mut ring, departure);
        assert_eq!(ring.route(OverlayAddr(40), &fingers), Hop::Next(fourth.contact));
    }
}

proptest::proptest! {
    /// Arbitrary frames cause no panic, and every list keeps its limit.
    #[test]
    fn arbitrary_frames_do_not_overfill_lists(frames: Vec<(u8, u8, u8, u8, u8)>) {
        let mut ring = member();
        for (from, kind, at, other, number) in frames {
            let (from, epoch) = (u32::from(from % 6), u64::from(number));
            let member_at = |peer: u8| principal(u32::from(peer % 6), u128::from(peer % 6) * 100);
            let range = AddrRange { after: OverlayAddr(u128::from(other) * 10), to: member_at(at).address };
            let step = HandoverStep { incarnation: 8, epoch };
            let start = Some(RangeStart { after: range.after, owner: Some(member_at(other)) });
            let message = match kind % 11 {
                0 => RingMessage::Join(join(from, u128::from(at), epoch)),
                1 => RingMessage::Give(Give { by: member_at(at), incarnation: 8, range, epoch, before: start, predecessor: Some(member_at(other)) }),
                2 => RingMessage::Accepted(step),
                3 => RingMessage::Refused(step),
                4 => RingMessage::Migrated(step),
                5 => RingMessage::Settled(step),
                6 => RingMessage::Notify(Notify { me: member_at(at), epoch: Some(epoch), start }),
                7 => RingMessage::Nudge(Nudge { leaving: number > 200 }),
                8 => RingMessage::Ask(Ask { request: epoch, known: Some(epoch) }),
                9 => RingMessage::Neighbours(Neighbours {
                    request: ring.last_request,
                    busy: number > 200,
                    me: Some(member_at(at)),
                    predecessor: Some(member_at(other)),
                    successors: List::chop(vec![member_at(number); 8]),
                    open: true,
                    epoch: Some(epoch),
                    before: Some(range.after),
                    founder: None,
                    same: other > 200,
                }),
                _ => RingMessage::Joined(Joined {
                    by: member_at(at),
                    successors: List::default(),
                    after: range.after,
                    epoch,
                    roster: None,
                    incarnation: 8,
                    before: start,
                    predecessor: None,
                }),
            };
            act(&mut ring, RingInput::Received(from, message));
            proptest::prop_assert!(ring.successors.len() <= MAX_SUCCESSORS);
            proptest::prop_assert!(ring.outgoing.iter().len() <= 12 && ring.incoming.iter().len() <= 16);
            proptest::prop_assert!(ring.incoming.departed().len() <= 8);
        }
    }
}

/// Creates a [`member`] that has just inherited a range. Its successors do not know its new epoch yet.
fn heir() -> (Ring<u32>, Hear) {
    let mut ring = member();
    ring.predecessor = Some(principal(3, 300));
    ring.own_range.predecessor_start = Some(RangeStart { after: OverlayAddr(250), owner: None });
    act(&mut ring, RingInput::Dead(3));
    ring.successors.push(principal(4, 250));
    let notify = Notify { me: principal(4, 250), epoch: None, start: None };
    let out = act(&mut ring, RingInput::Received(4, RingMessage::Notify(notify)));
    let announcement = out.sent.iter().find_map(|(to, message)| match message {
        RingMessage::Hear(hear) => Some((*to, *hear)),
        _ => None,
    });
    let (to, hear) = announcement.unwrap();
    assert_eq!((to, hear), (2, Hear { epoch: ring.range().unwrap().1, hops: 2 }));
    (ring, hear)
}

#[test]
fn an_heir_owns_its_range_once_its_successors_know_the_epoch() {
    let (mut ring, hear) = heir();
    let received = |from, hear| RingInput::Received(from, RingMessage::Heard(hear));
    let forged = [(3, hear), (2, Hear { hops: 1, ..hear }), (2, Hear { epoch: hear.epoch + 1, ..hear })];
    for (from, hear) in forged {
        act(&mut ring, received(from, hear));
        assert_eq!(ring.ownership(OverlayAddr(50)), Ownership::Changing);
    }
    act(&mut ring, received(2, hear));
    assert_eq!([50, 280].map(|at| ring.ownership(OverlayAddr(at))), [Ownership::Yes; 2]);
}

#[test]
fn a_successor_that_forwards_no_epochs_cannot_block_an_heir_for_long() {
    let (mut ring, hear) = heir();
    let mut announcements = 0;
    while ring.ownership(OverlayAddr(50)) == Ownership::Changing {
        let out = act(&mut ring, RingInput::Expired(RingTimer::RepeatEpoch(hear.epoch)));
        announcements += out.sent.iter().filter(|(_, message)| matches!(message, RingMessage::Hear(_))).count();
        assert!(announcements <= 30);
    }
    assert_eq!(announcements, 30);
}

#[test]
fn a_member_that_leaves_is_not_sure_of_a_range_that_its_successor_has_refused() {
    let mut ring = member();
    act(&mut ring, RingInput::Leave);
    let step = HandoverStep { incarnation: principal(2, 200).incarnation, epoch: ring.epochs.own() };
    act(&mut ring, RingInput::Received(2, RingMessage::Refused(step)));
    assert_eq!(ring.changing_hands(), 0);
    assert_eq!(ring.ownership(OverlayAddr(50)), Ownership::Changing);
}

#[test]
fn a_member_forwards_few_epochs_at_once_and_only_its_predecessors() {
    let mut ring = member();
    ring.predecessor = Some(principal(3, 300));
    let mut hear = |from, epoch, hops| {
        let out = act(&mut ring, RingInput::Received(from, RingMessage::Hear(Hear { epoch, hops })));
        out.sent.into_iter().next()
    };
    assert_eq!(hear(9, 1_000, 8), None);
    // The last member answers.
    assert_eq!(hear(3, 1_000, 1), Some((3, RingMessage::Heard(Hear { epoch: 1_000, hops: 1 }))));
    assert_eq!(hear(3, 2_000, 255), Some((2, RingMessage::Hear(Hear { epoch: 2_000, hops: 7 }))));
    let forwarded = (2_000..2_100).filter(|epoch| hear(3, *epoch, 8).is_some()).count();
    assert_eq!(forwarded, 3);
    // The answer returns, and makes room for another epoch.
    let heard = RingInput::Received(2, RingMessage::Heard(Hear { epoch: 2_000, hops: 7 }));
    assert_eq!(act(&mut ring, heard).sent, [(3, RingMessage::Heard(Hear { epoch: 2_000, hops: 255 }))]);
    act(&mut ring, RingInput::Expired(RingTimer::ForgetEpoch(2_001)));
    let hear = Hear { epoch: 3_000, hops: 3 };
    let out = act(&mut ring, RingInput::Received(3, RingMessage::Hear(hear)));
    assert_eq!(out.sent, [(2, RingMessage::Hear(Hear { epoch: 3_000, hops: 2 }))]);
}

#[test]
fn a_joiner_follows_referrals_only_from_the_peer_that_it_asked() {
    let mut ring = Ring::default();
    act(&mut ring, RingInput::Join { me: principal(1, 100) });
    act(&mut ring, RingInput::Located(Contact::bare(2)));
    let not = |ask| {
        RingMessage::NotJoined(NotJoined {
            request: ring_request(&ring),
            ask: Some(Contact::bare(ask)),
            not_owner: false,
        })
    };
    let (forged, answer) = (not(9), not(3));
    assert_eq!(act(&mut ring, RingInput::Received(9, forged)).sent, []);
    let out = act(&mut ring, RingInput::Received(2, answer));
    assert!(matches!(out.sent[..], [(3, RingMessage::Join(_))]), "{:?}", out.sent);
}

fn ring_request(ring: &Ring<u32>) -> u64 {
    let Phase::Joining { request, .. } = ring.phase else { panic!("does not join") };
    request
}

/// Members would pass such a range on around the whole ring.
#[test]
fn a_member_refuses_a_range_that_most_of_a_large_ring_owns() {
    let mut ring = member();
    ring.successors = Successors::new((2..10).map(|peer| principal(peer, 100 + u128::from(peer))).collect(), false);
    let give = |after| {
        let (range, by) = (AddrRange { after: OverlayAddr(after), to: OverlayAddr(100) }, principal(2, 102));
        RingMessage::Give(Give { by, incarnation: 8, range, epoch: 9, before: None, predecessor: None })
    };
    ring.own_range.set_after(OverlayAddr(95));
    let answer = |ring: &mut Ring<u32>, after| act(ring, RingInput::Received(2, give(after))).sent.into_iter().next();
    assert!(matches!(answer(&mut ring, 102), Some((2, RingMessage::Refused(_)))));
    assert!(matches!(answer(&mut ring, 80), Some((2, RingMessage::Accepted(_)))));
}
