//! Tests hosts on loopback, as a program uses them.

use futures::StreamExt;
use libp2p::gossipsub;
use parking_lot::Mutex;

use super::*;
use crate::{SavedState, Storage};

const SOON: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Default)]
struct InMemory(Arc<Mutex<SavedState>>);

impl Storage for InMemory {
    fn load(&self) -> SavedState {
        self.0.lock().clone()
    }

    fn save(&self, state: &SavedState) {
        self.0.lock().clone_from(state);
    }
}

fn configure(identity: &Keypair) -> Builder {
    let builder = Host::builder(identity.clone(), Config::default().with_join_cost(0));
    builder.with_listen(["/ip4/127.0.0.1/tcp/0".parse().unwrap()])
}

fn make_chat(identity: &Keypair) -> gossipsub::Behaviour {
    let signed = gossipsub::MessageAuthenticity::Signed(identity.clone());
    gossipsub::Behaviour::new(signed, gossipsub::Config::default()).unwrap()
}

#[tokio::test]
async fn own_behaviours_talk_in_the_swarms_of_hosts() {
    let test = async {
        let [one, other] = [(); 2].map(|()| Keypair::generate_ed25519());
        let (first, mut writer) = configure(&one).start_with(make_chat(&one)).await.unwrap();
        first.join(|| ()).await.unwrap();
        let second = configure(&other).with_bootstrap(first.addresses());
        let (second, mut reader) = second.start_with(make_chat(&other)).await.unwrap();
        assert_eq!(second.join(|| ()).await, Ok(Joined::Others));
        let topic = gossipsub::IdentTopic::new("moves");
        reader.with(|chat| chat.subscribe(&topic)).unwrap();
        while !matches!(writer.next().await.unwrap(), gossipsub::Event::Subscribed { .. }) {}
        writer.with(|chat| chat.publish(topic, *b"e4")).unwrap();
        loop {
            if let gossipsub::Event::Message { message, .. } = reader.next().await.unwrap() {
                break assert_eq!(message.data, b"e4");
            }
        }
        second.leave().await;
        while reader.next().await.is_some() {}
    };
    timeout(SOON, test).await.expect("in time");
}

#[tokio::test]
async fn a_host_returns_to_its_friends_without_an_address() {
    let test = async {
        let first = configure(&Keypair::generate_ed25519()).start().await.unwrap();
        assert_eq!(first.join(|| ()).await, Ok(Joined::Founded));
        let (identity, storage) = (Keypair::generate_ed25519(), InMemory::default());
        let second = configure(&identity).with_storage(storage.clone()).with_bootstrap(first.addresses());
        let second = second.start().await.unwrap();
        second.join(|| ()).await.unwrap();
        let third = configure(&Keypair::generate_ed25519()).with_bootstrap(first.addresses()).start().await.unwrap();
        third.join(|| ()).await.unwrap();
        while storage.load().known.is_empty() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        second.leave().await;
        second.wait_until_stopped().await;
        let again = configure(&identity).with_storage(storage).start().await.unwrap();
        assert_eq!(again.join(|| ()).await, Ok(Joined::Others));
    };
    timeout(SOON, test).await.expect("in time");
}
