//! The state of all nodes at one moment. Nodes appear by their numbers.

use std::collections::BTreeSet;
use std::fmt;

use data_encoding::HEXLOWER;
use futures::StreamExt;
use libp2p::{Multiaddr, PeerId};
use neblo_behaviour::OverlayAddr;
use neblo_behaviour::internal::CatalogueState;
use neblo_behaviour::swarm::Purpose;
use neblo_behaviour::topic::TopicEvent;
use neblo_protocol::context::Time;
use neblo_protocol::subgroup::Membership;

use super::network::Network;
use super::programs::{Expectations, Programs, TOPIC};
use super::*;

type Protocol = neblo_protocol::Node<PeerId>;

#[derive(Clone, Debug, Default)]
pub(super) struct Snapshot {
    pub(super) is_circle: bool,
    pub(super) expectations: Expectations,
    pub(super) nodes: Vec<NodeState>,
}

/// The node at the other end of one hop of a path, and the path's id on that hop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Hop {
    pub(super) peer: usize,
    pub(super) id: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct MemberList {
    pub(super) subgroup: OverlayAddr,
    pub(super) term: u64,
    pub(super) version: u64,
    /// The leader comes first.
    pub(super) members: Vec<usize>,
    /// The members whose statement lacks their present address.
    pub(super) outdated: Vec<usize>,
}

/// A row in a leader's table.
#[derive(Clone, Debug)]
pub(super) struct Row {
    pub(super) number: u64,
    pub(super) file: String,
    /// The last hops of the paths that the leader takes to be working.
    pub(super) ends: Vec<Hop>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct NodeState {
    pub(super) is_ready: bool,
    /// Whether its status names a wait for its publishing path.
    pub(super) has_named_wait: bool,
    /// Whether it says that a former leader may still list what it has withdrawn.
    pub(super) has_withdrawal_wait: bool,

    pub(super) address: Option<OverlayAddr>,
    pub(super) predecessor: Option<usize>,
    pub(super) successors: Vec<usize>,

    /// The list of its home comes first, and then that of the subgroup where it is a guest.
    pub(super) lists: Vec<MemberList>,
    pub(super) leads: Option<OverlayAddr>,
    pub(super) known_leaders: BTreeMap<OverlayAddr, usize>,
    /// The leaders that it keeps for the registry, at the addresses of their subgroups.
    pub(super) registrations: BTreeMap<OverlayAddr, usize>,

    pub(super) publishing_path: Option<Hop>,
    /// The first hops of all its own paths.
    pub(super) own_paths: Vec<Hop>,
    /// The previous and the next hop of each path that it relays.
    pub(super) relayed_paths: Vec<(Hop, Hop)>,
    pub(super) path_ends: Vec<Hop>,
    /// The next hops to which it will report a break at the full minute.
    pub(super) delayed_breaks: Vec<Hop>,

    pub(super) rows: Vec<Row>,
    /// The candidates to which it copies its rows.
    pub(super) candidates: Vec<usize>,
    pub(super) copied_rows: BTreeSet<u64>,

    pub(super) followers: Vec<usize>,
    /// Each file comes with the subgroup of its shard.
    pub(super) catalogue: BTreeSet<(OverlayAddr, String)>,
    pub(super) catalogue_state: CatalogueState,
    pub(super) is_behind: bool,

    /// The nodes to which it has a link.
    pub(super) links: Vec<usize>,
    pub(super) open_servers: Vec<usize>,
    /// The removals and closings of the founder's codes.
    pub(super) removals: BTreeSet<String>,
    pub(super) posts: BTreeSet<String>,
}

/// Returns whether a node names a wait that protects its anonymity. Only such a wait may last beyond the minute.
///
/// A path waits after many breaks. A leader waits while it is the guest of a subgroup that is too small, and has no room to merge.
pub(super) async fn names_wait(node: &Handle) -> bool {
    let status = node.status().await.expect("the node runs");
    let has_few_hosts = status.is_leader && status.leaders > 1 && (1..4).contains(&status.anonymity_set);
    has_few_hosts || node.details().await.expect("the node runs").path_wait.is_some()
}

fn read_name(payload: &[u8]) -> String {
    String::from_utf8_lossy(payload).into_owned()
}

impl Snapshot {
    /// Takes a snapshot. No virtual time passes meanwhile.
    pub(super) async fn take(network: &Network, programs: &Programs<'_>) -> Self {
        let mut nodes = Vec::new();
        for (number, node) in network.nodes.iter().enumerate() {
            let mut state = node.with_swarm(|swarm| read_protocol(network, number, swarm.behaviour().node()));
            let handle = node.handle();
            state.is_ready = handle.status().await.expect("the node runs").ready;
            let details = handle.details().await.expect("the node runs");
            state.is_behind = details.is_behind;
            state.has_named_wait = names_wait(handle).await;
            state.has_withdrawal_wait = details.withdrawal_wait.is_some();
            let catalogue = &programs.catalogues[number];
            state.catalogue = catalogue.list().iter().map(|hit| (hit.subgroup, read_name(&hit.payload))).collect();
            state.catalogue_state = catalogue.state();
            if network.setting.is_circle {
                state.removals = read_removals(handle).await;
                state.posts = read_posts(handle);
            }
            nodes.push(state);
        }
        Self { is_circle: network.setting.is_circle, expectations: programs.read_expectations(), nodes }
    }

    /// Lists the nodes with their numbers.
    pub(super) fn iter(&self) -> impl Iterator<Item = (usize, &NodeState)> {
        self.nodes.iter().enumerate()
    }

    /// Lists the leaders with their numbers and subgroups.
    pub(super) fn list_leaders(&self) -> impl Iterator<Item = (usize, &NodeState, OverlayAddr)> {
        self.iter().filter_map(|(number, node)| Some((number, node, node.leads?)))
    }
}

impl NodeState {
    pub(super) fn find_list(&self, subgroup: OverlayAddr) -> Option<&MemberList> {
        self.lists.iter().find(|list| list.subgroup == subgroup)
    }

    /// Returns the leader of its home.
    pub(super) fn find_leader(&self) -> Option<usize> {
        self.lists.first()?.members.first().copied()
    }
}

/// Reads the state that a handle does not show.
fn read_protocol(network: &Network, number: usize, protocol: &Protocol) -> NodeState {
    let peers: Vec<_> = network.nodes.iter().map(|node| node.peer_id()).collect();
    let find = |peer: PeerId| peers.iter().position(|known| *known == peer).expect("all peers are nodes");
    let to_hop = |(peer, id)| Hop { peer: find(peer), id };
    let now = Time((network.net.elapsed() - network.starts[number]).as_micros() as u64);
    let subgroups = protocol.subgroups();
    let paths = protocol.paths();
    let directory = protocol.directory();
    let registrations = subgroups.registry_rows(now).filter(|(at, row)| *at == row.statement.subgroup);
    let rows = directory.list_rows().into_iter().map(|(number, payload, ends)| {
        let ends = ends.into_iter().map(|end| to_hop((end.last_relay, end.id))).collect();
        Row { number, file: read_name(&payload), ends }
    });
    NodeState {
        address: protocol.address(),
        predecessor: protocol.ring().predecessor().map(|member| find(member.contact.peer)),
        successors: protocol.ring().successors().iter().map(|member| find(member.contact.peer)).collect(),
        lists: subgroups.memberships().map(|membership| read_list(network, membership, find)).collect(),
        leads: subgroups.led_subgroup().map(Membership::subgroup),
        known_leaders: subgroups
            .leaders()
            .map(|row| (row.statement.subgroup, find(row.statement.contact.peer)))
            .collect(),
        registrations: registrations.map(|(at, row)| (at, find(row.statement.contact.peer))).collect(),
        publishing_path: paths.first_link(Purpose::Publishing).map(to_hop),
        own_paths: paths.list_first_links().into_iter().chain(paths.find_open_link()).map(to_hop).collect(),
        relayed_paths: paths.relayed_links().map(|(previous, next)| (to_hop(previous), to_hop(next))).collect(),
        path_ends: paths.all_ends().map(to_hop).collect(),
        delayed_breaks: paths.list_delayed_breaks().into_iter().map(to_hop).collect(),
        rows: rows.collect(),
        candidates: subgroups.followers().iter().map(|contact| find(contact.peer)).collect(),
        copied_rows: directory.list_copied_rows().into_iter().collect(),
        followers: peers.iter().copied().filter(|peer| protocol.catalogue().has_follower(*peer)).map(find).collect(),
        links: peers.iter().copied().filter(|peer| protocol.has_link(*peer)).map(find).collect(),
        open_servers: protocol.list_open_servers().into_iter().map(find).collect(),
        ..NodeState::default()
    }
}

fn read_list(network: &Network, membership: &Membership<PeerId>, find: impl Fn(PeerId) -> usize) -> MemberList {
    let list = &membership.list;
    let mut members = Vec::new();
    let mut outdated = Vec::new();
    for contact in list.members.iter().map(|member| &member.contact) {
        let member = find(contact.peer);
        let present = network.nodes[member].address();
        let mut stated = contact.addresses().filter_map(|bytes| Multiaddr::try_from(bytes.to_vec()).ok());
        if !stated.any(|address| address.with_p2p(contact.peer).as_ref() == Ok(&present)) {
            outdated.push(member);
        }
        members.push(member);
    }
    MemberList { subgroup: list.subgroup, term: list.term, version: list.version, members, outdated }
}

async fn read_removals(node: &Handle) -> BTreeSet<String> {
    let circle =
        neblo_behaviour::swarm::circle::describe(node).await.expect("the node runs").expect("it is in a circle");
    let mut removals = BTreeSet::new();
    for code in circle.codes {
        let key = HEXLOWER.encode(&code.key[code.key.len() - 4..]);
        if code.is_removed {
            removals.insert(format!("removal of {key}"));
        }
        if code.is_closed {
            removals.insert(format!("closing of {key}"));
        }
    }
    removals
}

fn read_posts(node: &Handle) -> BTreeSet<String> {
    let mut events = node.topic(TOPIC).expect("a circle has topics").read();
    let mut posts = BTreeSet::new();
    while let Some(Some(event)) = events.next().now_or_never() {
        if let TopicEvent::Posted(post) = event {
            posts.insert(read_name(post.payload()));
        }
    }
    posts
}

impl fmt::Display for MemberList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { subgroup, term, version, members, .. } = self;
        write!(f, "{members:?} of {subgroup:?} (term {term}, version {version})")
    }
}

/// Shows one line for each node.
impl fmt::Display for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, node) in self.iter() {
            let readiness = if node.is_ready { "ready" } else { "not ready" };
            let role = if node.leads.is_some() { "leader" } else { "member" };
            let lists: Vec<_> = node.lists.iter().map(MemberList::to_string).collect();
            let route = node.publishing_path.map(|first| paths::follow(self, number, first).0);
            write!(f, "{:13}node {number}: {readiness}, {role}, has {}, ", "", lists.join(" and "))?;
            writeln!(f, "publishes over {:?}, lists {} files", route.unwrap_or_default(), node.catalogue.len())?;
        }
        Ok(())
    }
}
