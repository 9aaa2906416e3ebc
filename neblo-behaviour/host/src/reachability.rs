//! How others reach a host, and what would improve that.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use libp2p::PeerId;
#[doc(inline)]
pub use neblo_behaviour::internal::address_policy::{AddressReason, Obstacle, OwnAddress, Veto};

/// How others reach a host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reachability {
    /// The best way in.
    pub state: Reached,
    /// The circuit relays that keep a reservation for this node.
    pub relays: Vec<PeerId>,
    /// Whether the router uses a new port for each connection. Few peers can then punch a hole.
    pub changes_ports: bool,
    /// Number of peers that are connected directly.
    pub direct: usize,
    /// Number of peers that are connected only through a relay.
    pub relayed: usize,
    /// Whether anybody from another network has reached this node directly since its start.
    pub is_tested: bool,
    /// Advice on how to become reachable directly.
    pub advice: Option<Advice>,
    /// The router's answer for IPv4.
    pub router_v4: RouterAnswer,
    /// The router's answer for IPv6.
    pub router_v6: RouterAnswer,
    /// A lack of reservations at circuit relays.
    pub shortage: Option<Shortage>,
    /// The state of meeting through IPFS, if that is on.
    pub ipfs: Option<IpfsState>,
    /// Number of friends that are connected only through public relays. Those carry no streams.
    pub cut_off: usize,
    /// Whether the router or IPFS may soon give this node a better address.
    pub awaits_address: bool,
    /// Whether a peer from another network has dialled this node directly, and is still connected.
    pub has_callers: bool,
    /// A fault of this machine's network, or of an announced address.
    pub obstacle: Option<Obstacle>,
    /// The interface of the VPN that carries this node's traffic.
    pub vpn: Option<String>,
    /// All addresses of this node, each with the reason why it is told or withheld. Do not pass them on.
    pub addresses: Vec<OwnAddress>,
}

/// The way in which others reach a host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reached {
    /// Not known yet.
    #[default]
    Checking,
    /// At a public address of this machine.
    Public,
    /// At a port that the router forwards.
    Forwarded,
    /// Through relays.
    Relayed,
    /// Only from this machine or the home network: no peer outside is connected.
    Local,
    /// Not at all: no relay has room.
    Unreachable,
}

/// A step that lets others dial a host.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Advice {
    /// Forward these ports in the router, or let it do so on request.
    ForwardPorts(IpAddr, Vec<Port>),
    /// The same for a TCP port of the first node. Nobody can tell it its public address yet, so its user must also announce that.
    ForwardAndAnnounce(Ipv4Addr, u16),
    /// Let these ports through the firewall.
    OpenFirewall(Vec<Port>),
    /// The router has no public address. Ask the provider for one, or forward these ports in the outer router too.
    GetPublicAddress(Vec<Port>),
    /// Nobody comes in at the forwarded ports. If others cannot join, check them, and this machine's firewall.
    CheckForwarding(IpAddr, Vec<Port>),
    /// Nobody comes in at the public address. If others cannot join, check the firewall.
    CheckFirewall(Vec<Port>),
    /// A VPN keeps others out. Turn it off, or let a friend be the reachable one.
    LeaveVpn,
    /// The node hides its home, so nobody can join through it. Let a friend be the reachable one.
    FindReachableFriend,
    /// The router names an address at which no peer has seen this node. Announce it only if friends may know it.
    AnnounceUnseen,
}

/// A port on which a host listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Port {
    /// Its address on this machine.
    pub inside: SocketAddr,
    /// TCP, or else UDP.
    pub is_tcp: bool,
}

/// A port that the router forwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Lease {
    /// The port on this machine.
    pub port: Port,
    /// The address that leads there.
    pub outside: SocketAddr,
    /// Its lifetime. `None` if it lasts until the host closes it.
    pub lasts: Option<Duration>,
}

/// The router's answer for one IP version. It names its protocol: `UPnP`, `PCP` or `NAT-PMP`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum RouterAnswer {
    /// This machine is behind no router, or may not ask it.
    #[default]
    NotAsked,
    /// The first answer may still come.
    Awaited,
    /// It speaks none of the protocols.
    Silent,
    /// Its own address is private. It is behind another router, or its provider shares one address among many.
    Private(&'static str),
    /// It names no address. That one is private, or the router is offline.
    NoAddress(&'static str),
    /// It forwards ports, or refuses to. It may grant one port and refuse the other.
    Given(&'static str, Vec<Lease>, Option<Refusal>),
    /// It names an address at which no peer has seen this node, as with a VPN in the router. So the node keeps no port open.
    Unseen(&'static str),
}

/// The reason why a router does not forward a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// Its settings forbid it.
    #[error("not allowed")]
    NotAllowed,
    /// It has no address outside.
    #[error("it names no address")]
    NoAddress,
    /// All ports that the host has asked for are taken.
    #[error("no port is free")]
    NoFreePort,
    /// It forwards a port only under its own number, and that one is taken.
    #[error("the port is taken")]
    PortTaken,
    /// The request has come from another address than this machine's.
    #[error("another router is in between")]
    AddressMismatch,
    /// It rejects the form of the request.
    #[error("it does not understand the request")]
    Unsupported,
    /// Its answer cannot be parsed.
    #[error("its answer makes no sense")]
    Malformed,
    /// It has stopped answering.
    #[error("no answer")]
    NoAnswer,
    /// Another error code of UPnP.
    #[error("error {0}")]
    Code(u16),
}

impl Refusal {
    /// Returns whether the router may grant the same request later, without a change of its settings.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::NoAddress | Self::NoFreePort | Self::PortTaken | Self::NoAnswer)
    }
}

/// A lack of reservations at circuit relays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[doc(alias("reservation"))]
pub enum Shortage {
    /// This node has so many reservations for others, and all are taken.
    OwnPlacesTaken(usize),
    /// This node has no reservation, and so many relays are full.
    RelaysFull(usize),
}

/// The state of meeting through IPFS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum IpfsState {
    /// The first search has not ended.
    Searching,
    /// No host has answered the last search.
    Unanswered,
    /// This node needs a public relay, and has none yet.
    NoPlace,
    /// So many public relays keep a reservation for this node.
    Relayed(usize),
    /// This node needs no public relay, but no search has found its note yet.
    Announcing,
    /// This node needs no public relay, and friends find it in the DHT.
    Findable,
}
