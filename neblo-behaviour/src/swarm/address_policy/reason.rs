//! An own address, with the reason for its rank.

use libp2p_core::Multiaddr;

use super::scope::{Scope, classify};

/// The reason why a node tells one of its addresses, or withholds it. The best comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum AddressReason {
    /// The user announces it.
    Announced,
    /// The router forwards it.
    Mapped,
    /// Another node has connected to it.
    Tested,
    /// The machine has a public IPv4 address, and no test has found a firewall.
    Presumed,
    /// The user announces it, but the router names another address.
    Contradicted,
    /// It works in the home network.
    Home,
    /// It works inside a VPN.
    Overlay,
    /// It is public, but a firewall may block it.
    Untested,
    /// Its interface does not lead to the internet.
    Secondary,
    /// No address has this reason. One in the home network beside a VPN is `Secondary`.
    HomeBesideVpn,
    /// It is a privacy address, and a stable one is told in its place.
    Temporary,
    /// The system has deprecated it, or its interface is down.
    Deprecated,
    /// Only this machine's containers reach it.
    Container,
    /// It works on this machine.
    Loopback,
    /// It lies beside a VPN, where the node is silent.
    BesideVpn,
    /// Nobody can dial it.
    Undialable,
    /// It is public, and no peer has seen this node there. Only the user's codes and messages name it.
    Unseen,
    /// The user hides the home.
    Hidden,
}

impl AddressReason {
    /// Whether others can dial the address from outside, as far as the node knows.
    pub fn is_external(self) -> bool {
        self <= Self::Contradicted
    }

    /// Whether the node tells the address even if it has others.
    pub fn is_preferred(self) -> bool {
        self <= Self::Secondary
    }
}

/// An address of this node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OwnAddress {
    /// The address, without the peer id.
    pub address: Multiaddr,
    /// Why the node tells it, or withholds it.
    pub reason: AddressReason,
}

impl OwnAddress {
    /// Returns from where it works. A public address that may be blocked counts as private.
    pub(super) fn find_scope(&self) -> Option<Scope> {
        let scope = classify(&self.address)?;
        Some(if self.reason.is_external() { scope } else { scope.min(Scope::Private) })
    }
}
