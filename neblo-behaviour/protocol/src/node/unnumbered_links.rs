//! Repeats what a peer of a release before 0.2.6 may have missed.
//!
//! Such a peer does not number its links. It may give this node up unnoticed, and may not notice when this node gives it up. A closed
//! connection may lose frames without a trace. So this node acts as if that had happened whenever a connection to it opens or closes.

use std::collections::{BTreeSet, VecDeque};

use derive_where::derive_where;

use super::{Frame, Node, Output, Step, part};
use crate::context::{Contact, Peer};
use crate::interface::Purpose;
use crate::path::{Broken, PathMessage};

/// Most breaks to remember, and most former followers. The oldest goes first, because a peer that has hung returns within seconds.
const MAX_REMEMBERED: usize = 256;
/// How often a break is reported again. The first repetition may be lost too, or leave before there is a new connection.
const REPETITIONS: u8 = 2;

/// A path that has ended here. Its previous hop may not know that.
#[derive(Debug)]
struct Break<P> {
    previous: P,
    id: u64,
    repetitions_left: u8,
}

/// The state for peers without numbers that outlives their links.
#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct UnnumberedLinks<P> {
    /// The peers whose present link has numbers. They need nothing of this.
    numbered: BTreeSet<P>,
    breaks: VecDeque<Break<P>>,
    /// Peers that followed this node's catalogue when their link ended. They may not ask again.
    former_followers: VecDeque<P>,
}

fn push_bounded<T>(queue: &mut VecDeque<T>, item: T) {
    if queue.len() >= MAX_REMEMBERED {
        queue.pop_front();
    }
    queue.push_back(item);
}

impl<P: Peer> UnnumberedLinks<P> {
    pub(super) fn is_numbered(&self, peer: P) -> bool {
        self.numbered.contains(&peer)
    }

    pub(super) fn set_numbered(&mut self, peer: P, is_numbered: bool) {
        if is_numbered {
            self.numbered.insert(peer);
        } else {
            self.numbered.remove(&peer);
        }
    }

    /// Remembers the breaks that these outputs report towards the owners of paths.
    pub(super) fn remember_reported_breaks(&mut self, outputs: &[Output<P>]) {
        for output in outputs {
            if let Output::Send { to, frame, .. } = output
                && let Frame::Path(PathMessage::Broken(Broken { id, up: false })) = **frame
            {
                self.remember_break(to.peer, id);
            }
        }
    }

    fn remember_break(&mut self, previous: P, id: u64) {
        let is_same = |known: &Break<P>| known.previous == previous && known.id == id;
        if !self.numbered.contains(&previous) && !self.breaks.iter().any(is_same) {
            push_bounded(&mut self.breaks, Break { previous, id, repetitions_left: REPETITIONS });
        }
    }

    /// Returns the ids of the paths whose break a peer should hear of once more.
    fn take_repetitions(&mut self, peer: P) -> Vec<u64> {
        let mut ids = Vec::new();
        for known in self.breaks.iter_mut().filter(|known| known.previous == peer && known.repetitions_left > 0) {
            known.repetitions_left -= 1;
            ids.push(known.id);
        }
        ids
    }
}

impl<P: Peer> Node<P> {
    /// Remembers what the end of a link is about to remove, if its peer may not notice that end.
    pub(super) fn remember_for_unnumbered(&mut self, peer: P) {
        let unnumbered = &mut self.unnumbered_links;
        if unnumbered.numbered.contains(&peer) {
            return;
        }
        let relayed = self.paths.relayed_links().map(|(previous, _)| previous);
        for (_, id) in relayed.chain(self.paths.all_ends()).filter(|(previous, _)| *previous == peer) {
            unnumbered.remember_break(peer, id);
        }
        if self.catalogue.has_follower(peer) && !unnumbered.former_followers.contains(&peer) {
            push_bounded(&mut unnumbered.former_followers, peer);
        }
    }

    /// Handles a new connection to a peer without numbers. It may be the first of a link, or replace one that the peer has abandoned.
    pub(super) fn on_unnumbered_connection(&mut self, step: &mut Step<'_, P>, peer: P) {
        self.repeat_breaks(step, peer);
        let former_followers = &mut self.unnumbered_links.former_followers;
        if let Some(at) = former_followers.iter().position(|former| *former == peer) {
            former_followers.remove(at);
            part!(self, step, |ctx| self.catalogue.add_follower(ctx, peer, None));
        }
        self.begin_link(step, peer);
    }

    /// Repeats what a closed connection may have lost, unless the link counts its frames.
    pub(super) fn repeat_for_unnumbered(&mut self, step: &mut Step<'_, P>, peer: P) {
        if self.unnumbered_links.numbered.contains(&peer) {
            return;
        }
        for purpose in [Purpose::Searching, Purpose::Downloading] {
            if self.paths.leads_over(purpose, peer) {
                part!(self, step, over_paths | ctx | self.client.on_path_mended(ctx, purpose));
            }
        }
        self.repeat_breaks(step, peer);
        self.resume_catalogue(step, peer);
        self.resume_topics(step, peer);
    }

    /// Tells a peer once more which of its paths have ended here. It ignores those that it has forgotten.
    fn repeat_breaks(&mut self, step: &mut Step<'_, P>, peer: P) {
        for id in self.unnumbered_links.take_repetitions(peer) {
            let frame = Frame::Path(PathMessage::Broken(Broken { id, up: false }));
            step.out.push(Output::Send { to: Contact::bare(peer), lane: frame.lane(), frame: Box::new(frame) });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(to: u32, id: u64, up: bool) -> Output<u32> {
        let frame = Frame::Path(PathMessage::Broken(Broken { id, up }));
        Output::Send { to: Contact::bare(to), lane: frame.lane(), frame: Box::new(frame) }
    }

    #[test]
    fn only_a_peer_without_numbers_hears_of_a_break_twice_more() {
        let (old, new) = (3, 4);
        let mut links = UnnumberedLinks::default();
        links.set_numbered(new, true);
        links.remember_reported_breaks(&[report(old, 9, false), report(old, 8, true), report(new, 7, false)]);
        assert!(links.take_repetitions(new).is_empty());
        for _ in 0..REPETITIONS {
            assert_eq!(links.take_repetitions(old), [9]);
            links.remember_reported_breaks(&[report(old, 9, false)]);
        }
        assert!(links.take_repetitions(old).is_empty());
    }
}
