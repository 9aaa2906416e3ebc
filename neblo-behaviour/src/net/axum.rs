//! Lets `axum::serve` take a listener.

use std::future::pending;
use std::io;

use super::{Address, Listener, Stream};

/// Each stream is one HTTP connection. Callers have no address, so axum gets the listener's own.
impl ::axum::serve::Listener for Listener {
    type Io = Stream;
    type Addr = Address;

    async fn accept(&mut self) -> (Stream, Address) {
        match self.accept_stream().await {
            Ok(stream) => (stream, self.address().clone()),
            // The node has shut down, and axum takes no error.
            Err(_) => pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<Address> {
        Ok(self.address().clone())
    }
}
