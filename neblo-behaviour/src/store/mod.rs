//! A store of values on the ring. No message names who puts or reads a value, and its owners cannot read it.
//!
//! All nodes that run a store need the same port, rule and number of copies. Other members of the network only forward its messages.
//!
//! ```no_run
//! # async fn example(neblo: neblo_behaviour::Handle) -> Result<(), Box<dyn std::error::Error>> {
//! use std::time::Duration;
//!
//! use neblo_behaviour::store::{ContentHash, MemoryBackend, Store};
//!
//! let builder = Store::builder(2000, ContentHash::new()).with_backend(MemoryBackend::default());
//! let (store, running) = builder.start(&neblo).await?;
//! tokio::spawn(running); // keeps this node's share of the values
//! neblo.subscribe(vec![]).await?;
//!
//! let key = ContentHash::key(b"hello");
//! store.put(key, "hello", Duration::from_secs(3600)).await?; // waits for a second node with the store, and for four people
//! assert_eq!(store.get(key).await?, Some(b"hello".to_vec())); // on any node that has the key
//! # Ok(())
//! # }
//! ```
//!
//! A [`Rule`] says which values are valid, and which of two is newer. [`ContentHash`] is for values that never change, and
//! [`SignedRecords`] for values that their signer replaces. A [`Backend`] holds a node's values. Take `SqliteBackend`, with the feature
//! `sqlite`, unless they may be lost when all nodes are off.
//!
#![doc = include_str!("CONTRACT.md")]

// | a node | in |
// |---|---|
// | knows the members, and the owners of a value | `membership`, `view`, `time` |
// | asks those owners | `budget`, `owners`, `writing`, `reading` |
// | holds its share | `replica`, `coverage`, `worker`, `backend`, `sqlite` |
// | answers, compares copies, and hands values over | `upkeep` |

mod backend;
mod budget;
mod builder;
mod cipher;
mod content_hash;
mod coverage;
mod error;
mod key;
mod membership;
mod message;
mod owners;
mod reading;
mod record;
mod replica;
mod rule;
mod settings;
mod signed;
mod span;
#[cfg(feature = "sqlite")]
mod sqlite;
mod time;
mod upkeep;
mod view;
mod worker;
mod writing;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use libp2p_identity::Keypair;

pub use self::backend::{Backend, Change, Header, MemoryBackend};
pub use self::builder::Builder;
pub use self::content_hash::ContentHash;
pub use self::error::Error;
pub use self::key::Key;
pub use self::record::{MAX_KEY_LEN, MAX_VALUE_LEN};
pub use self::rule::Rule;
pub use self::signed::{SignedRecord, SignedRecords};
#[cfg(feature = "sqlite")]
pub use self::sqlite::SqliteBackend;

use self::budget::{READ_COST, count_places};
use self::owners::Owners;
use self::record::Record;
use self::writing::Write;
use crate::swarm::queue::Queue;

/// Puts and gets the values of one store. Clones are cheap.
///
/// Its calls hide their sender like those of the handle that it was started with. Up to 100,000 wait their
/// [turn](crate::Limit) while others succeed. Each then has the handle's [deadline](crate::swarm::Handle::with_deadline).
#[derive(Clone)]
pub struct Store {
    owners: Owners,
    queue: Arc<Queue>,
}

/// The confirmation of a [`put`](Store::put).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stored {
    /// Number of copies that the store has been built with.
    pub copies: u8,
    /// Number of different nodes that hold one now. It is lower only while fewer nodes run the store.
    pub nodes: u8,
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("port", &self.owners.settings.port).finish_non_exhaustive()
    }
}

impl Store {
    /// Begins to configure a store. It takes the requests of a port, from 1,024 on.
    pub fn builder(port: u16, rule: impl Rule) -> Builder {
        Builder::new(port, rule)
    }

    /// Stores a value for this time, but not beyond its signed end. Returns once all its owners have it. Put it again to keep it longer.
    ///
    /// # Errors
    ///
    /// [`Alone`](Error::Alone) and [`Network`](Error::Network) may take until the deadline. Each other [`Error`] comes at once, or with an
    /// owner's answer. Some owners may have stored the value all the same, so it may still appear.
    pub async fn put(
        &self,
        key: impl AsRef<[u8]>,
        value: impl Into<Vec<u8>>,
        lifetime: Duration,
    ) -> Result<Stored, Error> {
        let (settings, key, value) = (&self.owners.settings, key.as_ref(), value.into());
        if lifetime.is_zero() || lifetime > settings.max_lifetime {
            return Err(Error::Lifetime);
        } else if key.len() > MAX_KEY_LEN || value.len() > MAX_VALUE_LEN {
            return Err(Error::TooLarge);
        }
        let value = settings.rule.seal(key, value).ok_or(Error::Invalid)?;
        let record = Record { key: settings.rule.public_key(key).to_vec(), value, expires: 0, remembered: 0 };
        record.check(&*settings.rule)?;
        let cost = record.value.len() * usize::from(settings.copies);
        let write = Write { owners: &self.owners, key, record, lifetime };
        let nodes = self.run_in_turn(cost, || write.run().boxed()).await?;
        Ok(Stored { copies: settings.copies, nodes: u8::try_from(nodes).unwrap_or(settings.copies) })
    }

    /// Returns the newest value of a key. `None` means that it has never had one, or that it is deleted or has expired.
    ///
    /// # Errors
    ///
    /// The reason why it is unknown whether there is a value, such as [`Alone`](Error::Alone), or an owner that has not answered.
    /// [`Invalid`](Error::Invalid) means that this key does not decrypt the value.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>, Error> {
        let key = key.as_ref();
        if key.len() > MAX_KEY_LEN {
            return Err(Error::TooLarge);
        }
        self.run_in_turn(READ_COST, || reading::read(&self.owners, key).boxed()).await
    }

    /// Deletes a record and all its earlier versions, in a store of [`SignedRecords`]. Only a higher version can follow it.
    ///
    /// # Errors
    ///
    /// Those of [`put`](Self::put). [`Invalid`](Error::Invalid) means that another key has signed the record, and
    /// [`Superseded`](Error::Superseded) that it has a higher version.
    pub async fn delete(&self, signer: &Keypair, record: &SignedRecord) -> Result<Stored, Error> {
        let deletion = record.sign_deletion(signer)?;
        self.put(record.key(), deletion.to_bytes(), self.owners.settings.max_lifetime).await
    }

    /// Waits for a turn, and only then creates the call. So a waiting call takes little memory.
    async fn run_in_turn<'a, T>(
        &self,
        cost: usize,
        create_call: impl FnOnce() -> BoxFuture<'a, Result<T, Error>>,
    ) -> Result<T, Error> {
        let _turn = match self.queue.take_turn(&[], count_places(cost), self.owners.handle.deadline).await {
            Ok(turn) => turn,
            Err(refusal) => return Err(self.owners.explain_timeout(refusal).boxed().await),
        };
        let result = create_call().await;
        if !matches!(result, Err(Error::Alone | Error::Network(_))) {
            self.queue.note_progress();
        }
        result
    }
}
