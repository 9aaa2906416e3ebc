//! Commands from the application to a node.

use std::time::Duration;

use super::{Announcement, Failure, HandlerKind, Hit, Passage, PublicationId, Recipients, ShelfRow, Token, TopicEntry};
use crate::address::OverlayAddr;
use crate::circle::{Closing, CodeKey, Removal};
use crate::context::Contact;

/// A search at all leaders.
#[derive(Clone, Debug)]
pub struct Search {
    /// The query.
    pub query: Vec<u8>,
    /// Most hits from one leader.
    pub limit: u16,
    /// How long to wait for leaders.
    pub window: Duration,
}

/// A call to the service of an exit that serves in the open.
#[derive(Clone, Debug)]
pub struct ExitCall<P> {
    /// The exit, with the addresses that it has stated.
    pub exit: Contact<P>,
    /// The X25519 key of its service.
    pub key: [u8; 32],
    /// A secret. All calls with the same one take the same relays.
    pub relay_seed: [u8; 32],
    /// The bytes for the service, at most 64 KiB.
    pub payload: Vec<u8>,
    /// How long the caller waits for the answer.
    pub wait: Duration,
    /// Go straight to the exit among fewer than four people.
    pub allow_weak: bool,
}

/// A command from the application to a node.
#[derive(Clone, Debug)]
#[non_exhaustive]
#[allow(missing_docs, reason = "some fields explain themselves")]
pub enum Command<P> {
    /// Join the ring through one of these peers. Without any, create a ring. Ends with `Subscribed` or `Failed`.
    Subscribe {
        token: Token,
        /// Contacts of known members.
        known: Vec<Contact<P>>,
    },
    /// Create a ring now, and join the known peers' ring once one of them answers. Ends with `Subscribed` or `Failed`.
    CreateRing {
        token: Token,
        /// Contacts of former members.
        known: Vec<Contact<P>>,
    },
    /// Rejoin the ring through one of these peers, or create one if none of them has a ring.
    ///
    /// Use it for a node that was a member before. If several such nodes find each other, the one with the lowest peer id creates
    /// the ring. Ends with `Subscribed` or `Failed`.
    Rejoin {
        token: Token,
        /// Contacts of former members.
        known: Vec<Contact<P>>,
    },
    /// Ask these peers for their ring soon, and join it if it is another one. No answer follows.
    AddKnownPeers {
        /// Peers that the application has found, before or after subscribing.
        known: Vec<Contact<P>>,
    },
    /// Publish, search and connect as if every command accepted weak anonymity, whenever the subgroup has fewer than four members and
    /// all of them are known now. No answer follows.
    AllowWeak,
    /// Leave the ring and the subgroup properly. Ends with `Ok`.
    Leave { token: Token },
    /// Send a message on the direct route (`UD_send`). Ends with `Ok` once the first hop of every copy has it, or with `Failed`.
    Send {
        token: Token,
        /// The owners that receive it.
        recipients: Recipients,
        port: u16,
        /// The overlay address.
        to: OverlayAddr,
        /// The message.
        payload: Vec<u8>,
    },
    /// Send a request on the direct route (`REQ_send`). Ends with `Response` or `Failed` within `timeout`.
    Request {
        token: Token,
        /// The owners that receive it. The first successful response wins.
        recipients: Recipients,
        port: u16,
        /// The overlay address.
        to: OverlayAddr,
        /// The message.
        payload: Vec<u8>,
        /// The longest wait.
        timeout: Duration,
    },
    /// Cancel a pending request, lookup or connect. No answer follows.
    Cancel {
        /// The token of the command.
        token: Token,
    },
    /// Set or remove a handler on a port.
    ///
    /// Without a receiver, requests to the port fail with `NoReceiver`. Without a forwarder, the node forwards messages unchanged.
    SetHandler {
        port: u16,
        kind: HandlerKind,
        /// Whether to set it.
        on: bool,
    },
    /// Set or remove the handlers for ranges. Without a handler, the node treats its work as done.
    SetRangeHandlers {
        /// The migration handler.
        migration: Option<bool>,
        /// The regeneration handler.
        regeneration: Option<bool>,
    },
    /// A forwarder's decision on [`Event::Passing`](super::Event::Passing).
    Pass {
        /// Identifies the message.
        pass: u64,
        /// The decision, or `Overloaded` if the handler made none.
        passage: Result<Passage, Failure>,
    },
    /// The handler has finished [`Event::RangeWork`](super::Event::RangeWork).
    RangeWorkDone { work: u64 },
    /// The handler could not finish [`Event::RangeWork`](super::Event::RangeWork). After a migration, `Leave` then fails.
    RangeWorkFailed { work: u64 },
    /// Ask whether this node owns an address. Ends with `Owns`.
    Owns { token: Token, address: OverlayAddr },
    /// Answer a request that arrived as [`Event::Asked`](super::Event::Asked).
    Respond {
        /// Identifies the request.
        ask: u64,
        /// The response, or `Refused`, `Overloaded` or `NotYet`.
        payload: Result<Vec<u8>, Failure>,
    },
    /// Publish anonymously until `Withdraw`. Answers with `Announced` when a leader has stored the publication.
    ///
    /// The node announces it again when its path or leader changes, and before the leader's copy expires.
    Announce {
        token: Token,
        /// The publication.
        announcement: Announcement,
        /// Publish even with fewer than four subgroup members (design D18).
        allow_weak: bool,
    },
    /// Withdraw a publication. Ends with `Ok` once its row is gone, or fails if the node does not know it. With the token 0, nobody waits.
    Withdraw { token: Token, publication: PublicationId },
    /// Search at all leaders. Answers with any number of `Hits`, then `LookupEnded` or `Failed`.
    Lookup {
        /// Identifies the answers.
        token: Token,
        /// The query in the application's own format, at most [`MAX_PUBLICATION`](super::MAX_PUBLICATION) bytes.
        query: Vec<u8>,
        /// Most hits from one leader.
        limit: u16,
        /// How long to wait for leaders.
        window: Duration,
        /// Search even with fewer than four subgroup members (design D18).
        allow_weak: bool,
    },
    /// Open a stream to the publisher of a hit. The node emits `StreamOpen`, once or several times. If no stream opens, it
    /// answers `Failed`.
    Connect {
        token: Token,
        /// A hit from a lookup.
        hit: Box<Hit>,
        /// Connect even with fewer than four subgroup members (design D18).
        allow_weak: bool,
    },
    /// Answer a search that arrived as [`Event::DirectoryAsked`](super::Event::DirectoryAsked).
    DirectoryAnswer {
        /// Identifies the search.
        ask: u64,
        /// Matching rows, best first.
        rows: Vec<u64>,
    },
    /// Emit all rows of the directory again, because the application has just begun to listen.
    ///
    /// The node emits [`Event::RowsCleared`](super::Event::RowsCleared), then [`Event::RowAdded`](super::Event::RowAdded) for each
    /// row.
    ReplayRows,
    /// Keep a copy of all leaders' rows from now on. No answer follows.
    ///
    /// The node emits [`Event::ShelfChanged`](super::Event::ShelfChanged) and [`Event::CatalogueState`](super::Event::CatalogueState).
    FollowCatalogue {
        /// The rows of an earlier run, by subgroup. The node loads only what differs.
        saved: Vec<(OverlayAddr, Vec<ShelfRow>)>,
    },
    /// Request a snapshot for people and monitoring. Ends with `Status`.
    Status { token: Token },
    /// Prefer these first relays. An earlier run saved them from [`Event::FirstRelays`](super::Event::FirstRelays).
    PreferRelays {
        /// The whole list of that event, in its order.
        relays: Vec<(OverlayAddr, P)>,
    },
    /// Take back a code below this node in its circle, and remove all nodes that came through it. Ends with `Ok` or `Failed`.
    RemoveCode { token: Token, code: CodeKey },
    /// Request a snapshot of the circle. Ends with `Circle`.
    DescribeCircle { token: Token },
    /// Request the facts that a status lacks. Ends with `Details`.
    Details { token: Token },
    /// Publish like `Announce`, but without hiding this node (design D37). Requesters stay hidden.
    ///
    /// Under the paper's policy, it hides the node all the same.
    AnnounceOpenly { token: Token, announcement: Announcement },
    /// Open a stream like `Connect`, but without hiding this node. The publisher stays hidden.
    ConnectOpenly { token: Token, hit: Box<Hit> },
    /// Open a stream like `Connect`, to a member that serves in the open. It fails if that member's user is this node's first relay,
    /// unless weak anonymity is allowed.
    ConnectToServer { token: Token, hit: Box<Hit>, allow_weak: bool, server: P },
    /// Take no first relay from the users of these members, if half of the people remain. It replaces the last list. No answer follows.
    AvoidFirstRelays { peers: Vec<P> },
    /// Do the same as `RemoveCode`, with a removal that another key may have signed, such as the founder's.
    AddRemoval { token: Token, removal: Removal },
    /// Let nobody else in through a code of the circle. Ends with `Ok` or `Failed`.
    AddClosing { token: Token, closing: Closing },
    /// Undo `AllowWeak` for all later commands. No answer follows.
    RefuseWeak,
    /// Get and pass on the posts of this node's circle from now on (design D41). No answer follows.
    StartTopics,
    /// Do the same, and emit [`Event::SavePosts`](super::Event::SavePosts) for each change. No answer follows.
    RestorePosts {
        /// The content of all records of earlier runs.
        saved: Vec<Vec<u8>>,
    },
    /// The application has handled all `SavePosts` up to this number. No answer follows.
    PostsSaved { number: u64, is_saved: bool },
    /// Set whether this node holds the posts of others for batches. It needs `RestorePosts` first. Ends with `Ok` or `Failed`.
    HoldPosts { token: Token, on: bool },
    /// Make one attempt to hand an entry over, on a path of its own. Ends with `Submitted` or `Failed` within ten seconds.
    ///
    /// Of the failures, only `TimedOut` can leave a post with the circle.
    SubmitEntry {
        token: Token,
        entry: TopicEntry,
        /// The time of the next batch, in seconds since 1970. Without it, the entry appears at once.
        batch: Option<u64>,
        /// Post even with fewer than four subgroup members (design D18).
        allow_weak: bool,
        /// How long a handover to a holder may wait for the moment of a cover handover. It adds to the ten seconds.
        max_wait: Duration,
    },
    /// Stop serving a publication as if this node had gone. In a circle, its row stays for days (design D31). No answer follows.
    Abandon { publication: PublicationId },
    /// Do the same as `AllowWeak`, among the members that a saved consent names. No answer follows.
    #[doc(hidden)]
    SetConsent { consent: super::Consent },
    /// Neither serve nor renew a publication, until `Resume` or another `Announce`. It can still be withdrawn. No answer follows.
    Pause { publication: PublicationId },
    /// Undo `Pause`. No answer follows.
    Resume { publication: PublicationId },
    /// Set whether this node should be a client, which owns no range (design D48). No answer follows.
    SetClientMode { is_client: bool },
    /// Wait for all withdrawals. Ends with `Ok` once their rows are gone.
    AwaitWithdrawals { token: Token },
    /// Do the same as `Send`, in a flight (design D56). It waits for four people. Ends with an empty `Response` once all copies have left, or
    /// with `Failed` within `timeout`.
    SendHidden {
        token: Token,
        recipients: Recipients,
        port: u16,
        to: OverlayAddr,
        payload: Vec<u8>,
        timeout: Duration,
        /// Take the direct route among fewer than four people.
        allow_weak: bool,
    },
    /// Do the same as `Request`, in a flight. It waits for four people.
    RequestHidden {
        token: Token,
        recipients: Recipients,
        port: u16,
        to: OverlayAddr,
        payload: Vec<u8>,
        timeout: Duration,
        /// Take the direct route among fewer than four people.
        allow_weak: bool,
    },
    /// Make one attempt to call the service of an exit, in a flight. Ends with `Response` or `Failed`, or never if the flight is lost.
    CallExit { token: Token, call: Box<ExitCall<P>> },
    /// Take the calls that are sealed to the key of this X25519 secret, or none. No answer follows.
    SetExitService { secret: Option<[u8; 32]> },
    /// Answer a call that arrived as [`Event::ExitCalled`](super::Event::ExitCalled).
    AnswerExitCall { flight: u64, payload: Vec<u8> },
}
