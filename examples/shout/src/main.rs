//! An anonymous service in a circle of friends. The programmer's guide explains it.

use std::error::Error;
use std::io;

use futures::{AsyncReadExt, AsyncWriteExt, StreamExt};
use neblo_host::net::{Connection, ListenOptions, Listener};
use neblo_host::{Folder, Host, circle::InviteOptions};
use tokio::io::{AsyncBufReadExt, BufReader, stdin};

async fn serve(mut listener: Listener) -> io::Result<()> {
    loop {
        let mut stream = listener.accept_stream().await?;
        tokio::spawn(async move {
            let mut text = String::new();
            (&mut stream).take(1024).read_to_string(&mut text).await?;
            stream.write_all(text.to_uppercase().as_bytes()).await
        });
    }
}

async fn call(connection: &Connection, text: &str) -> io::Result<String> {
    let mut stream = connection.open_stream().await?;
    stream.write_all(text.as_bytes()).await?;
    stream.close().await?;
    let mut answer = String::new();
    stream.take(4096).read_to_string(&mut answer).await?;
    Ok(answer)
}

async fn run_command(host: &Host, line: &str) -> Result<String, Box<dyn Error>> {
    let neblo = host.handle();
    match line.split_once(' ').unwrap_or((line, "")) {
        ("invite", whom @ ("" | "--mine")) => {
            let invitation = InviteOptions::default().with_people((whom == "--mine").then_some(0));
            Ok(host.invite(invitation)?.code.to_string())
        }
        ("serve", "") => {
            let listener = neblo.listen_with("shout", ListenOptions::at_once()).await?;
            let address = listener.address().to_string();
            tokio::spawn(serve(listener));
            Ok(address)
        }
        ("trust", "") => {
            neblo.allow_weak_anonymity().await?;
            Ok("you trust all members so far; below four people, they can tell what you do".into())
        }
        (_, "") => Err("type invite, invite --mine, serve, trust, or ADDRESS TEXT".into()),
        (address, text) => Ok(call(&neblo.dial(&address.parse()?).await?, text).await?),
    }
}

async fn run() -> Result<(), Box<dyn Error>> {
    let mut args = std::env::args().skip(1);
    let builder = Host::builder(Folder::open(args.next().ok_or("usage: shout FOLDER [NAME or CODE]")?)?)?;
    let builder = match args.next() {
        Some(code) if code.contains(':') => builder.accept(&code.parse()?)?,
        Some(name) if !builder.has_network() => builder.found(&name)?,
        _ => builder, // resumes its circle
    };
    let host = builder.start().await?;
    tokio::spawn(host.handle().states().for_each(async |state| eprintln!("{state}")));
    host.join(|| ()).await?;

    let mut lines = BufReader::new(stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let answer = run_command(&host, &line).await;
        println!("{}", answer.unwrap_or_else(|error| error.to_string()).escape_debug());
    }
    Ok(host.shutdown().await?)
}

#[tokio::main]
async fn main() -> Result<(), String> {
    run().await.map_err(|error| error.to_string())
}

#[test]
fn a_call_outlives_a_relay() {
    neblo_testing::run(async |net| {
        let nodes = net.start_nodes(8).await;
        let listener = nodes[0].handle().listen("shout").await.unwrap();
        let connection = nodes[1].handle().dial(listener.address()).await.unwrap();
        tokio::spawn(serve(listener));
        assert_eq!(call(&connection, "before").await.unwrap(), "BEFORE");

        nodes[2..].iter().find(|node| node.handle().relayed_bytes() > 0).unwrap().kill();
        assert_eq!(call(&connection, "after").await.unwrap(), "AFTER");
    });
}
