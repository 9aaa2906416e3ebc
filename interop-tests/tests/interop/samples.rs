//! A fixed value for each kind of frame.

mod names;

use std::collections::BTreeMap;

use ciborium::{Value, cbor};
use libp2p::{PeerId, identity::Keypair};
use neblo_behaviour::internal::SwarmKeys;
use neblo_behaviour::{AddrRange, OverlayAddr};
use neblo_protocol::catalogue_rpc::{
    AskPage, AskPages, CatalogueMessage, Difference, Follow, Overview, Page, PageName, ShelfHead, ShelfNews,
};
use neblo_protocol::circle::{Chain, Pass, Removal};
use neblo_protocol::context::Contact;
use neblo_protocol::cost::{JoinCost, week_of};
use neblo_protocol::directory::{
    AskTableKey, CopiedPath, CopiedRow, DirectoryMessage, GonePath, LeaderHits, ResolveAnswer, ResolveAsk, SealedAsk,
    TableCopied, TableCopy, TableKey,
};
use neblo_protocol::interface::{Hit, ShelfRow, StreamHeader};
use neblo_protocol::line_rpc::{Burst, Echo, LineMessage};
use neblo_protocol::link::LinkMessage;
use neblo_protocol::messaging::{Message, MessagingMessage, NoResponse, Request, Response};
use neblo_protocol::node::{Frame, Hello};
use neblo_protocol::paper::{
    self, Content, Download, DownloadRequest, LookupResponse, PaperMessage, PathFailed, Publish, Reference, Replace,
    Table, TableRow, TotalPing,
};
use neblo_protocol::path::{Bind, Broken, Down, Expect, Expecting, Mended, Open, Opened, PathMessage, Up};
use neblo_protocol::ring::{
    Ask, Give, HandoverStep, Hear, Join, Joined, Neighbours, NotJoined, Notify, Nudge, Principal, RangeStart,
    RingMessage, Roster,
};
use neblo_protocol::seal::Keys;
use neblo_protocol::subgroup::{
    AskMembers, AskPasses, AskSubgroup, CompareRemovals, EquivocationProof, JoinSubgroup, Lead, LeaderHello, LeaderRow,
    LeaveSubgroup, MemberChange, MemberList, MoveTo, Moved, Passes, Redirect, Removals, Resources, SilentMember,
    Statement, SteppedDown, SubgroupInfo, SubgroupMessage, Suspect, Vote,
};
use neblo_protocol::{Blob, List};
use neblo_protocol::{WireError, sealed_records};

/// A time at which no statement has expired yet.
pub(crate) const NOW: u64 = 1_800_000_000;

fn keypair(seed: u8) -> Keypair {
    Keypair::ed25519_from_bytes([seed; 32]).unwrap()
}

pub(crate) fn keys(seed: u8) -> SwarmKeys {
    SwarmKeys::new(keypair(seed))
}

fn peer(seed: u8) -> PeerId {
    keypair(seed).public().to_peer_id()
}

pub(crate) fn contact(seed: u8) -> Contact<PeerId> {
    let address: libp2p::Multiaddr = format!("/ip4/192.0.2.{seed}/tcp/4001").parse().unwrap();
    Contact::new(peer(seed), vec![address.to_vec()])
}

pub(crate) fn place(byte: u8) -> OverlayAddr {
    OverlayAddr::from_bytes([byte; 16])
}

pub(crate) fn blob<const MAX: usize>(bytes: &[u8]) -> Blob<MAX> {
    Blob::new(bytes.to_vec()).unwrap()
}

pub(crate) fn list<T, const MAX: usize>(values: Vec<T>) -> List<T, MAX> {
    List::new(values).unwrap()
}

fn principal(seed: u8) -> Principal<PeerId> {
    Principal { address: place(seed), incarnation: u64::from(seed) << 56, contact: contact(seed) }
}

fn roster() -> Roster<PeerId> {
    Roster {
        term: 1,
        version: 2,
        members: list(vec![principal(1), principal(2)]),
        open: false,
        owner: Some(place(0x11)),
        epoch: Some(5),
    }
}

/// The join cost in the samples' network.
pub(crate) fn cost() -> JoinCost {
    JoinCost::new("neblo", 12)
}

fn stated(seed: u8, guest: bool, resources: Resources) -> Statement<PeerId> {
    let (keys, expires) = (keys(seed), NOW + 3_600);
    let paid = cost().find_proof(&keys.identity(), week_of(expires), 0, u64::MAX).unwrap();
    Statement::new(&keys, &contact(seed), [seed; 32], place(0xaa), expires, guest, (resources, paid))
}

pub(crate) fn statement(seed: u8, guest: bool) -> Statement<PeerId> {
    stated(seed, guest, Resources::default())
}

/// A statement with resources.
pub(crate) fn resourceful(seed: u8) -> Statement<PeerId> {
    stated(seed, true, Resources::default().with_cpu(Some(4)).with_bandwidth(Some(12_500)))
}

pub(crate) fn row() -> LeaderRow<PeerId> {
    LeaderRow { statement: statement(1, false).into(), term: 3, size: 40, full: 75, signature: Default::default() }
        .sign(&keys(1))
}

pub(crate) fn members() -> MemberList<PeerId> {
    let members = list(vec![statement(1, false).into(), statement(2, true).into()]);
    MemberList { subgroup: place(0xaa), term: 3, version: 4, members, signature: blob(&[]) }.sign(&keys(1))
}

pub(crate) fn hit() -> Hit {
    Hit {
        key: [7; 32],
        expiry_day: 20_900,
        payload: blob(b"what was announced"),
        subgroup: place(0xaa),
        registration: 5,
        reference: None,
    }
}

/// A search hit under the paper's policy.
pub(crate) fn paper_hit() -> Hit {
    let reference = Some(blob(&reference().to_bytes()));
    Hit { subgroup: place(0), registration: 0, reference, ..hit() }
}

/// Header of a stream over a path.
pub(crate) fn stream_header() -> StreamHeader {
    StreamHeader { link: Some(77), ticket: [9; 16], version: 1, download: None, early: false }
}

/// Header of a stream from one path's last relay to the other's.
pub(crate) fn crossing_header() -> StreamHeader {
    StreamHeader { link: None, ..stream_header() }
}

/// Header of a stream for a download under the paper's policy.
pub(crate) fn download_header() -> StreamHeader {
    StreamHeader { link: None, ticket: [0; 16], download: Some(blob(&download().to_bytes())), ..stream_header() }
}

fn ring() -> Vec<RingMessage<PeerId>> {
    let range = AddrRange { after: place(0x55), to: place(1) };
    let start = || RangeStart { after: place(0x44), owner: Some(principal(4)) };
    let step = || HandoverStep { incarnation: 1 << 56, epoch: 6 };
    vec![
        RingMessage::Join(Join { request: 1, me: principal(1), proof: Some(blob(b"proof")), epoch: Some(5) }),
        RingMessage::Joined(Joined {
            by: principal(2),
            successors: list(vec![principal(3)]),
            after: place(0x55),
            epoch: 6,
            roster: Some(roster()),
            incarnation: 1 << 56,
            before: Some(start()),
            predecessor: Some(principal(4)),
        }),
        RingMessage::NotJoined(NotJoined { request: 1, ask: Some(contact(3)), not_owner: true }),
        RingMessage::Roster(Roster { open: true, ..roster() }),
        RingMessage::Ask(Ask { request: 2, known: Some(7) }),
        RingMessage::Neighbours(Neighbours {
            request: 2,
            busy: true,
            me: Some(principal(1)),
            predecessor: Some(principal(2)),
            successors: list(vec![principal(3), principal(4)]),
            open: true,
            epoch: Some(5),
            before: Some(place(0x44)),
            founder: Some(place(0x33)),
            same: true,
        }),
        RingMessage::Notify(Notify { me: principal(1), epoch: Some(5), start: Some(start()) }),
        RingMessage::Nudge(Nudge { leaving: true }),
        RingMessage::Give(Give {
            by: principal(2),
            incarnation: 1 << 56,
            range,
            epoch: 6,
            before: Some(start()),
            predecessor: Some(principal(4)),
        }),
        RingMessage::Accepted(step()),
        RingMessage::Refused(step()),
        RingMessage::Migrating(step()),
        RingMessage::Migrated(step()),
        RingMessage::Settled(step()),
        RingMessage::Hear(Hear { epoch: 1_031, hops: 8 }),
        RingMessage::Heard(Hear { epoch: 1_031, hops: 8 }),
    ]
}

/// Frames with optional fields.
pub(crate) fn with_more() -> Vec<(&'static str, Frame<PeerId>)> {
    let addresses = contact(1).addresses;
    vec![
        ("hello-on-a-circuit", Frame::Hello(Hello { addresses, clock: Some(1_800_000_000), ..hello() })),
        ("hello-with-homes", Frame::Hello(Hello { homes: List::chop(vec![blob(&[203, 0, 113, 7])]), ..hello() })),
        (
            "path-open-counted",
            Frame::Path(PathMessage::Open(Open { id: 77, subgroup: place(0xaa), resume: [6; 16], left: Some(3) })),
        ),
        ("path-up-ticket", Frame::Path(PathMessage::Up(Up { id: 77, sealed: blob(b"sealed"), ticket: Some([9; 16]) }))),
        (
            "path-down-ticket",
            Frame::Path(PathMessage::Down(Down { id: 77, sealed: blob(b"sealed"), ticket: Some([9; 16]) })),
        ),
        ("path-bind-early", Frame::Path(PathMessage::Bind(Bind { early: true, ..bind() }))),
        ("link-probe-patient", Frame::Link(LinkMessage { nonce: 42, answer: false, patient: true })),
    ]
}

/// Frames that are written as CBOR, because other crates cannot name most of their records.
pub(crate) fn written_as_cbor() -> Vec<(&'static str, Vec<u8>)> {
    let bytes = |byte, len| Value::Bytes(vec![byte; len]);
    let next = Value::Bytes(peer(2).to_bytes());
    let (founder, code, member, signature) = (bytes(1, 36), bytes(2, 36), bytes(3, 36), bytes(4, 64));
    let closing = cbor!({ 1 => { 1 => founder }, 2 => founder, 3 => code, 4 => NOW, 5 => [member], 6 => signature });
    let (closing, digest) = (closing.unwrap(), bytes(5, 8));
    let (topic, hash, peer) = (Value::Bytes(b"board".to_vec()), bytes(6, 32), bytes(7, 38));
    let (id, key, sealed) = (bytes(8, 16), bytes(1, 17), bytes(9, 48));
    let post = cbor!({ 1 => [0, { 1 => topic, 2 => 20_000, 3 => hash, 4 => digest }], 2 => NOW }).unwrap();
    let withdrawal = cbor!({ 1 => [1, { 1 => topic, 2 => 20_000, 3 => hash, 4 => hash }], 2 => NOW }).unwrap();
    let holder = cbor!({ 1 => peer, 2 => 259_200, 3 => 14_400 }).unwrap();
    let with_batch = cbor!({ 1 => peer, 2 => 259_200, 3 => 14_400, 4 => NOW }).unwrap();
    let range = cbor!({ 1 => id, 2 => bytes(9, 16) }).unwrap();
    let advert = cbor!({ 1 => hash, 2 => range, 3 => [id], 4 => true, 5 => true, 6 => [{ 1 => next }] }).unwrap();
    // `/ip4/203.0.113.7/tcp/80/p2p-circuit`.
    let address = Value::Bytes(vec![4, 203, 0, 113, 7, 6, 0, 80, 162, 2]);
    let frames = [
        ("flight-advert", cbor!([18, [0, advert]])),
        ("flight-advert-of-client", cbor!([18, [0, { 1 => hash, 4 => true, 7 => [address] }]])),
        ("flight-flight", cbor!([18, [1, { 1 => 9, 2 => [bytes(10, 384)], 3 => sealed }]])),
        ("flight-reply", cbor!([18, [2, { 1 => 9, 2 => sealed }]])),
        ("flight-lost", cbor!([18, [3, { 1 => 9, 2 => true }]])),
        ("topic-summary-behind", cbor!([10, [0, { 1 => 7, 2 => 2, 3 => NOW, 4 => [with_batch], 6 => true }]])),
        ("topic-summary", cbor!([10, [0, { 1 => 7, 2 => 2, 3 => NOW, 4 => [holder], 5 => true }]])),
        ("topic-ask-keys", cbor!([10, [1, { 1 => 3, 2 => 1 }]])),
        ("topic-key-list", cbor!([10, [2, { 1 => 3, 2 => 2, 3 => [key] }]])),
        ("topic-ask-entries", cbor!([10, [3, { 1 => 4, 2 => [id] }]])),
        ("topic-entries", cbor!([10, [4, { 1 => 4, 2 => 2, 3 => [post, withdrawal] }]])),
        ("topic-forward", cbor!([10, [5, { 1 => 5, 2 => sealed }]])),
        ("topic-forwarded", cbor!([10, [6, { 1 => 5, 2 => sealed }]])),
        ("connectivity-report", cbor!([8, { 1 => true }])),
        ("closing-compare", cbor!([9, [0, { 1 => digest, 2 => true }]])),
        ("closing-closings", cbor!([9, [1, { 1 => [closing] }]])),
        ("size-limit", cbor!([11, { 1 => { 1 => founder }, 2 => 150, 3 => signature }])),
        ("open-server", cbor!([12, {}])),
        ("detour-open", cbor!([13, [0, { 1 => 9, 2 => { 1 => next } }]])),
        ("detour-opened", cbor!([13, [1, { 1 => 9 }]])),
        ("detour-closed", cbor!([13, [2, { 1 => 9 }]])),
        ("compare-heads", cbor!([14, { 1 => id }])),
        ("parting", cbor!([15, {}])),
        ("stranded", cbor!([16, { 1 => 2 }])),
        ("claim-connection", cbor!([17, {}])),
        (
            "hello-on-limited-circuit",
            cbor!([0, { 1 => 2, 2 => 2, 3 => 7, 4 => 163_840, 7 => 11, 10 => Value::Bytes(vec![7; 8]) }]),
        ),
        ("hello-with-link", cbor!([0, { 1 => 2, 2 => 0, 3 => 7, 4 => 163_840, 7 => 11, 8 => 12, 9 => 3 }])),
    ];
    frames.into_iter().map(|(name, value)| (name, encode(&value.unwrap()))).collect()
}

/// Decodes a record and encodes it again.
pub(crate) type Reads = fn(&[u8]) -> Result<Vec<u8>, WireError>;

/// The private records of topics that travel sealed.
pub(crate) fn sealed_records() -> [(&'static str, Vec<u8>, Reads); 7] {
    let bytes = |byte, len| Value::Bytes(vec![byte; len]);
    let (topic, hash, peer, sealed) = (Value::Bytes(b"board".to_vec()), bytes(6, 32), bytes(7, 38), bytes(9, 48));
    let envelope = cbor!({ 2 => [8, { 1 => peer, 2 => sealed }] });
    let handover = cbor!({ 1 => hash, 2 => [0, { 1 => topic, 2 => 20_000, 3 => hash, 4 => sealed }], 3 => NOW });
    let withdrawal = cbor!([1, { 1 => topic, 2 => 20_000, 3 => hash, 4 => hash }]).unwrap();
    let recall = cbor!({ 1 => hash, 2 => withdrawal, 3 => NOW, 4 => true });
    let relay = cbor!([0, { 1 => { 1 => Value::Bytes(self::peer(2).to_bytes()) }, 2 => 6 }]);
    let unload = cbor!([1, { 1 => hash, 2 => bytes(5, 32), 3 => 6 }]);
    [
        ("slot-relay", encode(&relay.unwrap()), super::golden::read_instruction),
        ("slot-unload", encode(&unload.unwrap()), super::golden::read_instruction),
        ("one-shot-handover-recall", encode(&recall.unwrap()), sealed_records::read_handover),
        ("one-shot-receipt-held", encode(&cbor!({ 2 => 2 }).unwrap()), sealed_records::read_receipt),
        ("one-shot-envelope", encode(&envelope.unwrap()), sealed_records::read_envelope),
        ("one-shot-handover", encode(&handover.unwrap()), sealed_records::read_handover),
        ("one-shot-receipt", encode(&cbor!({ 1 => 2 }).unwrap()), sealed_records::read_receipt),
    ]
}

fn encode(value: &Value) -> Vec<u8> {
    let mut bytes = Vec::new();
    ciborium::into_writer(value, &mut bytes).unwrap();
    bytes
}

fn hello() -> Hello {
    Hello { versions: 0b10, features: 0, incarnation: 0x0102_0304_0506_0708, max_frame: 163_840, ..Hello::default() }
}

/// Frames that use a return onion instead of a track.
pub(crate) fn onions() -> Vec<(&'static str, Frame<PeerId>)> {
    let payload = || blob(b"payload");
    let onion = || Some(Box::new(std::array::from_fn(|at| (at % 251) as u8)));
    let request = Request {
        track: 0,
        port: 1_000,
        to: place(0x11),
        copy: 7,
        hops: 22,
        wait: 5_000,
        last: false,
        payload: payload(),
        onion: onion(),
        past: None,
        avoid: None,
    };
    let response = Response { track: 0, payload: payload(), onion: onion() };
    let no_response = NoResponse { track: 0, reason: 6, onion: onion() };
    let frame = Frame::Messaging;
    vec![
        ("messaging-request-onion", frame(MessagingMessage::Request(request))),
        ("messaging-response-onion", frame(MessagingMessage::Response(response))),
        ("messaging-no-response-onion", frame(MessagingMessage::NoResponse(no_response))),
    ]
}

/// Frames with the fields that steer a message: `past` near its owner, and `avoid` after a flight.
pub(crate) fn steered() -> Vec<(&'static str, Frame<PeerId>)> {
    let mut named = Vec::new();
    for message in messaging() {
        match message {
            MessagingMessage::Message(it) => named.extend([
                ("messaging-message-past", MessagingMessage::Message(Message { past: Some(7), ..it.clone() })),
                ("messaging-message-avoid", MessagingMessage::Message(Message { avoid: Some(3), ..it })),
            ]),
            MessagingMessage::Request(it) => named.extend([
                ("messaging-request-past", MessagingMessage::Request(Request { past: Some(7), ..it.clone() })),
                ("messaging-request-avoid", MessagingMessage::Request(Request { avoid: Some(3), ..it })),
            ]),
            _ => {}
        }
    }
    named.into_iter().map(|(name, message)| (name, Frame::Messaging(message))).collect()
}

fn messaging() -> Vec<MessagingMessage> {
    let payload = || blob(b"payload");
    vec![
        MessagingMessage::Message(Message {
            port: 1_000,
            to: place(0x11),
            copy: 7,
            hops: 30,
            payload: payload(),
            past: None,
            avoid: None,
        }),
        MessagingMessage::Request(Request {
            track: u64::MAX,
            port: 1_000,
            to: place(0x11),
            copy: 0,
            hops: 30,
            wait: 5_000,
            last: true,
            payload: payload(),
            onion: None,
            past: None,
            avoid: None,
        }),
        MessagingMessage::Response(Response { track: 8, payload: payload(), onion: None }),
        MessagingMessage::NoResponse(NoResponse { track: 8, reason: 2, onion: None }),
    ]
}

fn subgroup() -> Vec<SubgroupMessage<PeerId>> {
    let subgroup = place(0xaa);
    vec![
        SubgroupMessage::AskSubgroup(AskSubgroup { request: 1 }),
        SubgroupMessage::SubgroupInfo(SubgroupInfo {
            request: 1,
            subgroup: Some(subgroup),
            leader: Some(contact(1)),
            size: Some(40),
            full: Some(75),
        }),
        SubgroupMessage::Join(JoinSubgroup { statement: resourceful(2) }),
        SubgroupMessage::Redirect(Redirect { subgroup, join: Some(place(0xbb)), create: Some(place(0xcc)) }),
        SubgroupMessage::Members(members()),
        SubgroupMessage::Change(MemberChange {
            subgroup,
            term: 3,
            version: 4,
            removed: list(vec![blob(&peer(3).to_bytes())]),
            added: list(vec![statement(2, true).into()]),
            signature: members().signature,
            moved: list(vec![Moved { peer: blob(&peer(2).to_bytes()), place: 1 }]),
        }),
        SubgroupMessage::AskMembers(AskMembers { subgroup }),
        SubgroupMessage::Leave(LeaveSubgroup { subgroup }),
        SubgroupMessage::Suspect(Suspect { subgroup, term: 3 }),
        SubgroupMessage::LeaderHello(LeaderHello { row: row(), answer: true }),
        SubgroupMessage::Compare(members().list_root()),
        SubgroupMessage::EquivocationProof(EquivocationProof {
            first: members().list_root(),
            second: members().list_root(),
        }),
        SubgroupMessage::Lead(Lead { subgroup, term: 3, leaving: true }),
        SubgroupMessage::MoveTo(MoveTo { subgroup, to: place(0xbb), leader: contact(4) }),
        SubgroupMessage::LeaderNews(row()),
        SubgroupMessage::SteppedDown(SteppedDown {}),
        SubgroupMessage::SilentMember(SilentMember { subgroup: place(0xaa), member: Contact::bare(peer(4)) }),
        SubgroupMessage::AskPasses(AskPasses {
            proof: [7; 16],
            friends: true,
            peers: list(vec![blob(&peer(3).to_bytes())]),
        }),
        SubgroupMessage::Passes(Passes {
            passes: list(vec![
                Pass { chain: chain(), contact: contact(2), issued: NOW, signature: Blob::default() }.sign(&keys(2)),
            ]),
        }),
        SubgroupMessage::CompareRemovals(CompareRemovals { digest: Some([8; 8]), answer: true }),
        SubgroupMessage::Removals(Removals {
            removals: list(vec![
                Removal { by: chain(), code: blob(&keys(8).identity()), signature: Blob::default() }.sign(&keys(2)),
            ]),
        }),
        SubgroupMessage::Vote(Vote { subgroup: Some(subgroup), leader: Some(contact(1)), asks: true }),
        SubgroupMessage::Line(LineMessage::Burst(Burst { id: Some(42), padding: blob(&[0; 8]) })),
        SubgroupMessage::Line(LineMessage::Echo(Echo { id: 42 })),
    ]
}

/// Peer 1 has founded a circle, and has invited peer 2 with the code 9.
fn chain() -> Chain {
    let invite = Chain::found(&keys(1)).invite(&keys(1), &keys(9), [9; 16], 1).unwrap();
    invite.accept(&keys(9), &keys(2).identity()).unwrap()
}

fn bind() -> Bind<PeerId> {
    Bind { id: 77, ticket: [9; 16], next: contact(4), next_ticket: [10; 16], early: false }
}

fn path() -> Vec<PathMessage<PeerId>> {
    let sealed = || blob(b"sealed");
    vec![
        PathMessage::Open(Open { id: 77, subgroup: place(0xaa), resume: [6; 16], left: None }),
        PathMessage::Opened(Opened { id: 77 }),
        PathMessage::Up(Up { id: 77, sealed: sealed(), ticket: None }),
        PathMessage::Down(Down { id: 77, sealed: sealed(), ticket: None }),
        PathMessage::Broken(Broken { id: 77, up: true }),
        PathMessage::Expect(Expect { id: 77, ticket: [9; 16] }),
        PathMessage::Expecting(Expecting { ticket: [9; 16] }),
        PathMessage::Bind(bind()),
        PathMessage::Mended(Mended { id: 77 }),
    ]
}

fn catalogue() -> Vec<CatalogueMessage<PeerId>> {
    let (subgroup, name) = (place(0xaa), PageName { last: u64::MAX, digest: [6; 16] });
    let row =
        ShelfRow { number: 5, key: [7; 32], expiry_day: 20_900, payload: blob(b"what is announced"), is_owned: true };
    let difference = Some(Difference { added: list(vec![row]), removed: list(vec![0x0102_0304_0506_0708]) });
    let head = ShelfHead {
        leader: Contact::bare(contact(1).peer),
        identity: blob(&Keys::<PeerId>::identity(&keys(1))),
        subgroup,
        version: NOW << 16,
        sealing: [8; 32],
        root: [5; 16],
        size: 320,
        signature: blob(b""),
    };
    let news = ShelfNews { head: head.sign(&keys(1)), difference: difference.clone(), pages: list(vec![name.clone()]) };
    vec![
        CatalogueMessage::News(Box::new(news)),
        CatalogueMessage::Follow(Follow { heads: [4; 16] }),
        CatalogueMessage::Overview(Overview { subgroups: list(vec![subgroup]), is_loading: true, is_partial: true }),
        CatalogueMessage::AskPages(AskPages { subgroup }),
        CatalogueMessage::AskPage(AskPage { subgroup, first: 0, name: name.clone(), held: list(vec![9]) }),
        CatalogueMessage::Page(Page { subgroup, name, difference }),
    ]
}

fn directory() -> Vec<DirectoryMessage<PeerId>> {
    let nonce = [3; 16];
    vec![
        DirectoryMessage::Hits(LeaderHits { nonce, subgroup: place(0xaa), hits: list(vec![hit()]), last: true }),
        DirectoryMessage::ResolveAsk(ResolveAsk { nonce, registration: 5, subgroup: Some(place(0xaa)) }),
        DirectoryMessage::SealedAsk(SealedAsk { nonce, subgroup: place(0xaa), target: blob(&[2; 72]) }),
        DirectoryMessage::ResolveAnswer(ResolveAnswer {
            nonce,
            next: Some(contact(4)),
            ticket: [10; 16],
            elsewhere: true,
        }),
        DirectoryMessage::TableCopy(TableCopy {
            subgroup: place(0xaa),
            copy: 8,
            sequence: 1,
            rows: list(vec![CopiedRow {
                row: 5,
                last: contact(4),
                id: 77,
                lasts: 1_800,
                sealed: blob(b"what was announced"),
            }]),
            rows_gone: list(vec![5]),
            paths: list(vec![CopiedPath { last: contact(4), id: 77, checks: list(vec![[6; 8]]), resumes: 1 }]),
            paths_gone: list(vec![GonePath { last: contact(5), id: 78 }]),
            whole: true,
        }),
        DirectoryMessage::TableCopied(TableCopied { copy: 8, sequence: 1, missed: true }),
        DirectoryMessage::TableKey(TableKey { subgroup: place(0xaa), key: [11; 32] }),
        DirectoryMessage::AskTableKey(AskTableKey { subgroup: place(0xaa) }),
        DirectoryMessage::Lookup(super::frameless::cast()),
    ]
}

/// Connection ids in the paper: a requester's and a content owner's.
const REQUESTER: paper::Connection = [0xc1; 16];
const OWNER: paper::Connection = [0xc2; 16];

pub(crate) fn reference() -> Reference<PeerId> {
    Reference { owner: OWNER, last: contact(4) }
}

pub(crate) fn download() -> Download<PeerId> {
    Download { content: [11; 32], requester: REQUESTER, owner: OWNER, requester_last: contact(5) }
}

pub(crate) fn paper_lookup() -> paper::Lookup {
    paper::Lookup { connection: REQUESTER, ttl: 9, query: blob(b"what is looked for") }
}

fn paper() -> Vec<PaperMessage<PeerId>> {
    let content = || Content { key: [7; 32], expiry_day: 20_900, payload: blob(b"what was published") };
    let request = || DownloadRequest {
        content: [11; 32],
        requester: REQUESTER,
        owner: OWNER,
        owner_last: contact(4),
        requester_last: Some(contact(5)),
    };
    let row = |connection, content| TableRow { connection, last: contact(4), content };
    vec![
        PaperMessage::Publish(Publish { connection: OWNER, ttl: 10, content: content() }),
        PaperMessage::Lookup(paper_lookup()),
        PaperMessage::LookupResponse(LookupResponse {
            requester: REQUESTER,
            content: content(),
            owner: OWNER,
            last: contact(4),
        }),
        PaperMessage::DownloadRequest(DownloadRequest { requester_last: None, ..request() }),
        PaperMessage::RequestCrosses(request()),
        PaperMessage::RequestDown(request()),
        PaperMessage::Ping(paper::Ping { connection: OWNER, answer: true }),
        PaperMessage::Failure(paper::Failure { connection: OWNER, to_leader: true }),
        PaperMessage::TotalPing(TotalPing { connection: OWNER, to_leader: true, answer: true }),
        PaperMessage::PathFailed(PathFailed { connection: OWNER }),
        PaperMessage::Replace(Replace { connection: OWNER, next: true, by: contact(6) }),
        PaperMessage::Table(Table {
            whole: true,
            rows: list(vec![row(OWNER, Some(content())), row(REQUESTER, None)]),
            gone: list(vec![[0xc3; 16]]),
        }),
    ]
}

/// All kinds of frames, by name.
pub(crate) fn frames() -> BTreeMap<String, Frame<PeerId>> {
    let mut frames = vec![Frame::Hello(hello())];
    frames.extend([false, true].map(|answer| Frame::Link(LinkMessage { nonce: 42, answer, patient: false })));
    frames.extend(ring().into_iter().map(Frame::Ring));
    frames.extend(messaging().into_iter().map(Frame::Messaging));
    frames.extend(subgroup().into_iter().map(Frame::Subgroup));
    frames.extend(path().into_iter().map(Frame::Path));
    frames.extend(directory().into_iter().map(Frame::Directory));
    frames.extend(catalogue().into_iter().map(DirectoryMessage::Catalogue).map(Frame::Directory));
    frames.extend(paper().into_iter().map(Frame::Paper));
    frames.into_iter().map(|frame| (names::name(&frame), frame)).collect()
}
