//! Serves in the open as an exit: announces its row, admits the messages of authors, and answers them.
//!
//! The topic sees which node forwards a message first. So the row has a key of its own, and takes none of the node's hidden paths.

use std::collections::{BTreeSet, VecDeque};

use futures::channel::mpsc;
use libp2p_gossipsub::TopicHash;
use libp2p_identity::PeerId;
use neblo_protocol::context::Contact;
use neblo_protocol::interface::{Announcement, Failure};
use neblo_protocol::rate::{Bucket, Limit};

use super::wire::Verdict;
use super::{Options, row};
use crate::swarm::handle::{ExitEvent, NO_EXPIRY};
use crate::swarm::{Handle, Offer};

/// Most messages that wait for the program's validation. The oldest one then gets no answer.
const MAX_VALIDATING: usize = 64;

/// Most rejected messages that an exit remembers. That is over four minutes at the default rate.
const MAX_REJECTED: usize = 256;

/// A message that gossipsub has got from this exit.
#[derive(Debug)]
pub(super) struct Admitted {
    /// The made-up neighbour from which gossipsub thinks it has come.
    pub(super) source: PeerId,
    pub(super) flight: u64,
    /// Identifies the message for this node's own author.
    pub(super) digest: blake3::Hash,
}

pub(super) struct Exit {
    handle: Handle,
    secret: [u8; 32],
    is_on: bool,
    contact: Option<Contact<PeerId>>,
    offer: Option<Offer>,
    limit: Limit,
    rate: Bucket,
    validating: VecDeque<Admitted>,
    rejected: VecDeque<blake3::Hash>,
}

impl Exit {
    /// Starts the exit. Returns it with what its node tells it.
    pub(super) fn start(neblo: &Handle, options: Options) -> Result<(Self, mpsc::Receiver<ExitEvent>), Failure> {
        let handle = neblo.clone().without_anonymity();
        let secret = handle.derive_service_secret(&handle.service_seed, row::PREFIX);
        let limit = Limit { per_second: options.messages_per_second.into(), burst: options.burst.into() };
        let rate = Bucket::new(limit, handle.shared.now());
        let events = handle.start_exit_service(secret)?;
        let (validating, rejected) = (VecDeque::new(), VecDeque::new());
        Ok((
            Self {
                handle,
                secret,
                is_on: options.is_exit,
                contact: None,
                offer: None,
                limit,
                rate,
                validating,
                rejected,
            },
            events,
        ))
    }

    pub(super) fn set_contact(&mut self, contact: Contact<PeerId>, topics: &BTreeSet<TopicHash>) {
        self.contact = Some(contact);
        self.announce(topics);
    }

    /// Replaces the row. A node that nobody can dial has none.
    pub(super) fn announce(&mut self, topics: &BTreeSet<TopicHash>) {
        let contact =
            self.contact.as_ref().filter(|contact| self.is_on && contact.has_addresses() && !topics.is_empty());
        self.offer = contact.map(|contact| {
            let payload = row::encode(contact, topics.iter());
            self.handle.offer_row(Announcement { secret: self.secret, payload, expiry_day: NO_EXPIRY })
        });
    }

    /// Counts a message against the rate. Returns whether this exit takes it.
    pub(super) fn take_message(&mut self) -> bool {
        self.is_on && self.rate.take(self.handle.shared.now(), self.limit, 1)
    }

    pub(super) fn answer(&self, flight: u64, verdict: Verdict) {
        self.handle.answer_exit_call(flight, verdict.encode());
    }

    pub(super) fn reject(&mut self, message: &Admitted) {
        if self.rejected.len() >= MAX_REJECTED {
            self.rejected.pop_front();
        }
        self.rejected.push_back(message.digest);
        self.answer(message.flight, Verdict::Invalid);
    }

    /// Answers a message that gossipsub has had before. It also remembers those that it has not forwarded.
    pub(super) fn answer_repeat(&self, message: &Admitted) {
        let verdict = if self.rejected.contains(&message.digest) {
            Verdict::Invalid
        } else if self.validating.iter().any(|earlier| earlier.digest == message.digest) {
            Verdict::Unavailable
        } else {
            Verdict::Duplicate
        };
        self.answer(message.flight, verdict);
    }

    pub(super) fn await_validation(&mut self, message: Admitted) {
        if self.validating.len() >= MAX_VALIDATING {
            self.validating.pop_front();
        }
        self.validating.push_back(message);
    }

    /// Removes and returns the message that the program has validated, if it has come through this exit.
    pub(super) fn take_validated(&mut self, source: &PeerId) -> Option<Admitted> {
        let at = self.validating.iter().position(|message| message.source == *source)?;
        self.validating.remove(at)
    }
}

impl Drop for Exit {
    fn drop(&mut self) {
        self.handle.stop_exit_service();
    }
}
