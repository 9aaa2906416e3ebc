//! Keeps the frames of unknown peers away from the parts, until these peers have shown a pass (design D28).

use std::collections::VecDeque;

use derive_where::derive_where;

use super::link_lifetime::LinkEnd;
use super::{Frame, Node, Output, Step, part};
use crate::circle::ClosingMessage;
use crate::context::Peer;
use crate::ring::RingMessage;
use crate::subgroup::SubgroupMessage;

/// Most frames that wait for one peer's pass. Further ones are dropped. It arrives within a round trip.
const MAX_HELD_PER_PEER: usize = 16;
/// Most frames, and bytes, that wait in all. The oldest make way.
const MAX_HELD: usize = 1_024;
const MAX_HELD_BYTES: usize = 1 << 20;

/// Frames that wait for the pass of their sender, each with its length.
#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct HeldFrames<P>(VecDeque<(P, usize, Frame<P>)>);

impl<P: Peer> HeldFrames<P> {
    fn push(&mut self, from: P, frame: Frame<P>) {
        if self.0.iter().filter(|(peer, ..)| *peer == from).count() < MAX_HELD_PER_PEER {
            self.0.push_back((from, frame.encoded_len(), frame));
        }
        let mut bytes: usize = self.0.iter().map(|(_, len, _)| len).sum();
        while self.0.len() > MAX_HELD || bytes > MAX_HELD_BYTES {
            bytes -= self.0.pop_front().map_or(bytes, |(_, len, _)| len);
        }
    }

    pub(super) fn take(&mut self, from: P) -> Vec<Frame<P>> {
        let (taken, others): (VecDeque<_>, _) = self.0.drain(..).partition(|(peer, ..)| *peer == from);
        self.0 = others;
        taken.into_iter().map(|(.., frame)| frame).collect()
    }
}

fn is_about_passes<P>(frame: &Frame<P>) -> bool {
    matches!(frame, Frame::Subgroup(SubgroupMessage::AskPasses(_) | SubgroupMessage::Passes(_)))
}

fn is_about_admission<P>(frame: &Frame<P>) -> bool {
    let is_about_removals =
        matches!(frame, Frame::Subgroup(SubgroupMessage::CompareRemovals(_) | SubgroupMessage::Removals(_)));
    is_about_passes(frame) || is_about_removals || matches!(frame, Frame::Closing(_))
}

impl<P: Peer> Node<P> {
    /// Returns whether a peer may take part. In a circle, it must have shown a pass.
    pub fn admits(&self, peer: P) -> bool {
        self.subgroups.admits(peer)
    }

    /// Returns whether this node is in a circle, and knows a valid pass of the peer.
    #[doc(hidden)]
    pub fn has_pass(&self, peer: P) -> bool {
        self.config.circle.is_some() && self.admits(peer)
    }

    /// Returns the frame if the parts may have it now. Otherwise, it waits for its sender's pass.
    pub(super) fn admit(&mut self, step: &mut Step<'_, P>, from: P, frame: Frame<P>) -> Option<Frame<P>> {
        if self.config.circle.is_none() {
            return Some(frame);
        }
        if self.admits(from) {
            part!(self, step, |ctx| self.subgroups.on_member_heard(ctx, from));
        } else if !is_about_passes(&frame) && !self.may_prove_place(from, &frame) {
            self.held_frames.push(from, frame);
            part!(self, step, |ctx| self.subgroups.ask_for_pass(ctx, from));
            return None;
        }
        // A member that has missed the closing would let a latecomer in, and the circle would disagree. So it stays out by itself.
        (!self.subgroups.is_latecomer() || is_about_admission(&frame)).then_some(frame)
    }

    /// Returns whether a peer that this node takes for a latecomer sends closings. One of them may name it.
    fn may_prove_place(&self, from: P, frame: &Frame<P>) -> bool {
        matches!(frame, Frame::Closing(ClosingMessage::Closings(_))) && self.subgroups.refuses_as_latecomer(from)
    }

    /// Returns whether a message describes another small ring that a latecomer runs. This node must not leave its own ring for that one.
    pub(super) fn leads_to_latecomer(&self, from: P, message: &RingMessage<P>) -> bool {
        let RingMessage::Neighbours(answer) = message else { return false };
        let founder = answer.successors.iter().find(|member| Some(member.address) == answer.founder);
        founder.is_some_and(|founder| self.subgroups.refuses_as_latecomer(founder.contact.peer))
            && self.ring.successors().iter().all(|member| member.contact.peer != from)
    }

    /// Handles the frames that have waited for a peer's pass.
    pub(super) fn on_admitted(&mut self, step: &mut Step<'_, P>, peer: P) {
        for frame in self.held_frames.take(peer) {
            self.on_frame(step, peer, frame);
        }
    }

    /// Ends everything with a peer that has no pass, or has been removed.
    pub(super) fn expel(&mut self, step: &mut Step<'_, P>, peer: P) {
        self.known_peers.remove(peer);
        self.count("peers without a pass");
        step.out.push(Output::Disconnect(peer));
        // A stranger must not cause the work that follows a death.
        if self.find_connection(peer).is_ok() || self.fellow_members.binary_search(&peer).is_ok() {
            self.end_link(step, peer, LinkEnd::Dead);
        } else {
            self.forget_stranger(peer);
        }
    }
}
