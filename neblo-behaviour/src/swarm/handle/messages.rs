//! Sends messages and requests to overlay addresses.

use std::time::Duration;

use futures::channel::oneshot;
use libp2p_identity::PeerId;
use neblo_protocol::address::OverlayAddr;
use neblo_protocol::interface::{Command, Failure, HandlerKind, Recipients, Token};

use super::{Handle, Pending, Request, Requests, ResponseHandle};
use crate::swarm::callbacks::{JobQueue, Reader, Slot};
use crate::swarm::queue::Turn;

/// # Messages to overlay addresses
///
/// **All members must run your program,** because any of them may own an address. In a circle that also has `neblo` programs, use
/// [connections](crate::net).
///
/// Messages and requests hide their sender as [questions](Self::ask) do, and wait for four people.
///
/// A message goes to the nodes that own an address. Nobody answers it. A request brings a response back:
///
/// ```no_run
/// # async fn example(neblo: neblo_behaviour::Handle) -> Result<(), neblo_behaviour::Failure> {
/// use std::time::Duration;
///
/// use neblo_behaviour::OverlayAddr;
///
/// tokio::spawn(neblo.answer(2000, async |request| Some(request)).await?); // an echo, on all nodes
///
/// let to = OverlayAddr::from("ann");
/// let response = neblo.request(1, 2000, to, b"hello".to_vec(), Duration::from_secs(5)).await?;
/// assert_eq!(response.wait().await?, b"hello");
/// # Ok(())
/// # }
/// ```
///
/// The first argument says who gets the message. `3` sends copies to the owner of the address and to two secondary owners, and
/// [`Recipients::Only`] selects a single owner. The second argument is a port. Ports from 1,024 on separate applications.
impl Handle {
    /// Sends a message to the owners of an address (`UD_send` in the paper). Returns once all copies have left this node.
    ///
    /// The message may still get lost, or overtake an earlier one. Use [`request`](Self::request) if you need to know.
    ///
    /// # Errors
    ///
    /// - [`NoRoute`](Failure::NoRoute): this node has not joined a network, or has lost its neighbours.
    /// - [`Invalid`](Failure::Invalid): the message is longer than 64 KiB, or there are no such owners.
    /// - [`TooWeak`](Failure::TooWeak), [`OutdatedPeers`](Failure::OutdatedPeers): the same as for [`ask`](Self::ask).
    pub async fn send(
        &self,
        recipients: impl Into<Recipients>,
        port: u16,
        to: OverlayAddr,
        payload: Vec<u8>,
    ) -> Result<(), Failure> {
        let recipients = recipients.into();
        let _turn = self.wait_for_turn(recipients).await?;
        self.run_long(|token| self.create_message(token, recipients, port, to, payload)).await.map(drop)
    }

    /// Sends a request to the owners of an address (`REQ_send` in the paper). Returns a [`ResponseHandle`] for the first good response.
    ///
    /// # Errors
    ///
    /// Only [`Closed`](Failure::Closed), [`NotPolled`](Failure::NotPolled), and [`LimitReached`](Failure::LimitReached) if it gets no
    /// [turn](crate::Limit). The response handle reports all other failures.
    pub async fn request(
        &self,
        recipients: impl Into<Recipients>,
        port: u16,
        to: OverlayAddr,
        payload: Vec<u8>,
        timeout: Duration,
    ) -> Result<ResponseHandle, Failure> {
        let recipients = recipients.into();
        let turn = self.wait_for_turn(recipients).await?;
        let (request, response) = self.create_request(recipients, port, to, payload, timeout, turn);
        self.submit(request).await?;
        Ok(response)
    }

    async fn wait_for_turn(&self, recipients: Recipients) -> Result<Turn, Failure> {
        // The node refuses wrong recipients.
        let copies = recipients.copies().map_or(1, |copies| copies.len() as u32);
        self.shared.queues.requests.start_in_turn(&[], copies, self.deadline).await
    }

    fn create_message(
        &self,
        token: Token,
        recipients: Recipients,
        port: u16,
        to: OverlayAddr,
        payload: Vec<u8>,
    ) -> Command<PeerId> {
        if self.is_open {
            return Command::Send { token, recipients, port, to, payload };
        }
        Command::SendHidden {
            token,
            recipients,
            port,
            to,
            payload,
            timeout: self.deadline,
            allow_weak: self.allows_weak(),
        }
    }

    fn create_request(
        &self,
        recipients: Recipients,
        port: u16,
        to: OverlayAddr,
        payload: Vec<u8>,
        timeout: Duration,
        turn: Turn,
    ) -> (Request, ResponseHandle) {
        let guard = self.create_guard();
        let token = guard.token;
        let (reply, answer) = oneshot::channel();
        let command = if self.is_open {
            Command::Request { token, recipients, port, to, payload, timeout }
        } else {
            Command::RequestHidden { token, recipients, port, to, payload, timeout, allow_weak: self.allows_weak() }
        };
        let mut response = ResponseHandle::new(answer, guard, timeout.saturating_add(self.polled_within));
        response.unanswered = self.unanswered.as_ref().map(|all| all.add((recipients, port, to)));
        (Request::Run { token, command, pending: Pending::Response { reply, _turn: turn } }, response)
    }

    /// Returns a stream of the requests that arrive at a port, each with a [`Responder`](crate::Responder).
    ///
    /// Up to 64 requests wait for your program. After that, one of the neighbour with the most waiting requests fails as
    /// [`Overloaded`](Failure::Overloaded).
    ///
    /// # Errors
    ///
    /// [`Invalid`](Failure::Invalid): the port is below 1,024, or has such a receiver already.
    pub(crate) async fn request_receiver(&self, port: u16) -> Result<Requests, Failure> {
        let requests =
            Requests { id: self.shared.next_number(), queue: JobQueue::default(), shared: self.shared.clone() };
        let slot = Slot { port, kind: HandlerKind::RequestReceiver };
        self.register(slot, Reader::Stream(requests.id, requests.queue.clone())).await?;
        Ok(requests)
    }
}
