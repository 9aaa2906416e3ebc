//! Every member has all publications of the network, and nobody learns what it looks for.

mod figures;
mod hostile;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use neblo_protocol::OverlayAddr;
use neblo_protocol::catalogue_rpc::CatalogueMessage;
use neblo_protocol::directory::DirectoryMessage;
use neblo_protocol::interface::{Announcement, CatalogueState, Command, Event, Hit, PublicationId, ShelfRow};
use neblo_protocol::leader_rpc::LeaderRequest;
use neblo_protocol::node::Frame;
use neblo_protocol::path::PathMessage;
use neblo_sim::StandInKeys;

use super::*;

/// Bytes of a file's metadata with a name of 25 letters.
const PAYLOAD: usize = 110;

fn create_announcement(nth: usize) -> Announcement {
    let mut secret = [1; 32];
    secret[..8].copy_from_slice(&(nth as u64).to_be_bytes());
    Announcement { secret, payload: format!("{:.<PAYLOAD$}", format!("file {nth} ")).into_bytes(), expiry_day: 30_000 }
}

fn publish(sim: &mut Simulation, peer: u32, nth: usize) {
    sim.command(peer, |token| Command::Announce { token, announcement: create_announcement(nth), allow_weak: false });
}

fn withdraw(sim: &mut Simulation, peer: u32, nth: usize) {
    use neblo_protocol::seal::Keys;
    let Announcement { secret, payload, expiry_day } = create_announcement(nth);
    let key = StandInKeys::new(peer).public(&secret);
    let publication: PublicationId = neblo_protocol::interface::publication_id(&key, expiry_day, &payload);
    sim.command(peer, |token| Command::Withdraw { token, publication });
}

fn follow(sim: &mut Simulation, peers: &[u32]) {
    for peer in peers {
        sim.command(*peer, |_| Command::FollowCatalogue { saved: Vec::new() });
    }
}

fn list_members(sim: &Simulation) -> Vec<u32> {
    sim.living().into_iter().filter(|peer| !sim.node(*peer).subgroups().leads()).collect()
}

fn find(sim: &Simulation, peer: u32, nth: usize) -> Option<Hit> {
    let payload = create_announcement(nth).payload;
    sim.node(peer)
        .catalogue()
        .rows()
        .find(|(_, row)| row.payload == payload)
        .map(|(subgroup, row)| row.to_hit(subgroup))
}

/// Waits until these peers have a whole catalogue of so many rows. Returns how long that took.
#[track_caller]
fn wait_for_rows(sim: &mut Simulation, peers: &[u32], rows: usize, seconds: u64) -> Duration {
    let (began, mut waiting) = (sim.now(), peers.to_vec());
    let describe =
        |sim: &Simulation, peer: u32| (sim.node(peer).catalogue().state(), sim.node(peer).catalogue().count_rows());
    let is_done = sim.run_until(Duration::from_secs(seconds), |sim| {
        waiting.retain(|peer| describe(sim, *peer) != (CatalogueState::Whole, rows));
        waiting.is_empty()
    });
    let others: Vec<_> = waiting.iter().take(5).map(|peer| (peer, describe(sim, *peer))).collect();
    assert!(is_done, "expected {rows} rows at {:?}: {others:?}", sim.now());
    sim.now().since(began)
}

/// Starts a network in which everybody follows the catalogue, and members have published `rows` files.
fn start_filled(seed: u64, n: usize, size: usize, rows: usize) -> (Simulation, Vec<u32>) {
    let mut sim = start_ready_network(seed, n, size);
    let (all, mut members) = (sim.living(), list_members(&sim));
    // The youngest subgroup may have fewer than four people. Its members cannot hide, so they publish nothing.
    members.retain(|peer| sim.node(*peer).subgroups().home().is_some_and(|home| home.list.members.len() >= 4));
    follow(&mut sim, &all);
    (0..rows).for_each(|nth| publish(&mut sim, members[nth % members.len()], nth));
    wait_for_rows(&mut sim, &all, rows, 30);
    (sim, members)
}

fn read_catalogue(frame: &Frame<u32>) -> Option<&CatalogueMessage<u32>> {
    match frame {
        Frame::Directory(DirectoryMessage::Catalogue(message)) => Some(message),
        _ => None,
    }
}

#[test]
fn a_publication_reaches_fifty_members_within_seconds_and_goes_as_fast() {
    for (seed, size) in all_seeds(5_000..5_004).zip([75, 75, 10, 10]) {
        let (mut sim, members) = start_filled(seed, 50, size, 200);
        let all = sim.living();
        publish(&mut sim, members[3], 999);
        let came = wait_for_rows(&mut sim, &all, 201, 10);
        withdraw(&mut sim, members[3], 999);
        let went = wait_for_rows(&mut sim, &all, 200, 10);
        println!("subgroups of {size}: came in {came:?}, went in {went:?}");
    }
}

#[test]
fn the_events_add_up_to_the_catalogue() {
    let (mut sim, members) = start_filled(seeds(5_005..5_006).start, 30, 10, 300);
    (0..100).for_each(|nth| withdraw(&mut sim, members[nth % members.len()], nth));
    let all = sim.living();
    wait_for_rows(&mut sim, &all, 200, 20);
    let mut seen = BTreeMap::<u32, BTreeMap<(OverlayAddr, u64), ShelfRow>>::new();
    for (_, peer, event) in sim.take_events() {
        if let Event::ShelfChanged { subgroup, added, removed } = event {
            let rows = seen.entry(peer).or_default();
            removed.iter().for_each(|number| assert!(rows.remove(&(subgroup, *number)).is_some()));
            rows.extend(added.into_iter().map(|row| ((subgroup, row.number), row)));
        }
    }
    for peer in all {
        assert!(seen[&peer].values().eq(sim.node(peer).catalogue().rows().map(|(_, row)| row)));
    }
}

#[test]
fn a_dead_leader_takes_no_row_with_it() {
    for seed in seeds(5_010..5_014) {
        let (mut sim, members) = start_filled(seed, 36, 12, 60);
        sim.run(Duration::from_secs(5));
        let leader = leaders(&sim)[0];
        sim.vanish(leader);
        for _ in 0..400 {
            sim.run(Duration::from_millis(100));
            for peer in &members {
                let catalogue = sim.node(*peer).catalogue();
                let payloads: BTreeSet<_> = catalogue.rows().map(|(_, row)| &row.payload).collect();
                // The next leader publishes as a guest elsewhere, and its own rows move there.
                assert!(payloads.len() >= 58, "seed {seed}: {} rows at {:?}", payloads.len(), sim.now());
                assert_ne!(catalogue.state(), CatalogueState::Partial, "seed {seed}");
            }
        }
        publish(&mut sim, members[5], 999);
        let is_everywhere = |sim: &Simulation| members.iter().all(|peer| find(sim, *peer, 999).is_some());
        assert!(sim.run_until(Duration::from_secs(10), is_everywhere), "seed {seed}");
    }
}

#[test]
fn rows_of_a_dead_publisher_leave_an_open_network() {
    let (mut sim, members) = start_filled(seeds(5_015..5_016).start, 20, 75, 19);
    sim.kill(members[18]);
    let all = sim.living();
    wait_for_rows(&mut sim, &all, 18, 100);
}

#[test]
fn a_member_that_was_away_loads_what_changed_mostly_from_neighbours() {
    let (mut sim, members) = start_filled(seeds(5_020..5_021).start, 20, 75, 0);
    let (away, publishers) = members.split_last().unwrap();
    let change = |sim: &mut Simulation, rows: std::ops::Range<usize>, act: fn(&mut Simulation, u32, usize)| {
        rows.for_each(|nth| act(sim, publishers[nth % publishers.len()], nth));
    };
    change(&mut sim, 0..3_000, publish);
    wait_for_rows(&mut sim, &members, 3_000, 60);
    let subgroup = sim.node(*away).catalogue().rows().next().unwrap().0;
    let saved = vec![(subgroup, sim.node(*away).catalogue().rows().map(|(_, row)| row.clone()).collect())];
    sim.kill(*away);
    change(&mut sim, 0..100, withdraw);
    change(&mut sim, 3_000..3_300, publish);
    wait_for_rows(&mut sim, publishers, 3_200, 60);

    let (rows, receiver) = (Rc::<RefCell<BTreeMap<u32, usize>>>::default(), *away);
    let counted = rows.clone();
    sim.watch_frames(move |sent| {
        if let Some(CatalogueMessage::Page(page)) = read_catalogue(sent.frame).filter(|_| sent.to == receiver) {
            *counted.borrow_mut().entry(sent.from).or_default() +=
                page.difference.as_ref().map_or(0, |it| it.added.len());
        }
    });
    sim.restart(*away, Config::default());
    sim.command(*away, |_| Command::FollowCatalogue { saved });
    sim.command(*away, |token| Command::Rejoin { token, known: vec![contact(0)] });
    wait_for_rows(&mut sim, &[*away], 3_200, 30);
    let rows = rows.borrow();
    assert_eq!(rows.values().sum::<usize>(), 300);
    assert!(rows.get(&leaders(&sim)[0]).is_none_or(|from_leader| *from_leader < 100), "{rows:?}");
}

#[test]
fn a_stream_shows_its_own_leader_only_the_subgroup() {
    for seed in seeds(5_030..5_034) {
        let (mut sim, _) = start_filled(seed, 30, 10, 0);
        let (publisher, requester) = pick_strangers(&sim);
        publish(&mut sim, publisher, 7);
        wait_for_rows(&mut sim, &[requester], 1, 10);
        let seen = Rc::<RefCell<BTreeSet<&str>>>::default();
        let kinds = seen.clone();
        sim.watch_frames(move |sent| {
            let kind = match sent.frame {
                Frame::Path(PathMessage::Up(up)) => match StandInKeys::read_request(&up.sealed) {
                    Some(LeaderRequest::SealedResolve(_)) => "sealed request",
                    Some(LeaderRequest::Resolve(_) | LeaderRequest::Lookup(_)) => "plain",
                    _ => return,
                },
                Frame::Directory(DirectoryMessage::SealedAsk(_)) => "sealed ask",
                Frame::Directory(DirectoryMessage::ResolveAsk(_) | DirectoryMessage::Lookup(_)) => "plain",
                _ => return,
            };
            kinds.borrow_mut().insert(kind);
        });
        let hit = find(&sim, requester, 7).unwrap();
        connect(&mut sim, requester, &hit).unwrap();
        assert_eq!(sim.streams().values().last().unwrap().hops.last(), Some(&publisher));
        assert_eq!(*seen.borrow(), BTreeSet::from(["sealed ask", "sealed request"]), "seed {seed}");
    }
}

/// This leader ignores all messages of the catalogue.
#[test]
fn the_members_of_a_silent_leader_know_that_they_must_ask() {
    let mut sim = start_ready_network(seeds(5_040..5_041).start, 12, 75);
    let (silent, members) = (leaders(&sim)[0], list_members(&sim));
    sim.filter_frames(move |sent| read_catalogue(sent.frame).is_none() || sent.from != silent && sent.to != silent);
    follow(&mut sim, &members);
    let is_known =
        |sim: &Simulation| members.iter().all(|peer| sim.node(*peer).catalogue().state() == CatalogueState::Partial);
    assert!(sim.run_until(Duration::from_secs(8), is_known));
    sim.kill(silent);
    wait_for_rows(&mut sim, &members, 0, 20);
}

#[test]
fn lost_messages_only_delay_the_catalogue() {
    for seed in seeds(5_050..5_053) {
        let (mut sim, members) = start_filled(seed, 30, 10, 0);
        let mut count = 0;
        let lossy_links = Rc::new(RefCell::new(BTreeSet::new()));
        let recorded = lossy_links.clone();
        sim.filter_frames(move |sent| {
            let is_loading = read_catalogue(sent.frame).is_some_and(|it| !matches!(it, CatalogueMessage::Follow(_)));
            count += usize::from(is_loading);
            let is_lost = is_loading && count % 5 == 0;
            if is_lost && !sent.frame.is_best_effort() {
                recorded.borrow_mut().insert((sent.from.min(sent.to), sent.from.max(sent.to)));
            }
            !is_lost
        });
        (0..1_500).for_each(|nth| publish(&mut sim, members[nth % members.len()], nth));
        sim.run(Duration::from_secs(30));
        sim.filter_frames(|_| true);
        // A link that has lost a frame ends.
        for (one, other) in lossy_links.take() {
            sim.reset_link(one, other);
        }
        let all = sim.living();
        wait_for_rows(&mut sim, &all, 1_500, 60);
    }
}
