//! Connects topics with the members of the circle, with one-shot paths, and with the application.

use super::{Node, Step, part};
use crate::client::AnonymitySet;
use crate::context::Peer;
use crate::interface::{Failure, TopicEntry};
use crate::path::OneShotEvent;
use crate::topics::{Caller, Member, OneShot, TopicEvent};

impl<P: Peer> Node<P> {
    /// Starts topics, if this node is in a circle.
    pub(super) fn start_topics(&mut self, step: &mut Step<'_, P>) -> Result<(), Failure> {
        if !self.config.has_topics() {
            return Err(Failure::NoCircle);
        }
        if !self.topics.is_started() {
            part!(self, step, |ctx| self.topics.start(ctx));
            self.update_topics(step);
        }
        Ok(())
    }

    /// Tells topics who is here.
    pub(super) fn update_topics(&mut self, step: &mut Step<'_, P>) {
        if !self.topics.is_started() {
            return;
        }
        let home = self.subgroups.home();
        let leader = home.and_then(|home| home.leader()).map(|leader| leader.contact.peer);
        let statements = home.iter().flat_map(|home| home.list.members.iter());
        let statements = statements.filter(|it| it.contact.peer == self.me.peer || self.admits(it.contact.peer));
        let members = statements.map(|it| Member { contact: it.contact.clone(), sealing: it.sealing }).collect();
        let (leader, people) =
            (leader.filter(|peer| *peer == self.me.peer || self.admits(*peer)), self.subgroups.people());
        part!(self, step, |ctx| self.topics.set_members(ctx, leader, members, people));
    }

    pub(super) fn submit_entry(
        &mut self,
        step: &mut Step<'_, P>,
        caller: Caller,
        (entry, batch): (TopicEntry, Option<u64>),
        allow_weak: bool,
    ) -> Result<(), Failure> {
        self.start_topics(step)?;
        self.check_anonymity(allow_weak)?;
        part!(self, step, |ctx| self.topics.submit(ctx, caller, entry.0, batch, allow_weak))
    }

    fn check_anonymity(&self, allow_weak: bool) -> Result<(), Failure> {
        if self.anonymity_set().check(allow_weak)? { Ok(()) } else { Err(Failure::NoPath) }
    }

    fn send_one_shot(&mut self, step: &mut Step<'_, P>, one_shot: OneShot<P>) -> Result<(), Failure> {
        let OneShot { number, delivery, holder, allow_weak } = one_shot;
        // Members may have left while it waited.
        self.check_anonymity(allow_weak)?;
        let hidden_from = holder.filter(|_| !allow_weak && !self.is_small_and_trusted(self.anonymity_set()));
        part!(self, step, |ctx| self.paths.send_one_shot(ctx, number, delivery, hidden_from))
    }

    /// Returns whether the subgroup is too small, and the user has agreed to that. This standing consent covers nothing else.
    pub(super) fn is_small_and_trusted(&self, set: AnonymitySet) -> bool {
        self.allows_weak() && set.known && self.paths.anonymity_set() < AnonymitySet::LEAST
    }

    /// Takes no first relay from holders, from open servers, nor from those whom the application has named.
    pub(super) fn avoid_first_relays(&mut self, step: &mut Step<'_, P>) {
        let mut peers = self.avoided_by_application.clone();
        let holders = self.topics.list_holders().into_iter();
        peers.extend(holders.filter(|peer| *peer != self.me.peer && !self.avoided_by_application.contains(peer)));
        let is_new = |server: &&P| self.fellow_members.binary_search(server).is_ok() && !peers.contains(server);
        let with_servers = Vec::from_iter(peers.iter().chain(self.open_servers.iter().filter(is_new)).copied());
        // A list that is too long is ignored. False `OpenServer` frames must not cause that, because it also names keepers and holders.
        if with_servers.len() > peers.len() && self.paths.can_avoid(&with_servers) {
            peers = with_servers;
        }
        if part!(self, step, |ctx| self.paths.avoid_first_relays(ctx, peers)) {
            self.refresh_soon(step);
        }
    }

    pub(super) fn on_topic_event(&mut self, step: &mut Step<'_, P>, event: TopicEvent<P>) {
        match event {
            TopicEvent::SendOneShot(one_shot) => {
                let number = one_shot.number;
                if let Err(failure) = self.send_one_shot(step, one_shot) {
                    part!(self, step, |ctx| self.topics.on_unsent(ctx, number, failure));
                }
            }
            TopicEvent::CloseOneShot(number) => {
                part!(self, step, |ctx| self.paths.close_one_shot(ctx, number));
                self.refresh_soon(step);
            }
            TopicEvent::AnswerOneShot { end, reply } => {
                part!(self, step, |ctx| self.paths.answer_one_shot(ctx, end, reply));
            }
            TopicEvent::HoldersChanged => self.avoid_first_relays(step),
            TopicEvent::Answer(token, answer) => Self::answer(step, token, *answer),
            TopicEvent::Application(event) => Self::emit(step, event),
        }
    }

    pub(super) fn on_one_shot_event(&mut self, step: &mut Step<'_, P>, event: OneShotEvent<P>) {
        match event {
            OneShotEvent::Ended { number, reply } => {
                part!(self, step, |ctx| self.topics.end_attempt(ctx, number, reply.as_deref()));
                self.refresh_soon(step);
            }
            OneShotEvent::Arrived { end, delivery } if self.topics.is_started() => {
                part!(self, step, |ctx| self.topics.on_delivery(ctx, end, delivery));
            }
            OneShotEvent::Arrived { .. } => {}
        }
    }

    /// Lets topics repeat what a peer may have missed.
    pub(super) fn resume_topics(&mut self, step: &mut Step<'_, P>, peer: P) {
        if self.topics.is_started() {
            part!(self, step, |ctx| self.topics.on_reconnected(ctx, peer));
        }
    }
}
