//! Calls the node's API. Each call has a socket of its own, so a slow one holds up no other.

use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind};
use std::net::Ipv4Addr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::http::request::Builder;
use hyper::upgrade::Upgraded;
use hyper::{Request, Response, StatusCode, header};
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::discovery::{Endpoint, SOCKET_FILE};
use crate::error::{Error, Reason};

/// Pause between attempts to reach a node that is off.
pub(crate) const RECONNECT_PAUSE: Duration = Duration::from_millis(250);
/// Time for the first answer. The system still accepts connections for a suspended node.
const GREETING_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest answer or event. The longest post takes 11 KiB.
const MAX_ANSWER: usize = 1 << 20;

/// The node counts all calls with this id as those of one program.
static PROGRAM_ID: LazyLock<u64> = LazyLock::new(|| RandomState::new().hash_one(std::process::id()));

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Api(Arc<Endpoint>);

impl fmt::Debug for Api {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Api").finish_non_exhaustive()
    }
}

impl Api {
    /// Checks that a node runs there, and that it has the calls for programs.
    pub(crate) async fn open(endpoint: Endpoint) -> Result<Self, Error> {
        let api = Self(Arc::new(endpoint));
        let greeting =
            tokio::time::timeout(GREETING_TIMEOUT, api.send(Request::get("/v1/framework"), String::new())).await;
        greeting.map_err(|_| Error::new(Reason::NotRunning, "the NEBLO node does not answer: is it suspended?"))??;
        Ok(api)
    }

    pub(crate) async fn call<T: DeserializeOwned>(&self, path: &str, request: &Value) -> Result<T, Error> {
        decode(read_body(self.send(Request::post(path), request.to_string()).await?).await?)
    }

    pub(crate) async fn open_events(&self, path: &str, request: &Value) -> Result<Events, Error> {
        Ok(Events { body: self.send(Request::post(path), request.to_string()).await?.into_body(), buffer: Vec::new() })
    }

    pub(crate) async fn upgrade(&self, path: &str, request: &Value) -> Result<TokioIo<Upgraded>, Error> {
        let head = Request::post(path).header(header::CONNECTION, "upgrade").header(header::UPGRADE, "neblo-stream");
        let response = self.send(head, request.to_string()).await?;
        hyper::upgrade::on(response).await.map(TokioIo::new).map_err(|error| Error::stopped().with_source(error))
    }

    async fn send(&self, head: Builder, body: String) -> Result<Response<Incoming>, Error> {
        let head = head.header(header::HOST, "127.0.0.1").header(header::CONTENT_TYPE, "application/json");
        let head = match &*self.0 {
            Endpoint::DataDir(_) => head.header("neblo-program", *PROGRAM_ID),
            Endpoint::Port { token, .. } => head.header(header::AUTHORIZATION, format!("Bearer {token}")),
        };
        let request = head.body(Full::from(body)).map_err(Error::malformed)?;
        let mut sender = self.connect().await.map_err(|error| self.explain_unreachable(&error).with_source(error))?;
        let response = sender.send_request(request).await.map_err(|error| Error::stopped().with_source(error))?;
        let status = response.status();
        if status.is_success() || status == StatusCode::SWITCHING_PROTOCOLS {
            return Ok(response);
        }
        let error = read_body(response).await.map(|body| body["error"].clone());
        let message = error.as_ref().ok().and_then(|error| error["message"].as_str()).unwrap_or_default();
        let is_unknown = status == StatusCode::NOT_FOUND || message.contains("unknown field");
        if is_unknown && !error.as_ref().is_ok_and(|error| error["reason"].is_string()) {
            let message = "the running NEBLO node is too old for this program: upgrade `neblo`, and restart the node";
            return Err(Error::new(Reason::NodeTooOld, message));
        }
        Err(decode(error?)?)
    }

    async fn connect(&self) -> io::Result<SendRequest<Full<Bytes>>> {
        match &*self.0 {
            Endpoint::DataDir(dir) => {
                start_http(neblo_platform::socket::Stream::connect(dir.join(SOCKET_FILE)).await?).await
            }
            Endpoint::Port { port, .. } => {
                let socket = TcpStream::connect((Ipv4Addr::LOCALHOST, *port)).await?;
                socket.set_nodelay(true)?;
                start_http(socket).await
            }
        }
    }

    fn explain_unreachable(&self, error: &io::Error) -> Error {
        let is_off = matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused);
        let message = match &*self.0 {
            _ if error.kind() == ErrorKind::PermissionDenied => {
                return Error::new(
                    Reason::Forbidden,
                    "the NEBLO node belongs to another user: ask for a token from `neblo grant`",
                );
            }
            _ if neblo_platform::descriptors::is_at_limit(error) => return Error::out_of_descriptors(),
            _ if !is_off => format!("cannot reach the NEBLO node: {error}"),
            Endpoint::DataDir(dir) => {
                format!(
                    "no NEBLO node runs in {}: start yours with `neblo up`, found a circle with `neblo new NAME`, or try `neblo demo --circle`",
                    dir.display()
                )
            }
            Endpoint::Port { port, .. } => {
                format!("no NEBLO node has port {port}: it is off, or all tokens were taken back")
            }
        };
        Error::new(Reason::NotRunning, message)
    }
}

async fn start_http(
    socket: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> io::Result<SendRequest<Full<Bytes>>> {
    let (sender, connection) = handshake(TokioIo::new(socket)).await.map_err(io::Error::other)?;
    // This task ends when the request or its answer is dropped.
    tokio::spawn(connection.with_upgrades());
    Ok(sender)
}

async fn read_body(response: Response<Incoming>) -> Result<Value, Error> {
    let body = Limited::new(response.into_body(), MAX_ANSWER)
        .collect()
        .await
        .map_err(|error| Error::stopped().with_source(error))?;
    serde_json::from_slice(&body.to_bytes()).map_err(Error::malformed)
}

pub(crate) fn decode<T: DeserializeOwned>(value: Value) -> Result<T, Error> {
    serde_json::from_value(value).map_err(Error::malformed)
}

pub(crate) fn read_field<T: DeserializeOwned>(object: &Value, name: &str) -> Result<T, Error> {
    T::deserialize(&object[name]).map_err(Error::malformed)
}

/// An answer with one event a line. Dropping it ends the call.
pub(crate) struct Events {
    body: Incoming,
    buffer: Vec<u8>,
}

impl Events {
    /// Dropping the future loses no event.
    pub(crate) async fn next(&mut self) -> Result<Value, Error> {
        loop {
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let event: Value =
                    serde_json::from_slice(self.buffer.drain(..=end).as_slice()).map_err(Error::malformed)?;
                return if event["event"] == "error" { Err(decode(event)?) } else { Ok(event) };
            }
            if self.buffer.len() > MAX_ANSWER {
                return Err(Error::malformed("a line has no end"));
            }
            let frame = self.body.frame().await.and_then(Result::ok).ok_or_else(Error::stopped)?;
            self.buffer.extend_from_slice(&frame.into_data().unwrap_or_default());
        }
    }
}
