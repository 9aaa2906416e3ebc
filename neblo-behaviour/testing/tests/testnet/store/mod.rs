//! The store on the ring.
//!
//! | part | does |
//! |---|---|
//! | `network` | runs nodes with a store each, and looks into their backends |
//! | `liars` | are the owners that lie |
//! | `calls`, `disk`, `traffic` | test single promises |
//! | `story`, `contract` | play a seed, and check the whole contract on it |

mod calls;
mod contract;
mod disk;
mod liars;
mod network;
mod story;
mod traffic;

use futures::StreamExt;
use futures::future::join_all;
use neblo_behaviour::OverlayAddr;
use neblo_behaviour::store::{Backend, Builder, ContentHash, Error, MemoryBackend, SignedRecord, SignedRecords, Store};
use neblo_protocol::messaging::placement;

use self::network::{Network, create_value, holds};
use super::*;

const PORT: u16 = 2_000;
const COPIES: u8 = 3;
const DAY: Duration = Duration::from_secs(24 * 3600);

fn build_hashed() -> Builder {
    Store::builder(PORT, ContentHash::new())
}

fn build_signed() -> Builder {
    Store::builder(PORT, SignedRecords::new())
}

fn sign(name: impl AsRef<[u8]>, version: u64) -> SignedRecord {
    let signer = libp2p::identity::Keypair::ed25519_from_bytes([7; 32]).unwrap();
    SignedRecord::sign(&signer, name, version, format!("version {version}")).unwrap()
}

fn locate(key: impl AsRef<[u8]>) -> OverlayAddr {
    OverlayAddr::hash(&[key.as_ref()])
}

/// Puts values of 100 bytes under their hashes.
async fn put_values(store: &Store, numbers: std::ops::Range<usize>) -> Vec<Vec<u8>> {
    let put =
        async |value: Vec<u8>| store.put(ContentHash::key(&value), value.clone(), DAY).await.map(|_| value).unwrap();
    futures::stream::iter(numbers).map(create_value).map(put).buffered(16).collect().await
}

async fn expect_values(store: &Store, values: &[Vec<u8>]) {
    let get =
        async |value: &Vec<u8>| assert_eq!(store.get(ContentHash::key(value)).await.unwrap().as_ref(), Some(value));
    futures::stream::iter(values).for_each_concurrent(16, get).await;
}
