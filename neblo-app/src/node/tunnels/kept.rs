//! Keeps services of other nodes at local addresses, until the user disconnects them or the node stops.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_util::sync::DropGuard;

use super::connect::explain_break;
use crate::{
    formats::codes::{connect::ConnectLink, service::ServiceAddress},
    model::{ConnectEvent, ConnectRequest, KeptConnection},
    node::tunnels::Tunnels,
    problem::{Code, NodeProblem},
    streams::tunnel::{Endpoint, StreamState},
    tasks,
};

/// Most services, with those that have failed. The node refuses more.
const MAX_KEPT: usize = 32;

#[derive(Debug)]
struct Kept {
    link: ConnectLink,
    /// The local address, once it takes connections.
    at: Option<String>,
    /// Why it has no such address, or why its last connection has failed.
    problem: Option<NodeProblem>,
    _cancel: DropGuard,
}

/// The services, by the text of their requests' links.
#[derive(Debug, Default)]
pub(super) struct KeptConnections(Mutex<BTreeMap<String, Kept>>);

impl KeptConnections {
    /// Records the failure of a connection to a service, or that the service has answered.
    pub(super) fn record_connection(&self, link: &ConnectLink, problem: Option<NodeProblem>) {
        for kept in self.0.lock().values_mut().filter(|kept| kept.link == *link && kept.at.is_some()) {
            kept.problem.clone_from(&problem);
        }
    }

    fn update(&self, text: &str, at: Option<String>, problem: Option<NodeProblem>) {
        if let Some(kept) = self.0.lock().get_mut(text) {
            (kept.at, kept.problem) = (at, problem);
        }
    }
}

impl Tunnels {
    /// Writes the link of a service. A listener's address counts as one of this network.
    pub(crate) fn write_link(&self, address: &ServiceAddress) -> String {
        address.to_link(&self.node.config().network).to_string()
    }

    /// Begins to connect, and returns at once. If the node cannot listen at the address, it takes a free port.
    pub(crate) fn keep_connected(&self, request: ConnectRequest) -> Result<(), NodeProblem> {
        self.node.check_membership()?;
        let link = request.link.parse::<ServiceAddress>()?.to_link(&self.node.config().network);
        let (text, cancel) = (request.link.clone(), self.node.stopping.child_token());
        let mut all = self.kept.0.lock();
        if all.get(&text).is_some_and(|kept| !self.describe_kept(&text, kept).has_ended) {
            return Ok(());
        }
        if all.len() >= MAX_KEPT && !all.contains_key(&text) {
            return Err(
                NodeProblem::usage(format!("{MAX_KEPT} services are connected already")).advise("disconnect one")
            );
        }
        all.insert(text.clone(), Kept { link, at: None, problem: None, _cancel: cancel.clone().drop_guard() });
        let tunnels = self.clone();
        tasks::spawn(cancel.run_until_cancelled_owned(async move {
            let (sender, mut events) = mpsc::channel(1);
            let connecting = async {
                let has_address = async { request.at.parse::<Endpoint>().ok()?.listen().await.ok() }.await.is_some();
                let at = if has_address { request.at.clone() } else { "0".to_owned() };
                tunnels.connect(ConnectRequest { at, once: false, ..request.clone() }, sender).await
            };
            let reading = async {
                while let Some(event) = events.recv().await {
                    if let ConnectEvent::Listening { at } = event {
                        tunnels.kept.update(&text, Some(at), None);
                    }
                }
            };
            if let (Err(problem), ()) = tokio::join!(connecting, reading) {
                tunnels.kept.update(&text, None, Some(problem));
            }
        }));
        Ok(())
    }

    pub(crate) fn list_kept(&self) -> Vec<KeptConnection> {
        self.kept.0.lock().iter().map(|(text, kept)| self.describe_kept(text, kept)).collect()
    }

    fn describe_kept(&self, text: &str, kept: &Kept) -> KeptConnection {
        let tunnel = kept.at.as_ref().and_then(|_| self.open.find_tunnel(&kept.link));
        let is_closed_there = tunnel.as_ref().is_some_and(|tunnel| tunnel.state() == StreamState::Ended);
        let end = match (self.node.check_membership(), &kept.problem) {
            (Err(removal), _) => Some(removal),
            (_, Some(problem)) if kept.at.is_none() || problem.code == Code::NotFound => Some(problem.clone()),
            _ if is_closed_there => Some(explain_break(StreamState::Ended, true)),
            _ => None,
        };
        KeptConnection {
            link: text.to_owned(),
            at: kept.at.clone(),
            is_connected: end.is_none() && tunnel.is_some_and(|it| it.is_open() && it.state() == StreamState::Open),
            has_ended: end.is_some(),
            problem: end.or_else(|| kept.problem.clone()).map(Into::into),
        }
    }

    pub(crate) fn disconnect(&self, link: &str) {
        self.kept.0.lock().remove(link);
    }
}
