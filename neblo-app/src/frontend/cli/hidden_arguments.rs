//! Keeps codes and links out of the list of processes, which every user of the computer can read.
//!
//! A command that has one replaces itself at once by the same command, with placeholders as arguments. The values move into its
//! environment, which only its own user can read.

use std::ffi::OsString;

use neblo_host::internal::pasted::clean;
use neblo_platform::process::replace_arguments;

use crate::{formats::codes::Scheme, problem::Problem};

const PLACEHOLDER: &str = "***";
/// Their values stay, so that users can tell their nodes apart.
const PUBLIC_OPTIONS: [&str; 2] = ["--data-dir", "--network"];
/// Number of hex digits in a root.
const ROOT_DIGITS: usize = 64;

/// Returns the arguments as the user typed them. Call it before any thread starts, because it may restart the program.
pub(super) fn take_arguments(command: &clap::Command) -> Result<Vec<OsString>, Problem> {
    let shown: Vec<_> = std::env::args_os().collect();
    let typed: Vec<_> = shown.iter().enumerate().map(|(index, argument)| restore(index, argument)).collect();
    let secrets = find_secrets(&shown, command);
    if typed != shown || secrets.is_empty() {
        return Ok(typed);
    }
    let (mut arguments, mut variables) = (shown, Vec::new());
    for (index, argument) in arguments.iter_mut().enumerate().filter(|(index, _)| secrets.binary_search(index).is_ok())
    {
        variables.push((name_variable(index), std::mem::replace(argument, PLACEHOLDER.into())));
    }
    replace_arguments(&arguments, &variables).map_err(|error| {
        Problem::failed(format!("cannot hide the arguments from other users: {error}"))
            .hint("write - in place of the code or link, and pass it on standard input")
    })?;
    Ok(typed)
}

fn name_variable(index: usize) -> String {
    format!("NEBLO_ARGUMENT_{index}")
}

fn restore(index: usize, argument: &OsString) -> OsString {
    let hidden = std::env::var_os(name_variable(index)).filter(|_| argument == PLACEHOLDER);
    hidden.unwrap_or_else(|| argument.clone())
}

/// Lists the positions to hide, in order. A wrapped code may be spread over many, so one code or link hides all values.
fn find_secrets(arguments: &[OsString], command: &clap::Command) -> Vec<usize> {
    let (mut name, mut is_public) = (None, false);
    let (mut values, mut text) = (Vec::new(), String::new());
    for (index, argument) in arguments.iter().enumerate().skip(1) {
        let argument = argument.to_string_lossy();
        if std::mem::take(&mut is_public) {
            continue;
        }
        let (option, has_value) = argument.split_once('=').map_or((&*argument, false), |(option, _)| (option, true));
        if PUBLIC_OPTIONS.contains(&option) {
            is_public = !has_value;
        } else if name.is_none() && command.find_subcommand(&*argument).is_some() {
            name = Some(argument);
        } else if !is_switch(&argument) {
            values.push(index);
            text.push_str(&argument);
        }
    }
    // A recovery text needs no prefix.
    if name.as_deref() == Some("recover") || has_code_or_link(&text) { values } else { Vec::new() }
}

/// Returns whether an argument is only the name of an option.
fn is_switch(argument: &str) -> bool {
    argument.starts_with('-') && argument.chars().all(|c| c == '-' || c.is_ascii_lowercase())
}

fn has_code_or_link(text: &str) -> bool {
    let text = clean(text).to_ascii_lowercase();
    let has_root = text.split(|c: char| !c.is_ascii_hexdigit()).any(|digits| digits.len() >= ROOT_DIGITS);
    // The address of a listener ends in `.neblo`.
    Scheme::find(&text).is_some() || has_root || text.contains(".neblo")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_a_code_or_link_is_hidden() {
        let root = format!("get {}", "5f".repeat(32));
        for (line, hidden) in [
            ("join neblo-join:aeah 4aau --background", &[2, 3][..]),
            ("--data-dir join join NEBLO-JOIN:AEAH --network=club", &[4]),
            ("recover 8m0g 1xq4", &[2, 3]),
            ("invite --close=neblo-join:aeah", &[2]),
            ("connect 9090 abcd.neblo", &[2, 3]),
            ("get neblo-follow:aeac -o -", &[2]),
            (&root, &[2]),
            ("up --data-dir /home/ann/.neblo --listen /ip4/127.0.0.1/tcp/0", &[]),
            ("join -", &[]),
        ] {
            let arguments: Vec<_> = ["neblo"].into_iter().chain(line.split(' ')).map(OsString::from).collect();
            assert_eq!(find_secrets(&arguments, &crate::frontend::cli::command()), hidden, "{line}");
        }
    }
}
