//! Counts the buffers that others can fill. Each connection has an [`Account`], and each account belongs to one person.

pub(crate) mod frames;
mod multiplexer;
mod revocable;

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::task::Context;

use futures::task::AtomicWaker;
use libp2p_identity::PeerId;
use neblo_protocol::{circle::Party, prefix::Prefix};
use parking_lot::Mutex;

pub use self::multiplexer::{MultiplexedStream, Multiplexer};
pub use self::revocable::Revocable;
use self::revocable::Revoke;

/// Bytes that a connection needs without any stream: mostly three buffers of Noise.
pub const CONNECTION: usize = 128 * 1024;
/// The same for a stream.
pub const STREAM: usize = 8 * 1024;
/// Most bytes into which the reader of a stream copies. A relay's buffer grows to this size.
pub const COPY_BUFFER: usize = 64 * 1024;

/// One limit for the memory of all buffers that others can fill. Cheap to clone. The default is 512 MiB.
///
/// While their sum is below the limit, nobody is held back. Above it, the person who holds most loses their largest connection.
///
/// A node counts its [anonymous connections](crate::net) here. `neblo-host` adds its connections to peers.
#[derive(Clone, Debug)]
pub struct MemoryBudget(Arc<Pool>);

#[derive(Debug, Default)]
struct Pool {
    limit: usize,
    used: AtomicUsize,
    cuts: AtomicU64,
    ledger: Mutex<Ledger>,
}

#[derive(Debug, Default)]
struct Ledger {
    accounts: Vec<Weak<Holder>>,
    /// The people behind connected members.
    owners: BTreeMap<PeerId, Owner>,
}

/// Those who count as one person.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Owner {
    /// A person of a circle, or a node at a private address.
    Member(Party<PeerId>),
    /// All members of an open network that connect from one network of the internet. Identities cost nothing there.
    Network(Prefix),
    /// All peers that are no members.
    Strangers,
    /// All anonymous peers of one service.
    Service([u8; 32]),
}

#[derive(Clone, Copy, Debug)]
enum Subject {
    Peer(PeerId),
    Service([u8; 32]),
}

impl Default for MemoryBudget {
    fn default() -> Self {
        Self::new(512 << 20)
    }
}

/// Budgets are equal if one is a clone of the other.
impl PartialEq for MemoryBudget {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for MemoryBudget {}

impl MemoryBudget {
    /// Creates a budget of so many bytes.
    pub fn new(limit: usize) -> Self {
        Self(Arc::new(Pool { limit, ..Pool::default() }))
    }

    /// Returns the bytes that all connections may hold together.
    pub fn limit(&self) -> usize {
        self.0.limit
    }

    /// Returns the bytes that all connections hold now.
    pub fn used(&self) -> usize {
        self.0.used.load(Relaxed)
    }

    /// Returns how many connections were cut off since the start.
    pub fn cuts(&self) -> u64 {
        self.0.cuts.load(Relaxed)
    }

    /// Opens an account for an anonymous peer. Nobody can tell such peers apart, so all accounts of one `service` count as one person.
    pub(crate) fn open_anonymous(&self, service: [u8; 32]) -> Account {
        self.open(Subject::Service(service))
    }

    /// Opens an account for a connection to a peer.
    pub(crate) fn open_for(&self, peer: PeerId) -> Account {
        self.open(Subject::Peer(peer))
    }

    /// Says to whom the connected members belong. All other peers count as one stranger.
    pub(crate) fn set_owners(&self, owners: BTreeMap<PeerId, Owner>) {
        self.0.ledger.lock().owners = owners;
    }

    fn open(&self, subject: Subject) -> Account {
        let holder = Arc::new(Holder {
            pool: self.0.clone(),
            subject,
            held: AtomicUsize::new(0),
            is_cut: AtomicBool::new(false),
            task: AtomicWaker::new(),
            streams: Mutex::default(),
        });
        add_weak(&mut self.0.ledger.lock().accounts, Arc::downgrade(&holder));
        Account(holder)
    }
}

/// Adds to a list, and removes the dead before it grows.
fn add_weak<T: ?Sized>(all: &mut Vec<Weak<T>>, new: Weak<T>) {
    if all.len() == all.capacity() {
        all.retain(|old| old.strong_count() > 0);
    }
    all.push(new);
}

impl Pool {
    fn is_exceeded(&self) -> bool {
        self.used.load(Relaxed) > self.limit
    }

    /// Cuts accounts off until the others fit. It drops their streams, so the caller must not be polling one of those.
    fn enforce(&self) {
        while let Some(largest) = self.is_exceeded().then(|| self.mark_largest()).flatten() {
            tracing::debug!(target: "neblo", subject = ?largest.subject, "the largest holder of memory is cut off");
            self.cuts.fetch_add(1, Relaxed);
            largest.revoke_streams();
            largest.task.wake();
        }
    }

    /// Marks the largest account of the person who holds most, unless all fit. Those that are marked already will soon be gone.
    fn mark_largest(&self) -> Option<Arc<Holder>> {
        let ledger = self.ledger.lock();
        let mut people = BTreeMap::<Owner, Vec<(usize, Arc<Holder>)>>::new();
        for account in ledger.accounts.iter().filter_map(Weak::upgrade).filter(|it| !it.is_cut.load(Relaxed)) {
            let owner = match account.subject {
                Subject::Peer(peer) => ledger.owners.get(&peer).copied().unwrap_or(Owner::Strangers),
                Subject::Service(service) => Owner::Service(service),
            };
            people.entry(owner).or_default().push((account.held.load(Relaxed), account));
        }
        let add_up = |accounts: &Vec<(usize, _)>| accounts.iter().map(|(held, _)| held).sum::<usize>();
        if people.values().map(add_up).sum::<usize>() <= self.limit {
            return None;
        }
        let (_, largest) = people.into_values().max_by_key(add_up)?.into_iter().max_by_key(|(held, _)| *held)?;
        largest.is_cut.store(true, Relaxed);
        Some(largest)
    }
}

/// The memory of one connection. Cheap to clone. The default belongs to no budget, and is never cut off.
#[derive(Clone, Debug)]
pub struct Account(Arc<Holder>);

#[derive(Debug)]
struct Holder {
    pool: Arc<Pool>,
    subject: Subject,
    held: AtomicUsize,
    is_cut: AtomicBool,
    /// The task that runs the connection.
    task: AtomicWaker,
    streams: Mutex<Vec<Weak<dyn Revoke>>>,
}

impl Holder {
    fn revoke_streams(&self) {
        let streams = std::mem::take(&mut *self.streams.lock());
        streams.iter().filter_map(Weak::upgrade).for_each(|stream| stream.revoke());
    }
}

impl Default for Account {
    fn default() -> Self {
        MemoryBudget::new(usize::MAX).open_anonymous([0; 32])
    }
}

impl Account {
    /// Begins to count a buffer, with no bytes yet.
    pub fn open_charge(&self) -> Charge {
        Charge { account: self.clone(), bytes: 0 }
    }

    /// Returns whether it has held too much. Its streams are gone then, and all else that it holds should go too.
    pub fn is_cut_off(&self) -> bool {
        self.0.is_cut.load(Relaxed)
    }

    /// Enforces the limit, and fails if this account is cut off.
    pub fn check(&self) -> io::Result<()> {
        self.0.pool.enforce();
        if self.is_cut_off() { Err(explain_cut()) } else { Ok(()) }
    }

    /// The same, and wakes this task if that happens later.
    pub fn watch(&self, cx: &Context<'_>) -> io::Result<()> {
        self.0.task.register(cx.waker());
        self.check()
    }
}

fn explain_cut() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "it has held too much memory")
}

/// The bytes of one buffer in an [`Account`]. They count until this value is dropped.
#[derive(Debug)]
pub struct Charge {
    account: Account,
    bytes: usize,
}

impl Charge {
    /// Returns the account in which the bytes count.
    pub fn account(&self) -> &Account {
        &self.account
    }

    /// Sets the bytes that the buffer holds now.
    pub fn set(&mut self, bytes: usize) {
        // A decrease wraps around, and so subtracts.
        let (change, holder) = (bytes.wrapping_sub(self.bytes), &self.account.0);
        if change == 0 {
            return;
        }
        holder.held.fetch_add(change, Relaxed);
        holder.pool.used.fetch_add(change, Relaxed);
        if std::mem::replace(&mut self.bytes, bytes) < bytes && holder.pool.is_exceeded() {
            // This caller may hold the lock of a stream, so the connection's task enforces the limit.
            holder.task.wake();
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hold(account: Account, bytes: usize) -> Charge {
        let mut charge = account.open_charge();
        charge.set(bytes);
        charge
    }

    #[test]
    fn the_person_who_holds_most_is_cut_off_however_many_identities_it_has() {
        let (budget, friend) = (MemoryBudget::new(100), PeerId::random());
        budget.0.ledger.lock().owners.insert(friend, Owner::Member(Party::Node(friend)));
        let honest = [hold(budget.open_for(friend), 40), hold(budget.open_anonymous([1; 32]), 20)];
        let mut strangers = [10, 12, 10, 8].map(|bytes| hold(budget.open_for(PeerId::random()), bytes));
        assert!(honest.iter().chain(&strangers).all(|it| it.account.check().is_ok()), "all fit");
        strangers[3].set(11);
        assert_eq!(strangers.each_ref().map(|it| it.account.check().is_ok()), [true, false, true, true]);
        assert!(honest.iter().all(|it| it.account.check().is_ok()));
        drop(strangers);
        assert_eq!((budget.used(), budget.cuts()), (60, 1));
    }
}
