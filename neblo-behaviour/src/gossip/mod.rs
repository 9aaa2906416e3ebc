//! Publishes in your own gossipsub, without showing who wrote a message.
//!
//! An [`Author`] sends her message over anonymous paths to another member, an *exit*. The exit's program validates the message, and
//! publishes it. All subscribers then get it as any other, also those without NEBLO. This module never touches gossipsub itself.
//!
//! ```no_run
//! # use futures::StreamExt;
//! # use libp2p::gossipsub::{self, IdentTopic};
//! # use libp2p::swarm::SwarmEvent;
//! # fn is_valid(_: &[u8]) -> bool { true }
//! # async fn example(neblo: neblo_behaviour::Handle, mut swarm: libp2p::Swarm<gossipsub::Behaviour>) -> Result<(), neblo_behaviour::Failure> {
//! use neblo_behaviour::gossip;
//!
//! let (author, mut exit) = gossip::join(&neblo, "news", gossip::Options::default())?;
//! let writer = author.clone();
//! tokio::spawn(async move { writer.publish("hello").await });
//! loop {
//!     tokio::select! {
//!         Some(data) = exit.next() => {
//!             if is_valid(&data) && swarm.behaviour_mut().publish(IdentTopic::new("news"), data.clone()).is_ok() {
//!                 author.record_seen(&data);
//!             }
//!         }
//!         event = swarm.select_next_some() => {
//!             if let SwarmEvent::Behaviour(gossipsub::Event::Message { message, .. }) = event {
//!                 author.record_seen(&message.data);
//!             }
//!         }
//!     }
//! }
//! # }
//! ```
//!
//! The page of the example `gossip` in the repository says which settings of gossipsub fit, and what observers still learn.

mod author;
mod exit;

use neblo_protocol::interface::{Announcement, Failure};

use crate::swarm::Handle;
use crate::swarm::handle::{NO_EXPIRY, check_name};

pub use self::author::{Author, Published};
pub use self::exit::Exit;

/// The exit's answer to a message. Without it, the author tries another exit at once.
const ACCEPTED: u8 = 1;

/// The limits of an exit. All members should use the same.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Options {
    /// Most bytes of a message. Default: 64 KiB, as in gossipsub.
    pub max_message_len: usize,
    /// Messages that this exit takes in a second, from all authors together. Default: 1.
    pub messages_per_second: u32,
    /// Messages that it takes at once after a quiet time. Default: 8.
    pub burst: u32,
}

impl Default for Options {
    fn default() -> Self {
        Self { max_message_len: 64 << 10, messages_per_second: 1, burst: 8 }
    }
}

/// Takes part in anonymous publishing for a topic. You may call it before the node joins a network.
///
/// Drop the [`Exit`] if this node should not publish for others.
///
/// # Errors
///
/// [`Invalid`](Failure::Invalid): the topic's name is too long, or this node is an exit for it already.
pub fn join(neblo: &Handle, topic: &str, options: Options) -> Result<(Author, Exit), Failure> {
    let payload = check_name(&format!("gossip/{topic}"))?.as_bytes().to_vec();
    // The key stays after a restart, so that an author also knows her own earlier rows.
    let secret = neblo.derive_service_secret(&neblo.service_seed, &payload);
    let announcement = Announcement { secret, payload, expiry_day: NO_EXPIRY };
    let author = Author::new(neblo, &announcement, options);
    Ok((author, Exit::new(neblo, announcement, options)?))
}
