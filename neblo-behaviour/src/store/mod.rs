//! A store of values on the ring. No message names who puts or reads a value.
//!
//! **All members must run your program,** with the same port, rule and number of copies. Start the store before the node joins:
//!
//! ```no_run
//! # async fn example(neblo: neblo_behaviour::Handle) -> Result<(), Box<dyn std::error::Error>> {
//! use std::time::Duration;
//!
//! use neblo_behaviour::store::{ContentHash, Store};
//!
//! let (store, running) = Store::builder(2000, ContentHash::new()).start(&neblo).await?;
//! tokio::spawn(running); // keeps this node's share of the values
//! neblo.subscribe(vec![]).await?;
//!
//! let key = ContentHash::key(b"hello");
//! store.put(key, "hello", Duration::from_secs(3600)).await?;
//! assert_eq!(store.get(key).await?, Some(b"hello".to_vec())); // on any node
//! # Ok(())
//! # }
//! ```
//!
//! A [`Rule`] says which values are valid, and which of two is newer. [`ContentHash`] is for values that never change, and
//! [`SignedRecords`] for values that their signer replaces. A [`Backend`] holds a node's values, in memory or on disk.
//!
#![doc = include_str!("CONTRACT.md")]

// The store uses only the public calls of the ring.
//
// | a node | in |
// |---|---|
// | asks the owners of a value | `owners`, `reading` |
// | holds its share, and answers | `replica`, `worker`, `backend`, `sqlite` |
// | compares copies, and hands values over | `upkeep`, `reconciliation` |

mod backend;
mod builder;
mod error;
mod message;
mod owners;
mod reading;
mod reconciliation;
mod record;
mod replica;
mod rule;
mod settings;
mod signed;
mod span;
#[cfg(feature = "sqlite")]
mod sqlite;
mod upkeep;
mod worker;

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use futures::future::try_join_all;

pub use self::backend::{Backend, Change, Header, MemoryBackend};
pub use self::builder::Builder;
pub use self::error::Error;
pub use self::record::{MAX_KEY_LEN, MAX_VALUE_LEN};
pub use self::rule::{ContentHash, Rule};
pub use self::signed::{SignedRecord, SignedRecords};
#[cfg(feature = "sqlite")]
pub use self::sqlite::SqliteBackend;

use self::message::{Request, Response};
use self::owners::Owners;
use self::record::Record;

/// Puts and gets the values of one store. Clones are cheap.
///
/// Its calls have the [deadline](crate::swarm::Handle::with_deadline) of the handle that it was started with.
#[derive(Clone)]
pub struct Store {
    owners: Owners,
}

/// The confirmation of a [`put`](Store::put).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stored {
    /// Number of stored copies. It is always the number that the store has been built with.
    pub copies: u8,
    /// Number of different nodes that hold them. In a small ring, one node may own several copies.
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

    /// Stores a value for this time. Returns once the owners of all copies have it. Put it again to keep it longer.
    ///
    /// # Errors
    ///
    /// Each [`Error`] but `BadAnswer` and `Network` comes at once, or with the first owner's answer. Some owners may have stored the
    /// value all the same, so it may still appear.
    pub async fn put(
        &self,
        key: impl AsRef<[u8]>,
        value: impl Into<Vec<u8>>,
        lifetime: Duration,
    ) -> Result<Stored, Error> {
        let settings = &self.owners.settings;
        if lifetime.is_zero() || lifetime > settings.max_lifetime {
            return Err(Error::Lifetime);
        }
        // Both times are rounded down, and the value must not expire early.
        let expires = self.owners.now().saturating_add(lifetime.as_secs()).saturating_add(2);
        let record = Record { key: key.as_ref().to_vec(), value: value.into(), expires };
        record.check(&*settings.rule)?;
        let address = record.address();
        let request = Request::Put(vec![record]);
        let put_copy = |copy| {
            let asking = self.owners.ask(copy, address, &request, self.owners.handle.deadline());
            async {
                match asking.await? {
                    Response::Put(owner, outcomes) => outcomes.first().ok_or(Error::BadAnswer)?.check().map(|()| owner),
                    _ => Err(Error::BadAnswer),
                }
            }
        };
        let owners = try_join_all((0..settings.copies).map(put_copy)).await?;
        let nodes = BTreeSet::from_iter(owners).len();
        Ok(Stored { copies: settings.copies, nodes: u8::try_from(nodes).unwrap_or(settings.copies) })
    }

    /// Returns the newest value of a key. `None` means that every owner has said that it has none.
    ///
    /// # Errors
    ///
    /// The reason why it is unknown whether there is a value, such as an owner that has not answered.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>, Error> {
        reading::read(&self.owners, key.as_ref()).await
    }
}
