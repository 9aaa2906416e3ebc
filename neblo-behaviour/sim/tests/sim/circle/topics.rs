//! Shows what relays, the leader and an ordinary member see of posts.

use std::collections::BTreeSet;

use neblo_protocol::interface::{BatchSchedule, Purpose, TopicEntry};
use neblo_protocol::leader_rpc::SEALED_SIZES;
use neblo_protocol::node::{Frame, Input};
use neblo_protocol::path::PathMessage;
use rand::SeedableRng;
use rand::seq::IteratorRandom;
use rand_chacha::ChaCha8Rng;

use super::keepers::{STEP, STEPS_A_DAY, draw_hours};
use super::*;

/// These two never sleep. The holder also leads.
const HOLDER: u32 = 0;
const OBSERVER: u32 = 1;
const LAPTOPS: Range<u32> = 2..10;
const WEEKS: usize = 6;

/// A handover on one link of its path.
struct Hop {
    from: u32,
    to: u32,
    path_id: u64,
    sealed: blake3::Hash,
}

impl Friends {
    fn start_topics(&mut self, peers: Range<u32>) {
        peers.for_each(|peer| _ = self.sim.command(peer, |_| Command::RestorePosts { saved: Vec::new() }));
    }

    /// Makes up to five attempts to post a text. Returns the last answer.
    fn post(&mut self, peer: u32, text: &str, batch: Option<u64>) -> Option<Answer> {
        let (day, secret) = (batch.unwrap_or(self.sim.unix()) / 86_400, blake3::hash(text.as_bytes()).into());
        let (entry, _) = TopicEntry::create(b"board", text.as_bytes(), day as u32, secret).unwrap();
        let mut answer = None;
        for _ in 0..5 {
            let entry = entry.clone();
            let token = self.sim.command(peer, |token| Command::SubmitEntry {
                token,
                entry,
                batch,
                allow_weak: true,
                max_wait: Duration::ZERO,
            });
            self.sim.run(Duration::from_secs(11));
            answer = self.sim.answers(peer, token).last().cloned();
            if matches!(answer, Some(Answer::Submitted(_))) {
                break;
            }
        }
        answer
    }

    fn has_post(&self, peer: u32, text: &str) -> bool {
        self.saved.borrow().get(&peer).is_some_and(|saved| saved.posts.contains(text.as_bytes()))
    }

    /// Records all handovers, real or not. Nothing else in these tests needs the larger size.
    fn watch_handovers(&mut self) -> Rc<RefCell<Vec<Hop>>> {
        let hops = Rc::<RefCell<Vec<Hop>>>::default();
        let recorded = hops.clone();
        self.sim.watch_frames(move |sent| {
            if let Frame::Path(PathMessage::Up(up)) = sent.frame
                && up.sealed.len() == SEALED_SIZES[1]
            {
                let hop = Hop { from: sent.from, to: sent.to, path_id: up.id, sealed: blake3::hash(&up.sealed) };
                recorded.borrow_mut().push(hop);
            }
        });
        hops
    }
}

#[test]
fn each_post_takes_a_path_of_its_own() {
    let mut friends = Friends::gather(7_000, 6, Config::default());
    friends.start_topics(0..6);
    friends.sim.run(Duration::from_secs(30));
    let hops = friends.watch_handovers();
    for number in 0..40 {
        assert!(matches!(friends.post(3, &"x".repeat(number * 200), None), Some(Answer::Submitted(_))));
    }
    let ends: BTreeSet<_> = hops.borrow().iter().filter(|hop| hop.to == 0).map(|hop| (hop.from, hop.path_id)).collect();
    let last_relays: BTreeSet<_> = ends.iter().map(|(last_relay, _)| *last_relay).collect();
    assert_eq!((ends.len(), last_relays), (40, (1..6).collect()));
}

#[test]
fn keys_rotate_and_posts_and_paths_go_on() {
    let mut friends = Friends::gather(7_002, 5, Config::default());
    friends.sim.model_idle_links(true);
    friends.start_topics(0..5);
    friends.sim.command(1, |token| Command::HoldPosts { token, on: true });
    let mut keys = BTreeSet::new();
    for hour in 0..26 {
        friends.sim.run(Duration::from_secs(3_600));
        let node = friends.sim.node(3);
        let home = node.subgroups().home().unwrap();
        keys.extend(home.list.members.iter().map(|member| member.sealing));
        assert_eq!(node.paths().leader_key(Purpose::Publishing), home.leader().map(|leader| leader.sealing));
        let batch = BatchSchedule::default().find_next(friends.sim.unix());
        assert!(matches!(friends.post(3, &hour.to_string(), Some(batch)), Some(Answer::Submitted(_))), "hour {hour}");
    }
    assert_eq!(keys.len(), 3 * 5);
}

/// Lets each laptop hand over one post in each of four weeks. Returns two sets of suspects for each of an author's posts.
///
/// The observer gets more than any member can see: who sends each handover, as if it were everybody's first relay. Its suspects are
/// those who have sent one between the last batch and the moment at which the post appears. The holder's are those who were online
/// when it got the post.
fn run_six_weeks(seed: u64) -> Vec<Vec<[BTreeSet<u32>; 2]>> {
    const WEEK: usize = 7 * STEPS_A_DAY;
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let hours: Vec<_> = (0..LAPTOPS.end).map(|_| draw_hours(&mut rng, 7 * WEEKS)).collect();
    let mut planned = BTreeSet::new();
    for (author, week) in LAPTOPS.flat_map(|author| (1..=4).map(move |week| (author, week))) {
        let steps = hours[author as usize].range(week * WEEK..(week + 1) * WEEK);
        planned.extend(steps.choose(&mut rng).map(|step| (*step, author)));
    }
    // Slow rounds change nothing here, and save most of the run's time.
    let config =
        Config::default().with_stabilise_every(Duration::from_secs(20)).with_probe_after(Duration::from_secs(60));
    let mut friends = Friends::gather(seed, LAPTOPS.end, config);
    friends.sim.model_idle_links(true);
    friends.start_topics(0..LAPTOPS.end);
    friends.sim.command(HOLDER, |token| Command::HoldPosts { token, on: true });
    // The hours count from midnight.
    friends.sim.run(Duration::from_secs(86_400 - friends.sim.unix() % 86_400));
    let (hops, schedule) = (friends.watch_handovers(), BatchSchedule::default());
    let (mut senders, mut waiting) = (BTreeMap::<u64, BTreeSet<u32>>::new(), Vec::new());
    let mut suspects = vec![Vec::new(); LAPTOPS.end as usize];
    for step in 0..WEEKS * WEEK {
        let (began, before) = (friends.sim.now(), friends.sim.living());
        let batch = schedule.find_next(friends.sim.unix());
        for peer in LAPTOPS {
            match (before.contains(&peer), hours[peer as usize].contains(&step)) {
                (true, false) => friends.sim.kill(peer),
                (false, true) => {
                    friends.restart(peer);
                    friends.start_topics(peer..peer + 1);
                }
                _ => {}
            }
        }
        friends.sim.run(Duration::from_secs(120));
        for author in LAPTOPS.filter(|author| planned.contains(&(step, *author))) {
            let text = format!("{author} at {step}");
            let answer = friends.post(author, &text, Some(batch));
            assert!(matches!(answer, Some(Answer::Submitted(_))), "seed {seed}, {text}: {answer:?}");
            let online: BTreeSet<_> = friends.sim.living().into_iter().filter(|peer| LAPTOPS.contains(peer)).collect();
            waiting.push((author, text, batch, online));
        }
        waiting.retain(|(author, text, due, online)| {
            let has_appeared = friends.has_post(OBSERVER, text);
            assert_eq!(has_appeared, *due < batch, "seed {seed}, {text}");
            suspects[*author as usize].extend(has_appeared.then(|| [senders[due].clone(), online.clone()]));
            !has_appeared
        });
        friends.sim.run(STEP.saturating_sub(friends.sim.now().since(began)));
        let mut seen = BTreeSet::new();
        let first_hops = hops.take().into_iter().filter(|hop| seen.insert(*hop.sealed.as_bytes()));
        senders.entry(batch).or_default().extend(first_hops.map(|hop| hop.from).filter(|peer| LAPTOPS.contains(peer)));
    }
    for author in LAPTOPS {
        assert!(
            suspects[author as usize].iter().flatten().all(|it| it.contains(&author)),
            "seed {seed}: an author is cleared"
        );
    }
    suspects.split_off(LAPTOPS.start as usize)
}

#[test]
#[ignore = "takes a minute"]
fn six_weeks_leave_an_observer_with_many_suspects() {
    let authors: Vec<_> = all_seeds(7_010..7_016).flat_map(run_six_weeks).collect();
    let find_mean = |counts: Vec<usize>| counts.iter().sum::<usize>() as f64 / counts.len() as f64;
    let [observer, _] = [(0, "an observer"), (1, "the holder")].map(|(who, name)| {
        let after_one = find_mean(authors.iter().flatten().map(|sets| sets[who].len()).collect());
        let count_common = |posts: &Vec<[BTreeSet<u32>; 2]>| {
            LAPTOPS.filter(|it| posts.iter().all(|sets| sets[who].contains(it))).count()
        };
        let after_four = find_mean(authors.iter().filter(|posts| posts.len() == 4).map(count_common).collect());
        println!("mean suspects of 8 for {name}: {after_one:.1} after one post, {after_four:.1} after four");
        (after_one, after_four)
    });
    let too_few = find_mean(authors.iter().flatten().map(|[_, online]| usize::from(online.len() + 2 < 4)).collect());
    println!(
        "{} authors; {too_few:.2} of their posts needed consent, because fewer than four were online",
        authors.len()
    );
    assert!(observer.0 >= 7.0 && observer.1 >= 6.0);
}

/// A leader also ignores the greeting of a member that it has just dropped from its list.
#[test]
fn a_member_catches_up_although_its_greeting_after_a_reconnection_is_lost() {
    let mut friends = Friends::gather(7_001, 4, Config::default());
    friends.start_topics(0..4);
    let sim = &mut friends.sim;
    sim.run(Duration::from_secs(30));
    assert!(!sim.node(OBSERVER).details().is_behind);
    let calm = sim.conditions().clone();
    sim.set_conditions(Conditions { loss: 1.0, ..calm.clone() });
    sim.hand_in(OBSERVER, Input::LinkBegan(HOLDER));
    sim.run(Duration::from_millis(100));
    assert!(sim.node(OBSERVER).details().is_behind);
    sim.set_conditions(calm);
    assert!(sim.run_until(Duration::from_secs(10), |sim| !sim.node(OBSERVER).details().is_behind));
}
