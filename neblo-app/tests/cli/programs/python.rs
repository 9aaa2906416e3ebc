//! Lets the Python client talk to an embedded node.

use std::process::Stdio;

use futures::StreamExt;
use tokio::io::{AsyncBufReadExt, BufReader};

use super::*;
use crate::harness::wait_until;

#[test]
#[ignore = "NEBLO_PYTHON must name a Python that has the package `neblo`"]
fn python_and_an_embedded_node_call_each_other_across_a_killed_relay() {
    run_test(async {
        let mut circle = Circle::start(7);
        let host = circle.embed().await;
        let mut listener = host.handle().listen("rust").await?;
        let mut python = tokio::process::Command::new(std::env::var("NEBLO_PYTHON")?);
        python.args(["-u", "-c", include_str!("peer.py")]).arg(&circle.nodes[1].data_dir);
        let mut python = python.stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
        let address = BufReader::new(python.stdout.take().unwrap()).lines().next_line().await?.unwrap();
        let mut streams =
            [listener.accept_stream().await?, host.handle().dial(&address.parse()?).await?.open_stream().await?];

        // The two streams may have different relays. Each loses one while its bytes are under way.
        let content = bytes(4 << 20, 2);
        for stream in &mut streams {
            check_echo(stream).await;
            let before = Vec::from_iter(circle.nodes.iter_mut().map(count_relayed));
            let (mut reader, mut writer) = tokio::io::split(stream);
            let reading = async {
                let mut answer = vec![0; 1 << 20];
                reader.read_exact(&mut answer).await?;
                let relay = wait_until(HANG_LIMIT, "a relay carries the stream", || {
                    (0..before.len())
                        .find(|at| *at != 1 && count_relayed(&mut circle.nodes[*at]) > before[*at] + (1 << 20))
                });
                circle.nodes[relay].kill();
                reader.read_to_end(&mut answer).await.map(|_| answer)
            };
            let writing = async { writer.write_all(&content).await.and(writer.shutdown().await) };
            assert!(tokio::try_join!(reading, writing)?.0 == content);
        }
        let event = host.handle().topic("board")?.read().next().await;
        assert!(matches!(event, Some(neblo_host::topic::TopicEvent::Posted(post)) if post.payload() == b"from Python"));
        assert!(python.wait().await?.success());
        Ok(())
    });
}

fn count_relayed(node: &mut Node) -> u64 {
    if node.is_running() { node.status()["relayed_bytes"].as_u64().unwrap() } else { 0 }
}
