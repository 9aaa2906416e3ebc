//! Starts `neblo` processes, waits for their output, and always stops them.

#![allow(dead_code, reason = "each test uses a part of it")]

// Other tests include this file by its path, so its modules need one too.
#[path = "harness/download.rs"]
mod download;
#[path = "harness/nested_dir.rs"]
mod nested_dir;
#[path = "harness/values.rs"]
mod values;

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rustix::process;
use serde_json::Value;

#[allow(unused_imports, reason = "each test uses a part of it")]
pub(crate) use self::download::{Download, Gap};
pub(crate) use self::nested_dir::NestedDir;
#[allow(unused_imports, reason = "each test uses a part of it")]
pub(crate) use self::values::{Finished, bytes, is_member, pick_ends, subgroup};

/// Time after which a step of a test hangs. It says nothing about speed.
pub(crate) const HANG_LIMIT: Duration = Duration::from_secs(120);

static IS_BENCHMARK: AtomicBool = AtomicBool::new(false);

/// Makes this run a benchmark, in which each step must keep its time limit. The variable `NEBLO_TIME_LIMITS` does so too.
pub(crate) fn enforce_time_limits() {
    IS_BENCHMARK.store(true, Ordering::Relaxed);
}

/// Returns when a step fails that begins now, and that a quiet machine ends by `limit`. Outside a benchmark, it fails only if it hangs.
pub(crate) fn choose_deadline(limit: Instant) -> Instant {
    let is_benchmark = IS_BENCHMARK.load(Ordering::Relaxed) || std::env::var_os("NEBLO_TIME_LIMITS").is_some();
    if is_benchmark { limit } else { limit.max(Instant::now() + HANG_LIMIT) }
}

/// Returns the same as a time-out, for a read from a socket or a channel.
pub(crate) fn choose_timeout(limit: Duration) -> Duration {
    let now = Instant::now();
    choose_deadline(now + limit) - now
}

/// Waits for a connection that the test has caused, and fails if none comes. Only Linux applies the time-out to `accept`.
#[track_caller]
pub(crate) fn accept_connection(listener: &TcpListener) -> TcpStream {
    socket2::SockRef::from(listener).set_read_timeout(Some(HANG_LIMIT)).unwrap();
    let (stream, _) = listener.accept().expect("a connection arrives");
    stream
}

/// A command of the program, without settings from the environment. It may start an open network.
pub(crate) fn neblo() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_neblo"));
    command.env_remove("NEBLO_DATA_DIR").env_remove("NEBLO_LOG").env("NEBLO_OPEN", "1").stdin(Stdio::null());
    command
}

/// Runs a command, and waits until it ends.
pub(crate) fn run(args: &[&str]) -> Finished {
    finish(neblo().args(args).output().expect("the program starts"))
}

pub(crate) fn finish(output: Output) -> Finished {
    Finished {
        code: output.status.code(),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

/// A signal that can be sent to a node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Signal {
    Interrupt,
    Terminate,
    HangUp,
    Kill,
    Abort,
    Stop,
    Continue,
}

impl Signal {
    pub(crate) fn send_to(self, process_id: u32) {
        let signal = match self {
            Self::Interrupt => process::Signal::INT,
            Self::Terminate => process::Signal::TERM,
            Self::HangUp => process::Signal::HUP,
            Self::Kill => process::Signal::KILL,
            Self::Abort => process::Signal::ABORT,
            Self::Stop => process::Signal::STOP,
            Self::Continue => process::Signal::CONT,
        };
        process::kill_process(process::Pid::from_raw(process_id.try_into().unwrap()).unwrap(), signal).unwrap();
    }
}

/// A `neblo up` process. Dropping it kills the process.
#[derive(Debug)]
pub(crate) struct Node {
    child: Child,
    pub(crate) data_dir: PathBuf,
    pub(crate) bootstrap: Vec<String>,
    stderr: Arc<Mutex<String>>,
}

impl Node {
    /// Starts a node and waits until it prints its addresses.
    pub(crate) fn start(data_dir: &Path, args: &[&str]) -> Self {
        Self::start_with(neblo(), data_dir, args, |mut command| command.spawn())
    }

    /// Adds the arguments of a node to `command` and starts it with `spawn`.
    pub(crate) fn start_with(
        mut command: Command,
        data_dir: &Path,
        args: &[&str],
        spawn: impl FnOnce(Command) -> std::io::Result<Child>,
    ) -> Self {
        command.env("NEBLO_OPEN", "1").args(["up", "--data-dir"]).arg(data_dir).args(args);
        Self::start_command(command, data_dir, spawn)
    }

    /// Starts a node with a complete command that uses `data_dir`.
    pub(crate) fn start_command(
        mut command: Command,
        data_dir: &Path,
        spawn: impl FnOnce(Command) -> std::io::Result<Child>,
    ) -> Self {
        // Sets the log filter of the nodes, to investigate odd measurements. See `Net::keep_logs`.
        if let Ok(filter) = std::env::var("NEBLO_NODES_LOG") {
            command.env("NEBLO_LOG", filter);
        }
        command.arg("--json").stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = spawn(command).expect("the program starts");
        let stderr = Arc::new(Mutex::new(String::new()));
        let (mut lines, log) = (BufReader::new(child.stderr.take().unwrap()), stderr.clone());
        std::thread::spawn(move || {
            let mut line = String::new();
            while lines.read_line(&mut line).is_ok_and(|read| read > 0) {
                log.lock().unwrap().push_str(&line);
                line.clear();
            }
        });
        let mut node = Self { data_dir: data_dir.to_owned(), bootstrap: Vec::new(), child, stderr };
        let mut line = String::new();
        let mut stdout = BufReader::new(node.child.stdout.take().unwrap());
        stdout.read_line(&mut line).unwrap();
        let started: Value = serde_json::from_str(&line)
            .unwrap_or_else(|error| panic!("{error} in {line:?}; stderr: {}", node.stderr()));
        let addresses = started["bootstrap"].as_array().unwrap_or_else(|| panic!("the node did not start: {line}"));
        node.bootstrap = addresses.iter().map(|it| it.as_str().unwrap().to_owned()).collect();
        node
    }

    /// The node's output on stderr so far.
    pub(crate) fn stderr(&self) -> String {
        self.stderr.lock().unwrap().clone()
    }

    /// Runs a command against the node.
    pub(crate) fn run(&self, args: &[&str]) -> Finished {
        let output = neblo().args(args).arg("--data-dir").arg(&self.data_dir).output();
        finish(output.expect("the program starts"))
    }

    /// Publishes a file or folder, and returns its link. `more` are further arguments.
    #[track_caller]
    pub(crate) fn publish(&self, path: &Path, more: &[&str]) -> String {
        let args = [&["publish", path.to_str().unwrap(), "--allow-weak", "--json"], more].concat();
        self.run(&args).expect(0).json().remove(0)["link"].as_str().unwrap().to_owned()
    }

    /// Returns what `status --json` prints, but for `last_crash`. Tests poll it, so it asks the node without starting a process.
    pub(crate) fn status(&self) -> Value {
        let answer = self.request_status().unwrap_or_else(|error| format!("no answer: {error}"));
        match answer.split_once("\r\n\r\n") {
            Some((head, body)) if head.starts_with("HTTP/1.0 200 ") => serde_json::from_str(body).unwrap(),
            _ => panic!("{answer}\nthe node has printed:\n{}", self.stderr()),
        }
    }

    fn request_status(&self) -> std::io::Result<String> {
        let mut socket = UnixStream::connect(self.data_dir.join("neblo.sock"))?;
        socket.set_read_timeout(Some(HANG_LIMIT))?;
        socket.write_all(b"GET /v1/status HTTP/1.0\r\n\r\n")?;
        std::io::read_to_string(socket)
    }

    /// Its process id.
    pub(crate) fn process_id(&self) -> u32 {
        self.child.id()
    }

    /// Kills the process, like a crash.
    pub(crate) fn kill(&mut self) {
        self.signal(Signal::Kill);
        self.wait(Duration::from_secs(5));
    }

    /// Sends a signal.
    pub(crate) fn signal(&self, signal: Signal) {
        signal.send_to(self.child.id());
    }

    /// Whether the process is still running.
    pub(crate) fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    /// Waits until the process ends, and returns its exit code.
    pub(crate) fn wait(&mut self, within: Duration) -> Option<i32> {
        let deadline = choose_deadline(Instant::now() + within);
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                return status.code();
            }
            assert!(Instant::now() < deadline, "it still runs: {}", self.stderr());
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ended_already = self.child.kill();
        let _reaped = self.child.wait();
    }
}

/// The transports that nodes listen on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transport {
    Tcp,
    Quic,
    /// Odd-numbered nodes use QUIC, the others TCP.
    Both,
}

/// Settings of a network that is cheap to join. By default, the proof of work of each node takes 0.3 s of processor time.
const CHEAP: &str = "join_cost = 3\n";
const TCP: &str = "/ip4/127.0.0.1/tcp/0";
const QUIC: &str = "/ip4/127.0.0.1/udp/0/quic-v1";

/// A network of nodes on loopback. Each is a process with its own data directory.
#[derive(Debug)]
pub(crate) struct Net {
    pub(crate) nodes: Vec<Node>,
    pub(crate) dir: NestedDir,
    subgroup_size: usize,
    config: &'static str,
    transport: Transport,
}

impl Net {
    /// Starts `count` nodes. Odd-numbered ones listen on QUIC, the others on TCP.
    pub(crate) fn start(count: usize, subgroup_size: usize) -> Self {
        Self::with_config(count, subgroup_size, CHEAP)
    }

    /// Starts nodes with this config file.
    pub(crate) fn with_config(count: usize, subgroup_size: usize, config: &'static str) -> Self {
        Self::over(Transport::Both, count, subgroup_size, config)
    }

    /// Starts nodes that listen on this transport.
    pub(crate) fn over(transport: Transport, count: usize, subgroup_size: usize, config: &'static str) -> Self {
        let dir = NestedDir::create();
        let mut net = Self { nodes: Vec::new(), dir, subgroup_size, config, transport };
        (0..count).for_each(|_| net.grow());
        net
    }

    /// Starts one more node.
    pub(crate) fn grow(&mut self) {
        let node = self.launch(self.nodes.len());
        self.nodes.push(node);
    }

    /// Restarts a node that has ended.
    pub(crate) fn restart(&mut self, number: usize) {
        self.nodes[number] = self.launch(number);
    }

    fn launch(&self, number: usize) -> Node {
        let listen = match self.transport {
            Transport::Tcp => TCP,
            Transport::Quic => QUIC,
            Transport::Both if number.is_multiple_of(2) => TCP,
            Transport::Both => QUIC,
        };
        let size = self.subgroup_size.to_string();
        let mut args = vec!["--listen", listen, "--network", "test", "--subgroup-size", &size];
        if let Some(first) = self.nodes.first()
            && number > 0
        {
            args.extend(["--bootstrap", &first.bootstrap[0]]);
        }
        let dir = self.path(&format!("n{number}"));
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("neblo.toml"), self.config).unwrap();
        Node::start(&dir, &args)
    }

    /// A path in the network's folder.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// See [`keep_logs`].
    pub(crate) fn keep_logs(&self, name: &str) {
        keep_logs(name, &self.nodes);
    }

    /// Waits until all nodes are ready, and returns their statuses.
    pub(crate) fn wait_ready(&self, within: Duration) -> Vec<Value> {
        let ready = |node: &Node| Some(node.status()).filter(|status| status["ready"] == true);
        wait_until(within, "all nodes are ready", || self.nodes.iter().map(ready).collect())
    }
}

impl Drop for Net {
    /// Keeps the logs if the test failed.
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.keep_logs(&format!("failed-{}", std::process::id()));
        }
    }
}

/// Saves the nodes' output in a folder `name` inside `NEBLO_KEEP_LOGS`, if that variable is set.
pub(crate) fn keep_logs(name: &str, nodes: &[Node]) {
    let Some(dir) = std::env::var_os("NEBLO_KEEP_LOGS") else { return };
    let dir = PathBuf::from(dir).join(name);
    fs::create_dir_all(&dir).unwrap();
    for (number, node) in nodes.iter().enumerate() {
        fs::write(dir.join(format!("n{number}")), node.stderr()).unwrap();
    }
}

/// Whether the nodes with these statuses form one ring: each range starts where the previous one ends.
pub(crate) fn is_one_ring(statuses: &[&Value]) -> bool {
    let ring = |status: &Value, field: &str| status["ring"][field].as_str().map(str::to_owned);
    let mut ranges: Vec<_> = statuses
        .iter()
        .map(|status| {
            let after = status["ring"]["range"]["after"].as_str().map(str::to_owned);
            (ring(status, "address"), after)
        })
        .collect();
    ranges.sort();
    let before = ranges.iter().cycle().skip(ranges.len() - 1);
    ranges.iter().zip(before).all(|((address, after), (before, _))| address.is_some() && after == before)
}

/// A running command. Dropping it kills the process.
pub(crate) struct Running(pub(crate) Child);

impl Running {
    /// Starts a command against the node, and waits for its first line of JSON.
    pub(crate) fn start(command: &mut Command, node: &Node) -> (Self, Value) {
        let mut running =
            Self(command.args(["--json", "--data-dir"]).arg(&node.data_dir).stdout(Stdio::piped()).spawn().unwrap());
        let mut line = String::new();
        BufReader::new(running.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        (running, serde_json::from_str(&line).unwrap())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ended_already = self.0.kill();
        let _reaped = self.0.wait();
    }
}

/// A running `neblo connect`.
pub(crate) struct Connected {
    command: Running,
    pub(crate) at: String,
}

impl Connected {
    pub(crate) fn start(node: &Node, link: &str) -> Self {
        let (command, event) = Running::start(neblo().args(["connect", link, "--allow-weak"]), node);
        Self { command, at: event["at"].as_str().unwrap_or_else(|| panic!("{event}")).to_owned() }
    }

    /// Sends a request, closes that direction, and returns the answer.
    pub(crate) fn ask(&self, request: &[u8]) -> std::io::Result<Vec<u8>> {
        let mut stream = TcpStream::connect(&self.at)?;
        stream.set_read_timeout(Some(choose_timeout(Duration::from_secs(60))))?;
        stream.write_all(request)?;
        stream.shutdown(Shutdown::Write)?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).map(|_| answer)
    }
}

/// Pauses between two checks of a wait that `began` then. Most checks start a process, so a long wait checks less often.
pub(crate) fn pause_polling(began: Instant) {
    std::thread::sleep((began.elapsed() / 8).clamp(Duration::from_millis(100), Duration::from_millis(500)));
}

/// Repeats `ask` until it returns a value.
#[track_caller]
pub(crate) fn wait_until<T>(within: Duration, what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    let deadline = choose_deadline(began + within);
    loop {
        if let Some(answer) = ask() {
            return answer;
        }
        assert!(Instant::now() < deadline, "not in time: {what}");
        pause_polling(began);
    }
}
