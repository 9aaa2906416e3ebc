//! `neblo-join:` codes, which contain everything needed to join a network.
//!
//! Version 1 has these fields in its envelope: flags, join cost, subgroup size and secret if flags say so, network name and number of
//! peers. For each peer it has the id, the number of addresses, and the addresses as binary multiaddrs. Names, ids and addresses start
//! with their length in one byte.
//!
//! Version 2 leads to a circle. Its title and its [`Invite`] come before those fields. The invite starts with its length in two bytes.

use std::{fmt, str::FromStr};

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use neblo_behaviour::{protocol::cost::MAX_JOIN_COST, swarm::circle::Invite};

use super::{
    address::bootstrap_peer,
    envelope::{self, CodeError, Fields, push_count, push_field},
    scheme::Scheme,
};
use crate::network::{
    NetworkSecret, Policy, USUAL_SUBGROUP_SIZE, check_network, check_title, split_full_name, write_full_name,
};

/// The prefix of a code.
pub const SCHEME: &str = Scheme::Invitation.prefix();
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

/// An invitation to a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invitation {
    /// Name of the network. A slash and the secret follow that of a closed one.
    pub network: String,
    /// Its join cost.
    pub join_cost: u8,
    /// Its path policy.
    pub policy: Policy,
    /// Number of members at which its subgroups are full.
    pub subgroup_size: u8,
    /// Peers to join through.
    pub peers: Vec<InvitedPeer>,
}

/// A whole code: the way to a network, and for a circle the right to enter it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct JoinCode {
    pub(crate) invitation: Invitation,
    pub(crate) circle: Option<CircleInvitation>,
    /// Whether the members meet through IPFS.
    pub(crate) meets: bool,
}

/// The part of a code that only circles have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CircleInvitation {
    /// The circle's name, as its founder typed it.
    pub(crate) title: String,
    pub(crate) invite: Invite,
}

/// A peer to join through.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvitedPeer {
    /// The peer.
    pub id: PeerId,
    /// Its addresses, without `/p2p/`.
    pub addresses: Vec<Multiaddr>,
}

/// The reason why a code cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvitationError {
    /// It is a link to content.
    #[error("this is a link to a file or folder, not an invitation")]
    Link,
    /// It is a link to a service.
    #[error("this is a link to a service, not an invitation")]
    Service,
    /// It is something else.
    #[error("this is not an invitation: those begin with {SCHEME}")]
    Other,
    /// It has an invalid character.
    #[error("the code is damaged: {0:?} at position {1} cannot be right")]
    Character(char, usize),
    /// Its end is missing.
    #[error("the end of the code is missing: {0} characters are there after {SCHEME}")]
    CutOff(usize),
    /// Some characters are wrong.
    #[error("the code is damaged: a character is wrong, or two changed places")]
    Checksum,
    /// It is from a newer version.
    #[error("the code comes from a newer version of neblo")]
    Newer,
    /// It is complete but invalid.
    #[error("the code is complete, but invalid: {0}")]
    Senseless(&'static str),
}

impl InvitationError {
    /// The next step for the user.
    pub fn hint(&self) -> &'static str {
        match self {
            Self::Link => Scheme::Content.hint(),
            Self::Service => Scheme::Connect.hint(),
            Self::Newer => "install the newest neblo, then join again",
            Self::Senseless(_) => "ask for a new code, made by `neblo invite`",
            _ => "copy the whole code again, as `neblo invite` printed it",
        }
    }
}

impl From<CodeError> for InvitationError {
    fn from(error: CodeError) -> Self {
        match error {
            CodeError::Foreign(None) => Self::Other,
            CodeError::Foreign(Some(Scheme::Connect)) => Self::Service,
            CodeError::Foreign(Some(_)) => Self::Link,
            CodeError::Character(c, at) => Self::Character(c, at),
            CodeError::CutOff(len) => Self::CutOff(len),
            CodeError::Checksum => Self::Checksum,
            CodeError::Newer => Self::Newer,
            CodeError::Senseless(why) => Self::Senseless(why),
        }
    }
}

impl Invitation {
    /// The addresses of all peers, in the format of `--bootstrap`.
    pub fn bootstrap(&self) -> Vec<Multiaddr> {
        let of = |peer: &InvitedPeer| {
            let id = peer.id;
            peer.addresses.iter().cloned().map(move |address| address.with(Protocol::P2p(id))).collect::<Vec<_>>()
        };
        self.peers.iter().flat_map(of).collect()
    }

    /// The network's name as people read it, and its secret if it is closed.
    pub(crate) fn split_network(&self) -> (&str, Option<NetworkSecret>) {
        split_full_name(&self.network)
    }

    /// Drops the third peer if the QR code would become too large.
    pub fn shortened(mut self) -> Self {
        self.peers.truncate(MAX_PEERS);
        if self.peers.len() == MAX_PEERS && self.to_string().len() > MAX_QR_LEN {
            self.peers.pop();
        }
        self
    }

    fn encode(&self, meets: bool) -> Vec<u8> {
        let has_usual_size = usize::from(self.subgroup_size) == USUAL_SUBGROUP_SIZE;
        let mut flags = if meets { FLAG_IPFS } else { 0 };
        if self.policy == Policy::Paper {
            flags |= FLAG_PAPER;
        }
        if !has_usual_size {
            flags |= FLAG_SUBGROUP_SIZE;
        }
        let (name, secret) = self.split_network();
        if secret.is_some() {
            flags |= FLAG_SECRET;
        }
        let mut bytes = vec![flags, self.join_cost];
        if !has_usual_size {
            bytes.push(self.subgroup_size);
        }
        if let Some(NetworkSecret(secret)) = secret {
            bytes.extend(secret);
        }
        push_field(&mut bytes, name.as_bytes());
        push_count(&mut bytes, self.peers.len());
        for peer in &self.peers {
            let id = peer.id.to_bytes();
            let key = id.strip_prefix(&ED25519).filter(|key| key.len() == KEY_LEN);
            push_field(&mut bytes, key.unwrap_or(&id));
            push_count(&mut bytes, peer.addresses.len());
            peer.addresses.iter().for_each(|address| push_field(&mut bytes, address.as_ref()));
        }
        bytes
    }

    /// Returns the invitation, and whether the members meet through IPFS.
    fn decode(fields: &[u8]) -> Result<(Self, bool), CodeError> {
        let senseless = CodeError::Senseless;
        let mut rest = Fields(fields);
        let flags = rest.read_byte()?;
        if flags & !(FLAG_PAPER | FLAG_SUBGROUP_SIZE | FLAG_SECRET | FLAG_IPFS) != 0 {
            return Err(CodeError::Newer);
        }
        let join_cost = rest.read_byte()?;
        let usual = u8::try_from(USUAL_SUBGROUP_SIZE).unwrap_or(u8::MAX);
        let subgroup_size = if flags & FLAG_SUBGROUP_SIZE == 0 { usual } else { rest.read_byte()? };
        let secret = if flags & FLAG_SECRET == 0 { None } else { Some(NetworkSecret(rest.read_array()?)) };
        let network = rest.read_field()?;
        let network = std::str::from_utf8(network).ok().filter(|name| check_network(name).is_ok());
        let mut peers = Vec::new();
        for _ in 0..rest.read_byte()? {
            peers.push(read_peer(&mut rest)?);
        }
        if !rest.0.is_empty() {
            return Err(senseless("it has more data than its version allows"));
        }
        if join_cost > MAX_JOIN_COST || !(2..=150).contains(&subgroup_size) {
            return Err(senseless("no network has such settings"));
        }
        if peers.is_empty() {
            return Err(senseless("it names no peer to join through"));
        }
        let policy = if flags & FLAG_PAPER == 0 { Policy::Hardened } else { Policy::Paper };
        let network = network.ok_or(senseless("the name of its network is malformed"))?;
        let meets = flags & FLAG_IPFS != 0;
        if meets && secret.is_none() {
            return Err(senseless("no network has such settings"));
        }
        Ok((Self { network: write_full_name(network, secret), join_cost, policy, subgroup_size, peers }, meets))
    }
}

fn read_peer(fields: &mut Fields<'_>) -> Result<InvitedPeer, CodeError> {
    let id = fields.read_field()?;
    let id = if id.len() == KEY_LEN { [&ED25519, id].concat() } else { id.to_vec() };
    let id = PeerId::from_bytes(&id).map_err(|_| CodeError::Senseless("a peer id is malformed"))?;
    let mut addresses = Vec::new();
    for _ in 0..fields.read_byte()? {
        let address = Multiaddr::try_from(fields.read_field()?.to_vec());
        let address = address.map_err(|_| CodeError::Senseless("an address is malformed"))?;
        bootstrap_peer(&address.clone().with(Protocol::P2p(id)))
            .map_err(|_| CodeError::Senseless("an address leads nowhere"))?;
        addresses.push(address);
    }
    if addresses.is_empty() {
        return Err(CodeError::Senseless("it does not say where a peer is"));
    }
    Ok(InvitedPeer { id, addresses })
}

impl fmt::Display for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&envelope::write(Scheme::Invitation, VERSION, &self.encode(false)))
    }
}

impl FromStr for Invitation {
    type Err = InvitationError;

    /// Parses a pasted code, in either case, with or without other words around it.
    fn from_str(text: &str) -> Result<Self, InvitationError> {
        text.parse().map(|code: JoinCode| code.invitation)
    }
}

impl CircleInvitation {
    fn decode(fields: &mut Fields<'_>) -> Result<Self, CodeError> {
        let title = std::str::from_utf8(fields.read_field()?).ok().filter(|title| check_title(title).is_ok());
        let title = title.ok_or(CodeError::Senseless("the name of its network is malformed"))?.to_owned();
        let len = usize::from(u16::from_be_bytes(fields.read_array()?));
        let invite = fields.0.split_off(..len).and_then(|bytes| Invite::from_bytes(bytes).ok());
        Ok(Self { title, invite: invite.ok_or(CodeError::Senseless("it does not say who invites"))? })
    }
}

impl fmt::Display for JoinCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let way = self.invitation.encode(self.meets);
        let Some(CircleInvitation { title, invite }) = &self.circle else {
            return f.write_str(&envelope::write(Scheme::Invitation, VERSION, &way));
        };
        let (mut bytes, invite) = (Vec::new(), invite.to_bytes());
        push_field(&mut bytes, title.as_bytes());
        bytes.extend(u16::try_from(invite.len()).unwrap_or(u16::MAX).to_be_bytes());
        bytes.extend(invite.into_iter().chain(way));
        f.write_str(&envelope::write(Scheme::Invitation, VERSION_FOR_CIRCLES, &bytes))
    }
}

impl FromStr for JoinCode {
    type Err = InvitationError;

    fn from_str(text: &str) -> Result<Self, InvitationError> {
        let (version, bytes) = envelope::read(Scheme::Invitation, text)?;
        let mut fields = Fields(&bytes);
        let circle = match version {
            VERSION => None,
            VERSION_FOR_CIRCLES => Some(CircleInvitation::decode(&mut fields)?),
            _ => return Err(InvitationError::Newer),
        };
        let (invitation, meets) = Invitation::decode(fields.0)?;
        Ok(Self { invitation, circle, meets })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use neblo_behaviour::swarm::circle;
    use neblo_fuzz::{Run, fuzz_tests};
    use proptest::prelude::*;

    const FIRST: &str = "12D3KooWD3eckifWpRn9wQpMG9R9hX3sD158z7EqHWmweQAJU5SA";

    fn peer(id: PeerId, addresses: &[&str]) -> InvitedPeer {
        InvitedPeer { id, addresses: addresses.iter().map(|it| it.parse().unwrap()).collect() }
    }

    fn invitation() -> Invitation {
        let both = ["/ip4/198.51.100.7/tcp/4001", "/ip4/198.51.100.7/udp/4001/quic-v1"];
        Invitation {
            network: "neblo".into(),
            join_cost: 20,
            policy: Policy::Hardened,
            subgroup_size: 75,
            peers: vec![peer(FIRST.parse().unwrap(), &both), peer(PeerId::random(), &both)],
        }
    }

    fn invite_to_circle() -> JoinCode {
        let founder = libp2p::identity::Keypair::generate_ed25519();
        let invite = circle::invite(&founder, &circle::found(&founder), 1).unwrap();
        JoinCode {
            meets: false,
            invitation: invitation(),
            circle: Some(CircleInvitation { title: "Familie Müller".into(), invite }),
        }
    }

    #[test]
    fn a_code_for_a_circle_reads_back_in_capitals() {
        let code = invite_to_circle();
        assert_eq!(code.to_string().to_uppercase().parse(), Ok(code));
    }

    #[test]
    fn a_code_holds_places_at_public_relays() {
        let mut code = JoinCode { meets: true, ..invite_to_circle() };
        code.invitation.network = write_full_name("chess", Some(NetworkSecret::draw()));
        let place = format!("/ip4/198.51.100.7/tcp/4001/p2p/{FIRST}/p2p-circuit");
        code.invitation.peers = vec![peer(PeerId::random(), &[&place])];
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
        let named = Invitation {
            network: write_full_name("chess", Some(NetworkSecret::draw())),
            join_cost: 3,
            policy: Policy::Paper,
            subgroup_size: 8,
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
        let three = Invitation { peers: (0..4).map(one).collect(), ..two };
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
    fn each_damage_is_named() {
        let text = invitation().to_string();
        let says = |text: &str, part: &str| {
            let error = text.parse::<Invitation>().unwrap_err();
            assert!(error.to_string().contains(part), "{text}: {error}");
        };
        says("", "not an invitation");
        says("neblo:5f1c", "a link");
        says("neblo-connect:aeah", "to a service");
        says("/ip4/127.0.0.1/tcp/1", "not an invitation");
        says(SCHEME, "0 characters");
        says(&text[..15], "end of the code is missing");
        says(&text[..text.len() - 1], "end of the code is missing");
        says(&text[..text.len() - 40], "end of the code is missing");
        says(&text.replacen(SCHEME, "neblo-join:1", 1), "'1' at position 1");
        let swapped = format!("{}{}{}", &text[..60], if &text[60..61] == "a" { "b" } else { "a" }, &text[61..]);
        says(&swapped, "a character is wrong");
        says(&format!("{}{}a", &text[..60], &text[61..]), "a character is wrong");
    }

    #[test]
    fn later_versions_and_senseless_codes_are_told_apart() {
        let good = invitation().encode(false);
        let with = |at: usize, byte: u8| {
            let mut fields = good.clone();
            fields[at] = byte;
            code(&fields).parse::<Invitation>().unwrap_err()
        };
        assert_eq!(envelope::write(Scheme::Invitation, 99, &good).parse::<Invitation>(), Err(InvitationError::Newer));
        assert_eq!(with(0, 16), InvitationError::Newer);
        assert!(with(0, FLAG_IPFS).to_string().contains("settings"), "an open network cannot meet");
        assert!(with(1, 31).to_string().contains("settings"));
        assert!(with(3, b' ').to_string().contains("name"));
        assert!(with(8, 1).to_string().contains("more data"));
        assert!(with(8, 3).to_string().contains("absent"));
    }

    proptest! {
        #[test]
        fn parsing_never_panics(text in "\\PC*", bytes: Vec<u8>) {
            let _ = text.parse::<Invitation>();
            let _ = format!("{SCHEME}{text}").parse::<Invitation>();
            let _ = code(&bytes).parse::<Invitation>();
        }
    }

    fn fuzz(run: Run) {
        let small = Invitation { subgroup_size: 8, policy: Policy::Paper, ..invitation() };
        let samples = [invitation().encode(false), small.encode(false)];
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
