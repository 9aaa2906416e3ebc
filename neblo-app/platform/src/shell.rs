//! Words for hints. Users paste commands from hints into `sh`, or on Windows into PowerShell or `cmd`.

use std::path::{Path, PathBuf};

/// The keys that end what a user types into standard input.
pub const END_OF_INPUT: &str = if cfg!(windows) { "Ctrl-Z and Enter" } else { "Ctrl-D" };
/// The tool that ends a process.
pub const PROCESS_KILLER: &str = if cfg!(windows) { "the Task Manager" } else { "`kill`" };
/// The variable that names the folder for temporary files.
pub const TEMPORARY_VARIABLE: &str = if cfg!(windows) { "TMP" } else { "TMPDIR" };

/// Quotes a path as one word. Strangers choose names, so no part of it may run as a command.
pub fn quote(path: &Path) -> String {
    let text = path.display().to_string();
    if cfg!(windows) { quote_for_windows(&text) } else { quote_for_unix(&text) }
}

fn quote_for_unix(text: &str) -> String {
    let plain = |c: char| c.is_alphanumeric() || matches!(c, '/' | '.' | '-' | '_' | '+' | ':' | ',' | '@');
    if text.chars().all(plain) { text.to_owned() } else { format!("'{}'", text.replace('\'', "'\\''")) }
}

/// Only double quotes work in both shells. `cmd` keeps the escapes of PowerShell, so it finds no file with such a rare name.
fn quote_for_windows(text: &str) -> String {
    if text.chars().all(|c| c.is_alphanumeric() || matches!(c, '\\' | '/' | '.' | '-' | '_' | '+' | ':')) {
        return text.to_owned();
    }
    let mut quoted = String::from('"');
    for c in text.chars() {
        match c {
            '"' => quoted.push('"'),
            // PowerShell takes curved quotes for plain ones. In `cmd`, the escape spoils the name of a variable.
            '$' | '`' | '%' | '\u{201c}'..='\u{201e}' => quoted.push('`'),
            _ => {}
        }
        quoted.push(c);
    }
    // A backslash would escape the last quote.
    quoted + if text.ends_with('\\') { ".\"" } else { "\"" }
}

/// The command that deletes these files and folders.
pub fn write_delete_command(paths: &[PathBuf]) -> String {
    let quoted: Vec<_> = paths.iter().map(|path| quote(path)).collect();
    if cfg!(windows) {
        format!("Remove-Item -Recurse -LiteralPath {}", quoted.join(", "))
    } else {
        format!("rm -r {}", quoted.join(" "))
    }
}

/// The next step if a folder of the user belongs to the administrator, who has run `program`.
pub fn suggest_taking_back(program: &str, folder: &Path) -> String {
    if cfg!(windows) {
        format!("if {program} ran as administrator before, run this as one: icacls {} /reset /t", quote(folder))
    } else {
        format!("if {program} ran as root before: sudo chown -R $USER {}", quote(folder))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_one_word_for_a_unix_shell() {
        assert_eq!(quote_for_unix("/tmp/second-1"), "/tmp/second-1");
        assert_eq!(quote_for_unix("/home/me/Tom's files"), r"'/home/me/Tom'\''s files'");
    }

    #[test]
    fn a_path_is_one_word_for_the_shells_of_windows() {
        assert_eq!(quote_for_windows(r"C:\Users\ada\a.txt"), r"C:\Users\ada\a.txt");
        assert_eq!(quote_for_windows(r"C:\Tom's & my files\"), r#""C:\Tom's & my files\.""#);
        assert_eq!(quote_for_windows("$(calc) \" & %CD% \u{201d}"), "\"`$(calc) \"\" & `%CD`% `\u{201d}\"");
    }
}
