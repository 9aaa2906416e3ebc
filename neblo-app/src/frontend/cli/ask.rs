//! Asks people in a terminal before something that they may not want.

use std::io::{self, BufRead, IsTerminal, Write};

use super::Env;
use crate::{
    formats::names::is_deceptive,
    frontend::{
        api::{self, Client},
        output::Output,
    },
    problem::{Code, Problem},
};

pub(super) const LOOKING_FOR_COPIES: &str = "looking for other copies";

/// An answer to a question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answered {
    Yes,
    No,
    /// The person has pressed Enter, or typed something else.
    Nothing,
}

/// Asks a question. `None` without a terminal: scripts use options instead.
pub(super) fn ask(out: Output, question: &str) -> Option<Answered> {
    if out.json() || !out.interactive() || !io::stdin().is_terminal() {
        return None;
    }
    let mut stderr = io::stderr().lock();
    let asked = write!(stderr, "{question} [y/N] ").and_then(|()| stderr.flush());
    drop(stderr);
    let mut answer = String::new();
    let _unread = asked.and_then(|()| io::stdin().lock().read_line(&mut answer));
    Some(match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Answered::Yes,
        "n" | "no" => Answered::No,
        _ => Answered::Nothing,
    })
}

impl Env {
    /// Names the last copies that these orders would destroy, and fails unless people agree. A script's order needs no second word.
    pub(super) async fn ask_about_last_copies(
        &self,
        client: &Client,
        orders: &api::PlannedOrders,
    ) -> Result<(), Problem> {
        let asking = client.post::<Vec<String>>("/v1/last-copies", orders);
        self.confirm_loss(&self.say_if_slow(LOOKING_FOR_COPIES, asking).await?)
    }

    /// Does the same with the names that the node has given.
    pub(super) fn confirm_loss(&self, names: &[String]) -> Result<(), Problem> {
        if names.is_empty() {
            return Ok(());
        }
        let lines: String =
            names.iter().map(|name| format!("\n  {}", name.replace(is_deceptive, "\u{fffd}"))).collect();
        self.out.say(format_args!("warning: this deletes what may be the last copy of:{lines}"));
        match ask(self.out, "Delete for good?") {
            Some(Answered::Yes) | None => Ok(()),
            Some(Answered::No | Answered::Nothing) => Err(Problem::new(Code::Interrupted, "it is not deleted")),
        }
    }

    /// Asks people whether they share while so few are here that the others can tell what they do. A yes holds until somebody new comes.
    pub(super) async fn ask_about_small_circle(&self, client: &Client, allow_weak: bool) -> Result<(), Problem> {
        if allow_weak {
            return Ok(());
        }
        self.ask_for_missing_consent(client, client.get("/v1/status").await?).await
    }

    /// Does the same with a status that the command has already.
    pub(super) async fn ask_for_missing_consent(&self, client: &Client, status: api::Status) -> Result<(), Problem> {
        let missing = status.missing_consent.filter(|_| status.allows_weak.is_none());
        let Some(api::MissingConsent { people, .. }) = missing else { return Ok(()) };
        // A computer that comes or goes is on the ring for a moment, but not in the subgroup.
        let has_shared_codes = status.subgroup.as_ref().is_some_and(|subgroup| subgroup.members > people);
        let computers = match &status.computers {
            Some(computers) if computers.here <= people => computers.to_string(),
            _ if has_shared_codes => {
                format!("all computers behind one code count as one person, so you are only {people}")
            }
            _ => format!("you are only {people} now"),
        };
        let question = format!(
            "{computers}.\nWith fewer than 4, the others can tell what you share and fetch.\nDo you trust everybody in {}? Then \
             you need not wait, until somebody new is online.",
            status.network
        );
        match ask(self.out, &question) {
            Some(answer @ (Answered::Yes | Answered::No)) => {
                client.post("/v1/allow-weak", &(answer == Answered::Yes)).await
            }
            // It asks again next time.
            Some(Answered::Nothing) | None => Ok(()),
        }
    }
}
