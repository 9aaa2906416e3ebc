//! Compares `docs/protocol.cddl` with the golden frames, the code and the protocol pages. It must accept exactly the frames that the code reads.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use cddl_cat::cbor::validate_cbor;
use cddl_cat::context::BasicContext;
use cddl_cat::flatten::flatten_from_str;
use ciborium::Value;
use libp2p::PeerId;
use neblo_protocol::directory::LeaderLookup;
use neblo_protocol::interface::{Hit, StreamHeader};
use neblo_protocol::leader_rpc::{Envelope, LeaderReply};
use neblo_protocol::node::RingRequest;
use neblo_protocol::paper::{Download, PaperCast, Reference};
use neblo_protocol::subgroup::{RegistryRequest, Rows};
use neblo_protocol::{WireError, sealed_records};

use super::golden;
use super::samples::Reads;

/// For each kind of golden file: the start of its name, the CDDL rule and the decoder. The first match counts. All other files are frames.
const DOCUMENTED: &[(&str, &str, Reads)] = &[
    ("stream-header", "StreamHeader", |bytes| StreamHeader::from_bytes(bytes).map(|it| it.to_bytes())),
    ("hit", "Hit", |bytes| Hit::from_bytes(bytes).map(|it| it.to_bytes())),
    ("lookup-cast", "LeaderLookup", |bytes| LeaderLookup::<PeerId>::from_bytes(bytes).map(|it| it.to_bytes())),
    ("paper-cast", "PaperCast", |bytes| PaperCast::<PeerId>::from_bytes(bytes).map(|it| it.to_bytes())),
    ("paper-reference", "Reference", |bytes| Reference::<PeerId>::from_bytes(bytes).map(|it| it.to_bytes())),
    ("paper-download", "Download", |bytes| Download::<PeerId>::from_bytes(bytes).map(|it| it.to_bytes())),
    ("registry-rows", "Rows", |bytes| Rows::<PeerId>::from_bytes(bytes).map(|it| it.to_bytes())),
    ("registry", "RegistryRequest", |bytes| RegistryRequest::<PeerId>::from_bytes(bytes).map(|it| it.to_bytes())),
    ("ring-request", "RingRequest", |bytes| RingRequest::from_bytes(bytes).map(|it| it.to_bytes())),
    ("envelope", "Envelope", |bytes| Envelope::from_bytes(bytes).map(|it| it.to_bytes())),
    ("notice", "LeaderReply", |bytes| LeaderReply::from_bytes(bytes).map(|it| it.to_bytes())),
    ("one-shot-envelope", "OneShotEnvelope", sealed_records::read_envelope),
    ("one-shot-handover", "Handover", sealed_records::read_handover),
    ("one-shot-receipt", "Receipt", sealed_records::read_receipt),
    ("slot", "Instruction", golden::read_instruction),
    ("", "Frame", golden::read_frame),
];

/// A sealed payload is encrypted, so its bytes are not CBOR.
const NO_CBOR: &str = "sealed-envelope";

struct Sample {
    name: String,
    rule: &'static str,
    reads: Reads,
    value: Value,
}

fn samples() -> Vec<Sample> {
    let sample = |name: String| {
        let starts = |prefix: &str| {
            // `paper-download` must not match `paper-download-request`.
            let whole = prefix.contains('-') && prefix.starts_with("paper");
            if whole { name == prefix } else { name.starts_with(prefix) }
        };
        let (_, rule, reads) = DOCUMENTED.iter().find(|(prefix, ..)| starts(prefix)).unwrap();
        let value = ciborium::from_reader(&golden::read(&name)[..]).unwrap();
        Sample { name, rule, reads: *reads, value }
    };
    golden::names().into_iter().filter(|name| name != NO_CBOR).map(sample).collect()
}

fn read_page(name: &str) -> String {
    fs::read_to_string(PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../docs").join(name)).unwrap()
}

fn document() -> String {
    read_page("protocol.cddl")
}

fn rules(document: &str) -> BasicContext {
    BasicContext::new(flatten_from_str(document).unwrap_or_else(|error| panic!("docs/protocol.cddl: {error}")))
}

fn accepts(rules: &BasicContext, rule: &str, value: &Value) -> Result<(), String> {
    let found = rules.rules.get(rule).unwrap_or_else(|| panic!("docs/protocol.cddl has no rule {rule}"));
    validate_cbor(found, value, rules).map_err(|error| error.to_string())
}

#[test]
fn every_golden_frame_matches_the_document() {
    let rules = rules(&document());
    for Sample { name, rule, value, .. } in samples() {
        accepts(&rules, rule, &value).unwrap_or_else(|error| panic!("{name} is no {rule}: {error}: {value:?}"));
    }
}

/// Integers at the limits of their encodings.
const INTEGERS: [u64; 7] = [0, 0xff, 0x100, 0xffff, 0x1_0000, 0xffff_ffff, 0x1_0000_0000];
/// Lengths at or near the limits of byte strings and lists.
const BYTES: [usize; 12] = [0, 8, 16, 32, 64, 96, 128, 256, 1_536, 3_072, 8_192, 16_384];
const LISTS: [usize; 8] = [0, 8, 9, 16, 64, 96, 214, 256];

/// Variants of a frame with one change: another type or length of a value, a missing field, or another list length.
fn changed(value: &Value) -> Vec<Value> {
    let mut all =
        vec![Value::Null, Value::Text("x".into()), Value::Bool(true), Value::Array(vec![]), Value::Map(vec![])];
    match value {
        Value::Map(fields) => {
            for (at, (key, field)) in fields.iter().enumerate() {
                let mut fewer = fields.clone();
                fewer.remove(at);
                all.push(Value::Map(fewer));
                for field in changed(field) {
                    let mut fields = fields.clone();
                    fields[at] = (key.clone(), field);
                    all.push(Value::Map(fields));
                }
            }
        }
        Value::Array(values) => {
            for (at, value) in values.iter().enumerate() {
                for value in changed(value) {
                    let mut values = values.clone();
                    values[at] = value;
                    all.push(Value::Array(values));
                }
            }
            let lengths = LISTS.into_iter().flat_map(|len| [len, len + 1]);
            all.extend(lengths.map(|len| Value::Array(values.iter().cycle().take(len).cloned().collect())));
        }
        Value::Integer(_) => {
            all.extend(INTEGERS.into_iter().chain([u64::MAX]).map(Value::from));
            all.push(Value::from(-1));
            all.push(Value::Bytes(vec![]));
        }
        Value::Bytes(bytes) => {
            let lengths = BYTES.into_iter().chain([bytes.len()]).flat_map(|len| [len.saturating_sub(1), len, len + 1]);
            all.extend(lengths.map(|len| Value::Bytes(bytes.iter().cycle().take(len).copied().collect())));
            all.push(Value::from(7));
        }
        _ => all.push(Value::Bool(false)),
    }
    all
}

/// Makes a few hundred changes to each golden frame. Document and code must agree whether the result is still valid.
#[test]
fn the_document_and_the_code_accept_the_same_frames() {
    let rules = rules(&document());
    let (mut taken, mut refused) = (0, 0);
    for Sample { name, rule, reads, value } in samples() {
        for value in changed(&value) {
            let mut bytes = Vec::new();
            ciborium::into_writer(&value, &mut bytes).unwrap();
            let read = reads(&bytes);
            // The document cannot say which bytes are a valid peer id.
            if read == Err(WireError::Malformed("peer")) {
                continue;
            }
            // The code skips unknown keys, and the document does not describe them.
            let skipped = read.as_ref().is_ok_and(|again| *again != bytes);
            let documented = accepts(&rules, rule, &value);
            let agreed = read.is_ok() == documented.is_ok() || skipped;
            let shown = || hex::encode(&bytes[..bytes.len().min(200)]);
            assert!(agreed, "{name}: {:?}, documented: {documented:?}: {}", read.map(drop), shown());
            *(if read.is_ok() { &mut taken } else { &mut refused }) += 1;
        }
    }
    println!("{taken} changed frames are frames, {refused} are none");
    assert!(taken > 1_000 && refused > 10_000, "{taken}, {refused}");
}

/// Otherwise the document could describe a key that the code does not have.
#[test]
fn every_documented_key_is_in_a_golden_frame() {
    let document = document();
    let samples = samples();
    let mut unseen = Vec::new();
    for (at, _) in document.match_indices(" => ") {
        let before = document[..at].trim_end_matches(|c: char| c.is_ascii_digit()).len();
        assert!(before < at, "a key that is no integer: {}", &document[at - 10..at + 10]);
        let other = format!("{}4000{}", &document[..before], &document[at..]);
        let rules = rules(&other);
        if samples.iter().all(|sample| accepts(&rules, sample.rule, &sample.value).is_ok()) {
            let line = document[..at].lines().count();
            unseen.push(document.lines().nth(line - 1).unwrap_or_default().trim().to_owned());
        }
    }
    assert_eq!(unseen, Vec::<String>::new(), "keys that are in no golden frame");
}

#[test]
fn every_documented_rule_is_used() {
    let document = document();
    let plain: String =
        document.lines().map(|line| line.split(';').next().unwrap_or_default()).collect::<Vec<_>>().join("\n");
    let mut used: BTreeMap<&str, usize> = BTreeMap::new();
    for word in plain.split(|c: char| !c.is_alphanumeric()) {
        *used.entry(word).or_default() += 1;
    }
    for rule in rules(&document).rules.keys() {
        let root = DOCUMENTED.iter().any(|(_, root, _)| root == rule);
        assert!(root || used.get(rule.as_str()).is_some_and(|count| *count > 1), "{rule} is used nowhere");
    }
}

/// A message is a rule in a choice, such as `Open` in `[0, Open]`.
#[test]
fn the_protocol_pages_explain_every_message() {
    let pages = ["protocol.md", "protocol-extensions.md", "protocol-paper.md"].map(read_page).concat();
    let document = document();
    let mut messages = Vec::new();
    for after in document.split('[').skip(1) {
        if let Some((kind, name)) = after.split(']').next().unwrap_or_default().split_once(", ") {
            messages.extend(kind.parse::<u8>().is_ok().then_some(name));
        }
    }
    assert!(messages.len() > 90, "{} messages", messages.len());
    messages.retain(|name| !pages.contains(&format!("`{name}`")));
    assert_eq!(messages, Vec::<&str>::new(), "messages that no page names");
}
