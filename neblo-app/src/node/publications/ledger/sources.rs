//! Decides what follows from a check of a publication's source.

use super::lessor::Ending;
use super::step::{Action, Doubt, Finding, Job, Losses, SourceState, Step};
use crate::{storage::store::PublicationState, streams::transfer::Status};

const ORIGINAL_CHANGED: &str = "its original has changed; publish it again to offer it as it is now";

impl Step<'_> {
    /// Starts a check, unless one runs. A folder that is known to have changed files needs none, because the others are still served.
    pub(super) fn check_if_unexplained(&mut self) {
        if self.record.source_problem.is_none() && !std::mem::replace(&mut self.record.is_checking, true) {
            self.actions.push(Action::Start(Job::Check));
        }
    }

    /// Checks the source again once its edits may be shown.
    pub(super) fn check_waiting_edits(&mut self) {
        if !self.record.is_among_few && std::mem::take(&mut self.record.has_waiting_edits) {
            self.actions.push(Action::Start(Job::Check));
        }
    }

    pub(super) fn on_checked(&mut self, edition: u64, finding: Finding) {
        self.record.is_checking = false;
        self.record.doubt.take_if(|doubt| *doubt == Doubt::Overdue);
        if edition != self.record.edition {
            return;
        }
        self.record.is_checked = !self.record.version.is_unreadable;
        let Some(state) = finding.state.filter(|_| self.record.is_checked) else { return };
        self.record.moved_to = finding.moved_to;
        self.record.doubt = finding.doubt;
        self.record.has_new_files = finding.has_new_files;
        self.record.sighted_times = finding.sighted_times;
        let is_edited = matches!(state, SourceState::PartlyLost(_) | SourceState::Lost { gone: None, .. });
        let is_shown = self.record.version.publication.state == PublicationState::Published;
        self.record.has_waiting_edits = self.record.is_among_few && is_edited && is_shown;
        self.withdraw_losses(finding.losses);
        let problem = match state {
            SourceState::Lost { reason, gone } => {
                (self.record.source_problem, self.record.gone) = (Some(reason), gone);
                let is_silent = finding.doubt == Some(Doubt::DriveSilent);
                return self.on_source_lost(if is_silent { Status::Unavailable } else { Status::SourceLost });
            }
            SourceState::PartlyLost(reason) => Some(reason),
            SourceState::Same => {
                self.reissue_lease();
                finding.has_original_changed.then(|| ORIGINAL_CHANGED.to_owned())
            }
        };
        if finding.inode.is_some() && finding.inode != self.record.version.choices.inode {
            self.change_choices().inode = finding.inode;
        }
        let is_news = problem.is_some() && self.record.source_problem.is_none() && !self.record.version.choices.follow;
        self.actions.extend(is_news.then_some(Action::Warn { is_gone: false }));
        (self.record.source_problem, self.record.gone) = (problem, None);
        self.record.version.publication.state = PublicationState::Published;
    }

    fn on_source_lost(&mut self, status: Status) {
        let is_gone = self.record.gone.is_some();
        if self.record.version.publication.state == PublicationState::Published
            && (is_gone || self.record.may_show_changes())
        {
            self.save_withdrawal();
            self.record.version.publication.state = PublicationState::SourceLost;
            self.actions.push(Action::EndStreams(status));
            self.actions.extend((is_gone || !self.record.version.choices.follow).then_some(Action::Warn { is_gone }));
        }
    }

    /// Withdraws from keepers what the user has deleted or edited. They go on serving all other files.
    fn withdraw_losses(&mut self, Losses { mut deleted, edited, is_total }: Losses) {
        let has_waiting_edits = !edited.is_empty() && !self.record.may_show_changes();
        deleted.extend(edited.into_iter().filter(|_| !has_waiting_edits));
        if is_total && !has_waiting_edits {
            self.record.moved_to = None;
            self.revoke_lease(Ending::Deleted);
        } else if !deleted.is_empty() {
            self.withdraw_files(&deleted);
        }
        let root = self.record.version.publication.metadata.root;
        let has_previews = self.record.version.choices.has_previews;
        self.actions.extend((has_previews && !deleted.is_empty()).then_some(Action::Start(Job::EndPreviews(root))));
    }
}
