//! Requests to end the program: Ctrl-C, `kill`, the closing of its terminal, and the end of the user's session.

use std::io;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use tokio::sync::watch;

#[cfg(unix)]
mod unix;
#[cfg(unix)]
use unix::{Hangup, Interrupt};
#[cfg(windows)]
mod windows;
#[cfg(windows)]
use windows::{Hangup, Interrupt};

/// Signals within this time count as one.
const REPEATED_WITHIN: Duration = Duration::from_secs(1);

/// Upper limit for an orderly shutdown. Supervisors should wait this long before they kill the process.
pub const ENDS_WITHIN: Duration = Duration::from_secs(90);

/// Whether the input that [`end_with_input`] watches has ended.
static HAS_INPUT_ENDED: LazyLock<watch::Sender<bool>> = LazyLock::new(watch::Sender::default);

/// Lets the end of standard input count as a first signal, from now on. A parent that holds that pipe thus ends this process in order,
/// on each system, and even if it is killed.
pub fn end_with_input() -> io::Result<()> {
    let mut input = crate::stdio::take_input()?;
    std::thread::Builder::new().name("neblo-parent".into()).spawn(move || {
        let _is_broken = io::copy(&mut input, &mut io::sink());
        HAS_INPUT_ENDED.send_replace(true);
    })?;
    Ok(())
}

/// Receives these signals. They no longer kill the process. But Windows ends it five seconds after a hangup.
#[derive(Debug)]
pub struct Signals {
    interrupt: Interrupt,
    hangup: Option<Hangup>,
}

impl Signals {
    /// Starts to receive the signals.
    pub fn listen() -> io::Result<Self> {
        Ok(Self { hangup: Hangup::listen()?, interrupt: Interrupt::listen()? })
    }

    /// The same, but the closing of its terminal still kills the process.
    pub fn listen_without_hangup() -> io::Result<Self> {
        Ok(Self { interrupt: Interrupt::listen()?, hangup: None })
    }

    /// Waits for the first signal.
    pub async fn wait_for_signal(&mut self) {
        let hangup = async {
            match &mut self.hangup {
                Some(hangup) => hangup.wait().await,
                None => std::future::pending().await,
            }
        };
        let mut has_input_ended = HAS_INPUT_ENDED.subscribe();
        tokio::select! {
            _ = has_input_ended.wait_for(|has_ended| *has_ended) => {}
            () = self.interrupt.wait() => {}
            () = hangup => {}
        }
    }

    /// Waits for a second signal, which asks the program to end at once. Signals in quick succession count as one: both
    /// the system and the shell report a closed terminal, and `timeout` signals the process and its group.
    pub async fn wait_for_second_signal(&mut self) {
        let since = Instant::now();
        loop {
            self.interrupt.wait().await;
            if since.elapsed() > REPEATED_WITHIN {
                return;
            }
        }
    }
}
