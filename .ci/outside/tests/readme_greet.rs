use futures::AsyncWriteExt;
use libp2p::{Multiaddr, identity::Keypair, ping, swarm::NetworkBehaviour};
use neblo_behaviour::{Behaviour, Config, Handle, net::ListenOptions, net::Pause};

#[derive(NetworkBehaviour)]
struct Mine { neblo: Behaviour, ping: ping::Behaviour }

fn build(key: &Keypair) -> Mine { // for `SwarmBuilder::with_behaviour`
    Mine { neblo: Behaviour::new(key, Config::default().with_network("ours")), ping: Default::default() }
}

async fn greet(neblo: Handle, known: Vec<Multiaddr>) -> std::io::Result<()> { // from `Behaviour::handle`
    neblo.subscribe(known).await?;
    let mut listener = neblo.listen_with("greet", ListenOptions::waiting(Pause::NewCallers)).await?;
    println!("others dial {}", listener.address());
    loop { listener.accept_stream().await?.write_all(b"hello").await?; }
}
