//! Fuzzes the JSON that a node and its commands read from each other.

use std::collections::BTreeMap;
use std::fmt::Debug;

use serde::{Serialize, de::DeserializeOwned};

use super::{
    CommandSearchEvent, ConnectEvent, ConnectRequest, FileId, FolderListing, GetEvent, GetRequest, PublishEvent,
    PublishRequest, SearchEvent, SearchHit, SearchRequest, Status, UserFolder,
};
use crate::problem::Problem;
use neblo_fuzz::{Run, fuzz_tests};

/// Checks that each accepted value stays the same when it is written and read again.
fn fuzz_json<T: Serialize + DeserializeOwned + PartialEq + Debug>(run: Run, parser: &str, samples: &[T]) {
    let encode = |value: &T| serde_json::to_vec(value).unwrap();
    let samples: Vec<_> = samples.iter().map(encode).collect();
    run.fuzz(parser, &samples, |bytes| {
        let Ok(value) = serde_json::from_slice::<T>(bytes) else { return false };
        assert_eq!(serde_json::from_slice::<T>(&encode(&value)).unwrap(), value);
        true
    });
}

fn fuzz(run: Run) {
    let name = || "holiday.mp4".to_owned();
    let problem = || Problem::usage("no link").hint("copy it again");
    fuzz_json(run, "status", &[Status { clock_ahead: -7, trouble: Some(name()), ..Status::default() }]);
    let (tags, id) = (vec![("year".into(), "2026".into())], FileId { device: 1, inode: 2 });
    let publish = PublishRequest { path: name(), tags, file: Some(id), follow: true, ..Default::default() };
    fuzz_json(run, "request to publish", &[publish]);
    let (folder, umask) = (Some(UserFolder::new(id, true)), Some(0o22));
    let get =
        GetRequest { target: name(), output: "/a".into(), timeout_ms: Some(9), folder, umask, ..Default::default() };
    fuzz_json(run, "request to fetch", &[get]);
    let search = SearchRequest { query: name(), limit: 9, terminal: Some(7), preview: 3, ..Default::default() };
    fuzz_json(run, "request to search", &[search]);
    let connect =
        ConnectRequest { link: name(), at: "9090".into(), allow_weak: false, once: true, pause: None, user: None };
    fuzz_json(run, "request to connect", &[connect]);
    let hashing = PublishEvent::Hashing { done: 1, total: 2 };
    fuzz_json(run, "events of publishing", &[hashing, PublishEvent::Announcing, PublishEvent::Error(problem())]);
    let waiting = GetEvent::Waiting { transfer: 3, reason: name() };
    fuzz_json(run, "events of a download", &[GetEvent::Data { base64: "AAAA".into() }, waiting]);
    let hit = SearchHit {
        name: name(),
        size: 5,
        media_type: "video/mp4".into(),
        collection: false,
        root: "ab".repeat(32),
        link: name(),
        tags: BTreeMap::from([("year".into(), "2026".into())]),
    };
    let found = CommandSearchEvent {
        since_day: Some(20_808),
        inside: Some(name()),
        first_files: vec![(name(), 5)],
        ..SearchEvent::Hit(hit).into()
    };
    fuzz_json(run, "events of a search", &[found, SearchEvent::Error(problem()).into()]);
    fuzz_json(run, "files of a folder", &[FolderListing { link: name(), files: vec![(name(), 5)] }]);
    fuzz_json(run, "events of a service", &[ConnectEvent::Listening { at: name() }, ConnectEvent::Failed(problem())]);
}

fuzz_tests!(fuzz);
