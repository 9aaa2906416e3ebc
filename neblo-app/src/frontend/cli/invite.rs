//! `neblo invite`.

use std::io::IsTerminal;

use clap::Args;
use qrcode::{EcLevel, QrCode, render::unicode::Dense1x2};

use super::{Env, remove::note_untold};
use crate::{
    formats::codes::address::Reach,
    frontend::{
        api,
        output::{has_colours, has_unicode},
    },
    problem::Problem,
};

/// Longest code to draw. Its QR code has version 13, which is 77 columns wide with its border.
const MAX_DRAWN: usize = 619;

/// Print a code for a friend to join this network
///
/// Your friend runs `neblo join CODE`. The code contains the network's name and settings, and the addresses of up to
/// three peers. Anyone who has it can join, so give it only to friends. An open network also lets in those without a code.
///
/// In a network from `neblo new`, a code is for one computer. Your node closes it once that is in, or after two weeks. All whom a
/// friend invites count as one person with that friend, so the founder should make the codes. `neblo remove` takes one back.
#[derive(Debug, Default, Args)]
#[command(after_help = "\
Examples:
  neblo invite
  neblo invite --for Ada
  neblo invite --for 'class 7b' --people 25
  neblo invite --close Ada        at once; if she is in, she stays
  neblo invite --json | jq -r .code
In a terminal, it also prints a QR code.")]
pub(super) struct Invite {
    /// A note for yourself, by which you can take the code back
    #[arg(long = "for", value_name = "NAME")]
    name: Option<String>,

    /// As the founder: one code for up to so many people, with one computer each
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u8).range(1..=150))]
    people: Option<u8>,

    /// The code is for another computer of yours
    #[arg(long, conflicts_with = "people")]
    mine: bool,

    /// Close a code by its name, number or text: all who came with it stay, and nobody else gets in
    #[arg(long, value_name = "CODE", num_args = 1.., conflicts_with_all = ["name", "people", "mine"])]
    close: Vec<String>,
}

impl Invite {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        if !self.close.is_empty() {
            return close_codes(env, self.close.join(" ")).await;
        }
        let request = api::InviteRequest { name: self.name, people: self.people.or(self.mine.then_some(0)) };
        let client = env.client()?;
        let told: api::Invitation = client.post("/v1/invitation", &request).await?;
        let code = &told.code;
        if !env.out.json() && env.out.interactive() && std::io::stdout().is_terminal() {
            if has_unicode() && code.len() <= MAX_DRAWN {
                env.out.say(render_qr(code, has_colours())?);
            }
            let who = if self.mine { "your other computer" } else { "your friend" };
            env.out.say(format_args!("{who} runs `neblo join CODE` with this code:"));
        }
        env.out.data(&told, |told| told.code.clone());
        note_given_away(env, "code", &told.gives_away);
        env.warn_if_open(&client).await;
        match told.people {
            Some(0) if !self.mine => env
                .out
                .say("note: your friend counts as one person with you; a code from the founder hides everybody better"),
            Some(1) => {
                env.out.say("note: this code works once, within two weeks; make another for the next friend: neblo invite --for NAME")
            }
            _ => {}
        }
        if let Some(limit) = explain_limit(&told) {
            env.out.say(limit);
        }
        Ok(())
    }
}

/// Says which of this computer's addresses a code or message contains.
pub(super) fn note_given_away(env: &Env, what: &str, hosts: &[String]) {
    if !hosts.is_empty() {
        env.out.say(format_args!("note: this {what} gives away your address: {}", hosts.join(", ")));
    }
}

async fn close_codes(env: &Env, code: String) -> Result<(), Problem> {
    let client = env.client()?;
    let closed: Vec<api::ListedCode> = client.post("/v1/codes/close", &api::CodeRequest { code }).await?;
    for code in &closed {
        env.out.data(code, |code| match (code.is_removed, code.computers) {
            (true, _) => format!("code {} was taken back already", code.number),
            (_, 0) => format!("closed code {}; nobody was seen with it", code.number),
            (_, 1) => format!("closed code {}; the computer that came with it stays", code.number),
            (_, computers) => format!("closed code {}; the {computers} computers that came with it stay", code.number),
        });
    }
    note_untold(env, &closed);
    Ok(())
}

/// Says where the code does not work, and the ways out.
fn explain_limit(told: &api::Invitation) -> Option<String> {
    let next = told.next_step.as_deref();
    match told.reach {
        Reach::Internet => next.map(|next| format!("note: {next}")),
        Reach::Lan => Some(format!(
            "note: this code works only in your home network\n  next: {}, and invite again; or let a friend invite whose computer \
             others can reach",
            next.unwrap_or("open a port in your router")
        )),
        Reach::Machine => Some(
            "note: the code works on this machine only\n  \
             next: restart the node with a --listen address that others can reach, and invite again"
                .to_owned(),
        ),
    }
}

/// Draws a QR code with half blocks, black on white. Without colours, it assumes light text on a dark background.
fn render_qr(code: &str, colours: bool) -> Result<String, Problem> {
    // Capitals make the QR code smaller, and invitation codes ignore case.
    let drawn = QrCode::with_error_correction_level(code.to_ascii_uppercase(), EcLevel::L)
        .map_err(|error| Problem::failed(format!("cannot draw the QR code: {error}")).hint("send the text instead"))?;
    if !colours {
        return Ok(drawn.render::<Dense1x2>().dark_color(Dense1x2::Light).light_color(Dense1x2::Dark).build());
    }
    let picture = drawn.render::<Dense1x2>().build();
    let lines: Vec<_> = picture.lines().map(|line| format!("\x1b[30;47m{line}\x1b[0m")).collect();
    Ok(lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_qr_code_fits_a_terminal() {
        let code = format!("neblo-join:{}", "a".repeat(268));
        let drawn = render_qr(&code, true).unwrap();
        let widths: Vec<_> = drawn.lines().map(|line| line.chars().filter(|c| " ▀▄█".contains(*c)).count()).collect();
        // The code has 49 modules and a margin of 4 on each side. Each line shows two rows.
        assert_eq!(widths, vec![57; 29]);
        assert!(drawn.lines().all(|line| line.starts_with("\x1b[30;47m") && line.ends_with("\x1b[0m")));
        let plain = render_qr(&code, false).unwrap();
        assert!(plain.starts_with("█") && !plain.contains('\x1b'));
    }
}
