//! Requests and answers of programs that use the framework through the node. They hold secrets, so none implements `Debug`.

use serde::{Deserialize, Serialize};

use super::Pause;

/// Says that the node offers the framework to programs.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Framework {
    /// The name of the node's network.
    pub(crate) network: String,
}

/// Follows the node's state.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct StatesRequest {
    /// Continue among fewer than four people, while only those are online whom the node knows now. A token cannot ask for that.
    #[serde(default)]
    pub(crate) allow_weak: bool,
}

/// The node's state.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct StateEvent {
    /// `joining`, `too_few_people`, `catching_up`, `ready`, `circle_full`, `code_refused` or `removed`. Later releases may add states.
    pub(crate) event: &'static str,
    /// The people who are online, if the state counts them.
    pub(crate) people: Option<usize>,
    /// Their computers, if the people are too few.
    pub(crate) computers: Option<usize>,
    /// The same as a text for the user.
    pub(crate) message: String,
}

/// Opens a connection.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct DialRequest {
    /// The address of a listener, or the link of an exposed port.
    pub(crate) address: String,
    /// The default is `auto`: among fewer than four people, it opens no new stream without consent. A token cannot choose `never`.
    pub(crate) pause: Option<Pause>,
    /// Let the pause `auto` hold up open streams too.
    #[serde(default)]
    pub(crate) pauses_open_streams: bool,
    /// The time for which a connection waits for another path. The default is 15 minutes.
    pub(crate) resume_timeout_ms: Option<u32>,
    /// Continue among fewer than four people, while only those are online whom the node knows now. A token cannot ask for that.
    #[serde(default)]
    pub(crate) allow_weak: bool,
}

/// An event of a connection. The call stays open after the connection has ended.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "event", rename_all = "snake_case")]
pub(crate) enum ConnectionEvent {
    /// The first line. Further calls of this program name the connection by `id`.
    Connected { id: String },
    /// An end has closed it in order.
    Closed,
    /// It has ended in another way.
    Broken,
}

/// Starts a listener at once, however few are online.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ListenRequest {
    /// The address follows from this name and the node's identity.
    pub(crate) name: String,
    /// Hide the name, and let only those connect who have the address.
    #[serde(default)]
    pub(crate) unlisted: bool,
    /// `auto`, which is the default, `new-callers` or `all-traffic`.
    pub(crate) pause: Option<Pause>,
    /// The time for which a connection waits for another path. The default is 15 minutes.
    pub(crate) resume_timeout_ms: Option<u32>,
    /// Continue among fewer than four people, while only those are online whom the node knows now. A token cannot ask for that.
    #[serde(default)]
    pub(crate) allow_weak: bool,
}

/// An event of a listener.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "event", rename_all = "snake_case")]
pub(crate) enum ListenEvent {
    /// The first line. Further calls of this program name the listener by `id`.
    Listening { id: String, address: String },
    /// Others can dial it.
    Ready,
}

/// Names a connection or listener of the program.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ResourceId {
    pub(crate) id: String,
}

/// A connection's byte counts so far, and the round trip of its path.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ConnectionStats {
    /// Bytes of streams that have left the node, with their framing.
    pub(crate) sent_bytes: u64,
    /// Bytes of streams that have arrived at the node, read or not.
    pub(crate) received_bytes: u64,
    /// The moving average of the round trip, once the present path is measured.
    pub(crate) rtt_ms: Option<f64>,
}

/// Watches the listeners of a name.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct WatchRequest {
    pub(crate) name: String,
}

/// A change among the listeners of a name.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "event", rename_all = "snake_case")]
pub(crate) enum WatchEvent {
    /// The catalogue lists a listener, which may be off.
    Added { address: String },
    /// It does not any more.
    Removed { address: String },
}

/// Reads a topic.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ReadRequest {
    pub(crate) topic: String,
    /// Begin behind the event that had this cursor.
    pub(crate) cursor: Option<String>,
}

/// A change of a topic. Times are seconds since 1970.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "event", rename_all = "snake_case")]
pub(crate) enum ReadEvent {
    /// A post has appeared. Its payload is in Base64.
    Posted { id: String, payload: String, appeared_at: u64, expires_at: u64, cursor: String },
    /// Its author has withdrawn a post.
    Withdrawn { id: String, cursor: String },
    /// The reader has had all posts that the members online had when the node met them.
    CaughtUp { cursor: String },
}

/// Lists the posts that the node has now.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ListPostsRequest {
    pub(crate) topic: String,
}

/// A line of a list of posts. Times are seconds since 1970.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "event", rename_all = "snake_case")]
pub(crate) enum ListPostsEvent {
    /// A post, as a reader gets it.
    Posted { id: String, payload: String, appeared_at: u64, expires_at: u64, cursor: String },
    /// These were all. A list without this line is incomplete.
    End,
}

/// Posts to a topic.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct PostRequest {
    pub(crate) topic: String,
    /// Up to 8 KiB, in Base64.
    pub(crate) payload: String,
    /// Let it appear with the next batch.
    #[serde(default)]
    pub(crate) later: bool,
    /// Continue among fewer than four people, while only those are online whom the node knows now. A token cannot ask for that.
    #[serde(default)]
    pub(crate) allow_weak: bool,
}

/// Says that the circle has a post. Times are seconds since 1970.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct PostReceipt {
    pub(crate) id: String,
    /// Withdraws the post. It proves who wrote it, so keep it secret.
    pub(crate) withdrawal_token: String,
    pub(crate) appears_at: u64,
    pub(crate) expires_at: u64,
    /// False only if this node is the only holder online, and has posted for later.
    pub(crate) has_second_copy: bool,
}

/// Withdraws a post.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct WithdrawRequest {
    pub(crate) topic: String,
    pub(crate) withdrawal_token: String,
    /// Withdraw it with the next batch.
    #[serde(default)]
    pub(crate) later: bool,
    /// Continue among fewer than four people, while only those are online whom the node knows now. A token cannot ask for that.
    #[serde(default)]
    pub(crate) allow_weak: bool,
}

/// Says that the circle has a withdrawal.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct WithdrawalReceipt {
    /// When the post disappears, in seconds since 1970.
    pub(crate) disappears_at: u64,
}
