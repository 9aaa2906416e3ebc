//! Sends a message to one exit after another, until it is published or refused.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::channel::oneshot;
use futures::future::{Either, select};
use libp2p_gossipsub::{RawMessage, TopicHash};
use libp2p_identity::PeerId;
use neblo_protocol::context::Contact;
use neblo_protocol::interface::{ExitCall, Failure, Limit};
use parking_lot::Mutex;
use rand::seq::SliceRandom;

use super::row;
use super::settings::Settings;
use super::wire::{self, Verdict};
use crate::swarm::Handle;

/// Time for an exit to answer, and for the message to come back after that.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
const RETURN_WITHIN: Duration = Duration::from_secs(3);
/// Pause after an attempt that has reached no exit.
const RETRY_AFTER: Duration = Duration::from_millis(250);
/// Pause before exits are tried again that have all had their turn. Their rates allow another message by then.
const START_OVER_AFTER: Duration = Duration::from_secs(1);
/// Flights without an answer after which a call takes other relays. Each change shows the author to one more member.
const LOSSES_PER_RELAYS: u32 = 3;
/// Exits that must say the same, because one may lie.
const AGREEING_EXITS: usize = 2;

/// What the behaviour shares with its authors.
pub(super) struct Common {
    handle: Handle,
    pub(super) settings: Settings,
    /// The topics that this node subscribes to.
    pub(super) topics: Mutex<BTreeSet<TopicHash>>,
    /// Messages on their way, each with the way to say that it has come back. Each has a turn, so they are few.
    waiting: Mutex<Vec<(blake3::Hash, oneshot::Sender<()>)>>,
}

impl Common {
    pub(super) fn new(handle: Handle, settings: Settings) -> Self {
        Self { handle, settings, topics: Mutex::default(), waiting: Mutex::default() }
    }

    /// Records that a message has reached this node's gossipsub. Its digest is computed only if an author waits.
    pub(super) fn record_seen(&self, digest: impl FnOnce() -> blake3::Hash) {
        let mut waiting = self.waiting.lock();
        if waiting.is_empty() {
            return;
        }
        let digest = digest();
        for (_, returned) in waiting.extract_if(.., |(awaited, _)| *awaited == digest) {
            let _cancelled = returned.send(());
        }
    }

    fn expect_return(&self, message: &RawMessage) -> oneshot::Receiver<()> {
        let (returned, returning) = oneshot::channel();
        let mut waiting = self.waiting.lock();
        waiting.retain(|(_, returned)| !returned.is_canceled());
        waiting.push((digest(&message.topic, message.source, &message.data), returned));
        returning
    }
}

/// Identifies a message, whatever ids the program gives it.
pub(super) fn digest(topic: &TopicHash, source: Option<PeerId>, data: &[u8]) -> blake3::Hash {
    let mut hasher = blake3::Hasher::new_keyed(blake3::hash(topic.as_str().as_bytes()).as_bytes());
    hasher.update(&source.map(PeerId::to_bytes).unwrap_or_default()).update(data).finalize()
}

/// Derives the secret that picks an author's relays. It stays after a restart. Only a call that keeps failing goes beyond round 0.
pub fn derive_relay_seed(neblo: &Handle, round: u32) -> [u8; 32] {
    blake3::derive_key("neblo 1 gossip relays", &[neblo.service_seed.as_slice(), &round.to_be_bytes()].concat())
}

/// Publishes messages through exits. Clones are cheap.
#[derive(Clone)]
pub struct Author(Arc<Common>);

/// The confirmation of [`Author::publish`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Published {
    /// Number of times that the message was sent to an exit.
    pub exits: u32,
}

/// The state of one call.
#[derive(Default)]
struct Attempts {
    sent: u32,
    /// Flights without an answer. Each may have reached its exit.
    losses: u32,
    /// When the first flight left that may have published the message.
    first_at: Option<Instant>,
    /// What each exit has said first, unless it was unavailable.
    verdicts: BTreeMap<PeerId, Verdict>,
    /// Why no exit has taken the message so far.
    failure: Option<Failure>,
}

impl Attempts {
    /// Returns the result, if the verdicts settle it. This node's own exit needs no second one.
    ///
    /// A subscriber takes no other exit's word for a success. She waits for the message to come back.
    fn judge(&self, me: PeerId, exits: usize, is_subscribed: bool) -> Option<Result<(), Failure>> {
        let is_agreed = |said: &[Verdict]| {
            let exits_that_say_it = self.verdicts.iter().filter(|(_, verdict)| said.contains(verdict));
            let peers: Vec<_> = exits_that_say_it.map(|(peer, _)| *peer).collect();
            peers.contains(&me) || peers.len() >= AGREEING_EXITS.min(exits)
        };
        let has_been_accepted = self.verdicts.values().any(|verdict| *verdict == Verdict::Accepted);
        let may_be_own_doing = has_been_accepted || self.losses > 0 && !is_subscribed;
        if is_agreed(&[Verdict::Invalid]) {
            Some(Err(Failure::Refused))
        } else if !may_be_own_doing && is_agreed(&[Verdict::Duplicate]) {
            Some(Err(Failure::AlreadyPublished))
        } else if !is_subscribed && is_agreed(&[Verdict::Accepted, Verdict::Duplicate]) {
            Some(Ok(()))
        } else {
            None
        }
    }
}

impl fmt::Debug for Author {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Author").finish_non_exhaustive()
    }
}

impl Author {
    pub(super) fn new(common: Arc<Common>) -> Self {
        Self(common)
    }

    /// Publishes a message through a random exit, which may be this node's own.
    ///
    /// If this node subscribes to the topic, the call returns once the message has come back. Otherwise, it returns once two exits have it.
    /// If an exit fails or drops the message, it tries another. **After a failure, do not publish the message yourself.** It may still appear.
    ///
    /// # Errors
    ///
    /// - [`Refused`](Failure::Refused): the programs of the exits find the message invalid.
    /// - [`AlreadyPublished`](Failure::AlreadyPublished): the topic has had a message with the same id.
    /// - [`NotPublished`](Failure::NotPublished): exits may have got the message, and it has not appeared in time.
    /// - [`NotFound`](Failure::NotFound): no other member was an exit for the topic until the handle's [deadline](Handle::with_deadline).
    /// - [`TooWeak`](Failure::TooWeak), [`OutdatedPeers`](Failure::OutdatedPeers): the same as for [`ask`](Handle::ask).
    /// - [`Invalid`](Failure::Invalid): the message is too long. With gossipsub's default limit, 57,000 bytes fit.
    /// - [`LimitReached`](Failure::LimitReached): the call has got no [turn](crate::Limit), or all exits were at their rate.
    pub async fn publish(&self, topic: impl Into<TopicHash>, data: impl Into<Vec<u8>>) -> Result<Published, Failure> {
        let handle = &self.0.handle;
        let message = self.create_message(topic.into(), data.into())?;
        let queue = &handle.shared.queues.gossip;
        let _turn = queue.take_turn(message.topic.as_str().as_bytes(), 1, handle.deadline).await?;
        let returning = self.0.expect_return(&message);
        let mut attempts = Attempts::default();
        let publishing = async {
            match select(returning, pin!(self.keep_sending(&message, &mut attempts))).await {
                Either::Left(_) => Ok(()),
                Either::Right((result, _)) => result,
            }
        };
        match handle.clock().timeout(handle.deadline(), publishing).await {
            Ok(result) => {
                queue.note_progress();
                result.map(|()| Published { exits: attempts.sent })
            }
            Err(_) if attempts.losses > 0 || !attempts.verdicts.is_empty() => Err(Failure::NotPublished),
            Err(_) => match attempts.failure {
                Some(failure) => Err(failure),
                None if attempts.sent > 0 => Err(Failure::NotPublished),
                None => Err(handle.explain_timeout(handle.allows_weak()).await),
            },
        }
    }

    fn create_message(&self, topic: TopicHash, data: Vec<u8>) -> Result<RawMessage, Failure> {
        let mut message = wire::create_message(topic, data);
        if self.0.settings.is_signed {
            let signed = wire::sign_with_new_key(message, &mut *self.0.handle.shared.rng.lock());
            message = signed.ok_or(Failure::Invalid("the message cannot be signed"))?;
        }
        if !self.0.settings.fits(&message) {
            return Err(Failure::Invalid(
                "with its topic and signature, the message must stay 8 KiB below `max_transmit_size`, and fit 64 KiB",
            ));
        }
        Ok(message)
    }

    /// Lists the exits of a topic in random order, each with its key. A circle keeps the rows of members who are away, so it leaves those out.
    async fn draw_exits(&self, topic: &TopicHash) -> Result<Vec<(Contact<PeerId>, [u8; 32])>, Failure> {
        let handle = &self.0.handle;
        let mut rows = handle.list_rows(row::PREFIX).await?;
        let details = handle.details().await?;
        let is_online = |peer: PeerId| details.people.is_none() || details.members.contains(&peer.to_bytes());
        let mut rng = handle.shared.rng.lock();
        // A member with several rows gets one chance.
        rows.shuffle(&mut *rng);
        let mut exits = BTreeMap::new();
        for row in rows {
            if let Some(exit) = row::find_exit(&row.payload, topic).filter(|exit| is_online(exit.peer)) {
                exits.insert(exit.peer, (exit, row.key));
            }
        }
        // The only exit of a topic would be the only known author too.
        if exits.keys().all(|peer| *peer == handle.peer_id) {
            return Ok(Vec::new());
        }
        let mut exits: Vec<_> = exits.into_values().collect();
        exits.shuffle(&mut *rng);
        Ok(exits)
    }

    async fn keep_sending(&self, message: &RawMessage, attempts: &mut Attempts) -> Result<(), Failure> {
        let handle = &self.0.handle;
        let payload = wire::encode(message);
        loop {
            let exits = self.draw_exits(&message.topic).await?;
            if exits.is_empty() {
                attempts.failure.get_or_insert(Failure::NotFound);
            }
            for (exit, key) in &exits {
                if attempts.first_at.is_some_and(|at| handle.clock().elapsed(at) > self.0.settings.find_repeat_time()) {
                    return Err(Failure::NotPublished);
                }
                let verdict = self.send(exit, *key, &payload, attempts).await?;
                let is_subscribed = self.0.topics.lock().contains(&message.topic);
                if let Some(result) = attempts.judge(handle.peer_id, exits.len(), is_subscribed) {
                    return result;
                }
                match verdict {
                    None => handle.clock().sleep(RETRY_AFTER).await,
                    Some(Verdict::Accepted) if is_subscribed => handle.clock().sleep(RETURN_WITHIN).await,
                    Some(_) => {}
                }
            }
            handle.clock().sleep(START_OVER_AFTER).await;
        }
    }

    /// Makes one attempt, and records it. Fails only if the node has stopped.
    async fn send(
        &self,
        exit: &Contact<PeerId>,
        key: [u8; 32],
        payload: &[u8],
        attempts: &mut Attempts,
    ) -> Result<Option<Verdict>, Failure> {
        let handle = &self.0.handle;
        let call = ExitCall {
            exit: exit.clone(),
            key,
            relay_seed: derive_relay_seed(handle, attempts.losses / LOSSES_PER_RELAYS),
            payload: payload.to_vec(),
            wait: ANSWER_WITHIN,
            allow_weak: handle.allows_weak(),
        };
        // The message may come back, or the deadline may pass, before the answer.
        let first_before = attempts.first_at;
        attempts.first_at.get_or_insert(handle.clock().now());
        attempts.sent += 1;
        match handle.call_exit(call).await.map(|answer| Verdict::decode(&answer)) {
            Ok(Verdict::Unavailable) => {
                attempts.first_at = first_before;
                attempts.failure = Some(Limit::ExitRate.into());
                Ok(Some(Verdict::Unavailable))
            }
            Ok(verdict) => {
                attempts.verdicts.entry(exit.peer).or_insert(verdict);
                Ok(Some(verdict))
            }
            Err(Failure::TimedOut | Failure::NextHopDied) => {
                attempts.losses += 1;
                Ok(None)
            }
            Err(failure @ (Failure::Closed | Failure::NotPolled)) => Err(failure),
            Err(failure) => {
                attempts.first_at = first_before;
                attempts.sent -= 1;
                attempts.failure = Some(failure);
                Ok(None)
            }
        }
    }
}
