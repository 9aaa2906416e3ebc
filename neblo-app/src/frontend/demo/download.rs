//! Downloads the file, and kills a relay on the way.

use std::path::Path;
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::{
    PathShown, Step,
    fleet::{Fleet, Relayed},
    report::print,
};
use crate::{
    frontend::{
        api::{GetEvent, GetRequest, SearchHit},
        output::Output,
        progress_bar::create_bar,
    },
    node::Service,
    problem::{Code, Problem},
    tasks,
};

/// Numbers of the nodes that publish and download.
#[derive(Clone, Copy)]
pub(super) struct Pair {
    pub(super) publisher: usize,
    pub(super) requester: usize,
}

const FETCH_WITHIN: Duration = Duration::from_secs(300);
/// Until the relay is killed, the download is slowed down to take this many seconds.
const SLOWED_TO: u64 = 6;
/// Percentage of the file after which the relay is killed.
const KILL_AT: u64 = 35;

struct Download<'a> {
    fleet: &'a mut Fleet,
    pair: Pair,
    /// The requester's service.
    service: Service,
    out: Output,
    bar: ProgressBar,
    killed: Option<Killed>,
    restored: Option<Restored>,
    completed: Option<Completed>,
}

#[derive(Clone, Copy)]
struct Killed {
    at: Instant,
    /// Streams opened before.
    streams: u64,
    /// Bytes received over them.
    kept: u64,
    /// Bytes that the relay had relayed.
    relayed: u64,
}

/// The first data after the kill.
struct Restored {
    at: Instant,
    /// Time since the kill.
    took: Duration,
    /// Bytes received so far.
    done: u64,
    path: PathShown,
}

struct Completed {
    at: Instant,
    bytes: u64,
    root: String,
}

/// Downloads a hit, and compares it with the original. Returns the summary of the demo.
pub(super) async fn download(
    fleet: &mut Fleet,
    pair: Pair,
    hit: &SearchHit,
    original: &Path,
    out: Output,
) -> Result<Step, Problem> {
    let service = fleet.node(pair.requester)?.service().clone();
    let before = fleet.count_relayed().await?;
    let target = fleet.dir.path().join("fetched");
    let request = GetRequest {
        target: hit.link.clone(),
        output: target.to_string_lossy().into_owned(),
        allow_weak: true,
        ..GetRequest::default()
    };
    service.limit_downloads(Some((hit.size / SLOWED_TO).max(1)));
    let (sender, events) = mpsc::channel(64);
    let getter = service.clone();
    let work = tasks::spawn(async move { getter.get(request, sender).await });
    let bar = create_bar(out, "fetching");
    bar.set_length(hit.size);
    let mut download = Download { fleet, pair, service, out, bar, killed: None, restored: None, completed: None };
    download.follow(events).await?;
    download.bar.finish_and_clear();
    work.await??;
    let is_same = has_same_bytes(original, &target).await?;
    let after = download.fleet.count_relayed().await?;
    let Some(Completed { bytes, root, .. }) = &download.completed else {
        return Err(Problem::failed("the download ended without a result"));
    };
    let mut failed = Vec::new();
    if *root != hit.root {
        failed.push("the root is the one that was published".to_owned());
    }
    if is_same {
        out.data(&Step::Verified { bytes: *bytes, root: root.clone() }, Step::text);
    } else {
        failed.push("the bytes are the same".to_owned());
    }
    Ok(download.summarise(failed, &before, &after))
}

impl Download<'_> {
    async fn follow(&mut self, mut events: mpsc::Receiver<GetEvent>) -> Result<(), Problem> {
        let deadline = Instant::now() + FETCH_WITHIN;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let Ok(event) = timeout(left, events.recv()).await else {
                return Err(Problem::new(Code::Unreachable, "the download did not end in time"));
            };
            match event {
                None => return Ok(()),
                Some(GetEvent::Progress { done, total, streams }) => self.on_progress(done, total, streams).await?,
                Some(GetEvent::Done { bytes, root, .. }) => {
                    self.completed = Some(Completed { at: Instant::now(), bytes, root });
                }
                Some(_) => {}
            }
        }
    }

    async fn on_progress(&mut self, done: u64, total: u64, streams: u64) -> Result<(), Problem> {
        self.bar.set_position(done);
        let Some(killed) = &mut self.killed else {
            let is_due = done.saturating_mul(100) >= total.saturating_mul(KILL_AT);
            return if is_due { self.kill_relay(done, total, streams).await } else { Ok(()) };
        };
        if self.restored.is_some() {
            return Ok(());
        }
        // Bytes from the broken stream may still arrive. Only a new stream shows that the download continues.
        if streams <= killed.streams {
            killed.kept = done;
            return Ok(());
        }
        let killed = *killed;
        self.on_restored(killed, done).await
    }

    async fn kill_relay(&mut self, done: u64, total: u64, streams: u64) -> Result<(), Problem> {
        let Pair { requester, publisher } = self.pair;
        let path = self.fleet.path(requester, publisher).await?;
        print(self.out, &self.bar, &Step::Path(path.clone()));
        // Either end may relay its own stream, so both are excluded.
        let relay = path.relays().filter(|relay| ![requester, publisher].contains(relay)).last();
        let relay = relay.ok_or_else(|| Problem::failed("the download crosses no relay"))?;
        let relayed = self.fleet.node(relay)?.service().status().await?.relayed_bytes;
        self.fleet.kill(relay);
        self.killed = Some(Killed { at: Instant::now(), streams, kept: done, relayed });
        let percent = done.saturating_mul(100).checked_div(total).unwrap_or(100);
        print(self.out, &self.bar, &Step::Killed { node: relay, bytes: done, percent });
        Ok(())
    }

    /// Records the first data over a new path, and lets the rest arrive at full speed.
    async fn on_restored(&mut self, killed: Killed, done: u64) -> Result<(), Problem> {
        let path = self.fleet.path(self.pair.requester, self.pair.publisher).await?;
        let took = killed.at.elapsed();
        let milliseconds = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
        print(self.out, &self.bar, &Step::Restored { milliseconds, kept: killed.kept, path: path.clone() });
        self.restored = Some(Restored { at: Instant::now(), took, done, path });
        self.service.limit_downloads(None);
        Ok(())
    }

    /// Summarises the demo. `before` and `after` are the bytes that all nodes relayed until then.
    fn summarise(&self, mut failed: Vec<String>, before: &[Relayed], after: &[Relayed]) -> Step {
        let find_before = |now: &Relayed| before.iter().find(|it| it.node == now.node);
        let count_new = |now: &Relayed| now.bytes.saturating_sub(find_before(now).map_or(0, |it| it.bytes));
        // Counts nodes that led both before and after the download.
        let has_led = |now: &&Relayed| now.is_leader && find_before(now).is_some_and(|it| it.is_leader);
        let relayed_by_leaders: u64 = after.iter().filter(has_led).map(count_new).sum();
        let mut relayed = self.killed.map_or(0, |killed| killed.relayed);
        for now in after {
            let bytes = count_new(now);
            tracing::debug!(target: "neblo", number = now.node, leader = now.is_leader, bytes, "relayed");
            relayed = relayed.saturating_add(bytes);
        }
        if self.killed.is_none() {
            failed.push("a relay of the live path was killed".to_owned());
        }
        if self.restored.is_none() {
            failed.push("the download went on after the kill".to_owned());
        }
        if relayed_by_leaders != 0 {
            failed.push("leaders relayed none of the content".to_owned());
        }
        let restored = self.restored.as_ref();
        let took = restored.map_or(Duration::ZERO, |restored| restored.took);
        Step::Summary {
            ok: failed.is_empty(),
            hops: restored.map_or(1, |restored| restored.path.hops()),
            bytes_per_second: self.measure_rate(),
            restore_milliseconds: u64::try_from(took.as_millis()).unwrap_or(u64::MAX),
            relayed_by_leaders,
            relayed,
            failed,
        }
    }

    /// Returns the speed after the kill, in bytes a second.
    fn measure_rate(&self) -> u64 {
        let (Some(restored), Some(completed)) = (&self.restored, &self.completed) else { return 0 };
        let seconds = completed.at.duration_since(restored.at).as_secs_f64().max(0.001);
        let bytes = completed.bytes.saturating_sub(restored.done);
        // Precise enough for a rate shown to users.
        (bytes as f64 / seconds) as u64
    }
}

pub(super) async fn has_same_bytes(a: &Path, b: &Path) -> Result<bool, Problem> {
    let (a, b) = (a.to_owned(), b.to_owned());
    let hash = |path: &Path| -> std::io::Result<blake3::Hash> {
        let mut hasher = blake3::Hasher::new();
        hasher.update_reader(std::fs::File::open(path)?)?;
        Ok(hasher.finalize())
    };
    let same = tasks::spawn_blocking(move || Ok::<_, std::io::Error>(hash(&a)? == hash(&b)?));
    match same.await {
        Ok(Ok(same)) => Ok(same),
        Ok(Err(error)) => Err(Problem::failed(format!("cannot compare the files: {error}"))),
        Err(error) => Err(Problem::failed(format!("cannot compare the files: {error}"))),
    }
}
