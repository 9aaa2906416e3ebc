//! Lets a keeper take a copy, kills the publisher, and downloads the file again.

use std::path::Path;
use std::time::{Duration, Instant};

use serde::Serialize;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::{
    download::{Pair, has_same_bytes},
    fleet::{Fleet, is_leader},
};
use crate::{
    frontend::{
        api::{GetRequest, KeepRequest, SearchHit},
        output::Output,
    },
    problem::{Code, Problem},
};

/// Time for the copy, and for the download from it.
const WITHIN: Duration = Duration::from_secs(300);

/// Further steps of the demo, in the form of [`Step`](super::Step).
#[derive(Serialize)]
#[serde(tag = "step", rename_all = "snake_case")]
enum KeeperStep {
    Kept { node: usize },
    Outlived { publisher: usize, milliseconds: u128 },
}

fn print(out: Output, step: &KeeperStep) {
    out.data(step, |step| match step {
        KeeperStep::Kept { node } => format!("kept       by #{node}, whose copy the publisher has checked"),
        KeeperStep::Outlived { publisher, milliseconds } => {
            format!(
                "outlived   publisher #{publisher} is killed: the same bytes came from the keeper in {milliseconds} ms"
            )
        }
    });
}

pub(super) async fn outlive_publisher(
    fleet: &mut Fleet,
    Pair { publisher, requester }: Pair,
    hit: &SearchHit,
    original: &Path,
    out: Output,
) -> Result<(), Problem> {
    let late = |what: &str| Problem::new(Code::Unreachable, format!("{what} in time"));
    let statuses = fleet.statuses().await?;
    let free = statuses.iter().find(|(node, status)| ![publisher, requester].contains(node) && !is_leader(status));
    let &(keeper, _) =
        free.ok_or_else(|| Problem::failed("no node is left to keep a copy").hint("use more --nodes"))?;
    let size = Some(hit.size.saturating_mul(2));
    fleet.node(keeper)?.service().keeper.configure(KeepRequest::new(size, None)).await?;
    let publications = fleet.node(publisher)?.service().publications.clone();
    let keeping = async {
        while !publications.list_only_here().await?.is_empty() {
            sleep(Duration::from_millis(100)).await;
        }
        Ok::<_, Problem>(())
    };
    timeout(WITHIN, keeping).await.map_err(|_| late("the keeper had no copy"))??;
    print(out, &KeeperStep::Kept { node: keeper });

    drop(publications);
    fleet.kill(publisher);
    let (began, target) = (Instant::now(), fleet.dir.path().join("fetched"));
    // The first download makes room.
    tokio::fs::remove_file(&target).await.map_err(|error| Problem::failed(error.to_string()))?;
    let output = target.to_string_lossy().into_owned();
    let request = GetRequest { target: hit.link.clone(), output, allow_weak: true, ..GetRequest::default() };
    let (sender, mut events) = mpsc::channel(64);
    let service = fleet.node(requester)?.service().clone();
    crate::tasks::spawn(async move { while events.recv().await.is_some() {} });
    timeout(WITHIN, service.get(request, sender)).await.map_err(|_| late("the download did not end"))??;
    let milliseconds = began.elapsed().as_millis();
    if !has_same_bytes(original, &target).await? {
        return Err(Problem::new(Code::Integrity, "the keeper's bytes differ from the original"));
    }
    print(out, &KeeperStep::Outlived { publisher, milliseconds });
    Ok(())
}
