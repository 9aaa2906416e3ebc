//! `neblo recover`.

use std::io::IsTerminal;

use clap::Args;
use neblo_host::{RecoveryText, code::CodeError};

use super::{
    Env,
    accepting::{accept, agree_on_ipfs},
    background,
    data_dir::{claim, probe_node},
    input::read_input,
    join::{check_network_option, report_entry, stop_newcomer},
    up::{ReachArgs, save_meeting},
};
use crate::{
    config::{Config, Overrides},
    formats::codes::{
        Scheme,
        circle::{Pasted, parse_recovery},
    },
    frontend::{
        api::{self, Client},
        foreground::readiness::explain_wait,
        output::Output,
    },
    problem::Problem,
};

/// Make this computer the founder of your circle, with the recovery text from your paper
///
/// Write that text down while you have your computer: `neblo recover --print` shows it. Anybody who has it is the founder, for good.
///
/// On the new computer, the node then runs in the background. It sees, removes and invites, as the old one did. If it cannot find
/// the circle, it needs the message of `neblo address` from any friend.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo recover --print      today, on the founder's computer
  neblo recover              on a new one; it asks for the text

Case and spaces do not matter, and each line may have one slip.
The text cannot lock out a thief. If the old computer was stolen, found a new
circle.")]
pub(super) struct Recover {
    /// The recovery text; without it, the command reads it from standard input
    #[arg(value_name = "TEXT")]
    text: Vec<String>,
    /// Print the recovery text of this computer's circle
    #[arg(long, conflicts_with_all = ["text", "ReachArgs"])]
    pub(super) print: bool,
    #[command(flatten)]
    reach: ReachArgs,
}

impl Recover {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        if self.print {
            return print_text(env).await;
        }
        let is_typed = self.text.is_empty() || self.text == ["-"];
        let text = if is_typed { read_text(env.out).await? } else { parse_recovery(&self.text.join(" "))? };
        let network = text.network().name.clone();
        check_network_option(env, &network)?;
        let data_dir = env.data_dirs.choose_for_node(Some(&network))?;
        // Reports errors in the settings before anything is written.
        let before = Config::load(&data_dir, Overrides::default())?;
        let meets = agree_on_ipfs(env.out, self.reach.choose_meeting(&before), text.meets())?;
        if probe_node(&data_dir).await? {
            stop_newcomer(env, &data_dir, &network).await?;
        }
        let has_way = meets || !text.addresses().is_empty();
        claim(&data_dir, &network)?;
        accept(&data_dir, &Pasted::Recovery(text), false, env.out)?;
        if meets {
            save_meeting(env, &data_dir)?;
        }
        self.reach.save(&data_dir)?;
        background::start(env, &data_dir, background::write_node_args(&data_dir, &network, &self.reach.overrides()))
            .await?;
        env.out.say(format_args!("this computer is the founder of {network} now"));
        env.out.say("note: the old computer stays a founder too; if it was stolen, found a new circle");
        let client = Client::new(&data_dir);
        let status: api::Status = client.get("/v1/status").await?;
        if !has_way && status.circle.as_ref().is_some_and(|circle| circle.is_recovering) {
            env.out.say(explain_wait(&status));
            return Ok(());
        }
        env.say_if_slow("looking for your friends", report_entry(env.out, &client)).await
    }
}

async fn print_text(env: &Env) -> Result<(), Problem> {
    let told: api::Recovery = env.client()?.post("/v1/recovery", &()).await?;
    env.out.say("write this on paper, and send it to nobody: whoever has it is the founder, for good");
    env.out.data(&told, |told| told.text.clone());
    env.out.say("on a new computer, run `neblo recover`, and type it");
    if told.addresses.is_empty() {
        env.out.say("note: it names no friend yet, so the new computer will also need a message from one");
    }
    Ok(())
}

/// Reads the text from standard input. In a terminal, it checks each line at once, so that nobody types all lines twice.
async fn read_text(out: Output) -> Result<RecoveryText, Problem> {
    if !std::io::stdin().is_terminal() {
        return parse_recovery(&read_input(out, "pass the recovery text", usize::MAX).await?.join("\n"));
    }
    let mut typed = TypedLines { accepted: String::new(), unfinished: String::new(), number: 1 };
    loop {
        let line = read_input(out, &format!("type line {} of your recovery text:", typed.number), 1).await?.concat();
        if let Some(text) = typed.add(&line) {
            return parse_recovery(&text);
        }
        if !typed.unfinished.is_empty() {
            out.say("that line is wrong or incomplete; type its rest, or all eight groups of four characters again");
        }
    }
}

/// The input of a terminal so far. A mail or a narrow paper breaks the lines at other places than the printed text.
struct TypedLines {
    accepted: String,
    /// Input after that, which has completed no line.
    unfinished: String,
    /// The printed line that is due.
    number: usize,
}

impl TypedLines {
    /// Returns all input, once more of it would change nothing.
    fn add(&mut self, line: &str) -> Option<String> {
        self.unfinished.push_str(&format!("{line}\n"));
        // The user may have begun the line again with any of these inputs.
        let starts = std::iter::once(0).chain(self.unfinished.match_indices('\n').map(|(at, _)| at + 1));
        for text in Vec::from_iter(starts.map(|start| format!("{}{}", self.accepted, &self.unfinished[start..]))) {
            match text.parse::<RecoveryText>() {
                Err(CodeError::Line(next)) if next > self.number => {
                    *self = Self { accepted: text, unfinished: String::new(), number: next };
                    return None;
                }
                // An earlier line has passed its own check by chance.
                Err(CodeError::Line(earlier)) if earlier < self.number => return Some(text),
                Err(CodeError::Line(_) | CodeError::Foreign(None)) => {}
                _ => return Some(text),
            }
        }
        if line.trim_end().ends_with(Scheme::Recovery.prefix()) {
            self.accepted.push_str(&std::mem::take(&mut self.unfinished));
        }
        None
    }
}
