use super::*;
use crate::{
    formats::{
        codes::link::{Kind, Link, Target},
        metadata::Metadata,
    },
    storage::content::{Attributes, Fingerprint, Root},
};

fn open() -> (tempfile::TempDir, Store) {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path()).unwrap();
    (dir, store)
}

fn publication(root: Root) -> Publication {
    Publication {
        row: 0,
        metadata: Metadata::file("a.txt".into(), root, 5),
        path: "/some/a.txt".into(),
        copy: None,
        fingerprint: Fingerprint { len: 5, mtime_ns: -7 },
        patch: None,
        secret_key: [9; 32],
        expiry_day: 20_000,
        created: 77,
        state: PublicationState::Published,
        allow_weak: true,
    }
}

fn entry(name: &str, root: Root) -> Entry {
    Entry {
        name: name.into(),
        path: PathBuf::from("/some").join(name),
        root,
        fingerprint: Fingerprint { len: 1, mtime_ns: 2 },
        patch: None,
    }
}

fn download(root: Root, destination: &str) -> NewDownload {
    NewDownload {
        target: Target::Root(root),
        destination: destination.into(),
        part: format!("{destination}.neblo-part").into(),
        size: 100,
        overwrite: false,
        hidden: false,
        allow_weak: false,
    }
}

#[test]
fn everything_survives_reopening() {
    let (dir, store) = open();
    let row = store.put_publication(&publication([1; 32]), &[entry("x", [3; 32])]).unwrap();
    let id = store.add_download(&download([2; 32], "/tmp/out"), &Default::default()).unwrap();
    store.set_setting("port", "4001").unwrap();
    drop(store);
    let store = Store::open(dir.path()).unwrap();
    assert_eq!(store.publications().unwrap(), [Publication { row, ..publication([1; 32]) }]);
    assert_eq!(store.entries(row).unwrap(), [entry("x", [3; 32])]);
    assert_eq!(store.download(id).unwrap().unwrap().destination, Path::new("/tmp/out"));
    assert_eq!(store.setting("port").unwrap().unwrap(), "4001");
}

#[test]
fn a_database_of_the_first_schema_keeps_consent_to_weak_anonymity() {
    let dir = tempfile::tempdir().unwrap();
    let db = Connection::open(dir.path().join(FILE_NAME)).unwrap();
    db.execute_batch(schema::MIGRATIONS[0]).unwrap();
    db.pragma_update(None, "user_version", 1).unwrap();
    for (byte, accepted) in [(0xab_u8, "1"), (0xcd, "0")] {
        let metadata = Metadata::file("a.txt".into(), [byte; 32], 5).encode().unwrap();
        db.execute(
            "INSERT INTO publications (root, path, mtime_ns, inode, disk_len, metadata, secret_key, expiry_day, created, state)
                 VALUES (?, x'2f61', 2, 3, 5, ?, ?, 20000, 77, 1)",
            rusqlite::params![[byte; 32], metadata, [9_u8; 32]],
        )
        .unwrap();
        let key = format!("weak/{}", hex::encode([byte; 32]));
        db.execute("INSERT INTO settings (key, value) VALUES (?, ?)", [&key, accepted]).unwrap();
    }
    drop(db);
    let store = Store::open(dir.path()).unwrap();
    let allow_weak = |byte| store.publications_of(&[byte; 32]).unwrap()[0].allow_weak;
    assert!(allow_weak(0xab) && !allow_weak(0xcd));
    assert_eq!(store.setting(&format!("weak/{}", "ab".repeat(32))).unwrap(), None);
}

#[test]
fn a_database_of_version_0_1_keeps_its_publications_with_their_files() {
    let dir = tempfile::tempdir().unwrap();
    let db = Connection::open(dir.path().join(FILE_NAME)).unwrap();
    db.pragma_update(None, "foreign_keys", true).unwrap();
    schema::MIGRATIONS[..4].iter().for_each(|step| db.execute_batch(step).unwrap());
    db.pragma_update(None, "user_version", 4).unwrap();
    let folder = Metadata::collection("photos".into(), [1; 32], 90, 1).encode().unwrap();
    db.execute(
        "INSERT INTO publications (id, root, path, mtime_ns, disk_len, metadata, secret_key, expiry_day, created, state, allow_weak, copy)
             VALUES (7, ?, x'2f61', 2, 90, ?, ?, 20000, 77, 1, 1, x'2f62')",
        rusqlite::params![[1_u8; 32], folder, [9_u8; 32]],
    )
    .unwrap();
    db.execute(
        "INSERT INTO collection_entries (publication, name, path, root, len, mtime_ns) VALUES (7, 'x', ?, ?, 1, 2)",
        rusqlite::params![b"/some/x", [3_u8; 32]],
    )
    .unwrap();
    drop(db);
    let store = Store::open(dir.path()).unwrap();
    let kept = store.publication(7).unwrap().unwrap();
    assert_eq!((kept.metadata.name.as_str(), kept.path.as_path()), ("photos", Path::new("/a")));
    assert_eq!((kept.copy.as_deref(), kept.secret_key, kept.created), (Some(Path::new("/b")), [9; 32], 77));
    assert_eq!(store.entries(7).unwrap(), [entry("x", [3; 32])]);
    assert!(store.remove_publication(7).unwrap());
    assert!(store.roots_in_use().unwrap().is_empty());
}

#[test]
fn a_database_of_release_0_2_6_keeps_its_revocations_for_a_batch_and_finds_its_names() {
    let dir = tempfile::tempdir().unwrap();
    let db = Connection::open(dir.path().join(FILE_NAME)).unwrap();
    schema::MIGRATIONS[..14].iter().for_each(|step| db.execute_batch(step).unwrap());
    db.pragma_update(None, "user_version", 14).unwrap();
    let state = r#"{"last_day":7,"allow_weak":false,"is_held":true,"untold":["keeper"]}"#;
    let setting = format!(r#"{{"a1":{state},"b2":{state}}}"#);
    db.execute("INSERT INTO settings VALUES ('revocations for a batch', ?)", [setting]).unwrap();
    let sql =
        "INSERT INTO publications (root, path, mtime_ns, disk_len, metadata, secret_key, expiry_day, created, state)
               VALUES (zeroblob(32), x'2f61', 0, 1, ?, zeroblob(32), 0, 0, 1)";
    db.execute(sql, [Metadata::file("a.txt".into(), [0; 32], 1).encode().unwrap()]).unwrap();
    drop(db);
    let store = Store::open(dir.path()).unwrap();
    let expected = ["a1", "b2"].map(|digits| (digits.to_owned(), state.to_owned()));
    assert_eq!(store.list_posted_revocations().unwrap(), expected);
    assert_eq!(store.setting("revocations for a batch").unwrap(), None);
    assert_eq!(["a.txt", "b.txt"].map(|name| store.publications_named(&[0; 32], name).unwrap().len()), [1, 0]);
}

#[test]
fn content_shared_with_a_removed_publication_is_still_used() {
    let (_dir, store) = open();
    let row = store.put_publication(&publication([1; 32]), &[entry("x", [3; 32]), entry("y", [4; 32])]).unwrap();
    store.put_publication(&publication([2; 32]), &[entry("z", [4; 32])]).unwrap();
    store.put_publication(&publication([3; 32]), &[]).unwrap();
    let mut roots = store.roots_of(row).unwrap();
    assert_eq!(roots, [[1; 32], [3; 32], [4; 32]].into());
    store.remove_publication(row).unwrap();
    store.retain_unused(&mut roots).unwrap();
    assert_eq!(roots, [[1; 32]].into());
}

#[test]
fn a_path_is_found_without_reading_all_publications() {
    let (_dir, store) = open();
    let sql = "EXPLAIN QUERY PLAN SELECT * FROM publications WHERE path = x'2f61' ORDER BY created, id";
    let plan: String = store.read(|db| db.query_row(sql, [], |row| row.get("detail"))).unwrap();
    assert!(plan.contains("publications_by_path"), "{plan}");
}

#[test]
fn publications_are_replaced_changed_and_removed_with_their_entries() {
    let (_dir, store) = open();
    let row = store.put_publication(&publication([1; 32]), &[entry("x", [3; 32])]).unwrap();
    store.put_publication(&Publication { row, ..publication([1; 32]) }, &[entry("y", [4; 32])]).unwrap();
    assert_eq!(store.entries(row).unwrap(), [entry("y", [4; 32])]);
    assert_eq!(store.next_entry_of(row, &[4; 32], "").unwrap(), Some(entry("y", [4; 32])));
    assert_eq!(store.next_entry_of(row, &[4; 32], "y").unwrap(), None);
    assert_eq!(store.roots_in_use().unwrap(), [[1; 32], [4; 32]].into());
    assert!(store.remove_publication(row).unwrap());
    assert!(!store.remove_publication(row).unwrap());
    assert!(store.roots_in_use().unwrap().is_empty());
}

#[test]
fn a_file_is_found_without_reading_all_copies_of_its_content() {
    let (_dir, store) = open();
    let files: Vec<_> = ["a", "b", "c"].map(|name| entry(name, [4; 32])).into();
    let row = store.put_publication(&publication([1; 32]), &files).unwrap();
    store.put_publication(&publication([2; 32]), &[entry("bb", [4; 32])]).unwrap();
    assert_eq!(store.next_entry_of(row, &[4; 32], "a").unwrap().as_ref(), files.get(1));
    assert_eq!(store.next_entry_of(row, &[4; 32], "b").unwrap().as_ref(), files.get(2));
    let sql = "EXPLAIN QUERY PLAN SELECT name FROM collection_entries INDEXED BY entries_by_root
        WHERE root = x'04' AND publication = 1 AND name > 'a' ORDER BY name LIMIT 1";
    let plan: String = store.read(|db| db.query_row(sql, [], |row| row.get("detail"))).unwrap();
    assert!(plan.contains("name>?"), "{plan}");
}

#[test]
fn dates_and_modes_go_with_their_publication() {
    let (_dir, store) = open();
    let row = store.put_publication(&publication([1; 32]), &[entry("x", [3; 32])]).unwrap();
    assert_eq!(store.attributes(row).unwrap(), None);
    let attributes = [Attributes(true, Some(20_000))];
    store.set_attributes(row, &attributes).unwrap();
    assert_eq!(store.attributes(row).unwrap().unwrap(), attributes);
    store.put_publication(&Publication { row, ..publication([1; 32]) }, &[entry("y", [4; 32])]).unwrap();
    assert_eq!(store.attributes(row).unwrap(), None);
}

#[test]
fn the_same_content_can_be_published_under_two_names() {
    let (_dir, store) = open();
    let first = store.put_publication(&publication([1; 32]), &[]).unwrap();
    let metadata = Metadata::file("b.txt".into(), [1; 32], 5);
    let second = store.put_publication(&Publication { metadata, ..publication([1; 32]) }, &[]).unwrap();
    let rows: Vec<_> = store.publications_of(&[1; 32]).unwrap().iter().map(|it| it.row).collect();
    assert_eq!(rows, [first, second]);
    store.remove_publication(first).unwrap();
    assert_eq!(store.publications().unwrap()[0].metadata.name, "b.txt");
}

#[test]
fn an_earlier_path_is_returned_once() {
    let (_dir, store) = open();
    let copy = Some(PathBuf::from("/other/a.txt"));
    let row = store.put_publication(&Publication { copy: copy.clone(), ..publication([1; 32]) }, &[]).unwrap();
    assert_eq!(store.take_copy(row).unwrap(), copy);
    assert_eq!(store.take_copy(row).unwrap(), None);
    assert_eq!(store.take_copy(row + 1).unwrap(), None);
}

#[test]
fn a_failed_write_changes_nothing() {
    let (_dir, store) = open();
    let twice = [entry("x", [3; 32]), entry("x", [4; 32])];
    store.put_publication(&publication([1; 32]), &twice).unwrap_err();
    assert!(store.publications().unwrap().is_empty());
    assert!(store.roots_in_use().unwrap().is_empty());
}

#[test]
fn an_unfinished_download_keeps_its_number() {
    let (_dir, store) = open();
    let id = store.add_download(&download([1; 32], "/a"), &Default::default()).unwrap();
    store.set_download_present(id, 50).unwrap();
    assert!(!store.download(id).unwrap().unwrap().allow_weak);
    store.allow_weak_download(id).unwrap();
    assert!(store.download(id).unwrap().unwrap().allow_weak);
    store.set_download_state(id, DownloadState::Failed, Some("disk full")).unwrap();
    assert_eq!(store.download(id).unwrap().unwrap().error.unwrap(), "disk full");
    assert_eq!(store.add_download(&download([1; 32], "/a"), &Default::default()).unwrap(), id);
    let again = store.download(id).unwrap().unwrap();
    assert_eq!((again.state, again.error, again.present), (DownloadState::Active, None, 50));
    store.set_download_state(id, DownloadState::Done, None).unwrap();
    let other = store.add_download(&download([1; 32], "/a"), &Default::default()).unwrap();
    assert_ne!(other, id);
    let ids = |all: Vec<Download>| all.iter().map(|it| it.id).collect::<Vec<_>>();
    assert!(store.forget_downloads(Some(other)).unwrap().is_empty());
    assert_eq!(ids(store.forget_downloads(None).unwrap()), [id]);
    assert_eq!(ids(store.downloads().unwrap()), [other]);
}

/// Only a power cut, a hostile file or a very large query would show these, so this test reads them back.
#[test]
fn writes_are_synced_and_no_name_goes_into_a_temporary_file() {
    let (_dir, store) = open();
    store.write_lazily(|_| Ok(())).unwrap();
    for (pragma, expected) in [("synchronous", 2), ("fullfsync", 1), ("trusted_schema", 0), ("temp_store", 2)] {
        let value = store.write(|db| db.pragma_query_value(None, pragma, |row| row.get::<_, i32>(0))).unwrap();
        assert_eq!(value, expected, "{pragma}");
    }
}

#[test]
fn deleted_data_leaves_the_disk() {
    let (dir, store) = open();
    let id = store.add_download(&download([1; 32], "/secret-place"), &Default::default()).unwrap();
    store.set_download_state(id, DownloadState::Done, None).unwrap();
    let secret = Publication { path: "/secret-source".into(), ..publication([1; 32]) };
    let row = store.put_publication(&secret, &[]).unwrap();
    let holds = |word: &[u8]| {
        let mut files =
            std::fs::read_dir(dir.path()).unwrap().map(|entry| std::fs::read(entry.unwrap().path()).unwrap());
        files.any(|bytes| bytes.windows(word.len()).any(|at| at == word))
    };
    assert!(holds(b"secret-place") && holds(b"secret-source"));
    store.forget_downloads(Some(id)).unwrap();
    store.remove_publication(row).unwrap();
    assert!(!holds(b"secret-"));
}

#[test]
fn the_size_of_a_folder_is_that_of_its_files_once_it_is_known() {
    let (_dir, store) = open();
    let link = Link { network: "n".into(), root: [1; 32], len: 100, name: "photos".into(), kind: Kind::Collection };
    let folder = NewDownload { target: Target::Link(link), ..download([1; 32], "/photos") };
    let id = store.add_download(&folder, &Default::default()).unwrap();
    store.set_download_size(id, 5000, 70).unwrap();
    assert_eq!(store.add_download(&folder, &Default::default()).unwrap(), id);
    let again = store.download(id).unwrap().unwrap();
    assert_eq!((again.size, again.overhead), (5000, 70));
}

#[cfg(unix)]
#[test]
fn a_drive_without_shared_memory_can_hold_the_database() {
    let dir = tempfile::tempdir().unwrap();
    // SQLite does not follow links to its shared memory.
    std::os::unix::fs::symlink("nowhere", dir.path().join("neblo.sqlite-shm")).unwrap();
    for before in [None, Some("b".to_owned())] {
        let store = Store::open(dir.path()).unwrap();
        assert_eq!(store.setting("a").unwrap(), before);
        store.set_setting("a", "b").unwrap();
        store.wipe().unwrap();
    }
}

#[test]
fn a_damaged_or_later_database_is_named_with_the_next_step() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(FILE_NAME);
    std::fs::write(&path, vec![7; 8192]).unwrap();
    let error = Store::open(dir.path()).unwrap_err();
    assert!(matches!(error, StoreError::Corrupt { .. }), "{error}");
    let text = error.to_string();
    assert!(text.contains(&path.display().to_string()) && text.contains("neblo.sqlite* away"), "{text}");
    std::fs::remove_file(&path).unwrap();
    drop(Store::open(dir.path()).unwrap());
    let connection = rusqlite::Connection::open(&path).unwrap();
    connection.pragma_update(None, "user_version", 99).unwrap();
    drop(connection);
    let error = Store::open(dir.path()).unwrap_err();
    assert!(matches!(error, StoreError::Newer { found: 99, .. }), "{error}");
    let nowhere = Store::open(&dir.path().join("none")).unwrap_err();
    assert!(matches!(nowhere, StoreError::Open { .. }), "{nowhere}");
}

#[cfg(unix)]
#[test]
fn only_the_owner_can_read_the_keys() {
    use std::os::unix::fs::PermissionsExt;
    let (_dir, store) = open();
    store.set_setting("a", "b").unwrap();
    for entry in std::fs::read_dir(store.path().parent().unwrap()).unwrap() {
        let mode = entry.unwrap().metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0);
    }
}

#[tokio::test]
async fn async_code_can_use_it() {
    let (_dir, store) = open();
    store.run(|store| store.set_setting("k", "v")).await.unwrap();
    assert_eq!(store.run(|store| store.setting("k")).await.unwrap().unwrap(), "v");
}

#[test]
fn sources_above_at_and_below_a_path_are_related_to_it() {
    let (_dir, store) = open();
    let paths = ["/a/", "/a/b", "/a/b/c", "/a/b/c/d", "/a/b 2", "/a/b/c 2", "/a/b/e", "/f"];
    for (number, path) in (1..).zip(paths) {
        store.put_publication(&Publication { path: path.into(), ..publication([number; 32]) }, &[]).unwrap();
    }
    let mut found: Vec<_> =
        store.list_related_sources(Path::new("/a/b/c")).unwrap().into_iter().map(|it| it.path).collect();
    found.sort();
    assert_eq!(found, paths[..4].iter().map(PathBuf::from).collect::<Vec<_>>());
}

/// Returns the steps of the database for the whole life of one download.
fn count_steps_of_download(store: &Store) -> usize {
    let steps = store.count_steps();
    let new = download([0; 32], "/elsewhere/one");
    assert_eq!(store.last_download_of(&[0; 32]).unwrap(), None);
    assert!(store.downloads_to(&new.destination).unwrap().is_empty());
    assert!(store.list_related_sources(&new.destination).unwrap().is_empty());
    assert!(store.partial_downloads().unwrap().is_empty());
    let id = store.add_download(&new, &Default::default()).unwrap();
    store.set_download_state(id, DownloadState::Done, None).unwrap();
    assert_eq!(store.forget_downloads(Some(id)).unwrap().len(), 1);
    steps.load(std::sync::atomic::Ordering::Relaxed)
}

#[test]
fn a_download_reads_no_finished_downloads_and_no_publications() {
    const OTHERS: u8 = 250;
    let (_dir, store) = open();
    let alone = count_steps_of_download(&store);
    for number in 1..=OTHERS {
        let id = store.add_download(&download([number; 32], &format!("/tmp/{number}")), &Default::default()).unwrap();
        store.set_download_state(id, DownloadState::Done, None).unwrap();
        let shared = Publication { path: format!("/shared/{number}").into(), ..publication([number; 32]) };
        store.put_publication(&shared, &[]).unwrap();
    }
    let among_others = count_steps_of_download(&store);
    assert!(among_others < alone + usize::from(OTHERS), "{alone} steps alone, and {among_others} among others");
}

#[test]
fn the_last_download_that_fits_can_be_resumed() {
    let (_dir, store) = open();
    let add = |number: usize| store.add_download(&download([1; 32], &format!("/tmp/{number}")), &Default::default());
    let ids: Vec<_> = (0..MAX_DOWNLOADS).map(|number| add(number).unwrap()).collect();
    assert_eq!(add(0).unwrap(), ids[0]);
    assert!(matches!(add(MAX_DOWNLOADS), Err(StoreError::TooMany { .. })));
}

#[test]
fn a_failed_download_with_data_stays_in_the_list_longer_than_finished_ones() {
    let (_dir, store) = open();
    let add =
        |number: usize| store.add_download(&download([1; 32], &format!("/tmp/{number}")), &Default::default()).unwrap();
    let (failed, done) = (add(0), add(1));
    store.set_download_present(failed, 50).unwrap();
    store.set_download_state(failed, DownloadState::Failed, None).unwrap();
    store.set_download_state(done, DownloadState::Done, None).unwrap();
    for number in 2..=MAX_DOWNLOADS {
        add(number);
    }
    assert!(store.download(failed).unwrap().is_some() && store.download(done).unwrap().is_none());
}
