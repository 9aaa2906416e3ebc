//! A network of nodes with default settings, each on its own host in the lab.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{Download, Node, Signal, bytes, choose_deadline, keep_logs, neblo, pause_polling, wait_until};
use crate::lab::{Host, Lab};
use crate::router::Kind;
use crate::space::tie;

/// Pause between two checks whether a command has ended.
const POLL_EVERY: Duration = Duration::from_millis(10);

/// A network of nodes. All others join through the first one.
#[derive(Debug)]
pub(crate) struct Net {
    pub(crate) nodes: Vec<Node>,
    pub(crate) hosts: Vec<Host>,
    /// Time at which all nodes were started.
    pub(crate) since: Instant,
    /// The program of release 0.2.6, and the nodes that run it.
    pub(crate) baseline: Option<(PathBuf, Vec<usize>)>,
    /// The settings of nodes that find each other by codes alone.
    settings: Option<String>,
    dir: TempDir,
    pub(crate) lab: Lab,
}

/// A published file.
#[derive(Clone, Debug)]
pub(crate) struct Published {
    pub(crate) link: String,
    content: Vec<u8>,
}

/// Result of a download.
#[derive(Debug)]
pub(crate) struct Fetched {
    /// Time from the command to the first byte.
    pub(crate) first_byte: Option<Duration>,
    pub(crate) result: Result<(), String>,
}

impl Net {
    /// Starts a node on a new host of each kind. The first host is public.
    pub(crate) fn start(mut lab: Lab, kinds: &[Kind]) -> Self {
        let hosts = kinds.iter().map(|kind| lab.host(*kind)).collect();
        Self::start_on(lab, hosts)
    }

    /// Starts a node on each host.
    pub(crate) fn start_on(lab: Lab, hosts: Vec<Host>) -> Self {
        let dir = TempDir::with_prefix("neblo-home-").unwrap();
        let mut net =
            Self { nodes: Vec::new(), hosts, since: Instant::now(), baseline: None, settings: None, dir, lab };
        let first = net.launch(0);
        net.nodes.push(first);
        let others: Vec<_> = (1..net.hosts.len()).collect();
        let others = do_at_once(others.len(), &others, |number| net.launch(*number));
        net.nodes.extend(others);
        net
    }

    /// Creates a network without nodes. They start with these settings, and get no bootstrap address.
    pub(crate) fn prepare(lab: Lab, settings: String) -> Self {
        let (dir, settings) = (TempDir::with_prefix("neblo-home-").unwrap(), Some(settings));
        Self { nodes: Vec::new(), hosts: Vec::new(), since: Instant::now(), baseline: None, settings, dir, lab }
    }

    /// Creates the data directory of the next node.
    pub(crate) fn make_data_dir(&self) -> PathBuf {
        let dir = self.path(&format!("n{}", self.nodes.len()));
        fs::create_dir_all(&dir).unwrap();
        self.settings.iter().for_each(|settings| fs::write(dir.join("neblo.toml"), settings).unwrap());
        dir
    }

    /// Starts the next node, whose data directory is in a network already.
    pub(crate) fn resume(&mut self, host: Host) {
        self.hosts.push(host);
        self.nodes.push(self.launch(self.nodes.len()));
    }

    /// Kills all nodes at once, then restarts those in `numbers`.
    pub(crate) fn restart(&mut self, numbers: &[usize]) {
        for node in &mut self.nodes {
            if node.is_running() {
                node.signal(Signal::Kill);
            }
        }
        for node in &mut self.nodes {
            node.wait(Duration::from_secs(5));
        }
        self.since = Instant::now();
        let started = do_at_once(numbers.len(), numbers, |number| self.launch(*number));
        for (number, node) in numbers.iter().zip(started) {
            self.nodes[*number] = node;
        }
    }

    /// Moves a node's host to another home.
    pub(crate) fn move_host(&mut self, number: usize) {
        self.lab.move_host(&mut self.hosts[number]);
    }

    /// Starts a node on a new host with an invitation from another node, as a friend does.
    pub(crate) fn join(&mut self, kind: Kind, inviter: usize) {
        let soon = choose_deadline(Instant::now() + Duration::from_secs(5));
        let invitation = self.ask(inviter, &["invite"], soon).expect("an invitation");
        self.join_with(kind, &invitation);
    }

    /// The same with an earlier invitation.
    pub(crate) fn join_with(&mut self, kind: Kind, invitation: &Value) {
        let host = self.lab.host(kind);
        let dir = self.make_data_dir();
        let mut command = tie(&self.program(self.nodes.len()));
        let code = invitation["code"].as_str().unwrap();
        command.env("NEBLO_OPEN", "1").args(["join", code, "--data-dir"]).arg(&dir);
        if code.parse::<neblo_host::JoinCode>().unwrap().meets {
            command.arg("--meet-through-ipfs");
        }
        self.since = Instant::now();
        let node = Node::start_command(command, &dir, |command| host.spawn(command));
        self.nodes.push(node);
        self.hosts.push(host);
    }

    /// Starts a node on a new host of this kind. It reaches the first node only over `transport`.
    pub(crate) fn add(&mut self, kind: Kind, transport: &str) {
        let host = self.lab.host(kind);
        let public = format!("/ip4/{}/{transport}/", self.hosts[0].public);
        let first = self.nodes[0].bootstrap.iter().find(|address| address.starts_with(&public)).expect("its address");
        let dir = self.path(&format!("n{}", self.nodes.len()));
        let node = Node::start_with(tie(&neblo()), &dir, &["--bootstrap", first], |command| host.spawn(command));
        self.nodes.push(node);
        self.hosts.push(host);
    }

    /// Lists the pairs of nodes without a direct connection.
    pub(crate) fn list_indirect(&self) -> Vec<(usize, usize)> {
        let ask = |number: &usize| {
            let peers = self.nodes[*number].run(&["peers", "--json"]).json();
            let id = self.nodes[*number].status()["peer_id"].as_str().unwrap().to_owned();
            (id, peers)
        };
        let known: Vec<_> = self.all().iter().map(ask).collect();
        let is_direct = |(id, peers): &(String, Vec<Value>), other: &str| {
            let of_other = |peer: &&Value| peer["peer_id"] == other;
            let address = peers.iter().find(of_other).and_then(|peer| peer["address"].as_str()).unwrap_or_default();
            id == other || address.starts_with("/ip") && !address.contains("p2p-circuit")
        };
        let pairs = known.iter().enumerate().flat_map(|(one, seen)| {
            let others = known.iter().enumerate().filter(|(_, (other, _))| !is_direct(seen, other));
            others.map(move |(other, _)| (one, other)).collect::<Vec<_>>()
        });
        pairs.collect()
    }

    /// Kills a node and starts it again.
    pub(crate) fn restart_one(&mut self, number: usize) {
        self.restart_with(number, &[]);
    }

    /// The same with further options.
    pub(crate) fn restart_with(&mut self, number: usize, options: &[&str]) {
        self.nodes[number].kill();
        self.nodes[number] = self.launch_with(number, options);
    }

    /// Whether a node runs release 0.2.6.
    fn is_baseline(&self, number: usize) -> bool {
        self.baseline.as_ref().is_some_and(|(_, nodes)| nodes.contains(&number))
    }

    /// The program of a node.
    fn program(&self, number: usize) -> Command {
        match &self.baseline {
            Some((baseline, _)) if self.is_baseline(number) => {
                let mut command = Command::new(baseline);
                command.env_remove("NEBLO_DATA_DIR").env_remove("NEBLO_LOG").stdin(Stdio::null());
                command
            }
            _ => neblo(),
        }
    }

    fn launch(&self, number: usize) -> Node {
        self.launch_with(number, &[])
    }

    fn launch_with(&self, number: usize, options: &[&str]) -> Node {
        let host = &self.hosts[number];
        let dir = self.path(&format!("n{number}"));
        fs::create_dir_all(&dir).unwrap();
        let known = self.nodes.first().filter(|_| number > 0 && self.settings.is_none()).map(|first| {
            let fits = |address: &&String| {
                let ip = address.split('/').nth(2).and_then(|ip| ip.parse::<std::net::IpAddr>().ok());
                ip.is_some_and(|ip| !ip.is_loopback() && ip.is_ipv4() == host.address.is_ipv4())
            };
            let found = first.bootstrap.iter().find(fits);
            found.unwrap_or_else(|| {
                panic!("the first node tells no address for {}: {:?}", host.address, first.bootstrap)
            })
        });
        let args = known.map(|address| ["--bootstrap", address]);
        let args = args.as_ref().map_or(&[][..], |args| &args[..]);
        Node::start_with(tie(&self.program(number)), &dir, &[args, options].concat(), |command| host.spawn(command))
    }

    /// A path in the network's folder.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// The numbers of all nodes.
    pub(crate) fn all(&self) -> Vec<usize> {
        (0..self.nodes.len()).collect()
    }

    /// Waits until these nodes are ready. Returns the time that each needed, or `None` if it was too slow.
    pub(crate) fn wait_ready(&self, numbers: &[usize], within: Duration) -> Vec<Option<Duration>> {
        let deadline = choose_deadline(self.since + within);
        let mut ready = vec![None; numbers.len()];
        while ready.contains(&None) && Instant::now() < deadline {
            for (at, number) in ready.iter_mut().zip(numbers).filter(|(at, _)| at.is_none()) {
                let status = self.ask(*number, &["status"], deadline);
                *at = status.is_ok_and(|status| status["ready"] == true).then(|| self.since.elapsed());
            }
            pause_polling(self.since);
        }
        ready
    }

    /// Waits until two nodes in one home are connected without their router.
    pub(crate) fn wait_neighbours(&self, one: usize, other: usize, within: Duration) {
        let inside = format!("/ip4/{}/", self.hosts[other].address);
        let id = self.ask(other, &["status"], Instant::now() + within).expect("a status")["peer_id"].clone();
        let is_direct = |peer: &Value| {
            let address = peer["address"].as_str().unwrap_or_default();
            peer["peer_id"] == id && address.starts_with(&inside) && !address.contains("p2p-circuit")
        };
        wait_until(within, "they connect directly", || {
            self.nodes[one].run(&["peers", "--json"]).json().iter().any(is_direct).then_some(())
        });
    }

    /// Frames that a node has sent since its start. `None` if it does not answer.
    pub(crate) fn count_frames(&self, number: usize) -> Option<u64> {
        let status = self.ask(number, &["status"], Instant::now() + Duration::from_secs(5)).ok()?;
        Some(status["counters"]["swarm_frames_out"].as_u64().expect("the node counts its frames"))
    }

    /// Runs a command on a node and returns the first JSON object that it prints.
    pub(crate) fn ask(&self, number: usize, args: &[&str], deadline: Instant) -> Result<Value, String> {
        let mut command = self.program(number);
        command.args(args).args(["--json", "--data-dir"]).arg(&self.nodes[number].data_dir);
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("the program starts");
        while child.try_wait().unwrap().is_none() {
            if Instant::now() > deadline {
                let _ended_now = child.kill();
                let _reaped = child.wait();
                return Err(format!("`{}` does not end in time", args[0]));
            }
            thread::sleep(POLL_EVERY);
        }
        let output = child.wait_with_output().unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout);
        let answer: Value = stdout.lines().next().and_then(|line| serde_json::from_str(line).ok()).unwrap_or_default();
        match answer["error"]["message"].as_str() {
            Some(error) => Err(error.to_owned()),
            None if output.status.success() => Ok(answer),
            None => Err(format!("`{}` ends with {}", args[0], output.status)),
        }
    }

    /// Publishes a new file on a node.
    pub(crate) fn publish(&self, number: usize, len: usize, deadline: Instant) -> Result<Published, String> {
        static FILES: AtomicUsize = AtomicUsize::new(0);
        let file = FILES.fetch_add(1, Ordering::Relaxed);
        let path = self.path(&format!("file{file}"));
        let content = bytes(len, u32::try_from(file << 20).unwrap());
        fs::write(&path, &content).unwrap();
        let publish = ["publish", path.to_str().unwrap()];
        let published = self.ask(number, &publish, deadline)?;
        let link = published["link"].as_str().ok_or_else(|| format!("`publish` names no link: {published}"))?;
        Ok(Published { link: link.to_owned(), content })
    }

    /// Where a node saves a file that it downloads.
    pub(crate) fn target(&self, number: usize, file: &Published) -> PathBuf {
        self.path(&format!("{number}-{}", &file.link[6..38]))
    }

    /// Starts a download on a node.
    pub(crate) fn download(&self, number: usize, file: &Published) -> Download {
        let mut get = self.program(number);
        get.arg("get");
        Download::start_with(get, &self.nodes[number], &file.link, &self.target(number, file))
    }

    /// Downloads a file on a node and compares the bytes.
    pub(crate) fn fetch(&self, number: usize, file: &Published, deadline: Instant) -> Fetched {
        let target = self.target(number, file);
        let began = Instant::now();
        let mut download = self.download(number, file);
        let mut first_byte = None;
        let ended = loop {
            match download.wait_event(deadline) {
                Ok(Some((at, _))) if download.done > 0 => _ = first_byte.get_or_insert(at - began),
                Ok(Some(_)) => {}
                Ok(None) => break Ok(()),
                Err(late) => break Err(late),
            }
        };
        let result = ended.and_then(|()| match (&download.error, fs::read(&target)) {
            (Some(error), _) => Err(error["message"].as_str().unwrap_or_default().to_owned()),
            (None, Ok(content)) if content == file.content => Ok(()),
            (None, Ok(_)) => Err("the bytes differ".to_owned()),
            (None, Err(error)) => Err(format!("the file is not there: {error}")),
        });
        Fetched { first_byte, result }
    }
}

impl Drop for Net {
    /// Keeps the logs if `NEBLO_KEEP_LOGS` names a folder.
    fn drop(&mut self) {
        keep_logs(&format!("home-{}", std::process::id()), &self.nodes);
    }
}

/// Runs `work` for each item on `workers` threads. Returns the results in order.
pub(crate) fn do_at_once<I: Sync, T: Send>(workers: usize, items: &[I], work: impl Fn(&I) -> T + Sync) -> Vec<T> {
    let (next, done) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
    thread::scope(|scope| {
        for _ in 0..workers {
            scope.spawn(|| {
                while let Some((place, item)) = next_of(items, &next) {
                    let result = work(item);
                    done.lock().unwrap().push((place, result));
                }
            });
        }
    });
    let mut done = done.into_inner().unwrap();
    done.sort_by_key(|(place, _)| *place);
    done.into_iter().map(|(_, result)| result).collect()
}

fn next_of<'a, I>(items: &'a [I], next: &AtomicUsize) -> Option<(usize, &'a I)> {
    let place = next.fetch_add(1, Ordering::Relaxed);
    Some((place, items.get(place)?))
}
