//! When a peer leaves, its paths break, and the leader sees both.
//!
//! Relays report breaks in batches. The leader cannot tell which of the members that left since the last batch owned the path.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use super::*;
use neblo_protocol::context::Time;
use neblo_protocol::interface::Command;
use neblo_protocol::node::Frame;
use neblo_protocol::path::PathMessage;

/// `Broken` messages towards the leader: time, sender and receiver.
type Broken = Rc<RefCell<Vec<(Time, u32, u32)>>>;

/// One batch interval plus the time to notice a dead peer.
const WITHIN: Duration = Duration::from_secs(66);

/// The leader compares when paths broke with when members left.
#[test]
fn a_leader_finds_the_owner_of_a_broken_path_only_among_recent_leavers() {
    // Intervals between departures. Among 40 members, 90 s gives a mean stay of an hour. 39 s gives 26 min, as in the paper.
    for (every, most) in [(90u64, 1.0), (39, 0.7), (9, 0.3)] {
        let mut sim = start_ready_network(890, 40, 60);
        sim.count_bytes(false);
        sim.run(Duration::from_secs(5));
        let leader = leaders(&sim)[0];
        let broken = Broken::default();
        let heard = broken.clone();
        sim.watch_frames(move |sent| {
            if let Frame::Path(PathMessage::Broken(message)) = sent.frame
                && message.up
            {
                heard.borrow_mut().push((sent.at, sent.from, sent.to));
            }
        });
        let (mut owned, mut told, mut departures) = (Vec::new(), Vec::new(), Vec::new());
        for nth in 0..14 {
            let all = members(&sim);
            let gone = all[sim.draw(all.len())];
            let ends = Purpose::ALL.map(|purpose| hops(&sim, gone, purpose));
            let at = sim.now();
            departures.push((at, gone));
            let before = broken.borrow().len();
            match nth % 2 {
                0 => sim.kill(gone),
                _ => {
                    sim.command(gone, |token| Command::Leave { token });
                }
            }
            sim.run(Duration::from_millis(every * 1_000 * 4 / 5));
            for hops in ends.iter().filter(|hops| hops.last() == Some(&leader)) {
                owned.push((at, gone, hops[hops.len() - 2]));
            }
            told.push(broken.borrow()[before..].iter().map(|(.., to)| *to).collect::<BTreeSet<_>>().len());
            sim.join(Config::default().with_subgroup_size(60), &[leader]);
            sim.run(Duration::from_millis(every * 1_000 / 5));
        }
        sim.run(WITHIN);
        // For each path of a departed member: when the leader heard of the break, and which departures could explain it.
        let (mut seen, mut posterior, mut latest) = (0u32, 0.0, Duration::ZERO);
        for (at, gone, last) in &owned {
            let broken = broken.borrow();
            let heard = broken
                .iter()
                .find(|(then, from, to)| *to == leader && from == last && *then >= *at && then.since(*at) < WITHIN);
            let Some((then, ..)) = heard else { continue };
            seen += 1;
            latest = latest.max(then.since(*at));
            let may = |left: Time| left <= *then && then.since(left) < WITHIN;
            let candidates: Vec<_> = departures.iter().filter(|(left, _)| may(*left)).collect();
            if candidates.iter().any(|(_, peer)| peer == gone) {
                posterior += 1.0 / candidates.len() as f64;
            }
        }
        let posterior = posterior / f64::from(seen);
        println!(
            "a member leaves every {every} s: {seen} of {} paths of those who left are seen to break at the leader, within \
             {latest:?}; posterior of the owner among those who left {:.2}; {:.1} of 40 peers told",
            owned.len(),
            posterior,
            told.iter().sum::<usize>() as f64 / told.len() as f64
        );
        assert!(seen * 10 >= owned.len() as u32 * 8, "{seen} of {}", owned.len());
        assert!(posterior <= most, "{posterior:.2}");
    }
}

/// How long searches may still find publications of a member that has left: until its paths are reported broken, and a little longer.
///
/// It does not matter how the node leaves, or which relay leaves after it.
const OFFERED_FOR: Duration = Duration::from_secs(90);

#[test]
fn publications_of_a_member_that_left_are_gone_after_90_s() {
    // The member's program keeps running or ends. Its first relay leaves a little later or is killed.
    let cases = [(None, None), (Some(1), None), (Some(45), None), (Some(1), Some(false)), (Some(1), Some(true))];
    for (nth, (ends, relay)) in cases.into_iter().enumerate() {
        let mut longest = Duration::ZERO;
        for seed in seeds(895..899) {
            let mut sim = start_ready_network(seed, 24, 8);
            sim.run(Duration::from_secs(seed % 4 * 15));
            let (publisher, requester) = pick_strangers(&sim);
            announce(&mut sim, publisher, b"a picture");
            sim.run(Duration::from_secs(4));
            assert_eq!(look_up(&mut sim, requester, b"picture").0.len(), 1, "seed {seed}");
            let first = hops(&sim, publisher, Purpose::Publishing)[1];
            let left = sim.now();
            let token = sim.command(publisher, |token| Command::Leave { token });
            assert!(sim.run_until(Duration::from_secs(20), |sim| !sim.answers(publisher, token).is_empty()));
            let mut relay = relay.filter(|_| first != requester);
            let mut found = true;
            while found {
                let gone_for = sim.now().since(left);
                assert!(gone_for < OFFERED_FOR, "seed {seed}, case {nth}: still found after {gone_for:?}");
                if ends.is_some_and(|ends| gone_for >= Duration::from_secs(ends)) && sim.living().contains(&publisher) {
                    sim.kill(publisher);
                }
                if gone_for >= Duration::from_secs(10)
                    && let Some(killed) = relay.take()
                {
                    match killed {
                        true => sim.kill(first),
                        false => drop(sim.command(first, |token| Command::Leave { token })),
                    }
                }
                sim.run(Duration::from_secs(1));
                found = !look_up(&mut sim, requester, b"picture").0.is_empty();
            }
            longest = longest.max(sim.now().since(left));
        }
        println!("case {nth}: found for {longest:?} at most");
    }
}
