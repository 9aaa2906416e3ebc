//! Asks for ports with PCP (RFC 6887).
//!
//! PCP opens the address from which a request comes. Over IPv6, a router listens at its link-local address, so the socket must be bound to
//! this machine's global one. `crab_nat` cannot do that.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use neblo_behaviour::Clock;
use tokio::net::UdpSocket;

use super::{FIRST_TIMEOUT, Failure, LEASE_SECONDS, Lease, Port, Refusal, TRIES};

/// The port at which routers listen.
pub(super) const ROUTER_PORT: u16 = 5351;
const VERSION: u8 = 2;
/// The opcode that maps a port, and the flag of an answer.
const MAP: u8 = 1;
const ANSWER: u8 = 0x80;
/// Most bytes of a message.
const MAX_MESSAGE: usize = 1_100;

/// A request to map a port. Answers have the same fields at the same places.
type Message = [u8; 60];

fn widen(ip: IpAddr) -> [u8; 16] {
    match ip {
        IpAddr::V4(ip) => ip.to_ipv6_mapped().octets(),
        IpAddr::V6(ip) => ip.octets(),
    }
}

fn write_request(router: IpAddr, port: Port, outside: u16, seconds: u32, secret: &[u8; 32]) -> Message {
    // The nonce proves who owns a lease. It differs between networks, so routers cannot recognise a laptop by it.
    let nonce = blake3::keyed_hash(secret, format!("nonce {router} {} {}", port.inside, port.is_tcp).as_bytes());
    let any: IpAddr = if port.inside.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let mut request = [0; 60];
    request[..2].copy_from_slice(&[VERSION, MAP]);
    request[4..8].copy_from_slice(&seconds.to_be_bytes());
    request[8..24].copy_from_slice(&widen(port.inside.ip()));
    request[24..36].copy_from_slice(&nonce.as_bytes()[..12]);
    request[36] = if port.is_tcp { 6 } else { 17 };
    request[40..42].copy_from_slice(&port.inside.port().to_be_bytes());
    request[42..44].copy_from_slice(&outside.to_be_bytes());
    request[44..].copy_from_slice(&widen(any));
    request
}

/// Reads a packet. Returns `None` if it is no answer to this request.
fn read_answer(packet: &[u8], request: &Message, port: Port) -> Option<Result<Lease, Failure>> {
    let &[version, opcode, _, result] = packet.first_chunk()?;
    if opcode != MAP | ANSWER {
        return None;
    }
    // The router may know only NAT-PMP.
    if version != VERSION || result == 1 {
        return Some(Err(Failure::Silent));
    }
    let answer: &Message = packet.first_chunk()?;
    if answer[24..37] != request[24..37] || answer[40..42] != request[40..42] {
        return None;
    }
    let refusal = match result {
        0 => {
            let host = Ipv6Addr::from(*answer.last_chunk::<16>()?).to_canonical();
            let outside = SocketAddr::new(host, u16::from_be_bytes([answer[42], answer[43]]));
            let seconds = u32::from_be_bytes([answer[4], answer[5], answer[6], answer[7]]);
            if outside.port() > 0 && seconds > 0 {
                return Some(Ok(Lease { port, outside, lasts: Some(Duration::from_secs(seconds.into())) }));
            }
            Refusal::Malformed
        }
        2 => Refusal::NotAllowed,
        7 => Refusal::NoAddress,
        8 | 10 => Refusal::NoFreePort,
        12 => Refusal::AddressMismatch,
        _ => Refusal::Unsupported,
    };
    Some(Err(Failure::Refused(refusal)))
}

fn explain_silence(error: std::io::Error) -> Failure {
    tracing::debug!(target: "neblo", %error, "cannot ask the router with PCP");
    Failure::Silent
}

async fn ask(clock: &Clock, router: SocketAddr, port: Port, request: &Message, tries: u8) -> Result<Lease, Failure> {
    let socket = UdpSocket::bind((port.inside.ip(), 0)).await.map_err(explain_silence)?;
    // A connected socket learns at once that nobody listens. But over IPv6, the answer may come from another address of the router.
    if router.is_ipv4() {
        socket.connect(router).await.map_err(explain_silence)?;
    }
    let mut packet = [0; MAX_MESSAGE];
    for before in 0..tries {
        let exchange = async {
            if router.is_ipv4() { socket.send(request).await } else { socket.send_to(request, router).await }
                .map_err(explain_silence)?;
            loop {
                let len = socket.recv(&mut packet).await.map_err(explain_silence)?;
                if let Some(answer) = read_answer(&packet[..len], request, port) {
                    return answer;
                }
            }
        };
        if let Ok(answer) = clock.timeout(FIRST_TIMEOUT * (1 << before), exchange).await {
            return answer;
        }
    }
    Err(Failure::Silent)
}

/// Asks for a port. The router itself takes another number if `outside` is in use.
pub(super) async fn forward(
    clock: &Clock,
    router: SocketAddr,
    port: Port,
    outside: u16,
    secret: &[u8; 32],
    tries: u8,
) -> Result<Lease, Failure> {
    ask(clock, router, port, &write_request(router.ip(), port, outside, LEASE_SECONDS, secret), tries).await
}

pub(super) async fn close(clock: &Clock, router: SocketAddr, port: Port, secret: &[u8; 32]) {
    let _ends_by_itself = ask(clock, router, port, &write_request(router.ip(), port, 0, 0, secret), TRIES).await;
}

#[cfg(test)]
mod tests {
    use neblo_fuzz::{Run, fuzz_tests};

    use super::*;

    const PORT: Port = Port { inside: SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 168, 1, 7)), 1), is_tcp: true };

    /// Returns a request, and the answer that grants it.
    fn grant() -> (Message, Message) {
        let request = write_request([192, 168, 1, 1].into(), PORT, 9, LEASE_SECONDS, &[7; 32]);
        let mut answer = request;
        answer[1] |= ANSWER;
        answer[56..].copy_from_slice(&[203, 0, 113, 7]);
        (request, answer)
    }

    #[test]
    fn only_the_answer_to_the_own_request_counts() {
        let (request, answer) = grant();
        let read = |at: usize, byte: u8| {
            let mut changed = answer;
            changed[at] = byte;
            read_answer(&changed, &request, PORT)
        };
        assert_eq!(read(3, 0).unwrap().unwrap().outside.to_string(), "203.0.113.7:9");
        assert_eq!(read(3, 7), Some(Err(Failure::Refused(Refusal::NoAddress))));
        assert_eq!(read(0, 0), Some(Err(Failure::Silent)));
        assert_eq!([read(24, !answer[24]), read(41, 2), read(1, MAP)], [None, None, None]);
    }

    fn fuzz(run: Run) {
        let (request, answer) = grant();
        run.fuzz("PCP answer", &[answer.into()], |packet| {
            let Some(Ok(lease)) = read_answer(packet, &request, PORT) else { return false };
            assert!(packet[24..36] == request[24..36] && lease.outside.port() > 0);
            true
        });
    }

    fuzz_tests!(fuzz);
}
