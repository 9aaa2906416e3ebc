//! A fixed value for each message without a frame of its own. Such messages travel in the leaders' multicast, in the
//! registry's payloads, or encrypted between a path's owner and its leader.

use libp2p::PeerId;
use neblo_protocol::directory::LeaderLookup;
use neblo_protocol::leader_rpc::{
    Announce, Announced, Declined, Envelope, Hits, Incoming, LeaderReply, LeaderRequest, Lookup, Renew, Renewed,
    Resolve, Resolved, Resume, SealedResolve, Vouch, Withdraw,
};
use neblo_protocol::node::{FingerAsk, Locate, RegenerateAsk, RingRequest};
use neblo_protocol::paper::PaperCast;
use neblo_protocol::seal::Keys;
use neblo_protocol::subgroup::{FindRows, RegistryRequest, Rows, Unregister};

use neblo_behaviour::AddrRange;

use super::samples::{self, NOW, blob, contact, keys, list, place};

/// Adds the family to each name, as in `envelope-announce`.
fn named<T>(family: &str, values: Vec<(&str, T)>) -> Vec<(String, T)> {
    values.into_iter().map(|(name, value)| (format!("{family}-{name}"), value)).collect()
}

pub(crate) fn cast() -> LeaderLookup<PeerId> {
    let keys = keys(1);
    let cast = LeaderLookup {
        asker: contact(1),
        identity: blob(&Keys::<PeerId>::identity(&keys)),
        subgroup: place(0xaa),
        term: 3,
        nonce: [3; 16],
        sent: NOW,
        query: blob(b"what is looked for"),
        limit: 50,
        signature: blob(b""),
    };
    cast.sign(&keys)
}

/// The same under the paper's policy.
pub(crate) fn paper_cast() -> PaperCast<PeerId> {
    let keys = keys(1);
    let cast = PaperCast {
        asker: contact(1),
        identity: blob(&Keys::<PeerId>::identity(&keys)),
        lookup: samples::paper_lookup(),
        nonce: [3; 16],
        sent: NOW,
        signature: blob(b""),
    };
    cast.sign(&keys)
}

/// Requests to the ring's own port.
pub(crate) fn ring_requests() -> Vec<(String, RingRequest)> {
    let range = AddrRange { after: place(0x55), to: place(1) };
    let requests = vec![
        ("locate", RingRequest::Locate(Locate { reply: [8; 32] })),
        ("finger", RingRequest::Finger(FingerAsk { reply: [8; 32], slack: [0x10; 16] })),
        ("regenerate", RingRequest::Regenerate(RegenerateAsk { range, shift: 7, epoch: 6 })),
    ];
    named("ring-request", requests)
}

pub(crate) fn registry() -> Vec<(String, RegistryRequest<PeerId>)> {
    let register = RegistryRequest::Register(samples::row());
    let find = RegistryRequest::Find(FindRows { most: 64, known: None });
    let find_news = RegistryRequest::Find(FindRows { most: 64, known: Some(0x0102_0304_0506_0708) });
    let unregister = RegistryRequest::Unregister(Unregister::of::<PeerId>(&keys(1), place(0xaa), 3));
    named(
        "registry",
        vec![("register", register), ("find", find), ("find-news", find_news), ("unregister", unregister)],
    )
}

pub(crate) fn rows() -> Rows<PeerId> {
    Rows { rows: list(vec![samples::row()]), same: true }
}

fn resolve() -> Resolve {
    Resolve { request: 3, subgroup: place(0xaa), row: 5, ticket: [9; 16], nonce: None }
}

fn announce() -> Announce {
    Announce {
        request: 1,
        registration: [4; 16],
        key: [7; 32],
        expiry_day: 20_900,
        payload: blob(b"what is announced"),
        second: true,
        proof: None,
    }
}

/// Requests with their optional fields.
pub(crate) fn envelopes_with_new_fields() -> [(&'static str, Envelope); 2] {
    let proven = LeaderRequest::Announce(Announce { proof: Some([15; 16]), ..announce() });
    let with_nonce = LeaderRequest::Resolve(Resolve { nonce: Some([3; 16]), ..resolve() });
    [("envelope-announce-proven", proven), ("envelope-resolve-nonce", with_nonce)]
        .map(|(name, request)| (name, Envelope { reply: [8; 32], request }))
}

pub(crate) fn envelopes() -> Vec<(String, Envelope)> {
    let requests = vec![
        LeaderRequest::Announce(announce()),
        LeaderRequest::Withdraw(Withdraw { registration: [4; 16] }),
        LeaderRequest::Lookup(Lookup { request: 2, query: blob(b"what is looked for"), limit: 50, window: 3_000 }),
        LeaderRequest::Resolve(resolve()),
        LeaderRequest::Vouch(Vouch { checks: list(vec![[12; 8], [13; 8]]) }),
        LeaderRequest::Resume(Resume { value: [14; 16] }),
        LeaderRequest::Renew(Renew { request: 4, registrations: list(vec![[4; 16], [5; 16]]), second: true }),
        LeaderRequest::SealedResolve(SealedResolve {
            request: 3,
            subgroup: place(0xaa),
            target: blob(&[2; 72]),
            ticket: [9; 16],
            publisher_ticket: [10; 16],
        }),
    ];
    let name = |request: &LeaderRequest| match request {
        LeaderRequest::Announce(_) => "announce",
        LeaderRequest::Withdraw(_) => "withdraw",
        LeaderRequest::Lookup(_) => "lookup",
        LeaderRequest::Resolve(_) => "resolve",
        LeaderRequest::SealedResolve(_) => "sealed-resolve",
        LeaderRequest::Vouch(_) => "vouch",
        LeaderRequest::Resume(_) => "resume",
        LeaderRequest::Renew(_) => "renew",
    };
    let envelopes = requests.into_iter().map(|request| (name(&request), Envelope { reply: [8; 32], request }));
    named("envelope", envelopes.collect())
}

pub(crate) fn notices() -> Vec<(String, LeaderReply)> {
    let notices = vec![
        LeaderReply::Announced(Announced { request: 1, row: 5 }),
        LeaderReply::Hits(Hits { request: 2, hits: list(vec![samples::hit()]), answered: 3, asked: 4, ended: true }),
        LeaderReply::Resolved(Resolved { request: 3, found: true, publisher_ticket: Some([10; 16]) }),
        LeaderReply::Incoming(Incoming { registration: [4; 16], ticket: [10; 16] }),
        LeaderReply::Declined(Declined { request: 1 }),
        LeaderReply::Renewed(Renewed { request: 4, unknown: list(vec![[5; 16]]) }),
    ];
    let name = |notice: &LeaderReply| match notice {
        LeaderReply::Announced(_) => "announced",
        LeaderReply::Hits(_) => "hits",
        LeaderReply::Resolved(_) => "resolved",
        LeaderReply::Incoming(_) => "incoming",
        LeaderReply::Declined(_) => "declined",
        LeaderReply::Renewed(_) => "renewed",
    };
    named("notice", notices.into_iter().map(|notice| (name(&notice), notice)).collect())
}
