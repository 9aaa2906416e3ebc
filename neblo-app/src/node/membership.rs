//! A node's place in a circle, and the codes that it has made. The database keeps both.

use libp2p::identity::Keypair;
use neblo_behaviour::swarm::circle::{self, Chain, Circle, Invite};
use serde::{Deserialize, Serialize};

use super::DataDir;
use crate::problem::{Code, NodeProblem, Problem};

/// Database setting that stores the [`Membership`].
const MEMBERSHIP: &str = "circle";

/// A node's place in a circle.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Membership {
    /// The circle's name, as its founder typed it.
    pub(crate) title: String,
    /// The invitations from the founder to this node, in hex digits.
    chain: String,
    /// The codes that this node has made, the first one first.
    pub(crate) codes: Vec<IssuedCode>,
}

/// A code that this node has made. Its secret is not kept.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct IssuedCode {
    /// Its public key, in hex digits.
    pub(crate) key: String,
    /// The user's note about whom it is for.
    pub(crate) name: Option<String>,
    pub(crate) people: u8,
    /// Seconds since 1970.
    pub(crate) made: u64,
    pub(crate) is_removed: bool,
    /// Whether the database had lost it, as after a restored backup. Then `made` is when the node learnt of it again.
    #[serde(default)]
    pub(crate) is_recovered: bool,
}

impl Membership {
    /// Founds a circle.
    pub(crate) fn found(identity: &Keypair, title: String) -> Self {
        Self::new(&circle::found(identity), title)
    }

    fn new(chain: &Chain, title: String) -> Self {
        Self { title, chain: hex::encode(chain.to_bytes()), codes: Vec::new() }
    }

    pub(crate) fn read_chain(&self) -> Result<Chain, Problem> {
        let chain = hex::decode(&self.chain).ok().and_then(|bytes| Chain::from_bytes(&bytes).ok());
        chain.ok_or_else(explain_damage)
    }
}

fn explain_damage() -> Problem {
    Problem::failed("this node's invitation is damaged in its data directory")
        .hint("restore the directory from a backup, or join with a new code and another --data-dir")
}

/// Explains that this node is no member any more.
pub(super) fn explain_removal() -> NodeProblem {
    NodeProblem::new(Code::Unreachable, "your invitation has been taken back, or that of the friend who invited you")
        .advise("ask for a new code, and join with it")
}

impl DataDir {
    /// Returns this node's place in its circle, or `None` in another network.
    pub(crate) fn read_membership(&self) -> Result<Option<Membership>, Problem> {
        let text = self.store().setting(MEMBERSHIP)?.filter(|text| !text.is_empty());
        text.map(|text| serde_json::from_str(&text).map_err(|_| explain_damage())).transpose()
    }

    /// Saves this node's place in its circle. `None` leaves the circle.
    pub(crate) fn save_membership(&self, membership: Option<&Membership>) -> Result<(), Problem> {
        let text = membership.map(serde_json::to_string).transpose();
        let text = text.map_err(|error| Problem::failed(format!("cannot save the invitation: {error}")))?;
        Ok(self.store().set_setting(MEMBERSHIP, &text.unwrap_or_default())?)
    }

    /// Returns the circle as the protocol needs it.
    pub(super) fn read_circle(&self) -> Result<Option<Circle>, Problem> {
        let Some(membership) = self.read_membership()? else { return Ok(None) };
        let memory = hex::decode(&*self.remembered().circle).unwrap_or_default();
        Ok(Some(Circle::new(membership.read_chain()?, memory)))
    }

    /// Returns whether this node has heard that one of its codes was taken back. It checks all remembered signatures.
    pub(super) fn is_removed(&self) -> bool {
        let (Ok(Some(circle)), Ok(identity)) = (self.read_circle(), self.identity()) else { return false };
        circle::is_removed(&identity, &circle)
    }

    /// Uses an invitation to a circle.
    ///
    /// A member may only need the code's addresses. So it keeps its place, unless it was removed.
    pub(crate) fn accept_invite(&self, invite: &Invite, title: &str) -> Result<(), Problem> {
        let identity = self.identity()?;
        let chain = circle::accept(&identity, invite).ok_or_else(|| {
            Problem::usage("the code is complete, but its signatures are wrong")
                .hint("ask for a new code, made by `neblo invite`")
        })?;
        if self.read_circle()?.is_some_and(|old| old.chain.founder == chain.founder) && !self.is_removed() {
            return Ok(());
        }
        self.save_membership(Some(&Membership::new(&chain, title.to_owned())))
    }
}
