//! Copies between an anonymous stream and a program's socket. Each direction has one buffer, so a slow reader slows the writer.

use std::io;
use std::time::Duration;

use futures::FutureExt;
use neblo_behaviour::{Clock, net::Stream};
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, split};
use tokio::sync::{Mutex, watch};

use super::{
    frames::{Frame, HEADER},
    quota::Permit,
};
use crate::streams::tunnel::Rates;

/// The buffer of each direction.
const BUFFER: usize = 64 * 1024;
/// Time without progress after which closing a connection fails. The framework has the same.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval at which a blocked upload checks whether its program has closed the socket.
const PROBE_INTERVAL: Duration = Duration::from_secs(15);
/// Bytes that it discards after a refusal, which is more than a socket holds. A program that writes more has not read the refusal.
const MAX_DISCARDED: u64 = 16 << 20;

/// Knows whether a connection has got all bytes that its program has written to sockets. Each step forward notifies it.
#[derive(Clone, Default)]
pub(super) struct Uploads(watch::Sender<UploadState>);

#[derive(Default)]
struct UploadState {
    unfinished: usize,
    has_lost_bytes: bool,
}

impl Uploads {
    /// Waits for as long as bytes move. Returns whether all uploads have ended.
    pub(super) async fn wait_until_finished(&self, clock: &Clock) -> bool {
        let mut state = self.0.subscribe();
        while state.borrow_and_update().unfinished > 0 {
            if clock.timeout(STALL_TIMEOUT, state.changed()).await.is_err() {
                return false;
            }
        }
        true
    }

    pub(super) fn has_lost_bytes(&self) -> bool {
        self.0.borrow().has_lost_bytes
    }
}

/// The direction of one stream that leads away from the program.
struct Upload {
    uploads: Uploads,
    /// The program has ended it, and the stream has taken all bytes before.
    is_complete: bool,
}

impl Drop for Upload {
    fn drop(&mut self) {
        self.uploads.0.send_modify(|state| {
            state.unfinished -= 1;
            state.has_lost_bytes |= !self.is_complete;
        });
    }
}

/// A stream that waits for its program's socket.
pub(crate) struct ForwardedStream {
    stream: Stream,
    upload: Upload,
    permit: Permit,
    rates: Rates,
    clock: Clock,
}

impl ForwardedStream {
    pub(super) fn new(mut stream: Stream, uploads: &Uploads, permit: Permit, rates: Rates, clock: Clock) -> Self {
        stream.reset_on_drop();
        uploads.0.send_modify(|state| state.unfinished += 1);
        // Until it has a socket, the program cannot have written anything.
        Self { stream, upload: Upload { uploads: uploads.clone(), is_complete: true }, permit, rates, clock }
    }

    /// Copies in both directions, until the program closes its socket.
    pub(crate) async fn forward(self, socket: impl AsyncRead + AsyncWrite) {
        let Self { stream, mut upload, permit, rates, clock } = self;
        upload.is_complete = false;
        let (from_stream, to_stream) = split(stream);
        let (from_program, to_program) = split(socket);
        let copier = Copier { to_program: Mutex::new(to_program), rates, clock };
        let copying = async {
            tokio::select! {
                _ = copier.upload(BufReader::with_capacity(BUFFER, from_program), to_stream, upload) => {}
                // A program that has gone may have left bytes in its socket.
                () = copier.download(from_stream).then(|_| std::future::pending()) => {}
            }
        };
        // Both ends see a break then.
        let _cut_off = permit.run(copying).await;
    }
}

/// The reason why an upload has stopped.
enum Stop {
    /// The program has closed its socket, or has broken the protocol.
    ProgramGone,
    Refused,
}

struct Copier<W> {
    to_program: Mutex<W>,
    rates: Rates,
    clock: Clock,
}

impl<W: AsyncWrite + Unpin> Copier<W> {
    async fn send(&self, frame: &[u8]) -> io::Result<()> {
        let mut socket = self.to_program.lock().await;
        socket.write_all(frame).await?;
        socket.flush().await
    }

    async fn download(&self, mut stream: impl AsyncRead + Unpin) -> io::Result<()> {
        let mut frame = vec![0; BUFFER];
        loop {
            let mut length = 0;
            let mut next = Some(stream.read(&mut frame[HEADER..]).await);
            // A stream yields one chunk at a time. One write for several saves system calls.
            while let Some(Ok(read @ 1..)) = next {
                length += read;
                let room = &mut frame[HEADER + length..];
                next = if room.is_empty() { None } else { stream.read(room).now_or_never() };
            }
            if length > 0 {
                self.rates.download.acquire(length as u64).await;
                frame[..HEADER].copy_from_slice(&Frame::Data(length).encode());
                self.send(&frame[..HEADER + length]).await?;
            }
            if let Some(end) = next {
                return self.send(&end.map_or(Frame::Abort, |_| Frame::End).encode()).await;
            }
        }
    }

    /// Returns once the program has closed its socket, and its bytes are on their way.
    async fn upload(
        &self,
        mut socket: impl AsyncBufRead + Unpin,
        mut stream: impl AsyncWrite + Unpin,
        mut upload: Upload,
    ) {
        let mut result = self.copy_frames(&mut socket, &mut stream, &upload.uploads).await;
        // A program that closes its socket early has reset the stream, and expects no delivery.
        upload.is_complete = !matches!(result, Err(Stop::Refused));
        // The end leaves after one poll. Closing the connection need not wait for a late reader then.
        if matches!(result, Ok(Frame::End)) && stream.shutdown().now_or_never().is_some_and(|it| it.is_err()) {
            result = Err(Stop::Refused);
        }
        drop(upload);
        if matches!(result, Ok(Frame::Abort) | Err(Stop::ProgramGone)) {
            // The reset that follows would drop bytes that wait for the reader.
            let _broken_anyway = self.wait_for_stream(stream.flush()).await;
        }
        let mut rest = socket.take(MAX_DISCARDED);
        let discard = async { tokio::io::copy_buf(&mut rest, &mut tokio::io::sink()).await.unwrap_or(0) };
        match result {
            Ok(_) => drop(discard.await),
            Err(Stop::ProgramGone) => {}
            // The program may write all before it reads, so the refusal must not hold up the discarding.
            Err(Stop::Refused) => {
                let discard = async {
                    if discard.await < MAX_DISCARDED { Ok(()) } else { Err(io::ErrorKind::BrokenPipe.into()) }
                };
                let refusal = Frame::Refuse.encode();
                let _program_gone = tokio::try_join!(self.send(&refusal), discard);
            }
        }
    }

    /// Copies data, and returns the frame that has ended it.
    async fn copy_frames(
        &self,
        socket: &mut (impl AsyncBufRead + Unpin),
        stream: &mut (impl AsyncWrite + Unpin),
        uploads: &Uploads,
    ) -> Result<Frame, Stop> {
        loop {
            let frame = Frame::read(socket).await.map_err(|_| Stop::ProgramGone)?;
            let Frame::Data(mut left) = frame else { return Ok(frame) };
            while left > 0 {
                let bytes = socket.fill_buf().await.ok().filter(|bytes| !bytes.is_empty()).ok_or(Stop::ProgramGone)?;
                let written = self.wait_for_stream(stream.write(&bytes[..left.min(bytes.len())])).await?;
                socket.consume(written);
                left -= written;
                uploads.0.send_modify(|_| {});
                self.rates.upload.acquire(written as u64).await;
            }
        }
    }

    /// Waits for a write, unless it stalls after the program has gone. A caller that never reads would otherwise hold the stream for good.
    async fn wait_for_stream<T>(&self, write: impl Future<Output = io::Result<T>>) -> Result<T, Stop> {
        let probing = async {
            loop {
                self.clock.sleep(PROBE_INTERVAL).await;
                if self.is_program_gone() {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            written = write => written.map_err(|_| Stop::Refused),
            () = probing => Err(Stop::ProgramGone),
        }
    }

    /// Sends an empty frame, because the end of the socket waits behind unread bytes. A full socket shows that the program is there.
    fn is_program_gone(&self) -> bool {
        let Ok(mut socket) = self.to_program.try_lock() else { return false };
        socket.write(&Frame::Data(0).encode()).now_or_never().is_some_and(|written| written.ok() != Some(HEADER))
    }
}
