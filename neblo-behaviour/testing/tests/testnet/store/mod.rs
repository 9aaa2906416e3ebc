//! The store on the ring.
//!
//! | part | does |
//! |---|---|
//! | `network`, `values` | run nodes with a store each, and look into their backends |
//! | `liars` | are the owners that lie |
//! | `calls`, `clocks`, `copies`, `disk`, `hiding`, `records`, `traffic` | test single promises |
//! | `story`, `ledger`, `contract` | play a seed, and check the whole contract on it |

mod calls;
mod clocks;
mod contract;
mod copies;
mod disk;
mod hiding;
mod ledger;
mod liars;
mod network;
mod records;
mod story;
mod traffic;
mod values;

use futures::StreamExt;
use futures::future::join_all;
use neblo_behaviour::OverlayAddr;
use neblo_behaviour::store::{Backend, Builder, ContentHash, Error, MemoryBackend, SignedRecord, SignedRecords, Store};
use neblo_behaviour::swarm::Mode;

use self::network::{Network, list_addresses, start_store};
use self::values::Value;
use super::*;

const PORT: u16 = 2_000;
const COPIES: usize = 3;
const DAY: Duration = Duration::from_secs(24 * 3600);

fn build_hashed() -> Builder {
    Store::builder(PORT, ContentHash::new()).with_backend(MemoryBackend::default())
}

fn build_signed() -> Builder {
    Store::builder(PORT, SignedRecords::new()).with_backend(MemoryBackend::default())
}

/// Puts values of 100 bytes under their hashes.
async fn put_values(store: &Store, numbers: std::ops::Range<usize>) -> Vec<Value> {
    let values: Vec<_> = numbers.map(|number| Value::hash(number, 100)).collect();
    futures::stream::iter(&values)
        .for_each_concurrent(32, async |value| _ = value.put(store, DAY).await.unwrap())
        .await;
    values
}

async fn expect_values(store: &Store, values: &[Value]) {
    let get = async |value: &Value| assert_eq!(store.get(&value.key).await.unwrap().as_ref(), Some(&value.bytes));
    futures::stream::iter(values).for_each_concurrent(32, get).await;
}
