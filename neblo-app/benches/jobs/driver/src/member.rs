//! An embedded node in the benchmark's circle.

use std::sync::LazyLock;

use anyhow::{Context, Result, bail, ensure};
use futures::{AsyncReadExt, AsyncWriteExt, StreamExt};
use neblo_app::Files;
use neblo_behaviour::net::{Address, Connection, Listener, Stream};
use neblo_behaviour::topic::TopicEvent;
use serde_json::{Value, json};

use crate::{Command, call_all};

const BLOCK: usize = 1 << 16;
const PERIOD: usize = 251;
const REQUEST: usize = 100;
static PATTERN: LazyLock<Vec<u8>> = LazyLock::new(|| (0..BLOCK + PERIOD).map(|at| (at % PERIOD) as u8).collect());

/// Each byte is its position modulo [`PERIOD`].
pub(crate) struct CheckedStream {
    stream: Stream,
    sent: usize,
    received: usize,
}

impl CheckedStream {
    pub(crate) fn new(stream: Stream) -> Self {
        Self { stream, sent: 0, received: 0 }
    }

    pub(crate) async fn write(&mut self, size: usize) -> Result<()> {
        let goal = self.sent + size;
        while self.sent < goal {
            self.sent += self.stream.write(&PATTERN[self.sent % PERIOD..][..BLOCK.min(goal - self.sent)]).await?;
        }
        Ok(self.stream.flush().await?)
    }

    pub(crate) async fn read(&mut self, size: usize) -> Result<()> {
        let goal = self.received + size;
        let mut block = vec![0; BLOCK.min(size)];
        while self.received < goal {
            let read = self.stream.read(&mut block).await?;
            ensure!(read > 0, "the stream has ended early");
            ensure!(PATTERN[self.received % PERIOD..].starts_with(&block[..read]), "the stream has wrong bytes");
            self.received += read;
        }
        Ok(())
    }
}

/// It holds its latest listener, connection and stream.
pub(crate) struct Member {
    files: Files,
    listener: Option<Listener>,
    connection: Option<Connection>,
    stream: Option<CheckedStream>,
}

fn require<T>(slot: &mut Option<T>) -> Result<&mut T> {
    slot.as_mut().context("an earlier command is missing")
}

impl Member {
    pub(crate) async fn join(data_dir: &str, code: &str) -> Result<Self> {
        let files = Files::join_circle(data_dir, code).await?;
        Ok(Self { files, listener: None, connection: None, stream: None })
    }

    pub(crate) async fn run(&mut self, command: &Command) -> Result<Value> {
        let Command { name, text, size, paths, links, folder, .. } = command;
        let files = &self.files;
        let neblo = files.handle();
        match command.verb.as_str() {
            "publish" => _ = call_all(paths.iter().map(async |path| Ok(files.publish(path).await?))).await?,
            "get" => _ = call_all(links.iter().map(async |link| Ok(files.get(link, folder, |_, _| ()).await?))).await?,
            "unpublish" => files.unpublish(text).await?,
            "search" => return self.search(text).await,
            "browse" => return self.search("*").await,
            "post" => return Ok(neblo.topic(name)?.post(text).await?.token().to_string().into()),
            "withdraw" => neblo.topic(name)?.withdraw(&text.parse()?).await?,
            "list_posts" => return self.list_posts(name).await,
            "listen" => return Ok(self.listener.insert(neblo.listen(name).await?).address().to_string().into()),
            "ready" => require(&mut self.listener)?.ready().await?,
            "accept" => self.connection = Some(require(&mut self.listener)?.accept().await?),
            "dial" => self.connection = Some(neblo.dial(&name.parse::<Address>()?).await?),
            "close" => require(&mut self.connection)?.close().await?,
            "open_stream" => self.open_stream().await?,
            "write" => require(&mut self.stream)?.write(*size).await?,
            "read" => require(&mut self.stream)?.read(*size).await?,
            "count" => return Ok(json!({ "received": require(&mut self.stream)?.received })),
            "drop" => self.stream = None,
            "request" => self.request(*size, text == "new").await?,
            verb => bail!("no such verb: {verb}"),
        }
        Ok(Value::Null)
    }

    async fn search(&self, query: &str) -> Result<Value> {
        Ok(self.files.search(query).await?.into_iter().map(|hit| hit.name).collect())
    }

    async fn list_posts(&self, topic: &str) -> Result<Value> {
        let topic = self.files.handle().topic(topic)?;
        // Only a reader with a cursor says when it has caught up.
        let mut posts = topic.read_from(topic.read().cursor());
        let mut notes = Vec::new();
        while let Some(TopicEvent::Posted(post)) = posts.next().await {
            notes.push(String::from_utf8_lossy(post.payload()).into_owned());
        }
        Ok(notes.into())
    }

    async fn open_stream(&mut self) -> Result<()> {
        self.stream = None;
        self.stream = Some(CheckedStream::new(require(&mut self.connection)?.open_stream().await?));
        Ok(())
    }

    async fn request(&mut self, count: usize, opens_streams: bool) -> Result<()> {
        for _ in 0..count {
            if opens_streams {
                self.open_stream().await?;
            }
            let stream = require(&mut self.stream)?;
            stream.write(REQUEST).await?;
            stream.read(REQUEST).await?;
        }
        Ok(())
    }
}
