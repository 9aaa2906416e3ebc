//! Owners that lie. They speak the store's protocol as `docs/protocol-extensions.md` describes it.

use std::collections::BTreeMap;

use neblo_behaviour::{Ask, Responder};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::network::find_owners;
use super::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lie {
    /// It confirms all values and keeps none. It also claims to own all addresses that it is asked about.
    Hiding,
    /// It confirms all values, and keeps only the first of each key.
    Stale,
    /// It changes a byte of each value, and offers those to the other owners too.
    Forging,
    /// It answers each request with "not yet".
    Stalling,
}

pub(super) const LIES: [Lie; 4] = [Lie::Hiding, Lie::Stale, Lie::Forging, Lie::Stalling];

type Span = (ByteBuf, ByteBuf);

#[derive(Clone, Serialize, Deserialize)]
struct Record {
    k: ByteBuf,
    v: ByteBuf,
    e: u64,
}

#[derive(Deserialize)]
enum Request {
    Get,
    Put(Vec<Record>),
    Summarise { span: Span, is_split: bool },
    Exchange { span: Span, digests: Vec<ByteBuf> },
}

#[derive(Serialize)]
enum Response {
    Get(Option<ByteBuf>, bool),
    Put(ByteBuf, Vec<&'static str>),
    Summary { span: Span, fingerprints: Vec<(usize, ByteBuf)>, is_receiving: bool },
    Exchange { span: Span, lacks: Vec<usize>, records: Vec<Record> },
}

fn answer(lie: Lie, kept: &mut BTreeMap<OverlayAddr, Record>, ask: &Ask) -> Response {
    match cbor4ii::serde::from_slice(&ask.payload).unwrap() {
        Request::Get => Response::Get(kept.get(&ask.to).map(|record| record.v.clone()), true),
        Request::Put(records) => {
            let outcomes = vec!["Ok"; records.len()];
            for mut record in records.into_iter().filter(|_| lie != Lie::Hiding) {
                *record.v.last_mut().unwrap() ^= u8::from(lie == Lie::Forging);
                kept.entry(locate(&record.k)).or_insert(record);
            }
            Response::Put(ByteBuf::from([0; 8]), outcomes)
        }
        Request::Summarise { span, is_split } => {
            let fingerprints = vec![(kept.len().min(1), ByteBuf::from([0; 16])); if is_split { 16 } else { 1 }];
            Response::Summary { span, fingerprints, is_receiving: false }
        }
        Request::Exchange { span, digests } => {
            let records = kept.values().take(100).cloned().collect();
            Response::Exchange { span, lacks: (0..digests.len()).collect(), records }
        }
    }
}

/// Lets a liar join a network.
pub(super) async fn start_liar(net: &Testnet, network: &Network, lie: Lie) -> Node {
    let node = net.start_unjoined_node().await;
    let mut kept = BTreeMap::new();
    let respond = move |(ask, responder): (Ask, Responder)| {
        if lie == Lie::Stalling {
            responder.respond_not_yet();
        } else {
            responder.respond(cbor4ii::serde::to_vec(Vec::new(), &answer(lie, &mut kept, &ask)).ok());
        }
        std::future::ready(())
    };
    tokio::spawn(node.handle().request_receiver(PORT).await.unwrap().for_each(respond));
    node.handle().subscribe(network.list_known()).await.unwrap();
    node
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn one_lying_owner_neither_hides_nor_forges_nor_turns_back_a_value() {
    for (lie, liars_copy) in LIES.into_iter().flat_map(|lie| [(lie, 0), (lie, 2)]) {
        run(async |net| {
            let network = Network::start(&net, 5, build_signed).await;
            let store = &network.programs[0].store;
            let records: Vec<_> = (0..60).map(|name| sign([name], 1)).collect();
            join_all(records.iter().map(async |record| store.put(record.key(), record.to_bytes(), DAY).await.unwrap()))
                .await;
            let _liar = start_liar(&net, &network, lie).await;
            net.advance(MINUTE).await;
            let ranges = network.list_ranges().await;
            let is_target = |name: &u8| {
                let owners = find_owners(&ranges, locate(sign([*name], 1).key()));
                owners[liars_copy].is_none() && owners.iter().flatten().count() == 2
            };
            let name = (0..60).find(is_target).expect("the liar owns one copy of some value");
            let newer = sign([name], 2);
            assert_eq!(store.put(newer.key(), newer.to_bytes(), DAY).await.is_ok(), lie != Lie::Stalling);
            net.advance(20 * MINUTE).await;
            assert_eq!(store.get(newer.key()).await.unwrap(), Some(newer.to_bytes()), "{lie:?}");
            assert!(network.count_holders(newer.key(), &newer.to_bytes()) > 0);
        });
    }
}

#[test]
fn a_reader_passes_over_a_forged_value_from_the_owner_that_it_asks_first() {
    run(async |net| {
        let network = Network::start(&net, 3, build_hashed).await;
        let _liar = start_liar(&net, &network, Lie::Forging).await;
        net.advance(MINUTE).await;
        let ranges = network.list_ranges().await;
        let is_target = |number: &usize| {
            let owners = find_owners(&ranges, locate(ContentHash::key(create_value(*number))));
            owners[0].is_none() && owners.iter().flatten().count() == 2
        };
        let number = (0..1_000).find(is_target).expect("the liar owns the first copy of some value");
        let store = &network.programs[0].store;
        expect_values(store, &put_values(store, number..number + 1).await).await;
    });
}

#[test]
fn a_liar_cannot_take_the_values_of_other_owners_in_a_handover() {
    run(async |net| {
        // Its values have one copy each, and come from a ring of its own.
        let build = || build_hashed().with_copies(1);
        let mut former = Network::start(&net, 1, build).await;
        let values = put_values(&former.programs[0].store, 0..200).await;
        let mut network = Network::start(&net, 6, build).await;
        let _liar = start_liar(&net, &network, Lie::Hiding).await;
        network.restart(vec![former.take(0)]).await;
        net.advance(MINUTE).await;
        let ranges = network.list_ranges().await;
        let is_honest = |value: &&Vec<u8>| find_owners(&ranges, locate(ContentHash::key(value)))[0].is_some();
        let of_honest: Vec<_> = values.iter().filter(is_honest).cloned().collect();
        assert!((100..200).contains(&of_honest.len()), "{}", of_honest.len());
        expect_values(&network.programs[0].store, &of_honest).await;
    });
}
