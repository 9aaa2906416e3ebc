//! Opens a stream to the owner of a key.

use std::pin::pin;
use std::time::Duration;

use neblo_protocol::interface::{Failure, Hit, Refusal};
use parking_lot::Mutex;

use super::publications::CONNECT_TIMEOUT;
use super::{Handle, RETRY_AFTER};
use crate::swarm::stream::AnonymousStream;

/// Time limit for the leaders' answers.
const WINDOW: Duration = Duration::from_secs(3);
/// Hits requested from each leader. It is as many as leaders send.
const LIMIT: u16 = 256;
/// Attempts that are refused as full before a call fails. A relay also says so for a moment, when many streams open at once.
const MAX_FULL_REFUSALS: u32 = 6;
/// Time after which a listed service counts as off, because no attempt has reached it. Its row outlasts its node (design D31).
///
/// It allows for a new leader, and then for new paths at both ends.
const OFFLINE_AFTER: Duration = Duration::from_secs(25);

impl Handle {
    /// Opens an encrypted stream to the row with this key, and sends early data. It waits until this node is ready, and retries when a
    /// path breaks.
    ///
    /// `query` finds the row if its leader has no proof of the key. Leaders get that only if the handle allows it.
    ///
    /// Also returns whether the publisher has accepted the data, and the hit that led to it.
    pub(crate) async fn open_by_key(
        &self,
        query: Vec<u8>,
        key: [u8; 32],
        early: &[u8],
    ) -> Result<(AnonymousStream, bool, Hit), Failure> {
        let (clock, last) = (self.clock(), Mutex::new(None));
        let began = clock.now();
        self.ready().await?;
        let mut opening = pin!(self.keep_opening(query, key, early, &last));
        // A service that was the leader has also kept this node waiting.
        let patience = OFFLINE_AFTER.saturating_sub(clock.elapsed(began)).max(CONNECT_TIMEOUT);
        loop {
            let left = self.deadline.saturating_sub(clock.elapsed(began));
            if let Ok(opened) = clock.timeout(left.min(patience), &mut opening).await {
                return opened;
            }
            let failure = explain_attempts(self.explain_timeout(self.allows_weak()).await, last.lock().clone());
            if failure == Failure::NotFound || left <= patience {
                return Err(failure);
            }
        }
    }

    async fn keep_opening(
        &self,
        query: Vec<u8>,
        key: [u8; 32],
        early: &[u8],
        last: &Mutex<Option<Failure>>,
    ) -> Result<(AnonymousStream, bool, Hit), Failure> {
        // Anybody may announce thousands of rows with the same key. In a search by key, leaders list only the key's owner.
        let mut finder = self.find(query, LIMIT, move |hit| hit.key == key).with_key(key);
        let mut full_refusals = 0;
        loop {
            if !finder.has_next() {
                match finder.look_up(WINDOW).await {
                    Ok(()) if finder.is_unknown() => {
                        tracing::debug!(target: "neblo", "all leaders have answered, and none lists the service");
                        return Err(Failure::NotFound);
                    }
                    // Forged hits fail. Only then is it worth waiting for the other leaders.
                    Ok(()) if last.lock().is_some() => finder.collect().await,
                    Ok(()) => {}
                    Err(failure @ (Failure::Closed | Failure::PartialCatalogue)) => return Err(failure),
                    // A path may still be in setup.
                    Err(failure) => *last.lock() = Some(failure),
                }
            }
            match finder.connect(early).await {
                Some((hit, Ok((stream, is_accepted)))) => return Ok((stream, is_accepted, hit)),
                Some((_, Err(failure @ (Failure::Closed | Failure::Invalid(_))))) => return Err(failure),
                Some((_, Err(failure @ Failure::StreamRefused(Refusal::Full)))) => {
                    full_refusals += 1;
                    if full_refusals >= MAX_FULL_REFUSALS && !finder.has_next() {
                        return Err(failure);
                    }
                    *last.lock() = Some(failure);
                }
                Some((_, Err(failure))) => *last.lock() = Some(failure),
                None => {}
            }
            tracing::debug!(target: "neblo", failure = ?*last.lock(), "no stream to a service yet");
            let is_too_weak = matches!(*last.lock(), Some(Failure::TooWeak { .. }));
            if is_too_weak
                && let Some(shortage @ Failure::TooFewRelays { .. }) = self.read_missing(self.allows_weak()).await?
            {
                if !shortage.is_retryable() {
                    return Err(shortage);
                }
                *last.lock() = Some(shortage);
            }
            if !finder.has_next() || matches!(*last.lock(), Some(Failure::NoPath | Failure::NoRoute)) {
                self.clock().sleep(RETRY_AFTER).await;
            }
        }
    }
}

/// Says why no attempt has succeeded. `own` is what this node lacks, or `TimedOut` if it is ready. `last` is the failure of the last attempt.
fn explain_attempts(own: Failure, last: Option<Failure>) -> Failure {
    use Refusal::{Unknown, Unreachable, Withdrawn};
    match last {
        None => own,
        Some(Failure::TimedOut | Failure::Gone | Failure::StreamRefused(Unknown | Unreachable | Withdrawn)) => {
            match own {
                Failure::TimedOut => Failure::NotFound,
                own => own,
            }
        }
        Some(failure) => failure,
    }
}
