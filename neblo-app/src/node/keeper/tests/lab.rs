//! A keeper with its real ledger, database and folder, and publishers in place of the network.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use neblo_behaviour::OverlayAddr;
use neblo_behaviour::internal::Hit;
use neblo_protocol::Blob;
use parking_lot::RwLock;
use tempfile::TempDir;

use crate::{
    formats::metadata::{
        Metadata,
        kept_copy::{KeptCopy, Owner, Standing},
        lease::{Lease, LeaseId, choose_last_day, derive_key},
        revocation::{RevocationRow, to_prefix},
    },
    frontend::api::KeptState,
    node::keeper::{
        copies::{Beginning, Copies, CopyError, Fault, KeepOrder},
        report::describe_state,
    },
    problem::NodeProblem,
    storage::{
        content::{Content, GROUP, MAX_WINDOW, Manifest, ManifestEntry, MemoryContent, Root},
        index::{KeepingRow, Leases},
        kept_files::estimate_space,
        store::{FILE_NAME, Store},
    },
};

/// It lies on the grid of leases.
pub(super) const FIRST_DAY: u32 = 20_006;

pub(super) struct File {
    pub(super) bytes: Vec<u8>,
    content: MemoryContent,
}

impl File {
    pub(super) fn random(seed: u64, len: usize) -> Arc<Self> {
        let mut bytes = vec![0; len];
        blake3::Hasher::new().update(&seed.to_be_bytes()).finalize_xof().fill(&mut bytes);
        Self::new(bytes)
    }

    fn new(bytes: Vec<u8>) -> Arc<Self> {
        Arc::new(Self { content: MemoryContent::new(bytes.clone()), bytes })
    }

    pub(super) fn root(&self) -> Root {
        self.content.root()
    }
}

#[derive(Clone)]
pub(super) struct Version {
    pub(super) id: LeaseId,
    pub(super) metadata: Metadata,
    pub(super) files: Vec<Arc<File>>,
    pub(super) list: Arc<File>,
    pub(super) last_day: u32,
}

/// A published folder.
pub(super) struct Album {
    secret: [u8; 32],
    pub(super) versions: Vec<Version>,
    /// Whether its publisher is online, and offers the last version.
    pub(super) is_offered: bool,
}

impl Album {
    pub(super) fn latest(&self) -> &Version {
        self.versions.last().unwrap()
    }

    fn add_version(&mut self, files: Vec<Arc<File>>, today: u32) {
        let serial = self.versions.len() as u64;
        let describe = |(nth, file): (usize, &Arc<File>)| {
            // Each version renames all files.
            ManifestEntry { path: format!("{serial}-{nth}"), root: file.root(), len: file.content.len() }
        };
        let manifest = Manifest::new(files.iter().enumerate().map(describe).collect()).unwrap();
        let (list, name) = (File::new(manifest.encode().unwrap()), format!("album {}", self.secret[0]));
        let metadata = Metadata::collection(name, list.root(), list.content.len(), manifest.size());
        let id = LeaseId { key: derive_key(self.secret), serial };
        self.versions.push(Version { id, metadata, files, list, last_day: choose_last_day(today) });
    }

    pub(super) fn sign(&self) -> Lease {
        Lease::sign(self.secret, self.latest().id.serial, self.latest().last_day, &self.latest().metadata).unwrap()
    }
}

pub(super) struct Lab {
    pub(super) dir: TempDir,
    pub(super) owner: Owner,
    /// `None` while the keeper is off.
    running: Option<(Arc<Copies>, Store)>,
    leases: Arc<RwLock<Leases>>,
    pub(super) albums: Vec<Album>,
    /// Members repeat a revocation only until the keeper has heard it with its disk there.
    pending: Vec<RevocationRow>,
    /// The keeper's date.
    pub(super) today: u32,
}

impl Lab {
    /// Starts a node that is no keeper yet.
    pub(super) fn start() -> Self {
        // Thousands of syncs would take minutes on a disk.
        let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let owner = Owner { network: "circle".into(), peer: String::new(), data_dir: String::new() };
        let (albums, pending, leases) = Default::default();
        let mut lab = Self { dir, owner, running: None, leases, albums, pending, today: FIRST_DAY };
        lab.install("first");
        lab
    }

    /// Starts a new computer.
    pub(super) fn install(&mut self, name: &str) {
        self.owner.peer = name.to_owned();
        self.owner.data_dir = self.make_folder(name).to_str().unwrap().to_owned();
        self.restart();
    }

    pub(super) fn make_folder(&self, name: &str) -> PathBuf {
        let path = self.dir.path().join(name);
        fs::create_dir_all(&path).unwrap();
        path
    }

    pub(super) fn data_dir(&self) -> &Path {
        Path::new(&self.owner.data_dir)
    }

    pub(super) fn kill(&mut self) {
        self.running = None;
    }

    pub(super) fn stop(&mut self) {
        self.running.take().iter().for_each(|(copies, _)| copies.close());
    }

    /// Starts the node. If it runs, this kills it first.
    pub(super) fn restart(&mut self) {
        self.kill();
        let store = Store::open(self.data_dir()).unwrap();
        self.leases = Arc::default();
        store.revocations().unwrap().iter().for_each(|row| _ = self.leases.write().add_revocation(row));
        let copies = Copies::open(store.clone(), self.data_dir().to_owned(), self.owner.clone(), self.leases.clone());
        self.running = Some((Arc::new(copies.unwrap()), store));
    }

    pub(super) fn locate_backup(&self) -> PathBuf {
        self.data_dir().join("backup")
    }

    pub(super) fn back_up_database(&mut self) {
        self.stop();
        fs::copy(self.data_dir().join(FILE_NAME), self.locate_backup()).unwrap();
        self.restart();
    }

    pub(super) fn restore_database(&mut self) {
        self.lose_database();
        fs::copy(self.locate_backup(), self.data_dir().join(FILE_NAME)).unwrap();
        self.restart();
    }

    pub(super) fn lose_database(&mut self) {
        self.kill();
        for ending in ["", "-wal", "-shm"] {
            let _is_absent = fs::remove_file(self.data_dir().join(format!("{FILE_NAME}{ending}")));
        }
    }

    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub(super) fn copies(&self) -> &Arc<Copies> {
        &self.running.as_ref().unwrap().0
    }

    pub(super) fn keep(&self, size: u64, dir: Option<&Path>) -> Result<(), NodeProblem> {
        self.copies().configure(KeepOrder::On { size: Some(size), dir: dir.map(Path::to_owned) })
    }

    pub(super) fn publish(&mut self, files: &[&Arc<File>]) -> LeaseId {
        let mut album = Album { secret: [self.albums.len() as u8; 32], versions: Vec::new(), is_offered: true };
        album.add_version(files.iter().copied().cloned().collect(), self.today);
        self.albums.push(album);
        self.albums.last().unwrap().latest().id
    }

    /// Publishes a new version, and takes some files away from all earlier ones.
    pub(super) fn change(&mut self, album: usize, files: Vec<Arc<File>>, withdrawn: &[Root]) -> LeaseId {
        let (album, withdrawn) = (&mut self.albums[album], withdrawn.iter().map(to_prefix).collect());
        let sign = |it: &Version| RevocationRow::sign_files(album.secret, it.id.serial, it.last_day, &withdrawn);
        self.pending.extend(album.versions.iter().flat_map(sign));
        album.add_version(files, self.today);
        album.latest().id
    }

    /// Publishes a new version, and leaves the earlier ones as they are.
    pub(super) fn publish_beside(&mut self, album: usize, files: Vec<Arc<File>>) -> LeaseId {
        self.albums[album].add_version(files, self.today);
        self.albums[album].latest().id
    }

    pub(super) fn announce_change(&mut self, album: usize, serial: u64) {
        let album = &self.albums[album];
        self.pending.extend(RevocationRow::sign_files(album.secret, serial, album.latest().last_day, &[].into()));
    }

    pub(super) fn revoke(&mut self, album: usize, is_final: bool) {
        let album = &mut self.albums[album];
        let sign = |it: &Version| RevocationRow::sign(album.secret, it.id.serial, it.last_day, is_final);
        self.pending.extend(album.versions.iter().map(sign));
        album.is_offered = false;
    }

    pub(super) fn renew(&mut self, album: usize, today: u32) {
        self.albums[album].versions.last_mut().unwrap().last_day = choose_last_day(today);
    }

    pub(super) fn set_offered(&mut self, is_offered: bool) {
        self.albums.iter_mut().for_each(|album| album.is_offered = is_offered);
    }

    /// Lets days pass with a round on each.
    pub(super) fn run_days(&mut self, days: u32) {
        for _ in 0..days {
            self.today += 1;
            self.run_round(usize::MAX);
        }
    }

    /// Does what the rounds of a node do, until nothing is left to do or so many files have arrived.
    pub(super) fn run_round(&mut self, mut budget: usize) {
        let (copies, store) = self.running.clone().unwrap();
        copies.look_at_folder();
        let leftovers = copies.list_leftovers();
        leftovers.iter().filter(|it| it.is_back()).for_each(|it| _ = copies.clear_leftover(&it.path));
        let restored: Vec<_> = copies.take_unrestored().iter().filter_map(|row| RevocationRow::decode(row)).collect();
        let mut news = [restored, self.pending.clone()].concat();
        news.retain(|row| self.leases.write().add_revocation(row));
        store.add_revocations(&news).unwrap();
        self.fill_catalogue();
        copies.record_duty(self.today, true);
        copies.settle(self.today);
        if copies.attached().is_none() {
            return;
        }
        if copies.list_leftovers().is_empty() {
            self.pending.clear();
        }
        let wanted: Vec<_> = {
            let (leases, ledger) = (self.leases.read(), copies.ledger());
            let room = ledger.measure_room(self.today, None);
            let wanted = ledger.list_wanted(&leases, self.today).into_values();
            wanted.filter(|row| ledger.may_admit(&room, row, None)).map(|row| row.lease).collect()
        };
        for lease in wanted {
            let version = self.find_source(lease.id).unwrap();
            let copy = KeptCopy::new(version.metadata.clone(), None, lease, u64::from(self.today) * 86_400);
            let admitted = copies.admit(copy, &begin(version), self.today);
            assert!(matches!(admitted, Ok(()) | Err(CopyError::NoRoom(_) | CopyError::DiskFull)), "{admitted:?}");
        }
        let ids: Vec<_> = copies.ledger().copies.keys().copied().collect();
        for id in ids {
            let done = self.run_job(id, &mut budget);
            assert!(matches!(done, Ok(()) | Err(CopyError::Unavailable | CopyError::DiskFull)), "{done:?}");
        }
        copies.settle(self.today);
        let ledger = copies.ledger();
        let held = ledger.copies.values().filter(|it| it.standing != Standing::Removed);
        assert_eq!(ledger.copies.space(), held.map(|it| it.space).sum::<u64>());
    }

    fn fill_catalogue(&self) {
        let mut leases = self.leases.write();
        for (registration, album) in (0..).zip(&self.albums) {
            leases.remove((OverlayAddr(0), registration));
            if album.is_offered {
                let payload =
                    Blob::new(album.sign().add_to(&album.latest().metadata.encode().unwrap()).unwrap()).unwrap();
                let hit = Hit {
                    key: [0; 32],
                    expiry_day: 0,
                    payload,
                    subgroup: OverlayAddr(0),
                    registration,
                    reference: None,
                };
                leases.insert((hit.subgroup, registration), KeepingRow::read(&hit).unwrap(), self.today);
            }
        }
    }

    fn find_source(&self, id: LeaseId) -> Result<&Version, CopyError> {
        let mut offered = self.albums.iter().filter(|album| album.is_offered).map(Album::latest);
        offered.find(|version| version.id == id).ok_or(CopyError::Unavailable)
    }

    fn run_job(&self, id: LeaseId, budget: &mut usize) -> Result<(), CopyError> {
        let (copies, today) = (self.copies(), self.today);
        let find = || copies.find(id).ok_or(CopyError::Unavailable);
        let check = || {
            let copy = find()?;
            let is_due = copies.ledger().is_check_due(&copy, today);
            if is_due { copies.record_check(copies.check(id, &|| false)?, today) } else { Ok(()) }
        };
        check()?;
        let copy = find()?;
        if copy.is_whole() || !copies.ledger().is_live(&copy, today) {
            return Ok(());
        }
        if copies.list_missing(id)?.is_none() {
            copies.mend_beginning(id, &begin(self.find_source(id)?))?;
            check()?;
        }
        let missing = copies.list_missing(id)?.unwrap();
        if !missing.is_empty() {
            let source = self.find_source(id)?;
            copies.make_space(
                id.key,
                estimate_space(missing.iter().map(|(_, len)| len).sum(), missing.len()),
                today,
            )?;
            for (root, len) in missing {
                *budget = budget.checked_sub(1).ok_or(CopyError::Unavailable)?;
                if find()?.corrupt.contains(&root) {
                    copies.discard_corrupt(id, &root)?;
                }
                let content = &source.files.iter().find(|file| file.root() == root).unwrap().content;
                let sink = copies.attached().unwrap().find(&id.key).open_sink(root, len).unwrap().unwrap().sink;
                assert!(len <= MAX_WINDOW);
                sink.write_slice(0..len, &encode(content, len).unwrap()).and_then(|()| sink.save()).unwrap();
            }
        }
        let findings = copies.prepare_finish(id)?;
        copies.stage_finish(&findings)?;
        copies.finish(findings)?;
        copies.sync_finish(id)
    }

    /// Asks for the beginning of a file as a requester does. Returns whether it comes. Its bytes must be right.
    pub(super) fn is_served(&self, id: LeaseId, file: &File) -> bool {
        let opened = self.copies().read(id, self.today).and_then(|reader| reader.open(&file.root()));
        let len = file.content.len().min(GROUP);
        match opened.map(|content| encode(&*content?, len)) {
            Some(Ok(slice)) => {
                assert!(slice == encode(&file.content, len).unwrap(), "a wrong byte is served");
                return true;
            }
            Some(Err(error)) => self.copies().record_failure(id, &file.root(), Fault::read(&error).unwrap()),
            None => {}
        }
        false
    }

    pub(super) fn find_state(&self, id: LeaseId) -> Option<KeptState> {
        self.copies().find(id).map(|copy| describe_state(&self.copies().ledger(), &copy, self.today))
    }

    /// Returns where the keeper's folder has a file, or would have it.
    pub(super) fn locate(&self, id: LeaseId, file: &File) -> PathBuf {
        self.copies().folder().unwrap().find(&id.key).path().join(hex::encode(file.root()))
    }

    pub(super) fn is_on_disk(&self, id: LeaseId, file: &File) -> bool {
        fs::read(self.locate(id, file)).is_ok_and(|bytes| bytes == file.bytes)
    }

    /// Lists all files of an album, in any version.
    pub(super) fn list_files(&self, album: usize) -> Vec<Arc<File>> {
        let all = self.albums[album].versions.iter().flat_map(|version| &version.files);
        all.map(|file| (file.root(), file.clone())).collect::<BTreeMap<_, _>>().into_values().collect()
    }
}

fn begin(version: &Version) -> Beginning {
    Beginning { content: Some(version.list.bytes.clone()), attributes: Vec::new() }
}

fn encode(content: &dyn Content, len: u64) -> Result<Vec<u8>, crate::storage::content::ContentError> {
    let mut slice = Vec::new();
    content.encode(0..len, &mut slice).map(|()| slice)
}

/// Lists all files below a folder.
pub(super) fn list_below(folder: &Path) -> BTreeSet<PathBuf> {
    let paths = fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { list_below(&path) } else { [path].into() }).collect()
}
