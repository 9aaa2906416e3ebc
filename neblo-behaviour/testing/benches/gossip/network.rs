//! Runs nodes with gossipsub and NEBLO in one swarm each, and writes down what happens to each message.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use libp2p::PeerId;
use libp2p::gossipsub::{self, IdentTopic, MessageAuthenticity, MessageId, ValidationMode};
use libp2p::swarm::dial_opts::DialOpts;
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use neblo_behaviour::gossip::{self, Author, Exit};
use neblo_behaviour::swarm::Purpose;
use neblo_testing::{Node, Testnet};
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::time::sleep;

use crate::stem::list_stem;

const TOPIC: &str = "news";
const MESSAGE_LEN: usize = 250;
/// Peers that each node dials for gossipsub, before NEBLO makes its own connections.
const DIALLED_PEERS: usize = 4;
/// Time in which gossipsub reaches everybody.
const SPREADS_WITHIN: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    Plain,
    Stem,
    Neblo,
}

pub(crate) const WAYS: [Way; 3] = [Way::Plain, Way::Stem, Way::Neblo];

#[derive(NetworkBehaviour)]
pub(crate) struct Behaviours {
    gossipsub: gossipsub::Behaviour,
    neblo: neblo_behaviour::Behaviour,
}

/// The first time that a node has heard a message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrival {
    pub(crate) at: Duration,
    pub(crate) node: usize,
    pub(crate) from: usize,
}

/// The stream that has carried a message to its exit.
#[derive(Clone, Debug)]
pub(crate) struct Stream {
    pub(crate) sent_at: Duration,
    pub(crate) published_at: Duration,
    pub(crate) first_relay: usize,
    /// The exit, its first relays and both leaders. Each of them can tell which exit a stream leads to.
    pub(crate) linkers: Vec<usize>,
}

#[derive(Clone, Debug)]
pub(crate) struct Message {
    pub(crate) author: usize,
    began: Duration,
    /// The hops of its stem, and then the arrivals by gossipsub, in the order of time.
    pub(crate) arrivals: Vec<Arrival>,
    /// Number of the arrivals that belong to the stem.
    pub(crate) stem_hops: usize,
    pub(crate) stream: Option<Stream>,
}

impl Message {
    /// Returns the time until half of the subscribers have had it.
    pub(crate) fn measure_delay(&self) -> Duration {
        let by_gossip = &self.arrivals[self.stem_hops..];
        by_gossip[by_gossip.len() / 2].at - self.began
    }
}

#[derive(Default)]
struct Log {
    arrivals: Vec<Arrival>,
    /// The first exit that has published it, and when.
    exit: Option<(usize, Duration)>,
}

pub(crate) struct Network {
    pub(crate) net: Testnet,
    nodes: Vec<Node<Behaviours>>,
    numbers: BTreeMap<PeerId, usize>,
    authors: Vec<Author>,
    delays: Vec<Vec<Duration>>,
    /// Each message is its own number here, padded with zeros.
    logs: RefCell<Vec<Log>>,
}

/// The heartbeat follows the real clock, so it is off. The mesh forms when peers subscribe, and stays as it is. A publisher sends only to its
/// mesh, which makes plain gossipsub harder to trace than with the default.
fn create_gossipsub() -> gossipsub::Behaviour {
    let never = Duration::from_secs(24 * 3600);
    let config = gossipsub::ConfigBuilder::default()
        .validation_mode(ValidationMode::Anonymous)
        .message_id_fn(|message| MessageId::new(&message.data[MESSAGE_LEN - 8..]))
        .flood_publish(false)
        .heartbeat_initial_delay(never)
        .build();
    gossipsub::Behaviour::new(MessageAuthenticity::Anonymous, config.expect("the settings fit")).expect("so do these")
}

fn read_number(data: &[u8]) -> usize {
    String::from_utf8_lossy(data).parse().expect("each message is a number")
}

impl Network {
    /// Places the nodes in a square, so that one-way delays lie between 10 and 150 ms.
    pub(crate) async fn start(net: &Testnet, count: usize, rng: &mut StdRng) -> (Self, Vec<Exit>) {
        let nodes = net.start_nodes_with(count, |_, neblo| Behaviours { gossipsub: create_gossipsub(), neblo }).await;
        let places: Vec<[f64; 2]> = (0..count).map(|_| rng.random()).collect();
        let measure = |one: &[f64; 2], other: &[f64; 2]| (one[0] - other[0]).hypot(one[1] - other[1]);
        let to_delay = |distance: f64| Duration::from_millis(10 + (100.0 * distance) as u64);
        let delays: Vec<Vec<_>> =
            places.iter().map(|one| places.iter().map(|other| to_delay(measure(one, other))).collect()).collect();
        for (number, node) in nodes.iter().enumerate() {
            nodes.iter().zip(&delays[number]).for_each(|(other, delay)| net.set_link_delay(node, other, *delay));
            for other in
                rand::seq::index::sample(rng, count, DIALLED_PEERS).into_iter().filter(|other| *other != number)
            {
                let dial = DialOpts::peer_id(nodes[other].peer_id()).addresses(vec![nodes[other].address()]).build();
                let _connected = node.with_swarm(|swarm| swarm.dial(dial));
            }
        }
        net.advance(Duration::from_secs(60)).await;
        let (mut authors, mut exits) = (Vec::new(), Vec::new());
        for node in &nodes {
            let subscribed =
                node.with_swarm(|swarm| swarm.behaviour_mut().gossipsub.subscribe(&IdentTopic::new(TOPIC)));
            subscribed.expect("no filter refuses the topic");
            let (author, exit) =
                gossip::join(node.handle(), TOPIC, gossip::Options::default()).expect("the name is short");
            authors.push(author);
            exits.push(exit);
        }
        let numbers = nodes.iter().enumerate().map(|(number, node)| (node.peer_id(), number)).collect();
        (Self { net: net.clone(), nodes, numbers, authors, delays, logs: RefCell::default() }, exits)
    }

    pub(crate) fn size(&self) -> usize {
        self.nodes.len()
    }

    /// Runs the programs of all nodes.
    pub(crate) async fn run(&self, exits: Vec<Exit>) {
        let programs = exits.into_iter().enumerate().map(|(number, exit)| async move {
            tokio::join!(self.keep_receiving(number), self.keep_publishing(number, exit));
        });
        join_all(programs).await;
    }

    async fn keep_receiving(&self, node: usize) {
        while let Some(event) = self.nodes[node].next_event().await {
            if let SwarmEvent::Behaviour(BehavioursEvent::Gossipsub(event)) = event
                && let gossipsub::Event::Message { message, propagation_source, .. } = event
            {
                let arrival = Arrival { at: self.net.elapsed(), node, from: self.numbers[&propagation_source] };
                self.logs.borrow_mut()[read_number(&message.data)].arrivals.push(arrival);
                self.authors[node].record_seen(&message.data);
            }
        }
    }

    async fn keep_publishing(&self, node: usize, mut exit: Exit) {
        while let Some(data) = exit.next().await {
            if self.publish_at(node, &data) {
                self.logs.borrow_mut()[read_number(&data)].exit.get_or_insert((node, self.net.elapsed()));
                self.authors[node].record_seen(&data);
            }
        }
    }

    fn publish_at(&self, node: usize, data: &[u8]) -> bool {
        self.nodes[node]
            .with_swarm(|swarm| swarm.behaviour_mut().gossipsub.publish(IdentTopic::new(TOPIC), data))
            .is_ok()
    }

    fn find_first_relay(&self, node: usize, purpose: Purpose) -> Option<usize> {
        let link = self.nodes[node].with_swarm(|swarm| swarm.behaviour().neblo.node().paths().first_link(purpose));
        link.map(|(peer, _)| self.numbers[&peer])
    }

    /// Lists the first relay of each node.
    pub(crate) fn list_first_relays(&self) -> Vec<Option<usize>> {
        let find = |node| {
            self.find_first_relay(node, Purpose::Downloading).or(self.find_first_relay(node, Purpose::Publishing))
        };
        (0..self.size()).map(find).collect()
    }

    /// Returns the leader at the end of a node's paths. A leader has its own as a guest of another.
    fn find_leader(&self, node: usize) -> Option<usize> {
        self.nodes[node].with_swarm(|swarm| {
            let subgroups = swarm.behaviour().neblo.node().subgroups();
            let leader = subgroups.guest().or(subgroups.home())?.leader()?;
            Some(self.numbers[&leader.contact.peer])
        })
    }

    /// Publishes a new message, and returns its story once it has spread.
    pub(crate) async fn publish(&self, way: Way, author: usize) -> Message {
        let (number, began) = (self.logs.borrow().len(), self.net.elapsed());
        self.logs.borrow_mut().push(Log::default());
        let data = format!("{number:0MESSAGE_LEN$}").into_bytes();
        let mut message = Message { author, began, arrivals: Vec::new(), stem_hops: 0, stream: None };
        if way == Way::Neblo {
            message.stream = Some(self.publish_through_exit(author, number, data).await);
        } else {
            let stem =
                if way == Way::Stem { list_stem(self.net.seed(), began, self.size(), author) } else { vec![author] };
            for (from, node) in stem.iter().copied().zip(stem.iter().copied().skip(1)) {
                sleep(self.delays[from][node]).await;
                message.arrivals.push(Arrival { at: self.net.elapsed(), node, from });
            }
            assert!(self.publish_at(stem[stem.len() - 1], &data), "gossipsub has a mesh");
        }
        sleep(SPREADS_WITHIN).await;
        message.stem_hops = message.arrivals.len();
        message.arrivals.append(&mut self.logs.borrow_mut()[number].arrivals);
        message
    }

    async fn publish_through_exit(&self, author: usize, number: usize, data: Vec<u8>) -> Stream {
        let published = self.authors[author].publish(data).await.expect("a calm network publishes");
        let sent_at = self.net.elapsed() - self.net.clock().elapsed(published.sent_at.expect("each message is new"));
        let (exit, published_at) = self.logs.borrow()[number].exit.expect("an exit has published it");
        let first_relay = self.find_first_relay(author, Purpose::Downloading).expect("the path still stands");
        let exits_relays =
            [Purpose::Publishing, Purpose::PublishingAgain].map(|purpose| self.find_first_relay(exit, purpose));
        let linkers = [Some(exit), self.find_leader(exit), self.find_leader(author)].into_iter().chain(exits_relays);
        Stream { sent_at, published_at, first_relay, linkers: linkers.flatten().collect() }
    }
}
