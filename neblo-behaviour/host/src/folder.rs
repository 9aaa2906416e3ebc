//! A storage in a folder.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;

use data_encoding::HEXLOWER;
use libp2p::{Multiaddr, identity::Keypair};
use neblo_behaviour::OverlayAddr;
use neblo_behaviour::topic::PostRecord;
use neblo_durable::{create_folder, replace_file};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::Cause;
use crate::cause::explain_file;
use crate::{error::Error, membership::Membership, post_files::PostFiles, saved_state::SavedState, storage::Storage};

const IDENTITY: &str = "identity";
const MEMBERSHIP: &str = "membership.json";
const STATE: &str = "state.json";
const POSTS: &str = "posts";

/// A [`Storage`] in a folder of its own. On Unix, only its owner can read the files. One host at a time can use it.
#[derive(Debug)]
pub struct Folder {
    path: PathBuf,
    state: Arc<StateWriter>,
    writer: Option<(SyncSender<()>, JoinHandle<()>)>,
    lock: File,
}

/// Saves the latest state, for the writer's thread and for [`Storage::flush`].
#[derive(Debug)]
struct StateWriter {
    path: PathBuf,
    /// The state that is not on the disk yet.
    unsaved: Mutex<Option<StateFile>>,
    /// An older state must not be written last.
    writing: Mutex<()>,
}

impl StateWriter {
    fn write(&self) -> Result<(), Error> {
        let _alone = self.writing.lock();
        let Some(state) = self.unsaved.lock().take() else { return Ok(()) };
        write_json(&self.path, &state).inspect_err(|_| _ = self.unsaved.lock().get_or_insert(state))
    }
}

impl Folder {
    /// Opens the folder, and creates it if needed.
    ///
    /// # Errors
    ///
    /// It cannot be written, another host uses it, or its saved state is damaged. Ignoring the damage could readmit removed members.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, Error> {
        let path = path.as_ref();
        let folder = Self::try_open(path).map_err(|error| explain(path, error))?;
        if let Some(Err(error)) = folder.read(STATE)?.map(|bytes| serde_json::from_slice::<StateFile>(&bytes)) {
            let file = path.join(STATE);
            let text =
                format!("cannot use {}: {error}; without this file, the node asks its circle again", file.display());
            return Err(Error::Storage(Cause::with_text(text, error)));
        }
        Ok(folder)
    }

    fn try_open(path: &Path) -> io::Result<Self> {
        // The program may change its working directory later.
        let path = std::path::absolute(path)?;
        create_folder(&path, |path| fs::create_dir_all(path))?;
        let lock = File::options().create(true).append(true).read(true).open(path.join("lock"))?;
        lock.try_lock().map_err(|error| io::Error::other(LockError(error)))?;
        // One pending signal is enough: the next write saves all changes.
        let (changed, changes) = sync_channel(1);
        let state =
            Arc::new(StateWriter { path: path.join(STATE), unsaved: Mutex::default(), writing: Mutex::default() });
        let writer = state.clone();
        let write = move || {
            while changes.recv().is_ok() {
                if let Err(error) = writer.write() {
                    tracing::warn!(target: "neblo", %error, "cannot remember the network");
                }
            }
        };
        let thread = std::thread::Builder::new().name("neblo-folder".to_owned()).spawn(write)?;
        Ok(Self { path, state, writer: Some((changed, thread)), lock })
    }

    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, Error> {
        match fs::read(self.path.join(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => read.map(Some).map_err(|error| explain(&self.path.join(name), error)),
        }
    }
}

impl Drop for Folder {
    /// Waits until the last change is saved, and then unlocks the folder.
    fn drop(&mut self) {
        if let Some((changed, thread)) = self.writer.take() {
            drop(changed);
            let _panicked = thread.join();
        }
        // Closing is not enough: a child process shares all open files until it has started its program.
        let _closed_soon = self.lock.unlock();
    }
}

impl Storage for Folder {
    fn load_identity(&self) -> Result<Keypair, Error> {
        let path = self.path.join(IDENTITY);
        if let Some(bytes) = self.read(IDENTITY)? {
            return Keypair::from_protobuf_encoding(&bytes).map_err(|error| explain(&path, error));
        }
        let key = Keypair::generate_ed25519();
        let bytes = key.to_protobuf_encoding().map_err(|error| explain(&path, error))?;
        replace_file(&path, &bytes).map_err(|error| explain(&path, error))?;
        Ok(key)
    }

    fn load_membership(&self) -> Result<Option<Membership>, Error> {
        let parsed = self.read(MEMBERSHIP)?.map(|bytes| serde_json::from_slice(&bytes)).transpose();
        parsed.map_err(|error| explain(&self.path.join(MEMBERSHIP), error))
    }

    fn save_membership(&self, membership: &Membership) -> Result<(), Error> {
        write_json(&self.path.join(MEMBERSHIP), membership)
    }

    fn load(&self) -> SavedState {
        let file = self.read(STATE).ok().flatten().and_then(|bytes| serde_json::from_slice::<StateFile>(&bytes).ok());
        file.unwrap_or_default().into()
    }

    fn save(&self, state: &SavedState) {
        *self.state.unsaved.lock() = Some(state.clone().into());
        let _is_pending = self.writer.as_ref().map(|(changed, _)| changed.try_send(()));
    }

    fn flush(&self) -> Result<(), Error> {
        self.state.write()
    }

    fn load_posts(&self) -> Option<Vec<Vec<u8>>> {
        Some(PostFiles::new(self.path.join(POSTS)).load())
    }

    fn save_posts(&self, records: &[PostRecord]) -> Result<(), Error> {
        PostFiles::new(self.path.join(POSTS)).save(records)
    }
}

#[derive(Debug, thiserror::Error)]
#[error("another node may use it: {0}")]
struct LockError(#[source] TryLockError);

fn explain(path: &Path, error: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::Storage(explain_file(path, error))
}

fn write_json(path: &Path, value: &impl Serialize) -> Result<(), Error> {
    let bytes = serde_json::to_vec(value).map_err(|error| explain(path, error))?;
    replace_file(path, &bytes).map_err(|error| explain(path, error))
}

/// A [`SavedState`] as JSON.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct StateFile {
    ports: Vec<(Multiaddr, u16)>,
    known: Vec<Multiaddr>,
    first_relays: Vec<(u128, String)>,
    has_founded: bool,
    public_addresses: Vec<Multiaddr>,
    /// In hex digits.
    circle: String,
    ipfs_hosts: Vec<Multiaddr>,
    given_out: Vec<IpAddr>,
    has_told_address: bool,
    needs_vpn: bool,
}

impl From<SavedState> for StateFile {
    fn from(state: SavedState) -> Self {
        Self {
            ports: state.ports.into_iter().collect(),
            known: state.known,
            first_relays: state.first_relays.into_iter().map(|(group, peer)| (group.0, peer.to_string())).collect(),
            has_founded: state.has_founded,
            public_addresses: state.public_addresses,
            circle: HEXLOWER.encode(&state.circle),
            ipfs_hosts: state.ipfs_hosts,
            given_out: state.given_out,
            has_told_address: state.has_told_address,
            needs_vpn: state.needs_vpn,
        }
    }
}

impl From<StateFile> for SavedState {
    fn from(file: StateFile) -> Self {
        let read_relay = |(group, peer): (u128, String)| Some((OverlayAddr(group), peer.parse().ok()?));
        Self {
            ports: file.ports.into_iter().collect(),
            known: file.known,
            first_relays: file.first_relays.into_iter().filter_map(read_relay).collect(),
            has_founded: file.has_founded,
            public_addresses: file.public_addresses,
            circle: HEXLOWER.decode(file.circle.as_bytes()).unwrap_or_default(),
            ipfs_hosts: file.ipfs_hosts,
            given_out: file.given_out,
            has_told_address: file.has_told_address,
            needs_vpn: file.needs_vpn,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_keeps_its_node_and_has_one_user() {
        let dir = tempfile::tempdir().unwrap();
        let folder = Folder::open(dir.path()).unwrap();
        assert!(Folder::open(dir.path()).is_err());
        let identity = folder.load_identity().unwrap().public();
        let first_relays = vec![(OverlayAddr(u128::MAX), identity.to_peer_id())];
        let state = SavedState { first_relays, circle: vec![1, 2], ..SavedState::default() };
        folder.save(&state);
        let _copy_of_a_starting_child = folder.lock.try_clone().unwrap();
        drop(folder);
        let folder = Folder::open(dir.path()).unwrap();
        assert_eq!((folder.load(), folder.load_identity().unwrap().public()), (state, identity));
        fs::write(dir.path().join(MEMBERSHIP), "{").unwrap();
        assert!(folder.load_membership().is_err());
    }

    #[test]
    fn a_flush_fails_until_the_state_is_saved() {
        let dir = tempfile::tempdir().unwrap();
        let folder = Folder::open(dir.path()).unwrap();
        fs::create_dir(dir.path().join(STATE)).unwrap();
        let state = SavedState { circle: vec![1, 2], ..SavedState::default() };
        folder.save(&state);
        assert!(folder.flush().unwrap_err().to_string().contains(STATE));
        fs::remove_dir(dir.path().join(STATE)).unwrap();
        folder.flush().unwrap();
        assert_eq!(folder.load(), state);
    }
}
