//! Lets hyper's client reach listeners.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::{BoxFuture, Shared};
use futures::{FutureExt, TryFutureExt};
use hyper::Uri;
use hyper_util::client::legacy::connect::{self, Connected};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;

use super::{Address, Connection, Stream};
use crate::{Failure, Limit, swarm::Handle};

/// Most listeners that one connector is connected to. A request to a further one fails.
const MAX_CONNECTIONS: usize = 256;
/// Time after which a connection without streams closes. It takes a place at its listener.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// All requests to one listener wait for the same dial.
type Dial = Shared<BoxFuture<'static, Result<Connection, Failure>>>;

/// Connects hyper's client to URLs whose host is an [`Address`]. It refuses all others, and never asks a name server.
///
/// ```no_run
/// # use hyper_util::{client::legacy::Client, rt::TokioExecutor};
/// # use neblo_behaviour::{Handle, net::{Address, Connector}};
/// # async fn example(neblo: Handle, address: Address) -> Result<(), Box<dyn std::error::Error>> {
/// let client: Client<_, String> = Client::builder(TokioExecutor::new()).build(Connector::new(&neblo));
/// let response = client.get(format!("http://{address}/").parse()?).await?;
/// # Ok(())
/// # }
/// ```
///
/// A connector and its clones keep one connection to each listener, which can thus link their requests. A new connector shares nothing.
/// The connection closes two to four minutes after its last request.
///
/// If it loses its path, a new request dials again. Running requests wait for the handle's [deadline](Handle::with_deadline), or for its
/// [resume timeout](Handle::with_resume_timeout) if it has one.
#[derive(Clone, Debug)]
pub struct Connector {
    handle: Handle,
    dials: Arc<Mutex<BTreeMap<Address, Dial>>>,
}

impl Connector {
    /// Creates a connector that dials through this handle.
    pub fn new(neblo: &Handle) -> Self {
        let handle = neblo.clone().with_resume_timeout(neblo.resume_timeout.unwrap_or(neblo.deadline));
        Self { handle, dials: Arc::default() }
    }

    /// Returns the connection to a listener. It may have to be opened first.
    fn dial(&self, address: Address) -> Result<Dial, Failure> {
        let is_useful = |dial: &Dial| match dial.peek() {
            Some(dialled) => {
                dialled.as_ref().is_ok_and(|connection| !connection.is_closed() && !connection.is_resuming())
            }
            // A request waits for it.
            None => dial.strong_count() > Some(1),
        };
        let mut dials = self.dials.lock();
        if let Some(dial) = dials.get(&address).filter(|dial| is_useful(dial)) {
            return Ok(dial.clone());
        }
        dials.retain(|_, dial| is_useful(dial));
        if dials.len() >= MAX_CONNECTIONS {
            return Err(Limit::Calls { what: "connections of one `Connector`", max: MAX_CONNECTIONS }.into());
        }
        let (handle, target) = (self.handle.clone(), address.clone());
        let dial = async move { handle.dial(&target).await }.inspect_ok(|connection| {
            connection.refuse_streams();
            connection.set_idle_timeout(IDLE_TIMEOUT);
        });
        Ok(dials.entry(address).or_insert(dial.boxed().shared()).clone())
    }
}

impl tower_service::Service<Uri> for Connector {
    type Response = TokioIo<Stream>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move {
            if !matches!(uri.scheme_str(), Some("http" | "ws")) {
                return Err(io::Error::new(
                    ErrorKind::InvalidInput,
                    "use http://: the connection is encrypted already",
                ));
            }
            let connection = connector.dial(uri.host().unwrap_or_default().parse()?)?.await?;
            Ok(TokioIo::new(connection.open_stream().await?))
        })
    }
}

impl connect::Connection for Stream {
    fn connected(&self) -> Connected {
        // This keeps the stream out of hyper's pool. A new one costs no round trip. An idle one would hold a place at the listener, and
        // would get requests while its connection is cut.
        let connected = Connected::new();
        connected.poison();
        connected
    }
}
