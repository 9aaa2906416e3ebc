//! Tells the command that NEBLO has written for a service from one that the user has changed.

const OPTIONS: [&str; 5] = ["--data-dir", "--network", "--listen", "--lan", "--background"];

/// Whether a command has only the quotes and options that NEBLO writes.
pub(super) fn is_own_command(command: &str) -> bool {
    let Some(quoted) = command.strip_prefix('"').and_then(|command| command.strip_suffix('"')) else { return false };
    let words: Vec<_> = quoted.split("\" \"").collect();
    are_own_words(&words)
}

pub(super) fn are_own_words(words: &[&str]) -> bool {
    let is_own = |word: &&str| !word.contains('"') && (!word.starts_with('-') || OPTIONS.contains(word));
    words.get(1) == Some(&"up") && words.iter().all(is_own)
}
