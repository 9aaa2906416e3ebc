//! An anonymous notice board for a circle. A member who was away reads a note whose author has left.

use anyhow::{Result, bail};
use futures::StreamExt;
use neblo_host::{Builder, Folder, Host, topic::TopicEvent};

/// Starts a member on this computer. A real program leaves out `with_listen`.
async fn start(builder: Builder) -> Result<Host> {
    let host = builder.with_listen(["/ip4/127.0.0.1/tcp/0".parse()?]).start().await?;
    host.join(|| ()).await?;
    Ok(host)
}

#[tokio::main]
async fn main() -> Result<()> {
    let homes = tempfile::tempdir()?;
    let open = |name: &str| Host::builder(Folder::open(homes.path().join(name))?);
    let founder = start(open("founder")?.found("neighbours")?).await?;
    let mut members = Vec::new();
    for name in ["author", "reader", "third", "fourth"] {
        members.push(start(open(name)?.accept(&founder.invite(Default::default())?.code)?).await?);
    }
    let (author, reader) = (&members[0], &members[1]);
    reader.leave().await;
    reader.wait_until_stopped().await;

    author.handle().topic("board")?.post("Somebody has left a scarf in the garden.").await?;
    author.leave().await;

    let reader = start(open("reader")?).await?;
    let Some(TopicEvent::Posted(note)) = reader.handle().topic("board")?.read().next().await else {
        bail!("the board is empty");
    };
    println!("on the board: {}", String::from_utf8_lossy(note.payload()).escape_debug());
    Ok(())
}
