//! The end of a session. Each side sends a FIN, and the other one acknowledges it.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::{AsyncRead, AsyncWrite};

use super::Session;
use super::record::{ACK, FIN};

/// Bytes that a closing side buffers while it waits for the acknowledgement. Then it pauses until the application reads.
const READ_AHEAD: usize = 1024 * 1024;
/// How long a closing side waits for the acknowledgement.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

impl<S: AsyncRead + AsyncWrite + Unpin> Session<S> {
    /// Ends the session, or gives up after some time.
    pub(super) fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Poll::Ready(ended) = self.poll_fins() {
            return Poll::Ready(ended.or_else(|error| self.finish(error)));
        }
        let delay = self.close_by.get_or_insert_with(|| self.clock.sleep(CLOSE_TIMEOUT));
        ready!(Pin::new(delay).poll(cx));
        Poll::Ready(self.finish(io::Error::new(ErrorKind::TimedOut, "the end was not acknowledged in time")))
    }

    /// Sends the FIN and reads until the peer acknowledges it.
    fn poll_fins(&mut self) -> Poll<io::Result<()>> {
        // Read even while writing blocks. Otherwise both sides could wait for each other to read.
        let is_written = self.poll_fin()?.is_ready();
        loop {
            if self.fin_acknowledged && is_written && !self.must_acknowledge {
                return Poll::Ready(Ok(()));
            }
            if !self.plain.is_empty() {
                if self.ahead.len() >= READ_AHEAD {
                    return Poll::Pending;
                }
                self.ahead.extend(self.plain.filled());
                self.plain.clear();
                self.wakers.reader.wake();
            }
            if !ready!(self.poll_open())? {
                let error = "the stream was cut before its end was acknowledged";
                return Poll::Ready(Err(io::Error::new(ErrorKind::UnexpectedEof, error)));
            }
            if self.must_acknowledge {
                ready!(self.poll_acknowledge())?;
            }
        }
    }

    /// Writes all data, then the FIN.
    fn poll_fin(&mut self) -> Poll<io::Result<()>> {
        if !self.fin_sent {
            ready!(self.poll_seal_staged())?;
            ready!(self.poll_room())?;
            self.seal(FIN)?;
            self.fin_sent = true;
        }
        self.poll_acknowledge()
    }

    /// Acknowledges the peer's FIN, and writes everything.
    pub(super) fn poll_acknowledge(&mut self) -> Poll<io::Result<()>> {
        if self.must_acknowledge {
            ready!(self.poll_room())?;
            self.seal(ACK)?;
            self.must_acknowledge = false;
        }
        self.poll_push_and_flush()
    }

    /// Ends the session after an error.
    ///
    /// Succeeds if the peer ended first and then disconnected. It has received everything that we sent before its FIN.
    fn finish(&mut self, error: io::Error) -> io::Result<()> {
        let fine = self.fin_acknowledged || (self.fin_received && !self.sent_after_fin);
        let error = self.fail_writing(error);
        if fine { Ok(()) } else { Err(error) }
    }
}
