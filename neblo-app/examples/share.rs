//! A small network in one process: one node publishes a folder, another one finds and fetches it.
//!
//! ```text
//! cargo run -p neblo-app --example share
//! ```

use neblo_app::files::{Files, Options};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let mut nodes: Vec<Files> = Vec::new();
    for number in 0..5 {
        // The first node founds the network. The others join through it.
        let peers = nodes.first().map(Files::addresses).unwrap_or_default();
        let options = Options::new(dir.path().join(format!("node-{number}")), "share")
            .with_open_network(true)
            .with_peers(peers)
            .with_listen(["/ip4/127.0.0.1/tcp/0"])
            // Five nodes on one machine hide nobody. Leave this out in a real network.
            .with_weak_anonymity(true);
        nodes.push(options.join().await?);
    }

    let folder = dir.path().join("holiday");
    std::fs::create_dir(&folder)?;
    std::fs::write(folder.join("coast.txt"), "The sea was calm.")?;
    let link = nodes[1].publish(&folder).await?;
    println!("published {link}");

    for hit in nodes[4].search("holiday").await? {
        println!("found {}, {} bytes", hit.name, hit.size);
    }
    let fetched = nodes[4].get(&link, dir.path().join("fetched"), |done, total| println!("{done} of {total}")).await?;
    println!("{}", std::fs::read_to_string(fetched.join("coast.txt"))?);

    for node in nodes {
        node.leave().await;
    }
    Ok(())
}
