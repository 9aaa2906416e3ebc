//! Makes another computer the founder.
//!
//! The new computer keeps its own identity. It signs itself a code with the founder's key, as for a further computer of the founder. So
//! the old computer keeps a peer id of its own, and the members accept the new one.

use libp2p::identity::Keypair;
use neblo_behaviour::internal::address_policy::choose_for_recovery;
use neblo_behaviour::swarm::circle;

use super::peers::choose_invited_peers;
use super::{Circle, Membership};
use crate::code::{FounderKey, RecoveryText};
use crate::{error::Error, host::Host, saved_state::SavedState};

impl Circle {
    /// Returns the founder's key, if this node has founded the circle or has recovered it.
    pub(crate) fn find_founder_key(&self, identity: &Keypair) -> Option<Keypair> {
        let founder = self.read_chain().ok()?.founder;
        let keys = [Some(identity.clone()), self.founder_key.as_ref().and_then(FounderKey::to_keypair)];
        keys.into_iter().flatten().find(|key| key.public().encode_protobuf() == *founder)
    }

    /// Gives a new identity its place, if this node has the founder's key. Returns whether anything has changed.
    pub(crate) fn renew_pass(&mut self, identity: &Keypair, secret: [u8; 16]) -> Result<bool, Error> {
        match self.find_founder_key(identity).filter(|_| !self.is_for(identity)) {
            Some(founder) => self.set_chain(&sign_own_chain(&founder, identity, secret)?).map(|()| true),
            None => Ok(false),
        }
    }
}

/// Makes an identity a further computer of the founder, by a code with this random `secret`.
fn sign_own_chain(founder: &Keypair, identity: &Keypair, secret: [u8; 16]) -> Result<circle::Chain, Error> {
    let first = circle::found(founder);
    if founder.public() == identity.public() {
        return Ok(first);
    }
    let invite = circle::invite_with_secret(founder, &first, 0, secret);
    invite.and_then(|it| circle::accept(identity, &it)).ok_or(Error::WrongSignatures)
}

impl Membership {
    /// Returns the place that a recovery text gives to a node which had the place `before`.
    pub(crate) fn recover(
        before: Option<&Self>,
        (identity, saved): (&Keypair, &SavedState),
        text: &RecoveryText,
        secret: [u8; 16],
    ) -> Result<Self, Error> {
        let founder = text.key.to_keypair().ok_or(Error::WrongSignatures)?;
        let chain = sign_own_chain(&founder, identity, secret)?;
        let own = before.and_then(|before| before.circle.as_ref());
        let same = own.filter(|own| own.read_chain().is_ok_and(|own| own.founder == chain.founder));
        let is_member = own.is_some() || !saved.known.is_empty();
        if same.is_none() && is_member && before.is_some_and(|before| !before.is_only_invited) {
            return Err(Error::OtherNetwork);
        }
        let mut circle = same.cloned().unwrap_or_else(|| Circle::new(&chain, &text.title));
        // A computer that counts as the founder already keeps its place. Its own codes depend on that.
        let is_founders = circle.read_chain()?.steps.first().is_none_or(|step| step.people == 0);
        if !is_founders || !circle.is_for(identity) || circle.is_removed(identity, saved) {
            circle.set_chain(&chain)?;
        }
        circle.founder_key = Some(text.key.clone());
        circle.has_recovery_text = true;
        circle.addresses_to_try = Some(text.addresses.clone());
        let bootstrap = same.and(before).map(|before| before.bootstrap.clone()).unwrap_or_default();
        Ok(Self { circle: Some(circle), ..Self::new(text.network.clone(), bootstrap) })
    }
}

impl Host {
    /// Writes the text that makes another computer the founder, with [`Builder::recover`](crate::Builder::recover). It blocks.
    ///
    /// Each such text stays valid for good. It also names where friends are reachable today.
    ///
    /// # Errors
    ///
    /// The node is not the founder of a circle, or the storage fails.
    pub fn write_recovery_text(&self) -> Result<RecoveryText, Error> {
        let Membership { network, bootstrap, .. } = self.membership();
        let (_, peers) = choose_invited_peers(self, &bootstrap, self.copy_saved());
        let friends = peers.into_iter().filter(|peer| peer.id != self.peer_id());
        let addresses = choose_for_recovery(friends.map(|peer| peer.addresses));
        self.change_circle(|own| {
            let key = own.find_founder_key(self.identity()).and_then(FounderKey::from_keypair);
            let (key, title) = (key.ok_or(Error::NoFounderKey)?, own.title.clone());
            network.secret.ok_or(Error::DamagedPass)?;
            own.has_recovery_text = true;
            Ok(RecoveryText { key, network, title, meets: self.meets(), addresses }.shortened())
        })
    }
}
