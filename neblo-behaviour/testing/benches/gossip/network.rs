//! Runs nodes with gossipsub and NEBLO in one swarm each, and writes down what happens to each message.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use libp2p::PeerId;
use libp2p::gossipsub::{self, IdentTopic, MessageAuthenticity, MessageId, ValidationMode};
use libp2p::swarm::dial_opts::DialOpts;
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use neblo_behaviour::gossip::{self, Author};
use neblo_behaviour::internal::derive_relay_seed;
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
    gossipsub: gossip::Behaviour,
    neblo: neblo_behaviour::Behaviour,
}

/// The first time that a node has heard a message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrival {
    pub(crate) at: Duration,
    pub(crate) node: usize,
    pub(crate) from: usize,
}

/// The flight that has carried a message to its exit.
#[derive(Clone, Debug)]
pub(crate) struct Flight {
    /// The relays after the author.
    pub(crate) relays: Vec<usize>,
    pub(crate) exit: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct Message {
    pub(crate) author: usize,
    began: Duration,
    /// The hops of its stem, and then the arrivals by gossipsub, in the order of time.
    pub(crate) arrivals: Vec<Arrival>,
    /// Number of the arrivals that belong to the stem.
    pub(crate) stem_hops: usize,
    pub(crate) flight: Option<Flight>,
}

impl Message {
    /// Returns the node that has handed it to gossipsub.
    pub(crate) fn find_publisher(&self) -> usize {
        let end_of_stem = self.arrivals[..self.stem_hops].last().map(|arrival| arrival.node);
        self.flight.as_ref().map(|flight| flight.exit).or(end_of_stem).unwrap_or(self.author)
    }

    /// Returns the time until half of the subscribers have had it.
    pub(crate) fn measure_delay(&self) -> Duration {
        let by_gossip = &self.arrivals[self.stem_hops..];
        by_gossip[by_gossip.len() / 2].at - self.began
    }
}

/// A node's neighbourhood.
pub(crate) struct Place {
    /// The nodes among which it draws its relays, with itself.
    pub(crate) pool: Vec<usize>,
    /// The relays after it.
    pub(crate) relays: Vec<usize>,
}

#[derive(Default)]
struct Log {
    arrivals: Vec<Arrival>,
    /// The first exit that has got it.
    exit: Option<usize>,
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

/// Apart from the ids, these are gossipsub's defaults. The heartbeat follows the real clock, so it is off. The mesh forms when peers subscribe.
fn create_gossipsub(neblo: &neblo_behaviour::Behaviour) -> gossip::Behaviour {
    let never = Duration::from_secs(24 * 3600);
    let config = gossipsub::ConfigBuilder::default()
        .validation_mode(ValidationMode::Anonymous)
        .message_id_fn(|message| MessageId::new(&message.data[MESSAGE_LEN - 8..]))
        .heartbeat_initial_delay(never)
        .build();
    let config = config.expect("the settings fit");
    gossip::Behaviour::new(&neblo.handle(), MessageAuthenticity::Anonymous, config).expect("they are safe")
}

fn read_number(data: &[u8]) -> usize {
    String::from_utf8_lossy(data).parse().expect("each message is a number")
}

impl Network {
    /// Places the nodes in a square, so that one-way delays lie between 10 and 150 ms.
    pub(crate) async fn start(net: &Testnet, count: usize, rng: &mut StdRng) -> Self {
        let nodes =
            net.start_nodes_with(count, |_, neblo| Behaviours { gossipsub: create_gossipsub(&neblo), neblo }).await;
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
        let mut authors = Vec::new();
        for node in &nodes {
            let subscribed =
                node.with_swarm(|swarm| swarm.behaviour_mut().gossipsub.subscribe(&IdentTopic::new(TOPIC)));
            subscribed.expect("no filter refuses the topic");
            authors.push(node.with_swarm(|swarm| swarm.behaviour().gossipsub.author()));
        }
        let numbers = nodes.iter().enumerate().map(|(number, node)| (node.peer_id(), number)).collect();
        Self { net: net.clone(), nodes, numbers, authors, delays, logs: RefCell::default() }
    }

    pub(crate) fn size(&self) -> usize {
        self.nodes.len()
    }

    /// Runs the programs of all nodes.
    pub(crate) async fn run(&self) {
        join_all((0..self.size()).map(|node| self.keep_receiving(node))).await;
    }

    async fn keep_receiving(&self, node: usize) {
        while let Some(event) = self.nodes[node].next_event().await {
            if let SwarmEvent::Behaviour(BehavioursEvent::Gossipsub(event)) = event
                && let gossipsub::Event::Message { message, propagation_source, .. } = event
            {
                let log = &mut self.logs.borrow_mut()[read_number(&message.data)];
                match self.numbers.get(&propagation_source) {
                    Some(from) => log.arrivals.push(Arrival { at: self.net.elapsed(), node, from: *from }),
                    None => log.exit = log.exit.or(Some(node)),
                }
            }
        }
    }

    fn publish_at(&self, node: usize, data: &[u8]) -> bool {
        self.nodes[node]
            .with_swarm(|swarm| swarm.behaviour_mut().gossipsub.publish(IdentTopic::new(TOPIC), data))
            .is_ok()
    }

    /// Lists the relays of a node's flights.
    fn list_relays(&self, node: usize) -> Vec<usize> {
        let seed = derive_relay_seed(self.nodes[node].handle(), 0);
        let relays = self.nodes[node].with_swarm(|swarm| {
            let node = swarm.behaviour().neblo.node();
            node.flights().pick_lasting_relays(&node.subgroups().people(), &seed, PeerId::random())
        });
        relays.expect("each node has neighbours").iter().map(|relay| self.numbers[&relay.contact.peer]).collect()
    }

    /// Lists what the observers know of each node's place.
    pub(crate) fn list_places(&self) -> Vec<Place> {
        let describe = |node: usize| {
            let pool: Vec<_> =
                self.nodes[node].with_swarm(|swarm| swarm.behaviour().neblo.node().flights().list_pool().collect());
            Place { pool: pool.iter().map(|peer| self.numbers[peer]).collect(), relays: self.list_relays(node) }
        };
        (0..self.size()).map(describe).collect()
    }

    /// Publishes a new message, and returns its story once it has spread. `written_at` selects the stem's epoch.
    pub(crate) async fn publish(&self, way: Way, author: usize, written_at: Duration) -> Message {
        let (number, began) = (self.logs.borrow().len(), self.net.elapsed());
        self.logs.borrow_mut().push(Log::default());
        let data = format!("{number:0MESSAGE_LEN$}").into_bytes();
        let mut message = Message { author, began, arrivals: Vec::new(), stem_hops: 0, flight: None };
        if way == Way::Neblo {
            message.flight = Some(self.publish_through_exit(author, number, data).await);
        } else {
            let stem = if way == Way::Stem {
                list_stem(self.net.seed(), written_at, self.size(), author)
            } else {
                vec![author]
            };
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

    async fn publish_through_exit(&self, author: usize, number: usize, data: Vec<u8>) -> Flight {
        self.authors[author].publish(IdentTopic::new(TOPIC), data).await.expect("a calm network publishes");
        // Its program may not have read the event yet.
        sleep(Duration::from_millis(1)).await;
        Flight { relays: self.list_relays(author), exit: self.logs.borrow()[number].exit.expect("an exit has got it") }
    }
}
