//! Serves HTTP: `CONNECT`, and requests for `http://` URLs. Each request gets a stream of its own.

use std::convert::Infallible;
use std::io;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use hyper::body::Incoming;
use hyper::header::{CONNECTION, HOST, HeaderValue, ORIGIN, PROXY_AUTHENTICATE, PROXY_AUTHORIZATION, RETRY_AFTER};
use hyper::http::uri::Scheme;
use hyper::service::service_fn;
use hyper::upgrade::Upgraded;
use hyper::{Method, Request, StatusCode, Uri, Version, client, server};
use hyper_util::rt::{TokioIo, TokioTimer};
use neblo_client::Stream;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio_util::either::Either;

use super::interim::{InterimSender, InterimSocket, pass_interim_answers};
use super::{HANDSHAKE_TIMEOUT, gate::Gate, headers::remove_hop_headers, refusal::Refusal, upstream::Upstream};
use crate::tasks;

/// The buffer of each direction. A head must fit into it.
pub(super) const BUFFER: usize = 64 * 1024;

/// A service, and the stream to it after `CONNECT` or after an upgrade.
type Tunnel<'a> = (&'a Upstream, Either<Stream, TokioIo<Upgraded>>);

/// Answers requests until the socket ends, or is to carry a tunnel. It fails if an answer is incomplete.
///
/// Unless the program `may_half_close`, the end of its bytes cancels its request.
pub(super) async fn serve(
    socket: impl AsyncRead + AsyncWrite + Unpin,
    gate: &Gate,
    may_half_close: bool,
) -> io::Result<Option<Tunnel<'_>>> {
    let tunnel = Mutex::new(None);
    let (socket, interim) = InterimSocket::new(socket);
    let service = service_fn(|request| async {
        let (response, opened) = answer(request, gate, interim.clone()).await;
        *tunnel.lock() = opened;
        Ok::<_, Infallible>(response)
    });
    let mut http = server::conn::http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HANDSHAKE_TIMEOUT).max_buf_size(BUFFER);
    http.auto_date_header(false).preserve_header_case(true).half_close(may_half_close);
    let early_data = match http.serve_connection(TokioIo::new(socket), service).without_shutdown().await {
        Ok(parts) => parts.read_buf,
        Err(error) if error.is_timeout() => return Ok(None),
        Err(error) if error.is_parse() => {
            gate.report(Refusal::Malformed);
            return Ok(None);
        }
        Err(error) => return Err(io::Error::other(error)),
    };
    let Some((service, mut stream)) = tunnel.into_inner() else { return Ok(None) };
    stream.write_all(&early_data).await?;
    Ok(Some((service, stream)))
}

async fn answer(request: Request<Incoming>, gate: &Gate, interim: InterimSender) -> (Response, Option<Tunnel<'_>>) {
    let service = match admit(&request, gate) {
        Ok(service) => service,
        Err(refusal) => {
            gate.report(refusal);
            return (write_refusal(refusal), None);
        }
    };
    let failure = match service.open_stream().await {
        Ok(stream) if request.method() == Method::CONNECT => {
            return (Response::default(), Some((service, Either::Left(stream))));
        }
        Ok(stream) => match pass_on(pass_interim_answers(request, interim), stream).await {
            Ok((response, upgraded)) => return (response, upgraded.map(|stream| (service, Either::Right(stream)))),
            Err(error) if error.is_user() => "the request is incomplete".to_owned(),
            Err(_) => {
                service.report_break();
                "it gave no answer in HTTP, so its server may be off".to_owned()
            }
        },
        Err(error) => match error.retry_after() {
            Some(wait) => {
                let failure =
                    write_failure(StatusCode::SERVICE_UNAVAILABLE, format!("Cannot reach {}: {error}\n", service.host));
                return (([(RETRY_AFTER, wait.as_secs())], failure).into_response(), None);
            }
            None => error.to_string(),
        },
    };
    (write_failure(StatusCode::BAD_GATEWAY, format!("Cannot reach {}: {failure}\n", service.host)), None)
}

fn admit<'a>(request: &Request<Incoming>, gate: &'a Gate) -> Result<&'a Upstream, Refusal> {
    // A page that calls the proxy's port can name only a path.
    let host = request.uri().host().ok_or(Refusal::NotForProxy)?;
    let headers = request.headers();
    let credentials = headers.get(PROXY_AUTHORIZATION).map_or(&[][..], HeaderValue::as_bytes);
    if gate.password.as_ref().is_some_and(|password| !password.matches_header(credentials)) {
        return Err(Refusal::Password);
    }
    // A browser may have taken the proxy from `http_proxy`.
    let is_own =
        |origin: &HeaderValue| Uri::try_from(origin.as_bytes()).is_ok_and(|origin| origin.host() == Some(host));
    let is_cross_site = headers.get("sec-fetch-site").is_some_and(|site| site != "same-origin" && site != "none");
    if is_cross_site || !headers.get(ORIGIN).is_none_or(is_own) {
        return Err(Refusal::WebPage);
    }
    if request.method() != Method::CONNECT && request.uri().scheme() != Some(&Scheme::HTTP) {
        return Err(Refusal::Unsupported);
    }
    gate.find_service(host)
}

/// Returns the service's answer, and the stream if the service has switched to another protocol.
async fn pass_on(mut request: Request<Body>, stream: Stream) -> hyper::Result<(Response, Option<TokioIo<Upgraded>>)> {
    address_to_service(&mut request);
    let mut http = client::conn::http1::Builder::new();
    // A proxy must take such a space out (RFC 9112, section 5.1).
    http.allow_spaces_after_header_name_in_responses(true);
    let (mut sender, connection) =
        http.preserve_header_case(true).max_buf_size(BUFFER).handshake(TokioIo::new(stream)).await?;
    // This task ends when the request or its answer is dropped. Those also get its errors.
    tasks::spawn(connection.with_upgrades());
    let mut response = sender.send_request(request).await?;
    let upgraded = match response.status() {
        StatusCode::SWITCHING_PROTOCOLS => Some(TokioIo::new(hyper::upgrade::on(&mut response).await?)),
        _ => None,
    };
    remove_hop_headers(response.headers_mut());
    // A body without a length then goes in chunks, which tell its end from a break.
    *response.version_mut() = Version::HTTP_11;
    Ok((response.map(Body::new), upgraded))
}

/// Gives a request the form that it would have without a proxy.
fn address_to_service(request: &mut Request<Body>) {
    remove_hop_headers(request.headers_mut());
    let url = std::mem::take(request.uri_mut());
    let host = url.authority().and_then(|authority| authority.as_str().rsplit('@').next()?.parse().ok());
    if let Some(host) = host {
        request.headers_mut().insert(HOST, host);
    }
    *request.uri_mut() = url.path_and_query().and_then(|path| path.to_string().parse().ok()).unwrap_or_default();
}

fn write_refusal(refusal: Refusal) -> Response {
    let text = format!("The proxy refuses this request, because {refusal}.\n");
    match refusal {
        Refusal::Password => {
            let challenge = [(PROXY_AUTHENTICATE, "Basic realm=\"proxy\"")];
            (challenge, write_failure(StatusCode::PROXY_AUTHENTICATION_REQUIRED, text)).into_response()
        }
        _ => write_failure(StatusCode::FORBIDDEN, text),
    }
}

fn write_failure(status: StatusCode, text: String) -> Response {
    (status, [(CONNECTION, "close")], text).into_response()
}
