//! Tests networks of two friends.

use std::fs;
use std::path::Path;
use std::time::Duration;

use tempfile::tempdir;

use crate::harness::{Node, run, wait_until};

const LISTEN: [&str; 2] = ["--listen", "/ip4/127.0.0.1/tcp/0"];
const SOON: Duration = Duration::from_secs(30);

/// Stops the node of a test that has failed.
struct StopAtEnd<'a>(&'a Path);

impl Drop for StopAtEnd<'_> {
    fn drop(&mut self) {
        run(&["stop", "--data-dir", self.0.to_str().unwrap()]);
    }
}

/// Starts a node whose user trusts the others.
fn start(dir: &Path, args: &[&str]) -> Node {
    fs::create_dir_all(dir).unwrap();
    fs::write(dir.join("neblo.toml"), "join_cost = 0\n[paths]\nallow_weak = true\n").unwrap();
    Node::start(dir, &[&LISTEN[..], args].concat())
}

#[test]
fn two_people_who_trust_each_other_share_at_once() {
    let dir = tempdir().unwrap();
    let one = start(&dir.path().join("one"), &[]);
    let other = start(&dir.path().join("other"), &["--bootstrap", &one.bootstrap[0]]);
    let nodes = [&one, &other];
    let met = || nodes.iter().all(|node| node.status()["computers"]["here"] == 2).then_some(());
    wait_until(SOON, "both are here", met);
    for (from, to) in [(&one, &other), (&other, &one)] {
        let name = format!("{}.txt", from.data_dir.file_name().unwrap().display());
        let (source, target) = (dir.path().join(&name), dir.path().join(format!("copy of {name}")));
        fs::write(&source, &name).unwrap();
        let published = from.run(&["publish", source.to_str().unwrap(), "--json"]).expect(0);
        assert!(!published.stderr.contains("weak"), "{}", published.stderr);
        let link = published.json().remove(0)["link"].as_str().unwrap().to_owned();
        to.run(&["get", &link, "-o", target.to_str().unwrap()]).expect(0);
        assert_eq!(fs::read_to_string(target).unwrap(), name);
    }
    assert_eq!((one.status()["ready"].clone(), other.status()["ready"].clone()), (true.into(), true.into()));
    drop(other);
    let missed = || (one.status()["computers"]["away"].as_array().map(Vec::len) == Some(1)).then_some(());
    wait_until(SOON, "one is away", missed);
    let alone = one.run(&["search", "other"]).expect(5);
    assert!(alone.stderr.contains("friend"), "{}", alone.stderr);
}

#[test]
fn only_an_invitation_leads_into_a_closed_network() {
    let dir = tempdir().unwrap();
    let founder = dir.path().join("founder");
    let there = ["--data-dir", founder.to_str().unwrap()];
    let _stop = StopAtEnd(&founder);
    let founded = run(&[&["new", "our-photos", "--json"][..], &LISTEN, &there].concat()).expect(0).json();
    let [_, invitation] = founded.as_slice() else { panic!("{founded:?}") };
    run(&[&["new", "our-photos"][..], &there].concat()).expect(2);

    // Somebody has guessed the name, and knows an address.
    let status = run(&[&["status", "--json"][..], &there].concat()).json().remove(0);
    let address = status["listen_addrs"][0].as_str().unwrap();
    let stranger = ["--network", "our-photos", "--bootstrap", address];
    let stranger = Node::start(&dir.path().join("stranger"), &[&LISTEN[..], &stranger].concat());

    let guest = dir.path().join("guest");
    let there = ["--data-dir", guest.to_str().unwrap()];
    let _stop = StopAtEnd(&guest);
    let code = invitation["code"].as_str().unwrap();
    run(&[&["join", code, "--background"][..], &LISTEN, &there].concat()).expect(0);
    let count = || run(&[&["status", "--json"][..], &there].concat()).json().remove(0)["ring"]["successors"].as_u64();
    wait_until(SOON, "the guest is in", || (count() == Some(1)).then_some(()));
    assert!(stranger.status()["ring"].is_null(), "{}", stranger.status());
}

/// The founder's code leads nowhere for a friend elsewhere. So the founder joins with the friend's code.
#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_founder_can_join_with_the_code_of_somebody_who_could_not_join() {
    let dir = tempdir().unwrap();
    let [founder, friend] = ["founder", "friend"].map(|name| dir.path().join(name));
    let (_one, _other) = (StopAtEnd(&founder), StopAtEnd(&friend));
    let run_in = |dir: &Path, args: &[&str]| run(&[args, &["--data-dir", dir.to_str().unwrap()]].concat());
    let code = |lines: Vec<serde_json::Value>| lines.last().unwrap()["code"].as_str().unwrap().to_owned();
    let first = code(run_in(&founder, &[&["new", "our-photos", "--json"][..], &LISTEN].concat()).expect(0).json());
    // Nobody answers at the address in the code any more.
    run_in(&founder, &["stop"]).expect(0);
    run_in(&friend, &[&["join", &first, "--background"][..], &LISTEN].concat()).expect(0);
    let second = code(run_in(&friend, &["invite", "--json"]).expect(0).json());
    let elsewhere = ["--listen", "/ip4/127.0.0.1/udp/0/quic-v1"];
    run_in(&founder, &[&["join", &second, "--background"][..], &elsewhere].concat()).expect(0);
    for dir in [&founder, &friend] {
        let count = || run_in(dir, &["status", "--json"]).json().remove(0)["ring"]["successors"].as_u64();
        wait_until(SOON, "both are in", || (count() == Some(1)).then_some(()));
    }
}

/// A node in the background, as `neblo new` and `neblo join` start it.
struct Member(std::path::PathBuf);

impl Member {
    fn start(dir: &Path, name: &str, command: &[&str]) -> (Self, Vec<serde_json::Value>) {
        let member = Self(dir.join(name));
        fs::create_dir_all(&member.0).unwrap();
        if command[0] == "new" {
            fs::write(member.0.join("neblo.toml"), "join_cost = 0\n").unwrap();
        }
        let lines = member.ask(&[command, &LISTEN].concat());
        (member, lines)
    }

    fn join(dir: &Path, name: &str, code: &str) -> Self {
        Self::start(dir, name, &["join", code, "--background"]).0
    }

    fn run(&self, args: &[&str]) -> crate::harness::Finished {
        run(&[args, &["--data-dir", self.0.to_str().unwrap()]].concat())
    }

    fn ask(&self, args: &[&str]) -> Vec<serde_json::Value> {
        self.run(&[args, &["--json"]].concat()).expect(0).json()
    }

    fn invite(&self, args: &[&str]) -> String {
        self.ask(&[&["invite"], args].concat())[0]["code"].as_str().unwrap().to_owned()
    }

    fn wait_for(&self, what: &str, holds: impl Fn(&serde_json::Value) -> bool) {
        wait_until(3 * SOON, what, || holds(&self.ask(&["status"])[0]).then_some(()));
    }

    fn wait_for_members(&self, computers: u64, people: u64) {
        self.wait_for(&format!("{computers} computers of {people} people"), |status| {
            let is_whole = status["subgroup"]["members"] == computers && status["ring"]["successors"] == computers - 1;
            is_whole && status["circle"]["people_here"] == people
        });
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.run(&["stop"]);
    }
}

#[test]
fn a_founder_who_restores_a_backup_can_take_later_codes_back() {
    let dir = tempdir().unwrap();
    let (dir, up) = (dir.path(), [&["up", "--background"][..], &LISTEN].concat());
    let (founder, founded) = Member::start(dir, "founder", &["new", "photos"]);
    let first = Member::join(dir, "first", founded[1]["code"].as_str().unwrap());
    founder.wait_for_members(2, 2);
    let copy = |from: &Path, to: &Path| {
        founder.run(&["stop"]).expect(0);
        let _is_absent = fs::remove_dir_all(to);
        assert!(std::process::Command::new("cp").arg("-r").args([from, to]).status().unwrap().success());
        founder.run(&up).expect(0);
    };
    copy(&founder.0, &dir.join("backup"));
    let (used, unused) = (founder.invite(&["--for", "Eve"]), founder.invite(&[]));
    let later = Member::join(dir, "later", &used);
    first.wait_for_members(3, 3);
    copy(&dir.join("backup"), &founder.0);
    founder.wait_for_members(3, 3);

    let listed = founder.ask(&["remove"]);
    assert!(listed.len() == 2 && listed[1]["is_recovered"] == true && listed[1]["here"] == 1, "{listed:?}");
    assert!(founder.run(&["remove", "Eve"]).expect(4).stderr.contains("backup"));
    founder.run(&["remove", &first.invite(&[])]).expect(4);
    assert_eq!(founder.ask(&["remove", "2"])[0]["computers"], 1);
    assert_eq!(founder.ask(&["remove", &unused])[0]["number"], 3);
    for member in [later, Member::join(dir, "last", &unused)] {
        member.wait_for("it is removed", |status| status["circle"]["is_removed"] == true);
    }
}

#[test]
fn a_circle_counts_people_and_takes_codes_back() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let (founder, founded) = Member::start(dir, "founder", &["new", "Familie Müller"]);
    let first = Member::join(dir, "first", founded[1]["code"].as_str().unwrap());
    let code = founder.invite(&["--for", "Second"]);
    let second = Member::join(dir, "second", &code);
    let laptop = Member::join(dir, "laptop", &second.invite(&[]));
    second.run(&["invite", "--people", "9"]).expect(2);

    // Four computers of three people hide nobody.
    first.wait_for_members(4, 3);
    assert!(first.run(&["status", "--network", "Familie Müller"]).expect(0).stdout.contains("Familie Müller"));
    let (source, target) = (dir.join("photo.txt"), dir.join("copy.txt"));
    fs::write(&source, "Sunday").unwrap();
    let refused = first.run(&["publish", source.to_str().unwrap()]).expect(5);
    assert!(refused.stderr.contains("--allow-weak"), "{}", refused.stderr);

    let third = Member::join(dir, "third", &founder.invite(&[]));
    [&first, &third].iter().for_each(|member| member.wait_for_members(5, 4));
    let link = first.ask(&["publish", source.to_str().unwrap()])[0]["link"].as_str().unwrap().to_owned();
    third.run(&["get", &link, "-o", target.to_str().unwrap()]).expect(0);
    assert_eq!(fs::read_to_string(&target).unwrap(), "Sunday");

    // The third friend is away while the founder removes the second, and the founder is away when it returns.
    third.run(&["stop"]).expect(0);
    founder.run(&["remove", "nobody"]).expect(4);
    assert_eq!(founder.ask(&["remove", "second"])[0]["computers"], 2);
    first.wait_for_members(2, 2);
    assert_eq!(
        founder.ask(&["remove"]).iter().map(|code| code["is_removed"] == true).collect::<Vec<_>>(),
        [false, true, false]
    );
    founder.run(&["stop"]).expect(0);
    third.run(&[&["up", "--background"][..], &LISTEN].concat()).expect(0);
    third.wait_for_members(2, 2);
    founder.run(&[&["up", "--background"][..], &LISTEN].concat()).expect(0);
    drop(laptop);

    // The code lets nobody in any more, and says so. A new one does.
    let late = Member::join(dir, "late", &code);
    for member in [&late, &second] {
        member.wait_for("it knows", |status| status["trouble"].as_str().is_some_and(|it| it.contains("taken back")));
    }
    second.run(&[&["join", &founder.invite(&[]), "--background"][..], &LISTEN].concat()).expect(0);
    first.wait_for_members(4, 4);
}

#[test]
fn a_founder_recovers_from_paper_and_sees_a_code_that_was_used_twice() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let (lost, founded) = Member::start(dir, "lost", &["new", "Familie Müller"]);
    let text = lost.ask(&["recover", "--print"])[0]["text"].as_str().unwrap().to_lowercase().replace('0', "o");
    let code = founded[1]["code"].as_str().unwrap();
    // The code stays open while the founder is off. So two friends use it, and get in through another computer of the founder.
    let door = Member::join(dir, "door", &lost.invite(&["--mine"]));
    let message = door.ask(&["address"])[0]["message"].as_str().unwrap().to_owned();
    lost.run(&["stop"]).expect(0);
    let join_through_door = |name: &str| {
        let member = Member(dir.join(name));
        let mut joining = crate::harness::neblo();
        joining.args(["join", code, "--data-dir"]).arg(&member.0).args(LISTEN);
        let first_run = Node::start_command(joining, &member.0, |mut command| command.spawn());
        member.run(&["join", &message]).expect(0);
        (member, first_run)
    };
    let ((friend, _first), (second, _second)) = (join_through_door("friend"), join_through_door("second"));
    friend.wait_for_members(3, 2);
    lost.run(&[&["up", "--background"][..], &LISTEN].concat()).expect(0);
    lost.wait_for("it hears of the second use", |status| status["circle"]["overused_codes"] == 1);
    friend.wait_for_members(4, 2);
    friend.run(&["recover", "--print"]).expect(2);
    drop((lost, door));
    second.run(&["stop"]).expect(0);

    // The text is older than all friends, so it needs the message of one.
    let (founder, _) = Member::start(dir, "founder", &["recover", &text]);
    assert_eq!(founder.ask(&["status"])[0]["next"]["step"], "ask_for_address");
    let message = friend.ask(&["address"])[0]["message"].as_str().unwrap().to_owned();
    let stranger = Member(dir.join("stranger"));
    assert!(stranger.run(&["join", &message]).expect(2).stderr.contains("lets nobody in") && !stranger.0.exists());
    founder.run(&["join", &message]).expect(0);
    wait_until(3 * SOON, "it knows both", || founder.ask(&["remove"]).into_iter().find(|code| code["computers"] == 2));
    let closed = founder.ask(&["invite", "--close", code]).remove(0);
    assert!(closed["is_closed"] == true && closed["computers"] == 2 && closed["is_overused"] == false, "{closed}");

    // The code names only the lost computer.
    let late = Member(dir.join("late"));
    let mut joining = crate::harness::neblo();
    joining.args(["join", code, "--data-dir"]).arg(&late.0).args(LISTEN);
    let _first_run = Node::start_command(joining, &late.0, |mut command| command.spawn());
    late.run(&["join", &message]).expect(0);
    late.wait_for("it is refused", |status| status["circle"]["is_latecomer"] == true);
    late.run(&[&["join", &founder.invite(&[]), "--background"][..], &LISTEN].concat()).expect(0);
    second.run(&[&["up", "--background"][..], &LISTEN].concat()).expect(0);
    founder.wait_for_members(4, 3);
}

#[test]
fn the_advice_for_a_damaged_identity_leads_back_into_the_circle() {
    let dir = tempdir().unwrap();
    let (dir, up) = (dir.path(), [&["up", "--background"][..], &LISTEN].concat());
    let (founder, _) = Member::start(dir, "founder", &["new", "photos"]);
    let text = founder.ask(&["recover", "--print"])[0]["text"].as_str().unwrap().to_owned();
    let friend = Member::join(dir, "friend", &founder.invite(&["--for", "Ben"]));
    founder.wait_for_members(2, 2);
    let lose_identity = |member: &Member| {
        member.run(&["stop"]).expect(0);
        fs::write(member.0.join("identity"), "x").unwrap();
        let advice = member.run(&up).expect(1).stderr;
        assert!(advice.contains("neblo join CODE") && advice.contains("neblo recover"), "{advice}");
        fs::remove_file(member.0.join("identity")).unwrap();
        member.run(&up).expect(0);
        assert_eq!(member.ask(&["status"])[0]["next"]["step"], "restore_identity");
        member.run(&["invite"]).expect(1);
    };
    lose_identity(&friend);
    friend.run(&[&["join", &founder.invite(&[]), "--background"][..], &LISTEN].concat()).expect(0);
    founder.wait_for("it knows the friend's new identity", |status| status["circle"]["people_known"] == 3);
    founder.wait_for_members(2, 2);
    lose_identity(&founder);
    founder.run(&[&["recover", &text][..], &LISTEN].concat()).expect(0);
    founder.wait_for_members(2, 2);
    assert_eq!(founder.ask(&["remove", "Ben"])[0]["number"], 2);
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn rows_that_a_circle_has_lost_return_one_by_one() {
    const FILES: usize = 40;
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let (founder, _) = Member::start(dir, "founder", &["new", "night"]);
    let friends = ["first", "second", "third"].map(|name| Member::join(dir, name, &founder.invite(&[])));
    let (all, publisher) = (|| [&founder].into_iter().chain(&friends), &friends[0]);
    all().for_each(|member| member.wait_for_members(4, 4));
    let files: Vec<_> = (0..FILES).map(|number| dir.join(format!("{number}.txt")).display().to_string()).collect();
    files.iter().for_each(|file| fs::write(file, file).unwrap());
    publisher.ask(&["publish"].into_iter().chain(files.iter().map(String::as_str)).collect::<Vec<_>>());
    let start = |member: &Member| drop(member.run(&[&["up", "--background"][..], &LISTEN].concat()).expect(0));
    // Returns how many files are offered, and how many wait for their time.
    let count = || {
        let list = publisher.ask(&["list"]);
        let waits = |it: &&serde_json::Value| it["reason"].as_str().is_some_and(|why| why.contains("random time"));
        (list.iter().filter(|it| it["state"] == "offered").count(), list.iter().filter(waits).count())
    };

    // The others still list the rows, so nobody sees them return.
    publisher.run(&["stop"]).expect(0);
    start(publisher);
    wait_until(3 * SOON, "all are back", || {
        let (offered, waiting) = count();
        assert_eq!(waiting, 0);
        (offered == FILES).then_some(())
    });

    all().for_each(|member| drop(member.run(&["stop"]).expect(0)));
    all().for_each(start);
    wait_until(3 * SOON, "some are back, and others wait", || matches!(count(), (1.., 1..)).then_some(()));
}

#[test]
fn a_full_circle_tells_newcomer_and_founder_the_cause_and_the_cure() {
    let dir = tempdir().unwrap();
    let (dir, up) = (dir.path(), [&["up", "--background"][..], &LISTEN].concat());
    let (founder, _) = Member::start(dir, "founder", &["new", "photos"]);
    let set_limit = |from: u8, to: u8| {
        founder.run(&["stop"]).expect(0);
        let (path, [from, to]) = (founder.0.join("neblo.toml"), [from, to].map(|it| format!("subgroup_size = {it}")));
        fs::write(&path, fs::read_to_string(&path).unwrap().replace(&from, &to)).unwrap();
        founder.run(&up).expect(0);
    };
    set_limit(75, 2);
    let friend = Member::join(dir, "friend", &founder.invite(&[]));
    founder.wait_for_members(2, 2);
    assert!(founder.run(&["status"]).stdout.contains("subgroup_size = 150"));

    let late = Member(dir.join("late"));
    let told = late.run(&[&["join", &founder.invite(&[]), "--background"][..], &LISTEN].concat()).expect(0).stderr;
    assert!(
        told.contains("circle is full") && told.contains("subgroup_size") && !told.contains("you are in"),
        "{told}"
    );
    assert!(late.run(&["search", "photo"]).expect(5).stderr.contains("circle is full"));
    set_limit(2, 150);
    [&late, &friend].iter().for_each(|member| member.wait_for_members(3, 3));
}
