//! Repeats the report of a break after a connection has closed, because the report may have been lost with it.
//!
//! When a node hangs, its neighbours close their connections, and it loses the messages that it has not read yet. If one of them reported
//! a broken publishing path, nobody can reach its publications until it next renews them.

use std::collections::VecDeque;

use derive_where::derive_where;

use super::relay_table::PathKey;
use super::{PathCtx, Paths, send_broken_to_owner};
use crate::context::Peer;

/// Most breaks to remember. The oldest goes first, because a peer that has hung returns within seconds.
const MAX_REPEATED: usize = 256;
/// How often a report is repeated. The first repetition may be lost too, or leave before there is a new connection.
const REPETITIONS: u8 = 2;

/// The paths that have ended here, the latest last. Each has the number of reports still to send.
#[derive_where(Default)]
pub(super) struct RepeatedBreaks<P>(VecDeque<(PathKey<P>, u8)>);

impl<P: Peer> RepeatedBreaks<P> {
    pub(super) fn remember(&mut self, key: PathKey<P>) {
        if self.0.len() == MAX_REPEATED {
            self.0.pop_front();
        }
        self.0.push_back((key, REPETITIONS));
    }
}

impl<P: Peer> Paths<P> {
    /// Tells the previous hop that a path has ended here.
    pub(super) fn report_break(&mut self, ctx: &mut PathCtx<'_, P>, key: PathKey<P>) {
        send_broken_to_owner(ctx, key.previous, key.id);
        self.repeated_breaks.remember(key);
    }

    /// Tells a peer once more which of its paths have ended here. It ignores those that it has forgotten.
    pub(crate) fn repeat_breaks(&mut self, ctx: &mut PathCtx<'_, P>, peer: P) {
        self.repeated_breaks.0.retain_mut(|(key, repetitions)| {
            if key.previous == peer {
                send_broken_to_owner(ctx, peer, key.id);
                *repetitions -= 1;
            }
            *repetitions > 0
        });
    }
}
