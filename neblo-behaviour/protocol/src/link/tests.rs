use rand::SeedableRng;
use rand::rngs::StdRng;

use super::*;
use crate::context::Sink;

#[derive(Default)]
struct Out {
    timers: Vec<(Time, LinkTimer<u32>)>,
    events: Vec<LinkEvent<u32>>,
    now: Time,
}

impl Sink<u32, Links<u32>> for Out {
    fn send(&mut self, _: &Contact<u32>, _: LinkMessage) {}
    fn arm(&mut self, after: Duration, timer: LinkTimer<u32>) {
        self.timers.push((self.now + after, timer));
    }
    fn emit(&mut self, event: LinkEvent<u32>) {
        self.events.push(event);
    }
}

fn at(links: &mut Links<u32>, out: &mut Out, now: Time, act: impl FnOnce(&mut Links<u32>, &mut LinkCtx<'_, u32>)) {
    let mut rng = StdRng::seed_from_u64(1);
    out.now = now;
    act(links, &mut Ctx { now, unix: 0, rng: &mut rng, out });
}

/// Runs the timers until `end`, or until the next event.
fn run(links: &mut Links<u32>, out: &mut Out, end: Time) -> Option<(Time, LinkEvent<u32>)> {
    loop {
        if let Some(event) = out.events.pop() {
            return Some((out.now, event));
        }
        out.timers.sort();
        let due = *out.timers.first().filter(|(due, _)| *due <= end)?;
        out.timers.remove(0);
        at(links, out, due.0, |links, ctx| links.on_timer(ctx, due.1));
    }
}

const SECOND: u64 = 1_000_000;

/// Creates a link to peer 7, whose answers take a millisecond. It has last sent something at ten seconds.
fn quick() -> (Links<u32>, Out) {
    let (mut links, mut out) = (Links::new(Duration::from_secs(5)), Out::default());
    at(&mut links, &mut out, Time(SECOND), |links, ctx| links.watch(ctx, &Contact::bare(7), LinkUse::Neighbour));
    links.record_traffic(Time(2 * SECOND), 7);
    links.links.get_mut(&7).unwrap().rtt = RttEstimator::new(1_000, 100);
    links.record_traffic(Time(10 * SECOND), 7);
    (links, out)
}

#[test]
fn a_death_is_noticed_soon_after_a_stream_ends() {
    let (mut links, mut out) = quick();
    at(&mut links, &mut out, Time(10 * SECOND + 1_000), |links, ctx| links.suspect(ctx, 7));
    // The node hears of a stream's last bytes after its end.
    links.record_traffic(Time(10 * SECOND + 500), 7);
    let (silent, event) = run(&mut links, &mut out, Time(20 * SECOND)).unwrap();
    assert_eq!(event, LinkEvent::Silent(7));
    assert!(silent < Time(10 * SECOND + 700_000), "{silent:?}");
    let silent_again = run(&mut links, &mut out, Time(20 * SECOND)).unwrap();
    assert_eq!(silent_again.1, LinkEvent::Silent(7));
    let (dead, event) = run(&mut links, &mut out, Time(20 * SECOND)).unwrap();
    assert_eq!(event, LinkEvent::Dead(7));
    assert!(dead < Time(11 * SECOND + 500_000), "{dead:?}");
}

#[test]
fn a_peer_that_others_report_dead_gets_one_probe() {
    let (mut links, mut out) = quick();
    at(&mut links, &mut out, Time(11 * SECOND), |links, ctx| links.on_reported_dead(ctx, 7));
    let mut alive = (links.clone(), Out { timers: out.timers.clone(), ..Out::default() });
    let (silent, event) = run(&mut links, &mut out, Time(20 * SECOND)).unwrap();
    assert_eq!(event, LinkEvent::Dead(7));
    assert!(silent < Time(11 * SECOND + 500_000), "{silent:?}");
    // The probe leaves at once. Anything that arrives later counts as an answer.
    assert_eq!(run(&mut alive.0, &mut alive.1, Time(11 * SECOND)), None);
    alive.0.record_traffic(Time(11 * SECOND + 2_000), 7);
    assert_eq!(run(&mut alive.0, &mut alive.1, Time(15 * SECOND)), None);
}

#[test]
fn a_sign_of_life_ends_a_suspicion() {
    let (mut links, mut out) = quick();
    at(&mut links, &mut out, Time(10 * SECOND + 1_000), |links, ctx| links.expect_answer(ctx, 7));
    links.record_traffic(Time(10 * SECOND + 2_000), 7);
    assert_eq!(run(&mut links, &mut out, Time(15 * SECOND)), None);
}

#[test]
fn a_pending_probe_gets_a_shorter_time_out_on_an_urgent_link() {
    let (mut links, mut out) = quick();
    links.links.get_mut(&7).unwrap().rtt = RttEstimator::new(1_000_000, 500_000);
    // The link was idle, so this probe has three seconds.
    assert_eq!(run(&mut links, &mut out, Time(15 * SECOND + 100_000)), None);
    at(&mut links, &mut out, Time(15 * SECOND + 100_000), |links, ctx| links.suspect(ctx, 7));
    let (silent, _) = run(&mut links, &mut out, Time(20 * SECOND)).unwrap();
    assert_eq!(silent, Time(15 * SECOND + 700_000));
}

/// Closes the connection to peer 7 at 100 seconds, after its last sign of life at `heard` seconds.
///
/// Returns whether the peer is dead at once, after one failed dial, and after a successful dial and a failed one.
fn closes(heard: u64) -> (bool, bool, bool) {
    let seconds = |seconds: u64| Time(seconds * SECOND);
    let (mut links, mut out) = (Links::new(Duration::from_secs(5)), Out::default());
    at(&mut links, &mut out, seconds(1), |links, ctx| links.watch(ctx, &Contact::bare(7), LinkUse::Neighbour));
    links.record_traffic(seconds(heard), 7);
    let mut dead = false;
    at(&mut links, &mut out, seconds(100), |links, ctx| dead = links.on_disconnected(ctx, 7));
    let mut answered = links.clone();
    at(&mut links, &mut out, seconds(100), |links, ctx| links.on_peer_unreachable(ctx, 7, DialFailure::Unreachable));
    let unreachable = !links.is_watched(7);
    answered.record_traffic(seconds(101), 7);
    at(&mut answered, &mut out, seconds(101), |links, ctx| links.on_peer_unreachable(ctx, 7, DialFailure::Unreachable));
    (dead, unreachable, !answered.is_watched(7))
}

#[test]
fn a_closed_connection_means_a_death_if_the_peer_used_it_lately() {
    assert!(closes(96).0);
    assert_eq!(closes(90), (false, true, false));
    assert_eq!(closes(0), (false, true, false));
}

#[test]
fn a_suspicion_ends_after_some_time() {
    let (mut links, mut out) = quick();
    let mut timers = |links: &mut Links<u32>, seconds: u64| {
        at(links, &mut out, Time(seconds * SECOND), |links, ctx| links.suspect(ctx, 7));
        out.timers.len()
    };
    let first = timers(&mut links, 20);
    assert_eq!([timers(&mut links, 23), timers(&mut links, 24)], [first, first + 1]);
}

/// The probe dials again. Only then can a relay report the paths that it has ended during this node's stall.
#[test]
fn a_suspected_peer_is_probed_although_the_timer_comes_late() {
    let (mut links, mut out) = quick();
    at(&mut links, &mut out, Time(10 * SECOND), |links, ctx| links.watch(ctx, &Contact::bare(7), LinkUse::Seldom));
    at(&mut links, &mut out, Time(11 * SECOND), |links, ctx| links.suspect(ctx, 7));
    let (due, timer) = out.timers.pop().unwrap();
    at(&mut links, &mut out, due + 2 * SUSPECTED_FOR, |links, ctx| links.on_timer(ctx, timer));
    assert!(links.links[&7].probe.is_some());
}
