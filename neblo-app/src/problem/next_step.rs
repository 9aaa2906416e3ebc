//! A problem as the node states it. Its next step is typed, so that commands, page and library each put it in their own words.

use std::fmt;
use std::time::Duration;

use neblo_behaviour::Cause;
use serde::{Deserialize, Serialize};

use super::{Code, Problem};

/// A failure inside the node. At the node's edge it becomes a [`Problem`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodeProblem {
    pub(crate) code: Code,
    /// The failure and its cause. It names no command and no option.
    pub(crate) message: String,
    pub(crate) next: Option<NextStep>,
    pub(crate) cause: Option<Cause>,
}

/// A user's next step after a problem.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "step", rename_all = "snake_case")]
pub(crate) enum NextStep {
    /// Something to do outside NEBLO. All front ends show the same words.
    Advice { text: String },
    /// Something that only a command can do. The page leaves it out.
    RunCommand { text: String },

    /// Start the node.
    StartNode,
    /// Listen on an address of this machine, and announce that of the router.
    ListenOnOwnAddress,
    /// Free the port, or listen on another.
    ListenElsewhere,
    /// Give the other network a data directory of its own.
    UseAnotherDirectory,
    /// Wait until the node is ready.
    WaitUntilReady,
    /// Try again after so many seconds, because a limit has refused the request.
    TryAgainIn { seconds: u64 },
    /// Look how the node is connected, and try again.
    CheckConnection,
    /// Invite a friend, or wait for one.
    Invite,
    /// Agree to share among few, or wait for more people.
    AllowWeak,
    /// Ask for a code from a computer that others can reach.
    AskForReachableCode,
    /// Ask for a code with the right name and settings.
    AskForMatchingCode,
    /// Ask whether the friend's node runs, and can be reached at `port`. Without a port, it is reached through IPFS.
    AskWhetherRunning { port: Option<String> },
    /// Use a node of this network.
    UseNetwork { network: String },
    /// Found a circle, in which codes can be taken back.
    FoundCircle,
    /// Look at the list of codes.
    ListCodes,
    /// Send all friends the message with this node's address.
    SendAddress,
    /// Ask a friend for the message with the circle's addresses.
    AskForAddress,
    /// Check the network, and wait for the friend who connects the circle, or for that friend's new address.
    WaitForFriends,
    /// Restore the identity, or else take a new code or the recovery text.
    RestoreIdentity,
    /// Ask a friend for a new code, and join with it.
    AskForNewCode,
    /// Let friends in through the router. The text names the options that do it.
    BecomeReachable { text: String },
    /// Turn on the VPN, or go on without one.
    TurnOnVpn,
    /// Wait for DynDNS, or announce the new address.
    AnnounceNewAddress,
    /// Let a friend found the circle, or announce a way in.
    AnnounceWayIn,

    /// Copy the link again.
    CopyWholeLink,
    /// Read how queries are written.
    ReadQueryHelp,
    /// Let leaders read the words of a search.
    AskLeaders,
    /// Search again, for new numbers.
    SearchAgain,
    /// Look into the folder of this link.
    ListFolder { link: String },

    /// Give the download another name.
    ChooseName,
    /// Give the download another name, or let it replace what is there.
    ChooseNameOrOverwrite,
    /// Give the download another name, or accept its hidden one.
    ChooseNameOrAcceptHidden,
    /// Download into another folder.
    ChooseFolder,
    /// Download into another folder, or allow writing to this one.
    ChooseWritableFolder,
    /// Accept hidden files from this publisher.
    AcceptHidden,
    /// Start the download again later. `kept` says what has become of its data.
    Retry { kept: Option<String> },
    /// Start the download again later, or ask for a new link and cancel it.
    RetryOrCancel { id: u64, kept: String },
    /// Let the node wait for the publisher, or cancel the download.
    WaitOrCancel { id: u64 },
    /// Connect the download's drive, or cancel the download.
    ConnectDrive { id: u64 },
    /// Start the download again in its moved folder, or cancel it.
    UseNewPath { id: u64 },
    /// Cancel this download first.
    CancelFirst { id: u64 },
    /// Make room below the disk limit.
    FreeDiskLimit,
    /// Look at the list of downloads.
    ListTransfers,

    /// Publish it although it looks secret.
    AllowSecrets,
    /// Give the publication another name or other tags.
    NamePublication,
    /// Do what `first` says, or send the node a copy of the path.
    PublishCopy { first: Option<String>, path: String, is_folder: bool },
    /// Publish the file without cleaning it.
    PublishUncleaned,
    /// Connect the drive, or confirm that the files have moved.
    ConfirmMove,
    /// List the publication, or do not follow it.
    ListToFollow,
    /// List what was unlisted.
    List,
    /// Publish the user's own files in place of their cleaned copy.
    StopCleaning,
    /// Clean the files of the time at which they were taken too.
    RemoveTimeTaken,
    /// Let keepers hold a copy again.
    AllowCopies,
    /// Publish at once, and not with a batch.
    PublishNow,
    /// Say whether it happens at once, or with the next batch.
    ChooseWhen,
    /// Wait for more people, or unpublish at once.
    UnpublishNow,
    /// Wait until a keeper of this release is online.
    WaitForKeeper,
    /// Look at what this node keeps for others.
    ListKept,
    /// Publish the new versions of all that has changed.
    PublishChanged,
    /// Look at what this node shares.
    ListPublications,

    /// Ask the other end whether its service runs.
    AskAboutService,
    /// End a connection to another service.
    Disconnect,
    /// Stop exposing another address.
    Unexpose,
    /// Let another user of this computer in.
    AdmitUser,
}

impl NextStep {
    /// Takes a step that is in words already, such as the hint of a command that the page has run.
    pub(crate) fn from_hint(text: String) -> Self {
        if is_for_terminal(&text) { Self::RunCommand { text } } else { Self::Advice { text } }
    }
}

/// Whether a text names a command or an option.
pub(crate) fn is_for_terminal(text: &str) -> bool {
    let starts = [" -", " --", "`--", "neblo "];
    starts.iter().flat_map(|start| text.split(start).skip(1)).any(|rest| rest.starts_with(char::is_lowercase))
}

/// Cuts a warning or note before its advice for a terminal. Those have text alone, in which a semicolon follows the fact.
pub(crate) fn remove_terminal_advice(text: &mut String) {
    let mut clauses = text.split_inclusive([';', '\n']);
    let mut kept = clauses.next().unwrap_or_default().to_owned();
    kept.extend(clauses.take_while(|clause| !is_for_terminal(clause)));
    *text = kept.trim_end_matches([';', '\n']).to_owned();
}

impl NodeProblem {
    pub(crate) fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), next: None, cause: None }
    }

    pub(crate) fn failed(message: impl Into<String>) -> Self {
        Self::new(Code::Failed, message)
    }

    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self::new(Code::Usage, message)
    }

    /// Keeps the error behind it, for a program that embeds the node.
    pub(crate) fn caused_by(self, error: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self { cause: Some(Cause::new(error)), ..self }
    }

    /// Adds the next step.
    pub(crate) fn next(self, step: NextStep) -> Self {
        Self { next: Some(step), ..self }
    }

    /// Adds a next step that is the same in all front ends.
    pub(crate) fn advise(self, text: impl Into<String>) -> Self {
        self.next(NextStep::Advice { text: text.into() })
    }

    /// Says when a limit that has refused the request lets it through.
    pub(crate) fn retry_after(self, wait: Duration) -> Self {
        self.next(NextStep::TryAgainIn { seconds: wait.as_secs().max(1) })
    }

    /// Puts the next step into the words of a front end.
    pub(crate) fn word(self, write_hint: impl FnOnce(&NextStep) -> Option<String>) -> Problem {
        Problem {
            hint: self.next.as_ref().and_then(write_hint),
            code: self.code,
            message: self.message,
            cause: self.cause,
        }
    }
}

impl fmt::Display for NodeProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl From<Problem> for NodeProblem {
    fn from(Problem { code, message, hint, cause }: Problem) -> Self {
        Self { code, message, next: hint.map(NextStep::from_hint), cause }
    }
}

impl From<tokio::task::JoinError> for NodeProblem {
    fn from(error: tokio::task::JoinError) -> Self {
        Problem::from(error).into()
    }
}
