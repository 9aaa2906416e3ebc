//! Makes the calls that the shared cases and the benchmark send it. `neblo-app/clients/contract/README.md` has the commands.

use std::io::{self, ErrorKind};
use std::sync::LazyLock;
use std::time::Duration;

use neblo_client::{Connection, Error, Listener, Node, Posts, Stream, TopicEvent};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

const BLOCK: usize = 1 << 16;
const PERIOD: usize = 251;
static PATTERN: LazyLock<Vec<u8>> = LazyLock::new(|| (0..BLOCK + PERIOD).map(|at| (at % PERIOD) as u8).collect());

#[derive(Default)]
struct Driver {
    listener: Option<Listener>,
    connection: Option<Connection>,
    stream: Option<Stream>,
    posts: Option<Posts>,
    sent: usize,
    received: usize,
}

fn require<T>(slot: &mut Option<T>) -> io::Result<&mut T> {
    slot.as_mut().ok_or_else(|| io::Error::other("an earlier command is missing"))
}

impl Driver {
    async fn run(&mut self, node: &Node, command: &Value) -> io::Result<Value> {
        let name = command["name"].as_str().unwrap_or_default();
        let text = command["text"].as_str().unwrap_or_default();
        let size = command["size"].as_u64().map_or(usize::MAX, |size| size as usize);
        match command["verb"].as_str().unwrap_or_default() {
            "listen" => return Ok(self.listener.insert(node.listen(name).await?).address().into()),
            "ready" => require(&mut self.listener)?.ready().await?,
            "dial" => self.connection = Some(node.dial(name).await?),
            "accept" => self.connection = Some(require(&mut self.listener)?.accept().await?),
            "close" => require(&mut self.connection)?.close().await?,
            "wait_until_closed" => require(&mut self.connection)?.wait_until_closed().await?,
            "open_stream" => require(&mut self.connection)?.open_stream().await.map(|stream| self.hold(stream))?,
            "accept_stream" => require(&mut self.connection)?.accept_stream().await.map(|stream| self.hold(stream))?,
            "write" => self.write(size).await?,
            "read" => self.read(size).await?,
            "count" => return Ok(json!({ "sent": self.sent, "received": self.received })),
            "end" => require(&mut self.stream)?.shutdown().await?,
            "reset" => require(&mut self.stream)?.reset(),
            "drop" => self.stream = None,
            "post" => return Ok(node.topic(name).post(text).await?.withdrawal_token.into()),
            "post_many" => {
                let mut calls = tokio::task::JoinSet::new();
                for number in 0..size {
                    let topic = node.topic(name);
                    calls.spawn(async move { topic.post(number.to_string()).await });
                }
                calls.join_all().await.into_iter().try_for_each(|receipt| receipt.map(drop))?;
            }
            "withdraw" => node.topic(name).withdraw(text).await?,
            "list_posts" => {
                let posts = node.topic(name).list_posts().await?;
                return Ok(posts.iter().map(|post| String::from_utf8_lossy(&post.payload)).collect());
            }
            "read_topic" => self.posts = Some(node.topic(name).read()),
            "next_post" => loop {
                if let TopicEvent::Posted(post) = require(&mut self.posts)?.next().await? {
                    return Ok(String::from_utf8_lossy(&post.payload).into());
                }
            },
            "request" => self.request(size, text == "new").await?,
            _ => return Err(ErrorKind::Unsupported.into()),
        }
        Ok(Value::Null)
    }

    fn hold(&mut self, stream: Stream) {
        self.stream = Some(stream);
        self.sent = 0;
        self.received = 0;
    }

    async fn write(&mut self, size: usize) -> io::Result<()> {
        let goal = self.sent.saturating_add(size);
        while self.sent < goal {
            let block = &PATTERN[self.sent % PERIOD..][..BLOCK.min(goal - self.sent)];
            self.sent += require(&mut self.stream)?.write(block).await?;
        }
        Ok(())
    }

    async fn read(&mut self, size: usize) -> io::Result<()> {
        let goal = self.received.saturating_add(size);
        let mut block = vec![0; BLOCK.min(size)];
        while self.received < goal {
            match require(&mut self.stream)?.read(&mut block).await? {
                0 => break,
                read if PATTERN[self.received % PERIOD..].starts_with(&block[..read]) => self.received += read,
                _ => return Err(ErrorKind::InvalidData.into()),
            }
        }
        Ok(())
    }

    async fn request(&mut self, count: usize, opens_streams: bool) -> io::Result<()> {
        for _ in 0..count {
            if opens_streams {
                self.stream = None;
                require(&mut self.connection)?.open_stream().await.map(|stream| self.hold(stream))?;
            }
            self.write(100).await?;
            self.read(100).await?;
        }
        Ok(())
    }
}

fn name_error(error: io::Error) -> String {
    match error.downcast::<Error>() {
        Ok(error) => format!("{:?}", error.reason()),
        Err(error) => format!("{:?}", error.kind()),
    }
}

#[tokio::main]
async fn main() -> io::Result<()> {
    let node = Node::find().await?;
    let mut driver = Driver::default();
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let command: Value = serde_json::from_str(&line)?;
        let limit = Duration::from_secs_f64(command["seconds"].as_f64().unwrap_or_default());
        let answer = match tokio::time::timeout(limit, driver.run(&node, &command)).await {
            Ok(Ok(result)) => json!({ "result": result }),
            Ok(Err(error)) => json!({ "error": name_error(error) }),
            Err(_) => json!({ "error": "Timeout" }),
        };
        println!("{answer}");
    }
    Ok(())
}
