//! Serves a request in SOCKS5, which no web page can send.

use std::io;
use std::net::Ipv4Addr;

use fast_socks5::server::{Socks5ServerProtocol, SocksServerError};
use fast_socks5::{ReplyError, Socks5Command, util::target_addr::TargetAddr};
use neblo_client::Stream;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;

use super::{HANDSHAKE_TIMEOUT, gate::Gate, refusal::Refusal, upstream::Upstream};

/// Answers the request, and reads no byte behind it. Returns the stream that the socket is to carry.
pub(super) async fn serve(
    socket: impl AsyncRead + AsyncWrite + Unpin,
    gate: &Gate,
) -> io::Result<Option<(&Upstream, Stream)>> {
    let reading = async {
        let admitted = match &gate.password {
            None => Socks5ServerProtocol::accept_no_auth(socket).await?,
            Some(password) => {
                Socks5ServerProtocol::accept_password_auth(socket, |_, given| password.matches(&given)).await?.0
            }
        };
        admitted.read_command().await
    };
    let (request, command, target) = timeout(HANDSHAKE_TIMEOUT, reading).await?.map_err(|error| {
        gate.report(match error {
            SocksServerError::AuthMethodUnacceptable(_) | SocksServerError::AuthenticationRejected => Refusal::Password,
            _ => Refusal::Malformed,
        });
        io::Error::other(error)
    })?;
    let service = match (command, target) {
        (Socks5Command::TCPConnect, TargetAddr::Domain(host, _)) => gate.find_service(&host),
        (Socks5Command::TCPConnect, TargetAddr::Ip(_)) => Err(Refusal::IpAddress),
        _ => Err(Refusal::Unsupported),
    };
    let failure = match service {
        Ok(service) => match service.open_stream().await {
            Ok(stream) => {
                request.reply_success((Ipv4Addr::UNSPECIFIED, 0).into()).await.map_err(io::Error::other)?;
                return Ok(Some((service, stream)));
            }
            Err(_) => ReplyError::HostUnreachable,
        },
        Err(refusal) => {
            gate.report(refusal);
            ReplyError::ConnectionNotAllowed
        }
    };
    request.reply_error(&failure).await.map_err(io::Error::other)?;
    Ok(None)
}
