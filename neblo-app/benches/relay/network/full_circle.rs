//! Fills a circle, raises its limit, and fills it again. Then it measures the leader, and tries a download, a connection and a post.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use futures::StreamExt;
use neblo_app::api::Role;
use neblo_host::net::ListenOptions;
use neblo_host::topic::TopicEvent;
use neblo_host::{Folder, Host, State};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;
use tokio::time::{sleep, timeout};

use super::node::Node;
use crate::{files, process};

const USUAL_LIMIT: usize = 75;
const RAISED_LIMIT: usize = 150;
const LISTEN: &str = "/ip4/127.0.0.1/tcp/0";
const FILE_SIZE: u64 = 16 << 20;
/// Time limit of each step.
const STEP_TIMEOUT: Duration = Duration::from_secs(180);
/// Time for the paths of the last members, and then for counting the traffic of the idle leader.
const IDLE_TIME: Duration = Duration::from_secs(30);

/// A circle of processes. The first is its founder.
struct Circle {
    dir: PathBuf,
    nodes: Vec<Node>,
}

impl Circle {
    async fn found(dir: &Path) -> anyhow::Result<Self> {
        let mut circle = Self { dir: dir.to_owned(), nodes: Vec::new() };
        std::fs::create_dir(circle.locate(0))?;
        std::fs::write(circle.locate(0).join("neblo.toml"), "join_cost = 0\n")?;
        // `new` leaves its node in the background, where it would outlive the benchmark.
        for args in [&["new", "bench", "--no-code", "--listen", LISTEN][..], &["stop"]] {
            let output = prepare(args).arg("--data-dir").arg(circle.locate(0)).output().await?;
            ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        }
        circle.nodes.push(circle.start(0, &["up"]).await?);
        Ok(circle)
    }

    fn locate(&self, number: usize) -> PathBuf {
        self.dir.join(format!("node-{number}"))
    }

    async fn start(&self, number: usize, args: &[&str]) -> anyhow::Result<Node> {
        Node::spawn(prepare(&[args, &["--listen", LISTEN]].concat()), &self.locate(number), None, None).await
    }

    async fn invite(&self) -> anyhow::Result<String> {
        let invitation: serde_json::Value = self.nodes[0].run(&["invite", "--json"]).await?.parse()?;
        Ok(invitation["code"].as_str().context("no code")?.to_owned())
    }

    /// Starts processes until there are so many, and waits until the circle has them and so many `others`.
    async fn grow(&mut self, processes: usize, others: usize) -> anyhow::Result<()> {
        while self.nodes.len() < processes {
            let node = self.start(self.nodes.len(), &["join", &self.invite().await?]).await?;
            self.nodes.push(node);
        }
        for node in &self.nodes {
            while node.status().await?.subgroup.is_none_or(|it| it.members != processes + others) {
                sleep(Duration::from_millis(250)).await;
            }
        }
        Ok(())
    }

    /// Adds a member in this process, for the calls of the library.
    async fn add_host(&self, name: &str) -> anyhow::Result<Host> {
        let builder = Host::builder(Folder::open(self.dir.join(name))?)?.accept(&self.invite().await?.parse()?)?;
        let host = builder.with_listen([LISTEN.parse()?]).start().await?;
        host.join(|| ()).await?;
        Ok(host)
    }

    async fn raise_limit(&mut self) -> anyhow::Result<()> {
        self.nodes[0].run(&["stop"]).await?;
        let path = self.locate(0).join("neblo.toml");
        let [usual, raised] = [USUAL_LIMIT, RAISED_LIMIT].map(|limit| format!("subgroup_size = {limit}"));
        std::fs::write(&path, std::fs::read_to_string(&path)?.replace(&usual, &raised))?;
        self.nodes[0] = self.start(0, &["up"]).await?;
        Ok(())
    }

    async fn find_leader(&self) -> anyhow::Result<u32> {
        for node in &self.nodes {
            if node.status().await?.subgroup.is_some_and(|subgroup| subgroup.role == Role::Leader) {
                return node.id();
            }
        }
        anyhow::bail!("no process leads")
    }
}

fn prepare(args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_neblo"));
    command.args(args);
    command
}

/// Returns the bytes that the open TCP connections of a process have sent and received.
async fn count_traffic(id: u32) -> anyhow::Result<u64> {
    let output = Command::new("ss").arg("-HOtinp").output().await.context("this needs `ss`, from iproute2")?;
    let (text, owner) = (String::from_utf8(output.stdout)?, format!("pid={id},"));
    let words = text.lines().filter(|line| line.contains(&owner)).flat_map(str::split_whitespace);
    let counts = words.filter_map(|word| word.strip_prefix("bytes_sent:").or(word.strip_prefix("bytes_received:")));
    Ok(counts.map(str::parse::<u64>).sum::<Result<_, _>>()?)
}

/// Runs a step, and prints how long it took.
async fn run_step<T>(name: &str, step: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let began = Instant::now();
    let result =
        timeout(STEP_TIMEOUT, step).await.with_context(|| format!("{name}: not in time"))?.context(name.to_owned())?;
    println!("{name:<48}{:>8.2} s", began.elapsed().as_secs_f64());
    Ok(result)
}

async fn wait_for_state(host: &Host, is_expected: impl Fn(State) -> bool) -> anyhow::Result<()> {
    let is_found = host.handle().states().any(|state| std::future::ready(is_expected(state))).await;
    is_found.then_some(()).context("a host has stopped")
}

async fn call(server: &Host, caller: &Host) -> anyhow::Result<()> {
    let mut listener = server.handle().listen_with("bench", ListenOptions::at_once()).await?;
    listener.ready().await?;
    let mut stream = caller.handle().dial(listener.address()).await?.open_stream().await?;
    listener.accept_stream().await?.write_u8(7).await?;
    ensure!(stream.read_u8().await? == 7, "the byte differs");
    Ok(())
}

async fn post(author: &Host, reader: &Host) -> anyhow::Result<()> {
    author.handle().topic("bench")?.post("hello").await?;
    let event = reader.handle().topic("bench")?.read().next().await;
    ensure!(matches!(event, Some(TopicEvent::Posted(post)) if post.payload() == b"hello"), "the post differs");
    Ok(())
}

pub(crate) async fn run() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let mut circle = Circle::found(dir.path()).await?;
    run_step("75 members join", circle.grow(USUAL_LIMIT, 0)).await?;
    let late = circle.add_host("late").await?;
    run_step("the 76th learns that the circle is full", wait_for_state(&late, |it| it == State::CircleFull)).await?;
    circle.raise_limit().await?;
    run_step("it gets in after the founder's restart", circle.grow(USUAL_LIMIT, 1)).await?;
    let other = circle.add_host("other").await?;
    run_step("the circle grows to 150", circle.grow(RAISED_LIMIT - 2, 2)).await?;

    let (source, target) = (dir.path().join("source"), dir.path().join("target"));
    files::write_file(&source, FILE_SIZE, "full circle")?;
    let link = run_step("a member publishes 16 MiB", circle.nodes[100].publish(&source)).await?;
    run_step("another one downloads that", circle.nodes[50].fetch(&link, &target)).await?;
    files::check_file(&source, &target)?;
    run_step("a listener starts, and answers a caller", call(&late, &other)).await?;
    run_step("a post reaches a reader", post(&late, &other)).await?;

    sleep(IDLE_TIME).await;
    let leader = circle.find_leader().await?;
    let before = count_traffic(leader).await?;
    sleep(IDLE_TIME).await;
    let rate = count_traffic(leader).await?.saturating_sub(before) as f64 / IDLE_TIME.as_secs_f64();
    println!("{:<48}{:>8.1} kB/s", "the idle leader sends and receives", rate / 1e3);
    for (who, id) in [("the leader", leader), ("a member", circle.nodes[120].id()?)] {
        println!("{:<48}{:>8} MiB", format!("peak memory of {who}"), process::peak(id)? >> 20);
    }
    Ok(())
}
