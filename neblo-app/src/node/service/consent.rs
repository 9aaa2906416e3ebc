//! The user's consent to weak anonymity: the answer for the whole node, and all that a command has saved with `--allow-weak`.
//!
//! Whatever saves that option must be named in `withdraw_command_consents` and in `count_saved_consents`.

use neblo_behaviour::internal::HandleExt;

use super::Service;
use crate::{problem::NodeProblem, storage::store::Store};

impl Service {
    /// Saves whether the user agrees to share among fewer than four. A no also takes back the consent of all earlier commands.
    pub(crate) async fn set_consent(&self, agrees: bool) -> Result<(), NodeProblem> {
        self.node.save_weak_answer(agrees).await?;
        self.apply_consent().await
    }

    /// Brings the node in line with the user's answer. The settings may have changed while it was off.
    pub(super) async fn apply_consent(&self) -> Result<(), NodeProblem> {
        self.node.tell_weak_answer().await?;
        if self.node.allows_weak() == Some(false) {
            self.withdraw_command_consents().await?;
        }
        Ok(())
    }

    /// Lets a command's `allow_weak` trust all whom the node knows now. Without this call, it holds only among those of the last one.
    ///
    /// Earlier commands have not agreed to newcomers. So if there are any, the consent of those commands ends.
    pub(crate) async fn accept_command_consent(&self, allow_weak: bool) -> Result<(), NodeProblem> {
        if !allow_weak {
            return Ok(());
        }
        let _alone = self.accepting_consent.lock().await;
        let company = self.node.watcher.company();
        if self.node.has_newcomers(&company) {
            self.withdraw_command_consents().await?;
        }
        self.node.save_command_consent(&company).await
    }

    async fn withdraw_command_consents(&self) -> Result<(), NodeProblem> {
        self.downloads.withdraw_consent();
        self.node.withdraw_consent_of_revocations().await?;
        self.node.store().run(Store::clear_consents).await?;
        self.publications.withdraw_consent().await?;
        self.node.handle().end_consent_of_offers();
        self.tunnels.withdraw_consent().await
    }

    /// Counts all for which a command's consent still holds.
    pub(super) async fn count_saved_consents(&self) -> Result<usize, NodeProblem> {
        let posts = self.node.handle().details().await.unwrap_or_default().weak_posts;
        let downloads = self.node.store().run(Store::count_weak_downloads).await?;
        let others =
            [self.publications.count_consents(), self.tunnels.count_consents(), self.node.count_weak_revocations()];
        Ok(others.into_iter().chain([posts, downloads]).sum())
    }
}
