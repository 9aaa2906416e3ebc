//! Fills every table that a neighbour can fill.

use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::*;
use crate::context::{Outputs, Time};
use crate::interface::Passage;
use crate::stand_in::StandInKeys;

const NEXT: u32 = 1;
const FLOODER: u32 = 2;
const HONEST: u32 = 3;

struct Bench {
    messaging: Messaging<u32>,
    out: Outputs<u32, Messaging<u32>>,
    rng: ChaCha8Rng,
    now: Time,
    here: bool,
}

impl Bench {
    fn new(here: bool) -> Self {
        let messaging = Messaging::new(ReturnWay::Tracks, 1 << 40);
        Self { messaging, out: Outputs::default(), rng: ChaCha8Rng::seed_from_u64(1), now: Time(1), here }
    }

    fn with<T>(
        &mut self,
        work: impl FnOnce(&mut Messaging<u32>, &mut MessagingCtx<'_, u32>, &Router<'_, u32>) -> T,
    ) -> T {
        let here = self.here;
        let route = |_, _, _| if here { Route::Here } else { Route::Next(Contact::bare(NEXT), None) };
        let router = Router { route: &route, keys: &StandInKeys::new(0) };
        let mut ctx = Ctx { now: self.now, unix: 0, rng: &mut self.rng, out: &mut self.out };
        work(&mut self.messaging, &mut ctx, &router)
    }

    /// Sends a request with this many bytes. Returns whether it was refused as overloaded.
    fn ask(&mut self, from: u32, port: u16, bytes: usize) -> bool {
        let payload = Payload::new(vec![0; bytes]).unwrap();
        let (to, track) = (OverlayAddr(7), 9);
        let request = Request {
            track,
            port,
            to,
            copy: 0,
            hops: 9,
            wait: 60_000,
            last: false,
            payload,
            onion: None,
            past: None,
            avoid: None,
        };
        self.with(|messaging, ctx, router| messaging.on_message(ctx, router, from, MessagingMessage::Request(request)));
        let last = self.out.sent.last();
        matches!(last, Some((to, MessagingMessage::NoResponse(no))) if *to == from && no.reason == 5)
    }
}

#[test]
fn each_neighbour_has_its_own_limit_of_tracks() {
    let mut bench = Bench::new(false);
    let refused = (0..5_000).filter(|_| bench.ask(FLOODER, 2_000, 0)).count();
    let is_refusal = |(to, message): &(u32, MessagingMessage)| {
        *to == FLOODER && matches!(message, MessagingMessage::NoResponse(no) if no.reason == 5)
    };
    let ended = bench.out.sent.iter().filter(|sent| is_refusal(sent)).count();
    assert!(refused == 0 && bench.messaging.tracks() <= 4_096, "the oldest tracks end");
    assert_eq!(ended + bench.messaging.tracks(), 5_000, "and the flooder gets an answer for each");
    assert!(!bench.ask(HONEST, 2_000, 0));
    assert!(bench.out.timers <= 2, "one for each bucket");
}

#[test]
fn neighbours_share_the_table_of_pending_answers() {
    let mut bench = Bench::new(true);
    let refused = (0..2_000).filter(|_| bench.ask(FLOODER, 2_000, 0)).count();
    assert_eq!((refused, bench.messaging.pending_answers()), (2_000 - 1_024, 1_024));
    bench.out.sent.clear();
    for _ in 0..512 {
        assert!(!bench.ask(HONEST, 2_000, 0));
    }
    // Each took the place of one of the flooder's requests, and the flooder got an answer.
    assert_eq!((bench.messaging.pending_answers(), bench.out.sent.len()), (1_024, 512));
    assert!(bench.out.sent.iter().all(|(to, _)| *to == FLOODER));
    assert!(bench.ask(HONEST, 2_000, 0), "half is its share");
    // The table forgets requests once their requesters stop waiting.
    bench.now = Time(62_000_000);
    let bucket = bench.now.0 / 250_000;
    bench.with(|messaging, ctx, router| messaging.on_timer(ctx, router, MessagingTimer::ExpireAnswers(bucket)));
    assert_eq!(bench.messaging.pending_answers(), 0);
}

#[test]
fn a_neighbours_requests_to_neblo_itself_are_limited() {
    let mut bench = Bench::new(true);
    let refused = (0..1_000).filter(|_| bench.ask(FLOODER, 0, 0)).count();
    assert_eq!(refused, 1_000 - 256);
    assert!(!bench.ask(HONEST, 0, 0));
}

#[test]
fn messages_that_wait_for_forwarders_are_limited() {
    let mut bench = Bench::new(false);
    for port in 2_000..2_040 {
        bench.messaging.set_forwarder(port, Passing::Request, true);
    }
    let refused = (0..100).filter(|_| bench.ask(FLOODER, 2_000, 0)).count();
    assert_eq!((refused, bench.messaging.passing()), (36, 64));
    assert!(!bench.ask(HONEST, 2_000, 0));
    assert_eq!(bench.messaging.passing(), 64);
    for port in 2_001..2_040 {
        for _ in 0..64 {
            bench.ask(FLOODER, port, 0);
        }
    }
    assert_eq!(bench.messaging.passing(), 1_024);
    assert!(!bench.ask(HONEST, 2_039, 0));
    // There is room for 16 MiB. A neighbour with a small share still finds a place.
    let mut bench = Bench::new(false);
    for port in 2_000..2_040 {
        bench.messaging.set_forwarder(port, Passing::Request, true);
        for _ in 0..16 {
            bench.ask(FLOODER, port, 64 * 1024);
        }
    }
    assert_eq!(bench.messaging.passing(), 256);
    assert!(!bench.ask(HONEST, 2_000, 64 * 1024));
    assert_eq!(bench.messaging.passing(), 256);
    // Decisions on dropped messages have no effect, and neither have repeated ones.
    let names: Vec<u64> = bench.out.events.iter().filter_map(name).collect();
    for pass in names.iter().chain(&names) {
        bench.with(|messaging, ctx, router| messaging.pass(ctx, router, *pass, Ok(Passage::Suppress)));
    }
    assert_eq!(bench.messaging.passing(), 0);
}

fn name(event: &MessagingEvent<u32>) -> Option<u64> {
    match event {
        MessagingEvent::Application(Event::Passing { pass, .. }) => Some(*pass),
        _ => None,
    }
}

#[test]
fn applications_cannot_use_up_neblos_own_requests() {
    let mut bench = Bench::new(false);
    let mut ask = |port| {
        let recipients = Recipients::First(1);
        let (to, wait) = (OverlayAddr(7), Duration::from_secs(9));
        let request = OutgoingRequest { recipients, port, to, payload: vec![], wait, via: None, hiding: None };
        bench.with(|messaging, ctx, router| messaging.request(ctx, router, 1, request))
    };
    assert_eq!((0..1_100).filter(|_| ask(2_000).is_ok()).count(), 960);
    assert_eq!((0..100).filter(|_| ask(0).is_ok()).count(), 64);
    bench.with(|messaging, _, _| messaging.cancel(1));
    assert_eq!((bench.messaging.open(), bench.messaging.tracks()), (0, 0));
    assert_eq!(bench.out.timers, 2, "one for all deadlines, one for all tracks");
}
