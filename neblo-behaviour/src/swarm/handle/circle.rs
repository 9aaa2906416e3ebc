//! Reads and changes the node's circle.

use neblo_protocol::circle::{CircleStatus, Closing, CodeKey, Removal};
use neblo_protocol::interface::{Answer, Command, Failure};

use super::Handle;

impl Handle {
    pub(crate) async fn describe_circle(&self) -> Result<Option<CircleStatus>, Failure> {
        match self.run_briefly(|token| Command::DescribeCircle { token }).await? {
            Answer::Circle(circle) => Ok(circle),
            _ => Err(Failure::Closed),
        }
    }

    pub(crate) async fn remove_code(&self, code: CodeKey) -> Result<(), Failure> {
        check_answer(self.run_briefly(|token| Command::RemoveCode { token, code }).await?)
    }

    /// Spreads a removal that another key may have signed, such as the founder's.
    ///
    /// # Errors
    ///
    /// As for `circle::remove_code`. A forged removal is [`Invalid`](Failure::Invalid) too.
    pub(crate) async fn add_removal(&self, removal: Removal) -> Result<(), Failure> {
        check_answer(self.run_briefly(|token| Command::AddRemoval { token, removal }).await?)
    }

    /// Spreads the closing of a code.
    ///
    /// # Errors
    ///
    /// As for [`add_removal`](Self::add_removal).
    pub(crate) async fn add_closing(&self, closing: Closing) -> Result<(), Failure> {
        check_answer(self.run_briefly(|token| Command::AddClosing { token, closing }).await?)
    }
}

pub(super) fn check_answer(answer: Answer) -> Result<(), Failure> {
    match answer {
        Answer::Failed(failure) => Err(failure),
        _ => Ok(()),
    }
}
