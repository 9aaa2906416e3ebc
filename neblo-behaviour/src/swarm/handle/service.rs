//! Offers services. Each program that opens a service gets a stream to its handler.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::{FutureExt, StreamExt};
use neblo_protocol::interface::{Announcement, Failure, Refusal};
use tokio::sync::Semaphore;

use super::service_link::{check_name, write_link};
use super::{Handle, Incoming, Offer};
use crate::swarm::stream::AnonymousStream;

/// Streams that one service handles at once.
const MAX_HANDLED: usize = 256;
/// Refusals that it sends at once. Further streams wait in the queue.
const MAX_REFUSALS: usize = 32;
/// A service has no last day. It ends when the program drops it.
pub(crate) const NO_EXPIRY: u32 = u32::MAX;

/// # Advanced: single streams
///
/// These streams end when a relay leaves, so prefer [`listen`](Self::listen) and [`dial`](Self::dial). One program offers a service under a name:
///
/// ```no_run
/// # use futures::{AsyncReadExt, AsyncWriteExt};
/// # async fn example(neblo: neblo_behaviour::Handle) -> Result<(), Box<dyn std::error::Error>> {
/// let service = neblo.serve("shout", async |mut stream| {
///     let mut text = String::new();
///     stream.read_to_string(&mut text).await?;
///     stream.write_all(text.to_uppercase().as_bytes()).await?;
///     stream.close().await
/// }).await?;
/// println!("{}", service.link());
/// tokio::spawn(service); // runs the handler
/// # Ok(())
/// # }
/// ```
///
/// Another program opens it, by its name or by its link:
///
/// ```no_run
/// # use futures::{AsyncReadExt, AsyncWriteExt};
/// # async fn example(neblo: neblo_behaviour::Handle) -> Result<(), Box<dyn std::error::Error>> {
/// let mut stream = neblo.open("shout").await?;
/// stream.write_all(b"hello").await?;
/// stream.close().await?;
/// let mut answer = String::new();
/// stream.read_to_string(&mut answer).await?;
/// # Ok(())
/// # }
/// ```
///
/// Neither program sees the other's address. Anybody may offer a service under the same name. A link contains the key of one service,
/// so nobody else can answer for it. It stays the same after a restart.
impl Handle {
    /// Offers a service, and returns it once others can find it. `handler` gets each stream that somebody opens.
    ///
    /// The returned [`Service`] is a future that runs the handler. Spawn it, or poll it beside other work. Dropping it withdraws the
    /// service, and every member sees that moment. It takes no new stream while fewer than four people are online.
    ///
    /// It handles 256 streams at once, and refuses further ones as [`Full`](crate::swarm::Refusal::Full). A stream ends when one of its
    /// relays leaves. Those of [`listen`](Self::listen) go on.
    ///
    /// The service ignores what the handler returns, and a panic ends only its own stream. A client may open a stream and send nothing, so
    /// give your handler a time limit.
    ///
    /// # Errors
    ///
    /// - [`Invalid`](Failure::Invalid): the name is too long, or this node already serves it.
    /// - All failures of [`ready`](Self::ready), if the network is not ready before the deadline.
    pub async fn serve<F, T>(
        &self,
        name: &str,
        handler: F,
    ) -> Result<Service<impl Future<Output = ()> + use<F, T>>, Failure>
    where
        F: AsyncFn(AnonymousStream) -> T,
    {
        let payload = check_name(name)?.as_bytes().to_vec();
        let secret = self.derive_service_secret(&self.service_seed, &payload);
        let announcement = Announcement { secret, payload, expiry_day: NO_EXPIRY };
        let link = write_link(&announcement.key(), name);
        let incoming = self.incoming_to(&announcement)?;
        let offer = self.offer_when_ready(announcement).await?;
        Ok(Service { link, run: Box::pin(run(incoming, handler, offer)) })
    }

    /// Offers a publication once the network is ready, and waits until others can find it.
    pub(crate) async fn offer_when_ready(&self, announcement: Announcement) -> Result<Offer, Failure> {
        let offering = async {
            self.ready().await?;
            let offer = self.offer(announcement);
            offer.wait_until_held(self.deadline).await.map(|()| offer)
        };
        match self.clock().timeout(self.deadline, offering).await {
            Ok(offer) => offer,
            Err(_) => Err(self.explain_timeout(self.allows_weak()).await),
        }
    }
}

/// Passes streams to the handler until the node shuts down.
async fn run<T>(incoming: Incoming, handler: impl AsyncFn(AnonymousStream) -> T, _offer: Offer) {
    let handler = &handler;
    let handle = |stream: super::IncomingStream| async move {
        // If a client disconnects early or the handler panics, only this stream fails.
        if let Ok(stream) = stream.accept().await {
            drop(AssertUnwindSafe(async move { handler(stream).await }).catch_unwind().await);
        }
    };
    let places = &Semaphore::new(MAX_HANDLED);
    let admit = |stream: super::IncomingStream| async move {
        match places.try_acquire() {
            Ok(_place) => handle(stream).await,
            Err(_) => stream.into_stream().refuse(Refusal::Full).await,
        }
    };
    incoming.for_each_concurrent(MAX_HANDLED + MAX_REFUSALS, admit).await;
}

/// A service that this node offers. It is a future that runs the service's handler.
///
/// [`Handle::serve`] returns it. Spawn it, or poll it beside other work:
///
/// ```no_run
/// # async fn example(neblo: neblo_behaviour::Handle) -> Result<(), neblo_behaviour::Failure> {
/// let service = neblo.serve("clock", async |stream| drop(stream)).await?;
/// println!("others open {}", service.link());
/// let running = tokio::spawn(service);
/// // ...
/// running.abort(); // withdraws the service
/// # Ok(())
/// # }
/// ```
///
/// The future ends when the node shuts down. Dropping it earlier withdraws the service.
#[must_use = "a service answers only while it is polled: spawn it"]
pub struct Service<R> {
    link: String,
    run: Pin<Box<R>>,
}

impl<R> Service<R> {
    /// Returns the link to this service. [`Handle::open`] accepts it, and only this service can answer for it.
    pub fn link(&self) -> &str {
        &self.link
    }
}

impl<R> fmt::Debug for Service<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Service").finish_non_exhaustive()
    }
}

impl<R: Future<Output = ()>> Future for Service<R> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        self.run.as_mut().poll(cx)
    }
}
