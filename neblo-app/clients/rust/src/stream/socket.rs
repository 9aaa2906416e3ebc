//! The task that moves a stream's frames over its socket. It outlives a dropped stream until the node has all its bytes.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use hyper::body::Bytes;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, split};
use tokio::sync::{Notify, mpsc};
use tokio_util::sync::CancellationToken;

/// The headers of frames without data. A lower header is the length of the data that follows.
const END: u32 = 1 << 24;
const ABORT: u32 = 2 << 24;
const REFUSE: u32 = 3 << 24;
/// A write waits while so many bytes wait for the socket.
const BUFFER: usize = 64 * 1024;

pub(super) enum Input {
    Data(Bytes),
    End,
    Break,
}

/// The frames that the program has written, and that the task has not sent yet.
pub(super) struct Output {
    state: Mutex<OutputState>,
    changed: Notify,
    closing: CancellationToken,
}

#[derive(Default)]
struct OutputState {
    frames: Vec<u8>,
    /// The task has taken frames, and the socket does not have them all yet.
    is_sending: bool,
    /// `END` or `ABORT`, once that is among the frames.
    last_frame: Option<u32>,
    has_failed: bool,
    is_released: bool,
    writer: Option<Waker>,
}

impl OutputState {
    fn end_with(&mut self, header: u32) {
        if self.last_frame.is_none() {
            self.last_frame = Some(header);
            self.frames.extend(header.to_be_bytes());
        }
    }

    fn wake_writer(&mut self) {
        self.writer.take().into_iter().for_each(Waker::wake);
    }
}

impl Output {
    pub(super) fn new(closing: CancellationToken) -> Self {
        Self { state: Mutex::default(), changed: Notify::new(), closing }
    }

    pub(super) fn poll_write(&self, cx: &Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut state = self.state.lock();
        if state.has_failed || state.last_frame.is_some() || self.closing.is_cancelled() {
            return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
        }
        if state.frames.len() >= BUFFER {
            state.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let taken = &bytes[..bytes.len().min(BUFFER)];
        state.frames.extend((taken.len() as u32).to_be_bytes());
        state.frames.extend_from_slice(taken);
        self.changed.notify_one();
        Poll::Ready(Ok(taken.len()))
    }

    pub(super) fn poll_flush(&self, cx: &Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.state.lock();
        if state.has_failed {
            return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
        }
        if state.is_sending || !state.frames.is_empty() {
            state.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(Ok(()))
    }

    pub(super) fn end(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        // A write may have failed for one of these reasons, so the message may be incomplete.
        let is_broken = state.has_failed || self.closing.is_cancelled();
        state.end_with(if is_broken { ABORT } else { END });
        self.changed.notify_one();
        if state.last_frame == Some(END) { Ok(()) } else { Err(ErrorKind::BrokenPipe.into()) }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.state.lock().last_frame.is_some()
    }

    pub(super) fn is_sending(&self) -> bool {
        self.state.lock().is_sending
    }

    pub(super) fn fail(&self) {
        let mut state = self.state.lock();
        state.has_failed = true;
        state.wake_writer();
    }

    /// Lets the task close the socket after the last frame.
    pub(super) fn release(&self) {
        self.state.lock().is_released = true;
        self.changed.notify_one();
    }

    /// Swaps the waiting frames with an empty buffer. Returns whether the stream is released.
    fn take_frames(&self, frames: &mut Vec<u8>) -> bool {
        let mut state = self.state.lock();
        std::mem::swap(&mut state.frames, frames);
        state.is_sending = !frames.is_empty();
        state.wake_writer();
        state.is_released
    }
}

/// Runs until the node closes the socket.
pub(super) async fn run_socket(socket: impl AsyncRead + AsyncWrite, input: mpsc::Sender<Input>, output: Arc<Output>) {
    let (reader, writer) = split(socket);
    let sending = async {
        // The node's last bytes stay readable after a failed write.
        let _node_gone = send_frames(writer, &output).await;
        output.fail();
        std::future::pending().await
    };
    tokio::select! {
        _ = receive_frames(BufReader::new(reader), &input, &output) => output.fail(),
        () = sending => {}
    }
}

async fn send_frames(mut socket: impl AsyncWrite + Unpin, output: &Output) -> io::Result<()> {
    let mut frames = Vec::new();
    loop {
        let is_released = output.take_frames(&mut frames);
        if !frames.is_empty() {
            socket.write_all(&frames).await?;
            socket.flush().await?;
            frames.clear();
        } else if is_released {
            return socket.shutdown().await;
        } else {
            tokio::select! {
                () = output.changed.notified() => {}
                () = output.closing.cancelled(), if !output.has_ended() => output.state.lock().end_with(ABORT),
            }
        }
    }
}

async fn receive_frames(
    mut socket: impl AsyncRead + Unpin,
    input: &mpsc::Sender<Input>,
    output: &Output,
) -> io::Result<()> {
    loop {
        let next = match socket.read_u32().await? {
            0 => continue,
            length @ ..END => {
                let mut data = vec![0; length as usize];
                socket.read_exact(&mut data).await?;
                Input::Data(data.into())
            }
            END => Input::End,
            ABORT => Input::Break,
            REFUSE => {
                output.fail();
                continue;
            }
            _ => return Err(ErrorKind::InvalidData.into()),
        };
        let _stream_dropped = input.send(next).await;
    }
}
