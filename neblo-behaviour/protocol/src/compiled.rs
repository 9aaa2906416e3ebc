//! Compiles the node for libp2p's peer ids, in debug builds.
//!
//! The compiler translates generic code in the first crate that uses it. Otherwise, this would be the binding, and then its tests again.
//! Here it happens once, and with optimisation. Release builds share no generic code between crates.

use bytes::Bytes;
use libp2p_identity::PeerId;
use rand::Rng;

use crate::node::{Frame, Input, Node, Output};
use crate::{config::Config, context::Time, seal::Keys};

/// Nobody calls these functions. The attribute keeps them, with all code that they reach.
#[used]
static COMPILED: (Create, Handle, Convert) =
    (Node::new, Node::process, |bytes| Frame::<PeerId>::from_shared(bytes).map(|frame| frame.to_pieces()).is_ok());

type Create = fn(PeerId, Config, Box<dyn Keys<PeerId>>, &mut dyn Rng) -> Node<PeerId>;
type Handle = fn(&mut Node<PeerId>, Time, u64, &mut dyn Rng, Input<PeerId>, &mut Vec<Output<PeerId>>);
type Convert = fn(&Bytes) -> bool;
