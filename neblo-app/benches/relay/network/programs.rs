//! Lets 50 programs read nothing of what they are sent, and watches the memory of their node.

use std::time::Duration;

use anyhow::ensure;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;
use tokio::time::sleep;

use super::node::Node;
use crate::process;

const LISTEN: &str = "/ip4/127.0.0.1/tcp/0";
/// The leader, both ends and six relays.
const NODES: usize = 9;
const CALLER: usize = 1;
const SERVER: usize = 2;
const PROGRAMS: usize = 50;
/// Together, their windows exceed the budget.
const STREAMS_PER_PROGRAM: usize = 8;
const BUDGET: u64 = 128 << 20;
/// The node's memory counts as full once its peak has not grown for this time.
const SETTLING: Duration = Duration::from_secs(5);

pub(crate) async fn run() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let mut nodes = Vec::<Node>::new();
    for number in 0..NODES {
        let data_dir = dir.path().join(number.to_string());
        std::fs::create_dir(&data_dir)?;
        if number == CALLER {
            std::fs::write(data_dir.join("neblo.toml"), format!("[limits]\nmemory = {BUDGET}\n"))?;
        }
        let mut command = Command::new(env!("CARGO_BIN_EXE_neblo"));
        command.args(["up", "--listen", LISTEN]);
        nodes.push(Node::spawn(command, &data_dir, None, nodes.first().map(|first| &*first.bootstrap)).await?);
    }
    let open = async |number: usize| neblo_client::Node::open(dir.path().join(number.to_string())).await;
    let mut listener = open(SERVER).await?.listen("bench").await?;
    open(CALLER).await?.watch_listeners("bench").next().await?;
    let address = listener.address().to_owned();
    tokio::spawn(async move {
        while let Ok(mut stream) = listener.accept_stream().await {
            tokio::spawn(async move {
                stream.read_u8().await?;
                tokio::io::copy(&mut tokio::io::repeat(7), &mut stream).await
            });
        }
    });
    ensure!(fill_memory(&nodes[CALLER], &address).await?, "the node has exceeded its budget");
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
        stream.write_u8(0).await?;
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
