//! `neblo invite`.

use std::io::IsTerminal;

use clap::Args;
use qrcode::{EcLevel, QrCode, render::unicode::Dense1x2};

use super::Env;
use crate::{
    api,
    codes::address::Reach,
    output::{has_colours, has_unicode},
    problem::Problem,
};

/// Print a code for a friend to join this network
///
/// Your friend runs `neblo join CODE`. The code contains the network's name and settings, and the addresses of up to
/// three peers. Anyone who has it can join, so give it only to friends.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo invite
  neblo invite --json | jq -r .code

In a terminal, it also prints a QR code.")]
pub(super) struct Invite {}

impl Invite {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let told: api::CommandInvitation = env.client()?.get("/v1/invitation").await?;
        let code = &told.invitation.code;
        if !env.out.json() && env.out.interactive() && std::io::stdout().is_terminal() {
            if has_unicode() {
                env.out.say(draw(code, has_colours())?);
            }
            env.out.say("your friend runs `neblo join CODE` with this code:");
        }
        env.out.data(&told, |told| told.invitation.code.clone());
        if let Some(limit) = explain_limit(&told) {
            env.out.say(limit);
        }
        Ok(())
    }
}

/// Says where the code does not work, and the ways out.
fn explain_limit(told: &api::CommandInvitation) -> Option<String> {
    let next = told.next_step.as_deref();
    match told.invitation.reach {
        Reach::Internet => next.map(|next| format!("note: {next}")),
        Reach::Lan => Some(format!(
            "note: this code works only in your home network\n  next: {}, and invite again; or let a friend invite people whose computer \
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
fn draw(code: &str, colours: bool) -> Result<String, Problem> {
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
        let drawn = draw(&code, true).unwrap();
        let widths: Vec<_> = drawn.lines().map(|line| line.chars().filter(|c| " ▀▄█".contains(*c)).count()).collect();
        // The code has 49 modules and a margin of 4 on each side. Each line shows two rows.
        assert_eq!(widths, vec![57; 29]);
        assert!(drawn.lines().all(|line| line.starts_with("\x1b[30;47m") && line.ends_with("\x1b[0m")));
        let plain = draw(&code, false).unwrap();
        assert!(plain.starts_with("█") && !plain.contains('\x1b'));
    }
}
