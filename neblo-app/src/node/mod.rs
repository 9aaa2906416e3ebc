//! A node: a host, and the subjects that share it. It states facts, and the front ends word them.
//!
//! | a node | in |
//! |---|---|
//! | does what programs ask for | `service` |
//! | publishes files, and serves them | `publications` |
//! | downloads | `downloads` |
//! | keeps copies for others | `keeper` |
//! | chooses the source for both | `steering` |
//! | searches, and answers searches as a leader | `search` |
//! | exposes local ports, and connects to those of others | `tunnels` |
//! | lets other programs dial, listen and post | `programs` |
//! | shares host, settings and catalogue among these | `context` |
//! | keeps hash trees and copies | `contents` |
//! | keeps what it has fetched out of what it shares | `fetched` |
//! | runs its host, which is [`neblo_host`] | `net` |
//! | finds out why it is alone, and who is here | `diagnosis`, `presence` |
//! | keeps its identity and the peers that it knows | `datadir`, `persisted`, `membership` |
//! | names a damaged file in its data directory | `integrity` |
//! | explains failures of the protocol | `failure` |
//! | recognises the drive of a download or publication | `mount` |
//! | lets one task at a time work on a path | `path_locks` |
//! | sends content, and ends idle streams when many are open | `uploads`, `served_streams` |

mod contents;
mod context;
mod datadir;
pub(crate) mod diagnosis;
mod downloads;
mod failure;
mod fetched;
pub(crate) mod integrity;
mod keeper;
pub(crate) mod membership;
mod net;
mod path_locks;
mod pauses;
mod persisted;
mod presence;
pub(crate) mod programs;
mod publications;
mod search;
mod served_streams;
mod service;
mod steering;
#[cfg(test)]
pub(crate) mod tests;
#[cfg_attr(test, allow(clippy::disallowed_methods, reason = "its tests use real sockets"))]
mod tunnels;
mod uploads;

use std::sync::Arc;

use neblo_behaviour::swarm::Handle;
use neblo_host::Builder;
use tokio::task::AbortHandle;

use crate::{
    config::Config,
    problem::{NodeProblem, Problem},
    storage::store::StoreError,
    tasks,
};

pub use datadir::DataDir;
pub(crate) use integrity::IDENTITY_FILE;
pub(crate) use net::Net;
pub use service::Service;

/// A running node.
#[derive(Debug)]
pub struct Node {
    net: Arc<Net>,
    handle: Handle,
    service: Service,
    tasks: Vec<AbortHandle>,
    config: Config,
    data: Arc<DataDir>,
}

impl Node {
    /// Starts a node. It listens but has not joined a ring yet.
    pub async fn start(data: DataDir, config: Config) -> Result<Self, Problem> {
        Ok(Self::start_attached(data, config, |host| host).await?)
    }

    /// Starts a node whose host `attach` puts on another network than the system's, such as that of the test kit.
    pub(crate) async fn start_attached(
        data: DataDir,
        config: Config,
        attach: impl FnOnce(Builder) -> Builder,
    ) -> Result<Self, NodeProblem> {
        integrity::check_start(data.path(), data.store(), &config)?;
        let data = Arc::new(data);
        // These futures are large. Without their boxes, each caller would hold copies of them on its stack.
        let net = Arc::new(Box::pin(Net::start(&config, data.clone(), attach)).await?);
        let handle = net.host().handle().clone();
        let context = Box::pin(context::Context::new(net.clone(), data.clone(), config.clone())).await?;
        let (service, tasks) = Box::pin(Service::start(context)).await?;
        Ok(Self { net, handle, service, tasks, config, data })
    }

    /// The operations that the node offers to users.
    pub fn service(&self) -> &Service {
        &self.service
    }

    /// Addresses, peers and reachability of the node.
    pub(crate) fn net(&self) -> &Arc<Net> {
        &self.net
    }

    pub(crate) fn data(&self) -> &Arc<DataDir> {
        &self.data
    }

    pub(crate) fn settings(&self) -> &Config {
        &self.config
    }

    /// Ends this task when the node stops.
    pub(crate) fn adopt_task(&mut self, task: AbortHandle) {
        self.tasks.push(task);
    }

    /// The protocol's handle.
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Leaves ring and subgroup and stops. Each orderly end comes here.
    ///
    /// It takes up to seven seconds, and about a minute more while keepers have not confirmed what the user has taken back or deleted.
    pub async fn leave(self) {
        Box::pin(self.service.prepare_to_end()).await;
        self.service.end_tunnels().await;
        self.net.host().unsubscribe().await;
        self.service.stop().await;
        self.net.host().close().await;
        self.tasks.iter().for_each(AbortHandle::abort);
        let data = self.data.clone();
        if let Ok(Err(error)) = tasks::spawn_blocking(move || data.complete_database()).await {
            tracing::warn!(target: "neblo", %error, "cannot move the database's log into its file");
        }
    }

    /// Stops at once, like a crash: all sockets close and no peer is told.
    pub fn kill(self) {
        drop(self);
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.tasks.iter().for_each(AbortHandle::abort);
        self.service.cancel_work();
        self.net.host().kill();
    }
}

impl From<StoreError> for NodeProblem {
    fn from(error: StoreError) -> Self {
        Self::failed(error.to_string())
    }
}

/// Runs `work`, which uses only the data directory, on a thread that may block. For other files see `Context::run_at`.
async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, NodeProblem> + Send + 'static,
) -> Result<T, NodeProblem> {
    tasks::spawn_blocking(work)
        .await?
        .inspect_err(|error| tracing::debug!(target: "neblo", %error, "work on the disk has failed"))
}
