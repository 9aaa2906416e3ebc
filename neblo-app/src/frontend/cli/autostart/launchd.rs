//! A user agent of launchd, on macOS.

use std::path::{Path, PathBuf};
use std::time::Duration;

use neblo_platform::signals::ENDS_WITHIN;

use super::own_command::are_own_words;
use super::{Manager, OnFailure, Step, UNDER_LAUNCHD, Unit};

pub(super) const MANAGER: Manager = Manager {
    when: "when you log in",
    starts_within: Some(Duration::from_secs(30)),
    file,
    text,
    update,
    install,
    remove,
    switch,
};

fn label(unit: &Unit) -> String {
    if unit.is_default { "neblo.node".to_owned() } else { format!("neblo.node.{}", unit.network) }
}

fn file(home: &Path, unit: &Unit) -> PathBuf {
    home.join("Library/LaunchAgents").join(label(unit) + ".plist")
}

fn write_words(unit: &Unit) -> String {
    let program = unit.program.display().to_string();
    let words = [&program].into_iter().chain(&unit.args);
    words.map(|word| format!("    <string>{}</string>\n", escape(word))).collect()
}

/// Renews the command, and adds the keys that earlier releases have left out. All that the user has changed stays.
fn update(before: &str, unit: &Unit) -> String {
    let renewed =
        find_own_words(before).map_or_else(|| before.to_owned(), |own| before.replacen(own, &write_words(unit), 1));
    let latest = text(unit);
    let mut latest_lines = latest.lines();
    let is_earlier =
        !renewed.contains(UNDER_LAUNCHD) && renewed.lines().all(|line| latest_lines.any(|own| own == line));
    if is_earlier { latest } else { allow_time(&renewed) }
}

/// Adds the time for an orderly end, unless the file names one. By default, launchd kills a node after 20 s or less.
pub(super) fn allow_time(text: &str) -> String {
    const END: &str = "</dict>\n</plist>";
    if text.contains("ExitTimeOut") {
        return text.to_owned();
    }
    let seconds = ENDS_WITHIN.as_secs();
    text.replacen(END, &format!("  <key>ExitTimeOut</key>\n  <integer>{seconds}</integer>\n{END}"), 1)
}

/// Finds the lines of the command, if they are as NEBLO writes them.
fn find_own_words(text: &str) -> Option<&str> {
    let (_, rest) = text.split_once("<key>ProgramArguments</key>\n  <array>\n")?;
    let (lines, _) = rest.split_once("  </array>")?;
    let words: Option<Vec<_>> =
        lines.lines().map(|line| line.strip_prefix("    <string>")?.strip_suffix("</string>")).collect();
    are_own_words(&words?).then_some(lines)
}

fn text(unit: &Unit) -> String {
    let words = write_words(unit);
    allow_time(&format!(
        "\
<?xml version=\"1.0\" encoding=\"UTF-8\"?>
<!DOCTYPE plist PUBLIC \"-//Apple//DTD PLIST 1.0//EN\" \"http://www.apple.com/DTDs/PropertyList-1.0.dtd\">
<plist version=\"1.0\">
<dict>
  <key>Label</key>
  <string>{label}</string>
  <key>ProgramArguments</key>
  <array>
{words}  </array>
  <key>StandardOutPath</key>
  <string>{log}</string>
  <key>StandardErrorPath</key>
  <string>{log}</string>
  <key>EnvironmentVariables</key>
  <dict>
    <key>{UNDER_LAUNCHD}</key>
    <string>1</string>
  </dict>
  <key>RunAtLoad</key>
  <true/>
  <key>KeepAlive</key>
  <dict>
    <key>SuccessfulExit</key>
    <false/>
  </dict>
</dict>
</plist>
",
        label = label(unit),
        log = escape(&unit.log.display().to_string())
    ))
}

fn escape(word: &str) -> String {
    word.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

fn name_domain(unit: &Unit) -> String {
    format!("gui/{}", unit.user.unwrap_or_default())
}

fn install(file: &Path, unit: &Unit) -> Vec<Step> {
    let job = format!("{}/{}", name_domain(unit), label(unit));
    let mut steps = remove(file, unit);
    // Earlier releases have disabled the job when they removed it.
    steps.push(Step::try_to_run(&["launchctl", "enable", &job], OnFailure::Ignore));
    let load = ["launchctl", "bootstrap", &name_domain(unit), &file.display().to_string()];
    steps.push(Step::try_to_run(&load, OnFailure::Retry));
    steps
}

/// A loaded job would keep its old command. The step fails if there is none.
fn remove(_: &Path, unit: &Unit) -> Vec<Step> {
    vec![Step::try_to_run(
        &["launchctl", "bootout", &format!("{}/{}", name_domain(unit), label(unit))],
        OnFailure::Ignore,
    )]
}

/// At each login, launchd loads the files that are there.
fn switch(_: &Path, unit: &Unit, is_on: bool) -> Vec<Step> {
    let job = format!("{}/{}", name_domain(unit), label(unit));
    is_on.then(|| Step::try_to_run(&["launchctl", "enable", &job], OnFailure::Ignore)).into_iter().collect()
}
