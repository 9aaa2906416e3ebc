//! Tests following on the disk, with a publisher that is only a list of files.

#[cfg(unix)]
use std::os::unix::fs::symlink;
use std::time::{Duration, UNIX_EPOCH};

use proptest::{prelude::*, test_runner::RngSeed};

use super::{super::staging::sort_staging, *};

/// A folder by path and content.
type Tree = BTreeMap<String, String>;

/// Where the follower's node ends during a version.
#[derive(Clone, Copy, Debug)]
enum Crash {
    /// After this many files have arrived.
    Fetching(usize),
    /// When it saves its list for the first or second time.
    Saving(usize),
}

struct Follower {
    dir: tempfile::TempDir,
    /// Its database.
    saved: Option<Vec<u8>>,
    /// The contents that it has fetched for the last version.
    fetched: Vec<String>,
    /// Those of each version.
    empty_folders: Vec<String>,
}

impl Follower {
    fn new() -> Self {
        Self { dir: tempfile::tempdir().unwrap(), saved: None, fetched: Vec::new(), empty_folders: Vec::new() }
    }

    fn path(&self, inside: &str) -> PathBuf {
        self.dir.path().join("trip").join(inside)
    }

    fn read(&self) -> Tree {
        let files = walk(&self.path("")).map(|folder| folder.files).unwrap_or_default();
        files.into_iter().map(|(name, path)| (name, fs::read_to_string(path).unwrap())).collect()
    }

    /// Takes the same steps as a download. `None` after a crash.
    fn update(&mut self, version: &Tree, crash: Option<Crash>) -> Option<Outcome> {
        let mut items: Vec<_> = version.iter().map(|(path, text)| Item::of(path, text.as_bytes())).collect();
        let (staging, written) = (self.dir.path().join("staging"), self.saved.as_deref().map(Written::decode));
        let mut mirror = Mirror::new(&self.dir.path().join("trip"), &staging, true, written, false);
        let unreachable = mirror.leave_out_unreachable(&mut items);
        let absent = mirror.list_absent(&items);
        let mut complete = sort_staging(&staging, &absent).unwrap();
        mirror.copy_known(&absent, &mut complete);
        self.fetched.clear();
        for path in absent.iter().map(|item| &item.entry.path).filter(|path| !complete.contains(*path)) {
            if matches!(crash, Some(Crash::Fetching(after)) if after == self.fetched.len()) {
                return None;
            }
            create_parent(&staging.join(path)).unwrap();
            fs::write(staging.join(path), &version[path]).unwrap();
            self.fetched.push(version[path].clone());
        }
        // Downloads get the publisher's day.
        for item in &absent {
            let file = File::options().write(true).open(staging.join(&item.entry.path)).unwrap();
            file.set_modified(UNIX_EPOCH + Duration::from_secs(86_400)).unwrap();
        }
        let mut saves = 0..;
        let save = |written: &Written| match (crash, saves.next()) {
            (Some(Crash::Saving(at)), Some(now)) if at == now => Err(NodeProblem::failed("the node is killed")),
            _ => written.encode().map(|bytes| self.saved = Some(bytes)),
        };
        let mut outcome = mirror.commit(&items, &self.empty_folders, save).ok()?;
        outcome.missing.extend(unreachable);
        Some(outcome)
    }
}

fn tree<const N: usize>(files: [(&str, &str); N]) -> Tree {
    files.into_iter().map(|(path, text)| (path.to_owned(), text.to_owned())).collect()
}

#[test]
fn an_edited_file_stays_beside_the_new_version_and_its_user_hears_of_it_once() {
    let mut ben = Follower::new();
    ben.update(&tree([("packing.txt", "tent")]), None);
    fs::write(ben.path("packing.txt"), "mine").unwrap();
    let told = ben.update(&tree([("packing.txt", "tent, map")]), None).unwrap().conflicts;
    assert_eq!(told, [("trip/packing.txt".to_owned(), "trip/packing (shared version).txt".to_owned())]);
    let last = tree([("packing.txt", "tent, map, boots")]);
    assert_eq!(ben.update(&last, None).unwrap().conflicts, []);
    assert_eq!(ben.read(), tree([("packing.txt", "mine"), ("packing (shared version).txt", "tent, map, boots")]));
    // Ben gives up his own file.
    fs::remove_file(ben.path("packing.txt")).unwrap();
    ben.update(&last, None);
    assert_eq!((ben.read(), ben.fetched.len()), (last, 0));
}

#[test]
fn deleted_files_stay_and_moved_ones_move_without_a_download() {
    let mut ben = Follower::new();
    ben.update(&tree([("old/a", "1"), ("b", "2"), ("c", "3"), ("gone", "4"), ("notes", "5"), ("day/x", "6")]), None);
    ben.update(&tree([("new/a", "1"), ("b", "3"), ("c", "2"), ("copy", "2"), ("notes/one", "5"), ("day", "6")]), None);
    let expected =
        [("new/a", "1"), ("b", "3"), ("c", "2"), ("copy", "2"), ("notes/one", "5"), ("day", "6"), ("gone", "4")];
    assert_eq!((ben.read(), ben.fetched.len()), (tree(expected), 0));
    assert!(!ben.path("old").exists());
    let told = ben.update(&tree([("gone/now", "7")]), None).unwrap().set_aside;
    assert_eq!((told.len(), ben.read()["gone (old)"].as_str()), (1, "4"));
}

#[cfg(unix)]
#[test]
fn what_the_user_has_removed_stays_away_until_its_publisher_changes_it() {
    let mut ben = Follower { empty_folders: vec!["drafts".into()], ..Follower::new() };
    let mut version = tree([("seen", "1"), ("ugly name", "2"), ("day/a", "3"), ("large", "4"), ("stays", "5")]);
    ben.update(&version, None);
    fs::remove_file(ben.path("seen")).unwrap();
    fs::rename(ben.path("ugly name"), ben.path("nice name")).unwrap();
    ["day", "drafts"].iter().for_each(|folder| fs::remove_dir_all(ben.path(folder)).unwrap());
    fs::rename(ben.path("large"), ben.dir.path().join("large")).unwrap();
    symlink("../large", ben.path("large")).unwrap();
    assert_eq!(
        ben.update(&version, None).unwrap().removed,
        ["trip/day/a", "trip/large", "trip/seen", "trip/ugly name"]
    );
    // The publisher takes one away for a while, and moves another. The follower's node crashes.
    ben.update(&tree([("stays", "5")]), None);
    version.remove("day/a");
    version.extend(tree([("monday/a", "3"), ("new", "6")]));
    ben.update(&version, Some(Crash::Saving(1)));
    assert_eq!(ben.update(&version, None).unwrap().removed, [""; 0]);
    assert_eq!(ben.read(), tree([("new", "6"), ("nice name", "2"), ("stays", "5")]));
    assert!(!ben.path("drafts").exists());

    version.extend(tree([("seen", "changed"), ("large", "larger")]));
    let outcome = ben.update(&version, None).unwrap();
    assert_eq!((outcome.returned, outcome.conflicts.len()), (vec!["trip/seen".to_owned()], 1));
    assert_eq!(fs::read_to_string(ben.path("large")).unwrap(), "4");
    assert_eq!(ben.read()["large (shared version)"], "larger");

    let mut written = Written::decode(ben.saved.as_ref().unwrap());
    assert!(written.restore_removed(ben.dir.path()));
    ben.saved = Some(written.encode().unwrap());
    ben.update(&version, None);
    assert!(["ugly name", "monday/a", "drafts"].iter().all(|it| ben.path(it).exists()));
}

#[cfg(unix)]
#[test]
fn a_link_in_place_of_a_folder_stays_and_waits_for_its_drive() {
    // On Linux, this is another disk than that of the followed folder.
    let drive = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
    let (mut ben, [films, away]) = (Follower::new(), ["films", "away"].map(|name| drive.path().join(name)));
    ben.update(&tree([("films/1", "one"), ("films/2", "two")]), None);
    fs::create_dir(&films).unwrap();
    ["1", "2"].iter().for_each(|name| move_file(&ben.path("films").join(name), &films.join(name)).unwrap());
    fs::remove_dir(ben.path("films")).unwrap();
    symlink(&films, ben.path("films")).unwrap();
    let version = tree([("films/1", "changed"), ("films/new/3", "three"), ("moved", "two"), ("a", "beside")]);

    fs::rename(&films, &away).unwrap();
    let waiting = ben.update(&tree([("films/1", "changed"), ("films/2", "two"), ("a", "beside")]), None).unwrap();
    assert!(matches!(&waiting.missing[..], [one] if one.why.contains("connect its drive")), "{waiting:?}");
    assert_eq!((waiting.removed.len(), &ben.fetched), (0, &vec!["beside".to_owned()]));
    fs::rename(&away, &films).unwrap();

    let outcome = ben.update(&version, None).unwrap();
    assert_eq!((outcome.missing.len(), outcome.returned.len(), ben.fetched.len()), (0, 0, 2), "{outcome:?}");
    assert!(version.iter().all(|(path, text)| fs::read_to_string(ben.path(path)).unwrap() == *text));
    assert!(ben.path("films").is_symlink());
    assert_eq!(walk(&films).unwrap().files.len(), 2);
}

#[test]
fn an_edit_during_the_download_is_not_replaced() {
    let mut ben = Follower::new();
    ben.update(&tree([("a", "old")]), None);
    let (staging, items) = (ben.dir.path().join("staging"), [Item::of("a", b"new")]);
    let written = ben.saved.as_deref().map(Written::decode);
    let mut mirror = Mirror::new(&ben.dir.path().join("trip"), &staging, true, written, true);
    assert_eq!(mirror.list_absent(&items).len(), 1);
    fs::create_dir(&staging).unwrap();
    fs::write(staging.join("a"), "new").unwrap();
    // At the last moment, when the plan is made.
    let mut edit = Some(|| fs::write(ben.path("a"), "own").unwrap());
    let edit_once = |_: &Written| {
        edit.take().into_iter().for_each(|edit| edit());
        Ok(())
    };
    assert_eq!(mirror.commit(&items, &[], edit_once).unwrap().missing.len(), 1);
    assert_eq!(ben.read(), tree([("a", "own")]));
}

#[test]
fn another_name_fits_the_disk_and_is_free_in_the_version() {
    let taken = BTreeSet::from(["a/b (old).txt".to_owned()]);
    assert_eq!(list_other_names("a/B.txt", OLD, &taken).next().unwrap(), "a/B (old 2).txt");
    assert_eq!(list_other_names(".profile", OLD, &taken).next().unwrap(), ".profile (old)");
    assert!(list_other_names(&"\u{e9}".repeat(127), SHARED, &taken).next().unwrap().len() <= MAX_NAME);
}

#[derive(Clone, Debug)]
enum Event {
    /// The publisher writes one of a few contents, so that some are there twice.
    Publish(String, u8),
    PublisherRenames(String, String),
    PublisherDeletes(String),
    ReceiverWrites(String),
    ReceiverRenames(String, String),
    ReceiverDeletes(String),
    Update(Option<Crash>),
}

fn draw_event() -> impl Strategy<Value = Event> {
    let paths = ["a", "b.txt", "c", "a/x", "a/y", "c/x", "c/x/z", "b (shared version).txt", "a (old)"];
    let path = || prop::sample::select(paths.to_vec()).prop_map(str::to_owned);
    let crash = prop_oneof![(0..3usize).prop_map(Crash::Fetching), (0..2usize).prop_map(Crash::Saving)];
    prop_oneof![
        4 => (path(), 0..12u8).prop_map(|(path, content)| Event::Publish(path, content)),
        2 => (path(), path()).prop_map(|(from, to)| Event::PublisherRenames(from, to)),
        1 => path().prop_map(Event::PublisherDeletes),
        2 => path().prop_map(Event::ReceiverWrites),
        1 => (path(), path()).prop_map(|(from, to)| Event::ReceiverRenames(from, to)),
        1 => path().prop_map(Event::ReceiverDeletes),
        5 => prop::option::weighted(0.3, crash).prop_map(Event::Update),
    ]
}

/// Adds a file in place of all that is in its way.
fn insert(version: &mut Tree, path: String, text: String) {
    version.retain(|other, _| !other.starts_with(&format!("{path}/")) && !path.starts_with(&format!("{other}/")));
    version.insert(path, text);
}

/// `lost` are the contents that the user has ever deleted, moved or overwritten. Only those may stay away.
fn check_update(ben: &mut Follower, version: &Tree, lost: &BTreeSet<String>, crash: Option<Crash>) {
    let is_own = |text: &String| text.starts_with("own");
    let before = ben.read();
    let outcome = ben.update(version, crash);
    let after = ben.read();
    for own in before.values().filter(|text| is_own(text)) {
        assert!(after.values().any(|text| text == own), "{own} is lost: {before:?} became {after:?}");
    }
    assert!(ben.fetched.iter().all(|text| !before.values().any(|there| there == text)), "{:?} was there", ben.fetched);
    let Some(outcome) = outcome else { return };
    assert_eq!(outcome.missing, []);
    assert!(!ben.dir.path().join("staging").exists());
    for (path, text) in version.iter().filter(|(_, text)| !lost.contains(*text)) {
        let taken = BTreeSet::new();
        let is_beside = list_other_names(path, SHARED, &taken).take(9).any(|other| after.get(&other) == Some(text));
        assert!(
            after.get(path) == Some(text) || is_beside && after.get(path) == before.get(path),
            "{path} in {after:?}"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_follower_gets_the_last_version_and_loses_nothing_of_its_user(events in prop::collection::vec(draw_event(), 1..40)) {
        let (mut ben, mut version) = (Follower::new(), tree([("readme", "hello")]));
        let (mut is_untouched, mut lost) = (true, BTreeSet::new());
        for (number, event) in events.into_iter().enumerate() {
            let before = if matches!(event, Event::Update(_)) { Tree::new() } else { ben.read() };
            match event {
                Event::Publish(path, content) => insert(&mut version, path, format!("pub {content:03}")),
                Event::PublisherRenames(from, to) => version.remove(&from).into_iter().for_each(|text| insert(&mut version, to.clone(), text)),
                Event::PublisherDeletes(path) => drop(version.remove(&path)),
                // As long as the publisher's files, so that only the bytes differ.
                Event::ReceiverWrites(path) => {
                    let written = create_parent(&ben.path(&path)).and_then(|()| fs::write(ben.path(&path), format!("own {number:03}")));
                    is_untouched &= written.is_err();
                }
                Event::ReceiverRenames(from, to) => is_untouched &= fs::rename(ben.path(&from), ben.path(&to)).is_err(),
                Event::ReceiverDeletes(path) => drop(fs::remove_file(ben.path(&path))),
                Event::Update(crash) => check_update(&mut ben, &version, &lost, crash),
            }
            let after = ben.read();
            lost.extend(before.into_iter().filter(|(path, text)| after.get(path) != Some(text)).map(|(_, text)| text));
        }
        check_update(&mut ben, &version, &lost, None);
        let after = ben.read();
        prop_assert!(!is_untouched || version.iter().all(|(path, text)| after.get(path) == Some(text) || lost.contains(text) && !after.contains_key(path)), "a false conflict in {after:?}");
    }
}
