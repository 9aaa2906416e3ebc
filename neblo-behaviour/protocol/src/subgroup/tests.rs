//! Tests that members and leaders check what they receive. The simulator tests how subgroups form.

use rand::SeedableRng;
use rand::rngs::StdRng;

use super::*;
use crate::codec::{Blob, List, to_bytes};
use crate::context::Outputs;
use crate::seal::Keys;
use crate::stand_in::StandInKeys;

type Out = Outputs<u32, Subgroups<u32>>;

const SUBGROUP: OverlayAddr = OverlayAddr(5);
const LEADER: u32 = 0;
const MEMBER: u32 = 1;
const FELLOW: u32 = 2;
const NEWCOMER: u32 = 3;

const OTHER_SUBGROUP: OverlayAddr = OverlayAddr(6);
const OTHER_LEADER: u32 = 4;

fn act(peer: &mut Subgroups<u32>, act: impl FnOnce(&mut Subgroups<u32>, &mut SubgroupCtx<'_, u32>)) -> Out {
    let mut out = Out::default();
    let rng = &mut StdRng::seed_from_u64(1);
    let keys = &StandInKeys::new(peer.me);
    let me = &Contact::bare(peer.me);
    act(peer, &mut KeyCtx { now: Time(0), unix: 0, rng, keys, me, out: &mut out });
    out
}

fn create_peer(me: u32) -> Subgroups<u32> {
    Subgroups::new(SubgroupConfig::new("test", 75), me, [0; 32])
}

fn create_leader() -> Subgroups<u32> {
    let mut leader = create_peer(LEADER);
    act(&mut leader, |leader, ctx| leader.create(ctx, SUBGROUP));
    leader
}

/// Returns a statement in the name of `peer`.
fn sign_statement(peer: u32, subgroup: OverlayAddr, signer: u32) -> Statement<u32> {
    let statement = Statement::of(&StandInKeys::new(peer), &Contact::bare(peer), [0; 32], subgroup, 3_600, false);
    statement.sign(&StandInKeys::new(signer))
}

/// Returns the first list, or with a newcomer the second.
fn sign_list(newcomer: Option<Statement<u32>>, signer: u32) -> MemberList<u32> {
    let version = if newcomer.is_some() { 2 } else { 1 };
    let statements = [LEADER, MEMBER, FELLOW].map(|peer| sign_statement(peer, SUBGROUP, peer));
    let members = List::chop(statements.into_iter().chain(newcomer).map(Into::into).collect());
    let list = MemberList { subgroup: SUBGROUP, term: 1, version, members, signature: Blob::default() };
    list.sign(&StandInKeys::new(signer))
}

/// Gives a member the second list, as `wrap` puts it into a message from `from`.
///
/// It must take the list only if the leader has signed the list, and the newcomer its own statement.
#[track_caller]
fn check_signatures_of_next_list(from: u32, wrap: fn(MemberList<u32>) -> SubgroupMessage<u32>) {
    for (list_signer, statement_signer, version) in [(FELLOW, NEWCOMER, 1), (LEADER, LEADER, 1), (LEADER, NEWCOMER, 2)]
    {
        let mut member = create_peer(MEMBER);
        let next = sign_list(Some(sign_statement(NEWCOMER, SUBGROUP, statement_signer)), list_signer);
        act(&mut member, |member, ctx| {
            member.set_membership(ctx, Place::Home, sign_list(None, LEADER).into());
            member.on_message(ctx, from, wrap(next));
        });
        assert_eq!(member.home().unwrap().list.version, version, "signed by {list_signer} and {statement_signer}");
    }
}

#[test]
fn a_list_needs_the_signatures_of_its_leader_and_its_members() {
    check_signatures_of_next_list(LEADER, SubgroupMessage::Members);
}

#[test]
fn a_forwarded_list_needs_the_signatures_of_its_leader_and_its_members() {
    check_signatures_of_next_list(FELLOW, SubgroupMessage::Members);
}

#[test]
fn a_change_of_the_list_needs_the_signatures_of_its_leader_and_its_newcomers() {
    check_signatures_of_next_list(LEADER, |list| {
        SubgroupMessage::Change(MemberChange {
            subgroup: list.subgroup,
            term: list.term,
            version: list.version,
            removed: List::default(),
            added: List::chop(list.member(NEWCOMER).into_iter().cloned().collect()),
            signature: list.signature,
            moved: List::default(),
        })
    });
}

#[test]
fn a_leader_lists_only_a_newcomer_that_has_signed_its_statement() {
    for signer in [FELLOW, NEWCOMER] {
        let mut leader = create_leader();
        let join = JoinSubgroup { statement: sign_statement(NEWCOMER, SUBGROUP, signer) };
        act(&mut leader, |leader, ctx| leader.on_message(ctx, NEWCOMER, SubgroupMessage::Join(join)));
        assert_eq!(leader.home().unwrap().list.member(NEWCOMER).is_some(), signer == NEWCOMER);
    }
}

#[test]
fn a_leader_of_a_small_subgroup_takes_three_members_from_one_network() {
    let mut leader = create_leader();
    leader.config.full = 16;
    let networks = [1, 2, 3, 4, 9, 9, 9, 9, 5];
    let mut refused = Vec::new();
    for (host, network) in (10_u8..).zip(networks) {
        let peer = u32::from(host);
        // These are the bytes of `/ip4/203.1.<network>.<host>/tcp/80`.
        leader.record_origin(peer, &[4, 203, 1, network, host, 6, 0, 80]);
        let join = JoinSubgroup { statement: sign_statement(peer, SUBGROUP, peer) };
        act(&mut leader, |leader, ctx| leader.on_message(ctx, peer, SubgroupMessage::Join(join)));
        if leader.home().unwrap().list.member(peer).is_none() {
            refused.push(peer);
        }
    }
    assert_eq!(refused, [17]);
}

/// Returns a row with the other leader's real statement.
fn sign_row(signer: u32) -> LeaderRow<u32> {
    let statement = sign_statement(OTHER_LEADER, OTHER_SUBGROUP, OTHER_LEADER).into();
    LeaderRow { statement, term: 1, size: 3, full: 75, signature: Blob::default() }.sign(&StandInKeys::new(signer))
}

#[test]
fn only_a_signed_greeting_makes_another_leader_a_neighbour() {
    for signer in [FELLOW, OTHER_LEADER] {
        let mut leader = create_leader();
        let hello = SubgroupMessage::LeaderHello(LeaderHello { row: sign_row(signer), answer: false });
        let out = act(&mut leader, |leader, ctx| leader.on_message(ctx, OTHER_LEADER, hello));
        let is_linked = out.events.contains(&SubgroupEvent::LeaderLink { peer: OTHER_LEADER, on: true });
        let is_known = leader.leader_of(OTHER_SUBGROUP).is_some();
        assert_eq!([is_linked, is_known], [signer == OTHER_LEADER; 2]);
    }
}

#[test]
fn a_reader_of_the_registry_takes_only_rows_that_their_leaders_have_signed() {
    for signer in [FELLOW, OTHER_LEADER] {
        let mut reader = create_leader();
        let answer = to_bytes(&Rows { rows: List::chop(vec![sign_row(signer)]), same: false });
        act(&mut reader, |reader, ctx| reader.on_registry_answer(ctx, 1, Ok(answer)));
        assert_eq!(reader.leader_of(OTHER_SUBGROUP).is_some(), signer == OTHER_LEADER);
    }
}

#[test]
fn a_statement_lasts_at_most_a_day_and_a_wrong_time_zone() {
    let keys = StandInKeys::new(MEMBER);
    for (left, is_valid) in [(0, false), (1, true), (38 * 3_600, true), (38 * 3_600 + 1, false)] {
        let statement = Statement::of(&keys, &Contact::bare(MEMBER), [0; 32], SUBGROUP, 1_000 + left, false);
        assert_eq!(statement.is_valid(&keys, &JoinCost::new("test", 0), 1_000), is_valid, "{left} seconds");
    }
}

#[test]
fn a_statement_has_at_most_four_short_addresses() {
    let keys = StandInKeys::new(MEMBER);
    let create_contact = |lengths: &[usize]| Contact::new(MEMBER, lengths.iter().map(|len| vec![0; *len]).collect());
    let own = Statement::of(&keys, &create_contact(&[65, 64, 1, 2, 3, 4]), [0; 32], SUBGROUP, 3_600, false);
    assert!(own.contact.is_same(&create_contact(&[64, 1, 2, 3])));
    for (lengths, is_valid) in [(vec![64; 4], true), (vec![1; 5], false), (vec![1, 65], false)] {
        let statement = Statement { contact: create_contact(&lengths), ..own.clone() }.sign(&keys);
        assert_eq!(statement.is_valid(&keys, &JoinCost::new("test", 0), 0), is_valid, "{lengths:?}");
    }
}

#[test]
fn a_statement_needs_its_proof_of_work() {
    let keys = StandInKeys::new(MEMBER);
    let cost = JoinCost::new("test", 4);
    for is_paid in [false, true] {
        let paid = (0..1_000).find(|nonce| cost.is_paid(&keys.identity(), 0, *nonce) == is_paid).unwrap();
        let statement = Statement { paid, ..sign_statement(MEMBER, SUBGROUP, MEMBER) }.sign(&keys);
        assert_eq!(statement.is_valid(&keys, &cost, 0), is_paid);
    }
}

#[test]
fn a_signed_row_expires_with_its_statement() {
    for (unix, is_valid) in [(3_599, true), (3_600, false)] {
        assert_eq!(
            sign_row(OTHER_LEADER).is_valid(&StandInKeys::new(MEMBER), &JoinCost::new("test", 0), unix),
            is_valid
        );
    }
}

#[test]
fn a_subgroup_is_full_once_its_size_reaches_its_limit() {
    for (size, is_full) in [(None, false), (Some(74), false), (Some(75), true), (Some(76), true)] {
        let info = SubgroupInfo::<u32> { request: 1, subgroup: Some(SUBGROUP), leader: None, size, full: Some(75) };
        assert_eq!(info.is_full(), is_full, "{size:?}");
    }
}

#[test]
fn the_size_of_a_list_leaves_out_its_guests() {
    for (guest, size) in [(false, 4), (true, 3)] {
        let newcomer = Statement { guest, ..sign_statement(NEWCOMER, SUBGROUP, NEWCOMER) };
        assert_eq!(sign_list(Some(newcomer), LEADER).size(), size);
    }
}

#[test]
fn only_roots_of_one_version_with_other_members_contradict_each_other() {
    let root = sign_list(None, LEADER).list_root();
    let other = ListRoot { members: [7; 32], ..root.clone() };
    assert!(root.contradicts(&other) && !root.contradicts(&root));
    assert!(!root.contradicts(&ListRoot { subgroup: OTHER_SUBGROUP, ..other.clone() }));
    assert!(!root.contradicts(&ListRoot { term: 2, ..other.clone() }));
    assert!(!root.contradicts(&ListRoot { version: 2, ..other }));
}

#[test]
fn only_the_registered_leader_unregisters_and_not_for_an_earlier_term() {
    for (signer, term, is_valid) in
        [(OTHER_LEADER, 0, false), (OTHER_LEADER, 1, true), (OTHER_LEADER, 2, true), (FELLOW, 1, false)]
    {
        let request = Unregister::of(&StandInKeys::new(signer), OTHER_SUBGROUP, term);
        assert_eq!(
            request.is_valid(&StandInKeys::new(MEMBER), &sign_row(OTHER_LEADER)),
            is_valid,
            "{signer} in term {term}"
        );
    }
}

#[test]
fn a_question_for_the_subgroup_marks_a_newcomer_and_a_leaders_news_do_not() {
    assert!(SubgroupMessage::<u32>::AskSubgroup(AskSubgroup { request: 1 }).is_from_newcomer());
    assert!(!SubgroupMessage::LeaderNews(sign_row(OTHER_LEADER)).is_from_newcomer());
}
