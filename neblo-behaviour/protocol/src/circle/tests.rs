use neblo_fuzz::{Run, fuzz_tests};
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::*;
use crate::codec::{Blob, List, from_bytes, to_bytes};
use crate::context::Contact;
use crate::stand_in::StandInKeys;

pub(super) fn found() -> Chain {
    Chain::found(&StandInKeys::new(0))
}

/// Returns the chain of `member`, who has used a code of the peer at the end of `inviter`.
pub(super) fn invite(inviter: &Chain, code: u32, people: u8, member: u32) -> Option<Chain> {
    let keys = StandInKeys::new(u32::from_le_bytes(*inviter.member().first_chunk().unwrap()));
    let code = StandInKeys::new(code);
    inviter.invite(&keys, &code, [0; 16], people)?.accept(&code, &StandInKeys::new(member).identity())
}

pub(super) fn create_roster(me: u32, chain: Chain) -> Roster<u32> {
    Roster::new(&StandInKeys::new(me), me, &Circle::new(chain, Vec::new()))
}

pub(super) fn sign_pass(peer: u32, chain: Chain) -> Pass<u32> {
    create_roster(peer, chain).sign_pass(&StandInKeys::new(peer), &Contact::bare(peer), 1)
}

pub(super) fn code_id(code: u32) -> CodeKey {
    CodeKey::new(StandInKeys::new(code).identity()).unwrap()
}

#[test]
fn false_nodes_are_drawn_as_often_as_one_friend() {
    let mut people = People::default();
    (1..=11).for_each(|friend| people.insert(friend, &invite(&found(), 1_000 + friend, 1, friend).unwrap()));
    let attacker = invite(&found(), 2_000, 1, 12).unwrap();
    people.insert(12, &attacker);
    // He claims that each of his codes is for 200 people.
    (13..512).for_each(|node| people.insert(node, &invite(&attacker, 3_000 + node, 200, node).unwrap()));
    let nodes: Vec<u32> = (1..512).collect();
    assert_eq!(people.count(nodes.iter().copied()), 12);
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let his = (0..600).filter(|_| *people.draw(&mut rng, &nodes, |node| *node).unwrap() >= 12).count();
    assert!((30..=70).contains(&his), "{his} of 600");
}

#[test]
fn a_member_keeps_its_share_beside_the_nodes_that_it_has_invited() {
    let mut people = People::default();
    let friend = invite(&found(), 1_000, 1, 1).unwrap();
    people.insert(1, &friend);
    (2..6).for_each(|node| people.insert(node, &invite(&friend, 1_001, 0, node).unwrap()));
    let weights = people.weigh(&[1, 2, 3, 4, 5, 99]);
    assert_eq!(weights, [4, 1, 1, 1, 1, 0].map(|parts| parts * weights[1]));
}

#[test]
fn the_founders_own_computers_are_one_person() {
    let mut people = People::default();
    people.insert(0, &found());
    people.insert(1, &invite(&found(), 1_000, 0, 1).unwrap());
    (2..9).for_each(|node| people.insert(node, &invite(&found(), 1_001, 3, node).unwrap()));
    assert!(people.is_same(0, 1) && !people.is_same(2, 3));
    assert_eq!([people.count(0..2), people.count(0..4), people.count(0..9)], [1, 3, 4]);
}

#[test]
fn a_chain_has_at_most_eight_steps() {
    let chain = (1..=8).try_fold(found(), |chain, member| invite(&chain, 1_000 + member, 0, member)).unwrap();
    assert!(chain.is_valid(&StandInKeys::new(0)));
    assert_eq!(chain.invite(&StandInKeys::new(8), &StandInKeys::new(2_000), [0; 16], 0), None);
}

#[test]
fn a_pass_needs_all_its_signatures() {
    let (keys, mut roster) = (StandInKeys::new(0), create_roster(0, found()));
    let chain = invite(&found(), 1_000, 1, 1).unwrap();
    let mut steps = chain.steps.to_vec();
    steps[0].people = 9;
    let heavier = Chain { steps: List::chop(steps), ..chain.clone() };
    // A member must not name a friend as one of its own nodes.
    let friend = Pass { contact: Contact::bare(2), ..sign_pass(1, invite(&chain, 1_001, 0, 2).unwrap()) };
    for forged in [sign_pass(1, heavier), sign_pass(2, chain.clone()), friend] {
        assert_eq!(roster.add_pass(&keys, forged, 1), Err(Refused::Invalid));
    }
    assert_eq!(roster.add_pass(&keys, sign_pass(1, chain), 1), Ok(()));
}

#[test]
fn a_pass_of_another_circle_is_refused() {
    let keys = StandInKeys::new(0);
    let mut roster = create_roster(0, found());
    for (founder, result) in [(9, Err(Refused::Invalid)), (0, Ok(()))] {
        let chain = invite(&Chain::found(&StandInKeys::new(founder)), 1_000, 1, 1).unwrap();
        assert_eq!(roster.add_pass(&keys, sign_pass(1, chain), 1), result);
    }
}

/// Returns a chain that claims one of the founder's own computers for the member at the end of `chain`.
fn claim_founders_computer(chain: &Chain) -> Chain {
    let steps = chain.steps.iter().map(|step| Step { people: 0, ..step.clone() });
    Chain { steps: List::chop(steps.collect()), ..chain.clone() }
}

#[test]
fn a_removal_needs_all_its_signatures() {
    let keys = StandInKeys::new(0);
    let mut roster = create_roster(0, found());
    let friend = invite(&found(), 1_000, 1, 1).unwrap();
    let liar = invite(&found(), 1_001, 1, 2).unwrap();
    assert!(admits(&mut roster, 1, &friend, 1));
    let real = roster.sign_removal(&keys, code_id(1_000));
    let in_founders_name = real.clone().sign(&StandInKeys::new(2));
    let of_other_code = Removal { code: code_id(1_000), ..roster.sign_removal(&keys, code_id(7)) };
    let with_false_chain = Removal { by: claim_founders_computer(&liar), ..real.clone() }.sign(&StandInKeys::new(2));
    for forged in [in_founders_name, of_other_code, with_false_chain] {
        assert_eq!(roster.add_removal(&keys, &forged), None);
    }
    assert_eq!(roster.add_removal(&keys, &real), Some(vec![1]));
}

/// Signs a limit as a node without scruples would.
fn sign_size_limit(signer: u32, by: Chain, members: u8) -> SizeLimit {
    let unsigned = SizeLimit { by, members, signature: Blob::default() };
    let signed = [b"neblo 1 size limit".as_slice(), &to_bytes(&unsigned)].concat();
    SizeLimit { signature: Blob::new(StandInKeys::new(signer).sign(&signed)).unwrap(), ..unsigned }
}

#[test]
fn only_the_founders_computers_raise_the_size_limit() {
    let keys = StandInKeys::new(0);
    let mut roster = create_roster(0, found());
    let friend = invite(&found(), 1_000, 1, 1).unwrap();
    let forgeries = [
        ("a friend's own", sign_size_limit(1, friend.clone(), 100)),
        (
            "two steps away",
            sign_size_limit(3, invite(&invite(&found(), 1_001, 0, 2).unwrap(), 1_002, 0, 3).unwrap(), 100),
        ),
        ("in the founder's name", sign_size_limit(1, found(), 100)),
        ("with a false chain", sign_size_limit(1, claim_founders_computer(&friend), 100)),
        ("of another circle", sign_size_limit(9, Chain::found(&StandInKeys::new(9)), 100)),
        ("raised later", SizeLimit { members: 100, ..sign_size_limit(0, found(), 90) }),
        ("too large", sign_size_limit(0, found(), 151)),
    ];
    for (kind, limit) in forgeries {
        assert!(!roster.add_size_limit(&keys, limit), "{kind}");
    }
    assert!(roster.add_size_limit(&keys, sign_size_limit(0, found(), 100)));
    assert!(roster.add_size_limit(&keys, sign_size_limit(2, invite(&found(), 1_001, 0, 2).unwrap(), 150)));
}

#[test]
fn a_member_cannot_crowd_out_the_removals_of_others() {
    let (keys, mut roster) = (StandInKeys::new(0), create_roster(0, found()));
    let [flooder, friend] = [1, 2].map(|peer| create_roster(peer, invite(&found(), 1_000 + peer, 1, peer).unwrap()));
    let flood = (0..100).map(|code| flooder.sign_removal(&StandInKeys::new(1), code_id(code)));
    assert_eq!(flood.filter(|removal| roster.add_removal(&keys, removal).is_some()).count(), 32);
    assert!(roster.add_removal(&keys, &friend.sign_removal(&StandInKeys::new(2), code_id(7))).is_some());
    assert!(roster.add_removal(&keys, &roster.sign_removal(&keys, code_id(1_001))).is_some());
    assert_eq!(roster.removals().count(), 2);
}

#[test]
fn false_nodes_push_no_friend_out_of_the_roster_or_its_memory() {
    let (keys, mut roster) = (StandInKeys::new(0), create_roster(0, found()));
    for peer in 1..1_500 {
        let code = 10_000 + peer.min(12);
        roster.add_pass(&keys, sign_pass(peer, invite(&found(), code, 1, peer).unwrap()), 1).unwrap();
        roster.make_room(|_| false);
    }
    assert!(roster.describe(&[]).nodes.len() <= 1_024);
    let restarted = Roster::new(&keys, 0, &Circle::new(found(), roster.write_memory()));
    assert!((1..12).all(|friend| restarted.people().admits(friend)));
    assert!(!restarted.people().admits(1_500));
    assert_eq!(restarted.describe(&[]).nodes.len(), 11 + 3);
}

/// Returns the records by which the peer at the end of `by` closes a code at the time 100.
pub(super) fn close(by: &Chain, code: u32, members: &[u32]) -> Vec<ClosingRecord> {
    let keys = StandInKeys::new(u32::from_le_bytes(*by.member().first_chunk().unwrap()));
    let members: Vec<_> = members.iter().map(|member| StandInKeys::new(*member).identity()).collect();
    Closing::sign(&keys, by, code_id(code), &members, 100).0
}

/// Gives records to the roster of `me`. Returns those by which it vouches, and the peers that it expels.
fn hear(me: u32, roster: &mut Roster<u32>, records: &[ClosingRecord]) -> (Vec<ClosingRecord>, Vec<u32>) {
    let keys = StandInKeys::new(me);
    records.iter().for_each(|record| _ = roster.add_closing(&keys, record));
    roster.apply_closings(&keys)
}

fn admits(roster: &mut Roster<u32>, peer: u32, chain: &Chain, unix: u64) -> bool {
    let added = roster.add_pass(&StandInKeys::new(0), sign_pass(peer, chain.clone()), unix);
    matches!(added, Ok(()) | Err(Refused::Known))
}

#[test]
fn a_member_vouches_only_for_those_whom_it_saw_before_the_closing() {
    let [named, missed, late] = [1, 2, 3].map(|peer| invite(&found(), 1_000, 1, peer).unwrap());
    let witness = invite(&found(), 1_001, 1, 4).unwrap();
    let mut roster = create_roster(4, witness.clone());
    assert!(admits(&mut roster, 2, &missed, 99) && admits(&mut roster, 3, &late, 101));
    let mut roster = Roster::new(&StandInKeys::new(4), 4, &Circle::new(witness.clone(), roster.write_memory()));
    let closing = close(&found(), 1_000, &[1]);
    let (vouched, expelled) = hear(4, &mut roster, &closing);
    assert_eq!((vouched.len(), expelled), (1, vec![3]));

    let mut founder = create_roster(0, found());
    hear(0, &mut founder, &closing);
    assert!(admits(&mut founder, 1, &named, 200) && !admits(&mut founder, 2, &missed, 200));
    hear(0, &mut founder, &vouched);
    let mut founder = Roster::new(&StandInKeys::new(0), 0, &Circle::new(found(), founder.write_memory()));
    assert!(admits(&mut founder, 2, &missed, 200) && !admits(&mut founder, 3, &late, 200));
    // Those who stay can still invite, and latecomers cannot.
    assert!(admits(&mut founder, 5, &invite(&named, 1_002, 0, 5).unwrap(), 200));
    assert!(!admits(&mut founder, 6, &invite(&late, 1_003, 0, 6).unwrap(), 200));

    let keys = StandInKeys::new(0);
    founder.add_removal(&keys, &founder.sign_removal(&keys, code_id(1_001))).unwrap();
    assert_eq!(founder.apply_closings(&keys).1, [2]);
}

#[test]
fn latecomers_cannot_let_each_other_in() {
    let late = [1, 2].map(|peer| invite(&found(), 1_000 + peer, 1, peer).unwrap());
    let mut founder = create_roster(0, found());
    for (by, peer) in late.iter().zip([1, 2]) {
        // Each has seen both in time, or so it claims. It vouches before it hears of its own closing.
        let (mut liar, other) = (create_roster(peer, by.clone()), 3 - peer);
        assert!(admits(&mut liar, other, &late[other as usize - 1], 1));
        let (vouched, _) = hear(peer, &mut liar, &close(&found(), 1_000 + other, &[]));
        assert_eq!(vouched.len(), 1);
        hear(0, &mut founder, &vouched);
    }
    hear(0, &mut founder, &[close(&found(), 1_001, &[]), close(&found(), 1_002, &[])].concat());
    assert!(!admits(&mut founder, 1, &late[0], 200) && !admits(&mut founder, 2, &late[1], 200));
}

#[test]
fn only_its_inviter_closes_a_code() {
    let (member, friend) = (invite(&found(), 1_000, 1, 1).unwrap(), invite(&found(), 1_001, 1, 2).unwrap());
    let mut founder = create_roster(0, found());
    let own = close(&member, 1_001, &[]);
    let forged = ClosingRecord { by: found(), inviter: found().founder, ..own[0].clone() };
    hear(0, &mut founder, &[own, vec![forged], close(&Chain::found(&StandInKeys::new(9)), 1_001, &[])].concat());
    assert!(admits(&mut founder, 2, &friend, 200));
    // A flood takes only its sender's room.
    hear(0, &mut founder, &(0..100).flat_map(|code| close(&member, code, &[])).collect::<Vec<_>>());
    hear(0, &mut founder, &close(&friend, 7, &[]));
    assert_eq!(founder.closings().count(), 64 + 1);
}

#[test]
fn a_restarted_inviter_knows_all_who_came_through_a_code() {
    let mut founder = create_roster(0, found());
    let all: Vec<u32> = (1..=70).collect();
    all.iter().for_each(|peer| assert!(admits(&mut founder, *peer, &invite(&found(), 1_000, 1, *peer).unwrap(), 1)));
    let mut founder = Roster::new(&StandInKeys::new(0), 0, &Circle::new(found(), founder.write_memory()));
    assert_eq!(founder.describe(&[]).codes[0].members.len(), 70);
    let mut other = create_roster(99, invite(&found(), 1_001, 1, 99).unwrap());
    hear(99, &mut other, &close(&found(), 1_000, &all));
    assert!(admits(&mut other, 70, &invite(&found(), 1_000, 1, 70).unwrap(), 200));
    // It also names those whom its application has left out.
    assert_eq!(hear(0, &mut founder, &close(&found(), 1_000, &[])).0.len(), 2);
}

#[test]
fn only_a_valid_pass_with_news_replaces_the_known_one() {
    let keys = StandInKeys::new(0);
    let [first, second] = [1_000, 1_001].map(|code| invite(&found(), code, 1, 1).unwrap());
    let sign = |chain: &Chain, address: u8, issued| {
        create_roster(1, chain.clone()).sign_pass(&StandInKeys::new(1), &Contact::new(1, vec![vec![address]]), issued)
    };
    for (kind, pass, result) in [
        ("earlier", sign(&first, 2, 4), Err(Refused::Known)),
        ("only later", sign(&first, 1, 6), Err(Refused::Known)),
        ("moved in the same second", sign(&first, 2, 5), Ok(())),
        ("moved later", sign(&first, 2, 6), Ok(())),
        ("with another chain", sign(&second, 1, 6), Ok(())),
        ("with a false chain", sign(&claim_founders_computer(&first), 1, 6), Err(Refused::Invalid)),
        ("the roster's own", sign_pass(0, found()), Err(Refused::Known)),
    ] {
        let mut roster = create_roster(0, found());
        let known = sign(&first, 1, 5);
        roster.add_pass(&keys, known.clone(), 5).unwrap();
        assert_eq!(roster.add_pass(&keys, pass.clone(), 6), result, "{kind}");
        assert_eq!(roster.pass(1), Some(if result.is_ok() { &pass } else { &known }), "{kind}");
    }
}

/// Returns the removal by which the peer at the end of `by` takes a code back.
pub(super) fn remove(by: &Chain, code: u32) -> Removal {
    let keys = StandInKeys::new(u32::from_le_bytes(*by.member().first_chunk().unwrap()));
    Removal { by: by.clone(), code: code_id(code), signature: Blob::default() }.sign(&keys)
}

#[test]
fn only_present_members_remove_and_close_codes_and_each_only_once() {
    let keys = StandInKeys::new(0);
    let [friend, removed] = [1, 2].map(|peer| invite(&found(), 1_000 + peer, 1, peer).unwrap());
    let mut roster = create_roster(0, found());
    roster.add_removal(&keys, &remove(&found(), 1_002)).unwrap();
    for (kind, by, is_taken) in [
        ("of another circle", Chain::found(&StandInKeys::new(9)), false),
        ("removed", removed, false),
        ("with a false chain", claim_founders_computer(&friend), false),
        ("a friend", friend, true),
    ] {
        let removal = remove(&by, 7);
        let record = close(&by, 8, &[]).remove(0);
        assert!(!roster.add_closing(&keys, &ClosingRecord { closed: 99, ..record.clone() }), "{kind}, but changed");
        for is_new in [is_taken, false] {
            assert_eq!(roster.add_removal(&keys, &removal).is_some(), is_new, "{kind}");
            assert_eq!(roster.add_closing(&keys, &record), is_new, "{kind}");
            assert_eq!([roster.has_removal(&removal), roster.has_closing(&record)], [is_taken; 2], "{kind}");
        }
    }
}

#[test]
fn digests_are_equal_only_for_the_same_removals_and_closings() {
    let digest = |codes: &[u32]| {
        let mut roster = create_roster(0, found());
        for code in codes {
            roster.add_removal(&StandInKeys::new(0), &remove(&found(), *code)).unwrap();
            hear(0, &mut roster, &close(&found(), *code, &[]));
        }
        (roster.digest_removals(), roster.digest_closings())
    };
    assert_eq!(digest(&[]), (None, None));
    assert_eq!(digest(&[1, 2]), digest(&[2, 1]));
    assert_ne!(digest(&[1, 2]).0, digest(&[1, 3]).0);
    assert_ne!(digest(&[1, 2]).1, digest(&[1, 3]).1);
}

#[test]
fn a_latecomer_is_shown_the_closing_of_its_own_code() {
    let mut roster = create_roster(0, found());
    let closing = close(&found(), 1_000, &[]);
    hear(0, &mut roster, &[closing.clone(), close(&found(), 1_001, &[])].concat());
    let pass = sign_pass(1, invite(&found(), 1_000, 1, 1).unwrap());
    assert_eq!(roster.add_pass(&StandInKeys::new(0), pass, 200), Err(Refused::Closed(closing)));
}

#[test]
fn a_node_knows_whether_it_was_removed_or_came_too_late() {
    for (is_removed, is_late) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut roster = create_roster(1, invite(&found(), 1_000, 1, 1).unwrap());
        roster.add_removal(&StandInKeys::new(1), &remove(&found(), if is_removed { 1_000 } else { 7 })).unwrap();
        hear(1, &mut roster, &close(&found(), 1_000, &[if is_late { 2 } else { 1 }]));
        assert_eq!((roster.is_removed(), roster.is_latecomer()), (is_removed || is_late, is_late));
        assert_eq!(roster.describe(&[]).is_latecomer, is_late && !is_removed);
    }
}

#[test]
fn the_status_names_each_code_with_its_inviter_members_and_end() {
    let mut roster = create_roster(0, found());
    assert!(admits(&mut roster, 1, &invite(&found(), 1_000, 2, 1).unwrap(), 1));
    roster.add_removal(&StandInKeys::new(0), &remove(&found(), 1_001)).unwrap();
    hear(0, &mut roster, &close(&found(), 1_000, &[1]));
    let founder = StandInKeys::new(0).identity();
    assert_eq!(roster.founder(), founder);
    let members = vec![StandInKeys::new(1).identity()];
    let unused = KnownCode { inviter: founder, ..KnownCode::default() };
    let closed = KnownCode { key: code_id(1_000), people: 2, members, is_closed: true, ..unused.clone() };
    let removed = KnownCode { key: code_id(1_001), is_removed: true, ..unused };
    assert_eq!(roster.describe(&[]).codes, [closed, removed]);
}

#[test]
fn the_size_limit_only_rises() {
    let keys = StandInKeys::new(0);
    let mut roster = create_roster(0, found());
    roster.state_size_limit(&keys, 100);
    assert_eq!(roster.size_limit(), Some(&sign_size_limit(0, found(), 100)));
    for (members, is_taken) in [(99, false), (100, false), (101, true)] {
        assert_eq!(roster.add_size_limit(&keys, sign_size_limit(0, found(), members)), is_taken, "{members}");
    }
}

fuzz_tests!(fuzz);

fn fuzz(run: Run) {
    let (keys, code) = (StandInKeys::new(1), StandInKeys::new(1_001));
    let inviter = invite(&found(), 1_000, 1, 1).unwrap();
    let samples = [inviter.invite(&keys, &code, [3; 16], 0).unwrap().to_bytes()];
    let closings = to_bytes(&ClosingMessage::Closings(ClosingList { closings: List::chop(close(&inviter, 7, &[2])) }));
    run.fuzz("closings", &[closings], |bytes| {
        let Ok(message) = from_bytes::<ClosingMessage>(bytes) else { return false };
        assert_eq!(from_bytes(&to_bytes(&message)).as_ref(), Ok(&message));
        if let ClosingMessage::Closings(list) = message {
            hear(0, &mut create_roster(0, found()), &list.closings);
        }
        true
    });
    run.fuzz("invites", &samples, |bytes| {
        let Ok(invite) = Invite::from_bytes(bytes) else { return false };
        assert_eq!(Invite::from_bytes(&invite.to_bytes()).as_ref(), Ok(&invite));
        invite.accept(&code, &keys.identity()).is_some()
    });
}
