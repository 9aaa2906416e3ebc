//! Tests one member, while the test plays all others. The simulator tests whole circles.

use rand::SeedableRng;
use rand::rngs::StdRng;

use super::message::{Entries, Forward, Handover, Holder, KeyList, RECEIPT_SIZE, Receipt, Refusal, Stamped, Summary};
use super::*;
use crate::codec::{Blob, List};
use crate::context::Sink;
use crate::interface::{Entry, MAX_POST, TopicEntry};
use crate::leader_rpc::{Delivery, HANDOVER_SIZE, SealedHandover};
use crate::seal::{Keys, open_padded, seal_padded};
use crate::stand_in::StandInKeys;

const LEADER: u32 = 0;
const HOLDER: u32 = 1;
const AUTHOR: u32 = 2;
const MEMBERS: u32 = 5;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const PERIOD: Duration = Duration::from_secs(3_600);
const DAY: u32 = 20_000;
/// The first batch comes at noon, and the tests start ten minutes before it.
const BATCH: u64 = DAY as u64 * 86_400 + 43_200;
const START: u64 = BATCH - 600;

/// The outputs of a member.
#[derive(Default)]
struct Done {
    now: Time,
    sent: Vec<TopicMessage>,
    events: Vec<TopicEvent<u32>>,
    timers: BTreeMap<Time, Vec<TopicTimer<u32>>>,
}

impl Sink<u32, Topics<u32>> for Done {
    fn send(&mut self, _: &Contact<u32>, message: TopicMessage) {
        self.sent.push(message);
    }
    fn arm(&mut self, after: Duration, timer: TopicTimer<u32>) {
        self.timers.entry(self.now + after).or_default().push(timer);
    }
    fn emit(&mut self, event: TopicEvent<u32>) {
        self.events.push(event);
    }
}

struct Host {
    topics: Topics<u32>,
    keys: StandInKeys,
    rng: StdRng,
    done: Done,
}

fn get_secret(peer: u32) -> [u8; 32] {
    [peer as u8; 32]
}

fn compute_key(peer: u32) -> [u8; 32] {
    StandInKeys::new(peer).public(&get_secret(peer))
}

fn encode_peer(peer: u32) -> Blob<64> {
    Blob::new(Peer::to_bytes(&peer)).unwrap()
}

fn create_post(number: u16, size: usize) -> Entry {
    let secret = blake3::hash(&number.to_be_bytes()).into();
    TopicEntry::create(b"board", &vec![7; size], DAY, secret).unwrap().0.0
}

fn create_handover(entry: Option<Entry>, batch: Option<u64>) -> Handover {
    Handover { reply: compute_key(AUTHOR), entry, batch, is_recall: false }
}

fn create_entries(request: u64, entry: &Entry) -> TopicMessage {
    let stamped = Stamped { entry: entry.clone(), order: START * 1_000 };
    TopicMessage::Entries(Entries { request, served: 1, entries: List::chop(vec![stamped]) })
}

impl Host {
    /// Starts a member that its partners have greeted.
    fn start(me: u32) -> Self {
        let topics = Topics::new(me, get_secret(me), BatchSchedule::new(PERIOD, Duration::ZERO));
        let mut host =
            Self { topics, keys: StandInKeys::new(me), rng: StdRng::seed_from_u64(1), done: Done::default() };
        let members = (0..MEMBERS).map(|peer| Member { contact: Contact::bare(peer), sealing: compute_key(peer) });
        host.act(|topics, ctx| {
            topics.start(ctx);
            topics.attach_storage(ctx, &[]);
            topics.set_members(ctx, Some(LEADER), members.collect(), People::default());
            topics.set_holding(ctx, me == HOLDER).unwrap();
        });
        for partner in (0..MEMBERS).filter(|peer| (*peer == LEADER) != (me == LEADER)) {
            host.greet(partner, |_| {});
        }
        host
    }

    fn unix(&self) -> u64 {
        START + self.done.now.since(Time(0)).as_secs()
    }

    fn act(&mut self, act: impl FnOnce(&mut Topics<u32>, &mut TopicCtx<'_, u32>)) {
        let me = &Contact::bare(self.topics.me);
        let now = self.done.now;
        let unix = self.unix();
        act(&mut self.topics, &mut KeyCtx { now, unix, rng: &mut self.rng, keys: &self.keys, me, out: &mut self.done });
    }

    fn run(&mut self, time: Duration) {
        let end = self.done.now + time;
        while let Some(due) = self.done.timers.first_entry().filter(|due| *due.key() <= end) {
            let (at, timers) = due.remove_entry();
            self.done.now = self.done.now.max(at);
            timers.into_iter().for_each(|timer| self.act(|topics, ctx| topics.on_timer(ctx, timer)));
        }
        self.done.now = end;
    }

    /// Suspends this member, and lets the leader greet it afterwards.
    fn suspend(&mut self, time: Duration) {
        self.done.now = self.done.now + time;
        self.run(Duration::ZERO);
        self.greet(LEADER, |_| {});
    }

    fn receive(&mut self, from: u32, message: TopicMessage) {
        self.act(|topics, ctx| topics.on_message(ctx, from, message));
    }

    /// Receives the summary of a partner with an empty log and the right time, unless `change` says otherwise.
    fn greet(&mut self, from: u32, change: impl FnOnce(&mut Summary)) {
        let clock = self.unix();
        let mut summary =
            Summary { run: from.into(), last: 0, clock, holders: List::default(), asks: false, is_behind: false };
        change(&mut summary);
        self.receive(from, TopicMessage::Summary(summary));
    }

    fn take_handover(&mut self, handover: &Handover) {
        self.take_handover_of_size(handover, HANDOVER_SIZE);
    }

    fn take_handover_of_size(&mut self, handover: &Handover, size: usize) {
        let me = self.topics.me;
        let sealed: SealedHandover =
            seal_padded::<u32, _>(&self.keys, &mut self.rng, &compute_key(me), handover, &[size]).unwrap();
        if me == LEADER {
            let delivery = Delivery { recipient: encode_peer(me), sealed };
            self.act(|topics, ctx| topics.on_delivery(ctx, PathEnd { last_relay: 3, id: 1 }, delivery));
        } else {
            self.receive(LEADER, TopicMessage::Forward(Forward { request: 1, sealed }));
        }
    }

    fn confirm_saves(&mut self) {
        self.act(|topics, ctx| topics.on_saved(ctx, u64::MAX, true));
    }

    /// Lists the refusal in each receipt that this member has sent.
    fn list_receipts(&self) -> Vec<Option<u8>> {
        let over_paths = self.done.events.iter().filter_map(|event| match event {
            TopicEvent::AnswerOneShot { reply, .. } => reply.as_deref(),
            _ => None,
        });
        let to_leader = self.done.sent.iter().filter_map(|message| match message {
            TopicMessage::Forwarded(forwarded) => Some(&*forwarded.sealed),
            _ => None,
        });
        let open = |sealed: &[u8]| open_padded::<u32, Receipt>(&self.keys, &get_secret(AUTHOR), sealed).unwrap();
        over_paths.chain(to_leader).map(|sealed| open(sealed).refusal).collect()
    }

    /// Lists the handovers that this member has sent to a recipient, each with its number.
    fn list_handovers(&self, recipient: u32) -> Vec<(u64, Handover)> {
        let handovers = self.done.events.iter().filter_map(|event| {
            let TopicEvent::SendOneShot(one_shot) = event else { return None };
            let handover = open_padded::<u32, Handover>(&self.keys, &get_secret(recipient), &one_shot.delivery.sealed)?;
            Some((one_shot.number, handover))
        });
        handovers.collect()
    }

    /// Lists the entries that readers have got.
    fn list_appeared(&self) -> Vec<Entry> {
        let appeared = self.done.events.iter().filter_map(|event| match event {
            TopicEvent::Application(Event::PostAdded { entry, .. }) => Some(entry.0.clone()),
            _ => None,
        });
        appeared.collect()
    }

    /// Returns the number of the request for keys or entries that this member has just sent.
    fn find_request(&self) -> u64 {
        match self.done.sent.last() {
            Some(TopicMessage::AskKeys(ask)) => ask.request,
            Some(TopicMessage::AskEntries(ask)) => ask.request,
            other => panic!("no request: {other:?}"),
        }
    }
}

fn start_holder_with_post() -> Host {
    let mut holder = Host::start(HOLDER);
    holder.take_handover(&create_handover(Some(create_post(0, 10)), Some(BATCH)));
    holder
}

#[test]
fn a_leader_sends_a_receipt_only_after_two_members_have_returned_the_post() {
    let mut leader = Host::start(LEADER);
    let post = create_post(0, 10);
    leader.take_handover(&create_handover(Some(post.clone()), None));
    leader.confirm_saves();
    leader.run(3 * SECOND);
    assert!(leader.list_receipts().is_empty(), "nobody has a copy");
    let request = leader.find_request();
    for (member, entry) in [(AUTHOR, &post), (AUTHOR, &post), (3, &create_post(1, 10))] {
        leader.receive(member, create_entries(request, entry));
        assert!(leader.list_receipts().is_empty(), "only the author has a copy");
    }
    leader.receive(4, create_entries(request, &post));
    assert_eq!(leader.list_receipts(), [None]);
}

#[test]
fn a_holder_sends_a_receipt_only_after_it_has_saved_the_post() {
    let mut holder = start_holder_with_post();
    holder.run(5 * SECOND);
    assert!(holder.list_receipts().is_empty());
    holder.confirm_saves();
    assert_eq!(holder.list_receipts(), [None]);
}

/// A leader may send its receipt before any member has a copy.
#[test]
fn a_call_succeeds_only_after_the_authors_own_log_has_the_post() {
    let mut author = Host::start(AUTHOR);
    let post = create_post(0, 10);
    let caller = Caller { token: 1, max_wait: Duration::ZERO };
    author.act(|topics, ctx| topics.submit(ctx, caller, post.clone(), None, false).unwrap());
    let (number, handover) = author.list_handovers(LEADER).remove(0);
    let receipt = Receipt { refusal: None, state: None };
    let sealed: Blob<RECEIPT_SIZE> =
        seal_padded::<u32, _>(&author.keys, &mut author.rng, &handover.reply, &receipt, &[RECEIPT_SIZE]).unwrap();
    author.act(|topics, ctx| topics.end_attempt(ctx, number, Some(&sealed[..])));
    let has_succeeded = |author: &Host| {
        let mut events = author.done.events.iter();
        events.any(|event| matches!(event, TopicEvent::Answer(_, answer) if matches!(**answer, Answer::Submitted(_))))
    };
    assert!(!has_succeeded(&author));

    author.greet(LEADER, |summary| summary.last = 1);
    let mut key = [0; 17];
    key[..16].copy_from_slice(&post.compute_id());
    let list = KeyList { request: author.find_request(), last: 1, keys: List::chop(vec![key]) };
    author.receive(LEADER, TopicMessage::KeyList(list));
    author.receive(LEADER, create_entries(author.find_request(), &post));
    assert!(has_succeeded(&author));
}

#[test]
fn a_holder_answers_real_and_empty_handovers_after_the_same_second() {
    let mut holder = start_holder_with_post();
    holder.take_handover(&create_handover(None, None));
    holder.confirm_saves();
    holder.run(Duration::from_millis(999));
    assert!(holder.list_receipts().is_empty());
    holder.run(Duration::from_millis(1));
    assert_eq!(holder.list_receipts(), [None, None]);
}

#[test]
fn only_a_handover_of_the_usual_size_gets_a_receipt() {
    for recipient in [LEADER, HOLDER] {
        for (size, receipts) in [(HANDOVER_SIZE - 1, 0), (HANDOVER_SIZE, 1)] {
            let mut host = Host::start(recipient);
            host.take_handover_of_size(&create_handover(None, None), size);
            host.run(SECOND);
            assert_eq!(host.list_receipts().len(), receipts, "{size} bytes to {recipient}");
        }
    }
}

#[test]
fn a_member_opens_400_handovers_of_one_neighbour_at_once() {
    let mut holder = Host::start(HOLDER);
    (0..410).for_each(|_| holder.take_handover(&create_handover(None, None)));
    holder.run(SECOND);
    assert_eq!(holder.list_receipts().len(), 400);
}

#[test]
fn a_member_without_posts_sends_empty_handovers_while_a_holder_is_here() {
    let mut member = Host::start(AUTHOR);
    member.run(2 * MINUTE);
    assert!(member.list_handovers(HOLDER).is_empty());
    let holder = Holder { peer: encode_peer(HOLDER), period: PERIOD.as_secs() as u32, offset: 0, released: None };
    member.greet(LEADER, |summary| summary.holders = List::chop(vec![holder]));
    member.run(2 * MINUTE);
    let handovers = member.list_handovers(HOLDER);
    assert!(handovers.len() >= 8, "{}", handovers.len());
    assert!(handovers.iter().all(|(_, handover)| handover.entry.is_none()));
}

#[test]
fn a_holder_releases_a_batch_only_if_another_member_has_its_time() {
    for (difference, posts) in [(601, 0), (600, 1)] {
        let mut holder = start_holder_with_post();
        holder.greet(LEADER, |summary| summary.clock -= difference);
        holder.run(15 * MINUTE);
        assert_eq!(holder.list_appeared().len(), posts, "{difference} s");
    }
}

#[test]
fn a_holder_that_has_missed_a_batch_waits_for_the_next() {
    let mut holder = start_holder_with_post();
    holder.suspend(20 * MINUTE);
    holder.run(49 * MINUTE);
    assert!(holder.list_appeared().is_empty());
    holder.run(MINUTE);
    assert_eq!(holder.list_appeared().len(), 1);
}

#[test]
fn a_holder_that_has_missed_two_batches_stays_two_minutes_before_it_releases_them() {
    let mut holder = start_holder_with_post();
    holder.suspend(PERIOD + 20 * MINUTE);
    holder.run(2 * MINUTE - SECOND);
    assert!(holder.list_appeared().is_empty());
    holder.run(SECOND);
    assert_eq!(holder.list_appeared().len(), 1);
}

/// A withdrawal would show the topic, and the hash of the payload.
#[test]
fn a_batch_shows_neither_a_recalled_post_nor_its_withdrawal() {
    let mut holder = start_holder_with_post();
    let (TopicEntry(post), TopicEntry(withdrawal)) = TopicEntry::create(b"board", b"regret", DAY, [9; 32]).unwrap();
    holder.take_handover(&create_handover(Some(post), Some(BATCH)));
    holder.take_handover(&Handover { is_recall: true, ..create_handover(Some(withdrawal), Some(BATCH)) });
    holder.run(15 * MINUTE);
    assert_eq!(holder.list_appeared(), [create_post(0, 10)]);
}

#[test]
fn a_leader_refuses_posts_beyond_the_room_of_their_day() {
    let mut leader = Host::start(LEADER);
    // 4 MiB have room for 501 of the largest posts.
    for number in 0..503 {
        leader.take_handover(&create_handover(Some(create_post(number, MAX_POST)), None));
        leader.run(SECOND / 20);
    }
    assert_eq!(leader.list_appeared().len(), 501);
    assert_eq!(leader.list_receipts(), [Some(Refusal::NoRoom as u8); 2]);
}

#[test]
fn a_leader_takes_200_posts_of_a_topic_at_once_and_then_20_a_second() {
    let mut leader = Host::start(LEADER);
    for (numbers, taken) in [(0..201, 200), (201..222, 220)] {
        numbers.for_each(|number| leader.take_handover(&create_handover(Some(create_post(number, 10)), None)));
        assert_eq!(leader.list_appeared().len(), taken);
        leader.run(SECOND);
    }
    assert_eq!(leader.list_receipts(), [Some(Refusal::TooFast as u8); 2]);
}
