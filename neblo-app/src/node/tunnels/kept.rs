//! Keeps services of other nodes at local addresses, until the user disconnects them or the node stops.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_util::sync::DropGuard;

use crate::{
    model::{ConnectEvent, ConnectRequest, KeptConnection},
    node::tunnels::Tunnels,
    problem::NodeProblem,
    streams::tunnel::Endpoint,
    tasks,
};

/// Most services, with those that have failed. The node refuses more.
const MAX_KEPT: usize = 32;

#[derive(Debug, Default)]
pub(super) struct KeptConnections(Mutex<BTreeMap<String, (KeptConnection, DropGuard)>>);

impl Tunnels {
    /// Begins to connect, and returns at once. If the node cannot listen at the address, it takes a free port.
    pub(crate) fn keep_connected(&self, request: ConnectRequest) -> Result<(), NodeProblem> {
        let (link, cancel) = (request.link.clone(), self.node.stopping.child_token());
        let mut kept = self.kept.0.lock();
        if kept.get(&link).is_some_and(|(connection, _)| connection.problem.is_none()) {
            return Ok(());
        }
        if kept.len() >= MAX_KEPT && !kept.contains_key(&link) {
            return Err(
                NodeProblem::usage(format!("{MAX_KEPT} services are connected already")).advise("disconnect one")
            );
        }
        kept.insert(
            link.clone(),
            (KeptConnection { link: link.clone(), at: None, problem: None }, cancel.clone().drop_guard()),
        );
        let tunnels = self.clone();
        tasks::spawn(cancel.run_until_cancelled_owned(async move {
            let update = |change: &dyn Fn(&mut KeptConnection)| {
                tunnels.kept.0.lock().get_mut(&link).into_iter().for_each(|(it, _)| change(it))
            };
            let (sender, mut events) = mpsc::channel(1);
            let connecting = async {
                let has_address = async { request.at.parse::<Endpoint>().ok()?.listen().await.ok() }.await.is_some();
                let at = if has_address { request.at.clone() } else { "0".to_owned() };
                tunnels.connect(ConnectRequest { at, once: false, ..request.clone() }, sender).await
            };
            let reading = async {
                while let Some(event) = events.recv().await {
                    if let ConnectEvent::Listening { at } = event {
                        update(&|it| it.at = Some(at.clone()));
                    }
                }
            };
            if let (Err(problem), ()) = tokio::join!(connecting, reading) {
                update(&|it| (it.at, it.problem) = (None, Some(problem.clone().into())));
            }
        }));
        Ok(())
    }

    pub(crate) fn list_kept(&self) -> Vec<KeptConnection> {
        self.kept.0.lock().values().map(|(connection, _)| connection.clone()).collect()
    }

    pub(crate) fn disconnect(&self, link: &str) {
        self.kept.0.lock().remove(link);
    }
}
