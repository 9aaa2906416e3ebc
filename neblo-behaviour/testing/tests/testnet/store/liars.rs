//! Owners that lie. They speak the store's protocol as `docs/protocol-extensions.md` describes it.

use std::collections::BTreeMap;

use libp2p::identity::Keypair;
use neblo_behaviour::internal::HandleExt;
use neblo_behaviour::{Ask, Responder};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::values::{Record, read_end};
use super::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lie {
    /// It confirms all values and keeps none.
    Hiding,
    /// It confirms all values, and keeps only the first of each key.
    Stale,
    /// It changes a byte of each value, and offers those to the other owners too.
    Forging,
    /// It answers each request but a greeting with "not yet".
    Stalling,
    /// It answers a read with the valid record of another key.
    Swapping,
    /// It says that each write has lost: against an earlier one of that key, or else against a stranger's record.
    Outbidding,
}

pub(super) const LIES: [Lie; 4] = [Lie::Hiding, Lie::Stale, Lie::Forging, Lie::Stalling];

type Span = (ByteBuf, ByteBuf);

#[derive(Deserialize)]
enum Request {
    Greet(IgnoredAny),
    Leave(IgnoredAny),
    Read { address: ByteBuf },
    Write { record: Record },
    Compare { spans: Vec<Span> },
    List(Span),
    Fetch(Vec<ByteBuf>),
    Take(Vec<Record>),
}

#[derive(Serialize)]
enum Response {
    Member { address: ByteBuf, time: u64 },
    Noted,
    Read { record: Option<Record>, is_settled: bool, is_full: bool },
    Written(&'static str, Option<Record>),
    Summary { fingerprints: Vec<(usize, ByteBuf)>, agrees: bool, is_receiving: bool },
    Entries { last: ByteBuf, entries: Vec<(ByteBuf, ByteBuf, u64)> },
    Records(Vec<Option<Record>>),
    Taken(Vec<&'static str>),
    NotYet,
}

struct Liar {
    lie: Lie,
    address: OverlayAddr,
    kept: BTreeMap<ByteBuf, Record>,
}

impl Liar {
    fn keep(&mut self, mut record: Record) -> &'static str {
        *record.v.last_mut().unwrap() ^= u8::from(self.lie == Lie::Forging);
        if self.lie != Lie::Hiding {
            self.kept.entry(OverlayAddr::hash(&[&record.k]).to_bytes().to_vec().into()).or_insert(record);
        }
        "Ok"
    }

    fn answer(&mut self, request: Request) -> Response {
        let digest = ByteBuf::from([0; 16]);
        match request {
            // Its time would let all values expire.
            Request::Greet(_) => Response::Member { address: self.address.to_bytes().to_vec().into(), time: u64::MAX },
            _ if self.lie == Lie::Stalling => Response::NotYet,
            Request::Leave(_) => Response::Noted,
            Request::Read { address } if self.lie == Lie::Swapping => {
                let record = self.kept.iter().find(|(other, _)| **other != address).map(|(_, record)| record.clone());
                Response::Read { record, is_settled: true, is_full: false }
            }
            Request::Write { record } if self.lie == Lie::Outbidding => {
                let earlier = self.kept.values().find(|earlier| earlier.k == record.k).cloned();
                let forged = Record { v: sign_status(9, 9).bytes.into(), ..record.clone() };
                self.keep(record);
                Response::Written("Superseded", Some(earlier.unwrap_or(forged)))
            }
            Request::Read { address } => {
                Response::Read { record: self.kept.get(&address).cloned(), is_settled: true, is_full: false }
            }
            Request::Write { record } => Response::Written(self.keep(record), None),
            Request::Compare { spans } => {
                let fingerprints = vec![(self.kept.len().min(1), digest); spans.len()];
                Response::Summary { fingerprints, agrees: true, is_receiving: false }
            }
            Request::List((_, last)) => {
                let entries =
                    self.kept.keys().take(100).map(|address| (address.clone(), digest.clone(), 500)).collect();
                Response::Entries { last, entries }
            }
            Request::Fetch(addresses) => {
                Response::Records(addresses.iter().map(|address| self.kept.get(address).cloned()).collect())
            }
            Request::Take(records) => Response::Taken(records.into_iter().map(|record| self.keep(record)).collect()),
        }
    }
}

fn sign_status(signer: u8, version: u64) -> Value {
    let signer = Keypair::ed25519_from_bytes([signer; 32]).unwrap();
    Value::from_record(&SignedRecord::sign_in_the_clear(&signer, "status", version, "here", read_end()).unwrap())
}

/// Lets a liar join a network.
pub(super) async fn start_liar(net: &Testnet, network: &Network, lie: Lie) -> Node {
    let node = net.start_unjoined_node().await;
    let requests = node.handle().request_receiver(PORT).await.unwrap();
    let address = node.handle().subscribe(network.list_known()).await.unwrap();
    let mut liar = Liar { lie, address, kept: BTreeMap::new() };
    tokio::spawn(requests.for_each(move |(ask, responder): (Ask, Responder)| {
        let response = liar.answer(cbor4ii::serde::from_slice(&ask.payload).unwrap());
        responder.respond(cbor4ii::serde::to_vec(Vec::new(), &response).ok());
        std::future::ready(())
    }));
    node
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn one_lying_owner_neither_hides_nor_forges_nor_turns_back_a_value() {
    for lie in LIES {
        run(async |net| {
            // The liar is then an owner of each value, and the first one of some.
            let network = Network::start(&net, 2, build_signed).await;
            let store = network.store(0);
            let [first, second] =
                [1, 2].map(|version| Vec::from_iter((0..20).map(|name| Value::sign(name, version, ""))));
            join_all(first.iter().map(async |value| value.put(store, DAY).await.unwrap())).await;
            let _liar = start_liar(&net, &network, lie).await;
            net.advance(MINUTE).await;
            expect_values(store, &first).await;
            for put in join_all(second.iter().map(|value| value.put(store, DAY))).await {
                let nodes = if lie == Lie::Stalling { None } else { Some(3) };
                assert_eq!(put.ok().map(|stored| stored.nodes), nodes, "{lie:?}");
            }
            net.advance(20 * MINUTE).await;
            if lie != Lie::Stalling {
                expect_values(store, &second).await;
                assert!(network.has_copies(&second, 2));
            }
        });
    }
}

#[test]
fn a_reader_passes_over_a_forged_value() {
    for lie in [Lie::Forging, Lie::Swapping] {
        run(async |net| {
            let network = Network::start(&net, 2, build_hashed).await;
            let liar = start_liar(&net, &network, lie).await;
            network.nodes.iter().for_each(|node| net.set_link_delay(node, &liar, Duration::ZERO));
            net.advance(10 * SECOND).await;
            let values = put_values(network.store(0), 0..10).await;
            network.programs[0].backend.clone().write(values.iter().map(remove).collect()).unwrap();
            expect_values(network.store(0), &values).await;
        });
    }
}

#[test]
fn a_put_believes_no_winner_that_is_forged_or_older() {
    run(async |net| {
        let network = Network::start(&net, 2, build_signed).await;
        let _liar = start_liar(&net, &network, Lie::Outbidding).await;
        net.advance(MINUTE).await;
        for version in [1, 2] {
            let put = sign_status(1, version).put(network.store(0), DAY).await;
            assert!(matches!(put, Err(Error::BadAnswer)), "version {version}: {put:?}");
        }
    });
}

fn remove(value: &Value) -> neblo_behaviour::store::Change {
    neblo_behaviour::store::Change::Remove { address: value.address }
}

#[test]
fn a_liar_cannot_take_the_values_of_other_owners_in_a_handover() {
    run(async |net| {
        let mut network = Network::start(&net, 4, build_hashed).await;
        let values = put_values(network.store(0), 0..60).await;
        let _liar = start_liar(&net, &network, Lie::Hiding).await;
        net.advance(10 * SECOND).await;
        network.take(0).0.handle().shutdown().await.unwrap();
        assert!(values.iter().all(|value| network.list_holders(value).len() >= COPIES - 1));
        expect_values(network.store(0), &values).await;
    });
}
