//! Closes the stream of a connection that has ended.
//!
//! The end that finishes first has just sent the pong that the other one waits for. If the path breaks at that moment, the pong must go
//! over another one. So this end lingers, like TCP in its state `TIME-WAIT`.

use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use futures::future::{Fuse, select};
use futures::{AsyncWrite, AsyncWriteExt, FutureExt};

use super::closing::CLOSE_TIMEOUT;
use super::socket::SharedSocket;
use crate::swarm::clock::Clock;

/// Polls the supplier of new streams. This never returns, because the connection keeps running after the supplier stops.
pub(super) async fn run_supplier<F: Future<Output = ()> + Unpin>(supplier: &mut Fuse<F>) {
    supplier.await;
    pending::<()>().await;
}

pub(in crate::net) struct Farewell<S, F> {
    pub(super) socket: SharedSocket<S>,
    pub(super) supplier: Fuse<F>,
    /// Only this is worth another stream.
    pub(super) may_owe_pong: bool,
    pub(super) clock: Clock,
}

impl<S: AsyncWrite + Unpin, F: Future<Output = ()> + Unpin> Farewell<S, F> {
    /// Sends the last bytes and the end of the stream, or gives up after `time_limit`.
    pub(super) async fn say(&mut self, time_limit: Duration) {
        let supplier =
            if self.may_owe_pong { run_supplier(&mut self.supplier).left_future() } else { pending().right_future() };
        let supplier = pin!(supplier);
        let closing = select(self.socket.close(), supplier);
        if self.clock.timeout(time_limit, closing).await.is_ok() {
            self.may_owe_pong = false;
        }
    }

    /// Goes on for as long as the other end's `close` waits.
    pub(in crate::net) async fn linger(mut self) {
        if self.may_owe_pong {
            self.say(CLOSE_TIMEOUT).await;
        }
    }
}

#[cfg(test)]
mod tests;
