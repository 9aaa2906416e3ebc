//! Holds calls and commands to the threat model's table "Below four people".
//!
//! Three people are online. Each probe first succeeds with their consent, and runs again without it. No relay leaves in between, so no
//! broken path can pass for a pause.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Result, bail, ensure};
use futures::future::{LocalBoxFuture, join_all};
use futures::{FutureExt, StreamExt};
use neblo_behaviour::net::{self, ListenOptions, Pause};
use neblo_behaviour::swarm::{Announcement, LookupEvent};
use neblo_behaviour::{Handle, State};
use serde_json::Value;
use tempfile::tempdir;
use tokio::net::TcpStream;
use tokio::sync::Mutex;

use super::*;
use crate::{
    harness::{Running, wait_until},
    tunnels::start_shell,
};

/// A probe that must not get through has this long to do so. A handover can wait 15 s for its slot.
const WATCHED_FOR: Duration = Duration::from_secs(18);

/// The rows about changed files, which the node notices within this time.
const SOURCE_ROWS: [&str; 2] = ["the revocation of what waits for its batch", "an edit, a new version or a renewal"];
const SOURCES_CHECKED_WITHIN: Duration = Duration::from_secs(60);

const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Gets the number of its round.
type Probe<'a> = Box<dyn Fn(usize) -> LocalBoxFuture<'a, Result<()>> + 'a>;

/// Pairs the first cells of the table with their probes.
macro_rules! probes {
    ($round:ident; $($row:literal => $attempt:expr,)*) => {
        [$(($row, Box::new(|$round: usize| async move {
            let _round = $round;
            let _result = $attempt;
            Ok(())
        }.boxed_local()) as Probe<'_>)),*]
    };
}

fn read_section() -> String {
    let page = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/threat-model.md")).unwrap();
    page.split("\n## ").find(|section| section.starts_with("Below four people")).unwrap().to_owned()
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

async fn serve_echo(handle: &Handle, name: &str, options: ListenOptions) -> Result<String> {
    let mut listener = handle.listen_with(name, options).await?;
    listener.ready().await?;
    let address = listener.address().to_string();
    tokio::spawn(async move {
        while let Ok(stream) = listener.accept_stream().await {
            tokio::spawn(echo(stream));
        }
    });
    Ok(address)
}

fn create_announcement(number: usize) -> Announcement {
    Announcement { secret: [number as u8; 32], payload: b"probe".to_vec(), expiry_day: u32::MAX }
}

async fn check_probe(row: &str, outcome: &str, probe: &Probe<'_>) {
    if outcome == "goes on" {
        return probe(1).await.unwrap_or_else(|error| panic!("{row}: {error}"));
    }
    let watched_for = if SOURCE_ROWS.contains(&row) { SOURCES_CHECKED_WITHIN + WATCHED_FOR } else { WATCHED_FOR };
    let failure = match outcome {
        "fails" => probe(1).await.expect_err(row).to_string(),
        "waits" | "pauses" => match timeout(watched_for, probe(1)).await {
            Ok(result) => result.expect_err(row).to_string(),
            Err(_) => return,
        },
        other => panic!("{row}: {other} is no outcome"),
    };
    let has_reason = failure.contains("fewer than 4") || failure.contains("at least 4");
    assert!(has_reason || outcome == "pauses", "{row}: {failure}");
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn each_call_and_command_does_what_the_table_says() {
    let section = read_section();
    for command in neblo_app::internal::command().get_subcommands().map(|command| command.get_name()) {
        assert!(section.contains(&format!("`neblo {command}")), "the section lacks {command}");
    }
    let rows = section.lines().filter_map(|line| line.strip_prefix("| ")).skip(1).map(|line| line.split(" |"));
    let table: BTreeMap<_, _> = rows.map(|mut cells| (cells.next().unwrap(), cells.next().unwrap().trim())).collect();

    run_test(async {
        let circle = Circle::start(2);
        let host = circle.embed().await;
        let (friend, user, handle) = (&circle.nodes[0], &circle.nodes[1], host.handle());
        set_consent(friend, true).await?;
        set_consent(user, true).await?;
        handle.allow_weak_anonymity().await?;
        handle.ready().await?;
        let caller = &circle.open(0).await;
        let program = &circle.open(1).await;
        run_command(friend, &["keep", "10MB"]).await?;
        wait_until(HANG_LIMIT, "the keeper is known", || (user.status()["keepers_here"] == 1).then_some(()));

        let exposed = friend.run(&["expose", &start_shell(), "--json"]).expect(0).json().remove(0);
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
        }
        let hidden = &hidden;
        assert_ne!(user.status()["saved_consents"], 0);

        let token = run_command(user, &["grant", "probe", "--dial", link]).await?;
        let with_token = &neblo_client::Node::open_with_token(&token).await?.dial(link).await?;
        let without_token = &program.dial(link).await?;
        let plain = &handle.dial(address).await?;
        let pausing = &handle.clone().with_dial_pause(Pause::NewCallers).dial(address).await?;
        let cutting = handle.clone().with_dial_pause(Pause::AllTraffic).dial(address).await?;
        let start = |args: &[&str]| Running::start(neblo().args(args).stderr(Stdio::null()), user);
        let port = &start(&["connect", link]);
        let pausing_port = &start(&["connect", link, "--pause"]);
        let proxy = &start(&["proxy", link]);

        let plain_service = &serve_echo(handle, "plain", ListenOptions::default()).await?;
        let waiting_service = &serve_echo(handle, "waiting", ListenOptions::waiting(Pause::NewCallers)).await?;
        let cutting_service = serve_echo(handle, "cutting", ListenOptions::waiting(Pause::AllTraffic)).await?;
        let exposed_port = &run_command(user, &["expose", &start_shell()]).await?;
        let waiting_port = &run_command(user, &["expose", &start_shell(), "--pause"]).await?;
        let listener = program.listen("program").await?;
        listener.ready().await?;
        let program_service = listener.address();

        let accepted = &caller.dial(waiting_service).await?;
        let accepted_and_cut = &caller.dial(&cutting_service).await?;
        let token_stream = &Mutex::new(with_token.open_stream().await?);
        let pausing_stream = &Mutex::new(pausing.open_stream().await?);
        let cutting_stream = &Mutex::new(cutting.open_stream().await?);
        let proxy_stream = &Mutex::new(open_through(proxy).await?);
        let board = &handle.topic("board")?;
        let receipts = &futures::future::try_join_all(["a", "b", "c", "d"].map(|text| board.post(text))).await?;
        let hit = &wait_until(HANG_LIMIT, "the listener is listed", || {
            handle.catalogue().list().into_iter().find(|hit| *hit.payload == *b"named")
        });

        let probes = probes! { round;
            "`neblo publish`" => publish(user, &format!("now{round}"), "--no-copies").await?,
            "`neblo publish`" => publish(user, &format!("later{round}"), "--later").await?,
            "`neblo get`, `neblo list LINK`" => fetch(user, &files[round]).await?,
            "`neblo search`, `neblo browse`" => run_command(user, &["search", "file0"]).await?,
            "`neblo search`, `neblo browse`" => run_command(user, &["browse"]).await?,
            "a file that you have published" => fetch(friend, &files[2 + round]).await?,
            "`neblo unpublish`" => run_command(user, &["unpublish", &files[4 + round]]).await?,
            "`neblo unpublish`" => run_command(user, &["unpublish", &hidden[3 * round], "--now"]).await?,
            "`neblo unpublish --later`" => run_command(user, &["unpublish", &hidden[3 * round + 1], "--later"]).await?,
            "the revocation of what waits for its batch" => delete_hidden(user, friend, &format!("hidden-gone{round}")).await?,
            "an edit, a new version or a renewal" => {
                fs::write(locate(format!("edited{round}")), "another text")?;
                wait_for_listing(friend, &format!("edited{round}"), false).await?;
            },
            "an edit, a new version or a renewal" => {
                fs::write(locate(format!("followed{round}/added{round}")), "another text")?;
                wait_for_listing(friend, &format!("added{round}"), true).await?;
            },
            "a deletion" => {
                fs::remove_file(locate(format!("deleted{round}")))?;
                wait_for_listing(friend, &format!("deleted{round}"), false).await?;
            },
            "starting `neblo expose` or `neblo connect`" => run_command(user, &["expose", &start_shell()]).await?,
            "starting `neblo expose` or `neblo connect`" => run_command(user, &["connect", link, "-"]).await?,
            "an exposed port, or a running `neblo connect`" => caller.dial(exposed_port).await?,
            "an exposed port, or a running `neblo connect`" => ping_port(port).await?,
            "their new connections, with `--pause`" => caller.dial(waiting_port).await?,
            "their new connections, with `--pause`" => ping_port(pausing_port).await?,
            "`neblo proxy`, `neblo visit`" => ping(open_through(proxy).await?).await?,
            "`neblo proxy`, `neblo visit`" => ping(&mut *proxy_stream.lock().await).await?,
            "`dial`, `dial_name`, `open`" => handle.dial(address).await?,
            "`dial`, `dial_name`, `open`" => program.dial(link).await?,
            "`dial`, `dial_name`, `open`" => handle.dial_name("named").await?,
            "`dial`, `dial_name`, `open`" => handle.open("named").await?,
            "a dialled connection" => ping(plain.open_stream().await?).await?,
            "a dialled connection" => ping(without_token.open_stream().await?).await?,
            "its new streams, with a token" => ping(with_token.open_stream().await?).await?,
            "its new streams, with `with_dial_pause`" => ping(pausing.open_stream().await?).await?,
            "`listen`, `serve`" => handle.listen(&format!("listen{round}")).await?,
            "`listen`, `serve`" => handle.serve(&format!("serve{round}"), async |_| ()).await?,
            "a plain listener that has started" => caller.dial(plain_service).await?,
            "a waiting listener" => caller.dial(waiting_service).await?,
            "a waiting listener" => caller.dial(program_service).await?,
            "all that is open, with the pause `NewCallers`" => ping(accepted.open_stream().await?).await?,
            "all that is open, with the pause `NewCallers`" => ping(&mut *pausing_stream.lock().await).await?,
            "all that is open, with the pause `NewCallers`" => ping(&mut *token_stream.lock().await).await?,
            "the same with `AllTraffic`" => ping(accepted_and_cut.open_stream().await?).await?,
            "the same with `AllTraffic`" => ping(&mut *cutting_stream.lock().await).await?,
            "`post`, `post_later`" => board.post("now").await?,
            "`post`, `post_later`" => program.topic("board").post("now").await?,
            "`post`, `post_later`" => board.post_later("later").await?,
            "a topic's `withdraw`, `withdraw_later`" => board.withdraw(receipts[round].token()).await?,
            "a topic's `withdraw`, `withdraw_later`" => board.withdraw_later(receipts[2 + round].token()).await?,
            "`offer`" => handle.offer(create_announcement(round)).wait_until_held(HANG_LIMIT).await?,
            "`announce`, `lookup`, `connect`" => handle.announce(create_announcement(2 + round), false).await?,
            "`announce`, `lookup`, `connect`" => handle.connect(hit, false).await?,
            "`announce`, `lookup`, `connect`" => {
                if let Some(LookupEvent::Failed(failure)) = handle.lookup(b"named".to_vec(), 1, WATCHED_FOR, false).next().await { bail!(failure); }
            },
            "messages on the ring" => handle.send(1, 2000, "anybody".into(), Vec::new()).await?,
            "calls `without_anonymity`" => handle.clone().without_anonymity().listen(&format!("open{round}")).await?,
        };
        assert!(table.keys().all(|row| probes.iter().any(|(probed, _)| probed == row)), "a row has no probe");
        join_all(
            probes.iter().map(async |(row, probe)| {
                probe(0).await.unwrap_or_else(|error| panic!("{row}, with consent: {error}"))
            }),
        )
        .await;

        set_consent(user, false).await?;
        assert_eq!(user.status()["saved_consents"], 0);
        handle.refuse_weak_anonymity().await?;
        assert!(handle.states().any(async |state| matches!(state, State::TooFewPeople { .. })).await);
        wait_until(HANG_LIMIT, "the status names the pause", || {
            (user.run(&["status"]).stdout.contains("it pauses until 4 are online") && cutting.is_resuming())
                .then_some(())
        });
        join_all(probes.iter().map(|(row, probe)| check_probe(row, table[row], probe))).await;
        Ok(())
    });
}
