//! Reads and changes the node's circle.

use super::Handle;
use crate::protocol::circle::{CircleStatus, CodeKey};
use crate::protocol::interface::{Answer, Command, Failure};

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
        match self.run_briefly(|token| Command::RemoveCode { token, code }).await? {
            Answer::Failed(failure) => Err(failure),
            _ => Ok(()),
        }
    }
}
