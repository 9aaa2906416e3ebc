//! Fuzzes the parsers of everything that nodes send each other. Golden files are the valid samples.

use std::fmt::Debug;

use libp2p::PeerId;
use neblo_fuzz::Run;
use neblo_protocol::WireError;
use neblo_protocol::directory::LeaderLookup;
use neblo_protocol::interface::{Hit, StreamHeader};
use neblo_protocol::leader_rpc::{Envelope, LeaderReply};
use neblo_protocol::node::Frame;
use neblo_protocol::node::RingRequest;
use neblo_protocol::paper::{Download, PaperCast, Reference};
use neblo_protocol::subgroup::{RegistryRequest, Rows};

use super::golden;

/// Checks that every accepted value stays the same when it is encoded and parsed again.
fn fuzz<T: PartialEq + Debug>(
    run: Run,
    parser: &str,
    encode: impl Fn(&T) -> Vec<u8>,
    decode: impl Fn(&[u8]) -> Result<T, WireError>,
) {
    let all = golden::names().into_iter().map(|name| golden::read(&name));
    let samples: Vec<_> = all.filter(|bytes| decode(bytes).is_ok()).collect();
    assert!(!samples.is_empty(), "{parser}: no golden file");
    run.fuzz(parser, &samples, |input| {
        let Ok(value) = decode(input) else { return false };
        let bytes = encode(&value);
        let again = decode(&bytes);
        assert_eq!(again.as_ref(), Ok(&value), "{parser}");
        // Contacts are equal even if their addresses differ, so the bytes are compared too.
        assert_eq!(again.map(|again| encode(&again)), Ok(bytes), "{parser}");
        true
    });
}

/// Creates two tests for each parser: a quick one, and one that takes `NEBLO_FUZZ_SECONDS`.
macro_rules! fuzz_each {
    ($($name:ident: $parser:literal, $encode:expr, $decode:expr;)*) => {$(
        mod $name {
            use super::*;

            #[test]
            fn withstands_damaged_bytes() {
                fuzz(Run::Quick, $parser, $encode, $decode);
            }

            #[test]
            #[ignore = "takes NEBLO_FUZZ_SECONDS"]
            fn withstands_damaged_bytes_for_long() {
                fuzz(Run::long(), $parser, $encode, $decode);
            }
        }
    )*};
}

fuzz_each! {
    frame: "frame", Frame::<PeerId>::to_bytes, Frame::from_bytes;
    envelope: "envelope", Envelope::to_bytes, Envelope::from_bytes;
    leader_reply: "leader's reply", LeaderReply::to_bytes, LeaderReply::from_bytes;
    stream_header: "stream header", StreamHeader::to_bytes, StreamHeader::from_bytes;
    hit: "hit", Hit::to_bytes, Hit::from_bytes;
    lookup: "lookup", LeaderLookup::<PeerId>::to_bytes, LeaderLookup::from_bytes;
    ring_request: "ring request", RingRequest::to_bytes, RingRequest::from_bytes;
    registry_request: "registry request", RegistryRequest::<PeerId>::to_bytes, RegistryRequest::from_bytes;
    registry_rows: "registry rows", Rows::<PeerId>::to_bytes, Rows::from_bytes;
    paper_lookup: "paper's lookup", PaperCast::<PeerId>::to_bytes, PaperCast::from_bytes;
    paper_reference: "paper's reference", Reference::<PeerId>::to_bytes, Reference::from_bytes;
    paper_download: "paper's download", Download::<PeerId>::to_bytes, Download::from_bytes;
}
