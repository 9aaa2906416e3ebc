//! Tests services, questions and answers in the way that most programs use them.

use futures::future::join_all;
use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use neblo_behaviour::net::{Address, ListenOptions, Listener};
use tokio::task::JoinHandle;

use super::search::find;
use super::*;

/// Reads everything, and answers with `name` and the same text.
async fn echo(mut stream: impl AsyncRead + AsyncWrite + Unpin, name: &str) -> std::io::Result<()> {
    let mut heard = String::new();
    stream.read_to_string(&mut heard).await?;
    stream.write_all(format!("{name}: {heard}").as_bytes()).await?;
    stream.close().await
}

async fn say(mut stream: impl AsyncRead + AsyncWrite + Unpin, text: &str) -> String {
    let said = async {
        stream.write_all(text.as_bytes()).await?;
        stream.close().await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.map(|_| answer)
    };
    said.await.unwrap()
}

/// Lets a listener echo with this name, until the task is aborted.
fn start_echo(mut listener: Listener, name: &'static str) -> (Address, JoinHandle<()>) {
    let address = listener.address().clone();
    let task = tokio::spawn(async move {
        while let Ok(stream) = listener.accept_stream().await {
            tokio::spawn(echo(stream, name));
        }
    });
    (address, task)
}

async fn call(caller: &Handle, address: &Address) -> String {
    say(caller.dial(address).await.unwrap().open_stream().await.unwrap(), "hello").await
}

#[test]
fn each_service_gets_its_own_streams_and_a_link_leads_to_one_alone() {
    run(async |net| {
        let hosts = network(&net, 10, Config::default().with_subgroup_size(5)).await;
        let (first, second, asker) = (hosts[3].handle(), hosts[5].handle(), hosts[8].handle());
        let mut incoming = first.incoming();
        let (alpha, running) = start_echo(first.listen("alpha").await.unwrap(), "alpha");
        let (beta, _) = start_echo(first.listen("beta").await.unwrap(), "beta");
        let (other, _) = start_echo(second.listen("alpha").await.unwrap(), "impostor");
        assert_ne!(alpha, other);
        assert!(matches!(first.listen("alpha").await, Err(Failure::Invalid(_))));

        for _ in 0..4 {
            assert_eq!(call(asker, &alpha).await, "alpha: hello");
        }
        assert_eq!(call(asker, &beta).await, "beta: hello");

        // `incoming` still gets the streams that no service takes.
        let announcement = Announcement { secret: [9; 32], payload: b"gamma".to_vec(), expiry_day: 40_000 };
        let offer = announce(first, announcement.clone(), false).await.unwrap();
        assert_eq!(offer.id(), announcement.id());
        let mut hits = Vec::new();
        eventually(&net, async || {
            hits = find(asker, b"gamma").await;
            !hits.is_empty()
        })
        .await;
        assert!(hits[0].payload == b"gamma" && hits[0].payload == "gamma" && hits[0].key == announcement.key());
        let serving = async { echo(incoming.next().await.unwrap().accept().await.unwrap(), "gamma").await.unwrap() };
        let asking = async { say(asker.connect(&hits[0], false).await.unwrap(), "hello").await };
        assert_eq!(futures::future::join(serving, asking).await.1, "gamma: hello");

        // Nobody else can answer for a listener that has ended.
        running.abort();
        assert!(running.await.is_err());
        assert_eq!(asker.dial(&alpha).await.unwrap_err(), Failure::NotFound);
        assert_eq!(call(asker, &other).await, "impostor: hello");
    });
}

#[test]
fn publishing_works_as_soon_as_a_node_is_ready() {
    run(async |net| {
        net.configure(|config| config.with_join_cost(JOIN_COST));
        let first = net.start_unjoined_node().await;
        first.handle().subscribe(vec![]).await.unwrap();
        let others = join_all((0..5).map(|_| net.start_unjoined_node())).await;
        join_all(others.iter().map(async |host| host.handle().subscribe(vec![first.address()]).await.unwrap())).await;
        let served = others.iter().enumerate().map(async |(at, host)| {
            host.handle().ready().await?;
            let payload = format!("service {at}").into_bytes();
            let announcement = Announcement { secret: [at as u8 + 1; 32], payload, expiry_day: 40_000 };
            announce(host.handle(), announcement, false).await
        });
        // One of them may lead the only subgroup. It hides there like all others.
        let served = join_all(served).await;
        assert!(served.iter().all(Result::is_ok), "{served:?}");
    });
}

#[test]
fn plain_questions_get_plain_answers() {
    run(async |net| {
        net.configure(|config| config.with_subgroups(false));
        let hosts = join_all((0..4).map(|_| net.start_unjoined_node())).await;
        let asker = hosts[0].handle();
        assert_eq!(asker.ask("oracle", 2_000, "will it rain?").await, Err(Failure::NotSubscribed));
        let reply = String::from("take an umbrella");
        for host in &hosts {
            let reply = reply.clone();
            let answer = async move |question: Vec<u8>| (question == b"will it rain?").then(|| reply.clone());
            tokio::spawn(host.handle().answer(2_000, answer).await.unwrap());
            host.handle()
                .subscribe(if host.address() == hosts[0].address() { vec![] } else { vec![hosts[0].address()] })
                .await
                .unwrap();
        }
        for name in ["oracle", "delphi", "dodona"] {
            assert_eq!(asker.ask(name, 2_000, "will it rain?").await.unwrap(), reply.as_bytes());
        }
        assert_eq!(asker.ask("oracle", 2_000, *b"why?").await, Err(Failure::Refused));
        assert_eq!(asker.ask("oracle", 2_001, "anybody?").await, Err(Failure::NoReceiver));
        assert!(matches!(asker.answer(80, async |question| Some(question)).await, Err(Failure::Invalid(_))));
    });
}

#[test]
fn each_call_has_a_deadline_and_says_what_is_missing() {
    run(async |net| {
        let hosts = join_all((0..2).map(|_| net.start_unjoined_node())).await;
        let deadline = Duration::from_millis(300);
        let soon = |host: &Node| host.handle().clone().with_deadline(deadline);
        for allow_weak in [false, true] {
            let offered = soon(&hosts[0]).with_weak_anonymity(allow_weak).offer("alpha", "a file").await;
            assert_eq!(offered.err(), Some(Failure::NotSubscribed));
        }
        let early = hosts[0].handle().listen_with("early", ListenOptions::at_once()).await.unwrap();
        assert_eq!(soon(&hosts[1]).dial(early.address()).await.err(), Some(Failure::NotSubscribed));
        assert_eq!(soon(&hosts[0]).search("alpha", "").await, Err(Failure::NotSubscribed));
        hosts[0].handle().subscribe(vec![]).await.unwrap();
        eventually(&net, async || hosts[0].handle().status().await.unwrap().members == 1).await;
        assert_eq!(soon(&hosts[0]).listen("alpha").await.err(), Some(Failure::TooWeak { members: 1 }));
        let weak = soon(&hosts[0]).with_weak_anonymity(true);
        assert_eq!(weak.listen("alpha").await.err(), Some(Failure::TooFew { members: 1 }));
        assert_eq!(soon(&hosts[0]).search("alpha", "").await, Err(Failure::TooFew { members: 1 }));
        hosts[1].handle().subscribe(vec![hosts[0].address()]).await.unwrap();
        for host in &hosts {
            eventually(&net, async || host.handle().status().await.unwrap().members == 2).await;
            assert_eq!(soon(host).ready().await, Err(Failure::TooWeak { members: 2 }));
            // With nobody between the two, each relays for itself.
            let weak = host.handle().clone().with_weak_anonymity(true);
            assert_eq!(weak.ready().await, Ok(()));
            weak.offer("alpha", "a file").await.unwrap();
        }
        // A program that forgets to poll the swarm gets a clear failure.
        let machine = net.add_machine();
        let swarm = machine.create_swarm(machine.create_behaviour());
        let handle = swarm.behaviour().handle().with_deadline(deadline);
        assert_eq!(handle.ready().await, Err(Failure::NotPolled));
        drop(swarm);
        assert_eq!(handle.ready().await, Err(Failure::Closed));
    });
}

#[test]
fn a_service_that_does_not_hide_needs_no_relays_of_its_own() {
    run(async |net| {
        let hosts = network(&net, 10, Config::default()).await;
        for host in &hosts {
            eventually(&net, async || host.handle().status().await.unwrap().members == hosts.len()).await;
        }
        let count_relaying = async || {
            let statuses = join_all(hosts.iter().map(|host| host.handle().status())).await;
            statuses.into_iter().map(|status| status.unwrap().relayed_streams).sum::<usize>()
        };
        let handle = hosts[3].handle().clone().without_anonymity();
        let (address, _) = start_echo(handle.listen("open").await.unwrap(), "open");
        let stream = hosts[8].handle().dial(&address).await.unwrap().open_stream().await.unwrap();
        // These are the caller's relays. The middle one may be the last too. A second path would add two or three.
        let relaying = count_relaying().await;
        assert!((2..=3).contains(&relaying), "{relaying}");
        assert_eq!(say(stream, "hello").await, "open: hello");
    });
}
