//! If nobody can reach an owner, messages for it end after a few hops, instead of going back and forth.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::*;
use neblo_protocol::address::OverlayAddr;
use neblo_protocol::interface::{Command, Recipients};
use neblo_protocol::messaging::MessagingMessage;
use neblo_protocol::node::Frame;

const N: usize = 48;
/// Seconds for which all hosts send messages.
const FOR: u64 = 60;

/// Traffic of a run.
#[derive(Default)]
struct Seen {
    /// Frames sent by each host.
    frames: BTreeMap<u32, u64>,
    /// Hops of each message, by payload.
    hops: BTreeMap<Vec<u8>, u64>,
}

/// Every second, each host sends a message and a request to random addresses.
fn talk(sim: &mut Simulation, mut each_second: impl FnMut(&mut Simulation, u64)) -> Seen {
    let seen = Rc::new(RefCell::new(Seen::default()));
    let watched = seen.clone();
    sim.watch_frames(move |sent| {
        let mut seen = watched.borrow_mut();
        *seen.frames.entry(sent.from).or_insert(0) += 1;
        if let Frame::Messaging(MessagingMessage::Message(message)) = sent.frame {
            *seen.hops.entry(message.payload.to_vec()).or_insert(0) += 1;
        }
    });
    for second in 0..FOR {
        each_second(sim, second);
        for peer in sim.living() {
            let payload = [second.to_be_bytes(), u64::from(peer).to_be_bytes()].concat();
            for ask in [false, true] {
                let to = OverlayAddr(((sim.draw(1 << 32) as u128) << 96) | 1);
                let (payload, recipients) = (payload.clone(), Recipients::First(1));
                sim.command(peer, |token| match ask {
                    true => Command::Request {
                        token,
                        recipients,
                        port: 2_000,
                        to,
                        payload,
                        timeout: Duration::from_secs(5),
                    },
                    false => Command::Send { token, recipients, port: 2_000, to, payload },
                });
            }
        }
        sim.run(Duration::from_secs(1));
    }
    sim.watch_frames(|_| {});
    seen.take()
}

/// Prints and returns the mean frames of a host, the most frames of any host, and the longest route.
fn report(what: &str, seen: &Seen) -> (u64, u64, u64) {
    let most = seen.frames.values().copied().max().unwrap_or(0);
    let mean = seen.frames.values().sum::<u64>() / seen.frames.len().max(1) as u64;
    let mut hops: Vec<_> = seen.hops.values().copied().collect();
    hops.sort_unstable();
    let longest = hops.last().copied().unwrap_or(0);
    println!(
        "{what}: frames of a host {mean}, at most {most}; hops {} in the median, at most {longest}",
        hops[hops.len() / 2]
    );
    (mean, most, longest)
}

#[test]
fn where_a_third_cannot_be_dialled_messages_end_after_a_few_hops() {
    for seed in seeds(1_400..1_403) {
        let third: BTreeSet<u32> = (1..N as u32).filter(|peer| peer % 3 == 1).collect();
        let all = [BTreeSet::new(), third.clone()].map(|undialable| {
            let mut sim = start_network(seed, N, 8);
            sim.set_conditions(Conditions { undialable, ..Conditions::default() });
            // Routers lose all connections of these hosts. They can dial others, but nobody can dial them.
            for peer in &third {
                sim.close_connections(*peer);
                sim.run(Duration::from_secs(1));
            }
            sim.run(Duration::from_secs(120));
            report(&format!("seed {seed}"), &talk(&mut sim, |_, _| {}))
        });
        // The busiest host has several undialable neighbours and gets many requests for their ranges.
        let [(open, ..), (mean, _, longest)] = all;
        assert!(mean <= 3 * open, "seed {seed}: {mean} frames against {open}");
        assert!(longest <= 24, "seed {seed}: {longest} hops");
    }
}

#[test]
fn after_kills_messages_end_after_a_few_hops() {
    for seed in seeds(1_410..1_413) {
        let mut sim = start_network(seed, N, 8);
        sim.run(Duration::from_secs(20));
        let (_, calm, _) = report(&format!("seed {seed}"), &talk(&mut sim, |_, _| {}));
        let kills = talk(&mut sim, |sim, second| {
            if second % 5 == 0 {
                let living = sim.living();
                let victim = living[sim.draw(living.len())];
                match second % 2 {
                    0 => sim.kill(victim),
                    _ => sim.vanish(victim),
                }
            }
        });
        let (_, most, longest) = report(&format!("seed {seed} with kills"), &kills);
        assert!(most <= 3 * calm, "seed {seed}: {most} frames against {calm}");
        assert!(longest <= 24, "seed {seed}: {longest} hops");
    }
}
