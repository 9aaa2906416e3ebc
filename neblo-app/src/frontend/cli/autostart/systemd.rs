//! A unit of the user's systemd.

use std::path::{Path, PathBuf};

use neblo_platform::signals::ENDS_WITHIN;

use super::own_command::is_own_command;
use super::{Manager, OnFailure, Step, Unit};

pub(super) const MANAGER: Manager =
    Manager { when: "with the computer", starts_within: None, file, text, update, install, remove, switch };

/// The unit that packages install. The unit of a node differs only in its command.
const PACKAGED: &str = include_str!("../../../../packaging/neblo.service");

fn file(home: &Path, unit: &Unit) -> PathBuf {
    // Names of networks have no characters that systemd treats specially.
    let name = if unit.is_default { "neblo.service".to_owned() } else { format!("neblo-{}.service", unit.network) };
    home.join(".config/systemd/user").join(name)
}

fn write_command(unit: &Unit) -> String {
    let program = unit.program.display().to_string();
    let command: Vec<_> =
        [program.as_str()].into_iter().chain(unit.args.iter().map(String::as_str)).map(quote).collect();
    format!("ExecStart={}\n", command.join(" "))
}

fn text(unit: &Unit) -> String {
    let write_line = |line: &str| match line.split_once('=') {
        Some(("Description", _)) => format!("{line} of network {}\n", unit.network),
        // Only packages install the manual.
        Some(("Documentation", _)) => String::new(),
        Some(("ExecStart", _)) => write_command(unit),
        _ => format!("{line}\n"),
    };
    PACKAGED.lines().map(write_line).collect()
}

/// Renews the command, and mends what earlier releases have written. All that the user has changed stays.
fn update(before: &str, unit: &Unit) -> String {
    let update_line = |line: &str| match line.split_once('=') {
        Some(("ExecStart", command)) if is_own_command(command) => write_command(unit),
        Some(("SystemCallFilter", calls)) if calls.starts_with("@system-service") && !calls.contains("seccomp") => {
            format!("{}\n", line.replacen("@system-service", "@system-service seccomp", 1))
        }
        Some(("TimeoutStopSec", "30")) => format!("TimeoutStopSec={}\n", ENDS_WITHIN.as_secs()),
        Some(("RestartSec", _)) if !before.contains("RestartPreventExitStatus") => {
            format!("{line}\nRestartPreventExitStatus=2\n")
        }
        _ => format!("{line}\n"),
    };
    before.lines().map(update_line).collect()
}

/// Quotes a word for `ExecStart`, where `%` and `$` have a meaning too.
fn quote(word: &str) -> String {
    let escaped = word.replace('\\', "\\\\").replace('"', "\\\"").replace('%', "%%").replace('$', "$$");
    format!("\"{escaped}\"")
}

fn name(file: &Path) -> &str {
    file.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

fn install(file: &Path, _: &Unit) -> Vec<Step> {
    vec![
        Step::run(&["systemctl", "--user", "daemon-reload"]),
        Step::run(&["systemctl", "--user", "enable", name(file)]),
        Step::run(&["systemctl", "--user", "restart", name(file)]),
        // Without it, the node starts at login and ends at logout.
        Step::try_to_run(&["loginctl", "enable-linger"], OnFailure::Warn),
    ]
}

fn remove(file: &Path, _: &Unit) -> Vec<Step> {
    vec![Step::run(&["systemctl", "--user", "disable", "--now", name(file)])]
}

fn switch(file: &Path, unit: &Unit, is_on: bool) -> Vec<Step> {
    if !is_on {
        return vec![Step::run(&["systemctl", "--user", "disable", name(file)])];
    }
    install(file, unit).into_iter().filter(|step| step.command.iter().all(|word| word != "restart")).collect()
}
