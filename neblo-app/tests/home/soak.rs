//! A week in an hour: a circle behind routers with a keeper, a followed folder and a service. Members sleep, are killed, and upgrade.
//!
//! `NEBLO_BASELINE` names the program of release 0.2.6. `NEBLO_SOAK_MINUTES` changes the duration, and `NEBLO_PROGRAM` the program.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};
use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{Finished, Node, Signal, bytes, finish, keep_logs, wait_until};
use crate::lab::{Host, Lab};
use crate::router::Kind::{self, Cone, Open, Port, Symmetric};
use crate::runner::locate_program;
use crate::space::tie;

const HOMES: [Kind; 9] = [Open, Open, Cone, Port, Port, Symmetric, Cone, Port, Cone];
const KEEPER: usize = 0;
/// It offers the service, and nothing disturbs it. So its process shows what grows.
const SERVER: usize = 1;
/// It publishes the folder that the next two follow.
const OWNER: usize = 2;
const FOLLOWERS: [usize; 2] = [3, 4];
/// These run release 0.2.6 for the first half.
const LATE: [usize; 2] = [7, 8];
/// Time between two rounds. Each stands for about half an hour.
const ROUND: Duration = Duration::from_secs(10);
/// Files that are shared at once.
const MAX_SHARED: usize = 20;
/// Time in which a withdrawal reaches all who are online.
const WITHDRAWN_WITHIN: Duration = Duration::from_secs(10);
const SETTLES_WITHIN: Duration = Duration::from_secs(300);

struct Shared {
    publisher: usize,
    link: String,
    content: Vec<u8>,
    /// Whether its publisher has seen a copy.
    is_kept: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Absence {
    Asleep,
    Killed,
}

struct Soak {
    nodes: Vec<Node>,
    hosts: Vec<Host>,
    programs: Vec<PathBuf>,
    /// Each absent member with the round of its return.
    away: BTreeMap<usize, (Absence, u32)>,
    shared: Vec<Shared>,
    withdrawn: Vec<(String, Instant)>,
    counts: BTreeMap<&'static str, u32>,
    rng: StdRng,
    dir: TempDir,
}

impl Soak {
    fn prepare(&self, number: usize, args: &[&str]) -> Command {
        let mut command = Command::new(&self.programs[number]);
        command
            .env_remove("NEBLO_LOG")
            .env("NEBLO_DATA_DIR", self.locate(number, "data"))
            .args(args)
            .stdin(Stdio::null());
        command
    }

    fn locate(&self, number: usize, name: &str) -> PathBuf {
        self.dir.path().join(format!("{number}/{name}"))
    }

    /// Runs a command, for at most two minutes.
    fn run(&self, number: usize, args: &[&str]) -> Finished {
        let mut command = Command::new("timeout");
        command.arg("120").arg(&self.programs[number]).args(args).arg("--json").stdin(Stdio::null());
        finish(
            command
                .env("NEBLO_DATA_DIR", self.locate(number, "data"))
                .current_dir(self.locate(number, ""))
                .output()
                .unwrap(),
        )
    }

    fn ask(&self, number: usize, args: &[&str]) -> Option<Value> {
        Some(self.run(number, args)).filter(|it| it.code == Some(0))?.json().pop()
    }

    fn launch(&self, number: usize, args: &[&str]) -> Node {
        let mut command = tie(&self.prepare(number, args));
        command.env("NEBLO_DATA_DIR", self.locate(number, "data"));
        Node::start_command(command, &self.locate(number, "data"), |command| self.hosts[number].spawn(command))
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn draw_present(&mut self) -> usize {
        (0..HOMES.len()).filter(|number| !self.away.contains_key(number)).choose(&mut self.rng).unwrap()
    }

    fn gather(&mut self) {
        (0..HOMES.len()).for_each(|number| fs::create_dir_all(self.locate(number, "data")).unwrap());
        // By default, edits made offline appear up to two hours after the owner returns (design D31). This run is shorter.
        fs::write(self.locate(OWNER, "data/neblo.toml"), "[paths]\nreturn_within = 0\n").unwrap();
        let mut founding = self.prepare(KEEPER, &["new", "soak", "--no-code"]);
        founding.stdout(Stdio::null());
        assert!(self.hosts[KEEPER].spawn(founding).unwrap().wait().unwrap().success());
        self.run(KEEPER, &["stop"]).expect(0);
        self.nodes.push(self.launch(KEEPER, &["up"]));
        for number in 1..HOMES.len() {
            let invitation = self.ask(KEEPER, &["invite"]).unwrap();
            self.nodes.push(self.launch(number, &["join", invitation["code"].as_str().unwrap()]));
        }
        self.run(KEEPER, &["keep", "1GB"]).expect(0);
        self.wait_until_ready();
    }

    fn wait_until_ready(&self) {
        let is_ready = |number| {
            self.ask(number, &["status"])
                .is_some_and(|it| it["ready"] == true && it["subgroup"]["members"] == HOMES.len())
        };
        wait_until(SETTLES_WITHIN, "all are ready", || (0..HOMES.len()).all(is_ready).then_some(()));
    }

    /// Lets members return whose time is over, and sends another one away.
    fn come_and_go(&mut self, round: u32, may_leave: bool) {
        let (returning, away) = std::mem::take(&mut self.away).into_iter().partition(|(_, (_, until))| *until <= round);
        self.away = away;
        for (number, (absence, _)) in returning {
            match absence {
                Absence::Asleep => self.nodes[number].signal(Signal::Continue),
                Absence::Killed => self.nodes[number] = self.launch(number, &["up"]),
            }
        }
        let number = self.draw_present();
        if !may_leave
            || self.away.len() >= 3
            || number == SERVER
            || !self.rng.random_bool(if number == KEEPER { 0.15 } else { 0.4 })
        {
            return;
        }
        let absence = if self.rng.random() { Absence::Asleep } else { Absence::Killed };
        match absence {
            Absence::Asleep => self.nodes[number].signal(Signal::Stop),
            Absence::Killed => self.nodes[number].kill(),
        }
        self.count(if absence == Absence::Asleep { "sleeps" } else { "kills" });
        self.away.insert(number, (absence, round + self.rng.random_range(1..12)));
    }

    fn publish_or_withdraw(&mut self, round: u32) {
        let publisher = self.draw_present();
        if self.shared.len() < MAX_SHARED {
            let (name, content) = (format!("file-{round}"), bytes(self.rng.random_range(1_000..3_000_000), round));
            fs::write(self.locate(publisher, &name), &content).unwrap();
            let Some(published) = self.ask(publisher, &["publish", &name]) else {
                return self.count("publications that failed");
            };
            self.shared.push(Shared {
                publisher,
                link: published["link"].as_str().unwrap().to_owned(),
                content,
                is_kept: false,
            });
            return self.count("publications");
        }
        if let Some(place) = self.shared.iter().position(|it| it.publisher == publisher) {
            let Shared { link, .. } = self.shared.remove(place);
            self.run(publisher, &["unpublish", &link]).expect(0);
            self.withdrawn.push((link, Instant::now()));
            self.count("withdrawals");
        }
    }

    fn list_catalogue(&self) -> Vec<Value> {
        self.run(SERVER, &["search", "*", "--limit", "1000"]).json()
    }

    /// Returns the bytes if they arrive. `timeout` is the time without data.
    fn fetch(&self, number: usize, link: &str, timeout: &str) -> Option<Vec<u8>> {
        let has_arrived = self.ask(number, &["get", link, "-o", "fetched", "--timeout", timeout]).is_some();
        let content = has_arrived.then(|| fs::read(self.locate(number, "fetched")).unwrap());
        let _is_absent = fs::remove_file(self.locate(number, "fetched"));
        let is_over =
            |it: &Value| it["output"].as_str().is_some_and(|path| path.ends_with("/fetched")) && it["state"] != "done";
        for transfer in
            self.run(number, &["transfers"]).json().iter().filter(|it| is_over(it) && it["state"] != "cancelled")
        {
            self.run(number, &["transfers", "--cancel", &transfer["id"].to_string()]);
        }
        content
    }

    fn download(&mut self) {
        let (number, asked) = (self.draw_present(), self.draw_present());
        for listed in self.run(asked, &["list"]).json().iter().filter(|it| it["copies"].as_u64() > Some(0)) {
            self.shared.iter_mut().filter(|it| listed["link"] == it.link).for_each(|it| it.is_kept = true);
        }
        let has_source =
            |it: &&Shared| !self.away.contains_key(&it.publisher) || it.is_kept && !self.away.contains_key(&KEEPER);
        let Some(file) = self.shared.iter().filter(has_source).choose(&mut self.rng) else { return };
        let (fetched, is_from_keeper) = (self.fetch(number, &file.link, "60"), self.away.contains_key(&file.publisher));
        assert!(fetched.as_ref().is_none_or(|it| *it == file.content), "{} is damaged", file.link);
        self.count(match (fetched, is_from_keeper) {
            (None, _) => "downloads that failed at the first try",
            (Some(_), true) => "downloads while the publisher was away",
            (Some(_), false) => "other downloads",
        });
    }

    fn try_withdrawn(&mut self) {
        let number = self.draw_present();
        let recent: Vec<_> =
            self.withdrawn.iter().rev().filter(|(_, at)| at.elapsed() > WITHDRAWN_WITHIN).take(3).collect();
        let Some((link, _)) = recent.choose(&mut self.rng) else { return };
        assert!(
            self.fetch(number, link, "3").is_none(),
            "{number} fetches {link} after its withdrawal; away are {:?}",
            self.away
        );
        self.count("tries to fetch what is withdrawn");
    }

    /// Returns whether the service has sent the question back.
    fn ask_service(&self, number: usize, link: &str) -> bool {
        let mut command = Command::new("timeout");
        command
            .arg("60")
            .arg(&self.programs[number])
            .args(["connect", link, "-"])
            .env("NEBLO_DATA_DIR", self.locate(number, "data"));
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let _has_failed = child.stdin.take().unwrap().write_all(b"anybody there?");
        child.wait_with_output().unwrap().stdout == b"anybody there?"
    }

    /// Returns the memory of the server's process in kB, and its open files.
    fn measure_server(&self) -> (u64, usize) {
        let process = PathBuf::from(format!("/proc/{}", self.nodes[SERVER].process_id()));
        let status = fs::read_to_string(process.join("status")).unwrap();
        let memory =
            status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.trim().strip_suffix(" kB")?.parse().ok());
        (memory.unwrap(), fs::read_dir(process.join("fd")).unwrap().count())
    }
}

impl Drop for Soak {
    fn drop(&mut self) {
        println!("{:#?}", self.counts);
        keep_logs("soak", &self.nodes);
    }
}

fn measure_folder(folder: &Path) -> u64 {
    let measure = |entry: fs::DirEntry| {
        if entry.path().is_dir() { measure_folder(&entry.path()) } else { entry.metadata().map_or(0, |it| it.len()) }
    };
    fs::read_dir(folder).into_iter().flatten().flatten().map(measure).sum()
}

fn start_echo(socket: &Path) {
    let listener = UnixListener::bind(socket).unwrap();
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut heard = Vec::new();
            thread::spawn(move || stream.read_to_end(&mut heard).and_then(|_| stream.write_all(&heard)));
        }
    });
}

pub(crate) fn a_week_in_an_hour() {
    crate::harness::enforce_time_limits();
    let program = locate_program();
    let earlier =
        PathBuf::from(env::var_os("NEBLO_BASELINE").expect("NEBLO_BASELINE names the program of release 0.2.6"));
    let duration =
        Duration::from_secs(60 * env::var("NEBLO_SOAK_MINUTES").map_or(60, |minutes| minutes.parse().unwrap()));
    let mut lab = Lab::open();
    let mut soak = Soak {
        nodes: Vec::new(),
        hosts: HOMES.iter().map(|kind| lab.host(*kind)).collect(),
        programs: (0..HOMES.len())
            .map(|number| if LATE.contains(&number) { &earlier } else { &program }.clone())
            .collect(),
        away: BTreeMap::new(),
        shared: Vec::new(),
        withdrawn: Vec::new(),
        counts: BTreeMap::new(),
        rng: StdRng::seed_from_u64(60),
        dir: TempDir::with_prefix("neblo-soak-").unwrap(),
    };
    soak.gather();
    let (album, socket) = (soak.locate(OWNER, "album"), soak.locate(SERVER, "echo"));
    fs::create_dir(&album).unwrap();
    fs::write(album.join("0"), "the first").unwrap();
    let followed = soak.ask(OWNER, &["publish", "album", "--follow"]).unwrap();
    for number in FOLLOWERS {
        soak.run(number, &["get", followed["share_link"].as_str().unwrap(), "--follow", "--background"]).expect(0);
    }
    start_echo(&socket);
    let service = soak.ask(SERVER, &["expose", &format!("unix:{}", socket.display())]).unwrap();
    let service = service["link"].as_str().unwrap();

    let (began, mut early, mut round) = (Instant::now(), None, 0);
    while began.elapsed() < duration {
        let next = Instant::now() + ROUND;
        round += 1;
        for number in LATE.into_iter().filter(|_| began.elapsed() > duration / 2) {
            if soak.programs[number] != program && !soak.away.contains_key(&number) {
                soak.run(number, &["stop"]).expect(0);
                soak.programs[number].clone_from(&program);
                soak.nodes[number] = soak.launch(number, &["up"]);
                soak.count("upgrades");
            }
        }
        soak.publish_or_withdraw(round);
        soak.download();
        match round % 4 {
            0 => fs::write(album.join((round % 28).to_string()), bytes(200_000, round)).unwrap(),
            1 => soak.try_withdrawn(),
            2 => {
                let number = soak.draw_present();
                soak.count(if soak.ask_service(number, service) {
                    "answers of the service"
                } else {
                    "questions without an answer"
                });
            }
            _ => {}
        }
        early = early.or_else(|| (began.elapsed() > duration / 3).then(|| soak.measure_server()));
        if round % 30 == 0 {
            println!(
                "{} min: the server has {:?} kB and files; {:?}",
                began.elapsed().as_secs() / 60,
                soak.measure_server(),
                soak.counts
            );
        }
        soak.come_and_go(round, true);
        thread::sleep(next.saturating_duration_since(Instant::now()));
    }
    soak.come_and_go(u32::MAX, false);
    soak.wait_until_ready();

    for (place, file) in soak.shared.iter().enumerate() {
        let fetched = wait_until(SETTLES_WITHIN, &format!("{} arrives", file.link), || {
            soak.fetch(place % HOMES.len(), &file.link, "60")
        });
        assert!(fetched == file.content, "{} is damaged", file.link);
    }
    let has_copy = |number, file: &fs::DirEntry| {
        fs::read(soak.locate(number, "album").join(file.file_name())).ok() == fs::read(file.path()).ok()
    };
    let is_followed =
        || FOLLOWERS.iter().all(|number| fs::read_dir(&album).unwrap().all(|file| has_copy(*number, &file.unwrap())));
    wait_until(SETTLES_WITHIN, "the followers have the last version", || is_followed().then_some(()));
    wait_until(SETTLES_WITHIN, "all reach the service", || {
        (0..HOMES.len()).all(|number| soak.ask_service(number, service)).then_some(())
    });
    let is_withdrawn = |it: &Value| soak.withdrawn.iter().any(|(link, _)| it["link"] == *link);
    wait_until(SETTLES_WITHIN, "nothing withdrawn is kept or listed", || {
        let (kept, listed) = (soak.ask(KEEPER, &["keep"])?, soak.list_catalogue());
        (!kept["copies"].as_array()?.iter().chain(&listed).any(is_withdrawn)).then_some(())
    });

    let (early, late) = (early.unwrap(), soak.measure_server());
    let kept = measure_folder(&soak.locate(KEEPER, "data/kept"));
    let sizes: Vec<_> = (0..HOMES.len())
        .map(|number| measure_folder(&soak.locate(number, "data")) - if number == KEEPER { kept } else { 0 })
        .collect();
    println!("{round} rounds; the server's kB and open files: {early:?} after a third, {late:?} at the end");
    println!("bytes of the copies: {kept}; of each data directory without them: {sizes:?}");
    assert!(late.0 < early.0 + 16_000 && late.1 < early.1 + 20);
    let shared = soak.shared.iter().map(|it| it.content.len() as u64).sum::<u64>() + measure_folder(&album);
    assert!(kept < shared + 2_000_000 && sizes.iter().all(|size| *size < 8_000_000));
}
