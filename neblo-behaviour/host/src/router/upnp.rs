//! Asks for ports with UPnP.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use igd_next::aio::tokio::{Tokio, search_gateway};
use igd_next::{AddPortError, GetExternalIpError, PortMappingProtocol, RequestError, SearchOptions};
use tokio::time::timeout;

use super::{Failure, LEASE_SECONDS, Lease, Port, Refusal};

pub(super) type Gateway = igd_next::aio::Gateway<Tokio>;

/// Time for a search. It allows routers to wait 3 s before they answer, and then reads two files from them.
const FOUND_WITHIN: Duration = Duration::from_secs(6);
/// Time for all requests about one port. The library would wait for ever for a router that hangs.
const ANSWERS_WITHIN: Duration = Duration::from_secs(10);
/// Time for closing a port. A node that has moved cannot reach its former router.
const CLOSED_WITHIN: Duration = Duration::from_secs(2);
/// Other outside ports to try if the first one is taken.
const OTHER_PORTS: usize = 4;
/// The lowest of them. Ports from here up belong to no service (RFC 6335).
const FIRST_FREE_PORT: u16 = 49_152;
/// Everybody in the home network can read this, so it does not name the program.
const DESCRIPTION: &str = "libp2p";

/// Searches for the router from this address. UPnP knows only IPv4 here.
pub(super) async fn search(host: IpAddr) -> Option<Gateway> {
    let bind_addr = host.is_ipv4().then(|| SocketAddr::new(host, 0))?;
    search_gateway(SearchOptions { bind_addr, timeout: Some(FOUND_WITHIN), ..SearchOptions::default() }).await.ok()
}

fn write_protocol(port: Port) -> PortMappingProtocol {
    if port.is_tcp { PortMappingProtocol::TCP } else { PortMappingProtocol::UDP }
}

/// Derives other outside ports. They are the same after a restart, so codes keep working and no permanent leases pile up.
fn derive_other_ports(port: Port, secret: &[u8; 32]) -> Vec<u16> {
    let hash = blake3::keyed_hash(secret, format!("ports {}", port.inside.port()).as_bytes());
    let (numbers, _) = hash.as_bytes().as_chunks();
    numbers.iter().take(OTHER_PORTS).map(|bytes| u16::from_be_bytes(*bytes) | FIRST_FREE_PORT).collect()
}

/// Asks for a port, at `outside` if that is free.
pub(super) async fn forward(router: &Gateway, port: Port, outside: u16, secret: &[u8; 32]) -> Result<Lease, Failure> {
    let asking = async {
        let host = router.get_external_ip().await.map_err(|error| match error {
            GetExternalIpError::ActionNotAuthorized => Refusal::NotAllowed,
            GetExternalIpError::RequestError(RequestError::InvalidResponse(_)) => Refusal::NoAddress,
            GetExternalIpError::RequestError(error) => explain(&error),
        })?;
        let mut others = derive_other_ports(port, secret).into_iter();
        // Some routers know only permanent leases, and others refuse those.
        let (mut outside, mut seconds) = (outside, LEASE_SECONDS);
        while let Err(error) = router.add_port(write_protocol(port), outside, port.inside, seconds, DESCRIPTION).await {
            match error {
                AddPortError::OnlyPermanentLeasesSupported if seconds > 0 => seconds = 0,
                AddPortError::PortInUse => outside = others.next().ok_or(Refusal::NoFreePort)?,
                AddPortError::SamePortValuesRequired => return Err(Refusal::PortTaken),
                AddPortError::ActionNotAuthorized => return Err(Refusal::NotAllowed),
                AddPortError::RequestError(error) => return Err(explain(&error)),
                _ => return Err(Refusal::Unsupported),
            }
        }
        let lasts = (seconds > 0).then(|| Duration::from_secs(seconds.into()));
        Ok(Lease { port, outside: SocketAddr::new(host, outside), lasts })
    };
    timeout(ANSWERS_WITHIN, asking).await.unwrap_or(Err(Refusal::NoAnswer)).map_err(Failure::Refused)
}

/// Names an error without the router's text, which anybody in the home network could have written.
fn explain(error: &RequestError) -> Refusal {
    match error {
        RequestError::ErrorCode(code, _) => Refusal::Code(*code),
        RequestError::InvalidResponse(_) | RequestError::Utf8Error(_) => Refusal::Malformed,
        RequestError::UnsupportedAction(_) => Refusal::Unsupported,
        _ => Refusal::NoAnswer,
    }
}

pub(super) async fn close(router: &Gateway, lease: Lease) {
    let _stays_open =
        timeout(CLOSED_WITHIN, router.remove_port(write_protocol(lease.port), lease.outside.port())).await;
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;
    use tokio::net::TcpListener;

    use super::*;

    /// Chooses the error for a request.
    type Refuse = fn(&str) -> Option<u16>;

    const PORT: Port = Port { inside: SocketAddr::new(IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 4001), is_tcp: true };

    fn describe(addr: SocketAddr) -> Gateway {
        let arguments = ["NewExternalPort", "NewLeaseDuration"].map(str::to_owned);
        let control_schema = [("AddPortMapping", &arguments[..]), ("DeletePortMapping", &arguments[..1])].into_iter();
        Gateway {
            addr,
            root_url: String::new(),
            control_url: "/".into(),
            control_schema_url: String::new(),
            control_schema: control_schema.map(|(name, all)| (name.to_owned(), all.to_vec())).collect(),
            provider: Tokio,
        }
    }

    /// Starts a router on this machine. Returns its requests too.
    async fn start_router(refuse: Refuse) -> (Gateway, Arc<Mutex<Vec<String>>>) {
        let requests = Arc::<Mutex<Vec<String>>>::default();
        let seen = requests.clone();
        let answer = move |request: String| {
            let body = match refuse(&request) {
                _ if request.contains("GetExternalIPAddress") => "<GetExternalIPAddressResponse><NewExternalIPAddress>\
                    203.0.113.7</NewExternalIPAddress></GetExternalIPAddressResponse>"
                    .to_owned(),
                Some(code) => format!(
                    "<Fault><detail><UPnPError><errorCode>{code}</errorCode><errorDescription>its text</errorDescription>\
                     </UPnPError></detail></Fault>"
                ),
                None => "<AddPortMappingResponse/>".to_owned(),
            };
            seen.lock().push(request);
            std::future::ready(format!("<Envelope><Body>{body}</Body></Envelope>"))
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let router = describe(listener.local_addr().unwrap());
        let routes = axum::Router::new().route("/", axum::routing::post(answer));
        tokio::spawn(axum::serve(listener, routes).into_future());
        (router, requests)
    }

    #[tokio::test]
    async fn a_router_with_permanent_leases_and_a_taken_port_forwards_another() {
        let (router, requests) = start_router(|request| {
            let is_timed = !request.contains("<NewLeaseDuration>0<");
            is_timed.then_some(725).or(request.contains(">4001<").then_some(718))
        })
        .await;
        let lease = forward(&router, PORT, 4001, &[7; 32]).await.unwrap();
        assert!(lease.lasts.is_none() && lease.outside.port() >= FIRST_FREE_PORT, "{lease:?}");
        assert!(requests.lock()[1].contains("<NewLeaseDuration>3600<"), "a timed lease comes first");
        assert_eq!(forward(&router, PORT, 4001, &[7; 32]).await, Ok(lease), "after a restart");
        close(&router, lease).await;
        let last = requests.lock().pop().unwrap();
        assert!(last.contains("DeletePortMapping") && last.contains(&format!(">{}<", lease.outside.port())));
    }

    #[tokio::test]
    async fn refusals_end_the_requests_and_are_named() {
        let refusals: [(Refuse, _); 4] = [
            (|_| Some(606), Refusal::NotAllowed),
            (|_| Some(718), Refusal::NoFreePort),
            (|_| Some(725), Refusal::Unsupported),
            (|_| Some(501), Refusal::Code(501)),
        ];
        for (refuse, why) in refusals {
            let (router, _) = start_router(refuse).await;
            assert_eq!(forward(&router, PORT, 4001, &[7; 32]).await, Err(Failure::Refused(why)));
        }
    }

    #[tokio::test]
    async fn a_router_that_hangs_is_given_up() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let answer = forward(&describe(listener.local_addr().unwrap()), PORT, 4001, &[7; 32]).await;
        assert_eq!(answer, Err(Failure::Refused(Refusal::NoAnswer)));
    }
}
