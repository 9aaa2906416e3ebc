//! Progress and messages of a download.

use std::io::IsTerminal;
use std::path::Path;
use std::time::Duration;

use indicatif::ProgressBar;
use tokio::time::Instant;

use super::super::QUIET;
use crate::{
    formats::units::human,
    frontend::{api::GetEvent, output::Output, progress_bar::show_bytes},
};

const TICK: Duration = Duration::from_millis(100);

/// Prints the progress and messages of one download.
pub(super) struct Printer<'a> {
    pub(super) out: Output,
    bar: ProgressBar,
    /// Its number, once the node has sent it.
    pub(super) transfer: Option<u64>,
    /// Bytes on disk from an earlier run; `None` before the download starts.
    resumed: Option<u64>,
    /// The reason for a delay, until the user has seen it.
    delay: Option<String>,
    delayed_since: Instant,
    /// Whether the user has seen that the connection broke, and no data has arrived since.
    has_reported_break: bool,
    /// Warnings that the user has seen.
    warned: &'a mut Vec<String>,
}

impl<'a> Printer<'a> {
    /// Shows the progress of a download to `into`.
    pub(super) fn new(out: Output, into: &Path, warned: &'a mut Vec<String>) -> Self {
        let hides_output = into.as_os_str() == "-" && std::io::stdout().is_terminal();
        let bar = if out.interactive() && !hides_output { ProgressBar::new_spinner() } else { ProgressBar::hidden() };
        bar.set_message("looking for a publisher");
        if !bar.is_hidden() {
            // This starts a thread.
            bar.enable_steady_tick(TICK);
        }
        Self {
            out,
            bar,
            transfer: None,
            resumed: None,
            delay: Some("the node is looking for a publisher".to_owned()),
            delayed_since: Instant::now(),
            has_reported_break: false,
            warned,
        }
    }

    /// Time until the next message about a delay.
    pub(super) fn time_to_delay_message(&self) -> Duration {
        match self.delay {
            Some(_) => (self.delayed_since + QUIET).saturating_duration_since(Instant::now()),
            None => Duration::from_secs(3600),
        }
    }

    pub(super) fn print_delay(&mut self) {
        let Some(reason) = self.delay.take() else { return };
        if self.bar.is_hidden() || self.bar.length().is_some() {
            self.bar.set_message("waiting");
            self.say(format_args!("waiting: {reason}"));
        } else {
            // Reasons change until a publisher is there. One line shows the latest.
            self.bar.set_message(format!("waiting: {reason}"));
        }
    }

    pub(super) fn clear(&self) {
        self.bar.finish_and_clear();
    }

    pub(super) fn say(&self, text: impl std::fmt::Display) {
        self.bar.suspend(|| self.out.say(text));
    }

    pub(super) fn print(&mut self, event: GetEvent) {
        if self.out.json() {
            self.out.data(&event, |_| String::new());
        }
        match event {
            GetEvent::Warning { message } => {
                if !self.warned.contains(&message) {
                    self.say(format_args!("warning: {message}"));
                    self.warned.push(message);
                }
            }
            GetEvent::Waiting { transfer, reason } => {
                self.transfer = Some(transfer).filter(|transfer| *transfer > 0);
                if self.delay.is_none() {
                    self.delayed_since = Instant::now();
                }
                self.delay = Some(reason);
            }
            GetEvent::Started { transfer, name, resumed, total, .. } => {
                self.transfer = Some(transfer).filter(|transfer| *transfer > 0);
                self.resumed = Some(resumed);
                self.say(format_args!("{name}, {}", human(total)));
            }
            GetEvent::Progress { done, total, .. } => self.show_progress(done, total),
            GetEvent::Retrying { .. } => {
                self.delay = None;
                self.bar.set_message("waiting");
                if !std::mem::replace(&mut self.has_reported_break, true) {
                    self.say("lost the connection to the publisher, reconnecting");
                }
            }
            GetEvent::Done { path, bytes, milliseconds, .. } => {
                self.clear();
                self.out.say(match self.resumed {
                    None => format!("{path} is there already, verified"),
                    Some(resumed) => summarise(bytes, resumed, milliseconds),
                });
                if !self.out.json() && path != "-" {
                    self.out.data(&(), |()| path);
                }
            }
            GetEvent::Data { .. } | GetEvent::Error(_) => {}
        }
    }

    fn show_progress(&mut self, done: u64, total: u64) {
        (self.delay, self.has_reported_break) = (None, false);
        let is_first = self.bar.length().is_none();
        self.bar.set_position(done);
        self.bar.set_length(total);
        if is_first {
            // Bytes from an earlier run took no time now, so measure the rate from here.
            show_bytes(&self.bar);
        }
        self.bar.set_message("downloading");
    }
}

/// Describes the size and duration of a download.
fn summarise(bytes: u64, resumed: u64, milliseconds: u64) -> String {
    let seconds = Duration::from_millis(milliseconds.max(1)).as_secs_f64();
    let fetched = human(bytes.saturating_sub(resumed));
    match resumed {
        0 => format!("{fetched} in {seconds:.1} s, verified"),
        _ => format!("{fetched} in {seconds:.1} s, verified; {} were already there", human(resumed)),
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::{Arc, Mutex};

    use indicatif::{ProgressDrawTarget, TermLike};

    use super::*;

    /// A terminal that keeps all text.
    #[derive(Clone, Debug, Default)]
    struct Screen(Arc<Mutex<String>>);

    impl TermLike for Screen {
        fn width(&self) -> u16 {
            100
        }
        fn move_cursor_up(&self, _: usize) -> io::Result<()> {
            Ok(())
        }
        fn move_cursor_down(&self, _: usize) -> io::Result<()> {
            Ok(())
        }
        fn move_cursor_right(&self, _: usize) -> io::Result<()> {
            Ok(())
        }
        fn move_cursor_left(&self, _: usize) -> io::Result<()> {
            Ok(())
        }
        fn write_line(&self, text: &str) -> io::Result<()> {
            self.write_str(text)
        }
        fn write_str(&self, text: &str) -> io::Result<()> {
            self.0.lock().unwrap().push_str(text);
            Ok(())
        }
        fn clear_line(&self) -> io::Result<()> {
            Ok(())
        }
        fn flush(&self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn what_arrives_at_once_does_not_count_as_a_high_rate() {
        let (screen, mut warned) = (Screen::default(), Vec::new());
        let mut printer = Printer::new(Output::discard(), Path::new("."), &mut warned);
        printer.bar.set_draw_target(ProgressDrawTarget::term_like(Box::new(screen.clone())));
        let total = 36 << 20;
        printer.print(GetEvent::Started { transfer: 1, name: "a".into(), resumed: 20 << 20, total, publishers: 1 });
        for quarter in 81..=83 {
            printer.print(GetEvent::Progress { done: quarter << 18, total, streams: 1 });
        }
        printer.clear();
        let text = screen.0.lock().unwrap();
        assert!(text.contains("20.75 MiB/36.00 MiB"), "{text}");
        // If the test takes longer than a second, it may show a real rate.
        assert!(!["MiB/s", "GiB/s", "TiB/s"].iter().any(|rate| text.contains(rate)), "{text}");
    }

    #[test]
    fn the_summary_counts_what_came_now() {
        assert_eq!(summarise(3 << 20, 0, 1500), "3.0 MiB in 1.5 s, verified");
        assert_eq!(summarise(3 << 20, 1 << 20, 1000), "2.0 MiB in 1.0 s, verified; 1.0 MiB were already there");
    }
}
