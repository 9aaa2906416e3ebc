//! Events of the console, and the end of the session.
//!
//! Windows reports logging off and shutting down to a program with a console only if it has not loaded `user32.dll`. This one has. So
//! a hidden window receives them, also in the background.

use std::io;
use std::sync::LazyLock;
use std::thread;

use tokio::signal::windows::{self as console, CtrlBreak, CtrlC, CtrlClose, CtrlShutdown};
use tokio::sync::watch;
use winmsg_executor::{
    FilterResult, MessageLoop,
    util::{Window, WindowType},
};

/// Asks a window to close. `taskkill` sends it.
const WM_CLOSE: u32 = 0x10;
/// Tells whether the session ends, after all programs were asked.
const WM_ENDSESSION: u32 = 0x16;

/// Passes on the requests that the window receives. Its first use opens the window.
static REQUESTS: LazyLock<watch::Sender<()>> = LazyLock::new(|| {
    if let Err(error) = thread::Builder::new().name("neblo-window".into()).spawn(run_window) {
        tracing::debug!(target: "neblo", %error, "the end of the session will go unnoticed");
    }
    watch::Sender::new(())
});

/// Ctrl-C and Ctrl-Break.
#[derive(Debug)]
pub(super) struct Interrupt(CtrlC, CtrlBreak);

impl Interrupt {
    pub(super) fn listen() -> io::Result<Self> {
        Ok(Self(console::ctrl_c()?, console::ctrl_break()?))
    }

    pub(super) async fn wait(&mut self) {
        tokio::select! {
            _ = self.0.recv() => {}
            _ = self.1.recv() => {}
        }
    }
}

/// The closing of the console, `taskkill`, logging off and shutting down.
#[derive(Debug)]
pub(super) struct Hangup {
    close: CtrlClose,
    /// A service has no window, and gets this event.
    shutdown: CtrlShutdown,
    window: watch::Receiver<()>,
}

impl Hangup {
    pub(super) fn listen() -> io::Result<Option<Self>> {
        let (close, shutdown) = (console::ctrl_close()?, console::ctrl_shutdown()?);
        Ok(Some(Self { close, shutdown, window: REQUESTS.subscribe() }))
    }

    pub(super) async fn wait(&mut self) {
        tokio::select! {
            _ = self.close.recv() => {}
            _ = self.shutdown.recv() => {}
            _ = self.window.changed() => {}
        }
    }
}

fn run_window() {
    let window = Window::new(WindowType::TopLevel, (), |_, message| {
        let ends_session = message.msg == WM_ENDSESSION && message.wparam != 0;
        if !ends_session && message.msg != WM_CLOSE {
            return None;
        }
        if REQUESTS.send(()).is_ok() && ends_session {
            // Windows ends the process as soon as this returns. The process usually ends much earlier.
            thread::sleep(super::ENDS_WITHIN);
        }
        Some(0)
    });
    match window {
        Ok(_open) => MessageLoop::run(|_, _| FilterResult::Forward),
        Err(_) => tracing::debug!(target: "neblo", "there is no window, so the end of the session will go unnoticed"),
    }
}
