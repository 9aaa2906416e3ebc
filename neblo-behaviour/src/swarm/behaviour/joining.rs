//! Lets `subscribe` go on while a known peer answers, for ten minutes at most.
//!
//! The node gives up after a *round* of attempts with each known peer. On a busy computer, all of them can time out.

use libp2p_identity::PeerId;
use neblo_protocol::context::{Contact, Time};
use neblo_protocol::interface::{Command, Token};
use neblo_protocol::node::Input;

use super::Behaviour;
use crate::swarm::handle::JOINED_WITHIN;

/// A call of `subscribe` that waits.
#[derive(Debug)]
pub(super) struct Joining {
    token: Token,
    known: Vec<Contact<PeerId>>,
    began: Time,
    /// Whether a link to a known peer has begun in this round.
    has_answer: bool,
}

impl Joining {
    fn is_known(&self, peer: PeerId) -> bool {
        self.known.iter().any(|contact| contact.peer == peer)
    }
}

impl Behaviour {
    /// Remembers a call of `subscribe`. A second one fails while the first waits.
    pub(super) fn begin_joining(&mut self, token: Token, known: &[Contact<PeerId>]) {
        if self.joining.as_ref().is_none_or(|earlier| !self.pending.contains_key(&earlier.token)) {
            self.joining = Some(Joining { token, known: known.to_vec(), began: self.timers.now(), has_answer: false });
        }
    }

    pub(super) fn record_answer_to_joining(&mut self, peer: PeerId) {
        if let Some(joining) = &mut self.joining {
            joining.has_answer |= joining.is_known(peer);
        }
    }

    /// Begins another round after a failed one. Returns false if the call should fail.
    pub(super) fn continue_joining(&mut self, token: Token) -> bool {
        // A host calls again by itself, with the addresses that it has learned meanwhile.
        if self.guest.is_host || !self.pending.contains_key(&token) {
            return false;
        }
        let Some(joining) = self.joining.as_mut().filter(|joining| joining.token == token) else { return false };
        let is_linked = self.peers.iter().any(|(peer, state)| state.link.is_established() && joining.is_known(*peer));
        // A node that has stalled may only have missed the answers.
        let has_answer = std::mem::take(&mut joining.has_answer) || is_linked || self.timers.has_stalled();
        if !has_answer || self.timers.now().since(joining.began) >= JOINED_WITHIN {
            return false;
        }
        // It comes before a command to leave that may wait already.
        self.inputs.push_front(Input::Command(Command::Subscribe { token, known: joining.known.clone() }));
        true
    }
}
