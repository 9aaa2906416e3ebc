//! Tests that what a user takes back stops at once, and that friends hear why.

use std::fs;
use std::path::Path;
use std::time::Duration;

use super::harness::{Download, Net, Node, bytes, now};

const WITHIN: Duration = Duration::from_secs(60);
const MIB: u64 = 1 << 20;
/// Downloads would take minutes.
const SLOW: &str = "join_cost = 0\n[limits]\nupload_rate = \"512 KiB/s\"\n";
const UPLOAD_RATE: f64 = 512.0 * 1024.0;

/// Fetches `link`, calls `take_back` meanwhile, and returns the error that the friend sees.
fn take_back(publisher: &Node, friend: &Node, source: &Path, to: &Path, take_back: impl FnOnce(&str)) -> String {
    let link = publisher.publish(source, &[]);
    let started = now();
    let mut download = Download::start(friend, &link, to);
    download.wait_bytes(MIB, WITHIN);
    let began = now();
    take_back(&link);
    // The publisher rightly sends until here.
    let sent_before = ((now() - started).as_secs_f64() * UPLOAD_RATE) as u64;
    assert_eq!(download.wait_end(Duration::from_secs(20)), Some(7), "{:?}", download.error);
    println!("measured: {} ended after {:?}", source.display(), now() - began);
    // A second's data may follow, and the windows that were read already.
    println!("measured: {} bytes arrived, and {sent_before} may have left before", download.done);
    assert!(download.done < sent_before + 3 * MIB, "{} bytes arrived", download.done);
    download.error.take().expect("an error as the last line").to_string()
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn what_a_user_takes_back_stops_at_once() {
    let net = Net::with_config(5, 75, SLOW);
    net.wait_ready(WITHIN);
    let (publisher, friend) = (&net.nodes[1], &net.nodes[3]);
    let end = |source: &Path, act: &dyn Fn(&str)| {
        take_back(publisher, friend, source, &net.path(&format!("got-{}", source.file_name().unwrap().display())), act)
    };

    let wrong = net.path("wrong.bin");
    fs::write(&wrong, bytes(60 << 20, 1)).unwrap();
    let said = end(&wrong, &|link| drop(publisher.run(&["unpublish", link]).expect(0)));
    assert!(said.contains("its publisher stopped sharing it"), "{said}");

    // Each file takes a second, so that the end may come between two.
    let folder = net.path("wrong folder");
    fs::create_dir(&folder).unwrap();
    for number in 0..60 {
        fs::write(folder.join(number.to_string()), bytes(512 << 10, number)).unwrap();
    }
    let said = end(&folder, &|link| drop(publisher.run(&["unpublish", link]).expect(0)));
    assert!(said.contains("its publisher stopped sharing it"), "{said}");

    let deleted = net.path("deleted.bin");
    fs::write(&deleted, bytes(60 << 20, 2)).unwrap();
    let said = end(&deleted, &|_| fs::remove_file(&deleted).unwrap());
    assert!(said.contains("has changed or is gone"), "{said}");

    let said = end(&folder, &|_| fs::remove_dir_all(&folder).unwrap());
    assert!(said.contains("has changed or is gone"), "{said}");
}
