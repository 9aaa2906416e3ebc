//! Output of the program. Data goes to stdout, as JSON lines or as text. Messages go to stderr.
//!
//! A command waits until its output is written. A node does not: `background` writes its messages.

mod background;
#[cfg(test)]
pub(crate) mod tests;

use std::io::{self, IsTerminal, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use neblo_platform::stdio;
use serde::Serialize;

use self::background::Destination;
pub(crate) use self::background::{LogWriter, finish, has_panicked, report_panics, wait_for_message};
use crate::{
    formats::codes::hide_codes,
    problem::{ErrorObject, Problem},
};

/// Writes the output of a command.
#[derive(Clone, Copy, Debug)]
pub struct Output {
    json: bool,
    discards: bool,
    /// Whether to write in the background.
    never_waits: bool,
    /// Takes the place of stdout and stderr.
    #[cfg(test)]
    transcript: Option<&'static tests::Transcript>,
}

impl Output {
    /// Creates an output for JSON or text.
    pub fn new(json: bool) -> Self {
        Self {
            json,
            discards: false,
            never_waits: false,
            #[cfg(test)]
            transcript: None,
        }
    }

    /// Discards everything, for nodes inside other programs.
    pub fn discard() -> Self {
        Self { discards: true, never_waits: true, ..Self::new(false) }
    }

    /// Returns the same output for a node. It never waits, because a node goes on when its terminal stands still. Some
    /// lines may then be missing.
    pub(crate) fn for_node(self) -> Self {
        Self { never_waits: true, ..self }
    }

    /// Whether to write data as JSON.
    pub(crate) fn json(self) -> bool {
        self.json
    }

    /// Whether to show progress bars.
    pub(crate) fn interactive(self) -> bool {
        #[cfg(test)]
        if self.transcript.is_some() {
            return false;
        }
        !self.discards && std::io::stderr().is_terminal()
    }

    /// Whether a person reads all that a command prints. Only then may it ask what a script never had to answer.
    pub(crate) fn is_watched(self) -> bool {
        !self.json && self.interactive() && std::io::stdin().is_terminal() && std::io::stdout().is_terminal()
    }

    /// Writes data as a JSON line, or as the text that `text` returns.
    pub(crate) fn data<T: Serialize>(self, value: &T, text: impl FnOnce(&T) -> String) {
        if self.discards {
            return;
        }
        if self.json {
            match serde_json::to_string(value) {
                Ok(line) => self.write_line(&line),
                Err(error) => self.say(format_args!("cannot write JSON: {error}")),
            }
        } else {
            let text = text(value);
            if !text.is_empty() {
                self.write_line(&text);
            }
        }
    }

    /// Writes a line to stdout. A command continues if this fails, because its work matters more than its output.
    fn write_line(self, text: &str) {
        #[cfg(test)]
        if let Some(transcript) = self.transcript {
            return transcript.stdout.lock().push(text.to_owned());
        }
        if self.never_waits {
            return background::push(Destination::Stdout, format!("{text}\n").as_bytes());
        }
        let mut stdout = std::io::stdout().lock();
        match check_write(writeln!(stdout, "{text}").and_then(|()| stdout.flush()), STDOUT) {
            Ok(true) => {}
            Ok(false) => CLOSED.store(true, Ordering::Relaxed),
            Err(problem) => {
                FAILED.get_or_init(|| problem);
            }
        }
    }

    /// Fails if data could not be written.
    pub(crate) fn check(self) -> Result<(), Problem> {
        FAILED.get().cloned().map_or(Ok(()), Err)
    }

    /// Whether the reader of stdout has stopped, as in `neblo search holiday | head -1`.
    pub(crate) fn is_closed(self) -> bool {
        CLOSED.load(Ordering::Relaxed)
    }

    /// Shows a message on stderr.
    pub(crate) fn say(self, text: impl std::fmt::Display) {
        if self.discards {
            return;
        }
        #[cfg(test)]
        if let Some(transcript) = self.transcript {
            return transcript.stderr.lock().push(text.to_string());
        }
        if self.never_waits {
            return background::push(Destination::Stderr, format!("{text}\n").as_bytes());
        }
        let _closed = writeln!(std::io::stderr().lock(), "{text}");
    }

    /// Reports a problem on stderr. With `--json` it also writes an object to stdout.
    pub(crate) fn problem(self, problem: &Problem) {
        let mut problem = problem.clone();
        problem.message = hide_codes(&problem.message);
        problem.hint = problem.hint.as_deref().map(hide_codes);
        self.say(format_args!("error: {problem}"));
        if self.json {
            let object = ErrorObject { error: problem };
            self.data(&object, |_| String::new());
        }
    }
}

/// Whether stderr supports colours and the user has not disabled them (<https://no-color.org>).
pub(crate) fn has_colours() -> bool {
    let unwanted = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    !unwanted && stdio::enable_colours()
}

/// Whether the user's locale supports characters beyond ASCII. If no locale is set, most terminals show them.
pub(crate) fn has_unicode() -> bool {
    let locale = ["LC_ALL", "LC_CTYPE", "LANG"].into_iter().filter_map(std::env::var_os).find(|it| !it.is_empty());
    locale.is_none_or(|locale| locale != "C" && locale != "POSIX")
}

/// Name of stdout in messages.
pub(crate) const STDOUT: &str = "standard output";
/// The first error of writing data.
static FAILED: OnceLock<Problem> = OnceLock::new();
/// Whether the reader of stdout has stopped.
static CLOSED: AtomicBool = AtomicBool::new(false);

/// Checks a write to `place`. Returns whether it still has a reader.
///
/// A reader may stop early, as in `neblo list | head -1`. This is not an error, and nobody needs a message about it.
pub(crate) fn check_write(written: io::Result<()>, place: &str) -> Result<bool, Problem> {
    match written {
        Ok(()) => Ok(true),
        Err(error) if stdio::is_reader_gone(&error) => Ok(false),
        Err(error) => Err(Problem::failed(format!("cannot write to {place}: {error}"))),
    }
}
