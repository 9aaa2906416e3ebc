//! Stores blocks with copies on many nodes in one process, over real connections. Nodes are killed and others join, but no block is lost.
//!
//! ```text
//! cargo run -p storage
//! ```

#[cfg(test)]
mod tests;
mod world;

use std::process::ExitCode;

use anyhow::{Result, ensure};
use clap::Parser;
use example_nodes::Wiring;
use neblo_behaviour::store::MAX_VALUE_LEN;
use rand::SeedableRng;
use rand::rngs::StdRng;

use crate::world::World;

const EXAMPLE: &str = "Example: cargo run --release -p storage -- --nodes 100 --blocks 500 --kill 2 --rounds 5";

/// Stores copies of blocks on many NEBLO nodes in this process, kills some nodes, lets others join, and checks the blocks.
///
/// Exits with 0 only if no block was lost.
#[derive(Clone, Debug, Parser)]
#[command(after_help = EXAMPLE)]
struct Options {
    /// Number of nodes. Each listens on its own TCP port on loopback.
    #[arg(long, default_value_t = 64)]
    nodes: usize,
    /// Number of blocks to store.
    #[arg(long, default_value_t = 200)]
    blocks: usize,
    /// Bytes in a block, at most 64000.
    #[arg(long, default_value_t = 4096)]
    size: usize,
    /// Number of copies of a block, 1 to 8.
    #[arg(long, default_value_t = 3)]
    copies: u8,
    /// Number of nodes killed at once; fewer than the copies.
    #[arg(long, default_value_t = 2)]
    kill: usize,
    /// Number of rounds. In each, nodes are killed, others join and one leaves, and all copies are repaired.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Seed for choosing blocks, victims and readers.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

/// Returns the number of lost blocks.
async fn run(wiring: &Wiring, options: &Options) -> Result<usize> {
    let Options { nodes, blocks, size, copies, kill, rounds, seed } = *options;
    ensure!((1..=8).contains(&copies), "--copies {copies}: a block has 1 to 8 copies");
    ensure!(size <= MAX_VALUE_LEN, "--size {size}: a value has at most {MAX_VALUE_LEN} bytes");
    ensure!(
        kill < usize::from(copies),
        "--kill {kill} could kill all owners of a block: use fewer than --copies {copies}"
    );
    ensure!(nodes > kill + 1, "--nodes {nodes}: two nodes must be left when {kill} are killed");
    let mut world = World::start(wiring, nodes, copies, StdRng::seed_from_u64(seed)).await?;
    world.store(blocks, size).await?;
    println!("stored     {blocks} blocks of {size} bytes on {nodes} nodes, {copies} copies each");
    for round in 1..=rounds {
        world.kill(kill);
        let killed = world.repaired().await?;
        world.join(kill + 1).await?;
        let joined = world.repaired().await?;
        world.leave(1).await?;
        let left = world.repaired().await?;
        println!(
            "round {round:<4} all copies were back {killed:.1?} after {kill} nodes died, {joined:.1?} after {} joined, and \
             {left:.1?} after one left",
            kill + 1
        );
    }
    world.kill(kill);
    let read = world.read().await;
    println!("read       {read} of {blocks} blocks at once after {kill} nodes more were killed");
    world.repaired().await?;
    Ok(blocks - world.read().await)
}

#[tokio::main]
async fn main() -> ExitCode {
    match run(&Wiring::Tcp, &Options::parse()).await {
        Ok(0) => {
            println!("OK         no block was lost");
            ExitCode::SUCCESS
        }
        Ok(lost) => {
            eprintln!("error: {lost} blocks were lost; please report what is printed above, and the options");
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
