//! Makes codes, lists them, closes them, and takes them back.

use std::collections::BTreeSet;
use std::time::Duration;

use libp2p::PeerId;
use libp2p::identity::{Keypair, PublicKey};
use neblo_behaviour::internal::{HandleExt, sign_removal};
use neblo_behaviour::swarm::circle::{self, Chain, CodeKey};
use neblo_protocol::circle::Closing;

use super::{Circle, is_title, peers::choose_invited_peers};
use crate::address::Reach;
use crate::code::Pass;
use crate::membership::SavedCode;
use crate::{code::JoinCode, error::Error, host::Host};

/// Whom a code of a circle is for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct InviteOptions {
    name: Option<String>,
    /// The value of [`with_people`](Self::with_people).
    pub people: Option<u8>,
}

impl InviteOptions {
    /// Sets a note that stays on this node.
    #[must_use]
    pub fn with_name(self, name: Option<String>) -> Self {
        Self { name, ..self }
    }

    /// Sets the number of people that it counts for, and of computers that it lets in. Only the founder may set it. Default: one.
    ///
    /// With 0, it lets in one computer, which counts as the inviter's own. Use that for your second computer or program, or you would pass for two people.
    /// The codes of other members always count so.
    #[must_use]
    pub fn with_people(self, people: Option<u8>) -> Self {
        Self { people, ..self }
    }
}

/// A new code.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Invitation {
    /// The code. Anybody who has it can join, so send it privately.
    pub code: JoinCode,
    /// From where its peers are reachable.
    pub reach: Reach,
}

/// A code that this node has made.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct IssuedCode {
    /// Its number, from 1.
    pub number: usize,
    /// See [`InviteOptions::with_name`].
    pub name: Option<String>,
    /// Number of people that it counts for.
    pub people: u8,
    /// Time since it was made or recovered.
    pub age: Duration,
    /// Computers that have come through it.
    pub computers: usize,
    /// Those of them that are here now.
    pub here: usize,
    /// Whether it was taken back.
    pub is_removed: bool,
    /// Whether the storage had lost it, as after a restored backup or a recovery. Its name is lost then.
    pub is_recovered: bool,
    /// Whether it lets no further computer in.
    pub is_closed: bool,
    /// Whether more computers have used it than it has people. Somebody else may have got it. That can happen while this node is off.
    ///
    /// It ends when the user [closes](Host::close_code) the code, or takes it back.
    pub is_overused: bool,
    /// The computers that have used the code itself, the earliest first.
    pub used_by: Vec<PeerId>,
}

/// The state of a circle.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CircleStatus {
    /// Its name, as its founder typed it.
    pub title: String,
    /// Whether this node has founded it, or has the founder's key from a recovery text.
    pub is_founder: bool,
    /// People who are here now. All computers behind one code count as one.
    pub people_here: usize,
    /// People whom this node has heard of.
    pub people_known: usize,
    /// Whether this node's code was taken back, or that of a friend who invited it. That includes a latecomer.
    pub is_removed: bool,
    /// Whether such a code was closed before its user came.
    pub is_latecomer: bool,
    /// Whether the storage has lost the identity that was a member. The node then needs a new code, or the recovery text.
    pub has_new_identity: bool,
    /// Whether this node is the founder, and has never [written its recovery text](Host::write_recovery_text).
    pub needs_recovery_text: bool,
    /// Whether this node has recovered the circle, and has not found a member yet.
    pub is_recovering: bool,
    /// Whether friends know only an old address of this node, and no other way in. They need its [message](Host::write_address_message).
    pub has_moved: bool,
    /// Number of this node's codes that are [overused](IssuedCode::is_overused).
    pub overused_codes: usize,
    /// Whether as many computers are online as the circle has room for. The founder can [raise](crate::Builder::raise_circle_limit) that.
    pub is_full: bool,
}

impl Host {
    /// Makes a code with which others join. In a circle, it signs the code. It blocks until the storage has saved it.
    ///
    /// In a circle, this node [closes](Self::close_code) the code once its [people](InviteOptions::with_people) are in, or after two weeks. By
    /// default, a code therefore lets in one computer. If the node is off then, it closes the code when it joins again.
    ///
    /// # Errors
    ///
    /// The node has no address, may not make such a code, or cannot save it.
    pub fn invite(&self, options: InviteOptions) -> Result<Invitation, Error> {
        let membership = self.membership();
        let (reach, peers) = choose_invited_peers(self, &membership.bootstrap, self.copy_saved());
        let reach = reach.ok_or(Error::NoAddress)?;
        let mut code = JoinCode { meets: self.meets(), ..JoinCode::new(membership.network, peers).shortened() };
        if membership.circle.is_some() || options != InviteOptions::default() {
            let ways_in = self.list_ways_in();
            code.pass = Some(self.change_circle(|circle| {
                circle.addresses.record_told(ways_in);
                self.sign_pass(circle, options)
            })?);
        }
        self.record_given_out(&code.bootstrap())?;
        Ok(Invitation { code, reach })
    }

    fn sign_pass(&self, own: &mut Circle, InviteOptions { name, people }: InviteOptions) -> Result<Pass, Error> {
        let is_founders = own.find_founder_key(self.identity()).is_some();
        let (key, chain) = own.find_signer(self.identity(), is_founders)?;
        if name.as_deref().is_some_and(|name| !is_title(name)) {
            return Err(Error::InvalidName);
        }
        if !is_founders && people.is_some_and(|people| people > 0) {
            return Err(Error::NotFounder);
        }
        // A code that cannot be closed would let anybody in for good.
        let most_codes = if is_founders { Closing::MAX_OF_FOUNDER } else { Closing::MAX_OF_FRIEND };
        if own.codes.len() >= most_codes {
            return Err(Error::TooManyCodes);
        }
        let invite = circle::invite_with_secret(&key, &chain, people.unwrap_or(1), self.random_bytes());
        let invite = invite.ok_or(Error::ChainTooLong)?;
        let mut saved = SavedCode::new(&circle::name_code(&invite), self.clock().unix_seconds());
        (saved.name, saved.people, saved.is_founders) = (name, invite.people, is_founders);
        own.codes.push(saved);
        Ok(Pass { title: own.title.clone(), invite })
    }

    pub(super) fn change_circle<T>(&self, change: impl FnOnce(&mut Circle) -> Result<T, Error>) -> Result<T, Error> {
        self.change_membership(|membership| change(membership.circle.as_mut().ok_or(Error::NoCircle)?))
    }

    /// Changes the circle on a thread that may block.
    pub(crate) async fn change_circle_aside(
        &self,
        change: impl FnOnce(&mut Circle) + Send + 'static,
    ) -> Result<Circle, Error> {
        let host = self.clone();
        let save = move |circle: &mut Circle| {
            change(circle);
            Ok(circle.clone())
        };
        self.run_blocking(move || host.change_circle(save)).await
    }

    /// Saves a removal or closing that the protocol has just taken, and marks its code.
    pub(super) async fn save_end_of_code(&self, mark: impl FnOnce(&mut Circle) + Send + 'static) -> Result<(), Error> {
        // The behaviour passes its events on before it takes another call. So the state has the protocol's memory after this one.
        self.read_circle().await?;
        self.change_circle_aside(mark).await.map(drop)
    }

    pub(crate) async fn read_circle(&self) -> Result<(Circle, circle::CircleStatus), Error> {
        let own = self.membership().circle.ok_or(Error::NoCircle)?;
        Ok((own, self.handle().describe_circle().await.map_err(Error::Protocol)?.ok_or(Error::NoCircle)?))
    }

    /// Describes the circle.
    ///
    /// # Errors
    ///
    /// The network is no circle, or the host has stopped.
    pub async fn describe_circle(&self) -> Result<CircleStatus, Error> {
        let (own, status) = self.read_circle().await?;
        let details = self.handle().details().await.map_err(Error::Protocol)?;
        let is_founder = own.find_founder_key(self.identity()).is_some();
        let inviters = own.list_inviters(self.identity());
        let own_codes = status.codes.iter().filter(|code| inviters.contains(&code.inviter));
        Ok(CircleStatus {
            is_founder,
            people_here: status.people_here,
            people_known: status.people_known,
            is_removed: status.is_removed,
            is_latecomer: status.is_latecomer,
            is_full: details.members.len() >= details.member_limit,
            has_new_identity: !own.is_for(self.identity()),
            needs_recovery_text: is_founder && !own.has_recovery_text,
            is_recovering: own.addresses_to_try.is_some() && status.nodes.is_empty(),
            has_moved: own.addresses.has_moved,
            overused_codes: own_codes.filter(|code| own.is_overused(code)).count(),
            title: own.title,
        })
    }

    /// Returns whether this node has heard that it is no member any more. It checks all remembered signatures.
    pub fn is_removed(&self) -> bool {
        self.membership().circle.is_some_and(|own| own.is_removed(self.identity(), &self.copy_saved()))
    }

    /// Returns [`CircleStatus::has_new_identity`] without waiting.
    pub fn has_new_identity(&self) -> bool {
        self.membership().circle.is_some_and(|own| !own.is_for(self.identity()))
    }

    /// Adds own codes that the storage lacks, because it is older than they are, or another computer has made them. Returns the circle.
    ///
    /// The chains of members name their inviters, and so does a `pasted` code.
    async fn recover_codes(&self, pasted: Option<&Pass>) -> Result<(Circle, circle::CircleStatus), Error> {
        let (own, status) = self.read_circle().await?;
        let chain = own.read_chain()?;
        let used = status.codes.iter().filter(|code| !code.members.is_empty());
        let used = used.map(|code| (code.key.clone(), code.inviter.as_slice(), code.people));
        let pasted =
            pasted.map(|Pass { invite, .. }| (circle::name_code(invite), invite.inviter.member(), invite.people));
        // A recovered founder has come through a code of the founder itself.
        let mut seen: BTreeSet<_> = chain.steps.iter().map(|step| step.code.clone()).collect();
        seen.extend(own.codes.iter().map(SavedCode::read_key));
        let inviters = own.list_inviters(self.identity());
        let mut lost = Vec::new();
        for (key, inviter, people) in used.chain(pasted) {
            if inviters.iter().any(|own| own == inviter) && seen.insert(key.clone()) {
                let mut code = SavedCode::new(&key, self.clock().unix_seconds());
                (code.people, code.is_recovered, code.is_founders) = (people, true, *inviter == *chain.founder);
                lost.push(code);
            }
        }
        if lost.is_empty() {
            return Ok((own, status));
        }
        let add = move |own: &mut Circle| {
            // Another call may have added them meanwhile.
            let saved: BTreeSet<_> = own.codes.iter().map(SavedCode::read_key).collect();
            own.codes.extend(lost.into_iter().filter(|code| !saved.contains(&code.read_key())));
        };
        Ok((self.change_circle_aside(add).await?, status))
    }

    /// Lists the codes that this node has made.
    ///
    /// # Errors
    ///
    /// As for [`describe_circle`](Self::describe_circle).
    pub async fn list_codes(&self) -> Result<Vec<IssuedCode>, Error> {
        let (own, status) = self.recover_codes(None).await?;
        let chain = own.read_chain()?;
        let describe = |(number, code): (usize, &SavedCode)| {
            let (key, inviter) = (code.read_key(), if code.is_founders { &chain.founder } else { chain.member() });
            let known = find_known(&status, inviter, &key);
            let came = || status.nodes.iter().filter(|node| node.codes.contains(&key));
            let users = known.members.iter().filter_map(|member| PublicKey::try_decode_protobuf(member).ok());
            IssuedCode {
                number,
                name: code.name.clone(),
                people: code.people,
                age: Duration::from_secs(self.clock().unix_seconds().saturating_sub(code.made)),
                computers: came().count().max(known.members.len()),
                here: came().filter(|node| node.is_here).count(),
                is_removed: code.is_removed || known.is_removed,
                is_recovered: code.is_recovered,
                is_closed: known.is_closed,
                is_overused: own.is_overused(&known),
                used_by: users.map(|key| key.to_peer_id()).collect(),
            }
        };
        let is_founder = own.find_founder_key(self.identity()).is_some();
        Ok((1..).zip(&own.codes).filter(|(_, code)| is_founder || !code.is_founders).map(describe).collect())
    }

    /// Returns the number of a code that this node has made.
    ///
    /// # Errors
    ///
    /// It has not made this code, or as for [`describe_circle`](Self::describe_circle).
    pub async fn find_code(&self, code: &JoinCode) -> Result<usize, Error> {
        let (own, _) = self.recover_codes(code.pass.as_ref()).await?;
        let key = code.pass.as_ref().map(|pass| circle::name_code(&pass.invite));
        let found = (1..).zip(own.codes).find(|(_, saved)| Some(saved.read_key()) == key);
        found.map(|(number, _)| number).ok_or(Error::UnknownCode)
    }

    /// Takes back the code with this number. That removes everybody who came through it, and everybody whom they invited.
    ///
    /// # Errors
    ///
    /// No code has this number, the storage fails, or as for [`describe_circle`](Self::describe_circle).
    pub async fn remove(&self, number: usize) -> Result<(), Error> {
        let own = self.membership().circle.ok_or(Error::NoCircle)?;
        let (code, (key, chain)) = own.find_numbered(self.identity(), number)?;
        self.handle().add_removal(sign_removal(&key, &chain, code.clone())).await.map_err(Error::Protocol)?;
        let mark = move |own: &mut Circle| {
            own.codes.iter_mut().filter(|saved| saved.read_key() == code).for_each(|saved| saved.is_removed = true);
        };
        self.save_end_of_code(mark).await
    }
}

impl Circle {
    /// Returns the key and the chain that sign this node's codes, or those of the founder.
    fn find_signer(&self, identity: &Keypair, is_founders: bool) -> Result<(Keypair, Chain), Error> {
        if !is_founders {
            return Ok((identity.clone(), self.read_own_chain(identity)?));
        }
        let key = self.find_founder_key(identity).ok_or(Error::NewIdentity)?;
        let chain = circle::found(&key);
        Ok((key, chain))
    }

    /// Returns the code with this number, and its signer.
    pub(super) fn find_numbered(
        &self,
        identity: &Keypair,
        number: usize,
    ) -> Result<(CodeKey, (Keypair, Chain)), Error> {
        let code = number.checked_sub(1).and_then(|index| self.codes.get(index)).ok_or(Error::UnknownCode)?;
        Ok((code.read_key(), self.find_signer(identity, code.is_founders)?))
    }

    pub(super) fn is_closed_automatically(&self, key: &CodeKey) -> bool {
        self.codes.iter().any(|saved| saved.is_closed_automatically && saved.read_key() == *key)
    }

    pub(super) fn set_closed_automatically(&mut self, key: &CodeKey, is_automatic: bool) {
        for saved in self.codes.iter_mut().filter(|saved| saved.read_key() == *key) {
            saved.is_closed_automatically = is_automatic;
        }
    }

    /// Returns whether too many computers have used a code, and its user has neither accepted nor removed them.
    fn is_overused(&self, code: &circle::KnownCode) -> bool {
        let has_too_many = code.members.len() > code.people.max(1).into();
        has_too_many && !code.is_removed && (!code.is_closed || self.is_closed_automatically(&code.key))
    }

    /// Lists the inviters whose keys this node has.
    fn list_inviters(&self, identity: &Keypair) -> Vec<Vec<u8>> {
        let keys = [Some(identity.clone()), self.find_founder_key(identity)];
        keys.into_iter().flatten().map(|key| key.public().encode_protobuf()).collect()
    }
}

pub(super) fn find_known(status: &circle::CircleStatus, inviter: &[u8], key: &CodeKey) -> circle::KnownCode {
    status.codes.iter().find(|code| code.key == *key && code.inviter == inviter).cloned().unwrap_or_default()
}
