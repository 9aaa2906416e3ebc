//! Signals of Unix.

use std::io;
use std::process::{Command, Stdio};

use tokio::signal::unix::{Signal, SignalKind, signal};

/// Ctrl-C and `kill`.
#[derive(Debug)]
pub(super) struct Interrupt(Signal, Signal);

impl Interrupt {
    pub(super) fn listen() -> io::Result<Self> {
        Ok(Self(signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?))
    }

    pub(super) async fn wait(&mut self) {
        tokio::select! {
            _ = self.0.recv() => {}
            _ = self.1.recv() => {}
        }
    }
}

/// The closing of the terminal.
#[derive(Debug)]
pub(super) struct Hangup(Signal);

impl Hangup {
    /// Returns `None` if the process should outlive its terminal. `nohup` makes programs ignore this signal.
    pub(super) fn listen() -> io::Result<Option<Self>> {
        let status = std::fs::read_to_string("/proc/self/status");
        let is_ignored =
            status.map_or_else(|_| survives_hangup(Command::new("/bin/sh")), |status| ignores_hangup(&status));
        if is_ignored { Ok(None) } else { signal(SignalKind::hangup()).map(|signal| Some(Self(signal))) }
    }

    pub(super) async fn wait(&mut self) {
        self.0.recv().await;
    }
}

/// The mask has one bit for each signal, and SIGHUP is the first.
fn ignores_hangup(status: &str) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.is_some_and(|mask| u64::from_str_radix(mask.trim(), 16).is_ok_and(|mask| mask & 1 == 1))
}

/// macOS has no `/proc`. But a child ignores the same signals, so a shell can try it on itself.
fn survives_hangup(mut shell: Command) -> bool {
    shell.args(["-c", "kill -HUP $$"]).stdin(Stdio::null()).output().is_ok_and(|output| output.status.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_shows_an_ignored_hangup() {
        assert!(ignores_hangup("SigBlk:\t0000000000000001\nSigIgn:\t0000000000001001\n"));
        assert!(!ignores_hangup("SigBlk:\t0000000000000001\nSigIgn:\t0000000000001000\n"));
        assert!(!ignores_hangup(""));
    }

    #[tokio::test]
    async fn a_shell_shows_an_ignored_hangup() {
        // The tests themselves may run under `nohup`. Children do not inherit a handler.
        let _handled = signal(SignalKind::hangup()).unwrap();
        assert!(!survives_hangup(Command::new("/bin/sh")));
        let mut under_nohup = Command::new("nohup");
        under_nohup.arg("/bin/sh");
        assert!(survives_hangup(under_nohup));
    }
}
