//! A Yamux connection that counts its buffers.

use std::collections::{BTreeMap, VecDeque, btree_map::Entry};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::{AsyncRead, AsyncWrite};
use parking_lot::Mutex;
use yamux::{Config, ConnectionError, Mode};

use super::frames::{FrameCursor, Header, SYN};
use super::revocable::Revocable;
use super::{Account, CONNECTION, COPY_BUFFER, Charge, STREAM};

/// Bytes that a waiting frame needs beside its data: its place in two queues, and the smallest allocation.
const FRAME: usize = 72;
/// Longest body that Yamux accepts.
const MAX_BODY: usize = 1 << 20;
/// Bytes that this side writes until Yamux has surely freed a dropped stream. It takes turns among its streams.
const FREED_AFTER: usize = 4 << 20;

/// Splits a connection into streams with Yamux, and charges their buffers to an [`Account`]. It fails when that is cut off.
#[derive(Debug)]
pub struct Multiplexer<C> {
    connection: yamux::Connection<Socket<C>>,
    meter: Arc<Mutex<Meter>>,
    account: Account,
}

impl<C: AsyncRead + AsyncWrite + Unpin> Multiplexer<C> {
    /// Begins on a connection.
    pub fn new(io: C, config: Config, mode: Mode, account: Account) -> Self {
        let meter = Meter { streams: BTreeMap::new(), held: CONNECTION, dropped: 0, charge: account.open_charge() };
        let meter = Arc::new(Mutex::new(meter));
        let (reading, writing) = Default::default();
        let socket = Socket { io, reading, writing, written: 0, meter: meter.clone(), account: account.clone() };
        Self { connection: yamux::Connection::new(socket, config, mode), meter, account }
    }

    /// Opens a stream.
    pub fn poll_new_outbound(&mut self, cx: &mut Context<'_>) -> Poll<Result<MultiplexedStream, ConnectionError>> {
        self.connection.poll_new_outbound(cx).map_ok(|stream| self.count(stream))
    }

    /// Moves the bytes of all streams, and returns the next one that the other side opens.
    pub fn poll_next_inbound(&mut self, cx: &mut Context<'_>) -> Poll<Result<MultiplexedStream, ConnectionError>> {
        self.account.watch(cx)?;
        let stream = ready!(self.connection.poll_next_inbound(cx)).ok_or(ConnectionError::Closed)??;
        Poll::Ready(Ok(self.count(stream)))
    }

    /// Sends the last bytes, and closes the connection.
    pub fn poll_close(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ConnectionError>> {
        self.account.watch(cx)?;
        self.connection.poll_close(cx)
    }

    fn count(&self, stream: yamux::Stream) -> MultiplexedStream {
        let id = stream.id().val();
        self.meter.lock().open(id);
        MultiplexedStream(Revocable::new(Stream { stream, meter: self.meter.clone() }, &self.account), id)
    }
}

/// The data that waits for the reader of a stream.
#[derive(Debug, Default)]
struct Unread {
    /// The length of each frame. Like Yamux's own queue, it never shrinks.
    frames: VecDeque<u32>,
    bytes: usize,
    /// The size of the reader's own buffer, at most.
    copied: usize,
}

impl Unread {
    fn count_memory(&self) -> usize {
        STREAM + self.copied + self.bytes + self.frames.capacity() * FRAME
    }

    fn take(&mut self, mut bytes: usize) {
        self.bytes = self.bytes.saturating_sub(bytes);
        self.copied = (self.copied + bytes).min(COPY_BUFFER);
        while let Some(first) = self.frames.front_mut() {
            if *first as usize > bytes {
                *first -= bytes as u32;
                return;
            }
            bytes -= *first as usize;
            self.frames.pop_front();
        }
    }
}

#[derive(Debug)]
struct Meter {
    streams: BTreeMap<u32, Unread>,
    /// The memory of the connection, of those streams, and of frames that are not sent yet.
    held: usize,
    /// The memory of dropped streams. Yamux frees it only when it can write, and adds to it meanwhile.
    dropped: usize,
    charge: Charge,
}

impl Meter {
    fn replace(&mut self, before: usize, after: usize) {
        self.held = self.held.saturating_add(after).saturating_sub(before);
        self.charge.set(self.held.saturating_add(self.dropped));
    }

    fn open(&mut self, stream: u32) {
        if let Entry::Vacant(entry) = self.streams.entry(stream) {
            entry.insert(Unread::default());
            self.replace(0, STREAM);
        }
    }

    /// Changes what waits in a stream. Returns false if it is not open.
    fn change(&mut self, stream: u32, change: impl FnOnce(&mut Unread)) -> bool {
        let Some(unread) = self.streams.get_mut(&stream) else { return false };
        let before = unread.count_memory();
        change(unread);
        let after = unread.count_memory();
        self.replace(before, after);
        true
    }

    fn receive(&mut self, header: Header) {
        let stream = header.stream;
        if header.has_stream_flag(SYN) {
            self.open(stream);
        }
        let body = header.count_body().min(MAX_BODY);
        let add = |unread: &mut Unread| {
            unread.frames.push_back(body as u32);
            unread.bytes += body;
        };
        if body > 0 && !self.change(stream, add) {
            self.set_dropped(self.dropped.saturating_add(body + FRAME));
        }
    }

    fn close(&mut self, stream: u32) {
        let memory = self.streams.remove(&stream).map_or(0, |unread| unread.count_memory());
        self.dropped = self.dropped.saturating_add(memory);
        self.replace(memory, 0);
    }

    fn set_dropped(&mut self, bytes: usize) {
        self.dropped = bytes;
        self.replace(0, 0);
    }
}

/// The connection below Yamux.
#[derive(Debug)]
struct Socket<C> {
    io: C,
    reading: FrameCursor,
    writing: FrameCursor,
    /// Bytes written since the dropped streams last counted as freed.
    written: usize,
    meter: Arc<Mutex<Meter>>,
    account: Account,
}

impl<C: AsyncRead + Unpin> AsyncRead for Socket<C> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        let Self { io, reading, meter, account, .. } = self.get_mut();
        account.check()?;
        let read = ready!(Pin::new(io).poll_read(cx, buffer))?;
        reading.advance(&buffer[..read], |header| meter.lock().receive(header));
        Poll::Ready(Ok(read))
    }
}

impl<C: AsyncWrite + Unpin> AsyncWrite for Socket<C> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let Self { io, writing, written, meter, .. } = self.get_mut();
        let taken = ready!(Pin::new(io).poll_write(cx, bytes))?;
        writing.advance(&bytes[..taken], |header| meter.lock().replace(header.count_body(), 0));
        *written += taken;
        if *written >= FREED_AFTER {
            *written = 0;
            meter.lock().set_dropped(0);
        }
        Poll::Ready(Ok(taken))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.io).poll_flush(cx))?;
        // Yamux can write, so it frees dropped streams at once.
        self.meter.lock().set_dropped(0);
        Poll::Ready(Ok(()))
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_close(cx)
    }
}

/// A stream above Yamux.
#[derive(Debug)]
struct Stream {
    stream: yamux::Stream,
    meter: Arc<Mutex<Meter>>,
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.meter.lock().close(self.stream.id().val());
    }
}

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        self.meter.lock().change(self.stream.id().val(), |unread| unread.take(read));
        Poll::Ready(Ok(read))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let Self { stream, meter } = &mut *self;
        // The lock keeps the socket from subtracting the frame before it is added.
        let mut meter = meter.lock();
        let taken = ready!(Pin::new(stream).poll_write(cx, bytes))?;
        meter.replace(0, taken);
        Poll::Ready(Ok(taken))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_close(cx)
    }
}

/// A stream of a [`Multiplexer`].
#[derive(Debug)]
pub struct MultiplexedStream(Revocable<Stream>, u32);

impl MultiplexedStream {
    /// Returns its number in Yamux's frames.
    pub(crate) fn id(&self) -> u32 {
        self.1
    }
}

impl AsyncRead for MultiplexedStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for MultiplexedStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_close(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::time::Duration;

    use futures::{AsyncReadExt, AsyncWriteExt};
    use tokio::io::duplex;
    use tokio::sync::mpsc;
    use tokio_util::compat::TokioAsyncReadCompatExt;

    use super::*;
    use crate::{budget::MemoryBudget, swarm::Clock};

    /// Connects two multiplexers. The second has this budget. Returns both ends of a stream.
    async fn connect(budget: &MemoryBudget) -> [MultiplexedStream; 2] {
        let (here, there) = duplex(1_000);
        let mut client = Multiplexer::new(here.compat(), Config::default(), Mode::Client, Account::default());
        let server = Multiplexer::new(there.compat(), Config::default(), Mode::Server, budget.open_anonymous([0; 32]));
        let mut opened = poll_fn(|cx| client.poll_new_outbound(cx)).await.unwrap();
        let (sender, mut accepted) = mpsc::channel(1);
        for mut side in [client, server] {
            let sender = sender.clone();
            tokio::spawn(async move {
                while let Ok(stream) = poll_fn(|cx| side.poll_next_inbound(cx)).await {
                    sender.send(stream).await.unwrap();
                }
            });
        }
        assert_eq!(opened.write(&[]).await.unwrap(), 0);
        [opened, accepted.recv().await.unwrap()]
    }

    async fn wait_until(is_done: impl Fn() -> bool) {
        let waiting = async {
            while !is_done() {
                Clock::system().sleep(Duration::from_millis(1)).await;
            }
        };
        Clock::system().timeout(Duration::from_secs(20), waiting).await.expect("in time");
    }

    #[tokio::test]
    async fn data_counts_until_it_is_read_or_dropped() {
        let budget = MemoryBudget::new(1 << 20);
        let [mut client, mut server] = connect(&budget).await;
        let (data, mut copy) = (vec![7; 200_000], vec![0; 200_000]);
        for _ in 0..20 {
            futures::try_join!(server.write_all(&data), client.read_exact(&mut copy)).unwrap();
            futures::try_join!(client.write_all(&data), server.read_exact(&mut copy)).unwrap();
        }
        // Another read opens the window.
        assert!(futures::poll!(server.read(&mut copy)).is_pending());
        assert!(budget.used() < CONNECTION + 2 * COPY_BUFFER, "{}", budget.used());
        client.write_all(&data[..100_000]).await.unwrap();
        wait_until(|| budget.used() > CONNECTION + COPY_BUFFER + 100_000).await;
        drop(server);
        wait_until(|| budget.used() == CONNECTION).await;
        assert_eq!(budget.cuts(), 0);
    }

    #[tokio::test]
    async fn frames_of_one_byte_count_with_their_overhead() {
        let budget = MemoryBudget::new(CONNECTION + 100_000);
        let [mut client, mut server] = connect(&budget).await;
        let mut sent = 0;
        while sent < 10_000 && client.write_all(&[7]).await.is_ok() {
            sent += 1;
        }
        assert!(sent < 10_000 && budget.cuts() == 1, "{sent}");
        // The memory is free although somebody still has the stream.
        wait_until(|| budget.used() == 0).await;
        assert!(server.read(&mut [0]).await.is_err());
    }
}
