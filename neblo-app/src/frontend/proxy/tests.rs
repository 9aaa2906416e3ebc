//! Tests a proxy without services. A request that passes all other checks is refused for its host.

use neblo_fuzz::{Run, fuzz_tests};
use tokio::io::{join, sink};

use super::*;

const OPEN: [&[u8]; 3] = [
    b"\x05\x01\x00\x05\x01\x00\x03\x03A.b\x00\x50",
    b"CONNECT A.b:80 HTTP/1.1\r\nHost: c\r\n\r\n",
    b"GET http://a.b/ HTTP/1.1\r\nOrigin: http://a.b\r\n\r\n",
];
const WITH_PASSWORD: [&[u8]; 3] = [
    b"\x05\x01\x02\x01\x05neblo\x06secret\x05\x01\x00\x03\x03A.b\x00\x50",
    b"CONNECT A.b:80 HTTP/1.0\r\nProxy-Authorization: Basic bmVibG86c2VjcmV0\r\n\r\n",
    b"GET http://a.b/ HTTP/1.1\r\nProxy-Authorization: Basic bmVibG86c2VjcmV0\r\n\r\n",
];

fn list_refusals(request: &[u8], password: Option<&str>) -> Vec<Refusal> {
    let password = password.map(|text| Password(text.to_owned()));
    let gate = Gate { password, services: Vec::new(), reported: Mutex::default(), out: Output::discard() };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    match request.first() {
        Some(&SOCKS5_VERSION) => drop(runtime.block_on(socks::serve(join(request, sink()), &gate))),
        _ => drop(runtime.block_on(http::serve(join(request, sink()), &gate, true))),
    }
    Vec::from_iter(gate.reported.into_inner())
}

#[test]
fn a_password_is_needed_if_there_is_one() {
    for (open, with_password) in OPEN.into_iter().zip(WITH_PASSWORD) {
        assert_eq!(list_refusals(open, None), [Refusal::UnknownHost]);
        assert_eq!(list_refusals(with_password, Some("secret")), [Refusal::UnknownHost]);
        assert_eq!(list_refusals(with_password, Some("other")), [Refusal::Password]);
        assert_eq!(list_refusals(open, Some("secret")), [Refusal::Password]);
    }
}

#[test]
fn each_refusal_has_its_kind() {
    let endless = [b"CONNECT a.b:80 HTTP/1.1\r\nA: ", &vec![b'a'; 4 * http::BUFFER][..], b"\r\n\r\n"].concat();
    for (request, refusal) in [
        (&endless[..], Refusal::Malformed),
        (b"\x04\x01\x00\x50\x7f\x00\x00\x01\x00", Refusal::Malformed),
        (b"\x05\x01\x00\x05\x01\x00\x01\x7f\x00\x00\x01\x00\x50", Refusal::IpAddress),
        (b"\x05\x01\x00\x05\x03\x00\x03\x03a.b\x00\x50", Refusal::Unsupported),
        (b"GET https://a.b/ HTTP/1.1\r\n\r\n", Refusal::Unsupported),
        (b"POST / HTTP/1.1\r\nHost: a.b\r\n\r\nCONNECT a.b:80 HTTP/1.1\r\n\r\n", Refusal::NotForProxy),
        (b"GET //a.b/ HTTP/1.1\r\n\r\n", Refusal::NotForProxy),
        (b"GET http://a.b/ HTTP/1.1\r\nOrigin: http://c.d\r\n\r\n", Refusal::WebPage),
        (b"GET http://a.b/ HTTP/1.1\r\nSec-Fetch-Site: cross-site\r\n\r\n", Refusal::WebPage),
    ] {
        assert_eq!(list_refusals(request, None), [refusal]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_program_that_sends_no_request_loses_its_connection() {
    let gate = Gate { password: None, services: Vec::new(), reported: Mutex::default(), out: Output::discard() };
    let (_silent, mut socket) = tokio::io::duplex(64);
    let limit = 2 * HANDSHAKE_TIMEOUT;
    assert!(timeout(limit, http::serve(&mut socket, &gate, true)).await.is_ok(), "HTTP");
    assert!(timeout(limit, socks::serve(&mut socket, &gate)).await.is_ok(), "SOCKS");
}

fn fuzz(run: Run) {
    let samples = Vec::from_iter(OPEN.into_iter().chain(WITH_PASSWORD).map(Vec::from));
    run.fuzz("request to the proxy", &samples, |bytes| {
        let is_admitted = |password| list_refusals(bytes, password).contains(&Refusal::UnknownHost);
        assert!(!is_admitted(Some("in no sample")));
        is_admitted(None) || is_admitted(Some("secret"))
    });
}

fuzz_tests!(fuzz);
