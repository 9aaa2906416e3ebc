//! Asks and answers short questions.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::{FutureExt, StreamExt};
use neblo_protocol::address::OverlayAddr;
use neblo_protocol::backoff::Backoff;
use neblo_protocol::interface::{Failure, Recipients};

use super::{Handle, RETRY_AFTER};
use crate::swarm::callbacks::{Ask, Responder};

/// Time limit for one answer. Then the question is sent again. The limit doubles, so that repeats do not clog a slow line.
const ANSWER_WITHIN: Backoff = Backoff { first: Duration::from_secs(5), longest: Duration::from_secs(20) };
/// Time before the deadline at which the node says why a question has no answer.
const EXPLAIN_BEFORE: Duration = Duration::from_millis(10);
/// Questions that one handler answers at once. Up to 64 more wait.
const MAX_HANDLED: usize = 64;

/// # Questions and answers
///
/// **All members must run your program,** because any of them may own an address. In a circle that also has `neblo` programs, use
/// [connections](crate::net).
///
/// A short question needs no stream:
///
/// ```no_run
/// # async fn example(neblo: neblo_behaviour::Handle) -> Result<(), neblo_behaviour::Failure> {
/// let answering = neblo.answer(2000, async |question| {
///     (question == b"will it rain?").then_some("take an umbrella")
/// }).await?;
/// tokio::spawn(answering); // runs the handler
/// neblo.subscribe(vec![]).await?;
///
/// assert_eq!(neblo.ask("oracle", 2000, "will it rain?").await?, b"take an umbrella");
/// # Ok(())
/// # }
/// ```
///
/// The name `oracle` has an overlay address, and one of the nodes owns that address. Nobody chooses which one. All nodes should therefore
/// answer, and start to do so before they [`subscribe`](Self::subscribe).
///
/// A question crosses two relays, sealed, before it enters the ring. So no single member learns both who asks and what. That needs four
/// people, or [consent](Self::allow_weak_anonymity). [`without_anonymity`](Self::without_anonymity) takes the direct route.
impl Handle {
    /// Answers the questions that other nodes send to `port`. `handler` returns the answer, or `None` to refuse.
    ///
    /// The returned future runs the handler, for up to 64 questions at once. Spawn it. Dropping it ends the answers. A panic in the handler
    /// refuses only its own question.
    ///
    /// # Errors
    ///
    /// [`Invalid`](Failure::Invalid): the port is below 1,024, or a store or another receiver of requests uses it.
    pub async fn answer<F, T>(&self, port: u16, handler: F) -> Result<impl Future<Output = ()> + use<F, T>, Failure>
    where
        F: AsyncFn(Vec<u8>) -> Option<T>,
        T: Into<Vec<u8>>,
    {
        let questions = self.request_receiver(port).await?;
        Ok(async move {
            let handler = &handler;
            let answer = |(ask, responder): (Ask, Responder)| async move {
                let answer = AssertUnwindSafe(async move { handler(ask.payload).await }).catch_unwind().await;
                responder.respond(answer.ok().flatten().map(Into::into));
            };
            questions.for_each_concurrent(MAX_HANDLED, answer).await;
        })
    }

    /// Sends a question to the owner of an overlay address or of a name, and returns the answer.
    ///
    /// When a node on the way dies, or the owner answers "not yet", the question is sent again. The owner may therefore get it twice.
    ///
    /// # Errors
    ///
    /// - [`NotSubscribed`](Failure::NotSubscribed): this node has not joined a network.
    /// - [`TooWeak`](Failure::TooWeak): fewer than four people were online until the deadline.
    /// - [`OutdatedPeers`](Failure::OutdatedPeers): they were four, but some [must upgrade](crate::swarm::Details::outdated_peers).
    /// - [`NoReceiver`](Failure::NoReceiver): the owner does not answer on this port.
    /// - [`Refused`](Failure::Refused): the owner's handler returned `None`.
    /// - [`Invalid`](Failure::Invalid): the port is below 1,024, or the question is longer than 64 KiB.
    /// - The last failure on the way, if no answer came before the deadline.
    pub async fn ask(
        &self,
        to: impl Into<OverlayAddr>,
        port: u16,
        question: impl Into<Vec<u8>>,
    ) -> Result<Vec<u8>, Failure> {
        self.ask_copies(1, to, port, question).await
    }

    /// Asks like [`ask`](Self::ask), but the owners of these copies of the address. It returns the first answer.
    ///
    /// # Errors
    ///
    /// The same as for [`ask`](Self::ask).
    pub async fn ask_copies(
        &self,
        recipients: impl Into<Recipients>,
        to: impl Into<OverlayAddr>,
        port: u16,
        question: impl Into<Vec<u8>>,
    ) -> Result<Vec<u8>, Failure> {
        let (to, question, mut last) = (to.into(), question.into(), None);
        match self
            .clock()
            .timeout(self.deadline, self.keep_asking(recipients.into(), to, port, question, &mut last))
            .await
        {
            Ok(answer) => answer,
            Err(_) => Err(match last {
                Some(failure) => failure,
                None => match self.explain_timeout(true).await {
                    // A question needs only the ring.
                    Failure::NoSubgroups => Failure::TimedOut,
                    missing => missing,
                },
            }),
        }
    }

    async fn keep_asking(
        &self,
        recipients: Recipients,
        to: OverlayAddr,
        port: u16,
        question: Vec<u8>,
        last: &mut Option<Failure>,
    ) -> Result<Vec<u8>, Failure> {
        let mut time_outs = 0;
        loop {
            let within = ANSWER_WITHIN.after(time_outs).min(self.deadline.saturating_sub(EXPLAIN_BEFORE));
            let response = self.request(recipients, port, to, question.clone(), within).await?;
            match response.wait().await {
                Err(Failure::NoRoute) if self.address().await?.is_none() => return Err(Failure::NotSubscribed),
                Err(failure) if failure.is_retryable() => {
                    time_outs += u32::from(failure == Failure::TimedOut);
                    *last = Some(failure);
                }
                answer => return answer,
            }
            self.clock().sleep(RETRY_AFTER).await;
        }
    }
}
