use std::collections::BTreeSet;

use futures::future::join_all;
use libp2p::gossipsub::{Message, MessageId, ValidationMode};
use neblo_behaviour::gossip::{self, Options};
use neblo_behaviour::{Failure, Handle};
use neblo_testing::{Machine, Testnet, run, run_seeds};
use tokio::task::JoinHandle;

use super::*;
use crate::node::Behaviours;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Conduct {
    Honest,
    /// Its program never validates a message, so its exit gives no answer.
    Silent,
    /// It subscribes, and is no exit.
    Closed,
    /// It does not subscribe.
    Outside,
}

use Conduct::{Closed, Honest, Outside, Silent};

struct Member {
    machine: Machine,
    neblo: Handle,
    author: Author,
    inbox: mpsc::Receiver<(Message, PeerId)>,
    task: JoinHandle<()>,
}

struct Topic {
    members: Vec<Member>,
}

fn news() -> IdentTopic {
    IdentTopic::new(TOPIC)
}

fn sign() -> (MessageAuthenticity, gossipsub::Config) {
    (MessageAuthenticity::Signed(Keypair::generate_ed25519()), configure())
}

/// Messages carry no source, and their id is their hash.
fn hash() -> (MessageAuthenticity, gossipsub::Config) {
    let mut config = gossipsub::ConfigBuilder::default();
    config.validation_mode(ValidationMode::Anonymous).validate_messages();
    config.message_id_fn(|message| MessageId::new(blake3::hash(&message.data).as_bytes()));
    (MessageAuthenticity::Anonymous, config.build().unwrap())
}

impl Topic {
    /// Starts members that are all connected, so that the topic needs no heartbeat.
    async fn start(
        net: &Testnet,
        settings: fn() -> (MessageAuthenticity, gossipsub::Config),
        conducts: &[Conduct],
    ) -> Self {
        let mut members: Vec<Member> = Vec::new();
        for conduct in conducts {
            let machine = net.add_machine();
            let behaviour = machine.create_behaviour();
            let neblo = behaviour.handle();
            let options = Options::default().with_exit(*conduct != Closed);
            let (authenticity, config) = settings();
            let mut gossipsub = gossip::Behaviour::with_options(&neblo, authenticity, config, options).unwrap();
            if *conduct != Outside {
                gossipsub.subscribe(&news()).unwrap();
                gossipsub.subscribe(&IdentTopic::new("weather")).unwrap();
            }
            let author = gossipsub.author();
            let mut swarm = machine.create_swarm(Behaviours { gossipsub, neblo: behaviour });
            let known: Vec<_> = members.iter().map(|member| member.machine.address()).collect();
            known.iter().for_each(|address| swarm.dial(address.clone()).unwrap());
            let (sender, inbox) = mpsc::channel(1_000);
            let task = match conduct {
                Silent => tokio::spawn(swarm.for_each(async |_| ())),
                _ => tokio::spawn(node::run(swarm, sender)),
            };
            neblo.subscribe(known).await.unwrap();
            members.push(Member { machine, neblo, author, inbox, task });
        }
        net.advance(Duration::from_secs(30)).await;
        Self { members }
    }

    /// Takes the messages of a member so far. Returns them, and for how many it was the exit.
    async fn take_messages(&mut self, net: &Testnet, member: usize) -> (Vec<Message>, usize) {
        net.advance(Duration::from_secs(1)).await;
        let peers: Vec<_> = self.members.iter().map(|member| member.machine.peer_id()).collect();
        let arrivals: Vec<_> = std::iter::from_fn(|| self.members[member].inbox.try_recv().ok()).collect();
        let as_exit = arrivals.iter().filter(|(_, from)| !peers.contains(from)).count();
        (arrivals.into_iter().map(|(message, _)| message).collect(), as_exit)
    }
}

#[test]
fn the_programmer_writes_at_most_ten_lines() {
    let source = [include_str!("main.rs"), include_str!("node.rs")].concat();
    assert!((5..=10).contains(&source.lines().filter(|line| line.ends_with("// NEBLO")).count()));
}

#[test]
fn everybody_gets_each_message_once_under_a_new_key_and_its_author_is_an_exit_like_any_other() {
    run(async |net| {
        let mut topic = Topic::start(&net, sign, &[Honest; 5]).await;
        for number in 0..60 {
            assert_eq!(topic.members[4].author.publish(news(), format!("message {number}")).await.unwrap().exits, 1);
            net.advance(Duration::from_millis(500)).await;
        }
        for member in 0..5 {
            let (messages, as_exit) = topic.take_messages(&net, member).await;
            let sources: BTreeSet<_> = messages.iter().map(|message| message.source.unwrap()).collect();
            assert_eq!((messages.len(), sources.len()), (60, 60));
            assert!((4..=24).contains(&as_exit), "member {member}: {as_exit}");
        }
    });
}

#[test]
fn a_subscriber_without_neblo_accepts_the_signature() {
    run(async |net| {
        let topic = Topic::start(&net, sign, &[Honest; 4]).await;
        let machine = net.add_machine();
        let mut subscriber = machine.create_swarm(create_subscriber(&Keypair::generate_ed25519()));
        subscriber.dial(topic.members[3].machine.address()).unwrap();
        let receiving = tokio::spawn(receive(subscriber));
        net.advance(Duration::from_secs(5)).await;
        topic.members[3].author.publish(news(), "hello").await.unwrap();
        assert_eq!(receiving.await.unwrap(), (b"hello".to_vec(), topic.members[3].machine.peer_id()));
    });
}

#[test]
fn an_invalid_or_repeated_message_fails_at_once_also_for_an_author_who_does_not_subscribe() {
    run(async |net| {
        let mut topic = Topic::start(&net, hash, &[Honest, Honest, Honest, Honest, Outside]).await;
        for member in [3, 4] {
            let (author, text) = (&topic.members[member].author, format!("from {member}"));
            let began = net.elapsed();
            for _ in 0..2 {
                assert_eq!(author.publish(news(), format!("two\nlines {member}")).await.unwrap_err(), Failure::Refused);
            }
            author.publish(IdentTopic::new("weather"), text.clone()).await.unwrap();
            assert_eq!(author.publish(IdentTopic::new("weather"), text).await.unwrap_err(), Failure::AlreadyPublished);
            assert!(net.elapsed() - began < Duration::from_secs(1));
        }
        assert_eq!(topic.take_messages(&net, 0).await.0.len(), 2);
    });
}

#[test]
fn the_longest_message_that_an_author_takes_arrives_and_leaves_the_topic_working() {
    for settings in [sign, hash] {
        run(async |net| {
            let mut topic = Topic::start(&net, settings, &[Honest; 4]).await;
            let author = topic.members[3].author.clone();
            assert!(matches!(author.publish(news(), vec![b'a'; 65_536]).await, Err(Failure::Invalid(_))));
            let mut len = 57_344;
            while let Err(failure) = author.publish(news(), vec![b'a'; len]).await {
                assert!(matches!(failure, Failure::Invalid(_)), "{len}: {failure}");
                len -= 1;
            }
            assert!((57_000..57_344).contains(&len), "{len}");
            for number in 0..8 {
                assert_eq!(author.publish(news(), format!("message {number}")).await.unwrap().exits, 1);
            }
            for member in 0..4 {
                assert_eq!(topic.take_messages(&net, member).await.0.len(), 9);
            }
        });
    }
}

#[test]
fn the_author_tries_other_exits_if_some_are_silent_or_die() {
    run_seeds(1..3, async |net| {
        let mut topic = Topic::start(&net, sign, &[Silent, Honest, Honest, Honest, Honest, Honest]).await;
        net.isolate(&topic.members[3].machine);
        topic.members[3].task.abort();
        let author = topic.members[5].author.clone();
        let results = join_all((0..8).map(|number| author.publish(news(), format!("message {number}")))).await;
        assert!(results.into_iter().map(|result| result.unwrap().exits).max() > Some(1));
        assert_eq!(topic.take_messages(&net, 1).await.0.len(), 8);
    });
}

#[test]
fn without_a_working_exit_or_four_people_the_call_fails_and_nothing_is_published() {
    let cases: [(&[Conduct], _); 3] = [
        (&[Silent, Silent, Silent, Closed], Failure::NotPublished),
        (&[Closed, Closed, Closed, Honest], Failure::NotFound),
        (&[Honest; 3], Failure::TooWeak { members: 3 }),
    ];
    for (conducts, failure) in cases {
        run(async |net| {
            let (mut topic, last) = (Topic::start(&net, sign, conducts).await, conducts.len() - 1);
            assert_eq!(topic.members[last].author.publish(news(), "hello").await.unwrap_err(), failure);
            assert!(topic.take_messages(&net, last).await.0.is_empty());
        });
    }
}

#[test]
fn consent_lets_three_people_publish() {
    run(async |net| {
        let topic = Topic::start(&net, sign, &[Honest; 3]).await;
        topic.members[2].neblo.allow_weak_anonymity().await.unwrap();
        topic.members[2].author.publish(news(), "hello").await.unwrap();
    });
}

#[test]
fn an_exit_keeps_its_rate() {
    run(async |net| {
        let mut topic = Topic::start(&net, sign, &[Closed, Honest, Closed, Closed]).await;
        let author = topic.members[3].author.clone();
        let flooding = join_all((0..30).map(|number| author.publish(news(), format!("message {number}"))));
        assert!(tokio::time::timeout(Duration::from_secs(10), flooding).await.is_err());
        // The burst of 8, and one in each second.
        assert!((8..=18).contains(&topic.take_messages(&net, 1).await.1));
    });
}

#[test]
fn settings_that_cannot_be_safe_are_refused_with_their_name() {
    run(async |net| {
        let behaviour = net.add_machine().create_behaviour();
        let refusal = |authenticity, config: &mut gossipsub::ConfigBuilder| {
            gossip::Behaviour::new(&behaviour.handle(), authenticity, config.build().unwrap()).unwrap_err().to_string()
        };
        let builder = gossipsub::ConfigBuilder::default;
        assert!(refusal(hash().0, builder().validation_mode(ValidationMode::Anonymous)).contains("message_id_fn"));
        assert!(
            refusal(sign().0, builder().duplicate_cache_time(Duration::from_secs(2))).contains("duplicate_cache_time")
        );
        assert!(refusal(sign().0, builder().max_transmit_size(4_096)).contains("max_transmit_size"));
        let _first = gossip::Behaviour::new(&behaviour.handle(), sign().0, configure()).unwrap();
        assert!(refusal(sign().0, &mut builder()).contains("already"));
    });
}
