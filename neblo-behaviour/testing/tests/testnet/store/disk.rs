//! Values in a file.

use std::io::ErrorKind;

use neblo_behaviour::store::{Change, SqliteBackend};

use super::network::start_store;
use super::*;

#[test]
fn values_are_readable_after_all_nodes_have_crashed() {
    run(async |net| {
        net.configure(|config| config.with_subgroups(false));
        let folder = tempfile::tempdir().unwrap();
        let (mut values, mut nodes) = (Vec::new(), Vec::new());
        for _ in 0..4 {
            nodes.push(net.start_unjoined_node().await);
        }
        for start in 0..2 {
            let (mut stores, mut known) = (Vec::new(), Vec::new());
            for (number, node) in nodes.iter_mut().enumerate() {
                // The former store has to close the file meanwhile.
                let path = folder.path().join(number.to_string());
                let backend = tokio::task::spawn_blocking(|| SqliteBackend::open(path)).await.unwrap().unwrap();
                node.restart_unjoined().await;
                stores.push(start_store(node.handle(), build_hashed().with_backend(backend)).await);
                node.handle().subscribe(known.clone()).await.unwrap();
                known.push(node.address());
            }
            values.extend(put_values(&stores[0], start * 30..start * 30 + 30).await);
            net.advance(MINUTE).await;
            expect_values(&stores[3], &values).await;
            nodes.iter().for_each(Node::kill);
        }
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
