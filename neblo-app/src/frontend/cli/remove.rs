//! `neblo remove`.

use clap::Args;

use super::Env;
use crate::{
    formats::units::describe_time,
    frontend::{
        api::{self, ListedCode},
        foreground::circle_notices::describe_untold,
    },
    problem::Problem,
};

/// Most computers that the list names for one code.
const MAX_SHOWN_USERS: usize = 5;

/// Take back an invitation, or list those that you have made
///
/// The code stops working. Everybody who came with it leaves the network, and so do all whom they have invited. They
/// keep what they have already downloaded. Friends who are away learn of it when they return.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo remove               list your codes, with numbers
  neblo remove 3
  neblo remove Ada           the codes from `neblo invite --for Ada`
A code closes by itself once its people are in, or after two weeks.
This works in networks that were founded with `neblo new`.
To stop sharing a file, use `neblo unpublish`.")]
pub(super) struct Remove {
    /// Number or name of the code, or the code itself
    #[arg(value_name = "CODE")]
    code: Vec<String>,
}

impl Remove {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let client = env.client()?;
        if self.code.is_empty() {
            let status: api::Status = client.get("/v1/status").await?;
            // A node that has no list of members yet cannot tell who is here.
            let counts_present = status.subgroup.as_ref().is_some_and(|subgroup| subgroup.members > 1);
            let codes: Vec<ListedCode> = client.get("/v1/codes").await?;
            codes.iter().for_each(|code| env.out.data(code, |code| describe(code, counts_present)));
            env.out.say(match codes.is_empty() {
                true => "you have invited nobody",
                false => "to take one back: neblo remove NUMBER; to close one, so that its people stay: neblo invite --close NUMBER",
            });
            if codes.iter().any(|code| code.is_overused) {
                env.out.say("if all computers are your friend's, say so with `neblo invite --close NUMBER`; otherwise take the code back, and invite your friend again");
            }
            if codes.iter().any(|code| code.is_overused || code.is_recovered && !code.is_removed) {
                env.out.say("your friends find their peer in `neblo status --details`");
            }
            note_untold(env, &codes);
            return Ok(());
        }
        let request = api::CodeRequest { code: self.code.join(" ") };
        let removed: Vec<ListedCode> = client.post("/v1/codes/remove", &request).await?;
        for code in &removed {
            env.out.data(code, |code| match code.computers {
                0 => format!("took back code {}", code.number),
                computers => format!("took back code {}, and removed {}", code.number, count_computers(computers)),
            });
        }
        let status: api::Status = client.get("/v1/status").await?;
        if status.keepers > 0 && removed.iter().any(|code| code.computers > 0) {
            env.out.say(
                "note: keepers serve their files until their computers hear of this, or for up to 30 days; `neblo keep --refuse` ends that at once",
            );
        }
        note_untold(env, &removed);
        Ok(())
    }
}

pub(super) fn note_untold(env: &Env, codes: &[ListedCode]) {
    if let Some(text) = describe_untold(codes.iter().filter(|code| code.is_untold).count()) {
        env.out.say(format_args!("note: {text}"));
    }
}

fn count_computers(count: usize) -> String {
    format!("{count} computer{}", if count == 1 { "" } else { "s" })
}

fn describe(code: &ListedCode, counts_present: bool) -> String {
    let state = match code.computers {
        _ if code.is_removed => "taken back".to_owned(),
        0 => "nobody seen yet".to_owned(),
        computers if code.here == 0 && !counts_present => {
            format!("{}, not in touch with this one now", count_computers(computers))
        }
        computers => format!("{}, {} here", count_computers(computers), code.here),
    };
    let state = match code {
        ListedCode { is_overused: true, used_by, .. } => format!("USED {} TIMES; {state}", used_by.len()),
        ListedCode { is_closed: true, is_removed: false, .. } => format!("closed; {state}"),
        _ => state,
    };
    let people = if code.people > 1 { format!(" for {} people", code.people) } else { String::new() };
    let name = code.name.as_ref().map(|name| format!("{name}: ")).unwrap_or_default();
    let made = match code.is_recovered {
        true if code.people == 0 => "made elsewhere or after your backup, and counts as you".to_owned(),
        true => format!("made{people} elsewhere or after your backup"),
        false => format!("{name}made{people} {} ago", describe_time(code.age)),
    };
    // Only these tell who is behind a code without a name, or who is the second.
    let users = code.used_by.iter().filter(|_| code.is_overused || code.is_recovered && !code.is_removed);
    let users: String = users.take(MAX_SHOWN_USERS).map(|peer| format!("\n       peer {peer}")).collect();
    format!("{:>3}  {made}; {state}{users}", code.number)
}
