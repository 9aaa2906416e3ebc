//! Values in a file.

use std::io::ErrorKind;
use std::path::Path;

use neblo_behaviour::store::{Change, SqliteBackend};

use super::values::create_signer;
use super::*;

/// Starts the nodes one after the other, each with its file.
async fn start_all(nodes: &mut [Node], folder: &Path, build: fn() -> Builder) -> Vec<Store> {
    let (mut stores, mut known) = (Vec::new(), Vec::new());
    for (number, node) in nodes.iter_mut().enumerate() {
        node.restart_unjoined().await;
        // The former store has to close the file meanwhile.
        let path = folder.join(number.to_string());
        let backend = tokio::task::spawn_blocking(|| SqliteBackend::open(path)).await.unwrap().unwrap();
        stores.push(start_store(node.handle(), build().with_backend(backend)).await);
        node.handle().subscribe(known.clone()).await.unwrap();
        known.push(node.address());
    }
    stores
}

#[test]
fn values_are_readable_after_all_nodes_have_crashed_or_shut_down() {
    run(async |net| {
        net.configure(|config| config.with_subgroups(false));
        let folder = tempfile::tempdir().unwrap();
        let (mut values, mut nodes) = (Vec::new(), join_all((0..4).map(|_| net.start_unjoined_node())).await);
        for start in 0..3 {
            let stores = start_all(&mut nodes, folder.path(), build_hashed).await;
            expect_values(&stores[3], &values).await;
            values.extend(put_values(&stores[0], start * 15..start * 15 + 15).await);
            if start == 1 {
                join_all(nodes.iter().map(async |node| node.handle().shutdown().await.unwrap())).await;
            }
            nodes.iter().for_each(Node::kill);
        }
    });
}

#[test]
fn the_bytes_of_a_deleted_record_leave_the_disk() {
    run(async |net| {
        net.configure(|config| config.with_subgroups(false));
        let folder = tempfile::tempdir().unwrap();
        let mut nodes = join_all((0..2).map(|_| net.start_unjoined_node())).await;
        let stores = start_all(&mut nodes, folder.path(), build_signed).await;
        let (signer, end) = (create_signer(), net.clock().system_time() + DAY);
        let record = SignedRecord::sign_in_the_clear(&signer, "paste", 1, "my password ".repeat(900), end).unwrap();
        let is_on_disk = || {
            let mut files =
                std::fs::read_dir(&folder).unwrap().map(|file| std::fs::read(file.unwrap().path()).unwrap());
            files.any(|bytes| String::from_utf8_lossy(&bytes).contains("my password"))
        };
        stores[0].put(record.key(), record.to_bytes(), DAY).await.unwrap();
        assert!(is_on_disk());
        stores[0].delete(&signer, &record).await.unwrap();
        assert!(!is_on_disk());
    });
}

#[test]
fn a_file_behaves_like_memory() {
    let folder = tempfile::tempdir().unwrap();
    let file = SqliteBackend::open(folder.path().join("values")).unwrap();
    let results = [Box::new(file) as Box<dyn Backend>, Box::new(MemoryBackend::default())].map(|mut backend| {
        let insert = |at, byte| Change::Insert { address: OverlayAddr(at), header: [byte; 32], body: vec![byte; 3] };
        backend.write(vec![insert(u128::MAX, 1), insert(0, 2), insert(256, 3), insert(255, 4), insert(7, 5)]).unwrap();
        backend.write(vec![insert(0, 6), Change::Remove { address: OverlayAddr(7) }]).unwrap();
        let bodies = [0, 7].map(|at| backend.read(OverlayAddr(at)).unwrap());
        let lists = [(0, u128::MAX, 9), (0, u128::MAX, 2), (255, 256, 9), (9, 1, 9)];
        (bodies, lists.map(|(first, last, limit)| backend.list(OverlayAddr(first)..=OverlayAddr(last), limit).unwrap()))
    });
    assert_eq!(results[0], results[1]);
    assert_eq!(results[0].1.each_ref().map(Vec::len), [4, 2, 2, 0]);
}

#[test]
fn a_file_of_another_program_or_another_store_is_refused_and_stays_as_it_is() {
    let folder = tempfile::tempdir().unwrap();
    let (text, used, other) = (folder.path().join("text"), folder.path().join("used"), folder.path().join("other"));
    std::fs::write(&text, "a letter\n".repeat(100)).unwrap();
    drop(SqliteBackend::open(&other).unwrap());
    // The application id is at this place in SQLite's header.
    let mut database = std::fs::read(&other).unwrap();
    database[68] ^= 1;
    std::fs::write(&other, &database).unwrap();
    let _in_use = SqliteBackend::open(&used).unwrap();
    for path in [&text, &other] {
        let before = std::fs::read(path).unwrap();
        let error = SqliteBackend::open(path).unwrap_err();
        assert!(error.to_string().contains(path.to_str().unwrap()), "{error}");
        assert_eq!(std::fs::read(path).unwrap(), before);
    }
    assert_eq!(SqliteBackend::open(&other).unwrap_err().kind(), ErrorKind::InvalidData);
    assert!(SqliteBackend::open(&used).unwrap_err().to_string().contains("locked"));
}
