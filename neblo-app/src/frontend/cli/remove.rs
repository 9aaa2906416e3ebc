//! `neblo remove`.

use clap::Args;

use super::Env;
use crate::{
    api::{self, ListedCode},
    problem::Problem,
    units::describe_time,
};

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
            let codes: Vec<ListedCode> = client.get("/v1/codes").await?;
            codes.iter().for_each(|code| env.out.data(code, describe));
            env.out.say(match codes.is_empty() {
                true => "you have invited nobody",
                false => "to take one back: neblo remove NUMBER",
            });
            return Ok(());
        }
        let request = api::RemoveRequest { code: self.code.join(" ") };
        let removed: Vec<ListedCode> = client.post("/v1/codes/remove", &request).await?;
        for code in &removed {
            env.out.data(code, |code| match code.computers {
                0 => format!("took back code {}", code.number),
                computers => format!("took back code {}, and removed {}", code.number, count_computers(computers)),
            });
        }
        let status: api::CommandStatus = client.get("/v1/status").await?;
        if status.keepers > 0 && removed.iter().any(|code| code.computers > 0) {
            env.out.say(
                "note: keepers serve their files until their computers hear of this, or for up to 30 days; `neblo keep --refuse` ends that at once",
            );
        }
        if status.circle.is_some_and(|circle| circle.people_here < 2) {
            env.out.say("note: your friends learn of it once one of them meets this computer");
        }
        Ok(())
    }
}

fn count_computers(count: usize) -> String {
    format!("{count} computer{}", if count == 1 { "" } else { "s" })
}

fn describe(code: &ListedCode) -> String {
    let state = match code.computers {
        _ if code.is_removed => "taken back".to_owned(),
        0 => "nobody seen yet".to_owned(),
        computers => format!("{}, {} here", count_computers(computers), code.here),
    };
    if code.is_recovered {
        return format!("{:>3}  made after the backup that you restored; {state}", code.number);
    }
    let people = if code.people > 1 { format!(" for {} people", code.people) } else { String::new() };
    let name = code.name.as_ref().map(|name| format!("{name}: ")).unwrap_or_default();
    format!("{:>3}  {name}made{people} {} ago; {state}", code.number, describe_time(code.age))
}
