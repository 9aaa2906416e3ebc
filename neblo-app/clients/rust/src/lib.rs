#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

mod connection;
mod discovery;
mod error;
mod http;
mod listener;
mod node;
mod pending;
mod stream;
mod subscription;
mod topic;
mod watches;

pub use self::connection::{Connection, ConnectionStats};
pub use self::error::{Error, Reason};
pub use self::listener::{ListenOptions, Listener, Pause};
pub use self::node::Node;
pub use self::stream::Stream;
pub use self::topic::{Post, Posts, Receipt, Topic, TopicEvent};
pub use self::watches::{ListenerEvent, Listeners, State, StateKind, States};
