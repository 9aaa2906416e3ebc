//! A script in the user's Startup folder, on Windows. It needs no administrator, and the Task Manager lists it.

use std::path::{Path, PathBuf};

use super::own_command::is_own_command;
use super::{Manager, OnFailure, Step, Unit};

pub(super) const MANAGER: Manager =
    Manager { when: "when you log in", starts_within: None, file, text, update, install, remove, switch };

fn file(home: &Path, unit: &Unit) -> PathBuf {
    let roaming = std::env::var_os("APPDATA").map_or_else(|| home.join(r"AppData\Roaming"), PathBuf::from);
    let name = if unit.is_default { "NEBLO.cmd".to_owned() } else { format!("NEBLO-{}.cmd", unit.network) };
    roaming.join(r"Microsoft\Windows\Start Menu\Programs\Startup").join(name)
}

fn list_words(unit: &Unit) -> Vec<String> {
    [vec![unit.program.display().to_string()], unit.args.clone(), vec!["--background".to_owned()]].concat()
}

fn write_command(unit: &Unit) -> String {
    let words: Vec<_> = list_words(unit).iter().map(|word| quote(word)).collect();
    words.join(" ")
}

fn text(unit: &Unit) -> String {
    // Code page 65001 is UTF-8. After an error, the window stays until the user has read it.
    format!("@echo off\r\nchcp 65001 >nul\r\n{}\r\nif errorlevel 1 pause\r\n", write_command(unit))
}

/// Renews the command. All that the user has changed stays.
fn update(before: &str, unit: &Unit) -> String {
    let own = before.lines().find(|line| is_own_command(line));
    own.map_or_else(|| before.to_owned(), |own| before.replacen(own, &write_command(unit), 1))
}

/// Quotes a word for a script. Paths on Windows have no quotes.
fn quote(word: &str) -> String {
    // A backslash would escape the last quote.
    let end = if word.ends_with('\\') { "\\" } else { "" };
    format!("\"{}{end}\"", word.replace('%', "%%"))
}

fn install(_: &Path, unit: &Unit) -> Vec<Step> {
    vec![Step { command: list_words(unit), on_failure: OnFailure::Stop }]
}

fn remove(_: &Path, _: &Unit) -> Vec<Step> {
    Vec::new()
}

fn switch(_: &Path, _: &Unit, _: bool) -> Vec<Step> {
    Vec::new()
}
