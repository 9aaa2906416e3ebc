//! The caller's end: it opens a connection, and brings it another anonymous stream whenever one is cut.

use std::fmt;
use std::io;
use std::pin::pin;
use std::time::Duration;

use futures::future::{Either, select, select_ok};
use futures::{AsyncWriteExt, FutureExt, TryFutureExt};
use neblo_protocol::backoff::Backoff;
use neblo_protocol::interface::{Failure, Hit, Refusal};
use rand::RngExt;
use yamux::Mode;

use super::address::Address;
use super::connection::Connection;
use super::greeting::{EARLY, Message, Password, ResumeToken, derive_proof, send_token};
use super::pause::CallerGate;
use super::resumable::StreamSupply;
use super::start::start_resumable;
use crate::swarm::{AnonymousStream, Handle};

/// Time limit for the listener's answer, and for one attempt to resume. It is that of opening a stream.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(20);
/// Greetings without an answer before a dial fails. A path may break at that moment, but a wrong password looks the same.
const MAX_GREETINGS: u32 = 3;
/// Time to reach a listener at its last leader. Then the node also searches for it. A stream usually opens within half a second.
const SEARCH_AFTER: Duration = Duration::from_millis(500);
/// Pauses between attempts to resume. Each attempt may ask all leaders, and the other node may sleep.
const PAUSE: Backoff = Backoff { first: Duration::from_millis(250), longest: Duration::from_secs(8) };

/// Opens one connection, and resumes it.
pub struct Dialer {
    handle: Handle,
    key: [u8; 32],
    /// Finds a publication whose leader has no proof of its key.
    query: Vec<u8>,
    password: Password,
}

impl fmt::Debug for Dialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dialer").finish_non_exhaustive()
    }
}

impl Dialer {
    pub(crate) fn for_address(handle: Handle, address: &Address) -> Self {
        Self::for_exposed_port(handle, address, address.tag())
    }

    /// Dials a port of `neblo expose`. `query` finds its publication.
    pub fn for_exposed_port(handle: Handle, address: &Address, query: Vec<u8>) -> Self {
        Self { handle, key: address.key(), query, password: address.password() }
    }

    /// Opens the connection, within the handle's deadline.
    ///
    /// # Errors
    ///
    /// The same as for [`Handle::dial`].
    pub async fn dial(self) -> Result<Connection, Failure> {
        self.wait_for_turn().await?;
        let handle = self.handle.clone();
        let (clock, began) = (handle.clock(), handle.clock().now());
        let time_left = || handle.deadline.saturating_sub(clock.elapsed(began));
        let gate = CallerGate::start(&handle).await?;
        for _ in 0..MAX_GREETINGS {
            // The search waits for four people by itself, unless the user has agreed to fewer.
            if gate.is_chosen() {
                let waited = clock.timeout(time_left(), gate.wait_to_dial()).await;
                waited.unwrap_or_else(|_| Err(gate.find_dial_failure().unwrap_or(Failure::TimedOut)))?;
            }
            let (mut stream, can_resume, hit) = self.search(&handle.clone().with_deadline(time_left())).await?;
            if !can_resume {
                return Err(Failure::StreamRefused(Refusal::Protocol));
            }
            if gate.is_chosen()
                && let Some(failure) = gate.find_dial_failure()
            {
                return Err(failure);
            }
            let greeting = async {
                self.greet(&mut stream, None).await?;
                Message::read(&mut stream).await
            };
            match clock.timeout(time_left().min(ATTEMPT_TIMEOUT), greeting).await {
                Ok(Ok(Message { token: Some(token), .. })) => {
                    let key = hit.key;
                    let traffic_gate = Some(gate.clone()).filter(CallerGate::pauses_all_traffic);
                    let supply = |supply| self.supply_streams(supply, token, hit, traffic_gate).boxed();
                    return Ok(start_resumable(&handle, key, Mode::Client, stream, supply).with_gate(gate));
                }
                Ok(Ok(Message { is_full: true, .. })) => return Err(Failure::StreamRefused(Refusal::Full)),
                Ok(Ok(_)) => return Err(Failure::NotFound),
                Ok(Err(_)) | Err(_) => {}
            }
        }
        Err(Failure::StreamRefused(Refusal::Unreachable))
    }

    /// Keeps the pace that leaders allow. They would refuse a faster dial as if nobody listened.
    async fn wait_for_turn(&self) -> Result<(), Failure> {
        let shared = &self.handle.shared;
        let has_catalogue = shared.catalogue.lock().is_followed;
        let queue = if has_catalogue { &shared.queues.dials } else { &shared.queues.dials_with_lookup };
        queue.start_in_turn(&self.key, 1, self.handle.deadline).await.map(drop)
    }

    /// Finds the listener, and opens a stream to it. Also returns whether it can resume connections.
    async fn search(&self, handle: &Handle) -> Result<(AnonymousStream, bool, Hit), Failure> {
        handle.open_by_key(self.query.clone(), self.key, EARLY).await
    }

    /// Sends password and token, in one record.
    async fn greet(&self, stream: &mut AnonymousStream, token: Option<&ResumeToken>) -> io::Result<()> {
        stream.write_all(&derive_proof(&self.password)).await?;
        send_token(stream, token).await
    }

    /// Keeps the connection on a stream, and without one while the gate pauses it.
    async fn supply_streams(
        self,
        supply: StreamSupply<AnonymousStream>,
        token: ResumeToken,
        mut hit: Hit,
        gate: Option<CallerGate>,
    ) {
        let Some(gate) = gate else { return self.keep_resuming(supply, &token, &mut hit).await };
        loop {
            // Each clone also sees a cut from before the pause.
            let resuming = self.keep_resuming(supply.clone(), &token, &mut hit);
            let Either::Left((true, _)) = select(pin!(gate.wait_until_paused()), pin!(resuming)).await else { return };
            supply.cut().await;
            if !gate.wait_until_open().await {
                return;
            }
        }
    }

    /// Replaces each stream that is cut. `hit` says where the listener was last.
    async fn keep_resuming(&self, mut supply: StreamSupply<AnonymousStream>, token: &ResumeToken, hit: &mut Hit) {
        let clock = self.handle.clock();
        while supply.wait_for_cut().await {
            let began = clock.now();
            let Some(stream) = self.resume(token, hit).await else { return };
            tracing::debug!(target: "neblo", after = ?clock.elapsed(began), "a connection goes on over another stream");
            supply.replace(stream).await;
        }
    }

    /// Opens another stream. Returns `None` if the connection cannot go on.
    async fn resume(&self, token: &ResumeToken, hit: &mut Hit) -> Option<AnonymousStream> {
        for failures in 0.. {
            let handle = self.handle.clone().with_deadline(ATTEMPT_TIMEOUT);
            match self.reopen(&handle, hit).await {
                Ok((_, false, _)) | Err(Failure::Closed) => break,
                Ok((mut stream, true, found)) => {
                    *hit = found;
                    match self.greet(&mut stream, Some(token)).await {
                        Ok(()) => return Some(stream),
                        Err(error) => {
                            tracing::debug!(target: "neblo", %error, "a new stream of a connection has broken")
                        }
                    }
                }
                Err(failure) => tracing::debug!(target: "neblo", %failure, "a connection waits for another stream"),
            }
            // All callers of a service lose their streams at once. They must not return at once too.
            let jitter = handle.shared.rng.lock().random_range(0.5..1.0);
            handle.clock().sleep(PAUSE.after(failures).mul_f64(jitter)).await;
        }
        None
    }

    /// Opens a stream to the place where the listener was. If that takes long, it also searches.
    async fn reopen(&self, handle: &Handle, hit: &Hit) -> Result<(AnonymousStream, bool, Hit), Failure> {
        let again = handle.connect_early(hit, handle.allows_weak(), EARLY);
        let again = again.map_ok(|(stream, can_resume)| (stream, can_resume, hit.clone()));
        let search = handle.clock().sleep(SEARCH_AFTER).then(|()| self.search(handle));
        select_ok([again.boxed(), search.boxed()]).await.map(|(opened, _)| opened)
    }
}
