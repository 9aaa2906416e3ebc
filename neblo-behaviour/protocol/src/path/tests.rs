use rand::SeedableRng;
use rand::rngs::StdRng;

use super::detours::{DetourClosed, DetourOpened, OpenDetour};
use super::next_hop::NextHop;
use super::*;
use crate::context::{Outputs, Time};
use crate::interface::{Status, StreamHeader};
use crate::leader_rpc::{LeaderRequest, SEALED_SIZES, Withdraw};
use crate::seal::Keys;
use crate::stand_in::StandInKeys;

type Out = Outputs<u32, Paths<u32>>;

/// `/ip4/203.0.113.7/tcp/80`.
const V4: &[u8] = &[4, 203, 0, 113, 7, 6, 0, 80];
/// `/ip6/2001:db8::1/tcp/80`.
const V6: &[u8] = &[41, 32, 1, 13, 184, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 6, 0, 80];

fn paths(me: u32) -> Paths<u32> {
    let config =
        PathConfig { p: 0.7, search_anew: None, max_streams: 8, max_streams_per_neighbour: 8, carry_rate: 1_000_000 };
    Paths::new(config, me)
}

fn view(subgroup: u32, leader: u32, relays: &[u32]) -> View<u32> {
    View {
        subgroup: OverlayAddr(u128::from(subgroup)),
        leader: Contact::bare(leader),
        leader_key: Some([0; 32]),
        relays: relays.iter().map(|relay| Contact::bare(*relay)).collect(),
    }
}

/// Lets the paths act at a second. Returns their outputs.
fn at(paths: &mut Paths<u32>, second: u64, act: impl FnOnce(&mut Paths<u32>, &mut PathCtx<'_, u32>)) -> Out {
    let mut out = Out::default();
    let mut rng = StdRng::seed_from_u64(paths.last_number);
    act(
        paths,
        &mut KeyCtx {
            now: Time(second * 1_000_000),
            unix: second,
            rng: &mut rng,
            keys: &StandInKeys::new(0),
            me: &Contact::bare(0),
            out: &mut out,
        },
    );
    out
}

#[test]
fn a_second_first_relay_raises_the_odds_of_exposure() {
    // Of the 45 pairs among ten members, 28 have neither of two colluders.
    for (first_relays, expected) in [(0, 0.0), (1, 0.2), (2, 17.0 / 45.0)] {
        assert!((odds_of_exposure_to(first_relays, 2, 10) - expected).abs() < 1e-9, "{first_relays}");
    }
    assert_eq!([odds_of_exposure_to(2, 1, 1), odds_of_exposure_to(2, 1, 0)], [1.0, 0.0]);
    let mut status = Status { carriers: 10, paths_ready: Purpose::ALL.to_vec(), ..Status::default() };
    assert_eq!(status.odds_of_exposure(2), odds_of_exposure_to(1, 2, 10));
    status.paths_building.push(Purpose::PublishingAgain);
    assert_eq!(status.odds_of_exposure(2), odds_of_exposure_to(2, 2, 10));
}

#[test]
fn a_leader_pauses_a_path_that_sends_bad_records() {
    let stand_in = StandInKeys::new(0);
    let keys: &dyn Keys<u32> = &stand_in;
    let mut rng = StdRng::seed_from_u64(1);
    let (secret, public) = keys.generate(&mut rng);
    let mut leader = paths(0);
    let subgroup = OverlayAddr(1);
    at(&mut leader, 0, |leader, ctx| leader.set_views(ctx, vec![view(1, 0, &[7])], None, Some(subgroup)));
    for id in [1, 2] {
        let open = PathMessage::Open(Open { id, subgroup, resume: [0; 16], left: None });
        at(&mut leader, 0, |leader, ctx| leader.on_message(ctx, &secret, 7, open));
    }
    let mut arrives = |second: u64, id: u64, sealed: Sealed| {
        let up = PathMessage::Up(Up { id, sealed, ticket: None });
        let out = at(&mut leader, second, |leader, ctx| leader.on_message(ctx, &secret, 7, up));
        out.events.iter().any(|event| matches!(event, PathEvent::RequestArrived { .. }))
    };
    let mut sound = || {
        let request = LeaderRequest::Withdraw(Withdraw { registration: [0; 16] });
        forwarding::seal::<u32, _>(keys, &mut rng, &public, &Envelope { reply: [0; 32], request }).unwrap()
    };
    assert!(arrives(0, 1, sound()));
    for _ in 0..ends::BAD_REQUESTS_PER_PATH.burst {
        assert!(!arrives(0, 1, Sealed::new(vec![1; SEALED_SIZES[0]]).unwrap()));
    }
    assert!(!arrives(0, 1, sound()), "the leader would open any number of records");
    assert!(arrives(0, 2, sound()), "another path has its own rate");
    assert!(arrives(1, 1, sound()), "the path has rested");
}

#[test]
fn a_leader_opens_requests_to_its_former_key_for_a_while_and_then_closes_their_path() {
    let (keys, mut rng): (&dyn Keys<u32>, _) = (&StandInKeys::new(0), StdRng::seed_from_u64(1));
    let ((former, public), (secret, _)) = (keys.generate(&mut rng), keys.generate(&mut rng));
    let (mut leader, subgroup) = (paths(0), OverlayAddr(1));
    at(&mut leader, 0, |leader, ctx| leader.set_views(ctx, vec![view(1, 0, &[7])], None, Some(subgroup)));
    let open = PathMessage::Open(Open { id: 1, subgroup, resume: [0; 16], left: None });
    at(&mut leader, 0, |leader, ctx| leader.on_message(ctx, &former, 7, open));
    let [during, after] = [Some(former), None].map(|former| {
        leader.set_former_secret(former);
        let request = LeaderRequest::Withdraw(Withdraw { registration: [0; 16] });
        let sealed = forwarding::seal::<u32, _>(keys, &mut rng, &public, &Envelope { reply: [0; 32], request });
        let up = PathMessage::Up(Up { id: 1, sealed: sealed.unwrap(), ticket: None });
        at(&mut leader, 0, |leader, ctx| leader.on_message(ctx, &secret, 7, up)).events
    });
    assert!(matches!((&during[..], &after[..]), ([PathEvent::RequestArrived { .. }], [PathEvent::EndLost(_)])));
}

/// Asks a leader, whose members are 7 and 8, for paths that end at once. Returns how many it accepts.
fn count_accepted_paths(leader: &mut Paths<u32>, second: u64, last_relay: u32, paths: u64) -> usize {
    let subgroup = OverlayAddr(1);
    let out = at(leader, second, |leader, ctx| {
        leader.set_views(ctx, vec![view(1, 0, &[7, 8])], None, Some(subgroup));
        for id in 0..paths {
            let open = Open { id, subgroup, resume: [0; 16], left: None };
            leader.on_message(ctx, &[0; 32], last_relay, PathMessage::Open(open));
            leader.on_message(ctx, &[0; 32], last_relay, PathMessage::Broken(Broken { id, up: true }));
        }
    });
    out.sent.iter().filter(|(_, message)| matches!(message, PathMessage::Opened(_))).count()
}

#[test]
fn a_leader_takes_paths_only_from_its_members() {
    assert_eq!(count_accepted_paths(&mut paths(0), 0, 77, 1), 0);
    assert_eq!(count_accepted_paths(&mut paths(0), 0, 7, 1), 1);
}

#[test]
fn a_neighbour_sets_up_512_paths_at_once_and_then_100_a_second() {
    let mut leader = paths(0);
    assert_eq!(count_accepted_paths(&mut leader, 0, 7, 600), 512);
    assert_eq!(count_accepted_paths(&mut leader, 0, 8, 1), 1, "another neighbour has its own rate");
    assert_eq!(count_accepted_paths(&mut leader, 1, 7, 600), 100);
}

#[test]
fn a_member_that_keeps_moving_keeps_few_paths() {
    const MOVES: u32 = 5;
    let mut member = paths(1);
    let ended = |out: &Out| {
        let ends = |message: &PathMessage<u32>| matches!(message, PathMessage::Broken(broken) if broken.up);
        out.sent.iter().filter(|(_, message)| ends(message)).count()
    };
    for subgroup in 0..=MOVES {
        let leader = 100 + 10 * subgroup;
        let relays = [leader + 1, leader + 2, leader + 3];
        let own = OverlayAddr(u128::from(subgroup));
        let mut out = at(&mut member, 1, |member, ctx| {
            member.set_views(ctx, vec![view(subgroup, leader, &relays)], Some(own), None);
            Purpose::ALL.into_iter().for_each(|purpose| member.open_path(ctx, purpose));
        });
        assert_eq!(ended(&out), 0, "a path ended at the time of the move");
        for (first, message) in out.sent.drain(..) {
            if let PathMessage::Open(open) = message {
                let opened = PathMessage::Opened(Opened { id: open.id });
                at(&mut member, 1, |member, ctx| member.on_message(ctx, &[0; 32], first, opened));
            }
        }
        assert_eq!(member.ready().len(), Purpose::ALL.len());
    }
    assert_eq!(member.own.iter().filter(|path| path.role == Role::Former).count(), 8);
    let out = at(&mut member, 60, |member, ctx| member.on_timer(ctx, PathTimer::ReportBreaks));
    assert_eq!(ended(&out), MOVES as usize * Purpose::ALL.len());
}

/// A publisher proves the ownership of its keys to the leader. Each proof costs two key exchanges, so it must not repeat them while it has
/// no path.
#[test]
fn a_path_has_a_leader_key_once_it_is_ready() {
    let mut member = paths(1);
    let out = at(&mut member, 0, |member, ctx| {
        member.set_views(ctx, vec![view(1, 0, &[7, 8])], Some(OverlayAddr(1)), None);
        member.open_path(ctx, Purpose::Publishing);
    });
    assert_eq!(member.leader_key(Purpose::Publishing), None);
    let Some((first, PathMessage::Open(open))) = out.sent.last() else { panic!("no path setup") };
    let opened = PathMessage::Opened(Opened { id: open.id });
    at(&mut member, 0, |member, ctx| member.on_message(ctx, &[0; 32], *first, opened));
    assert_eq!(member.leader_key(Purpose::Publishing), Some([0; 32]));
}

/// The place of a check would tell the leader how far from the owner a relay stands.
#[test]
fn the_checks_of_repair_values_reach_the_leader_in_a_random_order() {
    let mut owner = paths(1);
    let out = at(&mut owner, 0, |owner, ctx| {
        owner.set_views(ctx, vec![view(1, 0, &[7, 8])], Some(OverlayAddr(1)), None);
        owner.open_path(ctx, Purpose::Publishing);
    });
    let Some((first, PathMessage::Open(open))) = out.sent.last() else { panic!("no path setup") };
    let out = at(&mut owner, 0, |owner, ctx| {
        owner.on_message(ctx, &[0; 32], *first, PathMessage::Opened(Opened { id: open.id }));
        owner.send_checks(ctx, Purpose::Publishing, open.resume);
    });
    let lists = out.sent.iter().filter_map(|(_, message)| {
        let PathMessage::Up(up) = message else { return None };
        let LeaderRequest::Vouch(vouch) = StandInKeys::read_request(&up.sealed)? else { return None };
        Some(vouch.checks)
    });
    let [one, other] = &lists.collect::<Vec<_>>()[..] else { panic!("the owner has not sent two lists") };
    assert_ne!(one, other);
    assert!(one.iter().all(|check| other.contains(check)));
}

/// Creates the last relay of a path. Its previous hop is 7, where the path has the id 1. Also returns the path's id at the leader, 0.
fn last_relay() -> (Paths<u32>, u64) {
    let mut relay = paths(5);
    let open = PathMessage::Open(Open { id: 1, subgroup: OverlayAddr(1), resume: [0; 16], left: Some(1) });
    let out = at(&mut relay, 0, |relay, ctx| {
        relay.set_views(ctx, vec![view(1, 0, &[7, 8])], None, None);
        relay.on_message(ctx, &[0; 32], 7, open);
    });
    match out.sent.last() {
        Some((0, PathMessage::Open(open))) => (relay, open.id),
        _ => panic!("the relay does not extend the path to the leader"),
    }
}

/// Sends records of this size in both directions of such a path at once. Returns how many the relay forwards.
fn count_forwarded_records(size: usize, records: usize) -> usize {
    let (mut relay, id) = last_relay();
    at(&mut relay, 0, |relay, ctx| relay.on_message(ctx, &[0; 32], 0, PathMessage::Opened(Opened { id })));
    let sealed = Sealed::new(vec![1; size]).unwrap();
    let out = at(&mut relay, 0, |relay, ctx| {
        for _ in 0..records {
            relay.on_message(ctx, &[0; 32], 7, PathMessage::Up(Up { id: 1, sealed: sealed.clone(), ticket: None }));
            relay.on_message(ctx, &[0; 32], 0, PathMessage::Down(Down { id, sealed: sealed.clone(), ticket: None }));
        }
    });
    out.sent.len()
}

/// A record of another size could be recognised further along its path.
#[test]
fn a_relay_forwards_records_of_two_sizes_only() {
    let [small, large] = SEALED_SIZES;
    let forwarded = [small - 1, small, small + 1, large - 1, large].map(|size| count_forwarded_records(size, 1));
    assert_eq!(forwarded, [0, 2, 0, 0, 2]);
}

#[test]
fn a_relay_forwards_the_records_of_each_neighbour_at_a_limited_rate() {
    // The megabyte of one second has room for 61 large records.
    assert_eq!(count_forwarded_records(SEALED_SIZES[1], 70), 2 * 61);
}

/// The header of an early stream over that path.
fn early_header(ticket: u8) -> StreamHeader {
    StreamHeader { link: Some(1), ticket: [ticket; 16], version: 1, download: None, early: true }
}

/// Returns the value that a ticket from this previous hop has on the link to the leader.
fn rename(relay: &Paths<u32>, previous: u32, ticket: u8) -> [u8; 16] {
    relay.rename_stream(previous, &early_header(ticket)).ticket
}

#[test]
fn a_last_relay_holds_an_early_stream_until_the_leader_says_where_it_goes() {
    let header = StreamHeader { link: None, ticket: [4; 16], early: false, ..early_header(9) };
    let forwarded = |stream| PathEvent::ForwardStream { stream, next: Contact::bare(3), header: header.clone() };
    for early in [true, false] {
        let (mut relay, id) = last_relay();
        let out = at(&mut relay, 0, |relay, ctx| relay.on_stream_request(ctx, 5, 7, &early_header(9)));
        assert!(out.events.is_empty());
        let bind = Bind { id, ticket: rename(&relay, 7, 9), next: Contact::bare(3), next_ticket: [4; 16], early };
        let bind = PathMessage::Bind(bind);
        let out = at(&mut relay, 1, |relay, ctx| relay.on_message(ctx, &[0; 32], 0, bind));
        if early {
            assert_eq!(out.events, [forwarded(5)]);
            continue;
        }
        // The leader has chosen a ticket that the early stream does not name. A usual stream still passes.
        assert_eq!(out.events, [PathEvent::RefuseStream { stream: 5, reason: Refusal::Unknown }]);
        let usual = StreamHeader { early: false, ..early_header(9) };
        let out = at(&mut relay, 1, |relay, ctx| relay.on_stream_request(ctx, 6, 7, &usual));
        assert_eq!(out.events, [forwarded(6)]);
    }
}

/// Counts the next hops of a relay in 3,000 draws, each with its count. The leader is 0.
fn count_next_hops(
    relay: &mut Paths<u32>,
    members: &View<u32>,
    previous: u32,
    left: u8,
) -> BTreeMap<(u32, Option<u8>), u32> {
    let mut counts = BTreeMap::new();
    at(relay, 0, |relay, ctx| {
        for _ in 0..3_000 {
            let hop = match relay.choose_next_hop(ctx, &members.relays, previous, Some(left)) {
                NextHop::Relay { contact, left } => (contact.peer, left),
                NextHop::Leader => (0, None),
            };
            *counts.entry(hop).or_default() += 1;
        }
    });
    counts
}

fn list_next_hops(relay: &mut Paths<u32>, members: &View<u32>, previous: u32, left: u8) -> Vec<u32> {
    count_next_hops(relay, members, previous, left).into_keys().map(|(peer, _)| peer).collect()
}

/// Last relays connect to those of other paths.
#[test]
fn the_last_relay_is_open_to_all_others_if_there_is_such_a_member() {
    let mut members = view(1, 0, &[1, 6, 7]);
    members.relays.extend([Contact::new(2, vec![V6.to_vec()]), Contact::new(3, vec![V4.to_vec()])]);
    for expected in [&[3][..], &[2], &[0, 1, 6, 7]] {
        assert_eq!(list_next_hops(&mut paths(5), &members, 9, 2), expected);
        members.relays.pop();
    }
}

#[test]
fn each_member_of_a_small_subgroup_has_the_same_chance_to_be_last() {
    let counts = count_next_hops(&mut paths(5), &view(1, 0, &[1, 2, 3]), 1, 2);
    assert_eq!(Vec::from_iter(counts.keys().copied()), [(0, None), (1, Some(1)), (2, Some(1)), (3, Some(1))]);
    assert!(counts.values().all(|count| count.abs_diff(750) < 75), "{counts:?}");
}

#[test]
fn a_path_goes_back_only_to_a_last_relay_from_a_small_pool() {
    assert_eq!(list_next_hops(&mut paths(5), &view(1, 0, &[1, 2, 3]), 1, 3), [2, 3]);
    let many: Vec<u32> = (10..29).collect();
    assert_eq!(list_next_hops(&mut paths(5), &view(1, 0, &many), 10, 2), many[1..]);
}

#[test]
fn with_three_living_members_the_first_relay_draws_the_last() {
    let mut repairing = paths(5);
    repairing.backed_off.add_dead(Time(0), 3);
    for (mut relay, members, left) in [(paths(5), view(1, 0, &[1, 2]), 2), (repairing, view(1, 0, &[1, 2, 3]), 3)] {
        let counts = count_next_hops(&mut relay, &members, 1, left);
        assert_eq!(Vec::from_iter(counts.keys().copied()), [(0, None), (1, Some(1)), (2, Some(1))]);
        assert!(counts.values().zip([1_200, 1_200, 600]).all(|(count, due)| count.abs_diff(due) < 90), "{counts:?}");
    }
}

#[test]
fn only_a_member_with_a_listed_first_relay_among_three_skips_it() {
    let count_first_hops = |members: View<u32>, first| {
        let mut counts = BTreeMap::<_, u32>::new();
        at(&mut paths(5), 0, |owner, ctx| {
            for _ in 0..3_000 {
                let (hop, left) = owner.choose_first_hop(ctx, &members, Contact::bare(first));
                *counts.entry((hop.peer, left)).or_default() += 1;
            }
        });
        Vec::from_iter(counts)
    };
    assert!(matches!(count_first_hops(view(1, 0, &[1, 2]), 1)[..], [((1, 2), _), ((2, 1), 440..560)]));
    assert_eq!(count_first_hops(view(1, 0, &[1, 2]), 9), [((9, 3), 3_000)]);
    assert_eq!(count_first_hops(view(1, 5, &[1, 2, 3]), 1), [((1, 2), 3_000)]);
    assert_eq!(count_first_hops(view(1, 0, &[1, 2, 3]), 1), [((1, 3), 3_000)]);
}

/// Its router blocks incoming connections over IPv4 alone.
#[test]
fn a_peer_with_a_public_ipv6_address_still_picks_relays_with_ipv4() {
    let mut members = view(1, 0, &[1, 6]);
    members.relays.push(Contact::new(2, vec![V4.to_vec()]));
    let mut relay = paths(5);
    let me = Contact::new(5, vec![V6.to_vec()]);
    assert!(relay.set_contact(&me));
    assert!(!list_next_hops(&mut relay, &members, 9, 2).contains(&2));
    relay.record_connection(V4);
    assert_eq!(list_next_hops(&mut relay, &members, 9, 2), [2]);
    assert!(!relay.set_contact(&me), "it remembers IPv4");
}

/// The leader names the ticket that the stream over the other path has.
#[test]
fn an_early_stream_over_another_path_is_not_forwarded() {
    let (mut relay, id) = last_relay();
    relay.last_number += 1;
    let out = at(&mut relay, 0, |relay, ctx| {
        let open = Open { id: 1, subgroup: OverlayAddr(1), resume: [0; 16], left: Some(1) };
        relay.on_message(ctx, &[0; 32], 8, PathMessage::Open(open));
        relay.on_stream_request(ctx, 5, 7, &early_header(9));
        relay.on_stream_request(ctx, 6, 8, &early_header(9));
        for previous in [8, 7] {
            let ticket = rename(relay, previous, 9);
            let bind = Bind { id, ticket, next: Contact::bare(3), next_ticket: [4; 16], early: true };
            relay.on_message(ctx, &[0; 32], 0, PathMessage::Bind(bind));
        }
    });
    assert!(
        matches!(out.events[..], [PathEvent::AwaitsAnswer(0), PathEvent::ForwardStream { stream: 5, .. }]),
        "{:?}",
        out.events
    );
}

#[test]
fn a_ticket_works_only_on_the_path_for_which_the_leader_has_bound_it() {
    let (mut relay, id) = last_relay();
    relay.last_number += 1;
    let header = StreamHeader { early: false, ..early_header(9) };
    at(&mut relay, 0, |relay, ctx| {
        let open = Open { id: 1, subgroup: OverlayAddr(1), resume: [0; 16], left: Some(1) };
        relay.on_message(ctx, &[0; 32], 8, PathMessage::Open(open));
        for previous in [8, 7] {
            let ticket = rename(relay, previous, 9);
            let bind = Bind { id, ticket, next: Contact::bare(3), next_ticket: [4; 16], early: false };
            relay.on_message(ctx, &[0; 32], 0, PathMessage::Bind(bind));
        }
    });
    for (previous, is_bound) in [(8_u32, false), (7, true)] {
        let out = at(&mut relay, 0, |relay, ctx| relay.on_stream_request(ctx, u64::from(previous), previous, &header));
        let is_forwarded = out.events.iter().any(|event| matches!(event, PathEvent::ForwardStream { .. }));
        assert_eq!(is_forwarded, is_bound, "{:?}", out.events);
    }
}

#[test]
fn a_stream_that_returns_to_its_neighbour_counts_twice() {
    let (mut relay, id) = last_relay();
    for stream in 0..6 {
        let header = early_header(stream as u8);
        let ticket = rename(&relay, 7, stream as u8);
        let bind = Bind { id, ticket, next: Contact::bare(7), next_ticket: [9; 16], early: true };
        let out = at(&mut relay, 0, |relay, ctx| {
            relay.on_message(ctx, &[0; 32], 0, PathMessage::Bind(bind));
            relay.on_stream_request(ctx, stream, 7, &header);
        });
        assert_eq!(out.events.contains(&PathEvent::RefuseStream { stream, reason: Refusal::Full }), stream >= 4);
    }
}

#[test]
fn a_last_relay_holds_few_early_streams_and_only_briefly() {
    let (mut relay, _) = last_relay();
    for stream in 0..20 {
        let header = early_header(stream as u8);
        let out = at(&mut relay, 0, |relay, ctx| relay.on_stream_request(ctx, stream, 7, &header));
        let is_full = out.events == [PathEvent::RefuseStream { stream, reason: Refusal::Full }];
        assert_eq!((is_full, out.events.len()), (stream >= 16, usize::from(is_full)));
    }
    let mut refused = |second| {
        let out = at(&mut relay, second, |relay, ctx| relay.on_timer(ctx, PathTimer::RefuseEarly));
        out.events.len()
    };
    assert_eq!([refused(2), refused(3), refused(4)], [0, 16, 0]);
}

/// A leader could send something over all paths each second, to see whose owner has just left.
#[test]
fn a_leader_cannot_find_out_early_who_has_left() {
    let (owner, leader) = (3, 0);
    let mut relay = paths(5);
    at(&mut relay, 1, |relay, ctx| {
        relay.set_views(ctx, vec![view(1, leader, &[6, 7])], None, None);
        let open = Open { id: 9, subgroup: OverlayAddr(1), resume: [0; 16], left: Some(1) };
        relay.on_message(ctx, &[0; 32], owner, PathMessage::Open(open));
    });
    let (_, (next, id)) = relay.relayed_links().next().expect("a path");
    assert_eq!(next, leader);
    let opened = PathMessage::Opened(Opened { id });
    at(&mut relay, 1, |relay, ctx| relay.on_message(ctx, &[0; 32], leader, opened));
    at(&mut relay, 2, |relay, ctx| relay.on_peer_dead(ctx, owner));
    let down = PathMessage::Down(Down { id, sealed: Sealed::new(vec![1; SEALED_SIZES[0]]).unwrap(), ticket: None });
    let out = at(&mut relay, 3, |relay, ctx| relay.on_message(ctx, &[0; 32], leader, down));
    assert!(out.sent.is_empty(), "{:?}", out.sent);
    let out = at(&mut relay, 60, |relay, ctx| relay.on_timer(ctx, PathTimer::ReportBreaks));
    assert!(matches!(&out.sent[..], [(0, PathMessage::Broken(broken))] if broken.up && broken.id == id));
}

/// Slow lines state their speeds last, one after another, and the owner hears of each before some relays do.
#[test]
fn paths_are_replaced_once_all_members_know_the_slow_ones() {
    let (mut owner, relays): (_, Vec<u32>) = (paths(1), (2..=13).collect());
    owner.config.search_anew = Some(Duration::from_secs(3_600));
    let state_up_to = |owner: &mut Paths<u32>, second, last: u32| {
        owner.set_speeds((1..=last).map(|peer| (peer, if peer <= 7 { 3_418 } else { 427 })).collect());
        at(owner, second, |owner, ctx| owner.set_views(ctx, vec![view(1, 0, &relays)], Some(OverlayAddr(1)), None))
    };
    let confirm = |owner: &mut Paths<u32>, second, out: &Out| {
        let opens = out.sent.iter().filter_map(|(first, message)| match message {
            PathMessage::Open(open) => Some((*first, PathMessage::Opened(Opened { id: open.id }))),
            _ => None,
        });
        let confirm = |(first, opened)| at(owner, second, |owner, ctx| owner.on_message(ctx, &[0; 32], first, opened));
        opens.map(confirm).count()
    };
    let expire = |owner: &mut Paths<u32>, second, timer| at(owner, second, |owner, ctx| owner.on_timer(ctx, timer));
    state_up_to(&mut owner, 0, 7);
    let purposes = [Purpose::Publishing, Purpose::Downloading];
    let out = at(&mut owner, 0, |owner, ctx| purposes.into_iter().for_each(|purpose| owner.open_path(ctx, purpose)));
    assert_eq!(confirm(&mut owner, 0, &out), 2);

    // Too few have stated a speed.
    assert!(state_up_to(&mut owner, 1, 9).sent.is_empty() && owner.timers.get(PathTimer::ReplaceSlowed).is_none());
    assert!(state_up_to(&mut owner, 2, 10).sent.is_empty());
    owner.last_number += 1;
    let out = expire(&mut owner, 3, PathTimer::ReplaceSlowed);
    assert_eq!(confirm(&mut owner, 3, &out), 1);
    assert_eq!((owner.ready(), owner.later()), (vec![Purpose::Publishing], vec![Purpose::Downloading]));
    assert!(owner.first_link(Purpose::Publishing).is_some_and(|(first, _)| first <= 7 || first > 10));
    assert_eq!(expire(&mut owner, 4, PathTimer::ReportFaster).events, [PathEvent::Faster]);

    // Relays have left out the last three already. Only a first relay among them needs another path.
    let has_slow_first = owner.own.iter().any(|path| path.first().is_some_and(|first| first.peer > 10));
    state_up_to(&mut owner, 5, 13);
    assert_eq!(owner.timers.get(PathTimer::ReplaceSlowed).is_some(), has_slow_first);
}

/// Creates a member of a subgroup that peer 0 leads, and in which the peers 1 to 4 relay.
fn create_member(me: u32) -> Paths<u32> {
    let mut member = paths(me);
    let relays: Vec<_> = (1..=4).filter(|relay| *relay != me).collect();
    at(&mut member, 0, |member, ctx| member.set_views(ctx, vec![view(1, 0, &relays)], Some(OverlayAddr(1)), None));
    member
}

/// Returns the peer to which a last relay sends a stream for the last relay 2, and the id in its header.
fn cross(last_relay: &mut Paths<u32>, second: u64) -> (u32, Option<u64>) {
    let header = StreamHeader { link: None, ticket: [7; 16], version: 1, download: None, early: false };
    let (next, header) = last_relay.apply_detour(Time(second * 1_000_000), Contact::bare(2), header);
    (next.peer, header.link)
}

fn list_detour_messages(done: Out) -> Vec<(u32, DetourMessage<u32>)> {
    let messages = done.events.into_iter().filter_map(|event| match event {
        PathEvent::SendDetour { to, message } => Some((to.peer, message)),
        _ => None,
    });
    messages.collect()
}

fn find_detour_request(messages: &[(u32, DetourMessage<u32>)]) -> (u32, u64) {
    let [(via, DetourMessage::Open(open))] = messages else { panic!("{messages:?}") };
    (*via, open.id)
}

#[test]
fn streams_take_a_detour_only_while_the_other_last_relay_is_out_of_reach() {
    let mut last_relay = create_member(1);
    assert_eq!(cross(&mut last_relay, 1), (2, None));
    let done = at(&mut last_relay, 2, |last_relay, ctx| last_relay.on_peer_dead(ctx, 2));
    let (via, id) = find_detour_request(&list_detour_messages(done));
    let opened = DetourMessage::Opened(DetourOpened { id });
    at(&mut last_relay, 2, |last_relay, ctx| last_relay.on_detour_message(ctx, 0, opened.clone()));
    assert_eq!(cross(&mut last_relay, 2), (2, None), "only the member that was asked can answer");
    at(&mut last_relay, 2, |last_relay, ctx| last_relay.on_detour_message(ctx, via, opened));
    assert_eq!(cross(&mut last_relay, 3), (via, Some(id)));
    last_relay.end_detour_to(2);
    assert_eq!(cross(&mut last_relay, 4), (2, None));
}

#[test]
fn a_last_relay_asks_each_member_once_for_a_detour_and_the_leader_last() {
    let mut last_relay = create_member(1);
    cross(&mut last_relay, 1);
    let mut sent = list_detour_messages(at(&mut last_relay, 2, |last_relay, ctx| last_relay.on_peer_dead(ctx, 2)));
    let asked = [(); 3].map(|()| {
        let (via, id) = find_detour_request(&sent);
        let closed = DetourMessage::Closed(DetourClosed { id });
        sent = list_detour_messages(at(&mut last_relay, 2, |last_relay, ctx| {
            last_relay.on_detour_message(ctx, via, closed)
        }));
        via
    });
    assert!(matches!(asked, [3, 4, 0] | [4, 3, 0]), "{asked:?}");
    assert!(sent.is_empty());
}

#[test]
fn a_member_carries_few_detours_and_none_for_strangers() {
    let mut member = create_member(3);
    let mut count_accepted = |from: u32, next: u32| {
        let mut answers = Vec::new();
        for id in 0..100 {
            let open = DetourMessage::Open(OpenDetour { id, next: Contact::bare(next) });
            let done = at(&mut member, 1, |member, ctx| member.on_detour_message(ctx, from, open));
            answers.extend(list_detour_messages(done));
        }
        assert_eq!(answers.len(), 100);
        answers.iter().filter(|(_, answer)| matches!(answer, DetourMessage::Opened(_))).count()
    };
    assert_eq!(count_accepted(77, 2), 0);
    assert_eq!(count_accepted(1, 1), 0);
    assert_eq!(count_accepted(1, 2), 16);
    assert_eq!(count_accepted(4, 2), 16);
}
