//! A network namespace. A thread inside it starts processes and opens sockets there.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::fd::AsFd;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;
use std::{fs, io, thread};

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

type Job = Box<dyn FnOnce() + Send>;

/// A network namespace. It disappears when this value is dropped, or when the program ends for any reason.
#[derive(Debug)]
pub(crate) struct Space {
    keeper: u32,
    jobs: SyncSender<Job>,
}

impl Space {
    /// Creates a namespace that has only a loopback device.
    pub(crate) fn new() -> Result<Self, String> {
        let (jobs, todo) = sync_channel(1);
        let (sender, receiver) = sync_channel(1);
        thread::spawn(move || live_inside(&sender, &todo));
        let keeper = receiver.recv().map_err(|_| "the thread of a namespace ended")??;
        let space = Self { keeper, jobs };
        space.set_links(&["link set lo up"])?;
        Ok(space)
    }

    /// A process inside the namespace, which `ip` needs to find it.
    pub(crate) fn process_id(&self) -> u32 {
        self.keeper
    }

    /// Runs `work` on the thread inside. Its sockets and processes stay in this namespace.
    pub(crate) fn inside<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let (answer, answered) = sync_channel(1);
        let job = move || {
            let _nobody_waits = answer.send(work());
        };
        self.jobs.send(Box::new(job)).expect("the thread inside runs");
        answered.recv().expect("the work inside does not panic")
    }

    /// Runs `ip` commands.
    pub(crate) fn set_links<T: AsRef<str>>(&self, lines: &[T]) -> Result<(), String> {
        let text: String = lines.iter().flat_map(|line| [line.as_ref(), "\n"]).collect();
        self.feed("ip", &["-batch", "-"], text).map(drop)
    }

    /// Limits what a device sends. Packets wait in its queue for that long at most.
    pub(crate) fn limit_rate(
        &self,
        device: &str,
        megabits: impl std::fmt::Display,
        queue: Duration,
    ) -> Result<(), String> {
        let limit = format!("tbf rate {megabits}mbit burst 16kb latency {}ms", queue.as_millis());
        self.feed("tc", &["-batch", "-"], format!("qdisc replace dev {device} root {limit}\n")).map(drop)
    }

    /// Loads `nft` tables.
    pub(crate) fn filter(&self, tables: String) -> Result<(), String> {
        self.feed("nft", &["-f", "-"], tables).map(drop)
    }

    /// Turns on packet forwarding.
    pub(crate) fn forward(&self) -> Result<(), String> {
        self.set_option("ipv4/ip_forward", "1")
    }

    /// Sets an option of the kernel, by its path in `/proc/sys/net`.
    pub(crate) fn set_option(&self, name: &str, value: &'static str) -> Result<(), String> {
        let path = format!("/proc/sys/net/{name}");
        self.inside(move || fs::write(path, value)).map_err(|error| format!("{name}: {error}"))
    }

    /// Returns an `nft` table of the family `inet`, with the values of its counters.
    pub(crate) fn list_table(&self, name: &str) -> Result<String, String> {
        self.feed("nft", &["-f", "-"], format!("list table inet {name}\n"))
    }

    /// Empties the kernel's table of connections.
    pub(crate) fn forget_connections(&self) -> Result<(), String> {
        self.feed("conntrack", &["-F"], String::new()).map(drop)
    }

    fn feed(&self, program: &'static str, args: &'static [&'static str], text: String) -> Result<String, String> {
        let run = move || -> io::Result<_> {
            let mut command = Command::new(program);
            let mut child =
                command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
            child.stdin.take().expect("it is piped").write_all(text.as_bytes())?;
            child.wait_with_output()
        };
        let output = self.inside(run).map_err(|error| format!("{program}: {error}"))?;
        match output.status.success() {
            true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
            false => Err(format!("{program}: {}", String::from_utf8_lossy(&output.stderr).trim())),
        }
    }
}

/// Changes a command so that its process ends with the thread that starts it.
pub(crate) fn tie(command: &Command) -> Command {
    let mut tied = Command::new("setpriv");
    tied.args(["--pdeathsig", "KILL"]).arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => tied.env(name, value),
            None => tied.env_remove(name),
        };
    }
    tied
}

fn live_inside(sender: &SyncSender<Result<u32, String>>, jobs: &Receiver<Job>) {
    let keeper = Keeper::enter();
    let _nobody_waits = sender.send(keeper.as_ref().map(|keeper| keeper.0.id()).map_err(Clone::clone));
    if keeper.is_ok() {
        jobs.iter().for_each(|job| job());
    }
}

/// The first process of a namespace. It only sleeps.
struct Keeper(Child);

impl Keeper {
    /// Creates a namespace and moves the calling thread into it.
    fn enter() -> Result<Self, String> {
        let mut command = Command::new("unshare");
        command.args(["--net", "sh", "-c", "echo; exec sleep infinity"]);
        let started = tie(&command).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut keeper = Self(started.map_err(|error| format!("setpriv: {error}"))?);
        let mut line = String::new();
        let stdout = keeper.0.stdout.take().expect("it is piped");
        if BufReader::new(stdout).read_line(&mut line).map_err(|error| error.to_string())? == 0 {
            let mut why = String::new();
            let _unreadable = keeper.0.stderr.take().expect("it is piped").read_to_string(&mut why);
            return Err(why.trim().to_owned());
        }
        let path = format!("/proc/{}/ns/net", keeper.0.id());
        let enter = || -> io::Result<()> {
            let network = fs::File::open(&path)?;
            Ok(move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))?)
        };
        enter().map_err(|error| format!("{path}: {error}"))?;
        Ok(keeper)
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        let _ended_already = self.0.kill();
        let _reaped = self.0.wait();
    }
}
