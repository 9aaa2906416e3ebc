//! A node with values on disk lets another one join, and leaves. Kademlia has no handover to compare with.

use std::path::Path;
use std::process::Command;

use futures::{StreamExt, stream};
use neblo_behaviour::store::{Backend, Change, SqliteBackend};
use neblo_behaviour::{Clock, OverlayAddr};
use neblo_testing::Testnet;

use crate::neblo::{NebloNode, start_with};
use crate::network::{StoreNode, create_value};

const SIZES: [usize; 3] = [5_000, 50_000, 500_000];

/// Writes a file with values. It puts them into memory first, because a synced write for each would take minutes.
async fn fill_file(net: &Testnet, file: &Path, count: usize) {
    let mut node = NebloNode::<false>::start(net, Vec::new()).await;
    // A node that is alone stores nothing.
    let _second = NebloNode::<false>::start(net, vec![node.address()]).await;
    stream::iter(0..count).for_each_concurrent(16, async |number| assert!(node.put(create_value(number)).await)).await;
    let mut changes = Vec::new();
    for (address, header) in node.backend.list(OverlayAddr(0)..=OverlayAddr(u128::MAX), count).expect("memory lists") {
        let body = node.backend.read(address).ok().flatten().expect("a listed value has a body");
        changes.push(Change::Insert { address, header, body });
    }
    SqliteBackend::open(file).and_then(|mut backend| backend.write(changes)).expect("the file is written");
}

/// Returns the most memory that this process has had, in MB. Only Linux tells it.
fn read_peak_memory() -> Option<f64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let kilobytes = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?.trim().strip_suffix(" kB")?;
    Some(kilobytes.parse::<f64>().ok()? / 1e3)
}

/// Prints the time of a handover, and the memory of both nodes.
pub(crate) async fn hand_over(net: &Testnet, file: &Path) {
    let open = |file: &Path| SqliteBackend::open(file).expect("the file opens");
    let (old, _) = start_with::<false>(net, Vec::new(), open(file)).await;
    let (began, real_start) = (net.elapsed(), Clock::system().now());
    let (_new, _) = start_with::<false>(net, vec![old.address()], open(&file.with_extension("new"))).await;
    old.handle().shutdown().await.expect("all values are handed over");
    let (waiting, working) = ((net.elapsed() - began).as_secs_f64(), Clock::system().elapsed(real_start).as_secs_f64());
    let memory = read_peak_memory().map_or("unknown".to_owned(), |megabytes| format!("{megabytes:.1} MB"));
    let megabytes = net.sent_bytes() as f64 / 1e6;
    println!(
        "{waiting:.1} s on the line, {working:.1} s of processor and disk, {megabytes:.1} MB sent; peak memory {memory}"
    );
}

pub(crate) fn compare_sizes(seed: u64) {
    let folder = tempfile::tempdir().expect("there is a folder for temporary files");
    for size in SIZES {
        let file = folder.path().join(size.to_string());
        crate::run(seed, async |net| fill_file(&net, &file, size).await);
        println!("handover of {size} values:");
        let mut child = Command::new(std::env::current_exe().expect("the benchmark has a path"));
        let status = child.args(["--seed", &seed.to_string(), "--hand-over"]).arg(&file).status();
        assert!(status.is_ok_and(|status| status.success()), "the handover has failed");
    }
}
