//! `neblo-join:` codes, which contain everything needed to join a network.
//!
//! Version 1 has these fields in its envelope: flags, join cost, subgroup size and secret if flags say so, network name and number of
//! peers. For each peer it has the id, the number of addresses, and the addresses as binary multiaddrs. Names, ids and addresses start
//! with their length in one byte.
//!
//! Version 2 leads to a circle. Its title and its [`Invite`] come before those fields. The invite starts with its length in two bytes.

use std::{fmt, str::FromStr};

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use neblo_behaviour::swarm::circle::Invite;
use neblo_protocol::cost::MAX_JOIN_COST;

use super::network::{Network, NetworkSecret, USUAL_SUBGROUP_SIZE, is_network_name, is_title};
use super::{
    CodeError, Scheme,
    envelope::{self, Fields, push_count, push_field, push_long_field},
};
use crate::address::find_dialable_peer;

/// Most peers in a code.
pub const MAX_PEERS: usize = 3;
/// Most addresses of a peer in a code.
pub const MAX_ADDRESSES: usize = 2;

/// Longest code with a third peer. In capitals, it fits a QR code of version 8, which is 49 modules wide.
const MAX_QR_LEN: usize = 279;
const VERSION: u8 = 1;
const VERSION_FOR_CIRCLES: u8 = 2;
/// Set if the network uses the paper's path policy.
const FLAG_PAPER: u8 = 1;
/// Set if the code has a subgroup size, because it is not the default.
const FLAG_SUBGROUP_SIZE: u8 = 2;
/// Set if the network is closed.
const FLAG_SECRET: u8 = 4;
/// Set if the members meet through IPFS.
const FLAG_IPFS: u8 = 8;
/// Prefix of an Ed25519 peer id before its key.
const ED25519: [u8; 6] = [0x00, 0x24, 0x08, 0x01, 0x12, 0x20];
/// Bytes of an Ed25519 key. The code has only the key of such an id.
const KEY_LEN: usize = 32;

/// A `neblo-join:` code: the way to a network, and for a circle the right to enter it. Parse it from pasted text.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JoinCode {
    /// The network's settings.
    pub network: Network,
    /// Peers to join through.
    pub peers: Vec<InvitedPeer>,
    /// Whether the members meet through IPFS.
    pub meets: bool,
    pub(crate) pass: Option<Pass>,
}

/// The part of a code that only circles have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pass {
    /// The circle's name, as its founder typed it.
    pub(crate) title: String,
    pub(crate) invite: Invite,
}

/// A peer to join through.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InvitedPeer {
    /// The peer.
    pub id: PeerId,
    /// Its addresses, without `/p2p/`.
    pub addresses: Vec<Multiaddr>,
}

impl InvitedPeer {
    /// Names a peer.
    pub fn new(id: PeerId, addresses: Vec<Multiaddr>) -> Self {
        Self { id, addresses }
    }
}

impl JoinCode {
    /// Creates a code without a pass. For a circle, call [`Host::invite`](crate::Host::invite).
    pub fn new(network: Network, peers: Vec<InvitedPeer>) -> Self {
        Self { network, peers, meets: false, pass: None }
    }

    /// Returns the title of its circle, or `None` if the network is no circle.
    pub fn title(&self) -> Option<&str> {
        self.pass.as_ref().map(|pass| pass.title.as_str())
    }

    /// Returns the number of people that it is for, or `None` if the network is no circle. 0 counts them as one with their inviter.
    pub fn people(&self) -> Option<u8> {
        self.pass.as_ref().map(|pass| pass.invite.people)
    }

    /// Returns the addresses of all peers, each ending in `/p2p/<peer id>`.
    pub fn bootstrap(&self) -> Vec<Multiaddr> {
        list_addresses(&self.peers)
    }

    /// Drops the third peer if the QR code would become too large.
    #[must_use]
    pub fn shortened(mut self) -> Self {
        self.peers.truncate(MAX_PEERS);
        if self.peers.len() == MAX_PEERS && self.to_string().len() > MAX_QR_LEN {
            self.peers.pop();
        }
        self
    }

    fn encode(&self) -> Vec<u8> {
        let Network { name, secret, join_cost, subgroup_size, has_paper_policy } = self.network.clone();
        let has_usual_size = usize::from(subgroup_size) == USUAL_SUBGROUP_SIZE;
        let mut flags = if self.meets { FLAG_IPFS } else { 0 };
        if has_paper_policy {
            flags |= FLAG_PAPER;
        }
        if !has_usual_size {
            flags |= FLAG_SUBGROUP_SIZE;
        }
        if secret.is_some() {
            flags |= FLAG_SECRET;
        }
        let mut bytes = vec![flags, join_cost];
        if !has_usual_size {
            bytes.push(subgroup_size);
        }
        if let Some(NetworkSecret(secret)) = secret {
            bytes.extend(secret);
        }
        push_field(&mut bytes, name.as_bytes());
        push_peers(&mut bytes, &self.peers);
        bytes
    }

    fn decode(fields: &[u8], pass: Option<Pass>) -> Result<Self, CodeError> {
        let invalid = CodeError::Invalid;
        let mut rest = Fields(fields);
        let flags = rest.read_byte()?;
        if flags & !(FLAG_PAPER | FLAG_SUBGROUP_SIZE | FLAG_SECRET | FLAG_IPFS) != 0 {
            return Err(CodeError::Newer);
        }
        let join_cost = rest.read_byte()?;
        let usual = u8::try_from(USUAL_SUBGROUP_SIZE).unwrap_or(u8::MAX);
        let subgroup_size = if flags & FLAG_SUBGROUP_SIZE == 0 { usual } else { rest.read_byte()? };
        let secret = if flags & FLAG_SECRET == 0 { None } else { Some(NetworkSecret(rest.read_array()?)) };
        let name = rest.read_name(is_network_name)?;
        let peers = read_peers(&mut rest)?;
        if !rest.0.is_empty() {
            return Err(invalid("it has more data than its version allows"));
        }
        if join_cost > MAX_JOIN_COST || !(2..=150).contains(&subgroup_size) {
            return Err(invalid("no network has such settings"));
        }
        if peers.is_empty() {
            return Err(invalid("it names no peer to join through"));
        }
        let has_paper_policy = flags & FLAG_PAPER != 0;
        let meets = flags & FLAG_IPFS != 0;
        if meets && secret.is_none() {
            return Err(invalid("no network has such settings"));
        }
        Ok(Self { network: Network { name, secret, join_cost, subgroup_size, has_paper_policy }, peers, meets, pass })
    }
}

pub(super) fn list_addresses(peers: &[InvitedPeer]) -> Vec<Multiaddr> {
    peers
        .iter()
        .flat_map(|peer| peer.addresses.iter().map(|address| address.clone().with(Protocol::P2p(peer.id))))
        .collect()
}

pub(super) fn push_peers(to: &mut Vec<u8>, peers: &[InvitedPeer]) {
    push_count(to, peers.len());
    for peer in peers {
        let id = peer.id.to_bytes();
        let key = id.strip_prefix(&ED25519).filter(|key| key.len() == KEY_LEN);
        push_field(to, key.unwrap_or(&id));
        push_count(to, peer.addresses.len());
        peer.addresses.iter().for_each(|address| push_field(to, address.as_ref()));
    }
}

pub(super) fn read_peers(fields: &mut Fields<'_>) -> Result<Vec<InvitedPeer>, CodeError> {
    (0..fields.read_byte()?).map(|_| read_peer(fields)).collect()
}

fn read_peer(fields: &mut Fields<'_>) -> Result<InvitedPeer, CodeError> {
    let id = fields.read_field()?;
    let id = if id.len() == KEY_LEN { [&ED25519, id].concat() } else { id.to_vec() };
    let id = PeerId::from_bytes(&id).map_err(|_| CodeError::Invalid("a peer id is malformed"))?;
    let mut addresses = Vec::new();
    for _ in 0..fields.read_byte()? {
        let address = Multiaddr::try_from(fields.read_field()?.to_vec());
        let address = address.map_err(|_| CodeError::Invalid("an address is malformed"))?;
        find_dialable_peer(&address.clone().with(Protocol::P2p(id)))
            .ok_or(CodeError::Invalid("an address leads nowhere"))?;
        addresses.push(address);
    }
    if addresses.is_empty() {
        return Err(CodeError::Invalid("it does not say where a peer is"));
    }
    Ok(InvitedPeer { id, addresses })
}

impl Pass {
    fn decode(fields: &mut Fields<'_>) -> Result<Self, CodeError> {
        let title = fields.read_name(is_title)?;
        let invite = Invite::from_bytes(fields.read_long_field()?).ok();
        Ok(Self { title, invite: invite.ok_or(CodeError::Invalid("it does not say who invites"))? })
    }
}

impl fmt::Display for JoinCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let way = self.encode();
        let Some(Pass { title, invite }) = &self.pass else {
            return f.write_str(&envelope::write(Scheme::Invitation, VERSION, &way));
        };
        let mut bytes = Vec::new();
        push_field(&mut bytes, title.as_bytes());
        push_long_field(&mut bytes, &invite.to_bytes());
        bytes.extend(way);
        f.write_str(&envelope::write(Scheme::Invitation, VERSION_FOR_CIRCLES, &bytes))
    }
}

impl FromStr for JoinCode {
    type Err = CodeError;

    /// Parses a pasted code, in either case, with or without other words around it.
    fn from_str(text: &str) -> Result<Self, CodeError> {
        let (version, bytes) = envelope::read(Scheme::Invitation, text)?;
        let mut fields = Fields(&bytes);
        let pass = match version {
            VERSION => None,
            VERSION_FOR_CIRCLES => Some(Pass::decode(&mut fields)?),
            _ => return Err(CodeError::Newer),
        };
        Self::decode(fields.0, pass)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use neblo_behaviour::swarm::circle;
    use neblo_fuzz::{Run, fuzz_tests};
    use proptest::prelude::*;

    const SCHEME: &str = Scheme::Invitation.prefix();
    const FIRST: &str = "12D3KooWD3eckifWpRn9wQpMG9R9hX3sD158z7EqHWmweQAJU5SA";

    fn peer(id: PeerId, addresses: &[&str]) -> InvitedPeer {
        InvitedPeer { id, addresses: addresses.iter().map(|it| it.parse().unwrap()).collect() }
    }

    fn invitation() -> JoinCode {
        let both = ["/ip4/198.51.100.7/tcp/4001", "/ip4/198.51.100.7/udp/4001/quic-v1"];
        JoinCode::new(Network::new("neblo"), vec![peer(FIRST.parse().unwrap(), &both), peer(PeerId::random(), &both)])
    }

    fn invite_to_circle() -> JoinCode {
        let founder = libp2p::identity::Keypair::generate_ed25519();
        let invite = circle::invite(&founder, &circle::found(&founder), 1).unwrap();
        JoinCode { pass: Some(Pass { title: "Familie Müller".into(), invite }), ..invitation() }
    }

    #[test]
    fn a_code_for_a_circle_reads_back_in_capitals() {
        let code = invite_to_circle();
        assert_eq!(code.to_string().to_uppercase().parse(), Ok(code));
    }

    #[test]
    fn a_code_holds_places_at_public_relays() {
        let mut code = JoinCode { meets: true, ..invite_to_circle() };
        code.network.secret = Some(NetworkSecret::draw());
        let place = format!("/ip4/198.51.100.7/tcp/4001/p2p/{FIRST}/p2p-circuit");
        code.peers = vec![peer(PeerId::random(), &[&place])];
        assert_eq!(code.to_string().parse(), Ok(code));
    }

    /// A code with a valid envelope around these fields.
    fn code(fields: &[u8]) -> String {
        envelope::write(Scheme::Invitation, VERSION, fields)
    }

    #[test]
    fn a_code_is_short_and_reads_back() {
        let usual = invitation();
        let text = usual.to_string();
        assert!((180..=220).contains(&text.len()), "{} characters", text.len());
        assert_eq!(text.parse(), Ok(usual.clone()));
        let named = JoinCode {
            network: Network {
                name: "chess".into(),
                secret: Some(NetworkSecret::draw()),
                join_cost: 3,
                subgroup_size: 8,
                has_paper_policy: true,
            },
            meets: false,
            pass: None,
            peers: vec![peer(PeerId::random(), &["/dns4/home.example.org/tcp/4001", "/ip6/2001:db8::1/tcp/4001"])],
        };
        assert_eq!(named.to_string().parse(), Ok(named));
        assert!(usual.bootstrap()[0].to_string().ends_with(&format!("/tcp/4001/p2p/{FIRST}")));
    }

    #[test]
    fn the_form_of_version_1_stays() {
        let mut invitation = invitation();
        invitation.peers.truncate(1);
        let data = "aeaeoaauavxgkytmn4asal72gwuz2or47oyxxn6b3rkwdmmkrxgkjxzy3rqt5kczyn7lcm3laieajrrtmqdqmd5bbmcmmm3ea6iqed5bzub3gngciu";
        assert_eq!(invitation.to_string(), format!("{SCHEME}{data}"));
    }

    #[test]
    fn a_third_peer_is_left_out_when_it_makes_the_code_long() {
        let mut invitation = invitation();
        let two = invitation.clone();
        invitation.peers.push(invitation.peers[0].clone());
        assert_eq!(invitation.shortened(), two);
        let one = |_| peer(PeerId::random(), &["/ip4/198.51.100.7/tcp/4001"]);
        let three = JoinCode { peers: (0..4).map(one).collect(), ..two };
        assert_eq!(three.shortened().peers.len(), 3);
    }

    #[test]
    fn a_pasted_code_reads_back() {
        let invitation = invitation();
        let text = invitation.to_string();
        let (begin, end) = text.split_at(70);
        for pasted in [
            text.to_uppercase(),
            format!("\"{text}\"\n"),
            format!("<{text}>."),
            format!("{begin}\r\n{end}"),
            format!("> {begin}\n> {end}\n"),
            format!("{begin}\u{200b}{end}\u{feff}"),
            text.replace("neblo-join:", "Neblo\u{2011}join: "),
            format!("join us: neblo join {text} , it is easy - and free"),
        ] {
            assert_eq!(pasted.parse(), Ok(invitation.clone()), "{pasted:?}");
        }
    }

    #[test]
    fn later_versions_and_invalid_codes_are_told_apart() {
        let good = invitation().encode();
        let with = |at: usize, byte: u8| {
            let mut fields = good.clone();
            fields[at] = byte;
            code(&fields).parse::<JoinCode>().unwrap_err()
        };
        assert_eq!(envelope::write(Scheme::Invitation, 99, &good).parse::<JoinCode>(), Err(CodeError::Newer));
        assert_eq!(with(0, 16), CodeError::Newer);
        assert!(with(0, FLAG_IPFS).to_string().contains("settings"), "an open network cannot meet");
        assert!(with(1, 31).to_string().contains("settings"));
        assert!(with(3, b' ').to_string().contains("name"));
        assert!(with(8, 1).to_string().contains("more data"));
        assert!(with(8, 3).to_string().contains("absent"));
    }

    proptest! {
        #[test]
        fn parsing_never_panics(text in "\\PC*", bytes: Vec<u8>) {
            let _ = text.parse::<JoinCode>();
            let _ = format!("{SCHEME}{text}").parse::<JoinCode>();
            let _ = code(&bytes).parse::<JoinCode>();
        }
    }

    fn fuzz(run: Run) {
        let small = JoinCode {
            network: Network { subgroup_size: 8, has_paper_policy: true, ..Network::new("neblo") },
            ..invitation()
        };
        let samples = [invitation().encode(), small.encode()];
        // Length and checksum are right here. Otherwise, no damaged code would get any further.
        run.fuzz("invitation", &samples, |fields| reads_back(&code(fields)));
        let (_, in_circle) = envelope::read(Scheme::Invitation, &invite_to_circle().to_string()).unwrap();
        run.fuzz("invitation to a circle", &[in_circle], |fields| {
            reads_back(&envelope::write(Scheme::Invitation, VERSION_FOR_CIRCLES, fields))
        });
        run.fuzz_text("pasted invitation", &[format!("join us: {}", invitation())], reads_back);
    }

    /// Returns whether a text is an invitation, which must then read back.
    fn reads_back(text: &str) -> bool {
        let Ok(code) = text.parse::<JoinCode>() else { return false };
        assert_eq!(code.to_string().parse(), Ok(code));
        true
    }

    fuzz_tests!(fuzz);
}
