//! Asks the node for small files before their turn, because each one takes round trips and syncs, but hardly any of the line.
//!
//! Their events wait in their sockets. So the command still prints one download after the other, in the order of the links. Each has a
//! stream of its own, as it has alone. A shared one would show that two files have one publisher, and one reader.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use futures::future::join_all;
use tokio::task::JoinHandle;

use super::user_folder::Destination;
use crate::{
    formats::{
        codes::link::{Kind, Link, Target, Wanted},
        names::{fold, windows::adapt_name},
    },
    frontend::api::{Client, GetEvent, GetRequest, Lines, cut_off},
    problem::Problem,
    storage::content::MAX_SMALL,
    tasks,
};

/// Most downloads under way. A publisher serves half as many again, and has other readers too.
const MAX_UNDER_WAY: usize = 16;

/// A request that went out before its turn.
pub(super) struct EarlyRequest {
    client: Client,
    pub(super) destination: Arc<Destination>,
    sending: JoinHandle<Result<Lines<GetEvent>, Problem>>,
}

impl EarlyRequest {
    pub(super) async fn into_events(self) -> Result<Lines<GetEvent>, Problem> {
        self.sending.await.map_err(|_| cut_off())?
    }

    /// Stops its download, unless that has ended.
    async fn stop(self) -> Result<(), Problem> {
        let client = self.client.clone();
        let mut events = self.into_events().await?;
        while let Some(event) = events.next().await? {
            if let GetEvent::Waiting { transfer: id @ 1.., .. } | GetEvent::Started { transfer: id @ 1.., .. } = event {
                // The node stops no download that a command waits for.
                drop(events);
                return client.stop(id).await.map(drop);
            }
        }
        Ok(())
    }
}

/// The requests for the targets that follow the present one.
pub(super) struct Ahead {
    /// Each target that has no request yet, if it may share its time with others.
    rest: VecDeque<Option<Link>>,
    sent: VecDeque<EarlyRequest>,
    /// The network of the present target, if that may share its time.
    network: Option<String>,
}

impl Ahead {
    pub(super) fn new<'a>(targets: impl Iterator<Item = &'a Wanted>) -> Self {
        let (mut rest, mut names) = (VecDeque::new(), BTreeSet::new());
        for target in targets {
            let Wanted::Whole(Target::Link(link)) = target else {
                rest.push_back(None);
                continue;
            };
            // Of two files with one name, the first must get there first.
            let is_name_new = names.insert(fold(&adapt_name(&link.name)));
            let is_small = link.kind == Kind::File && link.len <= MAX_SMALL;
            rest.push_back(if is_small && is_name_new { Some(link.clone()) } else { None });
        }
        Self { rest, sent: VecDeque::new(), network: None }
    }

    /// Goes on to the next target. Returns its request, if that has gone out.
    pub(super) fn advance(&mut self) -> Option<EarlyRequest> {
        let early = self.sent.pop_front();
        if early.is_none() {
            self.network = self.rest.pop_front().flatten().map(|link| link.network);
        }
        early
    }

    /// Sends the present target's `request` for the small files that follow it.
    pub(super) fn send(&mut self, client: &Client, request: &GetRequest, destination: &Arc<Destination>) {
        while self.sent.len() + 1 < MAX_UNDER_WAY
            && let Some(Some(link)) = self.rest.front()
            && self.network.as_ref() == Some(&link.network)
        {
            let request = GetRequest { target: link.to_string(), ..request.clone() };
            let caller = client.clone();
            let sending = tasks::spawn(async move { caller.lines("/v1/get", &request).await });
            self.sent.push_back(EarlyRequest { client: client.clone(), destination: destination.clone(), sending });
            self.rest.pop_front();
        }
    }

    /// Stops the downloads that began before their turn.
    pub(super) async fn stop(&mut self) {
        let _are_listed_in_transfers = join_all(self.sent.drain(..).map(EarlyRequest::stop)).await;
    }
}
