//! The place where a node's values lie.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::{fmt, io};

use neblo_protocol::address::OverlayAddr;
use parking_lot::Mutex;

/// The store's own facts about a value. It compares copies by these, without reading the values.
pub type Header = [u8; 32];

/// A change of one address in a [`Backend`]. A backend returns an error for a kind that it does not know.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the fields explain themselves")]
pub enum Change {
    /// Stores a header and a body, in place of earlier ones.
    Insert { address: OverlayAddr, header: Header, body: Vec<u8> },
    /// Deletes both, if there are any.
    Remove { address: OverlayAddr },
}

/// Holds a node's values: a sorted map from addresses to a header and a body. Only the store reads their bytes.
///
/// The store calls it from one place at a time. Any error makes the call fail that has needed the backend.
#[allow(clippy::missing_errors_doc)]
pub trait Backend: Send + 'static {
    /// Lists the first `limit` addresses in a range with their headers, in ascending order.
    fn list(&mut self, range: RangeInclusive<OverlayAddr>, limit: usize) -> io::Result<Vec<(OverlayAddr, Header)>>;

    /// Returns the body at an address.
    fn read(&mut self, address: OverlayAddr) -> io::Result<Option<Vec<u8>>>;

    /// Applies all changes in their order, or none. The store confirms values when it returns, so they must then outlast a power cut if they are on disk.
    fn write(&mut self, changes: Vec<Change>) -> io::Result<()>;

    /// Returns whether its calls may wait, as for a disk. The store then makes them on a thread of its own.
    fn is_blocking(&self) -> bool {
        true
    }

    /// Returns whether its values outlast the program. The last node of a store can then shut down without a failure.
    fn is_durable(&self) -> bool {
        false
    }
}

type Values = BTreeMap<OverlayAddr, (Header, Vec<u8>)>;

/// Keeps values in memory, so they are lost when all nodes are off. Clones share them, so a test can look at them, or start a node again with them.
#[derive(Clone, Default)]
pub struct MemoryBackend(Arc<Mutex<Values>>);

impl fmt::Debug for MemoryBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryBackend").field("values", &self.0.lock().len()).finish()
    }
}

impl Backend for MemoryBackend {
    fn list(&mut self, range: RangeInclusive<OverlayAddr>, limit: usize) -> io::Result<Vec<(OverlayAddr, Header)>> {
        let values = self.0.lock();
        let in_range = values.range(range.start()..).take_while(|(address, _)| *address <= range.end());
        Ok(in_range.take(limit).map(|(address, (header, _))| (*address, *header)).collect())
    }

    fn read(&mut self, address: OverlayAddr) -> io::Result<Option<Vec<u8>>> {
        Ok(self.0.lock().get(&address).map(|(_, body)| body.clone()))
    }

    fn write(&mut self, changes: Vec<Change>) -> io::Result<()> {
        let mut values = self.0.lock();
        for change in changes {
            match change {
                Change::Insert { address, header, body } => values.insert(address, (header, body)),
                Change::Remove { address } => values.remove(&address),
            };
        }
        Ok(())
    }

    fn is_blocking(&self) -> bool {
        false
    }
}
