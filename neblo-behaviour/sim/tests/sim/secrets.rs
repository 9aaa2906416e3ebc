//! Frames reveal only what their readers need, and nothing that links a path to its owner or to other paths.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use neblo_protocol::PathPolicy;
use neblo_protocol::context::Time;
use neblo_protocol::interface::{Command, Purpose};
use neblo_protocol::leader_rpc::{Envelope, LeaderRequest, SEALED_SIZES, Withdraw};
use neblo_protocol::node::Frame;
use neblo_protocol::path::{PathMessage, Sealed, Up};
use neblo_protocol::seal::{Keys, SEAL_OVERHEAD};
use neblo_protocol::subgroup::{MoveTo, SubgroupMessage};
use neblo_sim::StandInKeys;
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::hostile::members;
use super::*;

/// A record that a last relay passed to its leader.
#[derive(Clone)]
struct Record {
    last: u32,
    leader: u32,
    up: Up,
    request: LeaderRequest,
}

/// Reads a sealed record. The simulator's keys hide nothing.
fn open(sealed: &[u8]) -> Option<LeaderRequest> {
    let (len, rest) = sealed.get(32..)?.split_first_chunk::<4>()?;
    let envelope = Envelope::from_bytes(rest.get(..u32::from_be_bytes(*len) as usize)?);
    envelope.ok().map(|envelope| envelope.request)
}

/// Records everything that reaches leaders over paths from now on.
fn watch_records(sim: &mut Simulation) -> Rc<RefCell<Vec<Record>>> {
    let records = Rc::<RefCell<Vec<Record>>>::default();
    let (seen, led) = (records.clone(), leaders(sim));
    sim.watch_frames(move |sent| {
        if let Frame::Path(PathMessage::Up(up)) = sent.frame
            && led.contains(&sent.to)
            && let Some(request) = open(&up.sealed)
        {
            seen.borrow_mut().push(Record { last: sent.from, leader: sent.to, up: up.clone(), request });
        }
    });
    records
}

#[test]
fn a_copy_names_no_last_relay() {
    for seed in seeds(1_500..1_504) {
        let mut sim = start_ready_network(seed, 24, 8);
        let (publisher, _) = pick_strangers(&sim);
        announce(&mut sim, publisher, b"a picture");
        sim.run(Duration::from_secs(5));
        let mut copies = 0;
        for leader in leaders(&sim) {
            let ends: Vec<_> = sim.node(leader).paths().all_ends().collect();
            for candidate in sim.living() {
                let home = sim.node(candidate).subgroups().home().and_then(|home| home.leader());
                if candidate == leader || home.is_none_or(|home| home.contact.peer != leader) {
                    continue;
                }
                let copied = sim.node(candidate).directory().copied_ends();
                assert!(copied.iter().all(|end| end.last_relay == leader && ends.iter().all(|(_, id)| *id != end.id)));
                copies += copied.len();
            }
        }
        assert!(copies > 0, "seed {seed}: nothing was copied");
    }
}

/// A relay could store a record and resend it while nobody else searches. It would then see how the leaders react.
#[test]
fn a_record_sent_again_is_ignored() {
    for seed in seeds(1_510..1_514) {
        let mut sim = start_ready_network(seed, 24, 8);
        let (_, requester) = pick_strangers(&sim);
        let records = watch_records(&mut sim);
        look_up(&mut sim, requester, b"a picture");
        let lookup = records.borrow().iter().find(|it| matches!(it.request, LeaderRequest::Lookup(_))).cloned();
        let Record { last, leader, up, .. } = lookup.expect("a lookup went up");
        let answers = Rc::<RefCell<u32>>::default();
        let seen = answers.clone();
        sim.watch_frames(move |sent| {
            let down = matches!(sent.frame, Frame::Path(PathMessage::Down(_)));
            *seen.borrow_mut() += u32::from(down && (sent.from, sent.to) == (leader, last));
        });
        sim.inject(last, leader, Frame::Path(PathMessage::Up(up)));
        sim.run(Duration::from_secs(5));
        assert_eq!(*answers.borrow(), 0, "seed {seed}");
    }
}

/// A leader cannot tell from request numbers which paths belong together.
#[test]
fn request_numbers_link_no_paths() {
    for seed in seeds(1_520..1_523) {
        let mut sim = start_ready_network(seed, 24, 8);
        let (publisher, requester) = pick_strangers(&sim);
        announce(&mut sim, publisher, b"a picture");
        announce(&mut sim, requester, b"a song");
        sim.run(Duration::from_secs(4));
        let records = watch_records(&mut sim);
        let (hits, ..) = look_up(&mut sim, requester, b"a picture");
        connect(&mut sim, requester, &hits[0]).unwrap();
        announce(&mut sim, requester, b"another song");
        sim.run(Duration::from_secs(4));
        let numbers: BTreeMap<u64, u32> = records
            .borrow()
            .iter()
            .filter_map(|record| match &record.request {
                LeaderRequest::Lookup(lookup) => Some((lookup.request, 0)),
                LeaderRequest::Resolve(resolve) => Some((resolve.request, 1)),
                LeaderRequest::Announce(announce) => Some((announce.request, 2)),
                _ => None,
            })
            .collect();
        assert!((0..3).all(|kind| numbers.values().any(|found| *found == kind)), "seed {seed}: {numbers:?}");
        for ((one, kind), (next, other)) in numbers.iter().zip(numbers.iter().skip(1)) {
            assert!(kind == other || next - one > 1 << 32, "seed {seed}: {numbers:?}");
        }
    }
}

/// The old leader sees the member leave. It must not see which paths end at the same moment.
#[test]
fn a_member_that_moves_ends_its_paths_when_all_do() {
    let mut ended = 0;
    for seed in all_seeds(1_540..1_546) {
        let mut sim = start_ready_network(seed, 21, 12);
        let home = |sim: &Simulation, peer: u32| sim.node(peer).subgroups().home().map(|home| home.subgroup());
        let leader = |sim: &Simulation, peer: u32| {
            sim.node(peer).subgroups().home()?.leader().map(|leader| leader.contact.clone())
        };
        // Members never move to a smaller subgroup.
        let led = leaders(&sim);
        let size = |leader: &u32| sim.node(*leader).subgroups().home().map_or(0, |home| home.list.members.len());
        let there = led.iter().copied().max_by_key(size).and_then(|peer| leader(&sim, peer)).unwrap();
        let to = home(&sim, there.peer).unwrap();
        let may = |peer: &u32| !led.contains(peer) && home(&sim, *peer) != Some(to);
        let member = sim.living().into_iter().find(may).unwrap();
        // Make room in the largest subgroup.
        let gone = sim.living().into_iter().find(|peer| !led.contains(peer) && home(&sim, *peer) == Some(to)).unwrap();
        sim.command(gone, |token| Command::Leave { token });
        sim.run(Duration::from_secs(5));
        let (from, left) = (leader(&sim, member).unwrap(), home(&sim, member).unwrap());
        let links: Vec<_> = Purpose::ALL.iter().filter_map(|it| sim.node(member).paths().first_link(*it)).collect();
        let breaks = Rc::<RefCell<Vec<Time>>>::default();
        let seen = breaks.clone();
        sim.watch_frames(move |sent| {
            if let Frame::Path(PathMessage::Broken(broken)) = sent.frame
                && broken.up
                && sent.from == member
                && links.contains(&(sent.to, broken.id))
            {
                seen.borrow_mut().push(sent.at);
            }
        });
        let began = sim.unix() - sim.now().since(Time(0)).as_secs();
        let order = MoveTo { subgroup: left, to, leader: there };
        sim.inject(from.peer, member, Frame::Subgroup(SubgroupMessage::MoveTo(order)));
        sim.run(Duration::from_secs(70));
        if home(&sim, member) == Some(left) {
            continue;
        }
        for at in breaks.borrow().iter() {
            let second = (began + at.since(Time(0)).as_secs()) % 60;
            // Nodes' timers may be an eighth late.
            assert!(second <= 8, "seed {seed}: a path ended at second {second}");
            ended += 1;
        }
    }
    assert!(ended > 0, "no path ended");
}

/// When a member joins, the leader can tell whose publishing path starts. So publications take another path, and members close the first
/// one unused at a random time.
#[test]
fn a_restart_hides_among_newcomers() {
    let policy = PathPolicy::hardened().with_search_anew(Some(Duration::from_secs(60)));
    let config = Config::default().with_subgroup_size(16).with_path_policy(policy);
    for seed in seeds(1_550..1_554) {
        let mut sim = start_young_network(seed, 12, config.clone());
        let back: Vec<u32> = members(&sim).into_iter().filter(|peer| *peer != 0).take(3).collect();
        for peer in &back {
            sim.restart(*peer, config.clone());
            let known = vec![contact(0)];
            sim.command(*peer, |token| Command::Rejoin { token, known });
        }
        // The first link of each joining path. It may be replaced soon.
        let joining = Rc::<RefCell<BTreeMap<u32, (u32, u64)>>>::default();
        let (used, closed) = (Rc::<RefCell<u32>>::default(), Rc::<RefCell<BTreeSet<u32>>>::default());
        let (seen, ended, watched) = (used.clone(), closed.clone(), joining.clone());
        sim.watch_frames(move |sent| {
            let is_joining = |id| watched.borrow().get(&sent.from) == Some(&(sent.to, id));
            match sent.frame {
                Frame::Path(PathMessage::Up(up)) if is_joining(up.id) => *seen.borrow_mut() += 1,
                Frame::Path(PathMessage::Broken(broken)) if is_joining(broken.id) => {
                    ended.borrow_mut().insert(sent.from);
                }
                _ => {}
            }
        });
        let link = |sim: &Simulation, peer: u32| sim.node(peer).paths().first_link(Purpose::Publishing);
        let have_joined = |sim: &Simulation| {
            for peer in back.iter().filter(|peer| sim.node(**peer).is_ready(Purpose::Publishing)) {
                joining.borrow_mut().entry(*peer).or_insert_with(|| link(sim, *peer).unwrap());
            }
            joining.borrow().len() == back.len()
        };
        assert!(sim.run_until(Duration::from_secs(60), have_joined), "seed {seed}");
        let publisher = back[0];
        announce(&mut sim, publisher, b"a picture");
        let is_held = |sim: &Simulation| sim.node(publisher).status().publications_held == 1;
        assert!(sim.run_until(Duration::from_secs(5), is_held), "seed {seed}");
        assert_ne!(link(&sim, publisher), joining.borrow().get(&publisher).copied(), "seed {seed}");
        assert!(!closed.borrow().contains(&publisher), "seed {seed}: it closed at once");
        sim.run(Duration::from_secs(240));
        assert_eq!((*used.borrow(), closed.borrow().len()), (0, back.len()), "seed {seed}");
    }
}

/// Withdraws a registration at the leader that `record` went to. The simulator's keys name their owner first.
fn withdraw(sim: &mut Simulation, keys: &StandInKeys, record: &Record, registration: [u8; 16]) {
    let request = LeaderRequest::Withdraw(Withdraw { registration });
    let envelope = Envelope { reply: [0; 32], request }.to_bytes();
    let mut plain = (envelope.len() as u32).to_be_bytes().to_vec();
    plain.extend(envelope);
    plain.resize(SEALED_SIZES[0] - SEAL_OVERHEAD, 0);
    let to = *record.up.sealed.first_chunk::<32>().unwrap();
    let sealed = Sealed::new(Keys::<u32>::seal(keys, &mut StdRng::seed_from_u64(1), &to, &plain)).unwrap();
    let (last, id) = sim.node(record.leader).paths().all_ends().next().expect("a path ends at the leader");
    sim.inject(last, record.leader, Frame::Path(PathMessage::Up(Up { id, sealed, ticket: None })));
    sim.run(Duration::from_secs(1));
}

/// A leader knows the registrations of its publications, and could withdraw them even after it has stepped down. So publishers draw new
/// ones for a new leader.
#[test]
fn a_former_leader_cannot_silence_a_publication() {
    for seed in seeds(1_560..1_563) {
        let mut sim = start_ready_network(seed, 24, 8);
        let (publisher, requester) = pick_strangers(&sim);
        let announced = |records: &Rc<RefCell<Vec<Record>>>| {
            let last = records.borrow().iter().rev().find_map(|record| match &record.request {
                LeaderRequest::Announce(announce) => Some((record.clone(), announce.registration)),
                _ => None,
            });
            last.expect("an announcement went up")
        };
        let records = watch_records(&mut sim);
        announce(&mut sim, publisher, b"a picture");
        sim.run(Duration::from_secs(10));
        let (record, old) = announced(&records);
        sim.kill(record.leader);
        let is_held = |sim: &Simulation| {
            let leader = sim.node(publisher).subgroups().home().and_then(|home| Some(home.leader()?.contact.peer));
            leader != Some(record.leader) && sim.node(publisher).status().publications_held == 1
        };
        assert!(sim.run_until(Duration::from_secs(60), is_held), "seed {seed}");
        let records = watch_records(&mut sim);
        // Publishers renew every 20 minutes, but draw another registration after two.
        sim.run(Duration::from_secs(4 * 60));
        let (record, new) = announced(&records);
        let keys = StandInKeys::new(publisher);
        withdraw(&mut sim, &keys, &record, old);
        assert_eq!(look_up(&mut sim, requester, b"a picture").0.len(), 1, "seed {seed}");
        // With the new registration, it would work.
        withdraw(&mut sim, &keys, &record, new);
        assert!(look_up(&mut sim, requester, b"a picture").0.is_empty(), "seed {seed}");
    }
}

/// Each hit names its subgroup. A member that is alone there would show everybody which publications are its own.
#[test]
fn a_leader_does_not_list_its_own_publications() {
    let mut alone = 0;
    for seed in all_seeds(1_570..1_576) {
        let mut sim = start_ready_network(seed, 18, 6);
        let (publisher, _) = pick_strangers(&sim);
        announce(&mut sim, publisher, b"a picture");
        sim.run(Duration::from_secs(5));
        let list = sim.node(publisher).subgroups().home().unwrap().list.clone();
        if list.members.iter().any(|member| member.guest) {
            // A guest may keep the key of the former leader's table.
            continue;
        }
        let others = list.members.iter().map(|member| member.contact.peer).filter(|peer| *peer != publisher);
        others.for_each(|peer| sim.kill(peer));
        let mut leads = false;
        let lists = sim.run_until(Duration::from_secs(25), |sim| {
            leads |= sim.node(publisher).subgroups().leads();
            sim.node(publisher).directory().rows() > 0
        });
        assert!(!lists, "seed {seed}");
        alone += u32::from(leads);
    }
    assert!(alone > 0, "the publisher never led");
}
