//! Tests how friends found a circle, join it, and leave it.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use super::harness::{Kit, NestedDir, Net, Node, wait_until};
use crate::config::Overrides;

const SOON: Duration = Duration::from_secs(30);
const UP: [&str; 2] = ["up", "--background"];

/// Helpers for the stories about circles.
impl Node {
    /// Starts a node with `neblo new`, `neblo join` or `neblo recover`, and returns what that prints.
    fn start_by(dir: &Path, name: &str, command: &[&str]) -> (Self, Vec<Value>) {
        let member = Self::create(&dir.join(name), if command[0] == "new" { "join_cost = 0\n" } else { "" });
        let lines = member.ask(command);
        (member, lines)
    }

    fn join(dir: &Path, name: &str, code: &str) -> Self {
        Self::start_by(dir, name, &["join", code, "--background"]).0
    }

    #[track_caller]
    fn ask(&self, args: &[&str]) -> Vec<Value> {
        self.run(&[args, &["--json"]].concat()).expect(0).json()
    }

    fn make_code(&self, args: &[&str]) -> String {
        self.ask(&[&["invite"], args].concat())[0]["code"].as_str().unwrap().to_owned()
    }

    #[track_caller]
    fn wait_for(&self, what: &str, holds: impl Fn(&Value) -> bool) {
        wait_until(3 * SOON, what, || holds(&self.status()).then_some(()));
    }

    #[track_caller]
    fn wait_for_members(&self, computers: u64, people: u64) {
        self.wait_for(&format!("{computers} computers of {people} people"), |status| {
            let is_whole = status["subgroup"]["members"] == computers && status["ring"]["successors"] == computers - 1;
            is_whole && status["circle"]["people_here"] == people
        });
    }
}

#[test]
fn two_people_who_trust_each_other_share_at_once() {
    let net = Net::with_config(2, 75, "join_cost = 0\n[paths]\nallow_weak = true\n");
    let nodes @ [one, other] = [&net.nodes[0], &net.nodes[1]];
    let met = || nodes.iter().all(|node| node.status()["computers"]["here"] == 2).then_some(());
    wait_until(SOON, "both are here", met);
    for (from, to) in [(one, other), (other, one)] {
        let name = format!("{}.txt", from.data_dir.file_name().unwrap().display());
        let (source, target) = (net.path(&name), net.path(&format!("copy of {name}")));
        fs::write(&source, &name).unwrap();
        let published = from.run(&["publish", source.to_str().unwrap(), "--json"]).expect(0);
        assert!(!published.stderr.contains("weak"), "{}", published.stderr);
        let link = published.json().remove(0)["link"].as_str().unwrap().to_owned();
        to.run(&["get", &link, "-o", target.to_str().unwrap()]).expect(0);
        assert_eq!(fs::read_to_string(target).unwrap(), name);
    }
    assert_eq!((one.status()["ready"].clone(), other.status()["ready"].clone()), (true.into(), true.into()));
    other.kill();
    let missed = || (one.status()["computers"]["away"].as_array().map(Vec::len) == Some(1)).then_some(());
    wait_until(SOON, "one is away", missed);
    let alone = one.run(&["search", "other"]).expect(5);
    assert!(alone.stderr.contains("friend"), "{}", alone.stderr);
}

#[test]
fn only_an_invitation_leads_into_a_closed_network() {
    let dir = NestedDir::create();
    let _kit = Kit::start();
    let (founder, founded) = Node::start_by(dir.path(), "founder", &["new", "our-photos"]);
    let [_, invitation] = founded.as_slice() else { panic!("{founded:?}") };
    founder.run(&["new", "our-photos"]).expect(2);

    // Somebody has guessed the name, and knows an address.
    let address = founder.status()["listen_addrs"][0].as_str().unwrap().to_owned();
    let settings = format!("network = \"our-photos\"\njoin_cost = 0\nbootstrap = [\"{address}\"]\n");
    let stranger = Node::create(&dir.path().join("stranger"), &settings);
    stranger.run(&["up", "--open", "--background"]).expect(0);

    let guest = Node::join(dir.path(), "guest", invitation["code"].as_str().unwrap());
    guest.wait_for_members(2, 2);
    stranger.wait_for("it is refused", |status| !status["trouble"].is_null());
    assert!(stranger.status()["ring"].is_null(), "{}", stranger.status());
}

/// The founder's code leads nowhere for a friend elsewhere. So the founder joins with the friend's code.
#[test]
fn a_founder_can_join_with_the_code_of_somebody_who_could_not_join() {
    let dir = NestedDir::create();
    let _kit = Kit::start();
    let (founder, founded) = Node::start_by(dir.path(), "founder", &["new", "our-photos"]);
    // Nobody answers at the address in the code any more.
    founder.stop();
    founder.move_to_new_machine(Overrides::default());
    let friend = Node::join(dir.path(), "friend", founded[1]["code"].as_str().unwrap());
    founder.run(&["join", &friend.make_code(&[]), "--background"]).expect(0);
    for member in [founder, friend] {
        member.wait_for("both are in", |status| status["ring"]["successors"] == 1);
    }
}

/// Each friend meets the question about trust once, and the fourth ends it.
#[test]
fn a_first_evening_takes_one_consent_of_each_friend() {
    let dir = NestedDir::create();
    let _kit = Kit::start();
    let dir = dir.path();
    let (founder, _) = Node::start_by(dir, "founder", &["new", "photos"]);
    let friends = ["ben", "cleo"].map(|name| Node::join(dir, name, &founder.make_code(&[])));
    for member in friends.iter().chain([&founder]) {
        member.wait_for_members(3, 3);
        let answer = member.exchange(
            "POST /v1/allow-weak HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: 4\r\n\r\ntrue"
                .to_owned(),
        );
        assert!(answer.starts_with("HTTP/1.0 20"), "{answer}");
    }
    let share = |from: &Node, to: &Node, name: &str| {
        let (source, target) = (dir.join(name), dir.join(format!("copy of {name}")));
        fs::write(&source, name).unwrap();
        let link = from.run(&["publish", source.to_str().unwrap()]).expect(0).stdout;
        to.run(&["get", link.trim(), "-o", target.to_str().unwrap()]).expect(0);
        assert_eq!(fs::read_to_string(target).unwrap(), name);
    };
    share(&founder, &friends[0], "first.txt");
    share(&friends[0], &friends[1], "second.txt");
    let fourth = Node::join(dir, "dan", &founder.make_code(&[]));
    [&friends[1], &fourth].iter().for_each(|member| member.wait_for_members(4, 4));
    share(&friends[1], &fourth, "third.txt");
}

#[test]
fn a_founder_who_restores_a_backup_can_take_later_codes_back() {
    let dir = NestedDir::create();
    let _kit = Kit::start();
    let dir = dir.path();
    let (founder, founded) = Node::start_by(dir, "founder", &["new", "photos"]);
    let first = Node::join(dir, "first", founded[1]["code"].as_str().unwrap());
    founder.wait_for_members(2, 2);
    let copy = |from: &Path, to: &Path| {
        founder.stop();
        let _is_absent = fs::remove_dir_all(to);
        assert!(std::process::Command::new("cp").arg("-r").args([from, to]).status().unwrap().success());
        founder.run(&UP).expect(0);
    };
    copy(&founder.data_dir, &dir.join("backup"));
    let (used, unused) = (founder.make_code(&["--for", "Eve"]), founder.make_code(&[]));
    let later = Node::join(dir, "later", &used);
    first.wait_for_members(3, 3);
    copy(&dir.join("backup"), &founder.data_dir);
    founder.wait_for_members(3, 3);

    let listed = founder.ask(&["remove"]);
    assert!(listed.len() == 2 && listed[1]["is_recovered"] == true && listed[1]["here"] == 1, "{listed:?}");
    assert!(founder.run(&["remove", "Eve"]).expect(4).stderr.contains("backup"));
    founder.run(&["remove", &first.make_code(&[])]).expect(4);
    assert_eq!(founder.ask(&["remove", "2"])[0]["computers"], 1);
    assert_eq!(founder.ask(&["remove", &unused])[0]["number"], 3);
    for member in [later, Node::join(dir, "last", &unused)] {
        member.wait_for("it is removed", |status| status["circle"]["is_removed"] == true);
    }
}

#[test]
fn a_circle_counts_people_and_takes_codes_back() {
    let dir = NestedDir::create();
    let _kit = Kit::start();
    let dir = dir.path();
    let (founder, founded) = Node::start_by(dir, "founder", &["new", "Familie Müller"]);
    let first = Node::join(dir, "first", founded[1]["code"].as_str().unwrap());
    let code = founder.make_code(&["--for", "Second"]);
    let second = Node::join(dir, "second", &code);
    let laptop = Node::join(dir, "laptop", &second.make_code(&[]));
    second.run(&["invite", "--people", "9"]).expect(2);

    // Four computers of three people hide nobody.
    first.wait_for_members(4, 3);
    assert!(first.run(&["status", "--network", "Familie Müller"]).expect(0).stdout.contains("Familie Müller"));
    let (source, target) = (dir.join("photo.txt"), dir.join("copy.txt"));
    fs::write(&source, "Sunday").unwrap();
    let refused = first.run(&["publish", source.to_str().unwrap()]).expect(5);
    assert!(refused.stderr.contains("--allow-weak"), "{}", refused.stderr);

    let third = Node::join(dir, "third", &founder.make_code(&[]));
    [&first, &third].iter().for_each(|member| member.wait_for_members(5, 4));
    let link = first.ask(&["publish", source.to_str().unwrap()])[0]["link"].as_str().unwrap().to_owned();
    third.run(&["get", &link, "-o", target.to_str().unwrap()]).expect(0);
    assert_eq!(fs::read_to_string(&target).unwrap(), "Sunday");

    // The third friend is away while the founder removes the second, and the founder is away when it returns.
    third.stop();
    founder.run(&["remove", "nobody"]).expect(4);
    assert_eq!(founder.ask(&["remove", "second"])[0]["computers"], 2);
    first.wait_for_members(2, 2);
    assert_eq!(
        founder.ask(&["remove"]).iter().map(|code| code["is_removed"] == true).collect::<Vec<_>>(),
        [false, true, false]
    );
    founder.stop();
    third.run(&UP).expect(0);
    third.wait_for_members(2, 2);
    founder.run(&UP).expect(0);
    laptop.stop();

    // The code lets nobody in any more, and says so. A new one does.
    let late = Node::join(dir, "late", &code);
    for member in [&late, &second] {
        member.wait_for("it knows", |status| status["trouble"].as_str().is_some_and(|it| it.contains("taken back")));
    }
    second.run(&["join", &founder.make_code(&[]), "--background"]).expect(0);
    first.wait_for_members(4, 4);
}

#[test]
fn a_founder_recovers_from_paper_and_sees_a_code_that_was_used_twice() {
    let dir = NestedDir::create();
    let _kit = Kit::start();
    let dir = dir.path();
    let (lost, founded) = Node::start_by(dir, "lost", &["new", "Familie Müller"]);
    let text = lost.ask(&["recover", "--print"])[0]["text"].as_str().unwrap().to_lowercase().replace('0', "o");
    let code = founded[1]["code"].as_str().unwrap();
    // The code stays open while the founder is off. So two friends use it, and get in through another computer of the founder.
    let door = Node::join(dir, "door", &lost.make_code(&["--mine"]));
    let message = door.ask(&["address"])[0]["message"].as_str().unwrap().to_owned();
    lost.stop();
    let join_through_door = |name: &str| {
        let member = Node::join(dir, name, code);
        member.run(&["join", &message]).expect(0);
        member
    };
    let [friend, second] = ["friend", "second"].map(join_through_door);
    friend.wait_for_members(3, 2);
    lost.run(&UP).expect(0);
    lost.wait_for("it hears of the second use", |status| status["circle"]["overused_codes"] == 1);
    friend.wait_for_members(4, 2);
    friend.run(&["recover", "--print"]).expect(2);
    lost.stop();
    door.stop();
    second.stop();

    // The text is older than all friends, so it needs the message of one.
    let (founder, _) = Node::start_by(dir, "founder", &["recover", &text]);
    assert_eq!(founder.ask(&["status"])[0]["next"]["step"], "ask_for_address");
    let message = friend.ask(&["address"])[0]["message"].as_str().unwrap().to_owned();
    let stranger = Node { data_dir: dir.join("stranger") };
    assert!(
        stranger.run(&["join", &message]).expect(2).stderr.contains("lets nobody in") && !stranger.data_dir.exists()
    );
    founder.run(&["join", &message]).expect(0);
    wait_until(3 * SOON, "it knows both", || founder.ask(&["remove"]).into_iter().find(|code| code["computers"] == 2));
    let closed = founder.ask(&["invite", "--close", code]).remove(0);
    assert!(closed["is_closed"] == true && closed["computers"] == 2 && closed["is_overused"] == false, "{closed}");

    // The code names only the lost computer.
    let late = Node::join(dir, "late", code);
    late.run(&["join", &message]).expect(0);
    late.wait_for("it is refused", |status| status["circle"]["is_latecomer"] == true);
    late.run(&["join", &founder.make_code(&[]), "--background"]).expect(0);
    second.run(&UP).expect(0);
    founder.wait_for_members(4, 3);
}

#[test]
fn the_advice_for_a_damaged_identity_leads_back_into_the_circle() {
    let dir = NestedDir::create();
    let _kit = Kit::start();
    let dir = dir.path();
    let (founder, _) = Node::start_by(dir, "founder", &["new", "photos"]);
    let text = founder.ask(&["recover", "--print"])[0]["text"].as_str().unwrap().to_owned();
    let friend = Node::join(dir, "friend", &founder.make_code(&["--for", "Ben"]));
    founder.wait_for_members(2, 2);
    let lose_identity = |member: &Node| {
        member.stop();
        fs::write(member.data_dir.join("identity"), "x").unwrap();
        let advice = member.run(&UP).expect(1).stderr;
        assert!(advice.contains("neblo join CODE") && advice.contains("neblo recover"), "{advice}");
        fs::remove_file(member.data_dir.join("identity")).unwrap();
        member.run(&UP).expect(0);
        assert_eq!(member.ask(&["status"])[0]["next"]["step"], "restore_identity");
        member.run(&["invite"]).expect(1);
    };
    lose_identity(&friend);
    friend.run(&["join", &founder.make_code(&[]), "--background"]).expect(0);
    founder.wait_for("it knows the friend's new identity", |status| status["circle"]["people_known"] == 3);
    founder.wait_for_members(2, 2);
    lose_identity(&founder);
    founder.run(&["recover", &text]).expect(0);
    founder.wait_for_members(2, 2);
    assert_eq!(founder.ask(&["remove", "Ben"])[0]["number"], 2);
}

#[test]
fn rows_that_a_circle_has_lost_return_one_by_one() {
    const FILES: usize = 40;
    let dir = NestedDir::create();
    let _kit = Kit::start();
    let dir = dir.path();
    let (founder, _) = Node::start_by(dir, "founder", &["new", "night"]);
    let friends = ["first", "second", "third"].map(|name| Node::join(dir, name, &founder.make_code(&[])));
    let (all, publisher) = (|| [&founder].into_iter().chain(&friends), &friends[0]);
    all().for_each(|member| member.wait_for_members(4, 4));
    let files: Vec<_> = (0..FILES).map(|number| dir.join(format!("{number}.txt")).display().to_string()).collect();
    files.iter().for_each(|file| fs::write(file, file).unwrap());
    publisher.ask(&["publish"].into_iter().chain(files.iter().map(String::as_str)).collect::<Vec<_>>());
    let start = |member: &Node| drop(member.run(&UP).expect(0));
    // Returns how many files are offered, and how many wait for their time.
    let count = || {
        let list = publisher.ask(&["list"]);
        let waits = |it: &&Value| it["reason"].as_str().is_some_and(|why| why.contains("random time"));
        (list.iter().filter(|it| it["state"] == "offered").count(), list.iter().filter(waits).count())
    };

    // The others still list the rows, so nobody sees them return.
    publisher.stop();
    start(publisher);
    wait_until(3 * SOON, "all are back", || {
        let (offered, waiting) = count();
        assert_eq!(waiting, 0);
        (offered == FILES).then_some(())
    });

    all().for_each(|member| drop(member.stop()));
    all().for_each(start);
    wait_until(3 * SOON, "some are back, and others wait", || matches!(count(), (1.., 1..)).then_some(()));
}

#[test]
fn a_full_circle_tells_newcomer_and_founder_the_cause_and_the_cure() {
    let dir = NestedDir::create();
    let _kit = Kit::start();
    let dir = dir.path();
    let (founder, _) = Node::start_by(dir, "founder", &["new", "photos"]);
    let set_limit = |from: u8, to: u8| {
        founder.stop();
        let (path, [from, to]) =
            (founder.data_dir.join("neblo.toml"), [from, to].map(|it| format!("subgroup_size = {it}")));
        fs::write(&path, fs::read_to_string(&path).unwrap().replace(&from, &to)).unwrap();
        founder.run(&UP).expect(0);
    };
    set_limit(75, 2);
    let friend = Node::join(dir, "friend", &founder.make_code(&[]));
    founder.wait_for_members(2, 2);
    assert!(founder.run(&["status"]).stdout.contains("subgroup_size = 150"));

    let late = Node::create(&dir.join("late"), "");
    let told = late.run(&["join", &founder.make_code(&[]), "--background"]).expect(0).stderr;
    assert!(
        told.contains("circle is full") && told.contains("subgroup_size") && !told.contains("you are in"),
        "{told}"
    );
    assert!(late.run(&["search", "photo"]).expect(5).stderr.contains("circle is full"));
    set_limit(2, 150);
    [&late, &friend].iter().for_each(|member| member.wait_for_members(3, 3));
}
