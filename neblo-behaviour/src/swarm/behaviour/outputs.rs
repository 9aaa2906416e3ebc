//! Carries out the node's outputs.

use libp2p_identity::PeerId;
use neblo_protocol::node::Output;

use super::Behaviour;

impl Behaviour {
    pub(in crate::swarm) fn execute(&mut self, output: Output<PeerId>) {
        match output {
            Output::Send { to, lane, frame } => self.send(&to, lane, &frame),
            Output::Arm { after, timer } => self.timers.arm(after, timer),
            Output::Hold(contact) => self.hold(&contact),
            Output::Release(peer) => self.release(peer),
            Output::Disconnect(peer) => self.give_up(peer),
            Output::MulticastMember(on) => {
                if let Some(multicast) = &mut self.multicast {
                    multicast.set_member(on);
                }
            }
            Output::MulticastLink { peer, on } => {
                if let Some(multicast) = &mut self.multicast {
                    multicast.set_link(peer, on);
                }
            }
            Output::MulticastPublish(bytes) => {
                if let Some(multicast) = &mut self.multicast {
                    multicast.publish(bytes, &self.shared);
                }
            }
            Output::MulticastVerdict { message, from, verdict } => {
                if let Some(multicast) = &mut self.multicast {
                    multicast.report_verdict(message, from, verdict);
                }
            }
            Output::StreamGranted { stream, next, header } => self.relay_stream(stream, &next, header),
            Output::StreamAccepted { stream, publication, secret } => {
                self.accept_stream(stream, publication, secret);
            }
            Output::StreamRefused { stream, reason } => self.refuse_stream(stream, reason),
            Output::StreamOpen { token, stream, next, header } => self.open_stream(token, stream, &next, header),
            Output::StreamDeliver { stream, next, header, publication, secret } => {
                self.deliver_stream(stream, &next, header, publication, secret);
            }
            Output::StreamReceived { stream, token } => self.receive_stream(stream, token),
            Output::Event(event) => self.report(event),
            Output::Done { token, answer } => self.answer_command(token, answer),
        }
    }
}
