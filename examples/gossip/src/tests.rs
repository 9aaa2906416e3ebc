use futures::future::join_all;
use neblo_behaviour::Failure;
use neblo_testing::{Machine, Testnet, run, run_seeds};
use tokio::task::JoinHandle;

use super::*;

type Inbox = mpsc::Receiver<(Vec<u8>, PeerId)>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Conduct {
    Honest,
    /// Its exit accepts messages, and publishes none.
    Dropping,
    /// It has no exit.
    Closed,
}

struct Member {
    machine: Machine,
    author: Author,
    inbox: Inbox,
    task: JoinHandle<()>,
}

impl Member {
    /// Takes the messages so far. Returns how many there are, and how many of them this node has published itself.
    fn count_messages(&mut self) -> (usize, usize) {
        let senders: Vec<_> = std::iter::from_fn(|| self.inbox.try_recv().ok()).map(|(_, from)| from).collect();
        (senders.len(), senders.iter().filter(|from| **from == self.machine.peer_id()).count())
    }
}

/// Starts members that are all connected, so that the topic needs no heartbeat.
async fn start(net: &Testnet, conducts: &[Conduct]) -> Vec<Member> {
    let mut members: Vec<Member> = Vec::new();
    for conduct in conducts {
        let machine = net.add_machine();
        let mut swarm =
            machine.create_swarm(Behaviours { gossipsub: create_gossipsub(), neblo: machine.create_behaviour() });
        let known: Vec<_> = members.iter().map(|member| member.machine.address()).collect();
        known.iter().for_each(|address| swarm.dial(address.clone()).unwrap());
        let neblo = swarm.behaviour().neblo.handle();
        let (author, mut exit) = gossip::join(&neblo, TOPIC, gossip::Options::default()).unwrap();
        if *conduct != Conduct::Honest {
            let real_exit = std::mem::replace(&mut exit, gossip::join(&neblo, "unused", Default::default()).unwrap().1);
            if *conduct == Conduct::Dropping {
                tokio::spawn(real_exit.for_each(async |_dropped| ()));
            }
        }
        let (sender, inbox) = mpsc::channel(1_000);
        let task = tokio::spawn(node::run(swarm, (author.clone(), exit), sender));
        neblo.subscribe(known).await.unwrap();
        members.push(Member { machine, author, inbox, task });
    }
    net.advance(Duration::from_secs(300)).await;
    members
}

#[test]
fn the_programmer_writes_at_most_20_lines() {
    let source = [include_str!("main.rs"), include_str!("node.rs")].concat();
    assert!((10..=20).contains(&source.lines().filter(|line| line.ends_with("// NEBLO")).count()));
}

#[test]
fn everybody_gets_each_message_and_its_author_never_publishes_it() {
    run(async |net| {
        let mut members = start(&net, &[Conduct::Honest; 6]).await;
        for number in 0..20 {
            assert_eq!(members[5].author.publish(format!("message {number}")).await.unwrap().exits, 1);
        }
        net.advance(Duration::from_secs(1)).await;
        let counts: Vec<_> = members.iter_mut().map(Member::count_messages).collect();
        assert!(counts.iter().all(|(seen, _)| *seen == 20), "{counts:?}");
        assert_eq!(counts[5].1, 0);
        assert!(counts.iter().filter(|(_, published)| *published > 0).count() >= 3, "{counts:?}");
    });
}

#[test]
fn the_author_forwards_her_message_when_it_comes_back() {
    run(async |net| {
        let members = start(&net, &[Conduct::Honest; 5]).await;
        // This subscriber has no NEBLO, and only the author is its neighbour.
        let machine = net.add_machine();
        let mut subscriber = machine.create_swarm(create_gossipsub());
        subscriber.dial(members[4].machine.address()).unwrap();
        let receiving = tokio::spawn(subscribe(subscriber));
        net.advance(Duration::from_secs(5)).await;
        members[4].author.publish("hello").await.unwrap();
        assert_eq!(receiving.await.unwrap(), (b"hello".to_vec(), members[4].machine.peer_id()));
    });
}

#[test]
fn the_author_tries_other_exits_if_some_drop_her_message_or_die() {
    use Conduct::{Dropping, Honest};
    run_seeds(1..3, async |net| {
        let mut members = start(&net, &[Dropping, Honest, Dropping, Honest, Dropping, Honest, Honest, Honest]).await;
        let author = members[7].author.clone();
        let publishing = join_all((0..8).map(|number| author.publish(format!("message {number}"))));
        let dying = async {
            // They have taken messages by then, and hold them.
            net.advance(Duration::from_millis(500)).await;
            for member in [&members[3], &members[5]] {
                net.isolate(&member.machine);
                member.task.abort();
            }
        };
        let (results, ()) = tokio::join!(publishing, dying);
        assert!(results.into_iter().map(|result| result.unwrap().exits).max() > Some(1));
        assert_eq!(members[7].count_messages(), (8, 0));
    });
}

#[test]
fn without_a_working_exit_the_call_fails_and_nothing_is_published() {
    for (conduct, failure) in [(Conduct::Dropping, Failure::NotPublished), (Conduct::Closed, Failure::NotFound)] {
        run(async |net| {
            let mut members = start(&net, &[conduct, conduct, conduct, conduct, Conduct::Honest]).await;
            assert_eq!(members[4].author.publish("hello").await.unwrap_err(), failure);
            assert!(members.iter_mut().all(|member| member.count_messages() == (0, 0)));
        });
    }
}

#[test]
fn an_exit_publishes_nothing_invalid_and_keeps_its_rate() {
    use Conduct::{Closed, Honest};
    run(async |net| {
        let mut members = start(&net, &[Closed, Honest, Closed, Closed, Closed]).await;
        let author = members[4].author.clone();
        assert_eq!(author.publish("two\nlines").await.unwrap_err(), Failure::NotPublished);
        assert!(matches!(author.publish(vec![b'a'; 70_000]).await, Err(Failure::Invalid(_))));
        assert_eq!(members[1].count_messages(), (0, 0));
        let flooding = join_all((0..30).map(|number| author.publish(format!("message {number}"))));
        assert!(tokio::time::timeout(Duration::from_secs(10), flooding).await.is_err());
        // The burst of 8, and one in each second.
        assert!((8..=18).contains(&members[1].count_messages().1));
    });
}
