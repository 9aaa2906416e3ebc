//! Publishes and connects without hiding this node. A second client does that, over the open path.
//!
//! A first relay that is also the server sees both ends. So such a node tells all members, and they take no first relay from it. They do
//! that whether they call it or not. A change just before a call would name the caller.

use super::frame::OpenServer;
use super::sink::{NodeSink, OpenClientSink};
use super::{Frame, Node, Step};
use crate::client::{AnonymitySet, Client};
use crate::context::Peer;
use crate::interface::{Announcement, Event, Hit, Purpose, Token};
use crate::path::{OpenPathEvent, PathUserCtx};

/// The open client hides nothing, so any subgroup is large enough.
const ANY_SET: AnonymitySet = AnonymitySet { known: true, members: AnonymitySet::LEAST };
/// Most open servers that a node remembers: more than a list has members. Those outside its lists then make way.
const MAX_OPEN_SERVERS: usize = 512;

impl<P: Peer> Node<P> {
    pub(super) fn call_open_client<T>(
        &mut self,
        step: &mut Step<'_, P>,
        act: impl FnOnce(&mut Client<P>, &mut PathUserCtx<'_, P, Client<P>>) -> T,
    ) -> T {
        let Self { me, keys, paths, queue, open_client, .. } = self;
        let out = &mut OpenClientSink(NodeSink { me: me.peer, out: step.out, queue, random: 0 });
        act(
            open_client,
            &mut PathUserCtx { now: step.now, unix: step.unix, rng: step.rng, keys: &**keys, me, out, paths },
        )
    }

    pub(super) fn announce_openly(&mut self, step: &mut Step<'_, P>, token: Token, announcement: Announcement) {
        self.prepare_anonymity_set(step);
        let is_first = self.open_client.publications().0 == 0;
        let announced =
            self.call_open_client(step, |client, ctx| client.announce(ctx, ANY_SET, token, true, announcement));
        Self::answer_failure(step, token, announced);
        self.tell_of_open_service(step, |_| is_first);
    }

    /// Tells these members that this node serves without hiding, if it does.
    pub(super) fn tell_of_open_service(&self, step: &mut Step<'_, P>, is_meant: impl Fn(P) -> bool) {
        if self.open_client.publications().0 == 0 {
            return;
        }
        let members = self.subgroups.memberships().flat_map(|membership| membership.list.members.iter());
        for member in members.map(|member| &member.contact).filter(|it| it.peer != self.me.peer && is_meant(it.peer)) {
            Self::send(step, member.clone(), Frame::OpenServer(OpenServer {}));
        }
    }

    /// Records an open server. Its frame may come before the list that has it.
    pub(super) fn record_open_server(&mut self, step: &mut Step<'_, P>, server: P) {
        if self.open_servers.len() >= MAX_OPEN_SERVERS {
            self.open_servers.retain(|server| self.fellow_members.binary_search(server).is_ok());
        }
        if self.open_servers.insert(server) && self.fellow_members.binary_search(&server).is_ok() {
            self.avoid_first_relays(step);
        }
    }

    /// Tells new members of this node's open service, and forgets the servers that have left. `before` are the former members, in order.
    ///
    /// A server whose link lasts stays known. This node may be the one that was off the list, and the server would not tell it again.
    pub(super) fn update_open_servers(&mut self, step: &mut Step<'_, P>, before: &[P]) {
        self.tell_of_open_service(step, |member| before.binary_search(&member).is_err());
        let was_member = |peer: &P| before.binary_search(peer).is_ok();
        let is_member = |peer: &P| self.fellow_members.binary_search(peer).is_ok();
        if self.open_servers.iter().any(|server| was_member(server) != is_member(server)) {
            self.open_servers
                .retain(|server| is_member(server) || !was_member(server) || self.linked_peers.contains(server));
            self.avoid_first_relays(step);
        }
    }

    /// Forgets an open server whose link has ended, unless it is a fellow member. It says on its next link whether it still serves.
    pub(super) fn forget_open_server(&mut self, peer: P) {
        if self.fellow_members.binary_search(&peer).is_err() {
            self.open_servers.remove(&peer);
        }
    }

    pub(super) fn connect_openly(&mut self, step: &mut Step<'_, P>, token: Token, hit: &Hit) {
        self.prepare_anonymity_set(step);
        let connected = self.call_open_client(step, |client, ctx| client.connect(ctx, ANY_SET, token, true, hit));
        Self::answer_failure(step, token, connected);
    }

    /// Sets up the open path at once if the open client needs it, because there may be a leader now.
    pub(super) fn resume_open_path(&mut self, step: &mut Step<'_, P>) {
        if self.open_client.is_active() {
            self.call_open_client(step, |_, ctx| ctx.on_paths(|paths, ctx| paths.set_up_open_path(ctx)));
        }
    }

    pub(super) fn on_open_path_event(&mut self, step: &mut Step<'_, P>, event: OpenPathEvent) {
        if matches!(event, OpenPathEvent::Lost) {
            Self::emit(step, Event::OpenPathLost);
        }
        let purposes = [Purpose::Publishing, Purpose::Downloading];
        self.call_open_client(step, |client, ctx| match event {
            OpenPathEvent::Ready => purposes.into_iter().for_each(|purpose| client.on_path_ready(ctx, purpose, false)),
            OpenPathEvent::Lost => purposes.into_iter().for_each(|purpose| {
                client.on_path_lost(purpose);
                // Its requests ask for another path.
                client.on_path_mended(ctx, purpose);
            }),
            OpenPathEvent::Reply(reply) => client.on_leader_reply(ctx, *reply),
            OpenPathEvent::StreamArrived { stream, ticket } => client.on_stream(ctx, stream, ticket),
        });
    }
}
