//! End-to-end encryption of a stream: a Noise session between requester and publisher, in records of two sizes.
//!
//! Relays see only records of 1,024 or 16,384 bytes. The data, its length and its end are encrypted. A session ends with an acknowledged
//! FIN record. If the stream breaks before that, reading gives [`UnexpectedEof`](std::io::ErrorKind::UnexpectedEof).
//!
//! After the `handshake`, `writing` collects bytes and seals them in a `record`. On the other side `reading` opens the record. `closing`
//! exchanges the FIN.

mod buffer;
mod closing;
#[cfg(test)]
mod fuzz;
mod handshake;
mod reading;
mod record;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
mod wakers;
mod writing;

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::task::Waker;

use snow::TransportState;

use self::buffer::Buffer;
use self::record::LARGE;
use self::wakers::SessionWakers;
use crate::swarm::clock::{Clock, Sleep};

pub use self::handshake::MAX_EARLY_DATA;
pub(crate) use self::handshake::{Initiator, Ticket, respond};
pub(crate) use self::record::count_padding;

/// Time limit of a handshake.
pub(crate) const HANDSHAKE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);

/// Version of the Noise pattern and the record format, sent in `StreamHeader::version`.
pub(crate) const VERSION: u8 = 1;

/// Size of the ciphertext buffer for each direction. One read or write of the socket moves up to eight large records.
const CIPHERTEXT_BUFFER: usize = 8 * LARGE;

/// A Noise session over a byte stream. It sends written bytes when a large record is full or on flush.
pub(crate) struct Session<S> {
    io: S,
    noise: TransportState,

    /// Plaintext of the next data record, after `HEAD` free bytes.
    staged: Box<[u8]>,
    staged_len: usize,
    /// Ciphertext to send.
    output: Buffer,
    /// Records sealed so far.
    sent: u64,

    /// Received ciphertext.
    input: Buffer,
    /// Records opened so far.
    received: u64,
    /// Data of the last record that the application has not read yet.
    plain: Buffer,
    /// Data of earlier records, received while closing.
    ahead: VecDeque<u8>,

    fin_sent: bool,
    fin_acknowledged: bool,
    fin_received: bool,
    /// The peer waits for the acknowledgement of its FIN.
    must_acknowledge: bool,
    /// We sent data after the peer's FIN, so that FIN does not confirm it.
    sent_after_fin: bool,
    failed: Option<ErrorKind>,
    /// The peer reads no more. Its last records may still arrive.
    write_failed: Option<ErrorKind>,
    clock: Clock,
    close_by: Option<Sleep>,
    wakers: Arc<SessionWakers>,
    /// Wakes all waiting tasks. `io` is polled with it.
    waker: Waker,
}

impl<S> std::fmt::Debug for Session<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session").field("sent", &self.sent).field("received", &self.received).finish_non_exhaustive()
    }
}

impl<S> Session<S> {
    pub(crate) fn new(clock: Clock, io: S, noise: TransportState) -> Self {
        let wakers = Arc::<SessionWakers>::default();
        Self {
            io,
            noise,
            staged: vec![0; LARGE].into_boxed_slice(),
            staged_len: 0,
            output: Buffer::new(CIPHERTEXT_BUFFER),
            sent: 0,
            input: Buffer::new(CIPHERTEXT_BUFFER),
            received: 0,
            plain: Buffer::new(LARGE),
            ahead: VecDeque::new(),
            fin_sent: false,
            fin_acknowledged: false,
            fin_received: false,
            must_acknowledge: false,
            sent_after_fin: false,
            failed: None,
            write_failed: None,
            clock,
            close_by: None,
            waker: wakers.clone().into(),
            wakers,
        }
    }

    /// Ends the session with an error, and wakes all tasks that wait for it.
    fn fail(&mut self, error: io::Error) -> io::Error {
        self.failed = Some(error.kind());
        self.waker.wake_by_ref();
        error
    }

    /// Ends the session after a write has failed. If the peer has only stopped reading, reading goes on: it may have said why.
    fn fail_writing(&mut self, error: io::Error) -> io::Error {
        if !matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::WriteZero) {
            return self.fail(error);
        }
        self.write_failed = Some(error.kind());
        self.waker.wake_by_ref();
        error
    }

    /// Returns the error that ended the session, or its writing.
    fn check_writing(&self) -> io::Result<()> {
        self.failed.or(self.write_failed).map_or(Ok(()), |kind| Err(kind.into()))
    }

    /// Returns the error that ended the session.
    fn check(&self) -> io::Result<()> {
        self.failed.map_or(Ok(()), |kind| Err(kind.into()))
    }
}
