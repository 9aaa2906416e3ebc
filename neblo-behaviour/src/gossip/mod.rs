//! Publishes in your own gossipsub, without showing who wrote a message.
//!
//! Put a [`Behaviour`] in the place of your `gossipsub::Behaviour`, and use it like that one. Its [`Author`] sends a message over two relays to a
//! random member, the *exit*. There, the message arrives like one from a neighbour: the program validates it, and gossipsub forwards it. All
//! subscribers then get it, also those without NEBLO.
//!
//! ```no_run
//! # use libp2p::gossipsub::{self, IdentTopic, MessageAuthenticity};
//! # async fn example(neblo: neblo_behaviour::Handle, key: libp2p::identity::Keypair) -> Result<(), Box<dyn std::error::Error>> {
//! use neblo_behaviour::gossip;
//!
//! let mut gossipsub = gossip::Behaviour::new(&neblo, MessageAuthenticity::Signed(key), gossipsub::Config::default())?;
//! gossipsub.subscribe(&IdentTopic::new("news"))?;
//! let author = gossipsub.author();
//! // Put `gossipsub` into your swarm, and poll that.
//! author.publish(IdentTopic::new("news"), "hello").await?;
//! # Ok(())
//! # }
//! ```
//!
//! The page of the example `gossip` in the repository says what observers still learn.

pub(crate) mod author;
mod behaviour;
mod exit;
mod row;
mod settings;
mod wire;

pub use self::author::{Author, Published};
pub use self::behaviour::Behaviour;
pub use self::settings::Options;
