//! Whole downloads: files, folders and progress.

use std::{
    fs,
    ops::{ControlFlow, Range},
    sync::mpsc,
};

use super::*;
use crate::storage::content::{MAX_MANIFEST, Manifest, MemoryContent, Outboards, walk};

#[test]
fn files_of_any_length_arrive() {
    neblo_testing::run(async |net| {
        for len in [0, 1, 16_384, 32_768, 100_000, 2 << 20, 10_000_001] {
            let bytes = data(len);
            let content = Arc::new(MemoryContent::new(bytes.clone()));
            let target = Target::new(&*content);
            let publishers = Publishers::new(&net, [Shelf::of([content as Arc<dyn Content>])]);
            let mut fetcher = Fetcher::new(publishers, options(&net));
            fetch(&mut fetcher, target.part.clone()).await.unwrap();
            target.part.finish(false).unwrap();
            assert_eq!(fs::read(target.out()).unwrap(), bytes);
            let publishers = fetcher.finish().await;
            // Empty content needs no request.
            assert_eq!(publishers.tasks.len(), usize::from(len > 0));
            for task in publishers.tasks {
                let served = task.await.unwrap().unwrap();
                assert_eq!((served.bytes, served.refused), (len as u64, 0));
            }
        }
    });
}

#[test]
fn progress_only_grows_and_ends_at_the_length() {
    neblo_testing::run(async |net| {
        let content = Arc::new(MemoryContent::new(data(9_000_000)));
        let target = Target::new(&*content);
        let publishers = Publishers::new(&net, [Shelf::of([content as Arc<dyn Content>])]);
        let mut seen = vec![];
        Fetcher::new(publishers, options(&net))
            .fetch(target.part.clone(), &CancellationToken::new(), &mut |p| seen.push(p))
            .await
            .unwrap();
        assert!(seen.is_sorted_by(|a, b| a.present < b.present));
        assert_eq!(seen.last(), Some(&Progress { present: 9_000_000, len: 9_000_000, streams: 1 }));
    });
}

#[test]
fn a_window_counts_before_the_next_one_arrives() {
    neblo_testing::run(async |net| {
        /// Sends each further window only when the one before has been reported.
        struct Patient(MemoryContent, Mutex<mpsc::Receiver<()>>);
        impl Content for Patient {
            fn root(&self) -> Root {
                self.0.root()
            }
            fn len(&self) -> u64 {
                self.0.len()
            }
            fn encode(&self, range: Range<u64>, out: &mut Vec<u8>) -> Result<(), ContentError> {
                if range.start > 0 {
                    let reported = self.1.lock().unwrap().recv_timeout(Duration::from_secs(20));
                    reported.map_err(|_| ContentError::SourceGone { path: "x".into() })?;
                }
                self.0.encode(range, out)
            }
        }
        let (report, reports) = mpsc::sync_channel(1);
        let content = Arc::new(Patient(MemoryContent::new(data(1_000_000)), Mutex::new(reports)));
        let target = Target::new(&*content);
        let publishers = Publishers::new(&net, [Shelf::of([content as Arc<dyn Content>])]);
        Fetcher::new(publishers, options(&net))
            .fetch(target.part.clone(), &CancellationToken::new(), &mut |_| report.send(()).unwrap())
            .await
            .unwrap();
    });
}

#[test]
fn a_collection_arrives_over_one_stream() {
    neblo_testing::run(async |net| {
        let source = tempfile::tempdir().unwrap();
        fs::create_dir(source.path().join("sub")).unwrap();
        let files = [("a.txt", data(5)), ("empty", vec![]), ("sub/b.bin", data(300_000))];
        for (name, bytes) in &files {
            fs::write(source.path().join(name), bytes).unwrap();
        }
        let data_dir = tempfile::tempdir().unwrap();
        let outboards = Outboards::open(data_dir.path()).unwrap();
        let hashed = walk(source.path())
            .unwrap()
            .clone()
            .hash_files(Some(&outboards), &mut |_| ControlFlow::Continue(()))
            .unwrap();
        let mut contents: Vec<Arc<dyn Content>> = vec![Arc::new(MemoryContent::new(hashed.manifest.clone()))];
        for file in &hashed.files {
            contents.push(outboards.open_source(&file.path, &file.entry.root, file.fingerprint).unwrap());
        }
        let mut fetcher = Fetcher::new(Publishers::new(&net, [Shelf::of(contents)]), options(&net));
        let len = hashed.manifest.len() as u64;
        let cancel = CancellationToken::new();
        let (bytes, _) = fetch_with_attributes(&mut fetcher, hashed.root, len, MAX_MANIFEST, &cancel).await.unwrap();
        let target = tempfile::tempdir().unwrap();
        for entry in Manifest::decode(&bytes).unwrap().files() {
            let path = target.path().join(&entry.path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            let part = Arc::new(PartFile::open(&path, entry.root, entry.len, false).unwrap());
            fetch(&mut fetcher, part.clone()).await.unwrap();
            part.finish(false).unwrap();
        }
        for (name, bytes) in &files {
            assert_eq!(&fs::read(target.path().join(name)).unwrap(), bytes);
        }
        assert_eq!(fetcher.finish().await.tasks.len(), 1);
    });
}
