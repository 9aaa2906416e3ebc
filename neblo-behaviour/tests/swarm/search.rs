//! Helps tests to search anonymously.

use neblo_behaviour::internal::{HandleExt, LookupEvent};
use neblo_protocol::interface::Hit;

use super::*;

pub(crate) async fn find(handle: &Handle, query: &[u8]) -> Vec<Hit> {
    let mut lookup = handle.lookup(query.to_vec(), 10, Duration::from_secs(2), true);
    let mut found = Vec::new();
    while let Some(event) = lookup.next().await {
        match event {
            LookupEvent::Hits { hits, .. } => found.extend(hits),
            LookupEvent::Failed(_) => return Vec::new(),
            _ => {}
        }
    }
    found
}

/// Waits until every member has its paths. Returns the members that do not lead, by index and subgroup.
pub(crate) async fn members_with_paths(hosts: &[Handle]) -> Vec<(usize, Option<OverlayAddr>)> {
    // A new leader becomes a guest elsewhere only when it needs a path.
    for host in hosts {
        wait_on_clock_of(host, async || {
            let status = host.status().await.unwrap();
            status.has_paths()
        })
        .await;
    }
    let mut members = Vec::new();
    for (at, host) in hosts.iter().enumerate() {
        let status = host.status().await.unwrap();
        members.extend((!status.is_leader).then_some((at, status.subgroup)));
    }
    members
}
