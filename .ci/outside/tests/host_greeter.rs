use futures::{AsyncWriteExt, StreamExt};
use neblo_host::net::{ListenOptions, Pause};
use neblo_host::{Folder, Host};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let code = std::env::args().nth(1).ok_or("usage: greeter CODE")?;
    let host = Host::builder(Folder::open("greeter")?)?.accept(&code.parse()?)?.start().await?;
    tokio::spawn(host.handle().states().for_each(async |state| println!("{state}")));

    let mut listener = host.handle().listen_with("greeter", ListenOptions::waiting(Pause::NewCallers)).await?;
    println!("others dial {}", listener.address());
    host.join(|| ()).await?;
    loop {
        let mut stream = listener.accept_stream().await?;
        tokio::spawn(async move { stream.write_all(b"hello").await });
    }
}
