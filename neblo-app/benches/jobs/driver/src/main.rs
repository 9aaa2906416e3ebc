//! Does the benchmark's jobs through `Files` and the framework. It reads and answers lines of JSON, like the drivers of the clients.
//!
//! Its argument is the folder of its node.

mod member;
mod offers;
mod swarms;

use anyhow::{Context, Result};
use futures::{StreamExt, TryStreamExt, stream};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader, stdin};

use crate::{member::Member, swarms::Swarms};

/// Calls at once. `api.py` has the same number.
const AT_ONCE: usize = 32;

/// Each verb reads only some fields.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Command {
    verb: String,
    name: String,
    text: String,
    size: usize,
    paths: Vec<String>,
    links: Vec<String>,
    folder: String,
    /// Only the verbs of the swarms have one.
    seed: Option<u64>,
}

#[derive(Default)]
struct Driver {
    member: Option<Member>,
    swarms: Option<Swarms>,
}

impl Driver {
    async fn run(&mut self, data_dir: &str, command: &Command) -> Result<Value> {
        match (command.verb.as_str(), command.seed) {
            ("join", _) => self.member = Some(Member::join(data_dir, &command.text).await?),
            ("start_swarms", _) if self.swarms.is_some() => {}
            ("start_swarms", _) => self.swarms = Some(Swarms::start().await?),
            (verb, Some(seed)) => self.swarms.as_mut().context("no swarms")?.run(verb, command.size, seed).await?,
            (_, None) => return self.member.as_mut().context("no member")?.run(command).await,
        }
        Ok(Value::Null)
    }
}

async fn call_all<T>(calls: impl Iterator<Item = impl Future<Output = Result<T>>>) -> Result<Vec<T>> {
    stream::iter(calls).buffer_unordered(AT_ONCE).try_collect().await
}

/// Returns 64 hex digits that follow from the seed and the number.
fn draw_word(seed: u64, number: usize) -> String {
    blake3::hash(format!("{seed} {number}").as_bytes()).to_string()
}

#[tokio::main]
async fn main() -> Result<()> {
    let data_dir = std::env::args().nth(1).context("usage: bench-driver FOLDER")?;
    let mut driver = Driver::default();
    let mut lines = BufReader::new(stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let answer = match driver.run(&data_dir, &serde_json::from_str(&line)?).await {
            Ok(result) => json!({ "result": result }),
            Err(error) => json!({ "error": format!("{error:#}") }),
        };
        println!("{answer}");
    }
    Ok(())
}
