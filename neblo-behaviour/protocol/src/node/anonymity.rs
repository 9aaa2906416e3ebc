//! Hides this peer's user. The rest of the node never asks how.

use super::{Frame, Node, Step, members::is_leader_of, part};
use crate::catalogue_rpc::CatalogueMessage;
use crate::catalogue_rpc::is_catalogue_news;
use crate::client::AnonymitySet;
use crate::context::Peer;
use crate::directory::DirectoryMessage;
use crate::interface::{CatalogueState, Command, Event, Purpose, Search, Status, StreamHeader, Verdict};
use crate::path::PathMessage;

/// The usual mechanism.
pub(super) struct HardenedPaths;

impl<P: Peer> Anonymity<P> for HardenedPaths {}

/// A mechanism that hides this peer's user. By default, its methods use the parts `path`, `client` and `directory`.
pub(super) trait Anonymity<P: Peer>: Sync {
    /// Handles a message of another peer with the same mechanism.
    fn on_frame(&self, node: &mut Node<P>, step: &mut Step<'_, P>, from: P, frame: Frame<P>) {
        match frame {
            Frame::Path(message) => {
                let changes_paths = !matches!(message, PathMessage::Up(_) | PathMessage::Down(_));
                part!(node, step, |ctx| node.paths.on_message(ctx, &node.sealing.secret, from, message));
                if changes_paths {
                    node.refresh_after_setup(step);
                }
            }
            // A circle has no other leaders.
            Frame::Directory(
                DirectoryMessage::Lookup(_) | DirectoryMessage::ResolveAsk(_) | DirectoryMessage::SealedAsk(_),
            ) if node.config.circle.is_some() => {}
            Frame::Directory(DirectoryMessage::Catalogue(message)) => {
                if matches!(message, CatalogueMessage::AskPages(_)) && node.config.circle.is_none() {
                    part!(node, step, |ctx| node.subgroups.refuse_to_lead(ctx, from));
                }
                part!(node, step, |ctx| node.catalogue.on_message(ctx, from, message));
            }
            Frame::Directory(DirectoryMessage::ResolveAsk(ask)) => {
                let leads = node.knows_leader(from);
                part!(node, step, over_paths | ctx | node.directory.on_resolve_ask(ctx, from, leads, &ask));
            }
            Frame::Directory(DirectoryMessage::SealedAsk(ask)) => {
                let (leads, secret) = (node.knows_leader(from), &node.sealing.secret);
                part!(node, step, over_paths | ctx | node.directory.on_sealed_ask(ctx, secret, from, leads, &ask));
            }
            Frame::Directory(message) => {
                if matches!(message, DirectoryMessage::Lookup(_)) {
                    part!(node, step, |ctx| node.subgroups.refuse_to_lead(ctx, from));
                }
                let is_leader = |peer, subgroup| is_leader_of(&node.subgroups, peer, subgroup);
                part!(node, step, over_paths | ctx | node.directory.on_message(ctx, is_leader, from, message));
            }
            // The libp2p binding separates the mechanisms by their protocol names.
            _ => {}
        }
    }

    /// Handles a multicast message. Returns whether to forward it.
    fn on_multicast(&self, node: &mut Node<P>, step: &mut Step<'_, P>, bytes: &[u8]) -> Verdict {
        if is_catalogue_news(bytes) {
            return part!(node, step, |ctx| node.catalogue.on_multicast(ctx, bytes));
        }
        let is_leader = |peer, subgroup| is_leader_of(&node.subgroups, peer, subgroup);
        part!(node, step, over_paths | ctx | node.directory.on_multicast(ctx, is_leader, bytes))
    }

    /// Handles a neighbour's request for a stream.
    fn on_stream_request(
        &self,
        node: &mut Node<P>,
        step: &mut Step<'_, P>,
        stream: u64,
        from: P,
        header: &StreamHeader,
    ) {
        part!(node, step, |ctx| node.paths.on_stream_request(ctx, stream, from, header));
    }

    /// Updates the mechanism after a change of members. With `refresh`, it also checks which connections to hold.
    fn on_members_changed(&self, node: &mut Node<P>, step: &mut Step<'_, P>, refresh: bool) {
        node.update_paths(step, refresh);
    }

    /// Handles a change of this peer's own addresses.
    fn on_addresses(&self, node: &mut Node<P>, step: &mut Step<'_, P>) {
        if node.paths.set_contact(&node.me) {
            part!(node, step, |ctx| node.paths.check_own(ctx));
        }
        node.connectivity.forget_failures();
        node.update_connectivity(step);
        node.review_first_relay(step);
    }

    /// Handles a command to publish, search or download, or about the directory.
    fn on_command(&self, node: &mut Node<P>, step: &mut Step<'_, P>, command: Command<P>) {
        match command {
            Command::Announce { token, announcement, allow_weak } => {
                let set = node.prepare_anonymity_set(step);
                let announce = part!(
                    node,
                    step,
                    over_paths | ctx | node.client.announce(ctx, set, token, allow_weak, announcement)
                );
                Node::answer_failure(step, token, announce);
            }
            Command::Withdraw { token, publication } => node.withdraw(step, token, publication),
            Command::Pause { publication } => {
                // The binding has found too few, also if the paths do not know that yet.
                let members = node.paths.anonymity_set().clamp(1, AnonymitySet::LEAST - 1);
                part!(node, step, over_paths | ctx | node.client.pause(ctx, publication, members));
            }
            Command::Resume { publication } => {
                part!(node, step, over_paths | ctx | node.client.resume(ctx, publication, true));
            }
            Command::Lookup { token, query, limit, window, allow_weak } => {
                let (set, search) = (node.prepare_anonymity_set(step), Search { query, limit, window });
                let look_up =
                    part!(node, step, over_paths | ctx | node.client.look_up(ctx, set, token, allow_weak, search));
                Node::answer_failure(step, token, look_up);
            }
            Command::Connect { token, hit, allow_weak } => {
                let set = node.prepare_anonymity_set(step);
                let connect =
                    part!(node, step, over_paths | ctx | node.client.connect(ctx, set, token, allow_weak, &hit));
                Node::answer_failure(step, token, connect);
            }
            Command::ConnectToServer { token, hit, allow_weak, server } => {
                let set = node.prepare_anonymity_set(step);
                let is_trusted = allow_weak || node.is_small_and_trusted(set);
                let server = (!is_trusted).then_some(server);
                let connect = part!(
                    node,
                    step,
                    over_paths | ctx | node.client.connect_to_server(ctx, set, token, allow_weak, &hit, server)
                );
                Node::answer_failure(step, token, connect);
            }
            Command::AnnounceOpenly { token, announcement } => node.announce_openly(step, token, announcement),
            Command::ConnectOpenly { token, hit } => node.connect_openly(step, token, &hit),
            Command::AvoidFirstRelays { peers } => {
                node.avoided_by_application = peers;
                node.avoid_first_relays(step);
            }
            Command::Cancel { token } => {
                part!(node, step, over_paths | ctx | node.client.cancel(ctx, token));
                node.call_open_client(step, |client, ctx| client.cancel(ctx, token));
            }
            Command::DirectoryAnswer { ask, rows } => {
                part!(node, step, over_paths | ctx | node.directory.answer(ctx, ask, &rows));
            }
            Command::FollowCatalogue { saved } if node.config.subgroups => {
                part!(node, step, |ctx| node.catalogue.follow(ctx, saved));
                node.update_catalogue(step);
            }
            Command::FollowCatalogue { .. } => Node::emit(step, Event::CatalogueState(CatalogueState::Partial)),
            Command::ReplayRows => part!(node, step, over_paths | ctx | node.directory.replay(ctx)),
            _ => {}
        }
    }

    /// Abandons this peer's paths, because it leaves the network.
    fn leave(&self, node: &mut Node<P>, step: &mut Step<'_, P>) {
        part!(node, step, |ctx| node.paths.leave(ctx));
    }

    /// Adds what concerns the mechanism to a snapshot of the node.
    fn complete_status(&self, _: &Node<P>, status: Status) -> Status {
        status
    }

    /// Returns whether a path for this purpose is ready.
    fn is_ready(&self, node: &Node<P>, purpose: Purpose) -> bool {
        node.paths.ready().contains(&purpose)
    }
}

impl<P: Peer> Node<P> {
    /// Returns whether a path for this purpose is ready.
    pub fn is_ready(&self, purpose: Purpose) -> bool {
        self.mechanism.is_ready(self, purpose)
    }

    /// Returns whether this leader knows a peer as the leader of another subgroup.
    fn knows_leader(&self, peer: P) -> bool {
        self.subgroups.leaders().any(|row| row.statement.contact.peer == peer)
    }

    /// Returns the anonymity set of this peer's paths. A leader, or a member of a tiny subgroup, also starts to look for a guest
    /// place.
    pub(super) fn prepare_anonymity_set(&mut self, step: &mut Step<'_, P>) -> AnonymitySet {
        if self.subgroups.leads() || self.paths.anonymity_set() < AnonymitySet::LEAST {
            part!(self, step, |ctx| self.subgroups.want_guest(ctx));
        }
        self.anonymity_set()
    }

    /// Returns the current anonymity set of this peer's paths. An application that accepts weak anonymity finds any set large enough.
    pub(super) fn anonymity_set(&self) -> AnonymitySet {
        let has_subgroup = self.subgroups.home().is_some() && self.paths.has_view();
        let least = if self.allows_weak() { AnonymitySet::LEAST } else { 0 };
        AnonymitySet { known: has_subgroup, members: self.paths.anonymity_set().max(least) }
    }
}
