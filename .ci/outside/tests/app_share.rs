use neblo_app::{Files, Problem};

async fn publish() -> Result<(), Problem> {
    let node = Files::join("data", "share", None).await?; // the first node has no peer
    println!("others join through {:?}", node.addresses());
    println!("published {}", node.publish("folder").await?);
    std::future::pending().await // the node serves the folder while it runs
}

async fn fetch(peer: &str, link: &str) -> Result<std::path::PathBuf, Problem> {
    let node = Files::join("data", "share", Some(peer)).await?;
    node.get(link, "fetched", |_, _| {}).await
}
