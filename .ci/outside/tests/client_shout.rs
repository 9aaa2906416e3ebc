use tokio::io::{AsyncReadExt, AsyncWriteExt};

#[tokio::main]
async fn main() -> std::io::Result<()> {
    let node = neblo_client::Node::find().await?;
    let mut listener = node.listen("shout").await?;
    println!("{}", listener.address());
    loop {
        let mut stream = listener.accept_stream().await?;
        tokio::spawn(async move {
            let mut text = String::new();
            (&mut stream).take(1024).read_to_string(&mut text).await?;
            stream.write_all(text.to_uppercase().as_bytes()).await
        });
    }
}
