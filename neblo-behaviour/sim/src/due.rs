//! Handles due events: passes inputs to nodes and carries out their outputs.

use super::Simulation;
use super::queue::Due;
use neblo_protocol::node::{Input, Output, Timer};

impl Simulation {
    pub(super) fn handle(&mut self, due: Due) {
        self.trace.add(self.now.0);
        match due {
            Due::Input(peer, input) => {
                // The peers may have reconnected before this host hears that the last connection closed. It then knows already.
                let is_known = match *input {
                    Input::Disconnected(other) => !self.connections.unreported_ends.remove(&(peer, other)),
                    _ => false,
                };
                if !is_known {
                    self.input(peer, *input);
                }
            }
            Due::Expired { host, life, timer } => {
                if self.hosts[host as usize].life == life {
                    self.input(host, Input::Expired(timer));
                }
            }
            Due::StaleTimeout { peer, of } => self.on_stale_timeout(peer, of),
            Due::Frame { from, to, frame } => self.on_frame(from, to, frame),
            Due::Dialled { from, to, frame } => self.on_dialled(from, to, frame),
            Due::Multicast(message) => self.on_multicast_due(message),
            Due::Stream(step) => self.on_stream_step(step),
        }
    }

    /// Passes an input to a node, then the commands that its application gives in response.
    pub(super) fn input(&mut self, peer: u32, input: Input<u32>) {
        self.handle_input(peer, input);
        while let Some((peer, input)) = self.immediate_inputs.pop_front() {
            self.handle_input(peer, input);
        }
    }

    fn handle_input(&mut self, peer: u32, input: Input<u32>) {
        let unix = self.unix();
        let Some(host) = self.hosts.get_mut(peer as usize).filter(|host| host.alive) else { return };
        if host.frozen {
            // A stopped process finds its timers and received data when it continues.
            host.missed.push(input);
            return;
        }
        self.trace.add(u64::from(peer));
        self.touched.push(peer);
        let mut out = self.spare_outputs.pop().unwrap_or_default();
        host.node.process(self.now, unix.saturating_add_signed(host.clock_offset), &mut host.rng, input, &mut out);
        for output in out.drain(..) {
            self.carry_out(peer, output);
        }
        self.spare_outputs.push(out);
    }

    fn carry_out(&mut self, peer: u32, output: Output<u32>) {
        match output {
            Output::Send { to, frame, .. } => self.send(peer, &to, frame),
            Output::Arm { after, timer: Timer::Link(timer) }
                if self.models_links && self.suspend_timer(peer, after, timer) => {}
            Output::Arm { after, timer } => {
                let life = self.hosts[peer as usize].life;
                self.queue.push(self.now + after, Due::Expired { host: peer, life, timer });
            }
            Output::Hold(contact) => self.dial(peer, &contact, None),
            Output::Release(other) => self.forget_link(peer, other),
            Output::Disconnect(other) => {
                self.forget_link(peer, other);
                if self.connections.remove(peer, other) {
                    self.unlink_multicast(other, peer);
                    self.disconnect(peer, other);
                }
                self.hosts[peer as usize].stale.remove(&other);
                self.unlink_multicast(peer, other);
                self.break_streams(|stream| stream.has_link(peer, other));
            }
            Output::MulticastMember(member) => self.hosts[peer as usize].multicast.member = member,
            Output::MulticastLink { peer: other, on } => self.link_multicast(peer, other, on),
            Output::MulticastPublish(bytes) => self.publish(peer, bytes),
            Output::MulticastVerdict { message, from, verdict } => self.on_verdict(peer, message, from, verdict),
            Output::StreamGranted { .. }
            | Output::StreamAccepted { .. }
            | Output::StreamRefused { .. }
            | Output::StreamDeliver { .. }
            | Output::StreamReceived { .. }
            | Output::StreamOpen { .. } => self.stream_output(peer, output),
            Output::Event(event) => self.on_event(peer, event),
            Output::Done { token, answer } => self.answers.entry((peer, token)).or_default().push(answer),
        }
    }
}
