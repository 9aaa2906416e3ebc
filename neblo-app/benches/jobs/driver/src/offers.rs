//! Publishes, searches and downloads with the framework's three calls.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use neblo_behaviour::Handle;
use neblo_behaviour::net::Listener;

use crate::{call_all, member::CheckedStream};

const PROGRAM: &str = "benchmark";
const MB: usize = 1_000_000;
const SEARCH_PAUSE: Duration = Duration::from_millis(5);

pub(crate) struct Offers {
    publisher: Handle,
    searcher: Handle,
    /// An offer lasts as long as its listener.
    listeners: Vec<Listener>,
    last_word: String,
}

impl Offers {
    pub(crate) fn new(publisher: Handle, searcher: Handle) -> Self {
        Self { publisher, searcher, listeners: Vec::new(), last_word: String::new() }
    }

    pub(crate) fn count(&self) -> usize {
        self.listeners.len()
    }

    /// Returns once the searcher finds the last one.
    pub(crate) async fn offer(&mut self, mut words: Vec<String>) -> Result<()> {
        let offering = words.iter().map(async |word| Ok(self.publisher.offer(PROGRAM, word).await?));
        let listeners = call_all(offering).await?;
        self.listeners.extend(listeners);
        if let Some(word) = words.pop() {
            self.wait_until_found(&word).await?;
            self.last_word = word;
        }
        Ok(())
    }

    pub(crate) async fn find_last(&self) -> Result<()> {
        let hits = self.searcher.search(PROGRAM, &self.last_word).await?;
        ensure!(matches!(&hits[..], [hit] if hit.description() == self.last_word), "wrong hits");
        Ok(())
    }

    pub(crate) async fn offer_file(&self, word: &str, megabytes: usize) -> Result<()> {
        let mut listener = self.publisher.offer(PROGRAM, word).await?;
        tokio::spawn(async move {
            while let Ok(stream) = listener.accept_stream().await {
                // The reader reports a failure.
                _ = CheckedStream::new(stream).write(megabytes * MB).await;
            }
        });
        self.wait_until_found(word).await
    }

    pub(crate) async fn download(&self, word: &str, megabytes: usize) -> Result<()> {
        let hits = self.searcher.search(PROGRAM, word).await?;
        let connection = self.searcher.dial(hits.first().context("no hit")?).await?;
        CheckedStream::new(connection.open_stream().await?).read(megabytes * MB).await
    }

    async fn wait_until_found(&self, word: &str) -> Result<()> {
        while self.searcher.search(PROGRAM, word).await?.is_empty() {
            self.searcher.clock().sleep(SEARCH_PAUSE).await;
        }
        Ok(())
    }
}
