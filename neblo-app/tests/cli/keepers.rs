//! Tests what keepers ask in a terminal. Their other stories run on the test kit.

mod last_copies;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;

use crate::harness::{Finished, NestedDir, Node, bytes, run, wait_until};

const LISTEN: [&str; 2] = ["--listen", "/ip4/127.0.0.1/tcp/0"];
const SOON: Duration = Duration::from_secs(60);
/// The founder is the keeper.
const KEEPER: usize = 0;
const PUBLISHER: usize = 1;

struct Circle {
    nodes: Vec<Node>,
    dir: NestedDir,
}

impl Circle {
    /// Starts `count` members. The founder has this size for copies.
    fn start(count: usize, size: &str) -> Self {
        let dir = NestedDir::create();
        let mut nodes: Vec<Node> = Vec::new();
        for number in 0..count {
            let data_dir = dir.path().join(format!("n{number}"));
            let there = [&LISTEN[..], &["--data-dir", data_dir.to_str().unwrap()]].concat();
            fs::create_dir(&data_dir).unwrap();
            if let Some(founder) = nodes.first() {
                let invitation = founder.run(&["invite", "--json"]).expect(0).json().remove(0);
                run(&[&["join", invitation["code"].as_str().unwrap(), "--background"], &there[..]].concat()).expect(0);
            } else {
                fs::write(data_dir.join("neblo.toml"), "join_cost = 0\n").unwrap();
                run(&[&["new", "our-photos"], &there[..]].concat()).expect(0);
            }
            // The test owns the process from here on.
            run(&["stop", there[2], there[3]]).expect(0);
            nodes.push(Node::start(&data_dir, &LISTEN));
        }
        let circle = Self { nodes, dir };
        circle.wait_for_members(&(0..count).collect::<Vec<_>>());
        circle.run(KEEPER, &["keep", size]).expect(0);
        circle.wait_for_keeper(&(1..count).collect::<Vec<_>>());
        circle
    }

    fn run(&self, number: usize, args: &[&str]) -> Finished {
        self.nodes[number].run(args)
    }

    fn ask(&self, number: usize, args: &[&str]) -> Vec<Value> {
        self.run(number, &[args, &["--json"]].concat()).expect(0).json()
    }

    fn wait_for_members(&self, numbers: &[usize]) {
        let is_whole = |number: &usize| self.nodes[*number].status()["subgroup"]["members"] == numbers.len();
        wait_until(SOON, "all are members", || numbers.iter().all(is_whole).then_some(()));
    }

    fn wait_for_keeper(&self, numbers: &[usize]) {
        let knows = |number: &usize| self.nodes[*number].status()["keepers_here"] == 1;
        wait_until(SOON, "all know the keeper", || numbers.iter().all(knows).then_some(()));
    }

    fn restart(&mut self, number: usize) {
        self.nodes[number] = Node::start(&self.nodes[number].data_dir.clone(), &LISTEN);
    }

    /// Starts a node whose earlier publications return within these seconds.
    fn restart_with_delay(&mut self, number: usize, seconds: i64) {
        let path = self.nodes[number].data_dir.join("neblo.toml");
        let mut settings: toml_edit::DocumentMut = fs::read_to_string(&path).unwrap().parse().unwrap();
        settings["paths"]["return_within"] = toml_edit::value(seconds);
        fs::write(path, settings.to_string()).unwrap();
        self.restart(number);
    }

    fn stop(&mut self, number: usize) -> String {
        let said = self.run(number, &["stop"]).expect(0).stdout;
        self.nodes[number].wait(SOON);
        said
    }

    fn write(&self, name: &str, content: &[u8]) -> PathBuf {
        let path = self.dir.path().join("shared").join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, content).unwrap();
        path
    }

    /// Publishes, and returns the link when the keeper has a copy.
    fn publish_kept(&self, path: &Path) -> String {
        self.nodes[PUBLISHER].publish(path, &["--wait-kept"])
    }

    fn report(&self) -> Value {
        self.ask(KEEPER, &["keep"]).remove(0)
    }

    /// Waits until the keeper has exactly these copies, each as `state name`.
    #[track_caller]
    fn wait_for_copies(&self, within: Duration, expected: &[&str]) {
        let describe = |it: &Value| format!("{} {}", it["state"].as_str().unwrap(), it["name"].as_str().unwrap());
        let list = || self.report()["copies"].as_array().unwrap().iter().map(describe).collect::<Vec<_>>();
        wait_until(within, &format!("the copies are {expected:?}"), || (list() == expected).then_some(()));
    }

    fn find_kept_folder(&self) -> PathBuf {
        self.report()["dir"].as_str().unwrap().into()
    }
}

fn list_files(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { list_files(&path) } else { vec![path] }).collect()
}

fn find_content(folder: &Path, content: &[u8]) -> Option<PathBuf> {
    list_files(folder).into_iter().find(|path| fs::read(path).is_ok_and(|it| it == content))
}
