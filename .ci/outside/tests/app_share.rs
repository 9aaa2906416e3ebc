use neblo_app::{Problem, files::Options};

async fn publish() -> Result<(), Problem> {
    let node = Options::new("data", "share").with_open_network(true).join().await?;
    println!("others join through {:?}", node.addresses());
    println!("published {}", node.publish("folder").await?);
    std::future::pending().await // the node serves the folder while it runs
}

async fn fetch(peer: &str, link: &str) -> Result<std::path::PathBuf, Problem> {
    let node = Options::new("data", "share").with_open_network(true).with_peers([peer]).join().await?;
    node.get(link, "fetched", |_, _| {}).await
}
