//! A user agent of launchd, on macOS.

use std::path::{Path, PathBuf};

use super::{Manager, Step, Unit};

pub(super) const MANAGER: Manager = Manager { when: "when you log in", file, text, install, remove };

fn label(unit: &Unit) -> String {
    if unit.is_default { "neblo.node".to_owned() } else { format!("neblo.node.{}", unit.network) }
}

fn file(home: &Path, unit: &Unit) -> PathBuf {
    home.join("Library/LaunchAgents").join(label(unit) + ".plist")
}

fn text(unit: &Unit) -> String {
    let program = unit.program.display().to_string();
    let words = [&program].into_iter().chain(&unit.args);
    let words: String = words.map(|word| format!("    <string>{}</string>\n", escape(word))).collect();
    format!(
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
        label = label(unit)
    )
}

fn escape(word: &str) -> String {
    word.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

fn install(file: &Path, unit: &Unit) -> Vec<Step> {
    let file = file.display().to_string();
    vec![Step::run(&["launchctl", "load", "-w", &file]), Step::run(&["launchctl", "start", &label(unit)])]
}

fn remove(file: &Path, _: &Unit) -> Vec<Step> {
    vec![Step::run(&["launchctl", "unload", "-w", &file.display().to_string()])]
}
