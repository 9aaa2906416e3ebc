//! Lets `axum::serve` take a listener.

use std::future::pending;
use std::io;

use super::{Address, Listener, Stream};

/// Each stream is one HTTP connection. Callers have no address, so axum gets the listener's own.
///
/// **`axum::serve` sends this computer's clock** in each `Date` header, and members know how far off each member's clock is. To stay
/// hidden, serve the streams with hyper's `auto_date_header(false)`, as the example `web` does.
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
