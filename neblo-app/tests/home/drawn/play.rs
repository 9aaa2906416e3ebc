//! Plays the evening on which a circle forms, and the morning after a change.

use std::net::IpAddr;
use std::thread;
use std::time::{Duration, Instant};

use super::causes::find_cause;
use super::disclosure::{check_disclosure, list_unseen, watch_packets};
use super::draw::{Draw, Extra, Home, Name};
use super::ways::{EVENING_PORT, MORNING_PORT, Ways, forward_probes};
use super::world::World;
use crate::circle::share_among;
use crate::countdown::Countdown;
use crate::nodes::do_at_once;
use crate::person::Person;

const WHOLE_WITHIN: Duration = Duration::from_secs(60);
const NOTICED_WITHIN: Duration = Duration::from_secs(30);

/// The nodes get this time to punch holes and to tell each other their addresses. A real evening has hours.
const EVENING: Duration = Duration::from_secs(8);

/// With fewer people, no node gets ready.
const ENOUGH_PEOPLE: usize = 4;

/// The outcome of one seed.
#[derive(Debug, Default)]
pub(super) struct Record {
    pub(super) seed: u64,
    /// Whether all friends could connect to the founder at first.
    pub(super) has_way_in: bool,
    pub(super) has_failed: bool,
    pub(super) events: Vec<String>,
}

impl Record {
    fn note(&mut self, event: &str) {
        self.events.push(event.to_owned());
    }

    fn note_time(&mut self, event: &str, countdown: Countdown) {
        self.note(&format!("{event} after {} s", countdown.began.elapsed().as_secs()));
    }
}

pub(super) fn play(draw: &Draw, record: &mut Record) {
    let mut world = World::build(draw, &format!("seed-{}", record.seed));
    forward_probes(&world);
    let ways = Ways::probe(&world, EVENING_PORT);
    // The codes lead to the founder alone.
    record.has_way_in = ways.find_way_in(draw.members.len()) == Some(0);
    record.note(if record.has_way_in { "a way in" } else { "no way in" });
    watch_packets(&world);

    found_circle(&world);
    let countdown = Countdown::start(WHOLE_WITHIN);
    world.circle.invite(&world.circle.people[1..]);
    if record.has_way_in {
        world.circle.wait_whole(1, countdown);
        record.note_time("whole", countdown);
        thread::sleep(EVENING);
        check_disclosure(&world);
        // Where all talk within a mesh VPN, nobody sees a friend's open port. Its node must not tell that address.
        let members = if draw.has_mesh { 0..draw.members.len() } else { 0..0 };
        let unseen: Vec<_> = members.flat_map(|member| list_unseen(&world, member)).collect();
        pass_night(&mut world);
        check_morning(&world, &ways, &unseen, record);
    } else {
        check_those_inside(&world, &ways, countdown);
        check_explanations(&world, &ways, false, countdown, record);
    }
    check_disclosure(&world);
}

/// Founds the circle, and takes those steps of the guide that the founder's home needs.
fn found_circle(world: &World) {
    let founder = world.circle.found();
    let member = &world.draw.members[0];
    let options = match member.home {
        Home::DynDns(kind) => {
            let port = founder.read_port_to_forward();
            founder.host.forward_port("tcp", port, port);
            let protocol = if kind == Name::DeadAaaa { "dns" } else { "dns4" };
            let announce = format!("--announce /{protocol}/{}/tcp", world.name());
            if member.has(Extra::Port443) {
                founder.host.forward_port("tcp", 443, port);
                format!("{announce}/{port} {announce}/443")
            } else {
                format!("{announce}/{port}")
            }
        }
        Home::Cloud => {
            founder.wait_for_words("--announce", NOTICED_WITHIN);
            format!("--announce /ip4/{}/tcp/{}", founder.host.public, founder.read_port_to_forward())
        }
        Home::Opens(_) => {
            // On a busy machine, `neblo new` may end before the router answers. A code would then work only at home.
            let has_answered = || (!founder.read_status().contains("has not answered yet")).then_some(());
            Countdown::start(Duration::ZERO).poll(has_answered);
            return;
        }
        _ => return,
    };
    founder.run("neblo stop");
    founder.run(&format!("neblo up --background {options}"));
}

fn pass_night(world: &mut World) {
    if let Some(sleeper) = world.draw.sleeper {
        world.circle.people[sleeper].run("neblo stop");
    }
    world.make_change();
    world.reconnect_behind_kill_switches();
}

fn check_morning(world: &World, before: &Ways, unseen: &[IpAddr], record: &mut Record) {
    let World { circle, draw, .. } = world;
    let whole = Countdown::start(WHOLE_WITHIN);
    let noticed = Countdown::start(NOTICED_WITHIN);
    if let Some(sleeper) = draw.sleeper {
        circle.people[sleeper].run("neblo up --background");
    }
    let ways = Ways::probe(world, MORNING_PORT).exclude(unseen);
    let people = circle.people.len();
    if ways.select_known(before).find_way_in(people).is_some() {
        record.note("then a known way in");
        circle.wait_whole(draw.affected, whole);
        record.note_time("whole", whole);
    } else if let Some(moved) = ways.find_way_in(people) {
        record.note("then an unknown way in");
        check_move(world, moved, noticed, whole, record);
    } else {
        record.note("then no way in");
        check_explanations(world, &ways, true, whole, record);
    }
}

/// The status must report the new address, and its message must mend the circle. Only a circle that mends itself needs neither.
fn check_move(world: &World, moved: usize, noticed: Countdown, whole: Countdown, record: &mut Record) {
    let circle = &world.circle;
    let person = &circle.people[moved];
    let report = noticed.poll(|| person.read_status().contains("address has changed").then_some(()));
    if report.is_none() {
        if let Err(failure) = circle.try_sharing(moved, whole) {
            panic!("{}'s status does not report the new address in time, and {failure}", person.name);
        }
        record.note_time("whole without a message", whole);
        return;
    }
    record.note_time("reported", noticed);

    let mended = Countdown::start(WHOLE_WITHIN);
    let join = format!("neblo join {}", person.run_and_copy("neblo address"));
    let friends: Vec<_> = circle.people.iter().filter(|friend| friend.name != person.name).collect();
    do_at_once(friends.len(), &friends, |friend| friend.run_join(&join));
    circle.wait_whole(moved, mended);
    record.note_time("mended by the message", mended);
}

/// Those who can connect to the founder must get in, although others cannot.
fn check_those_inside(world: &World, ways: &Ways, countdown: Countdown) {
    let people = &world.circle.people;
    let numbers = (0..people.len()).filter(|number| ways.has_way(*number, 0));
    let inside: Vec<_> = numbers.map(|number| &people[number]).collect();
    for person in &inside[1..] {
        let what = format!("{} meets all who have a way in", person.name);
        countdown.wait(&what, || {
            let here = person.ask_status()["computers"]["here"].as_u64()?;
            (here >= inside.len() as u64).then_some(())
        });
    }
    if inside.len() >= ENOUGH_PEOPLE {
        share_among(&inside, countdown).unwrap_or_else(|failure| panic!("{failure}"));
    }
}

/// For each friend without a way in, a status must name the cause. Nodes may also find a way that plain sockets lack.
fn check_explanations(world: &World, ways: &Ways, is_morning: bool, countdown: Countdown, record: &mut Record) {
    let people = &world.circle.people;
    let left_out = (1..people.len()).filter(|friend| !ways.has_way(*friend, 0));
    let causes: Vec<_> = left_out.map(|friend| (friend, find_cause(world, friend, is_morning))).collect();
    // Before this time, a status may not be the one that stays.
    thread::sleep((countdown.began + NOTICED_WITHIN).saturating_duration_since(Instant::now()));
    if people.iter().all(|person| person.is_ready_among(people.len())) {
        world.circle.wait_whole(world.draw.affected, countdown);
        record.note_time("whole nevertheless", countdown);
        return;
    }
    for (friend, cause) in causes {
        let reader = &people[cause.member];
        let what = format!("{}'s status says one of {:?}", reader.name, cause.phrases);
        countdown.wait(&what, || {
            let status = reader.read_status();
            let is_named = cause.phrases.iter().any(|phrase| status.contains(phrase));
            (is_named || are_connected(&people[friend], &people[0])).then_some(())
        });
    }
    for person in people {
        let what = format!("{}'s status stops saying `wait a little longer`", person.name);
        countdown.wait(&what, || (!person.read_status().contains("wait a little longer")).then_some(()));
    }
    record.note_time("explained", countdown);
}

fn are_connected(person: &Person, other: &Person) -> bool {
    let status = other.ask_status();
    let peers = person.run("neblo peers --json").json();
    peers.iter().any(|peer| peer["peer_id"] == status["peer_id"])
}
