//! Puts next steps into the words of the library.

use crate::model::write_hint;
use crate::problem::{NextStep, NodeProblem, Problem};

/// Words a problem for a program. Steps that [`Files`](super::Files) has no call for are left out.
pub(super) fn word(problem: NodeProblem) -> Problem {
    problem.word(|step| {
        Some(match step {
            NextStep::Advice { text } => text.clone(),
            NextStep::TryAgainIn { .. } => write_hint(step, ""),
            NextStep::WaitUntilReady | NextStep::CheckConnection => {
                "try again, or wait longer with `Options::with_deadline`".into()
            }
            NextStep::ListenOnOwnAddress | NextStep::ListenElsewhere => {
                "choose another address with `Options::with_listen`".into()
            }
            NextStep::UseAnotherDirectory => "give each network a folder of its own".into(),
            NextStep::FoundCircle => "found a circle with `Files::found`".into(),
            NextStep::Invite => "start another node with a code from `Files::invite`".into(),
            NextStep::AllowWeak => "start more nodes, or accept fewer with `Options::with_weak_anonymity`".into(),
            NextStep::AskLeaders => "let leaders read the query with `Options::with_asking_leaders`".into(),
            NextStep::AskForReachableCode | NextStep::AskForMatchingCode | NextStep::AskWhetherRunning { .. } => {
                "check the peer's address, and that it runs on the same network".into()
            }
            NextStep::WaitForFriends => "check the network connection, and wait until a friend is back".into(),
            NextStep::RestoreIdentity => "restore the file `identity` from a backup, or join with a new code".into(),
            NextStep::AskForNewCode => "ask for a new code, and join with it".into(),
            NextStep::UseNetwork { network } => format!("start a node in the network {network}"),
            NextStep::CopyWholeLink => "pass the whole link, as `Files::publish` or `Files::search` returned it".into(),
            NextStep::ChooseName
            | NextStep::ChooseNameOrAcceptHidden
            | NextStep::ChooseNameOrOverwrite
            | NextStep::ChooseFolder => "pass another path to `Files::get`".into(),
            NextStep::ChooseWritableFolder => "pass another path to `Files::get`, or allow writing".into(),
            NextStep::Retry { .. } | NextStep::RetryOrCancel { .. } => "the same call fetches the rest".into(),
            NextStep::ConnectDrive { .. } => "connect the drive; the same call then fetches the rest".into(),
            NextStep::UseNewPath { .. } => "call `Files::get` with the folder's new path".into(),
            NextStep::CancelFirst { id } => format!("wait for it, or call `Service::cancel_transfer({id})`"),
            NextStep::FreeDiskLimit => "wait for other downloads, or raise limits.disk in neblo.toml".into(),
            NextStep::PublishUncleaned => "to share such files as they are, use `Options::with_cleaning`".into(),
            NextStep::PublishCopy { first, .. } => return first.clone(),
            _ => return None,
        })
    })
}
