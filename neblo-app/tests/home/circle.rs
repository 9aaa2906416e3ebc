//! Friends who join a circle and share a file, with the commands that users type.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::{fs, thread};

use crate::countdown::Countdown;
use crate::harness::bytes;
use crate::lab::Host;
use crate::nodes::do_at_once;
use crate::person::Person;

pub(crate) const NAMES: [&str; 5] = ["Ann", "Ben", "Cat", "Dan", "Eve"];

/// A file of this size needs many full packets, but little processor time.
const FILE_SIZE: usize = 200_000;

/// The people of one test. The first one is the founder.
pub(crate) struct Circle {
    pub(crate) people: Vec<Person>,
    /// Its name in reports, and in the folder of kept logs.
    label: String,
}

impl Circle {
    /// Puts a person on each host. No node runs yet.
    pub(crate) fn gather(label: &str, hosts: Vec<Host>, settings: &str) -> Self {
        let people = hosts.into_iter().enumerate().map(|(number, host)| Person::log_in(NAMES[number], host, settings));
        Self { people: people.collect(), label: label.to_owned() }
    }

    /// Starts the founder's node, and returns her.
    pub(crate) fn found(&self) -> &Person {
        let founder = &self.people[0];
        founder.run("neblo new our-photos");
        founder
    }

    /// Makes a code for each of these friends. Then all join at once.
    pub(crate) fn invite(&self, friends: &[Person]) {
        self.invite_with(friends, "");
    }

    /// The same, but the friends add these options.
    pub(crate) fn invite_with(&self, friends: &[Person], options: &str) {
        let make_code = |friend: &Person| self.people[0].run_and_copy(&format!("neblo invite --for {}", friend.name));
        let codes: Vec<_> = friends.iter().map(|friend| (friend, make_code(friend))).collect();
        do_at_once(codes.len(), &codes, |(friend, code)| {
            friend.run_join(&format!("neblo join {code} --background {options}"))
        });
    }

    /// Waits until all are ready, and have fetched a new file of one person.
    pub(crate) fn wait_whole(&self, publisher: usize, countdown: Countdown) {
        self.try_sharing(publisher, countdown).unwrap_or_else(|failure| panic!("{failure}"));
    }

    /// The same, but it returns what has not happened in time.
    pub(crate) fn try_sharing(&self, publisher: usize, countdown: Countdown) -> Result<(), String> {
        let mut people: Vec<_> = self.people.iter().collect();
        people.swap(0, publisher);
        share_among(&people, countdown)
    }

    fn print_statuses(&self) {
        let mut report = String::new();
        for person in &self.people {
            let Host { address, public, .. } = &person.host;
            report += &format!("--- {}: {} at {address}, seen as {public}\n", self.label, person.name);
            for line in ["neblo status", "neblo paths", "neblo peers"] {
                let finished = person.try_run(line);
                report += &finished.stdout;
                report += &finished.stderr;
            }
        }
        println!("{report}");
    }

    fn keep_logs(&self) {
        let Some(dir) = std::env::var_os("NEBLO_KEEP_LOGS") else { return };
        let dir = PathBuf::from(dir).join(&self.label);
        fs::create_dir_all(&dir).unwrap();
        for person in &self.people {
            let parts = ["data/neblo.log.old", "data/neblo.log"].map(|log| fs::read(person.locate(log)));
            fs::write(dir.join(person.name), parts.map(Result::unwrap_or_default).concat()).unwrap();
        }
    }
}

impl Drop for Circle {
    fn drop(&mut self) {
        if thread::panicking() {
            self.print_statuses();
        }
        self.keep_logs();
    }
}

/// Waits until these people are ready, and all have fetched a new file of the first one.
pub(crate) fn share_among(people: &[&Person], countdown: Countdown) -> Result<(), String> {
    static FILES: AtomicU32 = AtomicU32::new(0);
    let number = FILES.fetch_add(1, Ordering::Relaxed);
    let name = format!("file{number}");
    let content = bytes(FILE_SIZE, number);
    let (publisher, others) = people.split_first().expect("somebody");
    fs::write(publisher.locate(&name), &content).unwrap();

    wait_ready(people, countdown)?;
    let link = repeat_command(publisher, &format!("neblo publish {name}"), countdown)?;
    let link = link.split_whitespace().find(|word| word.starts_with("neblo:")).expect("`publish` prints a link");
    for person in others {
        repeat_command(person, &format!("neblo get {link} -o {name}"), countdown)?;
        assert!(fs::read(person.locate(&name)).unwrap() == content, "{} has got other bytes", person.name);
    }
    // Just after a change, the first answers may have been out of date.
    wait_ready(people, countdown)
}

fn wait_ready(people: &[&Person], countdown: Countdown) -> Result<(), String> {
    for person in people {
        let check = || person.is_ready_among(people.len()).then_some(());
        countdown.poll(check).ok_or_else(|| format!("{} is not ready with all others in time", person.name))?;
    }
    Ok(())
}

/// Repeats a command until it succeeds, and returns its output.
fn repeat_command(person: &Person, line: &str, countdown: Countdown) -> Result<String, String> {
    let mut complaint = String::new();
    let output = countdown.poll(|| {
        let finished = person.run_until(line, countdown.deadline);
        complaint = finished.stderr;
        (finished.code == Some(0)).then_some(finished.stdout)
    });
    output.ok_or_else(|| format!("{}'s `{line}` does not succeed in time: {complaint:?}", person.name))
}
