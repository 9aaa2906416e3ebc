//! Hides this peer's user as the paths paper does, instead of [`Anonymity`]'s usual way.

use super::{Frame, Node, Output, Step, anonymity::Anonymity, part};
use crate::client::AnonymitySet;
use crate::context::Peer;
use crate::interface::{Answer, CatalogueState, Command, Event, Purpose, Search, Status, StreamHeader, Verdict};
use crate::paper::{Members, Paper, PaperConfig, PaperEvent};
use crate::policy::PathPolicy;

/// The paper's mechanism.
pub(super) struct PaperPaths;

impl<P: Peer> Anonymity<P> for PaperPaths {
    fn on_frame(&self, node: &mut Node<P>, step: &mut Step<'_, P>, from: P, frame: Frame<P>) {
        if let Frame::Paper(message) = frame {
            part!(node, step, |ctx| node.paper.on_message(ctx, from, message));
        }
    }

    fn on_multicast(&self, node: &mut Node<P>, step: &mut Step<'_, P>, bytes: &[u8]) -> Verdict {
        part!(node, step, |ctx| node.paper.on_multicast(ctx, bytes))
    }

    fn on_stream_request(
        &self,
        node: &mut Node<P>,
        step: &mut Step<'_, P>,
        stream: u64,
        from: P,
        header: &StreamHeader,
    ) {
        part!(node, step, |ctx| node.paper.on_stream_request(ctx, stream, from, header));
    }

    fn on_members_changed(&self, node: &mut Node<P>, step: &mut Step<'_, P>, _: bool) {
        if !node.subscription.leaving.is_empty() {
            // The handover is complete.
            return;
        }
        let members = node.subgroups.home().and_then(|home| {
            let leader = home.leader()?.contact.clone();
            let list = home.list.members.iter().map(|member| member.contact.clone()).collect();
            Some(Members { subgroup: home.subgroup(), leader, list })
        });
        let was_ready = node.paper.members() > 0;
        part!(node, step, |ctx| node.paper.set_members(ctx, members));
        if !was_ready && node.paper.members() > 0 {
            for purpose in Purpose::ALL {
                Node::emit(step, Event::PathReady(purpose));
            }
            part!(node, step, |ctx| node.paper.publish_soon(ctx));
        }
        node.refresh_soon(step);
    }

    fn on_addresses(&self, _: &mut Node<P>, _: &mut Step<'_, P>) {}

    fn on_command(&self, node: &mut Node<P>, step: &mut Step<'_, P>, command: Command<P>) {
        match command {
            Command::Announce { token, announcement, allow_weak } => {
                let announce = part!(node, step, |ctx| node.paper.announce(ctx, token, allow_weak, announcement));
                Node::answer_failure(step, token, announce);
            }
            Command::Withdraw { token, publication } => {
                part!(node, step, |ctx| node.paper.withdraw(ctx, publication));
                Node::answer(step, token, Answer::Ok);
            }
            Command::Pause { publication } => part!(node, step, |ctx| node.paper.pause(ctx, publication)),
            Command::Resume { publication } => part!(node, step, |ctx| node.paper.resume(ctx, publication)),
            Command::Lookup { token, query, limit, window, allow_weak } => {
                let search = Search { query, limit, window };
                let look_up = part!(node, step, |ctx| node.paper.look_up(ctx, token, allow_weak, search));
                Node::answer_failure(step, token, look_up);
            }
            Command::AnnounceOpenly { token, announcement } => {
                self.on_command(node, step, Command::Announce { token, announcement, allow_weak: true });
            }
            Command::ConnectOpenly { token, hit } => {
                self.on_command(node, step, Command::Connect { token, hit, allow_weak: true });
            }
            Command::Connect { token, hit, allow_weak } | Command::ConnectToServer { token, hit, allow_weak, .. } => {
                let connect = part!(node, step, |ctx| node.paper.connect(ctx, token, allow_weak, &hit));
                Node::answer_failure(step, token, connect);
            }
            Command::Cancel { token } => node.paper.cancel(token),
            Command::DirectoryAnswer { ask, rows } => part!(node, step, |ctx| node.paper.answer(ctx, ask, &rows)),
            Command::FollowCatalogue { .. } => Node::emit(step, Event::CatalogueState(CatalogueState::Partial)),
            Command::ReplayRows => part!(node, step, |ctx| node.paper.replay(ctx)),
            _ => {}
        }
    }

    fn leave(&self, node: &mut Node<P>, step: &mut Step<'_, P>) {
        part!(node, step, |ctx| node.paper.leave(ctx));
    }

    fn complete_status(&self, node: &Node<P>, status: Status) -> Status {
        let (publications, publications_held) = node.paper.publications();
        let members = node.paper.members();
        Status {
            anonymity_set: members,
            carriers: members.saturating_sub(AnonymitySet::NON_CARRIERS),
            ready: members > 0,
            paths_ready: if members > 0 { Purpose::ALL.to_vec() } else { Vec::new() },
            paths_building: Vec::new(),
            paths_later: Vec::new(),
            relayed_paths: node.paper.relayed(),
            publications,
            publications_held,
            rows: node.paper.rows(),
            copied_rows: node.paper.copied_rows(),
            ..status
        }
    }

    fn is_ready(&self, node: &Node<P>, _: Purpose) -> bool {
        node.paper.members() > 0
    }
}

/// Creates the part for the paper's mechanism.
pub(super) fn create_paper<P: Peer>(policy: PathPolicy, me: P) -> Paper<P> {
    let PathPolicy { p, ttl, timer, .. } = policy;
    Paper::new(PaperConfig { p, ttl, falls: 1.0, timer, restoration: true }, me)
}

impl<P: Peer> Node<P> {
    pub(super) fn on_paper_event(&mut self, step: &mut Step<'_, P>, event: PaperEvent<P>) {
        match event {
            PaperEvent::Answer(token, answer) => Self::answer(step, token, answer),
            PaperEvent::Stored(publication) => Self::emit(step, Event::Held(publication)),
            PaperEvent::Multicast(bytes) => step.out.push(Output::MulticastPublish(bytes)),
            PaperEvent::Application(event) => Self::emit(step, event),
            PaperEvent::ForwardStream { stream, next, header } => {
                step.out.push(Output::StreamGranted { stream, next, header });
            }
            PaperEvent::RefuseStream { stream, reason } => step.out.push(Output::StreamRefused { stream, reason }),
            PaperEvent::Deliver { stream, publication, secret, next, header } => {
                step.out.push(Output::StreamDeliver { stream, next, header, publication, secret });
            }
            PaperEvent::Received { stream, token } => step.out.push(Output::StreamReceived { stream, token }),
        }
    }

    /// Returns the paper's mechanism, for tests and simulations.
    #[doc(hidden)]
    pub fn paper(&self) -> &Paper<P> {
        &self.paper
    }
}
