//! Tests services, questions and answers in the way that most programs use them.

use futures::future::join_all;
use futures::{AsyncReadExt, AsyncWriteExt};
use neblo_behaviour::AnonymousStream;
use neblo_protocol::interface::Announcement;

use super::search::find;
use super::*;

/// Reads everything, and answers with `name` and the same text.
async fn echo(mut stream: AnonymousStream, name: &str) -> std::io::Result<()> {
    let mut heard = String::new();
    stream.read_to_string(&mut heard).await?;
    stream.write_all(format!("{name}: {heard}").as_bytes()).await?;
    stream.close().await
}

async fn say(mut stream: AnonymousStream, text: &str) -> String {
    let said = async {
        stream.write_all(text.as_bytes()).await?;
        stream.close().await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.map(|_| answer)
    };
    said.await.unwrap()
}

#[test]
fn each_service_gets_its_own_streams_and_a_link_leads_to_one_alone() {
    run(async |net| {
        let hosts = network(&net, 10, Config::default().with_subgroup_size(5)).await;
        let (first, second, asker) = (hosts[3].handle(), hosts[5].handle(), hosts[8].handle());
        let mut incoming = first.incoming();
        let name = "alpha".to_owned();
        let alpha = first.serve("alpha", async move |stream| echo(stream, &name).await).await.unwrap();
        let beta = first.serve("beta", async |stream| echo(stream, "beta").await).await.unwrap();
        let other = second.serve("alpha", async |stream| echo(stream, "impostor").await).await.unwrap();
        assert_ne!(alpha.link(), other.link());
        let (link, beta_link) = (alpha.link().to_owned(), beta.link().to_owned());
        assert!(matches!(first.serve("alpha", async |_| ()).await, Err(Failure::Invalid(_))));
        let (alpha, _beta, _other) = (tokio::spawn(alpha), tokio::spawn(beta), tokio::spawn(other));

        for _ in 0..4 {
            assert_eq!(say(asker.open(&link).await.unwrap(), "hello").await, "alpha: hello");
        }
        assert_eq!(say(asker.open("beta").await.unwrap(), "hello").await, "beta: hello");
        assert_eq!(say(asker.open(&beta_link).await.unwrap(), "hello").await, "beta: hello");
        assert!(say(asker.open("alpha").await.unwrap(), "hello").await.ends_with(": hello"));
        assert!(matches!(asker.open(&link[..30]).await, Err(Failure::Invalid(_))));
        assert_eq!(asker.open("gamma").await.err(), Some(Failure::NotFound));

        // `incoming` still gets the streams that no service takes.
        let announcement = Announcement { secret: [9; 32], payload: b"gamma".to_vec(), expiry_day: 40_000 };
        let publication = first.announce(announcement.clone(), false).await.unwrap();
        assert_eq!(publication, announcement.id());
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

        // Dropping the service withdraws it, and nobody else can answer for its link.
        alpha.abort();
        assert!(alpha.await.is_err());
        eventually(&net, async || asker.open(&link).await.is_err()).await;
        assert_eq!(say(asker.open("alpha").await.unwrap(), "hello").await, "impostor: hello");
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
            host.handle().announce(announcement, false).await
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
        let announcement = Announcement { secret: [9; 32], payload: b"alpha".to_vec(), expiry_day: 40_000 };
        for allow_weak in [false, true] {
            let announced = soon(&hosts[0]).announce(announcement.clone(), allow_weak).await;
            assert_eq!(announced, Err(Failure::NotSubscribed));
        }
        assert_eq!(soon(&hosts[0]).open("alpha").await.err(), Some(Failure::NotSubscribed));
        hosts[0].handle().subscribe(vec![]).await.unwrap();
        eventually(&net, async || hosts[0].handle().status().await.unwrap().members == 1).await;
        assert_eq!(soon(&hosts[0]).serve("alpha", async |_| ()).await.err(), Some(Failure::TooWeak { members: 1 }));
        let weak = soon(&hosts[0]).with_weak_anonymity(true);
        assert_eq!(weak.serve("alpha", async |_| ()).await.err(), Some(Failure::TooFew { members: 1 }));
        hosts[1].handle().subscribe(vec![hosts[0].address()]).await.unwrap();
        for host in &hosts {
            eventually(&net, async || host.handle().status().await.unwrap().members == 2).await;
            assert_eq!(soon(host).ready().await, Err(Failure::TooWeak { members: 2 }));
            // With nobody between the two, each relays for itself.
            let weak = host.handle().clone().with_weak_anonymity(true);
            assert_eq!(weak.ready().await, Ok(()));
            weak.announce(announcement.clone(), true).await.unwrap();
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
        let _open = tokio::spawn(handle.serve("open", async |stream| echo(stream, "open").await).await.unwrap());
        let stream = hosts[8].handle().open("open").await.unwrap();
        // These are the caller's relays. The middle one may be the last too. A second path would add two or three.
        let relaying = count_relaying().await;
        assert!((2..=3).contains(&relaying), "{relaying}");
        assert_eq!(say(stream, "hello").await, "open: hello");
    });
}
