//! Publishes and connects without hiding this node. A second client does that, over the open path.

use super::sink::{NodeSink, OpenClientSink};
use super::{Node, Step};
use crate::client::{AnonymitySet, Client};
use crate::context::Peer;
use crate::interface::{Announcement, Event, Hit, Purpose, Token};
use crate::path::{OpenPathEvent, PathUserCtx};

/// The open client hides nothing, so any subgroup is large enough.
const ANY_SET: AnonymitySet = AnonymitySet { known: true, members: AnonymitySet::LEAST };

impl<P: Peer> Node<P> {
    pub(super) fn call_open_client<T>(
        &mut self,
        step: &mut Step<'_, P>,
        act: impl FnOnce(&mut Client<P>, &mut PathUserCtx<'_, P, Client<P>>) -> T,
    ) -> T {
        let Self { me, keys, paths, queue, private_timers: timers, open_client, .. } = self;
        let out = &mut OpenClientSink(NodeSink { me: me.peer, out: step.out, queue, timers, random: 0 });
        act(
            open_client,
            &mut PathUserCtx { now: step.now, unix: step.unix, rng: step.rng, keys: &**keys, me, out, paths },
        )
    }

    pub(super) fn announce_openly(&mut self, step: &mut Step<'_, P>, token: Token, announcement: Announcement) {
        self.prepare_anonymity_set(step);
        let announced =
            self.call_open_client(step, |client, ctx| client.announce(ctx, ANY_SET, token, true, announcement));
        Self::answer_failure(step, token, announced);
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
