//! Takes all publications back before a node leaves its circle for good.

use futures::TryStreamExt;

use super::super::batch::{count_calls_at_once, run_in_order};
use crate::{
    formats::units::describe_day,
    frontend::api::{
        Client, KeeperStatus, KeeperTrouble, KeptCause, ListedPublication, Status, UnpublishRequest, Unpublished,
    },
    problem::{Code, Problem},
    storage::traces::list_examples,
};

/// Unpublishes everything. Unless it `is_forced`, it fails if a keeper goes on serving something.
pub(super) async fn take_all_back(
    client: &Client,
    listed: &[ListedPublication],
    is_forced: bool,
) -> Result<(), Problem> {
    const WAIT: &str = "connect first, so that your node can take it back";
    let status: Status = client.get("/v1/status").await?;
    let is_removed = status.circle.is_some_and(|circle| circle.is_removed);
    if !is_removed && status.ring.is_none_or(|ring| ring.successors == 0) {
        // No revocation would reach anybody.
        let kept = listed.iter().filter_map(|it| Some((it.publication.name.clone(), it.kept_until?)));
        return if is_forced { Ok(()) } else { refuse_if_kept(kept.collect(), WAIT) };
    }
    let ending = run_in_order(listed.iter().map(|it| take_back(client, it)), count_calls_at_once(listed.len()));
    let results: Vec<_> = ending.try_collect().await?;
    let kept: Vec<_> = results.into_iter().flat_map(|result| result.still_kept).collect();
    let hint = match kept.iter().any(|it| it.cause == KeptCause::NotTold) {
        true => WAIT,
        false => "this node cannot take that copy back; ask the keeper to refuse it",
    };
    refuse_if_kept(kept.into_iter().filter(|_| !is_forced).map(|it| (it.name, it.last_day)).collect(), hint)
}

async fn take_back(client: &Client, listed: &ListedPublication) -> Result<Unpublished, Problem> {
    let request = UnpublishRequest { target: listed.publication.link.clone(), later: listed.later.then_some(false) };
    client.post("/v1/unpublish", &request).await
}

/// Fails if copies for others lie on a disk that is missing. After leaving, nobody would delete them.
pub(super) fn refuse_if_left_behind(status: &KeeperStatus) -> Result<(), Problem> {
    let is_missing = status.trouble == Some(KeeperTrouble::DiskMissing) && !status.copies.is_empty();
    let mut dirs = status.dir.iter().filter(|_| is_missing).chain(status.left_behind.iter().map(|it| &it.dir));
    dirs.next().map_or(Ok(()), |dir| {
        let message = format!("you have not left: your friends' files are still in {dir}, which is missing");
        Err(Problem::new(Code::Partial, message).hint("connect that disk, so that your node can delete them"))
    })
}

/// Fails if there are any copies. Each has a name and a last day.
fn refuse_if_kept(copies: Vec<(String, u32)>, hint: &str) -> Result<(), Problem> {
    let (names, days): (Vec<_>, Vec<_>) = copies.into_iter().unzip();
    let Some((names, last_day)) = list_examples(&names).zip(days.into_iter().max()) else { return Ok(()) };
    let message = format!("you have not left: a keeper still serves {names} until {}", describe_day(last_day));
    Err(Problem::new(Code::Partial, message).hint(hint))
}
