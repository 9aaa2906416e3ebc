//! Lets this node time its line, and tells the others and the application what it has found.

use super::{Node, Step, part};
use crate::context::{Peer, below};
use crate::interface::Event;
use crate::line::{Line, LineEvent, LineTimer};

impl<P: Peer> Node<P> {
    /// Returns the line.
    #[doc(hidden)]
    pub fn line(&self) -> &Line<P> {
        &self.line
    }

    /// Measures the line if that is due. It needs a fellow member at a public address: one at home would not use the line.
    pub(super) fn measure_line(&mut self, step: &mut Step<'_, P>) {
        if !self.line.is_due(step.now) || self.config.path_policy.is_paper() {
            return;
        }
        let members = self.distant_peers.iter().filter(|peer| self.fellow_members.binary_search(peer).is_ok());
        let members: Vec<P> = members.copied().collect();
        if let Some(peer) = members.get(below(step.rng, members.len())) {
            part!(self, step, keyless | ctx | self.line.measure(ctx, *peer));
        }
    }

    /// Checks whether the line is busy, as long as this node relays streams.
    pub(super) fn watch_line(&mut self, step: &mut Step<'_, P>) {
        let neighbours = self.paths.list_relayed_neighbours();
        part!(self, step, keyless | ctx | self.line.watch(ctx, neighbours));
    }

    pub(super) fn on_line_timer(&mut self, step: &mut Step<'_, P>, timer: LineTimer) {
        match timer {
            LineTimer::Measure => self.measure_line(step),
            LineTimer::Watch => self.watch_line(step),
        }
    }

    pub(super) fn on_line_event(&mut self, step: &mut Step<'_, P>, event: LineEvent) {
        match event {
            LineEvent::Speed(speed) => part!(self, step, |ctx| self.subgroups.state_bandwidth(ctx, speed)),
            LineEvent::RelayRate(rate) => Self::emit(step, Event::RelayRate(rate)),
        }
    }
}
