//! The proxy's connection to one service. It is dialled on demand, and again after it has ended.

use std::time::{Duration, Instant};

use neblo_client::{Connection, Error, Node, Reason, Stream};
use tokio::sync::Mutex;

use crate::formats::codes::service::ServiceAddress;

/// Time without a new stream after which a connection is left to its open streams. It would otherwise tell the service when its user goes offline.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) struct Upstream {
    node: Node,
    address: String,
    /// The result of the last dial, and when that was last used. Locked while dialling, so that all requests wait for one connection.
    last: Mutex<Option<(Result<Connection, Error>, Instant)>>,
}

impl Upstream {
    pub(super) fn new(node: Node, service: &ServiceAddress) -> Self {
        // The node checks the network of a link.
        let link = service.network.as_ref().map(|network| service.to_link(network).to_string());
        Self { node, address: link.unwrap_or_else(|| service.address.to_string()), last: Mutex::default() }
    }

    pub(super) async fn open_stream(&self) -> Result<Stream, Error> {
        match self.connect().await?.open_stream().await {
            // The service has closed the connection a moment ago.
            Err(error) if error.reason() == Reason::Ended => {
                self.last.lock().await.take();
                self.connect().await?.open_stream().await
            }
            opened => opened,
        }
    }

    pub(super) async fn connect(&self) -> Result<Connection, Error> {
        let began = Instant::now();
        let mut last = self.last.lock().await;
        let result = match last.clone() {
            // One without a path may wait for 15 minutes, while a dial soon says that the service is off.
            Some((Ok(open), _)) if !open.is_closed() && matches!(open.is_resuming().await, Ok(false)) => Ok(open),
            // All who have waited for a dial share its failure.
            Some((Err(error), failed)) if failed > began => return Err(error),
            _ => self.node.dial(&self.address).await,
        };
        *last = Some((result.clone(), Instant::now()));
        result
    }

    pub(super) fn release_if_idle(&self) {
        if let Ok(mut last) = self.last.try_lock() {
            last.take_if(|(_, used)| used.elapsed() > IDLE_TIMEOUT);
        }
    }
}
