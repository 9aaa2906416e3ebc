//! The signatures that lead from a circle's founder to a member. Anybody can check them without asking a server.
//!
//! A code is a fresh key pair. The inviter signs its public key, and the newcomer signs its own identity with the secret key.

use crate::codec::{Blob, List, record, standalone};
use crate::context::{Contact, Peer};
use crate::hashing::{finish, hasher};
use crate::seal::{Keys, signed};

/// Most invitations between the founder and a member. Friends of friends need two or three, and each costs two signatures to check.
pub const MAX_STEPS: usize = 8;

/// The public key of a code, encoded like an identity.
pub type CodeKey = Blob<64>;

/// Names a code or a member, together with everything above it.
pub(super) type BranchId = u128;

record! {
    /// One invitation of a [`Chain`].
    pub struct Step {
        1 => code: CodeKey,
        /// Most people that a code of the founder counts as. With 0, its nodes belong to the founder. Other codes have 0.
        2 => people: u8,
        /// The inviter's signature over the code.
        3 => invited: Blob<96>,
        /// The identity that has used the code.
        4 => member: Blob<64>,
        /// The code's signature over the member.
        5 => accepted: Blob<96>,
    }
}

record! {
    /// The invitations from the founder to a member.
    pub struct Chain {
        /// The founder's identity.
        1 => founder: Blob<64>,
        2 => steps: List<Step, MAX_STEPS>,
    }
}

record! {
    @secret
    /// The secret part of an invitation to a circle.
    pub struct Invite {
        1 => inviter: Chain,
        2 => people: u8,
        /// The inviter's signature over the code.
        3 => invited: Blob<96>,
        /// The code's key pair derives from these bytes.
        4 => seed: [u8; 16],
    }
}

record! {
    /// A member's proof that it belongs to the circle, with its addresses.
    ///
    /// The member signs it too. Otherwise, anybody with a code could pass a friend off as one of his own nodes.
    pub struct Pass<P> {
        1 => chain: Chain,
        2 => contact: Contact<P>,
        /// Seconds since 1970. A later pass replaces an earlier one.
        3 => issued: u64,
        4 => signature: Blob<96>,
    }
}

record! {
    /// Takes a code back. It removes all nodes that came through this code, below the member that signs.
    pub struct Removal {
        1 => by: Chain,
        2 => code: CodeKey,
        3 => signature: Blob<96>,
    }
}

standalone!(Chain, Invite);
signed!(Pass<P>: b"neblo 1 pass", Removal: b"neblo 1 removal");

/// Names a code or member below `above`.
fn name_below(above: BranchId, people: u8, key: &[u8]) -> BranchId {
    BranchId::from_be_bytes(finish(
        hasher!("neblo 1 circle branch").update(&above.to_be_bytes()).update(&[people]).update(key),
    ))
}

/// Returns the bytes that an inviter signs for a code, and a code for a member.
fn write_signed(id: BranchId) -> Vec<u8> {
    [b"neblo 1 invitation".as_slice(), &id.to_be_bytes()].concat()
}

impl Chain {
    /// Founds a circle.
    pub fn found<P: Peer>(keys: &dyn Keys<P>) -> Self {
        Self { founder: Blob::new(keys.identity()).unwrap_or_default(), steps: List::default() }
    }

    /// Returns the identity at the end of the chain.
    pub fn member(&self) -> &[u8] {
        self.steps.last().map_or(&self.founder, |step| &step.member)
    }

    /// Lists the founder, and then the code and the member of each step.
    pub(super) fn list_branches(&self) -> Vec<BranchId> {
        let mut above = name_below(0, 0, &self.founder);
        let mut branches = vec![above];
        for step in self.steps.iter() {
            let code = name_below(above, step.people, &step.code);
            above = name_below(code, 0, &step.member);
            branches.extend([code, above]);
        }
        branches
    }

    /// Names the member at the end.
    pub(super) fn name_member(&self) -> BranchId {
        self.list_branches().pop().unwrap_or_default()
    }

    /// Returns whether all signatures are right.
    pub fn is_valid<P: Peer>(&self, keys: &dyn Keys<P>) -> bool {
        let inviters = std::iter::once(&self.founder).chain(self.steps.iter().map(|step| &step.member));
        let signed = self.steps.iter().zip(inviters);
        let signed = signed.flat_map(|(step, inviter)| [(inviter, &step.invited), (&step.code, &step.accepted)]);
        let mut signed = signed.zip(self.list_branches().into_iter().skip(1));
        signed.all(|((signer, signature), id)| keys.verify_key(signer, &write_signed(id), signature))
    }

    /// Signs a code, whose key pair `code` derives from `seed`. Returns `None` if the chain is too long for another step.
    ///
    /// Only the founder's codes count as further `people`.
    pub fn invite<P: Peer>(
        &self,
        keys: &dyn Keys<P>,
        code: &dyn Keys<P>,
        seed: [u8; 16],
        people: u8,
    ) -> Option<Invite> {
        let people = if self.steps.is_empty() { people } else { 0 };
        let invited = Blob::new(keys.sign(&write_signed(name_below(self.name_member(), people, &code.identity()))))?;
        (self.steps.len() < MAX_STEPS).then(|| Invite { inviter: self.clone(), people, invited, seed })
    }
}

impl Invite {
    /// Builds the chain of the identity `member`. Returns `None` if a signature is wrong.
    pub fn accept<P: Peer>(&self, code: &dyn Keys<P>, member: &[u8]) -> Option<Chain> {
        let key = Blob::new(code.identity())?;
        let id = name_below(name_below(self.inviter.name_member(), self.people, &key), 0, member);
        let step = Step {
            code: key,
            people: self.people,
            invited: self.invited.clone(),
            member: Blob::new(member.to_vec())?,
            accepted: Blob::new(code.sign(&write_signed(id)))?,
        };
        let steps = List::new(self.inviter.steps.iter().cloned().chain([step]).collect())?;
        Some(Chain { founder: self.inviter.founder.clone(), steps }).filter(|chain| chain.is_valid(code))
    }
}

impl Removal {
    /// Returns whether it removes the member at the end of a chain.
    pub(super) fn removes(&self, chain: &Chain) -> bool {
        let mut below = chain.steps.iter().skip(self.by.steps.len());
        below.any(|step| step.code == self.code) && chain.list_branches().contains(&self.by.name_member())
    }

    /// Returns whether the member at the end of its chain has signed it.
    pub(super) fn is_valid<P: Peer>(&self, keys: &dyn Keys<P>) -> bool {
        keys.verify_key(self.by.member(), &self.to_sign(), &self.signature) && self.by.is_valid(keys)
    }
}
