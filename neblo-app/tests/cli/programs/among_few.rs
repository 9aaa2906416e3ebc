//! Holds every command and public call, without options, to the threat model's rule "Below four people".
//!
//! Two people are online: a user with a node and a program, and a friend who watches. Each probe first succeeds with the user's consent,
//! and runs again without it. No relay leaves in between, so no broken path can pass for a pause.

mod inventory;

use std::collections::BTreeSet;
use std::fs;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result, bail, ensure};
use futures::future::{LocalBoxFuture, join_all};
use futures::{FutureExt, StreamExt};
use libp2p::core::transport::{DialOpts, ListenerId, PortUse, Transport};
use libp2p::{core::Endpoint, identity::Keypair};
use neblo_behaviour::internal::{Announcement, HandleExt, LookupEvent};
use neblo_behaviour::{Handle, State, net};
use serde_json::Value;
use tempfile::tempdir;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;

use self::Outcome::{Fails, GoesOn, Pauses, Waits, WaitsForCheck};
use super::*;
use crate::{
    harness::{Running, wait_until},
    tunnels::start_shell,
};

/// A probe that must not get through has this long to do so. A handover can wait 15 s for its slot.
const WATCHED_FOR: Duration = Duration::from_secs(18);

/// The node notices a changed file within this time.
const SOURCES_CHECKED_WITHIN: Duration = Duration::from_secs(60);

const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Gets the number of its round.
type Probe<'a> = Box<dyn Fn(usize) -> LocalBoxFuture<'a, Result<()>> + 'a>;

/// What a probe does below four people.
#[derive(Clone, Copy, PartialEq)]
enum Outcome {
    /// It fails, and gives the reason.
    Fails,
    /// It does not end, or fails with the reason.
    Waits,
    /// The same, also after the node has checked its files.
    WaitsForCheck,
    /// It does not get through. The other end learns no reason.
    Pauses,
    /// The threat model names it as an exception.
    GoesOn,
}

/// Pairs the names of commands and calls with their outcome and their probe.
macro_rules! probes {
    ($round:ident; $($names:literal $outcome:ident => $attempt:expr,)*) => {
        [$(($names, $outcome, Box::new(|$round: usize| async move {
            let _round = $round;
            let _result = $attempt;
            Ok(())
        }.boxed_local()) as Probe<'_>)),*]
    };
}

async fn run_command(node: &Node, args: &[&str]) -> Result<String> {
    let mut command = tokio::process::Command::from(neblo());
    let ran = finish(command.args(args).arg("--data-dir").arg(&node.data_dir).kill_on_drop(true).output().await?);
    ensure!(ran.code == Some(0), ran.stderr);
    Ok(ran.stdout.trim().to_owned())
}

async fn publish(node: &Node, name: &str, option: &str) -> Result<String> {
    let path = node.data_dir.with_file_name(name);
    fs::write(&path, name)?;
    run_command(node, &["publish", path.to_str().unwrap(), option]).await
}

async fn fetch(node: &Node, link: &str) -> Result<String> {
    run_command(node, &["get", link, "-o", tempdir()?.path().to_str().unwrap()]).await
}

/// Waits until the friend's catalogue is as expected.
async fn wait_for_listing(friend: &Node, name: &str, is_listed: bool) -> Result<()> {
    while run_command(friend, &["browse", "--json"]).await?.contains(name) != is_listed {
        tokio::time::sleep(LOOK_EVERY).await;
    }
    Ok(())
}

/// Deletes a file that waits for its batch, and waits until its keeper has dropped it. Fails with the reason if the status names one.
async fn delete_hidden(publisher: &Node, keeper: &Node, name: &str) -> Result<()> {
    let is_kept = async || Ok::<_, anyhow::Error>(run_command(keeper, &["keep", "--json"]).await?.contains(name));
    assert!(is_kept().await?);
    fs::remove_file(publisher.data_dir.with_file_name(name))?;
    while is_kept().await? {
        let status = run_command(publisher, &["status"]).await?;
        ensure!(!status.lines().any(|line| line.contains(name) && line.contains("fewer than 4")), status);
        tokio::time::sleep(LOOK_EVERY).await;
    }
    Ok(())
}

async fn set_consent(node: &Node, agrees: bool) -> Result<()> {
    Ok(neblo_app::api::Client::new(&node.data_dir).post("/v1/allow-weak", &agrees).await?)
}

async fn ping(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> Result<()> {
    stream.write_u8(7).await?;
    ensure!(stream.read_u8().await? == 7);
    Ok(())
}

async fn ping_port((_, started): &(Running, Value)) -> Result<()> {
    ping(TcpStream::connect(started["at"].as_str().unwrap()).await?).await
}

async fn open_through((_, started): &(Running, Value)) -> Result<TcpStream> {
    let mut socket = TcpStream::connect(started["proxy"].as_str().unwrap().trim_start_matches("socks5h://")).await?;
    let host = started["hosts"][0].as_str().unwrap();
    socket.write_all(&[5, 1, 0]).await?;
    socket.read_u16().await?;
    socket.write_all(&[&[5, 1, 0, 3, host.len().try_into()?], host.as_bytes(), &[0, 80]].concat()).await?;
    let mut reply = [0; 10];
    socket.read_exact(&mut reply).await?;
    ensure!(reply[1] == 0, "the proxy refuses");
    Ok(socket)
}

async fn serve_echo(handle: &Handle, name: &str) -> Result<String> {
    let mut listener = handle.listen(name).await?;
    let address = listener.address().to_string();
    tokio::spawn(async move {
        while let Ok(stream) = listener.accept_stream().await {
            tokio::spawn(echo(stream));
        }
    });
    Ok(address)
}

/// Starts the friend's service. Returns its port, and the number of its callers.
async fn start_counting_echo() -> Result<(String, Arc<AtomicUsize>)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let port = listener.local_addr()?.port().to_string();
    let callers = Arc::<AtomicUsize>::default();
    let counted = callers.clone();
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            counted.fetch_add(1, Ordering::Relaxed);
            tokio::spawn(echo(socket));
        }
    });
    Ok((port, callers))
}

fn create_transport(handle: &Handle) -> Result<net::Transport> {
    net::Transport::new(handle, &Keypair::generate_ed25519()).map_err(anyhow::Error::from_boxed)
}

/// Lets a transport listen until the test ends, and returns its address.
async fn listen_on_transport(handle: &Handle) -> Result<net::Address> {
    let mut transport = create_transport(handle)?.boxed();
    transport.listen_on(ListenerId::next(), "/unix/probe.neblo".parse()?)?;
    let address = transport.select_next_some().await.into_new_address().context("the transport does not listen")?;
    tokio::spawn(transport.for_each_concurrent(None, async |event| {
        if let Some((upgrade, _)) = event.into_incoming() {
            let _connection = upgrade.await;
            std::future::pending().await
        }
    }));
    Ok(net::Address::try_from(&address)?)
}

fn create_announcement(number: usize) -> Announcement {
    Announcement { secret: [number as u8; 32], payload: b"probe".to_vec(), expiry_day: u32::MAX }
}

async fn check_probe(names: &str, outcome: Outcome, probe: &Probe<'_>) {
    let watched_for = if outcome == WaitsForCheck { SOURCES_CHECKED_WITHIN + WATCHED_FOR } else { WATCHED_FOR };
    let failure = match outcome {
        GoesOn => return probe(1).await.unwrap_or_else(|error| panic!("{names}: {error}")),
        Fails => probe(1).await.expect_err(names).to_string(),
        Waits | WaitsForCheck | Pauses => match timeout(watched_for, probe(1)).await {
            Ok(result) => result.expect_err(names).to_string(),
            Err(_) => return,
        },
    };
    let has_reason = failure.contains("fewer than 4") || failure.contains("of the 4 people needed");
    assert!(has_reason || outcome == Pauses, "{names}: {failure}");
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn no_command_or_call_without_options_shows_the_friend_anything_new() {
    run_test(async {
        let circle = Circle::start(2);
        let (friend, user) = (&circle.nodes[0], &circle.nodes[1]);
        let invited = user.run(&["invite", "--mine", "--json"]).expect(0).json();
        let host = circle.embed_with(invited[0]["code"].as_str().unwrap()).await;
        let handle = host.handle();
        handle.watch().await?.wait_for(|now| now.members.len() == 3).await?;
        for node in [friend, user] {
            wait_until(HANG_LIMIT, "all have met", || (node.status()["subgroup"]["members"] == 3).then_some(()));
            set_consent(node, true).await?;
        }
        handle.allow_weak_anonymity().await?;
        handle.ready().await?;
        let caller = &circle.open(0).await;
        let program = &circle.open(1).await;
        run_command(friend, &["keep", "10MB"]).await?;
        wait_until(HANG_LIMIT, "the keeper is known", || (user.status()["keepers_here"] == 1).then_some(()));

        let (friends_port, callers) = start_counting_echo().await?;
        let exposed = friend.run(&["expose", &friends_port, "--json"]).expect(0).json().remove(0);
        let link = exposed["link"].as_str().unwrap();
        let address: &net::Address = &exposed["address"].as_str().unwrap().parse()?;
        let named = caller.listen("named").await?;
        named.ready().await?;
        let mut files = Vec::new();
        for (number, node) in [friend, friend, user, user, user, user].into_iter().enumerate() {
            files.push(publish(node, &format!("file{number}"), "--no-copies").await?);
        }
        let files = &files;
        let locate = |name: String| user.data_dir.with_file_name(name);
        let mut hidden = Vec::new();
        let mut folders = Vec::new();
        for round in 0..2 {
            // The consent of a command must end with the node's.
            publish(user, &format!("edited{round}"), "--allow-weak").await?;
            run_command(user, &["publish", locate(format!("edited{round}")).to_str().unwrap(), "--wait-kept"]).await?;
            publish(user, &format!("deleted{round}"), "--wait-kept").await?;
            let folder = locate(format!("followed{round}"));
            fs::create_dir(&folder)?;
            fs::write(folder.join("first"), format!("first{round}"))?;
            run_command(user, &["publish", folder.to_str().unwrap(), "--follow", "--allow-weak"]).await?;
            for name in ["now", "batch", "gone"] {
                hidden.push(publish(user, &format!("hidden-{name}{round}"), "--later").await?);
            }
            let folder = locate(format!("friends{round}"));
            fs::create_dir(&folder)?;
            fs::write(folder.join("inside"), format!("inside{round}"))?;
            folders.push(run_command(friend, &["publish", folder.to_str().unwrap(), "--unlisted"]).await?);
        }
        let (hidden, folders) = (&hidden, &folders);
        assert_ne!(user.status()["saved_consents"], 0);

        let token = run_command(user, &["grant", "probe", "--dial", link]).await?;
        let with_token = &neblo_client::Node::open_with_token(&token).await?.dial(link).await?;
        let without_token = &program.dial(link).await?;
        let dialled = &handle.dial(address).await?;
        let start = |args: &[&str]| Running::start(neblo().args(args).stderr(Stdio::null()), user);
        let port = &start(&["connect", link]);
        let proxy = &start(&["proxy", link]);

        let service = &serve_echo(handle, "plain").await?;
        // A listener with a connection keeps its row, so the two pause in different ways.
        let busy_service = &serve_echo(handle, "busy").await?;
        let transport = &listen_on_transport(handle).await?;
        let exposed_port = &run_command(user, &["expose", &start_shell()]).await?;
        let listener = program.listen("program").await?;
        listener.ready().await?;
        let program_service = listener.address();
        let offer = &handle.offer_row(create_announcement(9));
        tokio::spawn(handle.answer(2000, async |question| Some(question)).await?);
        let publication = &handle.offer("tests", "single").await?;
        let withdrawn =
            &Mutex::new(vec![handle.offer("tests", "first").await?, handle.offer("tests", "second").await?]);

        let accepted = &caller.dial(busy_service).await?;
        let token_stream = &Mutex::new(with_token.open_stream().await?);
        let dialled_stream = &Mutex::new(dialled.open_stream().await?);
        let proxy_stream = &Mutex::new(open_through(proxy).await?);
        let board = &handle.topic("board")?;
        let receipts = &futures::future::try_join_all(["a", "b", "c", "d"].map(|text| board.post(text))).await?;
        let programs_board = &program.topic("board");
        let posts = ["e", "f", "g", "h"].map(|text| programs_board.post(text));
        let programs_receipts = &futures::future::try_join_all(posts).await?;
        let hit = &wait_until(HANG_LIMIT, "the listener is listed", || {
            handle.follow_rows().list().into_iter().find(|hit| *hit.payload == *b"named")
        });
        let find = || handle.find(b"named".to_vec(), 1, |_| true);

        let probes = probes! { round;
            "neblo publish" Fails => publish(user, &format!("now{round}"), "--json").await?,
            "neblo publish" Fails => publish(user, &format!("later{round}"), "--later").await?,
            "neblo publish" Pauses => fetch(friend, &files[2 + round]).await?,
            "neblo publish" WaitsForCheck => {
                fs::write(locate(format!("edited{round}")), "another text")?;
                wait_for_listing(friend, &format!("edited{round}"), false).await?;
            },
            "neblo publish" WaitsForCheck => {
                fs::write(locate(format!("followed{round}/added{round}")), "another text")?;
                wait_for_listing(friend, &format!("added{round}"), true).await?;
            },
            "neblo get" Fails => fetch(user, &files[round]).await?,
            "neblo list" Fails => run_command(user, &["list", &folders[round]]).await?,
            "neblo search" GoesOn => run_command(user, &["search", "file0"]).await?,
            "neblo browse" GoesOn => run_command(user, &["browse"]).await?,
            "neblo unpublish" GoesOn => {
                run_command(user, &["unpublish", &files[4 + round]]).await?;
                wait_for_listing(friend, &format!("file{}", 4 + round), false).await?;
            },
            "neblo unpublish" GoesOn => run_command(user, &["unpublish", &hidden[3 * round], "--now"]).await?,
            "neblo unpublish" Fails => run_command(user, &["unpublish", &hidden[3 * round + 1], "--later"]).await?,
            "neblo unpublish" WaitsForCheck => delete_hidden(user, friend, &format!("hidden-gone{round}")).await?,
            "neblo unpublish" GoesOn => {
                fs::remove_file(locate(format!("deleted{round}")))?;
                wait_for_listing(friend, &format!("deleted{round}"), false).await?;
            },
            "neblo expose" Fails => run_command(user, &["expose", &start_shell()]).await?,
            "neblo expose" Pauses => caller.dial(exposed_port).await?,
            "neblo connect" Fails => run_command(user, &["connect", link, "-"]).await?,
            "neblo connect" Pauses => ping_port(port).await?,
            "neblo proxy" Pauses => ping(open_through(proxy).await?).await?,
            "neblo proxy" Pauses => ping(&mut *proxy_stream.lock().await).await?,
            "neblo grant" Fails => ping(with_token.open_stream().await?).await?,
            "neblo grant" GoesOn => ping(&mut *token_stream.lock().await).await?,

            "client Node::dial" Waits => program.dial(link).await?,
            "client Connection::open_stream" Fails => ping(without_token.open_stream().await?).await?,
            "client Node::listen" Pauses => caller.dial(program_service).await?,
            "client Listener::ready" Waits => program.listen(&format!("program{round}")).await?.ready().await?,
            "client Topic::post" Waits => programs_board.post("now").await?,
            "client Topic::post_later" Waits => programs_board.post_later("later").await?,
            "client Topic::withdraw" Waits => programs_board.withdraw(&programs_receipts[round].withdrawal_token).await?,
            "client Topic::withdraw_later" Waits => programs_board.withdraw_later(&programs_receipts[2 + round].withdrawal_token).await?,

            "behaviour Handle::ready" Waits => handle.ready().await?,
            "behaviour Handle::dial" Waits => handle.dial(address).await?,
            "behaviour Connection::open_stream" Waits => ping(dialled.open_stream().await?).await?,
            "behaviour Connection::open_stream" GoesOn => ping(&mut *dialled_stream.lock().await).await?,
            "behaviour Handle::listen" Waits => handle.listen(&format!("listen{round}")).await?,
            "behaviour Handle::listen" Pauses => caller.dial(service).await?,
            "behaviour Handle::listen" Pauses => caller.dial(busy_service).await?,
            "behaviour Handle::listen" GoesOn => ping(accepted.open_stream().await?).await?,
            "behaviour Listener::ready" Waits => {
                handle.listen_with(&format!("early{round}"), net::ListenOptions::at_once()).await?.ready().await?
            },
            "behaviour Transport::new" Pauses => caller.dial(&transport.to_string()).await?,
            "behaviour Transport::new" Waits => {
                let options = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };
                create_transport(handle)?.dial(transport.to_multiaddr(), options)?.await?
            },
            "behaviour Handle::offer" Waits => handle.offer("tests", &format!("serve{round}")).await?,
            "behaviour Handle::offer" Pauses => caller.dial(&publication.address().to_string()).await?,
            "behaviour Handle::search" GoesOn => handle.search("tests", "single").await?,
            "behaviour Listener::withdraw" Waits => {
                let listener = withdrawn.lock().await.pop().context("no listener")?;
                listener.withdraw().await?
            },
            "behaviour Topic::post" Waits => board.post("now").await?,
            "behaviour Topic::post_later" Waits => board.post_later("later").await?,
            "behaviour Topic::withdraw" Waits => board.withdraw(receipts[round].token()).await?,
            "behaviour Topic::withdraw_later" Waits => board.withdraw_later(receipts[2 + round].token()).await?,
            "internal Handle::offer_row" Waits => handle.offer_row(create_announcement(round)).wait_until_held(HANG_LIMIT).await?,
            "internal Offer::wait_until_held" Fails => offer.wait_until_held(Duration::ZERO).await?,
            "internal Handle::connect" Fails => handle.connect(hit, false).await?,
            "internal Handle::connect_early" Fails => handle.connect_early(hit, false, b"early").await?,
            "internal Finder::connect" Fails => find().with_hits(vec![hit.clone()]).connect(&[]).await.context("no hit")?.1?,
            "internal Handle::lookup" Fails => {
                if let Some(LookupEvent::Failed(failure)) = handle.lookup(b"named".to_vec(), 1, WATCHED_FOR, false).next().await { bail!(failure); }
            },
            "behaviour Handle::send" Waits => handle.send(1, 2000, "anybody".into(), Vec::new()).await?,
            "behaviour Handle::ask" Waits => handle.ask(handle.address().await?.context("no address")?, 2000, "?").await?,
            "behaviour Handle::without_anonymity" GoesOn => handle.clone().without_anonymity().send(1, 2000, "anybody".into(), Vec::new()).await?,
            "behaviour Handle::without_anonymity" GoesOn => handle.clone().without_anonymity().listen(&format!("open{round}")).await?,
        };
        let probed: BTreeSet<_> = probes.iter().map(|(names, ..)| (*names).to_owned()).collect();
        assert_eq!(probed, inventory::list_probed());
        let with_consent = probes.iter().map(async |(names, _, probe)| {
            probe(0).await.unwrap_or_else(|error| panic!("{names}, with consent: {error}"));
        });
        join_all(with_consent).await;

        set_consent(user, false).await?;
        assert_eq!(user.status()["saved_consents"], 0);
        handle.refuse_weak_anonymity().await?;
        assert!(handle.states().any(async |state| matches!(state, State::TooFewPeople { people: 2, .. })).await);
        wait_until(HANG_LIMIT, "the status names the pause", || {
            user.run(&["status"]).stdout.contains("it pauses until 4 are online").then_some(())
        });
        let callers_before = callers.load(Ordering::Relaxed);
        let list_rows = || BTreeSet::from_iter(handle.follow_rows().list().into_iter().map(|hit| hit.key));
        let rows_before = list_rows();
        join_all(probes.iter().map(|(names, outcome, probe)| check_probe(names, *outcome, probe))).await;

        assert_eq!(callers.load(Ordering::Relaxed), callers_before, "the friend's service has had a new caller");
        let new_rows = handle.follow_rows().list().into_iter().filter(|hit| !rows_before.contains(&hit.key));
        for payload in new_rows.map(|hit| String::from_utf8_lossy(&hit.payload).into_owned()) {
            let names = ["now1", "later1", "added1", "listen1", "early1", "program1", "serve1", "probe"];
            assert!(!names.iter().any(|name| payload.contains(name)), "the catalogue shows {payload}");
        }
        Ok(())
    });
}
