//! Handles file names that look like options, and commands of other programs.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use clap::{
    Arg, Command, ValueHint,
    error::{ContextKind, ContextValue, ErrorKind},
};

use crate::{
    formats::codes::{Scheme, name_command},
    problem::Problem,
};

/// Marks arguments that look like options but are not. `neblo publish *` may expand to `-draft.txt`, and `neblo search
/// holiday -draft` works as it does in quotes.
pub(super) fn mark_names(args: impl Iterator<Item = OsString>, command: &Command) -> Vec<OsString> {
    let mut marked = Vec::new();
    let (mut chosen, mut names_alone, mut awaits_path) = (command, false, false);
    for arg in args {
        let arg = plain_dashes(arg, chosen, command);
        names_alone |= arg == "--";
        if let Some(named) = command.find_subcommand(&arg)
            && std::ptr::eq(chosen, command)
            && !marked.is_empty()
        {
            chosen = named;
        }
        // With a space or `./` before the dash, clap reads the argument as a word or a file.
        let prefix = if names_alone || is_option(&arg, chosen, command) {
            ""
        } else if chosen.get_name() == "search" && !is_long_option(&arg) {
            " "
        } else if awaits_path || Path::new(&arg).symlink_metadata().is_ok() {
            "./"
        } else {
            ""
        };
        awaits_path = !names_alone && takes_path(&arg, chosen, command);
        let mut whole = OsString::from(prefix);
        whole.push(arg);
        marked.push(whole);
    }
    marked
}

/// Turns `—limit` into `--limit`. Word processors make such dashes in examples that people copy.
fn plain_dashes(arg: OsString, command: &Command, top: &Command) -> OsString {
    let dashes = ['\u{2010}', '\u{2011}', '\u{2012}', '\u{2013}', '\u{2014}', '\u{2212}'];
    let text = arg.to_str().filter(|text| text.starts_with(dashes));
    let option = text.map(|text| OsString::from(format!("--{}", text.trim_start_matches(dashes))));
    option.filter(|option| option != "--" && is_option(option, command, top)).unwrap_or(arg)
}

/// Whether an argument consists of options of this command, or cannot be mistaken for one.
fn is_option(arg: &OsStr, command: &Command, top: &Command) -> bool {
    let Some(text) = arg.to_str() else { return !arg.as_encoded_bytes().starts_with(b"-") };
    let options = || command.get_arguments().chain(top.get_arguments());
    if let Some(long) = text.strip_prefix("--") {
        let name = long.split('=').next().unwrap_or(long);
        return name == "help" || name == "version" || options().any(|option| option.get_long() == Some(name));
    }
    let Some(letters) = text.strip_prefix('-') else { return true };
    for letter in letters.chars() {
        match options().find(|option| option.get_short() == Some(letter)) {
            // The rest of the argument is its value.
            Some(option) if takes_value(option) => return true,
            Some(_) => {}
            None if matches!(letter, 'h' | 'V') => {}
            None => return false,
        }
    }
    true
}

/// Whether an argument looks like a long option, possibly a mistyped one. `-- Live` does not.
fn is_long_option(arg: &OsStr) -> bool {
    let name = arg.to_str().and_then(|text| text.strip_prefix("--"));
    name.is_some_and(|name| name.starts_with(char::is_alphabetic) && !name.contains(char::is_whitespace))
}

fn takes_value(option: &Arg) -> bool {
    option.get_action().takes_values()
}

/// Whether an argument is an option that takes a path as its next argument.
fn takes_path(arg: &OsStr, command: &Command, top: &Command) -> bool {
    let is_meant = |option: &&Arg| match arg.to_str().map(|text| text.split_at_checked(2)) {
        Some(Some(("--", long))) => option.get_long() == Some(long),
        Some(Some((short, ""))) => option.get_short().is_some_and(|letter| short == format!("-{letter}")),
        _ => false,
    };
    let option = command.get_arguments().chain(top.get_arguments()).find(is_meant);
    option.is_some_and(|option| takes_value(option) && option.get_value_hint() == ValueHint::AnyPath)
}

/// Suggests the right command for a name that other programs use, and for a link, code or file without a command.
pub(super) fn suggest(error: &clap::Error) -> Option<Problem> {
    let kind = match error.kind() {
        ErrorKind::InvalidSubcommand => ContextKind::InvalidSubcommand,
        ErrorKind::UnknownArgument => ContextKind::InvalidArg,
        _ => return None,
    };
    let Some(ContextValue::String(typed)) = error.get(kind) else { return None };
    let word = typed.to_lowercase();
    if let Some(scheme) = Scheme::find(typed) {
        return Some(Problem::usage("this link or code belongs to another command").hint(name_command(scheme)));
    }
    if error.kind() == ErrorKind::UnknownArgument {
        return None;
    }
    let meant = SYNONYMS.iter().find(|(words, _)| words.split(' ').any(|other| other == word));
    let hint = match meant {
        Some((_, hint)) => *hint,
        None if Path::new(typed).exists() => "`neblo publish PATH` shares a file or folder",
        None => return None,
    };
    Some(Problem::usage(format!("there is no command `{typed}`")).hint(hint))
}

/// Names used by other programs, with the command that does the same here.
const SYNONYMS: &[(&str, &str)] = &[
    ("add share send upload put push offer seed import post", "`neblo publish PATH` shares a file or folder"),
    ("rm del delete unshare withdraw revoke unseed retract", "`neblo unpublish LINK` stops sharing something"),
    ("download fetch receive recv pull dl cp copy save wget clone", "`neblo get LINK` downloads a file or folder"),
    ("find query lookup grep locate", "`neblo search WORD` finds what others publish"),
    ("ls dir shares files published publications", "`neblo list` shows what you share"),
    ("init create found", "`neblo new NAME` starts a circle"),
    (
        "start run daemon serve node server launch restart",
        "`neblo new NAME` starts a circle; `neblo up` runs your node again",
    ),
    ("autostart boot install systemd", "`neblo service install` starts your node with the computer"),
    ("groups circles network profiles", "`neblo networks` lists your networks"),
    ("down quit exit kill halt shutdown leave logout disconnect", "`neblo stop` ends your node"),
    (
        "downloads progress queue jobs ps transfer resume",
        "`neblo transfers` lists downloads; `neblo get LINK` resumes one",
    ),
    ("cancel abort pause", "`neblo transfers --cancel ID` stops a download"),
    ("info state health ready id whoami addr stat", "`neblo status` shows how your node is doing"),
    ("nodes swarm friends connections", "`neblo peers` lists connected peers"),
    ("check hash checksum diff compare", "`neblo verify PATH LINK` compares a file with a link"),
    ("code qr link", "`neblo invite` prints a code for a friend to join"),
    ("socks socks5", "`neblo proxy LINK` lets other programs reach a service"),
    ("accept bootstrap enter", "`neblo join CODE` joins a friend's network"),
    ("forward tunnel port host", "`neblo expose PORT` lets others use a local port"),
    ("unexpose hide", "`neblo unpublish PORT` stops sharing a local port"),
    ("close", "`neblo invite --close NAME` closes a code; `neblo unpublish PORT` stops sharing a local port"),
    ("recovery backup restore", "`neblo recover --print` shows a founder's recovery text; `neblo recover` takes it"),
    ("gui web ui page window browser", "`neblo open` shows your node's page in a browser"),
    ("reach", "`neblo connect LINK PORT` makes somebody's service available on a local port"),
    ("routes circuits path", "`neblo paths` shows your node's paths"),
    ("version", "`neblo --version` prints it"),
    ("config configure settings set options", "settings are in neblo.toml, see `neblo up --help`"),
    ("completion complete", "`neblo completions SHELL` prints them"),
    ("manual manpage", "`neblo man FOLDER` writes the man pages"),
    ("log logs debug", "`neblo up` prints them; set NEBLO_LOG=debug to see more"),
    ("try test example", "`neblo demo` shares a file in a small network on this machine"),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frontend::cli::command;

    fn marked(args: &[&str]) -> Vec<String> {
        let args = ["neblo"].iter().chain(args).map(OsString::from);
        mark_names(args, &command()).into_iter().skip(1).map(|arg| arg.into_string().unwrap()).collect()
    }

    #[test]
    fn options_and_what_follows_two_dashes_stay() {
        for args in [
            &["publish", "-h", "--json", "--tag=a=b", "--no-such-option"][..],
            &["get", "-ofile", "-o", "-", "x"],
            &["get", "x", "-o", "--overwrite"],
            &["search", "-h", "holiday", "--limit", "3"],
            &["publish", "--", "-draft.txt"],
            &["--data-dir", "x", "search", "--jsn"],
        ] {
            assert_eq!(marked(args), args);
        }
    }

    #[test]
    fn typographic_dashes_are_read_as_typed_ones() {
        assert_eq!(
            marked(&["search", "a", "\u{2014}limit", "3", "\u{2013}\u{2013}json"]),
            ["search", "a", "--limit", "3", "--json"]
        );
        assert_eq!(marked(&["search", "\u{2014}", "\u{2013}live"]), ["search", "\u{2014}", "\u{2013}live"]);
    }

    #[test]
    fn a_file_to_write_may_have_any_name() {
        assert_eq!(marked(&["get", "x", "-o", "-new.txt"]), ["get", "x", "-o", "./-new.txt"]);
        assert_eq!(marked(&["get", "x", "--output", "-new.txt"]), ["get", "x", "--output", "./-new.txt"]);
    }

    #[test]
    fn a_word_that_is_not_wanted_is_no_option() {
        assert_eq!(
            marked(&["search", "holiday", "-draft", "-type:jpg"]),
            ["search", "holiday", " -draft", " -type:jpg"]
        );
        assert_eq!(marked(&["search", "-- Live at home"]), ["search", " -- Live at home"]);
    }

    #[test]
    fn each_suggestion_names_a_command_that_there_is() {
        let command = command();
        for (words, hint) in SYNONYMS {
            for word in words.split(' ') {
                assert!(command.find_subcommand(word).is_none(), "{word} is a command");
                let once = SYNONYMS.iter().flat_map(|(words, _)| words.split(' ')).filter(|other| *other == word);
                assert_eq!(once.count(), 1, "{word}");
            }
            let named = hint.split("`neblo ").skip(1).filter_map(|rest| rest.split([' ', '`']).next());
            for name in named.filter(|name| !name.starts_with("--")) {
                assert!(command.find_subcommand(name).is_some(), "{name}");
            }
        }
    }
}
