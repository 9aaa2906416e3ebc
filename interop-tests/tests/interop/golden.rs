//! Fixed bytes of every frame. A change here changes the protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::fs;
use std::path::PathBuf;

use libp2p::PeerId;
use neblo_protocol::WireError;
use neblo_protocol::codec::{from_bytes, to_bytes};
use neblo_protocol::cost::JoinCost;
use neblo_protocol::directory::LeaderLookup;
use neblo_protocol::flight::Instruction;
use neblo_protocol::interface::{Hit, StreamHeader};
use neblo_protocol::leader_rpc::{Envelope, LeaderReply, Resolved, SEALED_SIZES};
use neblo_protocol::node::Frame;
use neblo_protocol::node::RingRequest;
use neblo_protocol::paper::{Download, PaperCast, Reference};
use neblo_protocol::seal::{Keys, SEAL_OVERHEAD};
use neblo_protocol::subgroup::{RegistryRequest, Rows};

use super::{frameless, samples};

/// If this variable is set, the tests write the files instead of comparing them.
const WRITE: &str = "NEBLO_WRITE_GOLDEN";

fn folder() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("golden")
}

fn write(name: &str, bytes: &[u8]) {
    let hex = hex::encode(bytes);
    let lines = hex.as_bytes().chunks(96).map(|line| std::str::from_utf8(line).unwrap());
    let text: Vec<_> = std::iter::once(format!("# {name}")).chain(lines.map(str::to_owned)).collect();
    fs::write(folder().join(format!("{name}.hex")), text.join("\n") + "\n").unwrap();
}

pub(crate) fn read(name: &str) -> Vec<u8> {
    let path = folder().join(format!("{name}.hex"));
    let text = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let (title, hex) = text.split_once('\n').unwrap();
    assert_eq!(title, format!("# {name}"));
    hex::decode(hex.split_whitespace().collect::<String>()).unwrap()
}

/// Names of all golden files.
pub(crate) fn names() -> BTreeSet<String> {
    let files = fs::read_dir(folder()).unwrap().map(|entry| entry.unwrap().path());
    files.map(|path| path.file_stem().unwrap().to_str().unwrap().to_owned()).collect()
}

/// Compares a value with its golden bytes in both directions. Also adds an unknown key to each map, which decoding must skip.
fn check<T: PartialEq + Debug>(
    name: &str,
    value: &T,
    encode: impl Fn(&T) -> Vec<u8>,
    decode: impl Fn(&[u8]) -> Result<T, WireError>,
) {
    let bytes = encode(value);
    if std::env::var_os(WRITE).is_some() {
        write(name, &bytes);
    }
    let golden = read(name);
    assert_eq!(hex::encode(&bytes), hex::encode(&golden), "{name} is not encoded as agreed");
    let decoded = decode(&golden).unwrap_or_else(|error| panic!("{name}: {error}"));
    assert_eq!(&decoded, value, "{name}");
    // Contacts are equal even if their addresses differ, so the bytes are compared too.
    assert_eq!(encode(&decoded), golden, "{name} does not keep all that it was given");
    let newer = with_unknown_keys(&golden);
    assert!(!newer.is_empty(), "{name} holds no record");
    for bytes in newer {
        assert_eq!(decode(&bytes).as_ref(), Ok(value), "{name} with an unknown key: {}", hex::encode(&bytes));
    }
    for len in 0..golden.len() {
        assert!(decode(golden.get(..len).unwrap()).is_err(), "{name} cut after {len} bytes");
    }
}

/// `200: {1: [true, null, h'00', "x", -1]}`
const UNKNOWN: &[u8] = &[0x18, 200, 0xa1, 0x01, 0x85, 0xf5, 0xf6, 0x41, 0x00, 0x61, b'x', 0x20];

/// Variants of the bytes, each with an unknown key at the end of one map.
fn with_unknown_keys(bytes: &[u8]) -> Vec<Vec<u8>> {
    let mut maps = Vec::new();
    assert_eq!(walk(bytes, 0, &mut maps), bytes.len());
    let extended = maps.into_iter().map(|(start, end)| {
        let mut bytes = bytes.to_vec();
        bytes.splice(end..end, UNKNOWN.iter().copied());
        bytes[start] += 1;
        bytes
    });
    extended.collect()
}

/// Returns the end of the CBOR value at `at`, and records the start and end of each map.
fn walk(bytes: &[u8], at: usize, maps: &mut Vec<(usize, usize)>) -> usize {
    let (major, info) = (bytes[at] >> 5, bytes[at] & 0x1f);
    let width = if info < 24 { 0 } else { 1 << (info - 24) };
    let mut next = at + 1 + width;
    let number = bytes[at + 1..next].iter().fold(0, |number, byte| number << 8 | usize::from(*byte));
    let number = if width == 0 { usize::from(info) } else { number };
    match major {
        2 | 3 => next += number,
        4 => (0..number).for_each(|_| next = walk(bytes, next, maps)),
        5 => {
            assert!(info < 23, "room for one key more in one byte");
            (0..2 * number).for_each(|_| next = walk(bytes, next, maps));
            maps.push((at, next));
        }
        _ => {}
    }
    next
}

/// Decodes a frame, and encodes it again.
pub(crate) fn read_frame(bytes: &[u8]) -> Result<Vec<u8>, WireError> {
    Frame::<PeerId>::from_bytes(bytes).map(|frame| frame.to_bytes())
}

/// Does the same for the content of a flight's slot.
pub(crate) fn read_instruction(bytes: &[u8]) -> Result<Vec<u8>, WireError> {
    from_bytes::<Instruction<PeerId>>(bytes).map(|instruction| to_bytes(&instruction))
}

#[test]
fn every_frame_has_its_golden_bytes() {
    let frames = samples::frames();
    for (name, frame) in &frames {
        check(name, frame, Frame::to_bytes, Frame::from_bytes);
    }
    let others: Vec<_> = samples::onions().into_iter().chain(samples::steered()).chain(samples::with_more()).collect();
    for (name, frame) in &others {
        check(name, frame, Frame::to_bytes, Frame::from_bytes);
    }
    let written = samples::written_as_cbor();
    for (name, bytes) in &written {
        check(name, bytes, Vec::clone, read_frame);
    }
    let headers = [
        ("stream-header", samples::stream_header()),
        ("stream-header-early", StreamHeader { early: true, ..samples::stream_header() }),
        ("stream-header-crossing", samples::crossing_header()),
        ("stream-header-download", samples::download_header()),
    ];
    for (name, header) in &headers {
        check(name, header, StreamHeader::to_bytes, StreamHeader::from_bytes);
    }
    let hits = [("hit", samples::hit()), ("hit-by-the-paper", samples::paper_hit())];
    for (name, hit) in &hits {
        check(name, hit, Hit::to_bytes, Hit::from_bytes);
    }

    let names = frames.keys().map(String::as_str).chain(headers.iter().map(|(name, _)| *name));
    let names = names.chain(hits.iter().map(|(name, _)| *name));
    let names = names.chain(others.iter().map(|(name, _)| *name)).chain(written.iter().map(|(name, _)| *name));
    let names: BTreeSet<_> = names.map(str::to_owned).chain(frameless_names()).collect();
    assert_eq!(self::names(), names, "files of kinds that there are");
}

fn frameless_names() -> Vec<String> {
    let alone = ["lookup-cast", "registry-rows", "paper-cast", "paper-reference", "paper-download", SEALED];
    let mut names: Vec<_> = alone.map(str::to_owned).to_vec();
    names.extend(frameless::ring_requests().into_iter().map(|(name, _)| name));
    names.extend(frameless::registry().into_iter().map(|(name, _)| name));
    names.extend(frameless::envelopes().into_iter().map(|(name, _)| name));
    names.extend(frameless::envelopes_with_new_fields().map(|(name, _)| name.to_owned()));
    names.extend(frameless::notices().into_iter().map(|(name, _)| name));
    names.extend(samples::sealed_records().map(|(name, ..)| name.to_owned()));
    names
}

#[test]
fn every_record_without_a_frame_has_its_golden_bytes() {
    let cast = frameless::cast();
    check("lookup-cast", &cast, LeaderLookup::to_bytes, LeaderLookup::from_bytes);
    let keys = samples::keys(9);
    assert!(cast.is_valid(&keys));
    let mut forged = cast.clone();
    forged.limit += 1;
    assert!(!forged.is_valid(&keys));
    let paper_cast = frameless::paper_cast();
    check("paper-cast", &paper_cast, PaperCast::to_bytes, PaperCast::from_bytes);
    assert!(paper_cast.is_valid(&keys));
    let mut forged = paper_cast.clone();
    forged.lookup.ttl += 1;
    assert!(!forged.is_valid(&keys));
    check("paper-reference", &samples::reference(), Reference::to_bytes, Reference::from_bytes);
    check("paper-download", &samples::download(), Download::to_bytes, Download::from_bytes);
    let ring_requests = frameless::ring_requests();
    for (kind, (name, request)) in ring_requests.iter().enumerate() {
        check(name, request, RingRequest::to_bytes, RingRequest::from_bytes);
        let mut bytes = request.to_bytes();
        assert_eq!(bytes[..2], [0x82, kind as u8], "{name}");
        bytes[1] = ring_requests.len() as u8;
        assert_eq!(RingRequest::from_bytes(&bytes), Err(WireError::UnknownKind));
    }
    for (name, request) in &frameless::registry() {
        check(name, request, RegistryRequest::to_bytes, RegistryRequest::from_bytes);
    }
    check("registry-rows", &frameless::rows(), Rows::to_bytes, Rows::from_bytes);
    let envelopes = frameless::envelopes();
    for (name, envelope) in &envelopes {
        check(name, envelope, Envelope::to_bytes, Envelope::from_bytes);
    }
    for (name, envelope) in &frameless::envelopes_with_new_fields() {
        check(name, envelope, Envelope::to_bytes, Envelope::from_bytes);
    }
    for (name, bytes, read) in samples::sealed_records() {
        check(name, &bytes, Vec::clone, read);
    }
    let notices = frameless::notices();
    for (name, notice) in &notices {
        check(name, notice, LeaderReply::to_bytes, LeaderReply::from_bytes);
    }
    // The publisher's ticket is optional.
    let old = LeaderReply::from_bytes(&[0x82, 2, 0xa2, 1, 3, 2, 0xf5]);
    assert_eq!(old, Ok(LeaderReply::Resolved(Resolved { request: 3, found: true, publisher_ticket: None })));
    // Kinds have consecutive numbers, so the next number is unknown.
    let requests = envelopes.iter().map(|(_, envelope)| envelope.to_bytes());
    for (kind, bytes) in requests.enumerate() {
        let at = bytes.windows(2).position(|pair| pair == [0x82, kind as u8]).expect("the request's kind");
        let mut unknown = bytes.clone();
        unknown[at + 1] = envelopes.len() as u8;
        assert_eq!(Envelope::from_bytes(&unknown), Err(WireError::UnknownKind));
    }
    for (kind, (name, notice)) in notices.iter().enumerate() {
        let mut bytes = notice.to_bytes();
        assert_eq!(bytes[..2], [0x82, kind as u8], "{name}");
        bytes[1] = notices.len() as u8;
        assert_eq!(LeaderReply::from_bytes(&bytes), Err(WireError::UnknownKind));
    }
}

const SEALED: &str = "sealed-envelope";

/// Sealing uses a new random key each time. So the test can open the golden bytes, but not create them again.
#[test]
fn the_golden_sealed_envelope_opens() {
    let keys = samples::keys(1);
    let (secret, mut rng) = ([5; 32], rand::rng());
    let (_, envelope) = frameless::envelopes().remove(0);
    let bytes = envelope.to_bytes();
    if std::env::var_os(WRITE).is_some() && !names().contains(SEALED) {
        let mut plain = (bytes.len() as u32).to_be_bytes().to_vec();
        plain.extend(&bytes);
        plain.resize(SEALED_SIZES[0] - SEAL_OVERHEAD, 0);
        write(SEALED, &Keys::<PeerId>::seal(&keys, &mut rng, &Keys::<PeerId>::public(&keys, &secret), &plain));
    }
    let sealed = read(SEALED);
    assert_eq!(sealed.len(), SEALED_SIZES[0]);
    // The plaintext has a length of four bytes, the message, and zeros as padding.
    let plain = Keys::<PeerId>::open(&keys, &secret, &sealed).expect("it opens");
    let (len, rest) = plain.split_first_chunk::<4>().unwrap();
    let len = u32::from_be_bytes(*len) as usize;
    assert_eq!(Envelope::from_bytes(&rest[..len]), Ok(envelope));
    assert!(rest[len..].iter().all(|byte| *byte == 0));
    assert_eq!(Keys::<PeerId>::open(&keys, &[6; 32], &sealed), None);
}

#[test]
fn kinds_are_numbered_without_gaps_and_others_are_unknown() {
    // Known kinds by the bytes before them. A frame names its family, then its kind, and some kinds have kinds of their own.
    let mut known: BTreeMap<Vec<u8>, BTreeSet<u8>> = BTreeMap::new();
    let typed = samples::frames().into_values().map(|frame| frame.to_bytes());
    for bytes in typed.chain(samples::written_as_cbor().into_iter().map(|(_, bytes)| bytes)) {
        for at in (0..bytes.len()).step_by(2).take_while(|at| bytes[*at] == 0x82) {
            known.entry(bytes[..=at].to_vec()).or_default().insert(bytes[at + 1]);
        }
    }
    assert!(known.len() > 8, "{known:?}");
    for (before, kinds) in known {
        assert!(kinds.iter().copied().eq(0..kinds.len() as u8), "{before:?}: {kinds:?}");
        let next = read_frame(&[&before[..], &[kinds.len() as u8, 0xa0]].concat());
        assert_eq!(next, Err(WireError::UnknownKind), "a kind after {before:?} has no sample");
    }
}

#[test]
fn golden_signatures_are_valid() {
    let (keys, cost) = (samples::keys(9), samples::cost());
    assert!(samples::statement(1, false).is_valid(&keys, &cost, samples::NOW));
    assert!(!samples::statement(1, false).is_valid(&keys, &cost, samples::NOW + 3_600));
    let mut forged = samples::statement(1, false);
    forged.guest = true;
    assert!(!forged.is_valid(&keys, &cost, samples::NOW));
    let dearer = JoinCost::new("neblo", 30);
    assert!(!samples::statement(1, false).is_valid(&keys, &dearer, samples::NOW));
    let elsewhere = JoinCost::new("other", 12);
    assert!(!samples::statement(1, false).is_valid(&keys, &elsewhere, samples::NOW));
    let members = samples::members();
    let leader = members.leader().unwrap();
    assert!(members.list_root().is_valid(&keys, leader));
    let mut newer = members.clone();
    newer.version += 1;
    assert!(!newer.list_root().is_valid(&keys, leader));
    let row = samples::row();
    assert!(row.is_valid(&keys, &cost, samples::NOW));
    let row = neblo_protocol::subgroup::LeaderRow { term: row.term + 1, ..row };
    assert!(!row.is_valid(&keys, &cost, samples::NOW));
}
