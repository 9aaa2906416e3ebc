use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};

use rand::SeedableRng;
use rand::rngs::StdRng;

use super::*;
use crate::address::OverlayAddr;
use crate::codec::{Blob, List};
use crate::context::{Contact, Sink};
use crate::interface::{Announcement, Hit, Refusal, Search};
use crate::leader_rpc::{Announced, Declined, Hits, LeaderRequest, Lookup, Renewed, Resolve, Resolved};
use crate::path::{Broken, Open, Opened, PathConfig, PathEvent, PathMessage, PathTimer, Paths, Up, View};
use crate::stand_in::StandInKeys;

const LARGE_SET: AnonymitySet = AnonymitySet { known: true, members: 9 };

/// A client with open paths.
struct Owner {
    client: Client<u32>,
    paths: Paths<u32>,
}

impl Deref for Owner {
    type Target = Client<u32>;
    fn deref(&self) -> &Client<u32> {
        &self.client
    }
}

impl DerefMut for Owner {
    fn deref_mut(&mut self) -> &mut Client<u32> {
        &mut self.client
    }
}

/// The output of a client and its paths.
#[derive(Debug, Default)]
struct Done {
    events: Vec<ClientEvent>,
    timers: Vec<(Duration, ClientTimer)>,
    frames: Vec<(u32, PathMessage<u32>)>,
    /// Requests to the leader.
    requests: Vec<(Purpose, LeaderRequest)>,
    /// Whether each opened stream is early.
    streams: Vec<bool>,
    /// Purposes whose path broke or was replaced.
    lost: Vec<Purpose>,
}

impl Sink<u32, Client<u32>> for Done {
    fn send(&mut self, _: &Contact<u32>, message: void::Void) {
        match message {}
    }
    fn arm(&mut self, after: Duration, timer: ClientTimer) {
        self.timers.push((after, timer));
    }
    fn emit(&mut self, event: ClientEvent) {
        self.events.push(event);
    }
}

impl Sink<u32, Paths<u32>> for Done {
    fn send(&mut self, to: &Contact<u32>, message: PathMessage<u32>) {
        self.frames.push((to.peer, message));
    }
    fn arm(&mut self, _: Duration, _: PathTimer) {}
    fn emit(&mut self, event: PathEvent<u32>) {
        match event {
            PathEvent::OpenStream { header, .. } => self.streams.push(header.early),
            PathEvent::Lost(purpose) => self.lost.push(purpose),
            _ => {}
        }
    }
}

impl Owner {
    fn new(lasts: Duration, second_path: bool) -> Self {
        let config =
            PathConfig { p: 0.7, search_anew: None, max_streams: 9, max_streams_per_neighbour: 9, carry_rate: 1 << 30 };
        let mut owner = Self { client: Client::new(lasts, second_path), paths: Paths::new(config, 0) };
        let relays = [1, 2].map(Contact::bare).to_vec();
        let subgroup = OverlayAddr(1);
        let view = View { subgroup, leader: Contact::bare(9), leader_key: Some([0; 32]), relays };
        let open = at(&mut owner, 0, |_, ctx| {
            ctx.on_paths(|paths, ctx| {
                paths.set_views(ctx, vec![view], Some(subgroup), None);
                PURPOSES.iter().for_each(|purpose| paths.open_path(ctx, *purpose));
            });
        });
        for (relay, message) in open.frames {
            let PathMessage::Open(Open { id, .. }) = message else { continue };
            let opened = PathMessage::Opened(Opened { id });
            at(&mut owner, 0, |_, ctx| ctx.on_paths(|paths, ctx| paths.on_message(ctx, &[0; 32], relay, opened)));
        }
        owner
    }
}

/// Lets a client act at this second.
fn at(owner: &mut Owner, second: u64, act: impl FnOnce(&mut Client<u32>, &mut ClientCtx<'_, u32>)) -> Done {
    let Owner { client, paths } = owner;
    let mut out = Done::default();
    // Each call draws other numbers.
    let before = client.last_number.unwrap_or_default() + client.publications.len() as u64;
    let mut rng = StdRng::seed_from_u64(second ^ before);
    let keys = &StandInKeys::new(0);
    let links = PURPOSES.map(|purpose| (purpose, paths.first_link(purpose)));
    act(
        client,
        &mut PathUserCtx {
            now: Time(second * 1_000_000),
            unix: second,
            rng: &mut rng,
            keys,
            me: &Contact::bare(0),
            out: &mut out,
            paths,
        },
    );
    for (relay, message) in &out.frames {
        let PathMessage::Up(Up { id, sealed, .. }) = message else { continue };
        let path = links.iter().find(|(_, link)| *link == Some((*relay, *id)));
        out.requests.extend(path.map(|(purpose, _)| *purpose).zip(StandInKeys::read_request(sealed)));
    }
    out
}

/// Answers the requests to the leader, and those that follow. Returns the announcements: path and registration.
fn answer(owner: &mut Owner, second: u64, done: Done) -> Vec<(Purpose, [u8; 16])> {
    let (mut requests, mut announced) = (VecDeque::from(done.requests), Vec::new());
    while let Some((purpose, request)) = requests.pop_front() {
        let reply = match request {
            LeaderRequest::Announce(announce) => {
                announced.push((purpose, announce.registration));
                LeaderReply::Announced(Announced { request: announce.request, row: 0 })
            }
            LeaderRequest::Renew(renew) => {
                LeaderReply::Renewed(Renewed { request: renew.request, unknown: List::default() })
            }
            _ => continue,
        };
        requests.extend(at(owner, second, |client, ctx| client.on_leader_reply(ctx, reply)).requests);
    }
    announced
}

/// Returns the numbers of announcements and renewals.
fn numbers(done: Done) -> Vec<u64> {
    let number = |(_, request)| match request {
        LeaderRequest::Announce(announce) => Some(announce.request),
        LeaderRequest::Renew(renew) => Some(renew.request),
        _ => None,
    };
    done.requests.into_iter().filter_map(number).collect()
}

const PURPOSES: [Purpose; 4] =
    [Purpose::Publishing, Purpose::PublishingAgain, Purpose::Searching, Purpose::Downloading];
const PUBLISHING: [Purpose; 2] = [Purpose::Publishing, Purpose::PublishingAgain];

/// Loses both publishing paths, and opens others.
fn replace_paths(client: &mut Owner, second: u64) -> Done {
    at(client, second, |client, ctx| {
        PUBLISHING.iter().for_each(|purpose| client.on_path_lost(*purpose));
        PUBLISHING.iter().for_each(|purpose| client.on_path_ready(ctx, *purpose, false));
    })
}

/// Announces a publication in the first second.
fn announce(client: &mut Owner, number: u32) -> Done {
    let announcement = Announcement { secret: [1; 32], payload: number.to_be_bytes().to_vec(), expiry_day: 1 };
    at(client, 0, |client, ctx| {
        client.announce(ctx, LARGE_SET, number.into(), false, announcement).unwrap();
    })
}

/// Creates a client with a publication, and changes its leader after 10 s. Also returns the publication's registration.
fn create_publisher() -> (Owner, [u8; 16]) {
    let mut client = Owner::new(Duration::from_secs(1_800), true);
    client.set_leader(Time(0), 1);
    let events = announce(&mut client, 1);
    let announced = answer(&mut client, 0, events);
    client.set_leader(Time(10_000_000), 2);
    let events = replace_paths(&mut client, 10);
    assert!(answer(&mut client, 10, events).is_empty(), "the new leader knows the publication");
    (client, announced[0].1)
}

#[test]
fn after_a_change_of_leader_a_publication_gets_another_registration_on_both_paths() {
    let (mut client, first) = create_publisher();
    let events = at(&mut client, 131, |client, ctx| client.on_timer(ctx, ClientTimer::AnnounceDue));
    let announced = answer(&mut client, 131, events);
    assert_eq!(announced.iter().map(|(purpose, _)| *purpose).collect::<Vec<_>>(), PUBLISHING);
    assert!(announced.iter().all(|(_, registration)| *registration == announced[0].1 && *registration != first));
}

#[test]
fn further_changes_of_leader_do_not_delay_another_registration() {
    let (mut client, first) = create_publisher();
    client.set_leader(Time(100_000_000), 3);
    let events = replace_paths(&mut client, 100);
    assert!(answer(&mut client, 100, events).is_empty(), "the new leader knows the publication");
    let events = at(&mut client, 131, |client, ctx| client.on_timer(ctx, ClientTimer::AnnounceDue));
    let announced = answer(&mut client, 131, events);
    assert!(!announced.is_empty() && announced.iter().all(|(_, registration)| *registration != first));
}

/// The former leader knows the registration all the same.
#[test]
fn a_publication_gets_another_registration_although_its_first_leader_never_answered() {
    let mut client = Owner::new(Duration::from_secs(1_800), false);
    client.set_leader(Time(0), 1);
    let events = announce(&mut client, 1);
    assert_eq!(numbers(events).len(), 1);
    client.set_leader(Time(1_000_000), 2);
    let events = replace_paths(&mut client, 1);
    let [(_, first)] = answer(&mut client, 1, events)[..] else { panic!("not one announcement") };
    let events = at(&mut client, 122, |client, ctx| client.on_timer(ctx, ClientTimer::AnnounceDue));
    let [(_, second)] = answer(&mut client, 122, events)[..] else { panic!("not one announcement") };
    assert_ne!(first, second);
}

/// Over a broken path, the leader would not hear of it. It would list the publication for another half hour.
#[test]
fn a_publisher_withdraws_over_the_path_that_works() {
    let (mut client, first) = create_publisher();
    let (relay, id) = client.paths.first_link(Purpose::Publishing).unwrap();
    at(&mut client, 11, |client, ctx| {
        let broken = PathMessage::Broken(Broken { id, up: false });
        ctx.on_paths(|paths, ctx| paths.on_message(ctx, &[0; 32], relay, broken));
        client.on_path_lost(Purpose::Publishing);
    });
    let id = client.publications.iter().next().unwrap().0;
    let events = at(&mut client, 11, |client, ctx| client.withdraw(ctx, id));
    assert_eq!(list_withdrawn(&events), [(Purpose::PublishingAgain, first)]);
}

fn list_withdrawn(done: &Done) -> Vec<(Purpose, [u8; 16])> {
    let withdrawn = done.requests.iter().filter_map(|(purpose, request)| match request {
        LeaderRequest::Withdraw(withdraw) => Some((*purpose, withdraw.registration)),
        _ => None,
    });
    withdrawn.collect()
}

/// Answers the renewal that has followed some withdrawals.
fn confirm_withdrawals(client: &mut Owner, second: u64, done: Done, unknown: Vec<[u8; 16]>) -> Done {
    let [request] = numbers(done)[..] else { panic!("not one renewal") };
    let reply = LeaderReply::Renewed(Renewed { request, unknown: List::chop(unknown) });
    at(client, second, |client, ctx| client.on_leader_reply(ctx, reply))
}

#[test]
fn a_withdrawal_is_repeated_until_the_leader_knows_no_row() {
    let (mut client, first) = create_publisher();
    let id = client.publications.iter().next().unwrap().0;
    let withdrawn = [(Purpose::Publishing, first)];
    let lost = at(&mut client, 11, |client, ctx| client.withdraw(ctx, id));
    assert_eq!(list_withdrawn(&lost), withdrawn);

    let half_lost = at(&mut client, 15, |client, ctx| client.on_timer(ctx, ClientTimer::AnnounceDue));
    assert_eq!(list_withdrawn(&half_lost), withdrawn);
    let answered = confirm_withdrawals(&mut client, 15, half_lost, Vec::new());
    assert!(answered.requests.is_empty(), "a leader that keeps the row gets no flood");

    let delivered = at(&mut client, 19, |client, ctx| client.on_timer(ctx, ClientTimer::AnnounceDue));
    assert_eq!(list_withdrawn(&delivered), withdrawn);
    confirm_withdrawals(&mut client, 19, delivered, vec![first]);
    let later = at(&mut client, 30, |client, ctx| client.on_timer(ctx, ClientTimer::AnnounceDue));
    assert!(later.requests.is_empty(), "{later:?}");
}

#[test]
fn a_withdrawal_follows_over_the_next_path() {
    let (mut client, first) = create_publisher();
    let id = client.publications.iter().next().unwrap().0;
    at(&mut client, 11, |client, ctx| client.withdraw(ctx, id));
    let events = replace_paths(&mut client, 12);
    assert_eq!(list_withdrawn(&events), [(Purpose::Publishing, first)]);
}

#[test]
fn a_publisher_of_many_files_waits_for_confirmations_before_it_withdraws_more() {
    let mut client = Owner::new(Duration::from_secs(1_800), false);
    for number in 0..1_000 {
        let events = announce(&mut client, number);
        answer(&mut client, 0, events);
    }
    let ids: Vec<_> = client.publications.iter().map(|(id, _)| id).collect();
    let mut requests = VecDeque::new();
    for id in ids {
        requests.extend(at(&mut client, 1, |client, ctx| client.withdraw(ctx, id)).requests);
    }
    let mut confirmed = 0;
    while let Some((_, request)) = requests.pop_front() {
        assert!(requests.len() < 256, "more would fill a lane");
        let LeaderRequest::Renew(renew) = request else { continue };
        confirmed += renew.registrations.len();
        let reply = LeaderReply::Renewed(Renewed { request: renew.request, unknown: renew.registrations });
        requests.extend(at(&mut client, 1, |client, ctx| client.on_leader_reply(ctx, reply)).requests);
    }
    assert_eq!(confirmed, 1_000);
}

/// A leader without room for both registrations may have room later.
#[test]
fn a_declined_registration_is_followed_by_another_attempt() {
    let (mut client, first) = create_publisher();
    let events = at(&mut client, 131, |client, ctx| client.on_timer(ctx, ClientTimer::AnnounceDue));
    for (_, request) in events.requests {
        let LeaderRequest::Announce(announce) = request else { continue };
        let declined = LeaderReply::Declined(Declined { request: announce.request });
        let events = at(&mut client, 131, |client, ctx| client.on_leader_reply(ctx, declined));
        assert!(answer(&mut client, 131, events).is_empty(), "the leader knows the former registration");
    }
    let announced = [1_332, 1_452].map(|second| {
        let events = at(&mut client, second, |client, ctx| client.on_timer(ctx, ClientTimer::AnnounceDue));
        answer(&mut client, second, events)
    });
    assert!(announced[0].is_empty() && !announced[1].is_empty());
    assert!(announced[1].iter().all(|(_, registration)| *registration != first));
}

/// The leader holds it under the former registration.
#[test]
fn a_cancelled_command_leaves_a_publication_that_gets_another_registration() {
    let (mut client, _) = create_publisher();
    at(&mut client, 131, |client, ctx| client.on_timer(ctx, ClientTimer::AnnounceDue));
    PUBLISHING.iter().for_each(|purpose| client.on_path_lost(*purpose));
    announce(&mut client, 1);
    at(&mut client, 132, |client, ctx| client.cancel(ctx, 1));
    assert_eq!(client.publications(), (1, 0));
}

/// Otherwise the client would withdraw the former registration before the leader has stored the new one.
#[test]
fn a_late_answer_does_not_count_for_a_new_registration() {
    let (mut client, _) = create_publisher();
    let events = at(&mut client, 128, |client, ctx| client.on_path_ready(ctx, Purpose::Publishing, false));
    let renewals = numbers(events);
    assert_eq!(renewals.len(), 1);
    at(&mut client, 133, |client, ctx| client.on_timer(ctx, ClientTimer::AnnounceDue));
    let reply = LeaderReply::Renewed(Renewed { request: renewals[0], unknown: List::default() });
    let events = at(&mut client, 134, |client, ctx| client.on_leader_reply(ctx, reply));
    assert!(events.events.is_empty() && events.requests.is_empty(), "{events:?}");
}

/// On a slow connection, thousands of announcements wait for each other.
#[test]
fn an_answer_counts_although_the_client_has_repeated_the_announcement_twice() {
    let mut client = Owner::new(Duration::from_secs(1_800), false);
    let events = announce(&mut client, 1);
    let mut copies = numbers(events);
    for second in [5, 10] {
        let events = at(&mut client, second, |client, ctx| client.on_timer(ctx, ClientTimer::AnnounceDue));
        copies.extend(numbers(events));
    }
    assert!(copies.len() == 3 && copies.is_sorted(), "{copies:?}");
    let reply = LeaderReply::Announced(Announced { request: copies[0], row: 0 });
    at(&mut client, 11, |client, ctx| client.on_leader_reply(ctx, reply));
    assert_eq!(client.publications(), (1, 1));
}

#[test]
fn a_publisher_of_many_files_waits_for_answers_before_it_announces_more() {
    let mut client = Owner::new(Duration::from_secs(1_800), false);
    let mut requests = Vec::new();
    for number in 0..300 {
        let events = announce(&mut client, number);
        requests.extend(numbers(events));
    }
    assert_eq!(requests.len(), 256);
    let reply = LeaderReply::Announced(Announced { request: requests[0], row: 0 });
    at(&mut client, 1, |client, ctx| client.on_leader_reply(ctx, reply));
    let events = at(&mut client, 1, |client, ctx| client.on_timer(ctx, ClientTimer::AnnounceDue));
    assert_eq!(numbers(events).len(), 1);
}

/// The announcement on the other path may reach the leader after the withdrawal.
#[test]
fn a_publication_that_is_stored_after_its_withdrawal_is_withdrawn_again() {
    let mut client = Owner::new(Duration::from_secs(1_800), true);
    let events = announce(&mut client, 1);
    let [_, second] = numbers(events)[..] else { panic!("not two announcements") };
    let id = client.publications.iter().next().unwrap().0;
    let events = at(&mut client, 1, |client, ctx| client.withdraw(ctx, id));
    let [(_, registration)] = list_withdrawn(&events)[..] else { panic!("not one withdrawal") };
    confirm_withdrawals(&mut client, 1, events, vec![registration]);
    let reply = LeaderReply::Announced(Announced { request: second, row: 0 });
    let events = at(&mut client, 1, |client, ctx| client.on_leader_reply(ctx, reply));
    assert_eq!(list_withdrawn(&events), [(Purpose::Publishing, registration)]);
}

/// This takes minutes if the client looks at all publications for each answer.
#[test]
fn twenty_thousand_publications_are_announced_and_renewed() {
    const MANY: u32 = 20_000;
    let mut client = Owner::new(Duration::from_secs(1_800), false);
    for number in 0..MANY {
        let events = announce(&mut client, number);
        assert_eq!(answer(&mut client, 0, events).len(), 1);
    }
    let all = (MANY as usize, MANY as usize);
    assert_eq!(client.publications(), all);
    let mut events = replace_paths(&mut client, 10);
    for second in 10..100 {
        assert!(answer(&mut client, second, events).is_empty(), "the leader knows them");
        events = at(&mut client, second + 1, |client, ctx| client.on_timer(ctx, ClientTimer::AnnounceDue));
    }
    assert_eq!(client.publications(), all);
}

fn create_hit() -> Hit {
    Hit {
        key: [7; 32],
        expiry_day: 1,
        payload: Blob::default(),
        subgroup: OverlayAddr(1),
        registration: 5,
        reference: None,
    }
}

/// Returns a client that has opened an early stream for command 1, and its request to the leader.
fn request_stream() -> (Owner, Resolve) {
    let hit = create_hit();
    let mut client = Owner::new(Duration::from_secs(60), false);
    let asked = at(&mut client, 0, |client, ctx| client.connect(ctx, LARGE_SET, 1, false, &hit).unwrap());
    assert_eq!(asked.streams, [true]);
    (client, find_resolve(&asked))
}

fn find_resolve(done: &Done) -> Resolve {
    let [(_, LeaderRequest::Resolve(resolve))] = &done.requests[..] else { panic!("{done:?}") };
    resolve.clone()
}

/// The early stream names another ticket than the leader, so the publisher ends it.
#[test]
fn a_requester_opens_a_usual_stream_if_the_publisher_expects_another_ticket() {
    for is_expected in [true, false] {
        let (mut client, resolve) = request_stream();
        assert!(client.publisher_ticket(1).is_some());

        let publisher_ticket = if is_expected { resolve.publisher_ticket() } else { Some([4; 16]) };
        let resolved = Resolved { request: resolve.request, found: true, publisher_ticket };
        let opened = at(&mut client, 1, |client, ctx| client.on_leader_reply(ctx, LeaderReply::Resolved(resolved)));
        assert_eq!(opened.streams, if is_expected { vec![] } else { vec![false] });
        assert_eq!(client.publisher_ticket(1), publisher_ticket);
    }
}

/// An early stream that a relay lets pass as a usual one would spend the ticket of every try.
#[test]
fn a_requester_retries_without_an_early_stream_if_the_leader_named_another_ticket() {
    let (mut client, first) = request_stream();
    let answer = |client: &mut Owner, second, request| {
        let resolved = Resolved { request, found: true, publisher_ticket: None };
        at(client, second, |client, ctx| client.on_leader_reply(ctx, LeaderReply::Resolved(resolved))).streams
    };
    assert_eq!(answer(&mut client, 1, first.request), [false]);
    let refused = at(&mut client, 1, |client, ctx| client.on_stream_refused(ctx, 1, Refusal::Unknown));
    assert!(refused.streams.is_empty(), "the ticket is spent");

    let retried = at(&mut client, 2, |client, ctx| client.on_path_ready(ctx, Purpose::Downloading, false));
    assert!(retried.streams.is_empty(), "it waits for the leader");
    assert_eq!(answer(&mut client, 3, find_resolve(&retried).request), [false]);
}

/// Returns the lookup in the request to the leader.
/// A busy leader answers all requests late. A new path would only add to its work.
#[test]
fn requests_for_streams_that_wait_together_count_once_against_their_path() {
    let mut client = Owner::new(Duration::from_secs(60), false);
    let asked = at(&mut client, 0, |client, ctx| {
        for token in 1..=5 {
            client.connect(ctx, LARGE_SET, token, false, &create_hit()).unwrap();
        }
    });
    let timers = asked.timers.iter().map(|(_, timer)| *timer);
    let resends: Vec<_> = timers.filter(|timer| matches!(timer, ClientTimer::Resend(_))).collect();
    assert_eq!(resends.len(), 5);
    for (second, replaced) in [(3, vec![]), (6, vec![Purpose::Downloading])] {
        let done = at(&mut client, second, |client, ctx| resends.iter().for_each(|timer| client.on_timer(ctx, *timer)));
        assert_eq!(done.lost, replaced, "second {second}");
    }
}

fn find_lookup(done: &Done) -> Lookup {
    let lookup = done.requests.iter().find_map(|(_, request)| match request {
        LeaderRequest::Lookup(lookup) => Some(lookup.clone()),
        _ => None,
    });
    lookup.unwrap()
}

fn search_for(client: &mut Owner, window: Duration) -> Done {
    let search = Search { query: Vec::new(), limit: 50, window };
    at(client, 0, |client, ctx| client.look_up(ctx, LARGE_SET, 1, false, search).unwrap())
}

#[test]
fn a_search_ends_soon_after_its_window_although_its_path_has_changed() {
    let mut client = Owner::new(Duration::from_secs(60), false);
    let mut events = search_for(&mut client, Duration::from_secs(45));
    let request = find_lookup(&events).request;
    for second in [0, 40] {
        let hits = Hits { request, hits: List::default(), answered: 1, asked: 2, ended: false };
        at(&mut client, second, |client, ctx| client.on_leader_reply(ctx, LeaderReply::Hits(hits)));
        events = at(&mut client, second, |client, ctx| {
            client.on_path_lost(Purpose::Searching);
            client.on_path_ready(ctx, Purpose::Searching, false);
        });
    }
    assert_eq!(find_lookup(&events).window, 5_000);
    let ended = at(&mut client, 51, |client, ctx| client.on_timer(ctx, ClientTimer::EndRequest(request)));
    assert!(matches!(ended.events[..], [ClientEvent::Answer(1, Answer::LookupEnded { answered: 1, asked: 2 })]));
}

/// A new leader may need two seconds for its first answer. After that, two unanswered lookups are enough to replace the path.
#[test]
fn a_lookup_counts_against_its_path_only_if_a_second_one_stays_unanswered() {
    let mut client = Owner::new(Duration::from_secs(60), false);
    let resend = ClientTimer::Resend(find_lookup(&search_for(&mut client, Duration::from_secs(45))).request);
    for (second, replaced) in [(2, vec![]), (4, vec![]), (6, vec![Purpose::Searching])] {
        let early = at(&mut client, second - 1, |client, ctx| client.on_timer(ctx, resend));
        assert!(early.requests.is_empty(), "a timer from an earlier path");
        let done = at(&mut client, second, |client, ctx| client.on_timer(ctx, resend));
        assert_eq!(done.lost, replaced, "second {second}");
    }
}

/// Timers may be an eighth late, also the one with which the leader ends the search.
#[test]
fn a_requester_waits_for_the_last_hits_of_its_leader() {
    for window in [1, 7, 60].map(Duration::from_secs) {
        let mut client = Owner::new(Duration::from_secs(60), false);
        let done = search_for(&mut client, window);
        let end = ClientTimer::EndRequest(find_lookup(&done).request);
        let (after, _) = done.timers.iter().rfind(|(_, timer)| *timer == end).unwrap();
        assert!(*after > window + window / 8, "{window:?}");
    }
}

/// A relay on the path may hang after the first answers.
#[test]
fn a_search_replaces_its_path_if_the_leaders_reports_stop() {
    let mut client = Owner::new(Duration::from_secs(60), false);
    let request = find_lookup(&search_for(&mut client, Duration::from_secs(45))).request;
    for second in 0..3 {
        let report = Hits { request, hits: List::default(), answered: 1, asked: 2, ended: false };
        at(&mut client, second, |client, ctx| client.on_leader_reply(ctx, LeaderReply::Hits(report)));
    }
    for (second, stopped) in [(4, false), (5, true)] {
        let done = at(&mut client, second, |client, ctx| client.on_timer(ctx, ClientTimer::Resend(request)));
        assert_eq!(!done.lost.is_empty(), stopped, "second {second}");
    }
}
