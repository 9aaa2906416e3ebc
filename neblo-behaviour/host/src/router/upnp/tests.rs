//! Tests UPnP against routers on this machine.

use std::net::Ipv4Addr;
use std::sync::Arc;

use neblo_fuzz::{Run, fuzz_tests};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, UdpSocket};
use url::Url;

use super::search::read_location;
use super::soap::list_services;
use super::*;

const HOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const PORT: Port = Port { inside: SocketAddr::new(HOST, 4001), is_tcp: true };
const IP: &str = "urn:schemas-upnp-org:service:WANIPConnection:1";
const PPP: &str = "urn:schemas-upnp-org:service:WANPPPConnection:1";

/// Chooses the error for a request.
type Refuse = fn(&str) -> Option<u16>;

fn describe() -> String {
    format!(
        "<root><serviceList><service><serviceType>other</serviceType><controlURL>/other</controlURL></service>\
         <service><controlURL>/ip</controlURL><serviceType>{IP}</serviceType></service>\
         <service><serviceType> {PPP} </serviceType><controlURL>ppp?a&amp;b</controlURL></service></serviceList></root>"
    )
}

/// Answers as a DSL router does. Only its second service is online, and it knows one spelling of the header.
fn answer(request: &str, refuse: Refuse) -> String {
    let kind = if request.starts_with("POST /ppp?a&b ") { PPP } else { IP };
    let action = request.split_once(&format!("\r\nSOAPAction: \"{kind}#")).and_then(|(_, rest)| rest.split_once('"'));
    let fail = |code| format!("<s:Fault><UPnPError><errorCode>{code}</errorCode></UPnPError></s:Fault>");
    let address = if kind == PPP { "203.0.113.7" } else { "" };
    let body = match (action, refuse(request)) {
        _ if request.starts_with("GET ") => return describe(),
        (None, _) => fail(401),
        (Some((action @ "GetExternalIPAddress", _)), _) => {
            format!("<u:{action}Response><NewExternalIPAddress>{address}</NewExternalIPAddress></u:{action}Response>")
        }
        (_, Some(code)) => fail(code),
        (Some((action, _)), None) => format!("<u:{action}Response/>"),
    };
    format!("<s:Envelope><s:Body>{body}</s:Body></s:Envelope>")
}

/// Starts a router. Returns its service that is online, and its requests.
async fn start_router(refuse: Refuse) -> (Service, Arc<Mutex<Vec<String>>>) {
    let (listener, requests) = (TcpListener::bind((HOST, 0)).await.unwrap(), Arc::<Mutex<Vec<String>>>::default());
    let control = Url::parse(&format!("http://{}/ppp?a&b", listener.local_addr().unwrap())).unwrap();
    let seen = requests.clone();
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let mut request = String::new();
            while !request.ends_with(if request.starts_with("GET") { "\r\n\r\n" } else { "</s:Envelope>\r\n" }) {
                request.push(socket.read_u8().await.unwrap().into());
            }
            let answer = format!("HTTP/1.0 200 OK\r\n\r\n{}", answer(&request, refuse));
            seen.lock().push(request);
            socket.write_all(answer.as_bytes()).await.unwrap();
        }
    });
    (Service { kind: PPP, control }, requests)
}

#[tokio::test]
async fn a_dsl_router_is_found_although_two_packets_are_lost() {
    let (online, _) = start_router(|_| None).await;
    let ssdp = UdpSocket::bind((HOST, 0)).await.unwrap();
    let answering = async {
        let mut from = None;
        for _ in 0..3 {
            from = Some(ssdp.recv_from(&mut [0; 1500]).await.unwrap().1);
        }
        let answer = format!("HTTP/1.1 200 OK\r\nLocation: {}\r\n\r\n", online.control.join("/root.xml").unwrap());
        ssdp.send_to(answer.as_bytes(), from.unwrap()).await.unwrap();
        std::future::pending().await
    };
    let found = tokio::select! {
        found = search(Clock::system(), HOST, ssdp.local_addr().unwrap(), None) => found,
        never = answering => never,
    };
    assert_eq!(found.as_ref(), Some(&online));
    assert_eq!(
        forward(&Clock::system(), &online, PORT, 4001, &[7; 32]).await.unwrap().outside.to_string(),
        "203.0.113.7:4001"
    );
}

/// Only Linux has more than one loopback address.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_router_is_found_although_multicast_brings_no_answer() {
    let (online, _) = start_router(|_| None).await;
    let gateway = UdpSocket::bind((HOST, 0)).await.unwrap();
    let group = UdpSocket::bind(("127.0.0.2", gateway.local_addr().unwrap().port())).await.unwrap();
    let answering = async {
        let (_, from) = gateway.recv_from(&mut [0; 1500]).await.unwrap();
        assert_eq!(group.recv_from(&mut [0; 1500]).await.unwrap().1, from, "a firewall knows the socket by its port");
        let answer = format!("HTTP/1.1 200 OK\r\nLocation: {}\r\n\r\n", online.control.join("/root.xml").unwrap());
        gateway.send_to(answer.as_bytes(), from).await.unwrap();
        std::future::pending().await
    };
    let found = tokio::select! {
        found = search(Clock::system(), HOST, group.local_addr().unwrap(), Some(HOST)) => found,
        never = answering => never,
    };
    assert_eq!(found, Some(online));
}

#[tokio::test]
async fn a_router_that_calls_a_timed_lease_invalid_gives_a_permanent_one() {
    let (router, _) = start_router(|request| request.contains("<NewLeaseDuration>3600<").then_some(402)).await;
    let lease = forward(&Clock::system(), &router, PORT, 4001, &[7; 32]).await.unwrap();
    assert_eq!((lease.lasts, lease.outside.port()), (None, 4001));
}

#[tokio::test]
async fn a_router_that_only_fails_at_a_taken_port_forwards_another() {
    let (router, _) = start_router(|request| request.contains("<NewExternalPort>4001<").then_some(501)).await;
    let lease = forward(&Clock::system(), &router, PORT, 4001, &[7; 32]).await.unwrap();
    assert!(lease.lasts.is_some() && lease.outside.port() == 4000, "{lease:?}");
}

#[tokio::test]
async fn a_router_without_an_address_says_so() {
    let (online, _) = start_router(|_| None).await;
    let offline = Service { kind: IP, control: online.control.join("/ip").unwrap() };
    assert_eq!(
        forward(&Clock::system(), &offline, PORT, 4001, &[7; 32]).await,
        Err(Failure::Refused(Refusal::NoAddress))
    );
}

#[tokio::test]
async fn a_router_with_permanent_leases_and_a_taken_port_forwards_another() {
    let (router, requests) = start_router(|request| {
        let is_timed = request.contains("<NewLeaseDuration>3600<");
        is_timed.then_some(725).or(request.contains("<NewExternalPort>400").then_some(718))
    })
    .await;
    let lease = forward(&Clock::system(), &router, PORT, 4001, &[7; 32]).await.unwrap();
    assert!(lease.lasts.is_none() && lease.outside.port() >= FIRST_FREE_PORT, "{lease:?}");
    assert!(requests.lock()[3].contains("<NewExternalPort>4000<"), "the spare port comes before others");
    assert!(requests.lock()[1].contains("<NewLeaseDuration>3600<"), "a timed lease comes first");
    assert_eq!(forward(&Clock::system(), &router, PORT, 4001, &[7; 32]).await, Ok(lease), "after a restart");
    close(&Clock::system(), &router, lease).await;
    let last = requests.lock().pop().unwrap();
    assert!(last.contains("DeletePortMapping") && last.contains(&format!(">{}<", lease.outside.port())));
}

#[tokio::test]
async fn refusals_end_the_requests_and_are_named() {
    let refusals: [(Refuse, _); 5] = [
        (|_| Some(402), Refusal::Code(402)),
        (|_| Some(606), Refusal::NotAllowed),
        (|_| Some(718), Refusal::NoFreePort),
        (|_| Some(725), Refusal::Unsupported),
        (|_| Some(501), Refusal::Code(501)),
    ];
    for (refuse, why) in refusals {
        let (router, _) = start_router(refuse).await;
        assert_eq!(forward(&Clock::system(), &router, PORT, 4001, &[7; 32]).await, Err(Failure::Refused(why)));
    }
}

#[tokio::test]
#[ignore = "runs in .ci/long-tests"]
async fn a_router_that_hangs_is_given_up() {
    let listener = TcpListener::bind((HOST, 0)).await.unwrap();
    let control = Url::parse(&format!("http://{}/", listener.local_addr().unwrap())).unwrap();
    let answer = forward(&Clock::system(), &Service { kind: IP, control }, PORT, 4001, &[7; 32]).await;
    assert_eq!(answer, Err(Failure::Refused(Refusal::NoAnswer)));
}

#[test]
fn a_device_cannot_send_this_node_to_another_host() {
    let read = |to: &str| read_location(format!("HTTP/1.1 200 OK\r\nLOCATION: {to}\r\n").as_bytes(), HOST);
    let location = read("http://127.0.0.1:5000/root.xml").unwrap();
    assert_eq!((read("http://192.0.2.7/root.xml"), read("file://127.0.0.1/a")), (None, None));
    assert_eq!(list_services(&location, &describe()).len(), 2);
    assert!(list_services(&location, &format!("<URLBase>http://192.0.2.7/</URLBase>{}", describe())).is_empty());
}

fn fuzz(run: Run) {
    let location = Url::parse("http://127.0.0.1:5000/root.xml").unwrap();
    run.fuzz_text("UPnP description", &[describe()], |text| {
        let services = list_services(&location, text);
        assert!(services.iter().all(|service| service.control.host() == location.host()));
        !services.is_empty()
    });
    run.fuzz("SSDP answer", &[format!("HTTP/1.1 200 OK\r\nLocation: {location}\r\n\r\n").into()], |packet| {
        read_location(packet, HOST).inspect(|read| assert_eq!(read.host(), location.host())).is_some()
    });
}

fuzz_tests!(fuzz);
