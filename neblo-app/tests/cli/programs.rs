//! Tests programs that use a running node through `neblo-client`. The Python package's tests cover the tokens.

// Elsewhere, the proxy asks for a password.
#[cfg(target_os = "linux")]
mod among_few;
mod python;

use std::io::ErrorKind;
use std::process::Command;
use std::time::Duration;

use neblo_app::internal::ConnectLink;
use neblo_client::{Connection, ListenerEvent, Reason, StateKind, Stream, TopicEvent};
use neblo_host::{Folder, Host};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use crate::harness::{Connected, NestedDir, Node, bytes, finish, neblo};

const LISTEN: &str = "/ip4/127.0.0.1/tcp/0";
const HANG_LIMIT: Duration = Duration::from_secs(400);
/// The members whose nodes the programs use.
const ENDS: [usize; 2] = [1, 2];

struct Circle {
    nodes: Vec<Node>,
    dir: NestedDir,
}

impl Circle {
    /// With `NEBLO_BASELINE`, all members but the ends run that program.
    fn start(size: usize) -> Self {
        let mut circle = Self { nodes: Vec::new(), dir: NestedDir::create() };
        for number in 0..size {
            let data_dir = circle.dir.path().join(number.to_string());
            std::fs::create_dir(&data_dir).unwrap();
            std::fs::write(data_dir.join("neblo.toml"), format!("join_cost = 0\nlisten = [\"{LISTEN}\"]\n")).unwrap();
            let prepare = |args: &[&str]| {
                let baseline = std::env::var_os("NEBLO_BASELINE").filter(|_| !ENDS.contains(&number));
                let mut command = baseline.map_or_else(neblo, Command::new);
                command.args(args).arg("--data-dir").arg(&data_dir);
                command
            };
            let command = if number == 0 {
                for args in [&["new", "test", "--no-code"][..], &["stop"]] {
                    finish(prepare(args).output().unwrap()).expect(0);
                }
                prepare(&["up"])
            } else {
                prepare(&["join", &circle.invite()])
            };
            circle.nodes.push(Node::start_command(command, &data_dir, |mut command| command.spawn()));
        }
        circle
    }

    fn invite(&self) -> String {
        self.nodes[0].run(&["invite", "--json"]).expect(0).json()[0]["code"].as_str().unwrap().to_owned()
    }

    /// Returns a client of a node, once that is ready.
    async fn open(&self, number: usize) -> neblo_client::Node {
        let node = neblo_client::Node::open(&self.nodes[number].data_dir).await.unwrap();
        let mut states = node.states();
        while states.next().await.unwrap().kind != StateKind::Ready {}
        node
    }

    /// Adds a member that runs in this process.
    async fn embed(&self) -> Host {
        self.embed_with(&self.invite()).await
    }

    async fn embed_with(&self, code: &str) -> Host {
        let builder = Host::builder(Folder::open(self.dir.path().join("embedded")).unwrap()).unwrap();
        let builder = builder.accept(&code.parse().unwrap()).unwrap();
        let host = builder.with_listen([LISTEN.parse().unwrap()]).start().await.unwrap();
        host.join(|| ()).await.unwrap();
        host
    }
}

fn run_test(test: impl Future<Output = anyhow::Result<()>>) {
    tokio::runtime::Runtime::new().unwrap().block_on(async { timeout(HANG_LIMIT, test).await }).unwrap().unwrap();
}

async fn echo(stream: impl AsyncRead + AsyncWrite) -> std::io::Result<()> {
    let (mut reader, mut writer) = tokio::io::split(stream);
    tokio::io::copy(&mut reader, &mut writer).await?;
    writer.shutdown().await
}

async fn check_echo(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
    stream.write_u32(1234).await.unwrap();
    assert_eq!(stream.read_u32().await.unwrap(), 1234);
}

async fn open_pair(caller: &Connection, callee: &Connection) -> (Stream, Stream) {
    (caller.open_stream().await.unwrap(), callee.accept_stream().await.unwrap())
}

/// Reads a stream that must break. Returns the number of its bytes.
async fn read_broken(mut stream: Stream) -> usize {
    let mut read = Vec::new();
    assert_eq!(stream.read_to_end(&mut read).await.unwrap_err().kind(), ErrorKind::ConnectionReset);
    read.len()
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn an_embedded_program_publishes_in_a_circle_of_nodes() {
    run_test(async {
        let circle = Circle::start(4);
        let host = circle.embed().await;
        let mut listener = host.handle().offer("recipes", "Apple pie").await?;
        let hits = host.handle().search("recipes", "apple").await?;
        let mut stream = host.handle().dial(&hits[0]).await?.open_stream().await?;
        tokio::spawn(echo(listener.accept_stream().await?));
        check_echo(&mut stream).await;
        for node in &circle.nodes {
            assert!(!node.run(&["browse"]).stdout.contains("Apple"), "it is no file");
        }
        Ok(listener.withdraw().await?)
    });
}

#[test]
fn streams_keep_their_contract_through_the_node() {
    run_test(async {
        let circle = Circle::start(4);
        let mut listener = circle.open(1).await.listen("contract").await?;
        let client = circle.open(2).await;
        assert_eq!(client.watch_listeners("contract").next().await?, ListenerEvent::Added(listener.address().into()));
        // A cancelled `accept` loses no caller.
        assert!(timeout(Duration::from_millis(100), listener.accept()).await.is_err());
        let (caller, callee) = (client.dial(listener.address()).await?, listener.accept().await?);

        // Each direction ends by itself, and a plain drop is an end.
        let (mut near, mut far) = open_pair(&caller, &callee).await;
        tokio::spawn(async move {
            let mut all = Vec::new();
            far.read_to_end(&mut all).await?;
            far.write_all(&all).await
        });
        let (content, mut answer) = (bytes(1 << 20, 1), Vec::new());
        near.write_all(&content).await?;
        near.shutdown().await?;
        near.read_to_end(&mut answer).await?;
        assert!(answer == content);
        let stats = caller.stats().await?;
        assert!(stats.sent_bytes >= 1 << 20 && stats.received_bytes >= 1 << 20 && stats.rtt.is_some(), "{stats:?}");

        // A reader that waits slows the writer. After a cancelled write, it gets all accepted bytes, and then an error.
        let (mut near, far) = open_pair(&caller, &callee).await;
        let mut accepted = 0;
        while let Ok(written) = timeout(Duration::from_secs(1), near.write(&content)).await {
            accepted += written?;
            assert!(accepted < 32 << 20, "nothing slows the writer");
        }
        drop(near);
        assert_eq!(read_broken(far).await, accepted);

        let (mut near, far) = open_pair(&caller, &callee).await;
        let panicking = tokio::spawn(async move { near.write_all(b"half").await.map(|()| panic!("on purpose")) });
        assert!(panicking.await.is_err());
        assert_eq!(read_broken(far).await, 4);

        // Closing waits for the bytes in the local sockets, and breaks the unfinished stream.
        let (mut near, far) = open_pair(&caller, &callee).await;
        let reading = tokio::spawn(read_broken(far));
        near.write_all(&content).await?;
        caller.close().await?;
        assert_eq!(reading.await?, content.len());
        callee.wait_until_closed().await?;

        // Bytes that cannot be sent make both the write and the closing fail.
        let caller = client.dial(listener.address()).await?;
        let (mut near, _) = open_pair(&caller, &listener.accept().await?).await;
        assert_eq!(
            tokio::io::copy(&mut tokio::io::repeat(7), &mut near).await.unwrap_err().kind(),
            ErrorKind::BrokenPipe
        );
        assert_eq!(caller.close().await.unwrap_err().reason(), Reason::Aborted);
        Ok(())
    });
}

#[test]
fn a_program_with_a_token_goes_on_after_its_node_was_killed() {
    run_test(async {
        let mut circle = Circle::start(5);
        let token = circle.nodes[1].run(&["grant", "test", "--listen", "lasting", "--topic", "news"]).expect(0).stdout;
        let (node, friend) = (neblo_client::Node::open_with_token(&token).await?, circle.open(2).await);
        assert_eq!(node.listen("other").await.unwrap_err().reason(), Reason::Forbidden);
        let (mut listener, mut posts) = (node.listen("lasting").await?, node.topic("news").read());
        friend.watch_listeners("lasting").next().await?;
        let _near = friend.dial(listener.address()).await?.open_stream().await?;
        let far = listener.accept_stream().await?;
        let receipt = node.topic("news").post("before").await?;
        while !matches!(posts.next().await?, TopicEvent::Posted(post) if post.payload == b"before") {}

        circle.nodes[1].kill();
        read_broken(far).await;
        assert_eq!(node.states().next().await?.kind, StateKind::NotRunning);
        assert_eq!(node.topic("news").post("lost").await.unwrap_err().reason(), Reason::NotRunning);
        circle.nodes[1] = Node::start(&circle.nodes[1].data_dir, &[]);

        listener.ready().await?;
        let mut near = friend.dial(listener.address()).await?.open_stream().await?;
        tokio::spawn(echo(listener.accept_stream().await?));
        check_echo(&mut near).await;
        friend.topic("news").withdraw(&receipt.withdrawal_token).await?;
        while posts.next().await? != TopicEvent::Withdrawn(receipt.id.clone()) {}
        Ok(())
    });
}

#[test]
fn links_and_addresses_work_everywhere_but_only_with_their_passwords() {
    run_test(async {
        let circle = Circle::start(4);
        let (host, client) = (circle.embed().await, circle.open(2).await);
        let mut listener = host.handle().listen("embedded").await?;
        client.watch_listeners("embedded").next().await?;
        let connected = Connected::start(&circle.nodes[2], &listener.address().to_string());
        tokio::spawn(async move { echo(listener.accept_stream().await?).await });
        assert_eq!(connected.ask(b"by address")?, b"by address");

        let exposed =
            circle.nodes[1].run(&["expose", &crate::tunnels::start_shell(), "--json"]).expect(0).json().remove(0);
        let [link, address] = ["link", "address"].map(|key| exposed[key].as_str().unwrap());
        let tunnel = Connected::start(&circle.nodes[2], link);
        assert_eq!(tunnel.ask(b"by link")?, b"by link");
        check_echo(&mut client.dial(link).await?.open_stream().await?).await;
        check_echo(&mut host.handle().dial(&address.parse()?).await?.open_stream().await?).await;

        let wrong = ConnectLink { password: [1; 16], ..link.parse()? }.to_string();
        assert!(circle.nodes[2].run(&["connect", &wrong, "-"]).expect(5).stderr.contains("password"));
        assert!(client.dial(&wrong).await.is_err());
        Ok(())
    });
}
