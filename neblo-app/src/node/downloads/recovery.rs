//! Chooses what a download does after a failed try.

use crate::problem::{Code, NodeProblem};

/// Most tries of a download whose partial data was deleted or damaged, so that a broken disk does not keep it busy for
/// ever.
const MAX_NEW_TRIES: u32 = 3;

pub(super) struct FailedDownload {
    pub(super) problem: NodeProblem,
    /// Whether too few subgroup members caused the failure. More may join.
    pub(super) is_weak: bool,
    /// Whether nobody offers the content now. A publisher may come back.
    pub(super) is_away: bool,
    pub(super) cause: Cause,
}

impl FailedDownload {
    /// Whether its publishers may have stopped serving this version.
    pub(super) fn is_refused(&self) -> bool {
        !self.is_away && (self.cause == Cause::Network || self.problem.code == Code::NotFound)
    }
}

/// Where a download failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// On the way to its publishers.
    Network,
    /// On this computer. Its drive may be gone.
    Local,
    /// The system could not read or write the disk.
    Device,
    /// Another download writes its partial data.
    InUse,
    /// Its partial data was deleted or damaged, so it can begin again.
    Data,
}

/// The step after a failed try.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Recovery {
    RetryNow,
    /// A thread of the last try still waits for the drive.
    RetrySoon,
    WaitForPublisher,
    /// The user started it among enough people, and has not accepted fewer.
    WaitForPeers,
    Fail,
}

/// The earlier failures of a download.
#[derive(Debug, Default)]
pub(super) struct History {
    /// Whether its user wants it to wait for a publisher who is away.
    waits: bool,
    /// Whether it goes on without a command, so that nobody would see an error.
    is_unwatched: bool,
    has_waited_for_drive: bool,
    /// Whether its folder is not the one of the last try.
    has_moved: bool,
    new_tries: u32,
}

impl History {
    pub(super) fn new(waits: bool, after_restart: bool, has_waited_for_drive: bool) -> Self {
        Self { waits, is_unwatched: after_restart, has_waited_for_drive, ..Self::default() }
    }

    /// Records a look at the folder after a failure on this computer.
    pub(super) fn record_folder(&mut self, has_waited: bool, is_another: bool) {
        self.has_waited_for_drive |= has_waited;
        self.has_moved = has_waited || is_another;
    }

    pub(super) fn choose_recovery(&mut self, failed: &FailedDownload) -> Recovery {
        match failed.cause {
            _ if std::mem::take(&mut self.has_moved) => Recovery::RetryNow,
            Cause::InUse if self.has_waited_for_drive => Recovery::RetrySoon,
            Cause::Data if self.new_tries < MAX_NEW_TRIES => {
                self.new_tries += 1;
                Recovery::RetryNow
            }
            _ if failed.is_weak && self.is_unwatched => Recovery::WaitForPeers,
            _ if failed.is_away && !failed.is_weak && self.waits => {
                self.is_unwatched = true;
                Recovery::WaitForPublisher
            }
            _ => Recovery::Fail,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fail(cause: Cause, is_away: bool, is_weak: bool) -> FailedDownload {
        FailedDownload { problem: NodeProblem::failed("failed"), is_weak, is_away, cause }
    }

    #[test]
    fn a_download_waits_for_people_only_when_nobody_would_see_its_error() {
        let (away, weak) = (fail(Cause::Network, true, false), fail(Cause::Network, true, true));
        assert_eq!(History::new(false, false, false).choose_recovery(&away), Recovery::Fail);
        assert_eq!(History::new(true, true, false).choose_recovery(&weak), Recovery::WaitForPeers);
        let mut history = History::new(true, false, false);
        let steps = [&weak, &away, &weak].map(|failed| history.choose_recovery(failed));
        assert_eq!(steps, [Recovery::Fail, Recovery::WaitForPublisher, Recovery::WaitForPeers]);
    }

    #[test]
    fn a_broken_disk_ends_the_tries_and_a_returned_drive_does_not() {
        let (mut history, damaged) = (History::default(), fail(Cause::Data, false, false));
        let steps = [(); 4].map(|()| history.choose_recovery(&damaged));
        assert_eq!(steps, [Recovery::RetryNow, Recovery::RetryNow, Recovery::RetryNow, Recovery::Fail]);
        history.record_folder(true, false);
        assert_eq!(history.choose_recovery(&damaged), Recovery::RetryNow);
        assert_eq!(history.choose_recovery(&fail(Cause::InUse, false, false)), Recovery::RetrySoon);
    }
}
