//! Makes codes, lists them, and takes them back.

use std::collections::BTreeSet;
use std::time::Duration;

use neblo_behaviour::swarm::circle::{self, CodeKey};

use super::{Circle, is_title, membership::SavedCode, peers::choose_invited_peers};
use crate::address::Reach;
use crate::code::Pass;
use crate::{Error, Host, JoinCode};

/// Most codes of one node. It must remember each one, or it could not take it back.
const MAX_CODES: usize = 10_000;

/// Whom a code of a circle is for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct InviteOptions {
    /// A note that stays on this node.
    pub name: Option<String>,
    /// Number of people that it counts for. Only the founder may set it. Default: one.
    pub people: Option<u8>,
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
    /// See [`InviteOptions::name`].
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
    /// Whether the storage had lost it, as after a restored backup. Its name is lost then.
    pub is_recovered: bool,
}

/// The state of a circle.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CircleStatus {
    /// Its name, as its founder typed it.
    pub title: String,
    /// Whether this node has founded it.
    pub is_founder: bool,
    /// People who are here now. All computers behind one code count as one.
    pub people_here: usize,
    /// People whom this node has heard of.
    pub people_known: usize,
    /// Whether this node's code was taken back, or that of a friend who invited it.
    pub is_removed: bool,
}

impl Host {
    /// Makes a code with which others join. In a circle, it signs the code, and blocks until the storage has saved it.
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
            code.pass = Some(self.change_circle(|circle| self.sign_pass(circle, options))?);
        }
        Ok(Invitation { code, reach })
    }

    fn sign_pass(&self, own: &mut Circle, InviteOptions { name, people }: InviteOptions) -> Result<Pass, Error> {
        let chain = own.read_chain()?;
        if name.as_deref().is_some_and(|name| !is_title(name)) {
            return Err(Error::InvalidName);
        }
        if !chain.steps.is_empty() && people.is_some_and(|people| people > 0) {
            return Err(Error::NotFounder);
        }
        if own.codes.len() >= MAX_CODES {
            return Err(Error::TooManyCodes);
        }
        let invite = circle::invite_with_secret(self.identity(), &chain, people.unwrap_or(1), self.random_bytes());
        let invite = invite.ok_or(Error::ChainTooLong)?;
        let mut saved = SavedCode::new(&circle::name_code(&invite), self.clock().unix_seconds());
        (saved.name, saved.people) = (name, invite.people);
        own.codes.push(saved);
        Ok(Pass { title: own.title.clone(), invite })
    }

    fn change_circle<T>(&self, change: impl FnOnce(&mut Circle) -> Result<T, Error>) -> Result<T, Error> {
        self.change_membership(|membership| change(membership.circle.as_mut().ok_or(Error::NoCircle)?))
    }

    /// Changes the circle on a thread that may block.
    async fn change_circle_aside(&self, change: impl FnOnce(&mut Circle) + Send + 'static) -> Result<Circle, Error> {
        let host = self.clone();
        let save = move |circle: &mut Circle| {
            change(circle);
            Ok(circle.clone())
        };
        tokio::task::spawn_blocking(move || host.change_circle(save)).await.map_err(|_| Error::Stopped)?
    }

    async fn read_circle(&self) -> Result<(Circle, circle::CircleStatus), Error> {
        let own = self.membership().circle.ok_or(Error::NoCircle)?;
        Ok((own, self.handle().describe_circle().await.map_err(Error::Protocol)?.ok_or(Error::NoCircle)?))
    }

    /// Describes the circle.
    ///
    /// # Errors
    ///
    /// The network is no circle, or the host has stopped.
    pub async fn describe_circle(&self) -> Result<CircleStatus, Error> {
        let (own, circle::CircleStatus { people_here, people_known, is_removed, .. }) = self.read_circle().await?;
        let is_founder = own.read_chain()?.steps.is_empty();
        Ok(CircleStatus { title: own.title, is_founder, people_here, people_known, is_removed })
    }

    /// Returns whether this node has heard that it is no member any more. It checks all remembered signatures.
    pub fn is_removed(&self) -> bool {
        self.membership().circle.is_some_and(|own| own.is_removed(self.identity(), &self.copy_saved()))
    }

    /// Adds own codes that the storage lacks, because it is older than they are. Returns the circle with them.
    ///
    /// A `pasted` code names its inviter. And the first code of each member is one of the founder's.
    async fn recover_codes(&self, pasted: Option<&Pass>) -> Result<(Circle, circle::CircleStatus), Error> {
        let (own, status) = self.read_circle().await?;
        let chain = own.read_chain()?;
        let used =
            status.nodes.iter().filter_map(|node| node.codes.first().cloned()).filter(|_| chain.steps.is_empty());
        let pasted = pasted.filter(|pass| pass.invite.inviter == chain).map(|pass| circle::name_code(&pass.invite));
        let mut lost: BTreeSet<CodeKey> = used.chain(pasted).collect();
        own.codes.iter().for_each(|code| _ = lost.remove(&code.read_key()));
        if lost.is_empty() {
            return Ok((own, status));
        }
        let now = self.clock().unix_seconds();
        let add = move |own: &mut Circle| {
            // Another call may have added them meanwhile.
            own.codes.iter().for_each(|code| _ = lost.remove(&code.read_key()));
            for key in lost {
                let mut code = SavedCode::new(&key, now);
                code.is_recovered = true;
                own.codes.push(code);
            }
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
        let describe = |(number, code): (usize, SavedCode)| {
            let key = code.read_key();
            let came = || status.nodes.iter().filter(|node| node.codes.contains(&key));
            IssuedCode {
                number,
                people: code.people,
                age: Duration::from_secs(self.clock().unix_seconds().saturating_sub(code.made)),
                computers: came().count(),
                here: came().filter(|node| node.is_here).count(),
                is_removed: code.is_removed,
                is_recovered: code.is_recovered,
                name: code.name,
            }
        };
        Ok((1..).zip(own.codes).map(describe).collect())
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
    /// No code has this number, or as for [`describe_circle`](Self::describe_circle).
    pub async fn remove(&self, number: usize) -> Result<(), Error> {
        let (own, index) = (self.read_circle().await?.0, number.checked_sub(1).ok_or(Error::UnknownCode)?);
        let key = own.codes.get(index).ok_or(Error::UnknownCode)?.read_key();
        self.handle().remove_code(key).await.map_err(Error::Protocol)?;
        let mark = move |own: &mut Circle| own.codes.get_mut(index).into_iter().for_each(|code| code.is_removed = true);
        self.change_circle_aside(mark).await.map(drop)
    }
}
