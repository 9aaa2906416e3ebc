//! Of five nodes, one publishes a file. Another finds it by a word, and downloads it while a relay is killed.
//! `cargo run -p files --profile quick` shares this very program. Add `-- FILE WORD` for a file of yours.

mod network;

use std::path::PathBuf;

use neblo_behaviour::{Handle, net::Stream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Offers a file under its name, and sends it to each caller.
async fn publish(neblo: &Handle, path: PathBuf) -> Result<()> {
    let name = path.file_name().ok_or("the path names no file")?.to_string_lossy();
    let mut listener = neblo.offer("files", &name).await?;
    println!("published {name}");
    tokio::spawn(async move {
        while let Ok(stream) = listener.accept_stream().await {
            tokio::spawn(send(path.clone(), stream));
        }
    });
    Ok(())
}

async fn send(path: PathBuf, mut stream: Stream) -> std::io::Result<()> {
    stream.reset_on_drop(); // so that half a file does not pass for a whole one
    tokio::io::copy(&mut tokio::fs::File::open(path).await?, &mut stream).await?;
    stream.shutdown().await
}

/// Opens the first file whose name has this word. The word does not leave the node.
async fn open(neblo: &Handle, word: &str) -> Result<Stream> {
    let hits = neblo.search("files", word).await?;
    let hit = hits.first().ok_or("no file has this word in its name")?;
    println!("searched for \"{word}\", and found {}", hit.description());
    Ok(neblo.dial(hit).await?.open_stream().await?)
}

#[tokio::main]
async fn main() -> Result<()> {
    let mut args = std::env::args().skip(1);
    let (path, word) = match args.next() {
        Some(path) => (PathBuf::from(path), args.next().unwrap_or_default()),
        None => (std::env::current_exe()?, "file".to_owned()),
    };
    let original = std::fs::read(&path)?;
    let mut nodes = network::start_nodes(5).await?;

    publish(&nodes[3].neblo, path).await?;
    let mut download = open(&nodes[4].neblo, &word).await?;
    let mut content = vec![0; original.len() / 3];
    download.read_exact(&mut content).await?;
    let relayed = network::kill_busiest(&mut nodes[..3]).await?;
    println!("killed a relay after {} bytes of the download; it had carried {relayed}", content.len());
    download.read_to_end(&mut content).await?;
    assert!(content == original, "the download differs from the file");
    println!("downloaded all {} bytes", content.len());
    Ok(())
}
