//! A node's membership of a network. It comes from founding one, or from a code.

pub(crate) mod own_addresses;

use std::collections::BTreeSet;

use data_encoding::HEXLOWER;
use libp2p::{Multiaddr, identity::Keypair};
use neblo_behaviour::swarm::circle::{self, Chain, CodeKey};
use serde::{Deserialize, Serialize};

use self::own_addresses::OwnAddresses;
use crate::address::find_dialable_peer;
use crate::code::{FounderKey, network::Network};
use crate::{code::JoinCode, error::Error, saved_state::SavedState};

/// A node's membership of a network. It has the network's secret, so keep it private.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Membership {
    /// The network's settings.
    pub network: Network,
    /// Members to join through, each ending in `/p2p/<peer id>`. Without any, the node creates the network.
    pub bootstrap: Vec<Multiaddr>,
    /// Whether the node has taken a code, and no member has let it in yet. Another code may then lead it anywhere.
    pub is_only_invited: bool,
    /// `None` if the network is no circle.
    pub circle: Option<Circle>,
}

/// A node's place in a circle, and the codes that it has made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Circle {
    /// The circle's name, as its founder typed it.
    pub(crate) title: String,
    /// The invitations from the founder to this node, in hex digits.
    chain: String,
    /// The first one comes first.
    pub(crate) codes: Vec<SavedCode>,
    /// The founder's key, if a recovery text has brought it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) founder_key: Option<FounderKey>,
    /// Whether this node has written or read a recovery text.
    #[serde(default)]
    pub(crate) has_recovery_text: bool,
    /// The addresses in that text, until this node has found the circle again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) addresses_to_try: Option<Vec<Multiaddr>>,
    #[serde(default)]
    pub(crate) addresses: OwnAddresses,
}

/// A code that this node has made. Its secret is not kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SavedCode {
    /// Its public key, in hex digits.
    key: String,
    pub(crate) name: Option<String>,
    pub(crate) people: u8,
    /// Seconds since 1970.
    pub(crate) made: u64,
    pub(crate) is_removed: bool,
    #[serde(default)]
    pub(crate) is_recovered: bool,
    /// Whether the founder's key has signed it, although this node is not at the start of its chain.
    #[serde(default)]
    pub(crate) is_founders: bool,
    /// Whether it was closed without a clock to compare, and its closing still lacks a time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_undated_closing: bool,
    /// Whether the node has closed it by itself, and its user has not done so since. The user then still hears of too many uses.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_closed_automatically: bool,
}

impl SavedCode {
    pub(crate) fn new(key: &CodeKey, made: u64) -> Self {
        let key = HEXLOWER.encode(key);
        Self {
            key,
            name: None,
            people: 1,
            made,
            is_removed: false,
            is_recovered: false,
            is_founders: false,
            has_undated_closing: false,
            is_closed_automatically: false,
        }
    }

    pub(crate) fn read_key(&self) -> CodeKey {
        HEXLOWER.decode(self.key.as_bytes()).ok().and_then(CodeKey::new).unwrap_or_default()
    }
}

impl Circle {
    pub(crate) fn new(chain: &Chain, title: &str) -> Self {
        Self {
            title: title.to_owned(),
            chain: HEXLOWER.encode(&chain.to_bytes()),
            codes: Vec::new(),
            founder_key: None,
            has_recovery_text: false,
            addresses_to_try: None,
            addresses: OwnAddresses::default(),
        }
    }

    /// Gives this node another place in the same circle. Of its codes, only those of the founder's key stay valid for it.
    pub(crate) fn set_chain(&mut self, chain: &Chain) -> Result<(), Error> {
        let was_first = self.read_chain()?.steps.is_empty();
        self.codes.iter_mut().for_each(|code| code.is_founders |= was_first);
        self.codes.retain(|code| code.is_founders);
        self.chain = HEXLOWER.encode(&chain.to_bytes());
        Ok(())
    }

    /// Returns whether the chain ends at this identity. It does not if the storage has lost the first one.
    pub(crate) fn is_for(&self, identity: &Keypair) -> bool {
        self.read_chain().is_ok_and(|chain| chain.member() == identity.public().encode_protobuf())
    }

    pub(crate) fn read_own_chain(&self, identity: &Keypair) -> Result<Chain, Error> {
        let chain = self.read_chain()?;
        if self.is_for(identity) { Ok(chain) } else { Err(Error::NewIdentity) }
    }

    pub(crate) fn read_chain(&self) -> Result<Chain, Error> {
        let bytes = HEXLOWER.decode(self.chain.as_bytes()).ok();
        bytes.and_then(|bytes| Chain::from_bytes(&bytes).ok()).ok_or(Error::DamagedPass)
    }

    /// Returns the circle as the protocol needs it.
    pub(crate) fn restore(&self, saved: &SavedState) -> Result<circle::Circle, Error> {
        Ok(circle::Circle::new(self.read_chain()?, saved.circle.clone()))
    }

    /// Returns whether this node has heard that one of its codes was taken back, or closed before it came. It checks all remembered signatures.
    pub(crate) fn is_removed(&self, identity: &Keypair, saved: &SavedState) -> bool {
        self.restore(saved).is_ok_and(|circle| circle::is_removed(identity, &circle))
    }
}

/// The risks of a code that a user has agreed to.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Consent {
    pub(crate) merge: bool,
    pub(crate) paper_policy: bool,
}

impl Membership {
    /// Describes the place in a network that is no circle.
    pub fn new(network: Network, bootstrap: Vec<Multiaddr>) -> Self {
        Self { network, bootstrap, is_only_invited: false, circle: None }
    }

    pub(crate) fn found(identity: &Keypair, network: Network, title: &str) -> Self {
        Self { circle: Some(Circle::new(&circle::found(identity), title)), ..Self::new(network, Vec::new()) }
    }

    /// Returns the place that a code gives to a node which had the place `before`.
    pub(crate) fn accept(
        before: Option<&Self>,
        (identity, saved): (&Keypair, &SavedState),
        code: &JoinCode,
        consent: Consent,
    ) -> Result<Self, Error> {
        let mut code = code.clone();
        code.peers.retain(|peer| peer.id != identity.public().to_peer_id());
        if code.peers.is_empty() {
            return Err(Error::OwnCode);
        }
        if code.network.has_paper_policy && !consent.paper_policy {
            return Err(Error::PaperPolicy);
        }
        let earlier = before.map_or(&[][..], |before| &before.bootstrap);
        let known = saved.known.iter().chain(earlier).filter_map(find_dialable_peer);
        let known: BTreeSet<_> = known.chain(saved.first_relays.iter().map(|(_, peer)| *peer)).collect();
        let own = before.and_then(|before| before.circle.as_ref());
        let own_founder = own.map(Circle::read_chain).transpose()?.map(|chain| chain.founder);
        // Any member knows the secret, and could otherwise lure a friend into a circle of false nodes.
        let is_same_circle = own_founder.as_ref() == code.pass.as_ref().map(|pass| &pass.invite.inviter.founder);
        // If no member has let this node in yet, there is nothing to lose. Its last code may have been too old.
        let member = before.filter(|before| !known.is_empty() && !before.is_only_invited);
        if let Some(Self { network, .. }) = member {
            if network.name != code.network.name || network.secret != code.network.secret || !is_same_circle {
                return Err(Error::OtherNetwork);
            }
            // Nobody can merge two circles.
            if code.pass.is_none() && !consent.merge && !code.peers.iter().any(|peer| known.contains(&peer.id)) {
                return Err(Error::MayMerge);
            }
        }
        let accept_pass = |pass: &crate::code::Pass| {
            let chain = circle::accept(identity, &pass.invite).ok_or(Error::WrongSignatures)?;
            let Some(mut own) = own.filter(|_| is_same_circle).cloned() else {
                return Ok(Circle::new(&chain, &pass.title));
            };
            // A member may only need the code's addresses. So it keeps its place, unless it has lost that.
            if !own.is_for(identity) || own.is_removed(identity, saved) {
                own.set_chain(&chain)?;
            }
            Ok::<_, Error>(own)
        };
        // New addresses go first, because they are the most likely to work.
        let mut bootstrap = code.bootstrap();
        let kept: Vec<_> = earlier.iter().filter(|address| !bootstrap.contains(address)).cloned().collect();
        bootstrap.extend(kept);
        let circle = code.pass.as_ref().map(accept_pass).transpose()?;
        Ok(Self { network: code.network, bootstrap, is_only_invited: member.is_none(), circle })
    }
}
