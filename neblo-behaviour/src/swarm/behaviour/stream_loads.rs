//! Tells the node how much the streams with each neighbour carry. It need not probe a quiet link as often as a busy one.

use libp2p_identity::PeerId;
use neblo_protocol::context::Time;
use neblo_protocol::interface::StreamLoad;
use neblo_protocol::node::Input;

use super::Behaviour;
use crate::swarm::stream::StreamActivity;

impl Behaviour {
    fn list_stream_activity(&self, peer: PeerId) -> impl Iterator<Item = &StreamActivity> {
        let connections = self.peers.get(&peer).into_iter().flat_map(|state| state.list_ready());
        connections.filter_map(|(_, connection)| Some(&*connection.mailbox.as_ref()?.activity))
    }

    /// Returns when a peer last showed on a stream that it is alive.
    pub(super) fn last_stream_activity(&self, peer: PeerId) -> Option<Time> {
        self.list_stream_activity(peer).filter_map(|activity| activity.last_heard()).max()
    }

    /// Reports a peer's load if that has changed. The node takes it for heavy until it hears otherwise.
    pub(super) fn report_stream_load(&mut self, peer: PeerId, now: Time) {
        let load =
            self.list_stream_activity(peer).filter_map(|it| it.find_load(now)).max().unwrap_or(StreamLoad::Heavy);
        // A probe that is under way keeps its short time-out.
        let is_probing = self.node.links().probed_after(now, peer).is_none();
        let reported = self.stream_loads.get(&peer).copied().unwrap_or(StreamLoad::Heavy);
        if load == reported || load == StreamLoad::Quiet && is_probing {
            return;
        }
        match load {
            StreamLoad::Heavy => self.stream_loads.remove(&peer),
            _ => self.stream_loads.insert(peer, load),
        };
        self.inputs.push_back(Input::StreamLoad { peer, load });
    }

    /// Looks at all peers without a heavy load, because one has got more. This also forgets those that have gone.
    pub(super) fn report_stream_loads(&mut self) {
        let (peers, now): (Vec<_>, _) = (self.stream_loads.keys().copied().collect(), self.timers.now());
        peers.into_iter().for_each(|peer| self.report_stream_load(peer, now));
    }

    /// Lets a quiet link count as busy, because a new stream waits for it.
    pub(super) fn expect_stream_traffic(&mut self, peer: PeerId) {
        if self.stream_loads.contains_key(&peer) {
            let now = self.timers.now();
            self.list_stream_activity(peer).for_each(|activity| _ = activity.record_traffic(now, 0));
            self.report_stream_load(peer, now);
        }
    }
}
