//! Keeps the packets of different peers out of each other's allocations.
//!
//! The library copies received packets into a shared allocation, which lives while any of its bytes is unread. So one peer could keep the
//! packets of many others in memory, and the budget would not see them. An allocation holds one batch, but at least as many packets as
//! `max_receive_segments` says.

use std::io::{self, IoSliceMut};
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use noq::udp::RecvMeta;
use noq::{AsyncUdpSocket, UdpSender};

/// Most bytes that the system joins into one message.
const MAX_MESSAGE: usize = 64 * 1024;

/// A socket whose batches each come from one peer.
pub(super) struct SinglePeerBatches {
    socket: Box<dyn AsyncUdpSocket>,
    /// The last message from the system. It holds one or more packets of one peer.
    message: Box<[u8]>,
    meta: RecvMeta,
    /// Bytes of the message that the library has got.
    taken: usize,
}

impl SinglePeerBatches {
    pub(super) fn new(socket: Box<dyn AsyncUdpSocket>) -> Self {
        Self { socket, message: vec![0; MAX_MESSAGE].into(), meta: RecvMeta::default(), taken: 0 }
    }

    fn is_drained(&self) -> bool {
        self.taken >= self.meta.len
    }

    /// Copies the next packet. One that is too long is cut short, as a socket would do it.
    fn take_packet(&mut self, buffer: &mut [u8]) -> RecvMeta {
        let rest = self.message.get(self.taken..self.meta.len).unwrap_or_default();
        let stride = self.meta.stride.max(1);
        let length = rest.len().min(stride).min(buffer.len());
        buffer[..length].copy_from_slice(&rest[..length]);
        self.taken += stride;
        let mut meta = self.meta;
        (meta.len, meta.stride) = (length, length);
        meta
    }
}

impl std::fmt::Debug for SinglePeerBatches {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.socket.fmt(formatter)
    }
}

impl AsyncUdpSocket for SinglePeerBatches {
    fn poll_recv(
        &mut self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        metas: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        if self.is_drained() {
            let mut meta = [RecvMeta::default()];
            ready!(self.socket.poll_recv(cx, &mut [IoSliceMut::new(&mut self.message)], &mut meta))?;
            ([self.meta], self.taken) = (meta, 0);
        }
        let mut packets = 0;
        for (buffer, meta) in buffers.iter_mut().zip(metas) {
            *meta = self.take_packet(buffer);
            packets += 1;
            if self.is_drained() {
                break;
            }
        }
        Poll::Ready(Ok(packets))
    }

    fn max_receive_segments(&self) -> NonZeroUsize {
        NonZeroUsize::MIN
    }

    fn create_sender(&self) -> Pin<Box<dyn UdpSender>> {
        self.socket.create_sender()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    fn may_fragment(&self) -> bool {
        self.socket.may_fragment()
    }
}
