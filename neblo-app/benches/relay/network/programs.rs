//! Compares a program that uses a running node with one that embeds it. Then 50 programs read nothing of what they are sent.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use neblo_app::{
    config::{Config, Overrides},
    internal,
    node::DataDir,
    output::Output,
};
use neblo_behaviour::Handle;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;
use tokio::time::sleep;
use tokio_util::compat::TokioAsyncReadCompatExt;

use super::node::Node;
use crate::connection::{Figures, Options, REQUESTS, answer, measure, print_figures};
use crate::{measured::median, process};

const LISTEN: &str = "/ip4/127.0.0.1/tcp/0";
/// The leader, and six relays.
const OTHER_NODES: usize = 7;
const LEAST_SHARE: f64 = 0.8;
const MAX_EXTRA_MS: f64 = 1.0;
const PROGRAMS: usize = 50;
/// Together, their windows exceed the budget.
const STREAMS_PER_PROGRAM: usize = 8;
const BUDGET: u64 = 128 << 20;
/// The node's memory counts as full once its peak has not grown for this time.
const SETTLING: Duration = Duration::from_secs(5);

pub(crate) async fn run(options: &Options) -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let mut nodes = Vec::<Node>::new();
    for number in 0..OTHER_NODES {
        let data_dir = dir.path().join(number.to_string());
        std::fs::create_dir(&data_dir)?;
        std::fs::write(data_dir.join("neblo.toml"), format!("[limits]\nmemory = {BUDGET}\n"))?;
        let mut command = Command::new(env!("CARGO_BIN_EXE_neblo"));
        command.args(["up", "--listen", LISTEN]);
        nodes.push(Node::spawn(command, &data_dir, None, nodes.first().map(|first| &*first.bootstrap)).await?);
    }
    let server = embed(&dir.path().join("server"), &nodes[0]).await?;
    let caller = embed(&dir.path().join("caller"), &nodes[0]).await?;
    let mut listener = server.handle().listen("bench").await?;
    let address = listener.address().to_string();
    tokio::spawn(async move {
        while let Ok(stream) = listener.accept_stream().await {
            tokio::spawn(answer(stream));
        }
    });
    let is_fast = compare(options, caller.handle(), &dir.path().join("caller"), &address).await?;
    let is_small = fill_memory(&nodes[1], &address).await?;
    ensure!(is_fast && is_small, "the limits are {LEAST_SHARE} of the rate, {MAX_EXTRA_MS} ms more, and the budget");
    Ok(())
}

/// Starts a node in this process that also serves the API. So both kinds of program have the same paths.
async fn embed(data_dir: &Path, first: &Node) -> anyhow::Result<neblo_app::node::Node> {
    let overrides = Overrides {
        network: Some("bench".into()),
        listen: vec![LISTEN.parse()?],
        bootstrap: vec![first.bootstrap.parse()?],
        ..Overrides::default()
    };
    let config = Config::load(data_dir, overrides)?;
    let mut node = neblo_app::node::Node::start(DataDir::open(data_dir)?, config).await?;
    drop(node.join(Output::discard()));
    tokio::spawn(internal::serve(internal::bind(data_dir)?, node.service().clone(), std::future::pending()));
    node.handle().ready().await?;
    Ok(node)
}

async fn compare(options: &Options, handle: &Handle, data_dir: &Path, address: &str) -> anyhow::Result<bool> {
    let size = options.size.as_u64();
    let (mut embedded, mut through_node) = (Vec::new(), Vec::<Figures>::new());
    for run in 1..=options.runs {
        eprintln!("run {run} of {}", options.runs);
        let began = Instant::now();
        let connection = handle.dial(&address.parse()?).await?;
        embedded.push(measure(began, size, REQUESTS, async || Ok(connection.open_stream().await?)).await?);
        let mut program = Command::new(std::env::current_exe()?);
        program.args(["client", address, &size.to_string()]).env("NEBLO_DATA_DIR", data_dir).env_remove("NEBLO_TOKEN");
        let mut program = program.stdout(Stdio::piped()).spawn()?;
        let line = BufReader::new(program.stdout.take().context("no output")?).lines().next_line().await?;
        through_node.push(serde_json::from_str(&line.context("the program has failed")?)?);
    }
    print_figures(size, [("embedded", &embedded), ("client", &through_node)]);
    let pairs = Vec::from_iter(through_node.iter().zip(&embedded));
    let share = median(&pairs, |(client, embedded)| client.rate / embedded.rate);
    let on_open = median(&pairs, |(client, embedded)| client.round_trip - embedded.round_trip);
    let on_new = median(&pairs, |(client, embedded)| client.new_stream - embedded.new_stream);
    println!(
        "a client has {share:.2} of the rate; a request takes {on_open:.2} ms longer, and {on_new:.2} ms on a new stream"
    );
    Ok(share >= LEAST_SHARE && on_open.max(on_new) <= MAX_EXTRA_MS)
}

/// Measures one run through the node, in a process of its own.
pub(crate) async fn run_client(address: &str, size: u64) -> anyhow::Result<()> {
    let node = neblo_client::Node::find().await?;
    let began = Instant::now();
    let connection = node.dial(address).await?;
    let figures = measure(began, size, REQUESTS, async || Ok(connection.open_stream().await?.compat())).await?;
    println!("{}", serde_json::to_string(&figures)?);
    Ok(())
}

/// Lets programs with a token each ask for endless bytes. Returns whether their node has stayed within its budget.
async fn fill_memory(node: &Node, address: &str) -> anyhow::Result<bool> {
    let before = process::read_resident(node.id()?)?;
    let mut streams = Vec::new();
    for number in 0..PROGRAMS {
        let token = node.run(&["grant", &number.to_string(), "--dial", address]).await?;
        let connection = neblo_client::Node::open_with_token(&token).await?.dial(address).await?;
        for _ in 0..STREAMS_PER_PROGRAM {
            streams.push(connection.open_stream().await?);
        }
    }
    for stream in &mut streams {
        stream.write_u64(u64::MAX).await?;
    }
    let mut peak = 0;
    while std::mem::replace(&mut peak, process::peak(node.id()?)?) < peak {
        sleep(SETTLING).await;
    }
    let status: serde_json::Value = node.run(&["status", "--json"]).await?.parse()?;
    println!(
        "{PROGRAMS} programs read nothing of {} streams: the node grows by {} MiB, with a budget of {}, and cuts off {} connections",
        streams.len(),
        (peak - before) >> 20,
        BUDGET >> 20,
        status["memory_cuts"]
    );
    Ok(peak - before <= BUDGET)
}
