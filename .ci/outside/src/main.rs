//! Publishes a folder, and asks a question over the same node.

use neblo_app::files::Options;
use neblo_behaviour::{Failure, Handle};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let peer = std::env::args().nth(1);
    let node = Options::new("data", "share").with_open_network(true).with_peers(peer).join().await?;
    println!("{}", node.publish("folder").await?);
    println!("{}", ask_oracle(node.handle()).await?);
    node.leave().await;
    Ok(())
}

async fn ask_oracle(neblo: &Handle) -> Result<String, Failure> {
    let answer = neblo.ask("oracle", 2000, "will it rain?").await?;
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

#[test]
fn nobody_answers_for_the_oracle() {
    neblo_testing::run(async |net| {
        let nodes = net.start_nodes(4).await;
        assert_eq!(ask_oracle(nodes[0].handle()).await, Err(Failure::NoReceiver));
    });
}
