//! Keeps publications announced.

use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use neblo_protocol::interface::{Announcement, Command, Failure, PublicationId};

use super::Handle;
use crate::swarm::offers::OfferState;

/// The row of a listener has no last day. The node renews it for as long as it listens.
pub(crate) const NO_EXPIRY: u32 = u32::MAX;

impl Handle {
    /// Keeps a publication announced until you drop the returned [`Offer`].
    ///
    /// You may call it before the node has joined a network. The node tries again after each failure. Below four people, it neither
    /// announces nor serves the publication, unless the user has agreed to [weak anonymity](Self::allow_weak_anonymity).
    ///
    /// Several offers of one publication count as one, which ends with the last.
    pub(crate) fn offer_row(&self, announcement: Announcement) -> Offer {
        Offer::new(Arc::new(self.clone()), announcement)
    }

    /// Returns a number that grows whenever a held offer may get another state before the end of its last day.
    pub(crate) fn count_offer_losses(&self) -> u64 {
        self.shared.offers.lock().count_losses()
    }

    /// Offers a row once the network is ready, and waits until others can find it.
    pub(crate) async fn offer_when_ready(&self, announcement: Announcement) -> Result<Offer, Failure> {
        self.wait_until_deadline(async {
            self.ready().await?;
            let offer = self.offer_row(announcement);
            offer.wait_until_held(self.deadline).await.map(|()| offer)
        })
        .await
    }

    /// Waits for something that needs anonymous paths. At the handle's deadline, it fails with what the node lacks.
    pub(crate) async fn wait_until_deadline<T>(
        &self,
        waiting: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        match self.clock().timeout(self.deadline, waiting).await {
            Ok(result) => result,
            Err(_) => Err(self.explain_timeout(self.allows_weak()).await),
        }
    }

    /// Says whether a listener decides when a publication pauses. Its open connections resume through the publication.
    pub(crate) fn set_has_listener(&self, id: PublicationId, has_listener: bool) {
        self.shared.offers.lock().set_has_listener(id, has_listener);
    }

    /// Stops serving a publication as if the node had gone, or serves it again without a `reason`.
    pub(crate) fn suspend_offer(&self, announcement: &Announcement, id: PublicationId, reason: Option<Failure>) {
        match reason {
            Some(reason) => self.shared.offers.lock().suspend(id, announcement.clone(), reason),
            None => self.shared.offers.lock().resume(id),
        }
        self.shared.waker.wake();
    }

    /// Waits without a deadline until a leader has an offered publication.
    pub(crate) async fn wait_until_offered(&self, id: PublicationId) -> Result<(), Failure> {
        poll_fn(|cx| match self.shared.offers.lock().find(id) {
            None => Poll::Ready(Err(Failure::Closed)),
            Some(wanted_offer) if wanted_offer.find_state(self.read_network_time()) == OfferState::Held => {
                Poll::Ready(Ok(()))
            }
            Some(wanted_offer) => {
                wanted_offer.register(cx.waker());
                Poll::Pending
            }
        })
        .await
    }
}

/// A publication that stays announced. `Handle::offer_row` returns it. Dropping it withdraws the publication, and
/// [`Handle::shutdown`] waits until its row is gone.
#[must_use = "dropping an offer withdraws it"]
pub struct Offer {
    id: PublicationId,
    handle: Arc<Handle>,
}

impl Offer {
    /// Does what `Handle::offer_row` does. Many offers can share the handle, which is far larger than an offer.
    pub fn new(handle: Arc<Handle>, announcement: Announcement) -> Self {
        let id = announcement.id();
        let anonymity = handle.choose_anonymity(handle.trust.clone());
        handle.shared.offers.lock().add(id, announcement, anonymity, handle.shared.next_number());
        handle.shared.waker.wake();
        Self { id, handle }
    }

    /// Lets its row stay in a circle's catalogue when it is dropped. A row that went with its program would name that program's node.
    pub fn linger(&self) {
        self.handle.shared.offers.lock().find(self.id).into_iter().for_each(|wanted_offer| wanted_offer.lingers = true);
    }

    /// Removes the row, although it may linger. Returns once the leader has confirmed that.
    pub(crate) async fn withdraw(self) -> Result<(), Failure> {
        let (handle, publication) = (self.handle.clone(), self.id);
        if let Some(wanted_offer) = handle.shared.offers.lock().find(publication) {
            wanted_offer.lingers = false;
        }
        drop(self);
        handle.wait_until_unlisted(|token| Command::Withdraw { token, publication }).await
    }

    /// Returns the id of the publication. Streams to it carry this id.
    pub fn id(&self) -> PublicationId {
        self.id
    }

    /// Returns whether a leader has the publication, or why not. If none has stored it by the handle's deadline, the reason is
    /// [`NoPath`](Failure::NoPath). After the publication's last day, it is [`Invalid`](Failure::Invalid).
    pub fn state(&self) -> OfferState {
        let mut offers = self.handle.shared.offers.lock();
        let Some(wanted_offer) = offers.find(self.id) else { return OfferState::Failed(Failure::Closed) };
        match wanted_offer.find_state(self.handle.read_network_time()) {
            OfferState::Announcing if wanted_offer.is_late(self.handle.clock().now(), self.handle.deadline) => {
                OfferState::Failed(Failure::NoPath)
            }
            state => state,
        }
    }

    /// Waits until a leader has the publication. After a failure, the node still goes on trying.
    ///
    /// A subgroup is too small for a moment while it forms, or when a leader becomes a guest in another one. So this counts as a failure
    /// only after `patience`.
    ///
    /// # Errors
    ///
    /// All failures of [`Handle::ready`]. [`Invalid`](Failure::Invalid) if the payload is longer than 8 KiB.
    #[doc(alias("indexed"))]
    pub async fn wait_until_held(&self, patience: Duration) -> Result<(), Failure> {
        let began = self.handle.clock().now();
        let held = poll_fn(|cx| {
            let mut offers = self.handle.shared.offers.lock();
            let Some(wanted_offer) = offers.find(self.id) else { return Poll::Ready(Err(Failure::Closed)) };
            match wanted_offer.find_state(self.handle.read_network_time()) {
                OfferState::Held => return Poll::Ready(Ok(())),
                OfferState::Failed(Failure::TooWeak { .. }) if self.handle.clock().elapsed(began) < patience => {}
                OfferState::Failed(failure) => return Poll::Ready(Err(failure)),
                OfferState::Announcing => {}
            }
            wanted_offer.register(cx.waker());
            Poll::Pending
        });
        self.handle.wait_until_deadline(held).await
    }
}

impl fmt::Debug for Offer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Offer").finish_non_exhaustive()
    }
}

impl Drop for Offer {
    fn drop(&mut self) {
        self.handle.shared.offers.lock().remove(self.id);
        self.handle.shared.waker.wake();
    }
}
