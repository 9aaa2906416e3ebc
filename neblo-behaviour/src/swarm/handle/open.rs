//! Opens services by name or link.

use std::pin::pin;
use std::time::Duration;

use neblo_protocol::interface::{Failure, Hit, Refusal};
use parking_lot::Mutex;

use super::publications::CONNECT_TIMEOUT;
use super::service_link::{Target, check_name};
use super::{Finder, Handle, RETRY_AFTER};
use crate::swarm::stream::AnonymousStream;

/// Time limit for the leaders' answers.
const WINDOW: Duration = Duration::from_secs(3);
/// Hits requested from each leader. Several nodes may serve one name.
const LIMIT: u16 = 64;
/// Hits requested for a link. It fits only one of these nodes, so ask for as many as leaders send.
const LIMIT_FOR_A_LINK: u16 = 256;
/// Attempts that are refused as full before a call fails. A relay also says so for a moment, when many streams open at once.
const MAX_FULL_REFUSALS: u32 = 6;
/// Time after which a listed service counts as off, because no attempt has reached it. Its row outlasts its node (design D31).
///
/// It allows for a new leader, and then for new paths at both ends.
const OFFLINE_AFTER: Duration = Duration::from_secs(25);

impl Handle {
    /// Opens an encrypted stream to a service. `service` is its name or its [link](super::Service::link).
    ///
    /// Anybody may answer for a name, but only one service for a link. The call waits until this node is [`ready`](Self::ready), and
    /// retries when a path breaks. It finds a name in the [catalogue](Self::catalogue), which it starts. For a link, leaders may get the key.
    ///
    /// # Errors
    ///
    /// - [`NotFound`](Failure::NotFound): nobody serves this, or that node is off. A ready node says so within 30 s.
    /// - [`Invalid`](Failure::Invalid): the link is damaged.
    /// - [`PartialCatalogue`](Failure::PartialCatalogue): only leaders could know the name, and you have not
    ///   [allowed](Self::with_asking_leaders) to ask them.
    /// - [`StreamRefused`](Failure::StreamRefused) with [`Full`](Refusal::Full): the service or a relay has no room.
    /// - All failures of [`ready`](Self::ready) and [`connect`](Self::connect), if no attempt succeeds before the deadline.
    pub async fn open(&self, service: &str) -> Result<AnonymousStream, Failure> {
        self.open_target(&Target::parse(service)?, &[]).await.map(|(stream, _, _)| stream)
    }

    /// Opens an encrypted stream to the publication with this key.
    ///
    /// `query` finds it if its leader has no proof of the key. Leaders get that only [if you allow it](Self::with_asking_leaders).
    ///
    /// It suits programs that [`announce`](Self::announce) publications themselves.
    ///
    /// # Errors
    ///
    /// The same as for [`open`](Self::open).
    pub async fn open_key(&self, query: impl Into<Vec<u8>>, key: [u8; 32]) -> Result<AnonymousStream, Failure> {
        self.open_key_early(query, key, &[]).await.map(|(stream, _, _)| stream)
    }

    /// Opens a stream like [`open_key`](Self::open_key), and sends early data like [`connect_early`](Self::connect_early).
    ///
    /// Also returns whether the publisher has accepted the data, and the hit that led to it. `connect_early` opens another stream to the same
    /// hit without a search, until the publisher moves.
    ///
    /// # Errors
    ///
    /// - [`Invalid`](Failure::Invalid): the data is longer than [`MAX_EARLY_DATA`](crate::swarm::MAX_EARLY_DATA).
    /// - All failures of [`open`](Self::open).
    pub async fn open_key_early(
        &self,
        query: impl Into<Vec<u8>>,
        key: [u8; 32],
        data: &[u8],
    ) -> Result<(AnonymousStream, bool, Hit), Failure> {
        self.open_target(&Target { query: query.into(), key: Some(key) }, data).await
    }

    /// Opens a stream to any service of this name, and sends early data.
    pub(crate) async fn open_name_early(
        &self,
        name: &str,
        data: &[u8],
    ) -> Result<(AnonymousStream, bool, Hit), Failure> {
        self.open_target(&Target { query: check_name(name)?.into(), key: None }, data).await
    }

    async fn open_target(&self, target: &Target, early: &[u8]) -> Result<(AnonymousStream, bool, Hit), Failure> {
        let (clock, last) = (self.clock(), Mutex::new(None));
        let began = clock.now();
        if target.key.is_none() {
            // It loads while the node gets ready.
            self.start_catalogue(&[]);
        }
        self.ready().await?;
        let mut opening = pin!(self.keep_opening(target, early, &last));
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
        target: &Target,
        early: &[u8],
        last: &Mutex<Option<Failure>>,
    ) -> Result<(AnonymousStream, bool, Hit), Failure> {
        let (mut finder, mut full_refusals) = (self.find_service(target), 0);
        loop {
            if !finder.has_next() {
                match finder.look_up(WINDOW).await {
                    Ok(()) if finder.is_unknown() => {
                        tracing::debug!(target: "neblo", "all leaders have answered, and none lists the service");
                        return Err(Failure::NotFound);
                    }
                    // Anybody may answer for a name, so the first leader must not decide alone. Forged hits for a link fail, and only
                    // then does `open` wait for the other leaders.
                    Ok(()) if target.key.is_none() || last.lock().is_some() => finder.collect().await,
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

    /// Searches for a service by its key, if that is known. Anybody may announce thousands of services with the same name or key. In a
    /// search by key, leaders list only the key's owner.
    fn find_service(&self, target: &Target) -> Finder {
        let wanted = target.clone();
        let fits = move |hit: &Hit| wanted.matches(hit);
        let query = target.query.clone();
        match target.key {
            Some(key) => self.find(query, LIMIT_FOR_A_LINK, fits).with_key(key),
            None => self.find(query.clone(), LIMIT, fits).with_catalogue(move |row| row.payload == query),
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
