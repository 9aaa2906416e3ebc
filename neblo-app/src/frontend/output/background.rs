//! Writes the messages and the log of a node in a thread of its own. So no task waits for a terminal that stands still, a
//! program that does not read, or a slow disk.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::collections::VecDeque;
use std::io::{self, Write};
use std::panic;
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::Notify;

/// Most bytes that wait. Hours of messages fit, and some seconds of `NEBLO_LOG=debug`.
const MAX_WAITING: usize = 1 << 20;
/// Time for the last messages when the program ends. An output that moves needs some milliseconds.
const FINISH_WITHIN: Duration = Duration::from_secs(1);

/// Where a message goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Destination {
    Stdout,
    Stderr,
}

#[derive(Debug)]
struct Message {
    /// Number of messages that were left out just before this one.
    missing: usize,
    place: Destination,
    text: Vec<u8>,
}

#[derive(Debug, Default)]
struct Waiting {
    messages: VecDeque<Message>,
    /// Their length.
    bytes: usize,
    /// Number of messages left out after them.
    missing: usize,
    /// Whether the thread is writing another one.
    is_writing: bool,
}

impl Waiting {
    fn is_empty(&self) -> bool {
        self.messages.is_empty() && self.missing == 0
    }
}

/// The messages that wait for the thread.
#[derive(Debug, Default)]
struct Queue {
    waiting: Mutex<Waiting>,
    changed: Condvar,
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock()
    }

    /// Adds a message. If too much waits already, this only counts it.
    fn push(&self, place: Destination, text: &[u8]) {
        let mut waiting = self.lock();
        if waiting.bytes >= MAX_WAITING {
            waiting.missing = waiting.missing.saturating_add(1);
            return;
        }
        let missing = std::mem::take(&mut waiting.missing);
        waiting.bytes = waiting.bytes.saturating_add(text.len());
        waiting.messages.push_back(Message { missing, place, text: text.to_vec() });
        self.changed.notify_all();
    }

    /// Waits for the next message. It has no text if only the number of missing ones is left to say.
    fn take(&self) -> Message {
        let mut waiting = self.lock();
        waiting.is_writing = false;
        self.changed.notify_all();
        self.changed.wait_while(&mut waiting, |waiting| waiting.is_empty());
        waiting.is_writing = true;
        let message = waiting.messages.pop_front();
        let message = message.unwrap_or_else(|| {
            let missing = std::mem::take(&mut waiting.missing);
            Message { missing, place: Destination::Stderr, text: Vec::new() }
        });
        waiting.bytes = waiting.bytes.saturating_sub(message.text.len());
        message
    }

    /// Passes each message to `write`. Counts those that it cannot write, for example because the disk is full.
    fn write_all(&self, mut write: impl FnMut(Destination, &[u8]) -> io::Result<()>) -> ! {
        let mut missing = 0_usize;
        loop {
            let message = self.take();
            let is_said = message.text.is_empty();
            missing = missing.saturating_add(message.missing);
            if missing > 0 {
                let note = format!("(lines missing here, because the output did not take them: {missing})\n");
                if write(Destination::Stderr, note.as_bytes()).is_err() {
                    missing = missing.saturating_add(usize::from(!is_said));
                    continue;
                }
            }
            missing = usize::from(!is_said && write(message.place, &message.text).is_err());
        }
    }

    /// Waits until everything is written, but not for longer than `within`.
    fn finish(&self, within: Duration) {
        let is_busy = |waiting: &mut Waiting| waiting.is_writing || !waiting.is_empty();
        self.changed.wait_while_for(&mut self.lock(), is_busy, within);
    }
}

/// The queue of this process, once it has one.
static QUEUE: OnceLock<Arc<Queue>> = OnceLock::new();
static HAS_MESSAGE: Notify = Notify::const_new();

/// Returns the queue. The first call starts its thread.
fn queue() -> &'static Queue {
    QUEUE.get_or_init(|| {
        let queue = Arc::<Queue>::default();
        let messages = queue.clone();
        let started = thread::Builder::new().name("output".to_owned()).spawn(move || messages.write_all(write));
        if let Err(error) = started {
            // Then the node works without a word.
            let _unheard = writeln!(io::stderr(), "error: cannot start the thread that writes messages: {error}");
        }
        queue
    })
}

fn write(place: Destination, text: &[u8]) -> io::Result<()> {
    match place {
        Destination::Stdout => {
            let mut stdout = io::stdout().lock();
            stdout.write_all(text).and_then(|()| stdout.flush())
        }
        Destination::Stderr => io::stderr().write_all(text),
    }
}

/// Writes a message as soon as the output takes it.
pub(super) fn push(place: Destination, text: &[u8]) {
    queue().push(place, text);
    HAS_MESSAGE.notify_one();
}

/// Waits until there has been a message since the last call.
pub(crate) async fn wait_for_message() {
    HAS_MESSAGE.notified().await;
}

/// Waits until all messages are written. It gives up after a second, because the output may stand still for ever.
pub(crate) fn finish() {
    if let Some(queue) = QUEUE.get() {
        queue.finish(FINISH_WITHIN);
    }
}

/// Reports panics in the background too. The usual report would wait for the output, and hold up other tasks.
pub(crate) fn report_panics() {
    panic::set_hook(Box::new(|panic| {
        let _is_set = FIRST_PANIC.set(());
        let trace = Backtrace::capture();
        let trace = if trace.status() == BacktraceStatus::Captured { trace.to_string() } else { String::new() };
        push(Destination::Stderr, format!("{panic}\n{trace}").as_bytes());
        // The program may end now.
        finish();
    }));
}

static FIRST_PANIC: std::sync::OnceLock<()> = std::sync::OnceLock::new();

/// Returns whether a thread or task has panicked since [`report_panics`].
pub(crate) fn has_panicked() -> bool {
    FIRST_PANIC.get().is_some()
}

/// Takes the lines of the log. The subscriber writes each one at once.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogWriter;

impl Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        push(Destination::Stderr, line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, sync_channel};

    use super::*;

    /// Starts a thread that writes to a channel, which takes one message at a time. The output fails while `is_full`.
    fn start(is_full: Arc<Mutex<bool>>) -> (Arc<Queue>, Receiver<String>) {
        let queue = Arc::<Queue>::default();
        let (output, written) = sync_channel(0);
        let messages = queue.clone();
        thread::spawn(move || {
            messages.write_all(|_, text| {
                if *is_full.lock() {
                    return Err(io::ErrorKind::StorageFull.into());
                }
                output.send(String::from_utf8(text.to_vec()).unwrap()).map_err(io::Error::other)
            })
        });
        (queue, written)
    }

    fn read(written: &Receiver<String>) -> String {
        written.recv_timeout(Duration::from_secs(20)).expect("in time")
    }

    #[test]
    fn an_output_that_stands_still_holds_up_nobody_and_says_what_is_missing() {
        let (queue, written) = start(Arc::default());
        let long = vec![b'x'; MAX_WAITING];
        queue.push(Destination::Stderr, b"first");
        // The thread has taken it, and waits for the reader.
        while !queue.lock().is_empty() {
            thread::yield_now();
        }
        queue.push(Destination::Stderr, &long);
        for _ in 0..3 {
            queue.push(Destination::Stderr, b"too much");
        }
        queue.finish(Duration::from_millis(1));
        assert_eq!(
            [read(&written), read(&written)],
            ["first".as_bytes(), &long].map(|it| String::from_utf8(it.to_vec()).unwrap())
        );
        assert!(read(&written).contains("them: 3)"));
        queue.push(Destination::Stderr, b"last");
        assert_eq!(read(&written), "last");
        queue.finish(Duration::from_secs(20));
        assert!(queue.lock().is_empty());
    }

    #[test]
    fn lines_that_a_full_disk_refuses_are_counted() {
        let is_full = Arc::new(Mutex::new(true));
        let (queue, written) = start(is_full.clone());
        for _ in 0..5 {
            queue.push(Destination::Stderr, b"refused");
        }
        queue.finish(Duration::from_secs(20));
        *is_full.lock() = false;
        queue.push(Destination::Stderr, b"next");
        assert!(read(&written).contains("them: 5)"));
        assert_eq!(read(&written), "next");
    }
}
