//! The proxy's connection to one service. It is dialled on demand, and again after it has ended.

use std::sync::Once;
use std::time::{Duration, Instant};

use neblo_client::{Connection, Error, Node, Reason, Stream};
use tokio::sync::Mutex;

use crate::{formats::codes::service::ServiceAddress, frontend::output::Output, problem::Problem};

/// Time without a new stream after which a connection is left to its open streams. It would otherwise tell the service when its user goes offline.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) struct Upstream {
    pub(super) host: String,
    node: Node,
    address: String,
    /// The result of the last dial, and when that was last used. Locked while dialling, so that all requests wait for one connection.
    last: Mutex<Option<(Result<Connection, Error>, Instant)>>,
    /// The failures that it has printed since it last reached the service.
    reported: parking_lot::Mutex<Vec<Reason>>,
    reported_break: Once,
    out: Output,
}

impl Upstream {
    pub(super) fn new(node: Node, service: &ServiceAddress, out: Output) -> Self {
        // The node checks the network of a link.
        let link = service.network.as_ref().map(|network| service.to_link(network).to_string());
        Self {
            host: service.to_host_name(),
            node,
            address: link.unwrap_or_else(|| service.address.to_string()),
            last: Mutex::default(),
            reported: parking_lot::Mutex::default(),
            reported_break: Once::new(),
            out,
        }
    }

    /// Opens a stream that breaks if it is dropped unfinished. It tells the user why it cannot.
    pub(super) async fn open_stream(&self) -> Result<Stream, Error> {
        let mut stream = self.request_stream().await.inspect_err(|error| self.report_failure(error))?;
        self.reported.lock().clear();
        stream.reset_on_drop();
        Ok(stream)
    }

    fn report_failure(&self, error: &Error) {
        let mut reported = self.reported.lock();
        if !reported.contains(&error.reason()) {
            reported.push(error.reason());
            self.out.say(format_args!("warning: cannot reach {}: {}", self.host, Problem::from(error.clone())));
        }
    }

    /// An exposed port whose server is off takes a stream, and then breaks it.
    pub(super) fn report_break(&self) {
        self.reported_break.call_once(|| {
            self.out.say(format_args!("warning: a connection to {} broke; its server may be off", self.host));
        });
    }

    async fn request_stream(&self) -> Result<Stream, Error> {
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
