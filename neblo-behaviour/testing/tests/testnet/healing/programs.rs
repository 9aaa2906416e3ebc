//! The programs on the nodes. They publish, withdraw, post and download through their handles.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use futures::StreamExt;
use neblo_behaviour::internal::{Announcement, Catalogue, HandleExt, Hit, IncomingStream, Offer, sign_closing};
use neblo_behaviour::swarm::circle;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use tokio::time::{sleep, timeout};

use super::history::Attempt;
use super::network::Network;
use super::snapshot::names_wait;
use super::*;

pub(super) const TOPIC: &str = "board";
/// Pause between two pieces of a download.
const PIECE_EVERY: Duration = Duration::from_millis(500);
/// Pieces of a download that goes on during faults.
const LONG_DOWNLOAD: u8 = 30;
/// Pause before a program looks at its catalogue again, or repeats a download.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// A call that a program makes during faults.
#[derive(Clone, Copy, Debug)]
pub(super) enum Call {
    Publish,
    PublishOpenly,
    Withdraw,
    Download,
    Post,
    RemoveCode,
    CloseCode,
}

/// A file that a node offers.
#[derive(Clone, Debug)]
pub(super) struct File {
    pub(super) name: String,
    pub(super) publisher: usize,
}

/// The state that the programs' calls must lead to.
#[derive(Clone, Debug, Default)]
pub(super) struct Expectations {
    /// Files by name, each with its publisher.
    pub(super) offered: BTreeMap<String, usize>,
    pub(super) withdrawn: BTreeMap<String, usize>,
    pub(super) open_servers: BTreeSet<usize>,
    /// Posts whose call has succeeded.
    pub(super) posts: BTreeSet<String>,
}

pub(super) struct Programs<'a> {
    network: &'a Network,
    pub(super) catalogues: Vec<Catalogue>,
    /// The offers that hide their publisher, by name. Only these are withdrawn.
    offers: BTreeMap<String, Offer>,
    open_offers: Vec<Offer>,
    expectations: Arc<Mutex<Expectations>>,
    /// The last number in the name of a file or post.
    last_number: usize,
}

/// Sends as many pieces as the reader asks for. Each is the id of the publication.
async fn serve(request: IncomingStream) -> io::Result<()> {
    let piece = request.publication.0;
    let mut stream = request.accept().await?;
    let mut pieces = [0];
    stream.read_exact(&mut pieces).await?;
    for number in 0..pieces[0] {
        if number > 0 {
            sleep(PIECE_EVERY).await;
        }
        stream.write_all(&piece).await?;
        stream.flush().await?;
    }
    stream.close().await
}

async fn download(reader: &Handle, hit: &Hit, pieces: u8) -> io::Result<()> {
    let mut stream = reader.connect(hit, false).await?;
    stream.write_all(&[pieces]).await?;
    stream.flush().await?;
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).await?;
    if bytes != hit.id().0.repeat(pieces.into()) {
        return Err(io::Error::other("the bytes are wrong"));
    }
    Ok(())
}

impl<'a> Programs<'a> {
    pub(super) fn start(network: &'a Network) -> Self {
        for node in &network.nodes {
            tokio::spawn(node.handle().incoming().for_each(async |request| drop(tokio::spawn(serve(request)))));
        }
        Self {
            network,
            catalogues: network.nodes.iter().map(|node| node.handle().follow_rows()).collect(),
            offers: BTreeMap::new(),
            open_offers: Vec::new(),
            expectations: Arc::default(),
            last_number: 0,
        }
    }

    pub(super) fn read_expectations(&self) -> Expectations {
        self.expectations.lock().unwrap().clone()
    }

    fn handle(&self, node: usize) -> &'a Handle {
        self.network.nodes[node].handle()
    }

    fn create_name(&mut self, kind: &str) -> String {
        self.last_number += 1;
        format!("{kind}-{}", self.last_number)
    }

    fn offer(&mut self, handle: &Handle, publisher: usize, rng: &mut StdRng) -> (String, Offer) {
        let name = self.create_name("file");
        let offer =
            handle.offer_row(Announcement { secret: rng.random(), payload: name.clone().into(), expiry_day: u32::MAX });
        self.expectations.lock().unwrap().offered.insert(name.clone(), publisher);
        (name, offer)
    }

    pub(super) fn publish(&mut self, publisher: usize, rng: &mut StdRng) -> File {
        let (name, offer) = self.offer(self.handle(publisher), publisher, rng);
        self.offers.insert(name.clone(), offer);
        File { name, publisher }
    }

    /// Lets each node publish a file.
    pub(super) fn publish_everywhere(&mut self, rng: &mut StdRng) -> Vec<File> {
        (0..self.network.nodes.len()).map(|node| self.publish(node, rng)).collect()
    }

    /// Begins a call at a drawn node, and does not wait for its end. Returns it in words.
    pub(super) fn begin(&mut self, call: Call, rng: &mut StdRng) -> String {
        let node = self.network.draw_node(rng);
        match call {
            Call::Publish => format!("node {node} publishes {}", self.publish(node, rng).name),
            Call::PublishOpenly => self.publish_openly(node, rng),
            Call::Withdraw => self.withdraw(rng),
            Call::Download => self.begin_download(node, rng),
            Call::Post => self.post(node),
            Call::RemoveCode | Call::CloseCode => self.end_code(call, rng),
        }
    }

    /// Only one node serves in the open, because members avoid it as their first relay.
    fn publish_openly(&mut self, drawn: usize, rng: &mut StdRng) -> String {
        let node = self.read_expectations().open_servers.first().copied().unwrap_or(drawn);
        let (name, offer) = self.offer(&self.handle(node).clone().without_anonymity(), node, rng);
        self.open_offers.push(offer);
        self.expectations.lock().unwrap().open_servers.insert(node);
        format!("node {node} publishes {name} without hiding")
    }

    fn withdraw(&mut self, rng: &mut StdRng) -> String {
        let Some(name) = self.offers.keys().choose(rng).cloned() else {
            return "nothing is left to withdraw".to_owned();
        };
        self.offers.remove(&name);
        let mut expectations = self.expectations.lock().unwrap();
        let node = expectations.offered.remove(&name).expect("it was offered");
        expectations.withdrawn.insert(name.clone(), node);
        format!("node {node} withdraws {name}")
    }

    /// Faults may break this download, so nobody looks at its result.
    pub(super) fn begin_download(&self, node: usize, rng: &mut StdRng) -> String {
        let Some(hit) = self.catalogues[node].list().into_iter().choose(rng) else {
            return format!("node {node} finds nothing to download");
        };
        let text = format!("node {node} begins to download {}", String::from_utf8_lossy(&hit.payload));
        let reader = self.handle(node).clone();
        tokio::spawn(async move { download(&reader, &hit, LONG_DOWNLOAD).await });
        text
    }

    fn post(&mut self, node: usize) -> String {
        let name = self.create_name("post");
        let text = format!("node {node} posts {name}");
        let topic = self.handle(node).topic(TOPIC).expect("a circle has topics");
        let expectations = self.expectations.clone();
        tokio::spawn(async move {
            if topic.post(&name).await.is_ok() {
                expectations.lock().unwrap().posts.insert(name);
            }
        });
        text
    }

    /// Lets the founder remove or close a code that nobody has used.
    fn end_code(&self, call: Call, rng: &mut StdRng) -> String {
        let founder = &self.network.nodes[0];
        let chain = self.network.founder.as_ref().expect("a circle has a founder");
        let invite = circle::invite_with_secret(founder.identity(), chain, 1, rng.random());
        let code = circle::name_code(&invite.expect("a founder can invite"));
        let handle = founder.handle().clone();
        if matches!(call, Call::RemoveCode) {
            tokio::spawn(async move { circle::remove_code(&handle, code).await });
            return "node 0 removes a code".to_owned();
        }
        let closing = sign_closing(founder.identity(), chain, code, &[], founder.clock().unix_seconds());
        tokio::spawn(async move { handle.add_closing(closing).await });
        "node 0 closes a code".to_owned()
    }

    fn list_hits(&self, reader: usize, file: &File) -> Vec<Hit> {
        self.catalogues[reader].list().into_iter().filter(|hit| *hit.payload == *file.name.as_bytes()).collect()
    }

    /// Waits until a node's catalogue has a file.
    pub(super) async fn wait_until_listed(&self, reader: usize, file: &File, within: Duration) -> Attempt {
        let waiting = async {
            while self.list_hits(reader, file).is_empty() {
                sleep(RETRY_AFTER).await;
            }
        };
        let outcome = timeout(within, waiting).await.map_err(|_| format!("it is not listed after {within:?}"));
        let has_named_wait = names_wait(self.handle(file.publisher)).await;
        Attempt { reader, publisher: file.publisher, file: file.name.clone(), outcome, has_named_wait }
    }

    /// Downloads a file, and tries again after each failure.
    pub(super) async fn fetch(&self, reader: usize, file: &File, within: Duration) -> Attempt {
        let mut failures = Vec::new();
        let fetching = async {
            loop {
                for hit in self.list_hits(reader, file) {
                    match download(self.handle(reader), &hit, 1).await {
                        Ok(()) => return,
                        Err(error) => failures.push(error.to_string()),
                    }
                }
                sleep(RETRY_AFTER).await;
            }
        };
        let outcome = timeout(within, fetching).await.map_err(|_| match failures.last() {
            Some(last) => format!("{} tries have failed in {within:?}, the last with: {last}", failures.len()),
            None if self.list_hits(reader, file).is_empty() => format!("it is not listed after {within:?}"),
            None => format!("the first try has not ended after {within:?}"),
        });
        // A reader that has asked for a stream has also asked for its path.
        let waits_to_read = !failures.is_empty() && names_wait(self.handle(reader)).await;
        let has_named_wait = waits_to_read || names_wait(self.handle(file.publisher)).await;
        Attempt { reader, publisher: file.publisher, file: file.name.clone(), outcome, has_named_wait }
    }
}
