//! Requests that an application here has not answered yet.

use std::collections::BTreeMap;
use std::time::Duration;

use super::timer_wheel::TimerWheel;
use super::{MessagingCtx, MessagingTimer, ReturnPath};
use crate::context::{Peer, Time};
use crate::shares::Shares;

/// Most requests in the table.
///
/// When it is full, the neighbour with the most requests loses one to another neighbour. This member refuses further requests of
/// that neighbour as overloaded.
const MAX_PENDING: usize = 1_024;
/// Length of a bucket. The requests in a bucket expire together, once their requesters stop waiting.
const BUCKET_LENGTH: Duration = Duration::from_millis(250);

#[derive(Clone, Debug)]
pub(super) struct PendingAnswers<P> {
    rows: BTreeMap<u64, (ReturnPath<P>, Time)>,
    timer_wheel: TimerWheel,
    shares: Shares<Option<P>>,
}

impl<P: Peer> Default for PendingAnswers<P> {
    fn default() -> Self {
        Self { rows: BTreeMap::new(), timer_wheel: TimerWheel::new(BUCKET_LENGTH), shares: Shares::default() }
    }
}

/// The table is full. The refusal takes this return path.
pub(super) struct Full<P>(pub(super) ReturnPath<P>);

impl<P: Peer> PendingAnswers<P> {
    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Adds the request `ask`. A full table refuses it, or drops another one and returns that one's return path.
    pub(super) fn add(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        ask: u64,
        return_path: ReturnPath<P>,
        until: Time,
    ) -> Result<Option<ReturnPath<P>>, Full<P>> {
        let mut gone = None;
        if self.rows.len() >= MAX_PENDING {
            let Some(holder) = self.shares.gives_way(return_path.peer()) else { return Err(Full(return_path)) };
            // Drop the newest. Older ones will get their answer sooner.
            let newest = self.rows.iter().rev().find(|(_, (other, _))| other.peer() == holder).map(|(ask, _)| *ask);
            gone = newest.and_then(|newest| self.take(newest));
        }
        self.shares.add(return_path.peer());
        if let Some((after, bucket)) = self.timer_wheel.add(ctx.now, until, ask) {
            ctx.out.arm(after, MessagingTimer::ExpireAnswers(bucket));
        }
        self.rows.insert(ask, (return_path, until));
        Ok(gone)
    }

    /// Removes a request and returns the return path of its answer.
    pub(super) fn take(&mut self, ask: u64) -> Option<ReturnPath<P>> {
        let (return_path, until) = self.rows.remove(&ask)?;
        self.timer_wheel.remove(until, ask);
        self.shares.remove(return_path.peer());
        Some(return_path)
    }

    /// Removes requests whose requesters wait no longer.
    pub(super) fn expire(&mut self, bucket: u64) {
        for ask in self.timer_wheel.expire(bucket) {
            self.take(ask);
        }
    }
}
