//! Signals that ask the program to end: Ctrl-C, `kill`, and the closing of its terminal.

use std::io;
use std::time::{Duration, Instant};

use tokio::signal::unix::{Signal, SignalKind, signal};

/// Signals within this time count as one.
const REPEATED_WITHIN: Duration = Duration::from_secs(1);

/// Receives these signals. They no longer kill the process.
#[derive(Debug)]
pub(crate) struct Signals {
    interrupt: Signal,
    terminate: Signal,
    hangup: Option<Signal>,
}

impl Signals {
    /// Starts to receive the signals.
    pub(crate) fn listen() -> io::Result<Self> {
        // `nohup` makes programs ignore this signal.
        let hangup = if is_hangup_ignored() { None } else { Some(signal(SignalKind::hangup())?) };
        Ok(Self { hangup, ..Self::listen_without_hangup()? })
    }

    /// The same, but the closing of its terminal still kills the process.
    pub(crate) fn listen_without_hangup() -> io::Result<Self> {
        let (interrupt, terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
        Ok(Self { interrupt, terminate, hangup: None })
    }

    /// Waits for the first signal.
    pub(crate) async fn wait_for_signal(&mut self) {
        let hangup = async {
            match &mut self.hangup {
                Some(hangup) => hangup.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            _ = hangup => {}
        }
    }

    /// Waits for a second signal, which asks the program to end at once. Signals in quick succession count as one: both
    /// the system and the shell report a closed terminal, and `timeout` signals the process and its group.
    pub(crate) async fn wait_for_second_signal(&mut self) {
        let since = Instant::now();
        loop {
            tokio::select! {
                _ = self.interrupt.recv() => {}
                _ = self.terminate.recv() => {}
            }
            if since.elapsed() > REPEATED_WITHIN {
                return;
            }
        }
    }
}

/// Whether the process should outlive its terminal, if the system tells.
fn is_hangup_ignored() -> bool {
    std::fs::read_to_string("/proc/self/status").is_ok_and(|status| ignores_hangup(&status))
}

/// The mask has one bit for each signal, and SIGHUP is the first.
fn ignores_hangup(status: &str) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.is_some_and(|mask| u64::from_str_radix(mask.trim(), 16).is_ok_and(|mask| mask & 1 == 1))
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
}
