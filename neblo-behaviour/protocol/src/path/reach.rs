//! Which peers can connect to each other, by their addresses.

use crate::context::{Contact, Peer};
use crate::prefix::{IpVersion, is_circuit, read_ip_version};

/// How a peer can connect to others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Reach {
    /// Whether others can dial it.
    pub(super) is_dialable: bool,
    /// Whether it uses IPv4, as far as others know.
    pub(super) v4: bool,
    /// Whether it uses IPv6, as far as others know.
    pub(super) v6: bool,
}

impl Default for Reach {
    fn default() -> Self {
        Self { is_dialable: true, v4: true, v6: true }
    }
}

impl Reach {
    /// Reads the addresses of a peer. Host names may stand for both IP versions, and home nodes may use both.
    pub(super) fn of<P: Peer>(contact: &Contact<P>) -> Self {
        let mut reach = Self { is_dialable: false, v4: false, v6: false };
        for address in contact.addresses().filter(|address| !is_circuit(address)) {
            let version = read_ip_version(address);
            reach.is_dialable = true;
            reach.v4 |= version != Some(IpVersion::V6);
            reach.v6 |= version != Some(IpVersion::V4);
        }
        if reach.is_dialable { reach } else { Self { is_dialable: false, ..Self::default() } }
    }

    /// Adds an IP version that the peer uses.
    pub(super) fn add(&mut self, version: IpVersion) {
        match version {
            IpVersion::V4 => self.v4 = true,
            IpVersion::V6 => self.v6 = true,
        }
    }

    /// Returns whether one of two peers can dial the other.
    pub(super) fn can_dial(self, other: Self) -> bool {
        (self.is_dialable || other.is_dialable) && (self.v4 && other.v4 || self.v6 && other.v6)
    }

    /// Returns whether this peer can connect to another at all, if only through a circuit.
    pub(super) fn can_connect<P: Peer>(self, other: &Contact<P>) -> bool {
        self.can_dial(Self::of(other)) || other.addresses().any(is_circuit)
    }
}

/// Returns whether anybody can connect to a peer. That is a need of last relays, which meet those of other paths.
///
/// IPv4 is the version that more peers use.
pub(super) fn is_open_to_all<P: Peer>(contact: &Contact<P>) -> bool {
    Reach { is_dialable: false, v4: true, v6: false }.can_connect(contact)
}

#[cfg(test)]
mod tests {
    use super::*;

    const V4: &[u8] = &[4, 203, 0, 113, 7, 6, 0, 80];
    const V6: &[u8] = &[41, 32, 1, 13, 184, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 6, 0, 80];
    /// `/ip4/203.0.113.7/tcp/80/p2p-circuit`.
    const RELAYED: &[u8] = &[4, 203, 0, 113, 7, 6, 0, 80, 162, 2];

    #[test]
    fn peers_connect_if_one_can_be_dialled_with_a_common_ip_version() {
        let reach =
            |addresses: &[&[u8]]| Reach::of(&Contact::new(1u32, addresses.iter().map(|it| it.to_vec()).collect()));
        let [v4, v6, both, home, silent] = [&[V4][..], &[V6], &[V4, V6], &[RELAYED], &[]].map(reach);
        for (one, other, expected) in [
            (v4, v4, true),
            (v4, v6, false),
            (v4, both, true),
            (v6, both, true),
            (v4, home, true),
            (v6, home, true),
            (home, home, false),
            (home, silent, false),
        ] {
            assert_eq!([one.can_dial(other), other.can_dial(one)], [expected; 2], "{one:?} {other:?}");
        }
        let contact = |addresses: &[&[u8]]| Contact::new(1u32, addresses.iter().map(|it| it.to_vec()).collect());
        let others = [&[V4][..], &[V6], &[RELAYED], &[V6, RELAYED], &[]].map(contact);
        assert_eq!(others.each_ref().map(|other| home.can_connect(other)), [true, true, true, true, false]);
        assert_eq!(others.each_ref().map(is_open_to_all), [true, false, true, true, false]);
        // `/dns/x/tcp/80`.
        let named: &[u8] = &[53, 1, b'x', 6, 0, 80];
        assert_eq!([reach(&[named]), reach(&[V6, named])], [both; 2]);
    }
}
