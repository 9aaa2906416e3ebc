//! Reads and changes the node's circle.

use neblo_protocol::circle::{CircleStatus, Closing, CodeKey, Removal};
use neblo_protocol::interface::{Answer, Command, Failure};

use super::Handle;

/// # Circles
impl Handle {
    /// Returns who belongs to this node's [circle](crate::swarm::circle), or `None` in an open network.
    ///
    /// # Errors
    ///
    /// Only [`Closed`](Failure::Closed) and [`NotPolled`](Failure::NotPolled).
    pub async fn describe_circle(&self) -> Result<Option<CircleStatus>, Failure> {
        match self.run_briefly(|token| Command::DescribeCircle { token }).await? {
            Answer::Circle(circle) => Ok(circle),
            _ => Err(Failure::Closed),
        }
    }

    /// Takes back a code that this node has made, or one that came from those whom it has invited.
    ///
    /// All nodes that came through the code are removed. Members that are away learn it from any other when they return.
    ///
    /// # Errors
    ///
    /// - [`Invalid`](Failure::Invalid): the network is open, or this node's person has taken back too many codes.
    /// - [`Closed`](Failure::Closed): the node has stopped.
    /// - [`NotPolled`](Failure::NotPolled): no task polls the swarm.
    pub async fn remove_code(&self, code: CodeKey) -> Result<(), Failure> {
        check_answer(self.run_briefly(|token| Command::RemoveCode { token, code }).await?)
    }

    /// Does the same with a [removal](crate::swarm::circle::sign_removal) that another key may have signed, such as the founder's.
    ///
    /// # Errors
    ///
    /// As for [`remove_code`](Self::remove_code). A forged removal is [`Invalid`](Failure::Invalid) too.
    pub async fn add_removal(&self, removal: Removal) -> Result<(), Failure> {
        check_answer(self.run_briefly(|token| Command::AddRemoval { token, removal }).await?)
    }

    /// Spreads the [closing](crate::swarm::circle::sign_closing) of a code.
    ///
    /// # Errors
    ///
    /// As for [`add_removal`](Self::add_removal).
    pub async fn add_closing(&self, closing: Closing) -> Result<(), Failure> {
        check_answer(self.run_briefly(|token| Command::AddClosing { token, closing }).await?)
    }
}

pub(super) fn check_answer(answer: Answer) -> Result<(), Failure> {
    match answer {
        Answer::Failed(failure) => Err(failure),
        _ => Ok(()),
    }
}
