use neblo_fuzz::{Run, fuzz_tests};
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::*;
use crate::codec::{Blob, List, from_bytes, to_bytes};
use crate::context::Contact;
use crate::stand_in::StandInKeys;

fn found() -> Chain {
    Chain::found(&StandInKeys::new(0))
}

/// Returns the chain of `member`, who has used a code of the peer at the end of `inviter`.
fn invite(inviter: &Chain, code: u32, people: u8, member: u32) -> Option<Chain> {
    let keys = StandInKeys::new(u32::from_le_bytes(*inviter.member().first_chunk().unwrap()));
    let code = StandInKeys::new(code);
    inviter.invite(&keys, &code, [0; 16], people)?.accept(&code, &StandInKeys::new(member).identity())
}

fn create_roster(me: u32, chain: Chain) -> Roster<u32> {
    Roster::new(&StandInKeys::new(me), me, &Circle::new(chain, Vec::new()))
}

fn sign_pass(peer: u32, chain: Chain) -> Pass<u32> {
    create_roster(peer, chain).sign_pass(&StandInKeys::new(peer), &Contact::bare(peer), 1)
}

fn code_id(code: u32) -> CodeKey {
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
    assert_eq!(invite(&chain, 2_000, 0, 9), None);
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
    assert_eq!(restarted.describe(&[]).nodes.len(), 11 + 3);
}

/// Returns the records by which the peer at the end of `by` closes a code at the time 100.
fn close(by: &Chain, code: u32, members: &[u32]) -> Vec<ClosingRecord> {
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
