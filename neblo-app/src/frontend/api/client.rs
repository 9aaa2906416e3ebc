//! Client of the API, for the commands.

use std::io::ErrorKind;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use http_body_util::{BodyExt, Full, Limited, StreamBody, combinators::UnsyncBoxBody};
use hyper::{
    Method, Request, Response,
    body::{Bytes, Frame, Incoming},
    client::conn::http1::{self, SendRequest},
    header::HeaderValue,
};
use hyper_util::rt::TokioIo;
use neblo_platform::{socket::Stream, terminal::identify_terminal};
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};
use tokio::{io::AsyncRead, time::timeout};
use tokio_util::io::ReaderStream;

use super::{
    PublishEvent, PublishRequest, TransferId,
    responses::{ErrorEvent, ErrorResponse},
    routes::{ForgetTransfers, HitNumber, NO_SUCH_CALL, REQUEST_HEADER},
    socket_path,
};
use crate::node::IDENTITY_FILE;
use crate::problem::{Code, Problem, quote};
use crate::tasks;

/// Buffer size for uploads.
const UPLOAD_BUFFER: usize = 256 * 1024;
/// Longest line of a streamed answer, and longest answer of any other kind. The list of 10,000 publications with long
/// names fits.
const MAX_ANSWER: usize = 128 << 20;

/// Time without an answer before the client checks whether the node answers at all.
const CHECK_AFTER: Duration = Duration::from_secs(5);

type RequestBody = UnsyncBoxBody<Bytes, std::io::Error>;

/// Calls a running node. Its clones share its connections.
#[derive(Clone, Debug)]
pub struct Client {
    data_dir: PathBuf,
    /// The options by which the user has selected the node.
    selection: String,
    /// Each is free for the next request once its answer has been read.
    connections: Arc<Mutex<Vec<SendRequest<RequestBody>>>>,
}

impl Client {
    /// A client of the node on `data_dir`, which need not run yet.
    pub fn new(data_dir: impl Into<PathBuf>) -> Self {
        Self { data_dir: data_dir.into(), selection: String::new(), connections: Arc::default() }
    }

    /// Repeats these options in the commands that problems suggest. Each option begins with a space.
    pub(crate) fn with_selection(self, selection: String) -> Self {
        Self { selection, ..self }
    }

    /// The data directory of the node.
    pub(crate) fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// Sends a GET request.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Problem> {
        let response = self.call(Method::GET, path, create_body(Bytes::new()), None).await?;
        decode(&collect(response).await?)
    }

    /// Sends a POST request and waits for the whole answer.
    pub async fn post<T: DeserializeOwned>(&self, path: &str, request: &impl Serialize) -> Result<T, Problem> {
        let response = self.call(Method::POST, path, create_body(encode(request)?), None).await?;
        decode(&collect(response).await?)
    }

    /// Sends a POST request whose answer arrives line by line.
    pub async fn lines<E: DeserializeOwned>(&self, path: &str, request: &impl Serialize) -> Result<Lines<E>, Problem> {
        self.call(Method::POST, path, create_body(encode(request)?), None).await.map(|it| Lines::of(it, self))
    }

    /// Publishes everything that `input` yields. The node keeps a copy.
    pub async fn publish_bytes(
        &self,
        request: &PublishRequest,
        input: impl AsyncRead + Send + 'static,
    ) -> Result<Lines<PublishEvent>, Problem> {
        let request = HeaderValue::from_maybe_shared(encode(request)?)
            .map_err(|_| Problem::usage("the name or a tag has characters that cannot be published"))?;
        let parts = ReaderStream::with_capacity(input, UPLOAD_BUFFER).map_ok(Frame::data);
        let body = StreamBody::new(parts).boxed_unsync();
        self.call(Method::POST, "/v1/publish/bytes", body, Some(request)).await.map(|it| Lines::of(it, self))
    }

    /// Stops a transfer unless other commands wait for it. Its data stays on disk.
    pub async fn stop(&self, id: u64) -> Result<super::Transfer, Problem> {
        self.post("/v1/transfers/stop", &TransferId { id }).await
    }

    /// Stops a transfer and deletes its data.
    pub async fn cancel(&self, id: u64) -> Result<super::Transfer, Problem> {
        self.post("/v1/transfers/cancel", &TransferId { id }).await
    }

    /// The link of a hit in the last numbered list of this terminal.
    pub(crate) async fn hit(&self, number: usize) -> Result<String, Problem> {
        self.post("/v1/search/hit", &HitNumber { number, terminal: identify_terminal() }).await
    }

    /// Removes one transfer from the list, or all without an `id`. Unfinished ones stay. Returns the removed ones.
    pub async fn forget(&self, id: Option<u64>) -> Result<Vec<super::Transfer>, Problem> {
        self.post("/v1/transfers/forget", &ForgetTransfers { id }).await
    }

    /// Sends a request and waits for the head of its answer.
    async fn send(&self, mut request: Request<RequestBody>) -> Result<Response<Incoming>, Problem> {
        while let Some(mut sender) = self.take_free_connection() {
            match sender.try_send_request(request).await {
                Ok(response) => {
                    self.connections.lock().push(sender);
                    return Ok(response);
                }
                // The request comes back if the node had closed the connection before.
                Err(mut error) => request = error.take_message().ok_or_else(cut_off)?,
            }
        }
        let mut sender = self.connect().await?;
        let response = sender.send_request(request).await.map_err(|_| cut_off())?;
        self.connections.lock().push(sender);
        Ok(response)
    }

    fn take_free_connection(&self) -> Option<SendRequest<RequestBody>> {
        let mut connections = self.connections.lock();
        connections.retain(|sender| !sender.is_closed());
        let free = connections.iter().position(SendRequest::is_ready)?;
        Some(connections.remove(free))
    }

    async fn connect(&self) -> Result<SendRequest<RequestBody>, Problem> {
        let socket =
            Stream::connect(socket_path(&self.data_dir)).await.map_err(|error| no_node(&self.data_dir, &error))?;
        let (sender, connection) = http1::handshake(TokioIo::new(socket)).await.map_err(|_| cut_off())?;
        // The task ends when the sender is dropped, or an unfinished answer. They get its errors too.
        tasks::spawn(connection);
        Ok(sender)
    }

    /// Fails unless the node answers. The system still accepts connections for a process that is suspended, or was just killed.
    pub(crate) async fn check_awake(&self) -> Result<(), Problem> {
        let request = Request::get("/v1/peers").header("host", "neblo").body(create_body(Bytes::new()));
        match timeout(CHECK_AFTER, self.send(request.map_err(|error| malformed(&error))?)).await {
            Ok(answer) => answer.map(drop),
            Err(_) => Err(Problem::new(
                Code::NotRunning,
                format!("the node in the data directory {} runs, but does not answer", self.data_dir.display()),
            )
            .hint("if you suspended it with Ctrl-Z, type `fg` there; otherwise stop it and start it again")),
        }
    }

    /// Sends a request, and returns the response if it succeeded. `request` goes into a header when the body is the content.
    async fn call(
        &self,
        method: Method,
        path: &str,
        body: RequestBody,
        request: Option<HeaderValue>,
    ) -> Result<Response<Incoming>, Problem> {
        let mut builder = Request::builder()
            .method(method)
            .uri(path)
            .header("host", "neblo")
            .header("content-type", "application/json");
        if let Some(request) = request {
            builder = builder.header(REQUEST_HEADER, request);
        }
        let request = builder.body(body).map_err(|error| malformed(&error))?;
        let answer = self.send(request);
        tokio::pin!(answer);
        let mut was_awake = true;
        let response = loop {
            match timeout(CHECK_AFTER, &mut answer).await {
                Ok(response) => break response?,
                // Some requests take long, and a busy node may miss one check.
                Err(_) => match self.check_awake().await {
                    Err(problem) if !was_awake => return Err(problem),
                    checked => was_awake = checked.is_ok(),
                },
            }
        };
        if response.status().is_success() {
            return Ok(response);
        }
        let status = response.status();
        let body = collect(response).await?;
        Err(match serde_json::from_slice::<ErrorResponse>(&body).map(|it| it.error.select_node(&self.selection)) {
            Ok(problem) if problem.message == NO_SUCH_CALL => {
                problem.hint("the running node is older than this program: stop it, then start it again")
            }
            Ok(problem) => problem,
            Err(_) => Problem::failed(format!(
                "the node refused the request ({status}): {}",
                String::from_utf8_lossy(&body).chars().take(300).collect::<String>()
            ))
            .hint("program and running node may differ in version: restart `neblo up`"),
        })
    }
}

/// An answer that arrives line by line.
#[derive(Debug)]
pub struct Lines<E> {
    body: Incoming,
    buffer: Vec<u8>,
    selection: String,
    event: PhantomData<fn() -> E>,
}

impl<E: DeserializeOwned> Lines<E> {
    fn of(response: Response<Incoming>, client: &Client) -> Self {
        Self { body: response.into_body(), buffer: Vec::new(), selection: client.selection.clone(), event: PhantomData }
    }

    fn decode_event(&self, line: &[u8]) -> Result<E, Problem> {
        if !line.starts_with(br#"{"event":"error""#) {
            return decode(line);
        }
        let ErrorEvent::Error(problem) = decode(line)?;
        // The errors of all events look alike.
        decode(&encode(&PublishEvent::Error(problem.select_node(&self.selection)))?)
    }

    /// The next line, or `None` after the last.
    pub async fn next(&mut self) -> Result<Option<E>, Problem> {
        loop {
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let rest = self.buffer.split_off(end.saturating_add(1));
                let line = std::mem::replace(&mut self.buffer, rest);
                return self.decode_event(&line).map(Some);
            }
            match self.body.frame().await {
                None => return Ok(None),
                Some(Err(_)) => return Err(cut_off()),
                Some(Ok(frame)) => {
                    if let Ok(bytes) = frame.into_data() {
                        self.buffer.extend_from_slice(&bytes);
                    }
                }
            }
            if self.buffer.len() > MAX_ANSWER {
                return Err(Problem::failed("the node's answer has a line without end"));
            }
        }
    }
}

fn create_body(body: Bytes) -> RequestBody {
    Full::new(body).map_err(|never| match never {}).boxed_unsync()
}

async fn collect(response: Response<Incoming>) -> Result<Bytes, Problem> {
    let body = Limited::new(response.into_body(), MAX_ANSWER).collect().await;
    body.map(http_body_util::Collected::to_bytes)
        .map_err(|error| Problem::failed(format!("cannot read the node's answer: {error}")))
}

fn encode(request: &impl Serialize) -> Result<Bytes, Problem> {
    serde_json::to_vec(request).map(Bytes::from).map_err(|error| malformed(&error))
}

fn malformed(error: &dyn std::fmt::Display) -> Problem {
    Problem::failed(format!("cannot form the request: {error}"))
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Problem> {
    serde_json::from_slice(bytes).map_err(|error| {
        Problem::failed(format!("cannot understand the node's answer: {error}"))
            .hint("program and running node may differ in version: restart `neblo up`")
    })
}

/// The node's answer ended too early.
pub(crate) fn cut_off() -> Problem {
    Problem::new(Code::NotRunning, "the node stopped before the command was done")
        .hint("read what `neblo up` printed, then start it again")
}

/// Says how to start the node of a directory, which the options `selection` select.
pub(crate) fn advise_start(data_dir: &Path, selection: &str) -> String {
    match data_dir.join(IDENTITY_FILE).exists() {
        true => format!("start one in another terminal: neblo up {selection}"),
        false => format!(
            "start a circle with `neblo new NAME`, or join one with `neblo join CODE`; `neblo up --open {selection}` starts an open network, which anybody can join"
        ),
    }
}

fn no_node(data_dir: &Path, error: &std::io::Error) -> Problem {
    let at = data_dir.display();
    match error.kind() {
        ErrorKind::NotFound | ErrorKind::ConnectionRefused => {
            Problem::new(Code::NotRunning, format!("no node is running in the data directory {at}"))
                .hint(advise_start(data_dir, &format!("--data-dir {}", quote(data_dir))))
        }
        ErrorKind::PermissionDenied => Problem::failed(format!("the node on {at} belongs to another user: {error}"))
            .hint("run the command as the user who runs the node, or name your own --data-dir"),
        _ => Problem::new(Code::NotRunning, format!("cannot reach the node in the data directory {at}: {error}"))
            .hint("check --data-dir"),
    }
}
