//! A chat in a circle of friends, with a behaviour of its own.
//!
//! The first start takes a `neblo-join:` code, or the name of a new circle. Later starts take neither.

use futures::StreamExt;
use neblo_host::libp2p::gossipsub::{Behaviour, Config, Event, IdentTopic, MessageAuthenticity};
use neblo_host::{Folder, Host};
use tokio::io::{AsyncBufReadExt, BufReader, stdin};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut args = std::env::args().skip(1);
    let folder = args.next().ok_or("usage: circle_chat FOLDER [CODE or NAME]")?;
    let builder = Host::builder(Folder::open(folder)?)?;
    let builder = match args.next() {
        Some(code) if code.contains(':') => builder.accept(&code.parse()?)?,
        Some(name) => builder.found(&name)?,
        None => builder,
    };

    let signed = MessageAuthenticity::Signed(builder.identity().clone());
    let chat: Behaviour = Behaviour::new(signed, Config::default())?;
    let (host, mut chat) = builder.start_with(chat).await?;
    let topic = IdentTopic::new("chat");
    chat.with(|chat| chat.subscribe(&topic))?;
    host.join(|| ()).await?;
    println!("you are in; type a line, or /invite");

    let mut lines = BufReader::new(stdin()).lines();
    loop {
        tokio::select! {
            line = lines.next_line() => match line? {
                Some(line) if line == "/invite" => println!("{}", host.invite(Default::default())?.code),
                Some(line) => if let Err(why) = chat.with(|chat| chat.publish(topic.clone(), line)) {
                    println!("not sent: {why}");
                },
                None => break,
            },
            Some(event) = chat.next() => if let Event::Message { message, .. } = event {
                println!("> {}", String::from_utf8_lossy(&message.data).escape_debug());
            },
        }
    }
    host.leave().await;
    Ok(())
}
