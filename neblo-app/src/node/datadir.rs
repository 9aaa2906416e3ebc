//! The data directory of one node: its identity, database and persisted state.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use libp2p::identity::Keypair;
use neblo_behaviour::Clock;
use neblo_durable::replace_file;
use neblo_host::SavedState;
use neblo_platform::{
    file_id::{identify, read_own_time},
    removals::RemovalWatch,
};
use rand::RngExt;

use super::integrity::{IDENTITY_FILE, advise_on_identity, open_database};
use super::persisted::{PersistedState, Remembered};
use crate::{
    problem::Problem,
    randomness::Randomness,
    storage::{
        own_files,
        store::{DataDirLock, LockError, Store, StoreError},
    },
    tasks,
};

/// Database setting that stores the inode and change time of the identity's file.
const PLACED: &str = "placed";
/// Interval at which a node checks its data directory although the system reports removals. It misses those on a network drive.
const WATCHED_POLL_EVERY: Duration = Duration::from_secs(120);
/// The same without such reports. It is also the time that a user's command gets to finish deleting.
const POLL_EVERY: Duration = Duration::from_secs(2);

/// An open data directory. It stays locked until this is dropped.
#[derive(Debug)]
pub struct DataDir {
    // Dropped first, because its thread may still write to the store.
    persisted: PersistedState,
    store: Store,
    lock: DataDirLock,
    randomness: Randomness,
}

impl DataDir {
    /// Opens `path` for a node and creates it if needed.
    pub fn open(path: &Path) -> Result<Self, Problem> {
        Self::open_with_clock(path, Clock::system())
    }

    /// Does the same for a node that takes all time and timers from `clock`.
    pub(crate) fn open_with_clock(path: &Path, clock: Clock) -> Result<Self, Problem> {
        let lock = DataDirLock::acquire(path).map_err(|error| explain(path, &error))?;
        own_files::check_files(path)?;
        let store = open_database(path, || Store::open_with_clock(path, clock))?;
        let persisted = PersistedState::open(store.clone())?;
        Ok(Self { persisted, store, lock, randomness: Randomness::System })
    }

    /// Lets its node draw all keys and delays from this source.
    pub(crate) fn with_randomness(self, randomness: Randomness) -> Self {
        Self { randomness, ..self }
    }

    /// Path of the directory.
    pub fn path(&self) -> &Path {
        self.lock.dir()
    }

    pub(crate) fn clock(&self) -> &Clock {
        self.store.clock()
    }

    pub(super) fn randomness(&self) -> &Randomness {
        &self.randomness
    }

    /// Whether the directory is still there, and no other node uses it.
    pub(crate) fn is_held(&self) -> bool {
        self.store.is_in_place() && self.lock.is_held()
    }

    /// Waits until the user deletes or replaces the directory or its database. A lost lock is renewed.
    pub(crate) async fn wait_until_lost(self: Arc<Self>) {
        let find_loss = || {
            let data = self.clone();
            let is_kept =
                tasks::spawn_blocking(move || data.is_held() || data.store.is_in_place() && data.lock.renew());
            async { matches!(is_kept.await, Ok(false)).then_some(()) }
        };
        self.check_after_removals(find_loss).await;
    }

    /// Runs `check` whenever something may have gone from the directory, until it returns a value.
    pub(crate) async fn check_after_removals<T, F: Future<Output = Option<T>>>(&self, check: impl Fn() -> F) -> T {
        let clock = self.clock();
        let watch = clock.is_system().then(|| RemovalWatch::start(self.path()).ok()).flatten();
        loop {
            clock.sleep(POLL_EVERY).await;
            if let Some(found) = check().await {
                return found;
            }
            if let Some(watch) = &watch {
                let _is_due = clock.timeout(WATCHED_POLL_EVERY, watch.wait()).await;
            }
        }
    }

    /// The database.
    pub(crate) fn store(&self) -> &Store {
        &self.store
    }

    /// The node's identity, created on the first run.
    pub(crate) fn identity(&self) -> Result<Keypair, Problem> {
        let path = self.path().join(IDENTITY_FILE);
        let failed = |error: &dyn std::fmt::Display| {
            Problem::failed(format!("cannot use the identity {}: {error}", path.display()))
                .hint(advise_on_identity(&self.store))
        };
        match std::fs::read(&path) {
            Ok(bytes) => Keypair::from_protobuf_encoding(&bytes).map_err(|_| failed(&"it is damaged")),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                let secret: [u8; 32] = self.randomness.rng().random();
                let key = Keypair::ed25519_from_bytes(secret).map_err(|error| failed(&error))?;
                let bytes = key.to_protobuf_encoding().map_err(|error| failed(&error))?;
                replace_file(&path, &bytes).map_err(|error| own_files::explain(self.path(), &path, &error))?;
                self.detect_copy();
                Ok(key)
            }
            Err(error) => Err(own_files::explain(self.path(), &path, &error)),
        }
    }

    /// Returns whether the directory was copied or restored from a backup since the last call. The original may still be
    /// in use, with the same identity.
    pub(crate) fn detect_copy(&self) -> bool {
        let path = self.path().join(IDENTITY_FILE);
        let (Ok((_, inode)), Ok((seconds, nanos))) = (identify(&path), read_own_time(&path)) else { return false };
        let (inode, changed) = (inode.to_string(), format!("{seconds}.{nanos:09}"));
        let before = self.store.setting(PLACED).ok().flatten();
        let placed = format!("{inode} {changed}");
        if before.as_ref() != Some(&placed)
            && let Err(error) = self.store.set_setting(PLACED, &placed)
        {
            tracing::debug!(target: "neblo", %error, "cannot save where the data directory is");
        }
        // A copy differs in both. `chown` changes only the time, and some drives give a file another number each time.
        let before = before.as_deref().and_then(|before| before.split_once(' '));
        before.is_some_and(|before| before.0 != inode && before.1 != changed)
    }

    /// A copy of the node's persisted state.
    pub(crate) fn remembered(&self) -> Remembered {
        self.persisted.now().remembered
    }

    /// Whether the user has been warned that this network is small.
    pub(crate) fn has_warned(&self, network: &str) -> bool {
        self.persisted.has_warned(network)
    }

    /// Changes the state. A background thread saves it if it differs.
    pub(crate) fn remember(&self, change: impl FnOnce(&mut Remembered)) {
        self.persisted.change(|state| change(&mut state.remembered));
    }

    pub(super) fn load_host_state(&self, network: &str) -> SavedState {
        self.persisted.now().read_host(network)
    }

    pub(super) fn save_host_state(&self, network: &str, saved: &SavedState) {
        self.persisted.change(|state| state.write_host(network, saved));
    }

    /// Saves the state at once. Blocks on the disk.
    pub(super) fn flush_memory(&self) -> Result<(), StoreError> {
        self.persisted.flush()
    }

    /// Saves all that is left, and makes the database's file whole by itself. Blocks on the disk.
    pub(super) fn complete_database(&self) -> Result<(), StoreError> {
        // The file at its path may belong to the next node.
        if !self.store.is_in_place() {
            return Ok(());
        }
        let flushed = self.flush_memory();
        self.store.end_run().and(flushed)
    }

    /// Tells why the node cannot use its own files, with the remedy. Blocks on the disk.
    pub(super) fn find_trouble(&self) -> Option<String> {
        match own_files::check_files(self.path()) {
            Ok(()) => self.store.find_write_failure(),
            Err(problem) => Some(format!("{}; {}", problem.message, problem.hint.unwrap_or_default())),
        }
    }

    /// Remembers an address of a member of `network`.
    #[cfg(test)]
    pub(crate) fn remember_peer(&self, network: &str, address: libp2p::Multiaddr) {
        self.remember(|remembered| {
            let mut saved = remembered.read_host(network);
            saved.add_peer(address);
            remembered.known.insert(network.to_owned(), saved.known);
        });
    }
}

fn explain(path: &Path, error: &LockError) -> Problem {
    let problem = Problem::usage(error.to_string());
    match error {
        LockError::Unusable { source, .. } if path.is_dir() => problem.hint(own_files::advise(path, source)),
        LockError::Unusable { .. } => problem.hint("choose another with --data-dir, or allow writing to it"),
        LockError::DataDirInUse { .. } => problem.hint("stop that one, or give this one another --data-dir"),
        LockError::DiskFull { .. } => problem,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::problem::Code;
    #[cfg(unix)]
    use std::os::unix::fs::{MetadataExt, PermissionsExt};

    #[test]
    fn a_second_node_is_refused_until_the_first_is_gone() {
        let dir = tempfile::tempdir().unwrap();
        let first = DataDir::open(dir.path()).unwrap();
        let problem = DataDir::open(dir.path()).unwrap_err();
        assert_eq!(problem.code, Code::Usage);
        drop(first);
        DataDir::open(dir.path()).unwrap();
    }

    #[cfg(unix)]
    #[test]
    fn a_folder_that_belongs_to_root_can_be_taken_back() {
        let dir = tempfile::tempdir().unwrap();
        let error = LockError::Unusable { dir: dir.path().into(), source: ErrorKind::PermissionDenied.into() };
        assert!(explain(dir.path(), &error).hint.unwrap().contains("chown"));
        // A service may have no home folder.
        assert!(explain(&dir.path().join("none"), &error).hint.unwrap().starts_with("choose another with --data-dir"));
    }

    #[cfg(unix)]
    #[test]
    fn identity_and_memory_survive_and_are_private() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("new");
        let address: libp2p::Multiaddr = "/ip4/127.0.0.1/tcp/1".parse().unwrap();
        let (key, remembered) = {
            let data = DataDir::open(&path).unwrap();
            data.remember_peer("n", address.clone());
            (data.identity().unwrap(), data.remembered())
        };
        let data = DataDir::open(&path).unwrap();
        assert_eq!(data.identity().unwrap().public(), key.public());
        assert_eq!(data.remembered(), remembered);
        assert_eq!(remembered.known["n"], [address]);
        let mode = |name: &str| {
            let metadata = std::fs::metadata(path.join(name)).unwrap();
            metadata.permissions().mode() & 0o777
        };
        assert_eq!((mode("identity"), mode("")), (0o600, 0o700));
    }

    #[cfg(unix)]
    #[test]
    fn a_copied_folder_is_noticed_once() {
        let dir = tempfile::tempdir().unwrap();
        let [first, second] = ["first", "second"].map(|name| dir.path().join(name));
        let data = DataDir::open(&first).unwrap();
        data.identity().unwrap();
        assert!(!data.detect_copy());
        drop(data);
        std::fs::create_dir(&second).unwrap();
        std::fs::copy(first.join("neblo.sqlite"), second.join("neblo.sqlite")).unwrap();
        let placed = |folder: &Path| {
            let found = std::fs::metadata(folder.join(IDENTITY_FILE)).unwrap();
            (found.ctime(), found.ctime_nsec())
        };
        // Some systems count the time in steps of milliseconds.
        while std::fs::copy(first.join(IDENTITY_FILE), second.join(IDENTITY_FILE)).is_ok()
            && placed(&first) == placed(&second)
        {}
        let data = DataDir::open(&second).unwrap();
        assert!(data.detect_copy() && !data.detect_copy());
        // A new identity belongs to this folder.
        std::fs::remove_file(second.join(IDENTITY_FILE)).unwrap();
        data.identity().unwrap();
        assert!(!data.detect_copy());
    }

    #[test]
    fn a_real_node_draws_from_the_system() {
        let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [one, other] = dirs.each_ref().map(|dir| DataDir::open(dir.path()).unwrap());
        assert!(matches!(one.randomness(), Randomness::System));
        assert_ne!(one.identity().unwrap().public(), other.identity().unwrap().public());
    }

    #[test]
    fn a_damaged_identity_is_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(IDENTITY_FILE), "x").unwrap();
        let data = DataDir::open(dir.path()).unwrap();
        assert!(data.identity().unwrap_err().hint.unwrap().contains("restore"));
    }
}
