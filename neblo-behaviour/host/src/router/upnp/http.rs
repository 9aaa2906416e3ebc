//! Sends one HTTP request to a router.

use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use http_body_util::{BodyExt, Limited};
use hyper::{Request, client::conn::http1, header};
use hyper_util::rt::TokioIo;
use tokio::io::AsyncWrite;
use tokio::net::TcpStream;
use url::{Position, Url};

use crate::reachability::Refusal;

/// Most bytes of an answer. The description of a router has some kilobytes.
const MAX_BODY: usize = 256 * 1024;
/// The name of a header as hyper writes it, and as routers expect it.
const SPELLINGS: [&[u8; 12]; 2] = [b"\nSoapaction:", b"\nSOAPAction:"];

/// Gets a document, or posts a SOAP action with its envelope. Returns the body of the answer, whatever its status.
pub(super) async fn send(url: &Url, soap: Option<(String, String)>) -> Result<String, Refusal> {
    let host = &url[Position::BeforeHost..Position::AfterPort];
    let request = Request::builder().uri(&url[Position::BeforePath..Position::AfterQuery]).header(header::HOST, host);
    let request = match soap {
        Some((action, envelope)) => {
            let request = request.method("POST").header(header::CONTENT_TYPE, "text/xml; charset=\"utf-8\"");
            request.header("soapaction", format!("\"{action}\"")).body(envelope)
        }
        None => request.body(String::new()),
    };
    let request = request.map_err(|_| Refusal::Malformed)?;
    let at = (url.host_str().unwrap_or_default(), url.port_or_known_default().unwrap_or_default());
    let (reader, writer) = TcpStream::connect(at).await.map_err(explain_silence)?.into_split();
    let socket = TokioIo::new(tokio::io::join(reader, Respelled(writer)));
    let mut client = http1::Builder::new();
    // Some routers compare the names of headers letter by letter.
    let handshake = client.title_case_headers(true).ignore_invalid_headers_in_responses(true).handshake(socket);
    let (mut sender, connection) = handshake.await.map_err(explain_silence)?;
    let mut answer = pin!(async {
        let response = sender.send_request(request).await.map_err(explain_silence)?;
        let body = Limited::new(response.into_body(), MAX_BODY).collect().await.map_err(|_| Refusal::Malformed)?;
        Ok(String::from_utf8_lossy(&body.to_bytes()).into_owned())
    });
    tokio::select! {
        answer = &mut answer => answer,
        _ = connection => answer.await,
    }
}

fn explain_silence(error: impl std::fmt::Display) -> Refusal {
    tracing::debug!(target: "neblo", %error, "the router does not answer a UPnP request");
    Refusal::NoAnswer
}

/// Writes `SOAPAction` as other UPnP clients do. hyper has no option for that spelling, and some routers know no other.
struct Respelled<W>(W);

impl<W: AsyncWrite + Unpin> AsyncWrite for Respelled<W> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let ([written, expected], mut bytes) = (SPELLINGS, bytes.to_vec());
        if let Some(at) = bytes.windows(written.len()).position(|window| window == written) {
            bytes[at..at + written.len()].copy_from_slice(expected);
        }
        Pin::new(&mut self.0).poll_write(cx, &bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
