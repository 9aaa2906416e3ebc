//! Puts next steps into the words of the commands. The API sends both: the words as `hint`, and the step as `next`.

use std::path::Path;
use std::time::Duration;

use neblo_protocol::interface::describe_wait;
use serde::{Deserialize, Deserializer, Serialize};

use crate::problem::{NextStep, NodeProblem, Problem, ProgramProblem, Reason, quote};

/// A node cannot tell this cause from a friend who is away.
const WEB_PORTS_ONLY: &str =
    "If others get in, your network may block the port, as hotels do: your friend can also offer TCP 443";

/// A [`Problem`] with its typed next step.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ApiProblem {
    #[serde(flatten)]
    pub(crate) problem: Problem,
    /// The next step, for programs that word it themselves. Later releases may add steps.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "read_known_step")]
    next: Option<NextStep>,
    /// The cause, in the calls of the framework.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<Reason>,
    /// Whether such a call can succeed later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    retryable: Option<bool>,
    /// The time to wait before the next try, if a limit has refused the request. The header `Retry-After` has it in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) retry_after_ms: Option<u64>,
}

/// Skips a step of a later release. Its `hint` says the same.
pub(crate) fn read_known_step<'de, D: Deserializer<'de>>(from: D) -> Result<Option<NextStep>, D::Error> {
    Ok(serde_json::from_value(serde_json::Value::deserialize(from)?).ok())
}

impl ApiProblem {
    /// Words the next step for a command whose user has selected the node with the options `selection`.
    pub(crate) fn select_node(self, selection: &str) -> Problem {
        match self.next {
            Some(step) => self.problem.hint(write_hint(&step, selection)),
            None => self.problem,
        }
    }
}

impl From<NodeProblem> for ApiProblem {
    fn from(problem: NodeProblem) -> Self {
        let next = problem.next.clone();
        let retry_after_ms = match next {
            Some(NextStep::TryAgainIn { seconds }) => Some(seconds.saturating_mul(1_000)),
            _ => None,
        };
        Self { next, problem: problem.into(), reason: None, retryable: None, retry_after_ms }
    }
}

impl From<ProgramProblem> for ApiProblem {
    fn from(ProgramProblem { problem, reason, is_retryable }: ProgramProblem) -> Self {
        Self { reason: Some(reason), retryable: Some(is_retryable), ..problem.into() }
    }
}

impl From<NodeProblem> for Problem {
    fn from(problem: NodeProblem) -> Self {
        problem.word(|step| Some(write_hint(step, "")))
    }
}

/// Writes a warning for an event or a log, which have text alone.
pub(crate) fn write_warning(fact: &str, step: &NextStep) -> String {
    format!("{fact}; {}", write_hint(step, ""))
}

/// Words a step. A command that cancels gets the options `selection`, because on another node it would delete another download.
pub(crate) fn write_hint(step: &NextStep, selection: &str) -> String {
    let cancel = |id: &u64| format!("neblo transfers --cancel {id}{selection}");
    match step {
        NextStep::Advice { text } | NextStep::RunCommand { text } | NextStep::BecomeReachable { text } => text.clone(),
        NextStep::StartNode => "start the node again: neblo up".into(),
        NextStep::ListenOnOwnAddress => "this machine has no such address: leave out --listen, and name a router's address with --announce".into(),
        NextStep::ListenElsewhere => "stop the program that has this port, or listen elsewhere: --listen /ip4/0.0.0.0/tcp/0 takes a free port".into(),
        NextStep::UseAnotherDirectory => "to be in both, choose a new folder with --data-dir".into(),
        NextStep::WaitUntilReady => "wait until the node is ready (`neblo status --wait-ready`), then try again".into(),
        NextStep::TryAgainIn { seconds } => format!("try again in {}", describe_wait(Duration::from_secs(*seconds))),
        NextStep::CheckConnection => "try again; `neblo status` shows how the node is connected".into(),
        NextStep::Invite => "invite a friend with `neblo invite`, or wait until one starts the computer".into(),
        NextStep::AllowWeak => "if you trust them, add --allow-weak to your commands; otherwise wait for more friends".into(),
        NextStep::AskForReachableCode => {
            "ask a friend whose computer others can reach for a code, or your friend to open a port: `neblo invite` there says how".into()
        }
        NextStep::AskForMatchingCode => {
            "join with a code from `neblo invite` there: it has the network's name and settings".into()
        }
        NextStep::AskWhetherRunning { port: Some(port) } => format!(
            "ask your friend whether NEBLO runs there, and whether router and firewall let {port} in: `neblo status` there tells both. {WEB_PORTS_ONLY}"
        ),
        NextStep::AskWhetherRunning { port: None } => {
            "ask your friend whether NEBLO runs there; `neblo status` tells on both sides whether IPFS answers".into()
        }
        NextStep::UseNetwork { network } => format!("use a node started with `--network {network}`"),
        NextStep::FoundCircle => {
            "found one that knows who invited whom: neblo new NAME; to stop sharing a file: neblo unpublish".into()
        }
        NextStep::SendAddress => "send all your friends the message that `neblo address` prints".into(),
        NextStep::AskForAddress => "ask any friend for the message that `neblo address` prints, or for a code, and run `neblo join MESSAGE`; if only your old computer was reachable, send your friends that message from here".into(),
        NextStep::WaitForFriends => format!("check this computer's network connection. If it works, the friend whose computer connects you is away, and your node joins the others by itself when it is back. If that computer has a new address, its user sends the message of `neblo address`, and the others run `neblo join MESSAGE`. {WEB_PORTS_ONLY}"),
        NextStep::RestoreIdentity => "stop the node, and restore the file `identity` from a backup; or ask for a new code: neblo join CODE; a founder takes the recovery text: neblo recover".into(),
        NextStep::AskForNewCode => "ask for a new code, and join with it".into(),
        NextStep::TurnOnVpn => "turn on the VPN; or show friends your home's address: `neblo stop`, `neblo up --without-vpn`".into(),
        NextStep::AnnounceNewAddress => "wait some minutes for DynDNS if you use it; otherwise restart the node with the new address in --announce, and send your friends the message from `neblo address`".into(),
        NextStep::AnnounceWayIn => "let a friend found the circle, or name a way in with --announce".into(),
        NextStep::ListCodes => {
            "`neblo remove` lists your codes with numbers, and takes a code that you sent; `neblo unpublish` stops sharing a file".into()
        }
        NextStep::CopyWholeLink => "copy the whole link, as `neblo publish` or `neblo search` printed it".into(),
        NextStep::ReadQueryHelp => "`neblo search --help` explains queries".into(),
        NextStep::AskLeaders => "add --ask-leaders; other computers then read your words, but not who typed them".into(),
        NextStep::SearchAgain => "search again: neblo search".into(),
        NextStep::ListFolder { link } => format!("see what is there: neblo list {link}"),
        NextStep::ChooseName => "choose another name with -o".into(),
        NextStep::ChooseNameOrOverwrite => "choose another name with -o, or replace it with --overwrite".into(),
        NextStep::ChooseNameOrAcceptHidden => "choose a name yourself with -o NAME, or accept this one with --hidden".into(),
        NextStep::ChooseFolder => "choose another folder with -o".into(),
        NextStep::ChooseWritableFolder => "choose another place with -o, or allow writing".into(),
        NextStep::AcceptHidden => "if you trust the publisher, add --hidden".into(),
        NextStep::Retry { kept: Some(kept) } => format!("{kept}: run the same command again"),
        NextStep::Retry { kept: None } => "its publisher may come back: run the same command again later".into(),
        NextStep::RetryOrCancel { id, kept } => {
            format!("{kept}: run the same command again later, or ask for a new link and delete them: {}", cancel(id))
        }
        NextStep::WaitOrCancel { id } => {
            format!("your node goes on when its publisher is back, also if you close this window; to stop it: {}", cancel(id))
        }
        NextStep::ConnectDrive { id } => {
            format!("connect the drive and run the same command again, or give up what is on it: {}", cancel(id))
        }
        NextStep::UseNewPath { id } => {
            format!("the data is still in it: run the same command with its new path, or give up: {}", cancel(id))
        }
        NextStep::CancelFirst { id } => format!("wait for it, or stop it first: {}", cancel(id)),
        NextStep::FreeDiskLimit => format!(
            "wait for other downloads, delete the data of one (neblo transfers --cancel ID{selection}), or raise limits.disk in neblo.toml"
        ),
        NextStep::ListTransfers => "`neblo transfers` lists them".into(),
        NextStep::AllowSecrets => "to publish it anyway, add --secrets".into(),
        NextStep::NamePublication => "choose another name with --name, or other tags".into(),
        NextStep::PublishCopy { first, path, is_folder } => {
            let first = first.as_ref().map(|first| format!("{first}, or ")).unwrap_or_default();
            format!("{first}send a copy to the node: {}", write_copy_command(Path::new(path), *is_folder))
        }
        NextStep::PublishUncleaned => "to share such a file as it is, publish it by itself with --no-clean".into(),
        NextStep::ConfirmMove => "connect its drive, or put the files back; if they have moved or gone for good, publish the path with --moved".into(),
        NextStep::ListToFollow => "leave out --follow, or show its names to everybody with --listed".into(),
        NextStep::List => "to list it, add --listed".into(),
        NextStep::StopCleaning => "to share your own files, add --no-clean".into(),
        NextStep::RemoveTimeTaken => "to remove it, add --no-keep-time".into(),
        NextStep::AllowCopies => "to allow them, add --copies".into(),
        NextStep::PublishNow => "to share it at once, use --now".into(),
        NextStep::ChooseWhen => "add --later for the next batch, or --now".into(),
        NextStep::UnpublishNow => "it is still shared; wait for more friends, or take it back at once with --now".into(),
        NextStep::WaitForKeeper => {
            "wait until one is back; keeper and leader need this release, and the keeper your times for batches".into()
        }
        NextStep::ListKept => "`neblo keep` shows what is kept and refused".into(),
        NextStep::PublishChanged => "to share them as they are now: neblo publish --changed".into(),
        NextStep::ListPublications => "`neblo list` shows what it shares".into(),
        NextStep::AskAboutService => {
            "the other node may be offline, or the service may not be running: `neblo list` there shows what it exposes".into()
        }
        NextStep::Disconnect => "stop a `neblo connect`, and try again".into(),
        NextStep::Unexpose => "stop one: neblo unpublish LINK".into(),
        NextStep::AdmitUser => "if you mean to let another user in, add --user and that id".into(),
    }
}

/// Writes the command that publishes a copy of a file under its own name, or of a folder as an archive.
fn write_copy_command(path: &Path, is_folder: bool) -> String {
    let name = path.file_name().map_or(path, Path::new);
    if is_folder {
        let archive = format!("{}.tar", name.display());
        return format!("tar c -C {} . | neblo publish - --name {}", quote(path), quote(Path::new(&archive)));
    }
    format!("neblo publish - --name {} < {}", quote(name), quote(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_that_cancels_selects_the_same_node() {
        let sent = ApiProblem::from(NodeProblem::failed("busy").next(NextStep::CancelFirst { id: 12 }));
        let json = serde_json::to_value(&sent).unwrap();
        assert_eq!(json["next"], serde_json::json!({ "step": "cancel_first", "id": 12 }));
        assert!(json["hint"].as_str().unwrap().ends_with("neblo transfers --cancel 12"));
        let hint = serde_json::from_value::<ApiProblem>(json).unwrap().select_node(" --network chess").hint.unwrap();
        assert!(hint.ends_with("neblo transfers --cancel 12 --network chess"), "{hint}");
    }

    #[test]
    fn a_step_of_a_later_release_keeps_its_words() {
        let json = r#"{"code":"failed","message":"m","hint":"h","next":{"step":"later"}}"#;
        assert_eq!(serde_json::from_str::<ApiProblem>(json).unwrap().select_node("").hint.as_deref(), Some("h"));
    }
}
