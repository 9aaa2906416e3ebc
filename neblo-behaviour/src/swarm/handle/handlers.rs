//! Sets the handlers of ports and ranges (NEBLO paper §4.2, §4.3; design D8).

use std::error::Error;

use futures::FutureExt;
use futures::channel::oneshot;
use neblo_protocol::interface::{Failure, HandlerKind};
use neblo_protocol::node::check_port;

use super::{Handle, Request};
use crate::swarm::callbacks::{
    ClosureAdapter, Forwarder, Job, MessageReceiver, MigrationHandler, RangeChange, RangeRunner, Reader,
    RegenerationHandler, RequestReceiver, Slot, TaskKind,
};

/// # Handlers
///
/// **All members must run your program,** because any of them may own an address. In a circle that also has `neblo` programs, use
/// [connections](crate::net).
///
/// Handlers are closures, or types with the traits named here. They run on threads, so they need no async runtime and may block:
///
/// ```no_run
/// # async fn example(neblo: neblo_behaviour::Handle) -> Result<(), neblo_behaviour::Failure> {
/// use neblo_behaviour::{Ask, Handle, Passage, Responder, Transit};
///
/// // The owner of an address answers.
/// neblo.set_request_receiver(2000, |_: &Handle, ask: Ask, responder: Responder| {
///     responder.respond(Some(ask.payload))
/// }).await?;
/// // Nodes on the way drop empty requests.
/// neblo.set_request_forwarder(2000, |_: &Handle, transit: Transit| match transit.payload.is_empty() {
///     true => Passage::Suppress,
///     false => Passage::Forward(transit.payload),
/// }).await?;
/// # Ok(())
/// # }
/// ```
///
/// - **Ports:** each port from 1,024 on has five handlers: two receivers and three forwarders. You can set each one alone. A second
///   one of a kind is refused, until you [clear the port](Self::clear_handlers).
/// - **Threads:** a port's handlers share one thread and run one after another. At most 256 ports have a thread.
/// - **Queues:** 64 messages, 64 requests and 64 items to forward wait for them. When a queue is full, messages are dropped, and the rest
///   fails as [`Overloaded`](Failure::Overloaded).
/// - **Panics:** a handler that panics stays in use. Its message is lost, its request is refused, and traffic in transit passes unchanged.
/// - **Sending:** a handler gets a [`Handle`]. It can wait for that one's calls with `futures::executor::block_on`.
///
/// [`answer`](Self::answer) takes an async handler, which needs no thread.
impl Handle {
    /// Sets the handler for messages that arrive at a port (`set_receiver_handler_UD` in the paper).
    ///
    /// # Errors
    ///
    /// - [`Invalid`](Failure::Invalid): the port is below 1,024, or has such a handler already.
    /// - [`LimitReached`](Failure::LimitReached): there is no thread left.
    pub async fn set_message_receiver(&self, port: u16, mut receiver: impl MessageReceiver) -> Result<(), Failure> {
        self.set_closure(Slot { port, kind: HandlerKind::MessageReceiver }, move |handle, job| {
            if let Job::Message(delivery) = job {
                receiver.receive(handle, delivery);
            }
        })
        .await
    }

    /// Sets the handler for requests that arrive at a port (`set_receiver_handler_REQ` in the paper). It may answer at once or later.
    ///
    /// # Errors
    ///
    /// The same as for [`set_message_receiver`](Self::set_message_receiver).
    pub async fn set_request_receiver(&self, port: u16, mut receiver: impl RequestReceiver) -> Result<(), Failure> {
        self.set_closure(Slot { port, kind: HandlerKind::RequestReceiver }, move |handle, job| {
            if let Job::Request(ask, responder) = job {
                receiver.receive(handle, ask, responder);
            }
        })
        .await
    }

    /// Sets the handler for messages that this node forwards (`set_forwarder_handler_UD` in the paper). It must decide within 10 s.
    ///
    /// It does not see messages that this node sends or receives.
    ///
    /// # Errors
    ///
    /// The same as for [`set_message_receiver`](Self::set_message_receiver).
    pub async fn set_message_forwarder(&self, port: u16, forwarder: impl Forwarder) -> Result<(), Failure> {
        self.set_forwarder(port, HandlerKind::MessageForwarder, forwarder).await
    }

    /// Sets the handler for requests that this node forwards (`set_forwarder_handler_REQ` in the paper). It may also answer them.
    ///
    /// If it has not decided when an eighth of the request's time is left, the request fails as [`Overloaded`](Failure::Overloaded).
    ///
    /// # Errors
    ///
    /// The same as for [`set_message_receiver`](Self::set_message_receiver).
    pub async fn set_request_forwarder(&self, port: u16, forwarder: impl Forwarder) -> Result<(), Failure> {
        self.set_forwarder(port, HandlerKind::RequestForwarder, forwarder).await
    }

    /// Sets the handler for responses that this node forwards (`set_forwarder_handler_RES` in the paper). It has as much time as for a
    /// request.
    ///
    /// # Errors
    ///
    /// The same as for [`set_message_receiver`](Self::set_message_receiver).
    pub async fn set_response_forwarder(&self, port: u16, forwarder: impl Forwarder) -> Result<(), Failure> {
        self.set_forwarder(port, HandlerKind::ResponseForwarder, forwarder).await
    }

    async fn set_forwarder(&self, port: u16, kind: HandlerKind, mut forwarder: impl Forwarder) -> Result<(), Failure> {
        self.set_closure(Slot { port, kind }, move |handle, job| {
            if let Job::Transit(mut pending) = job {
                let passage = forwarder.forward(handle, pending.transit.clone());
                pending.answer(Ok(passage));
            }
        })
        .await
    }

    async fn set_closure(&self, slot: Slot, closure: impl FnMut(&Handle, Job) + Send + 'static) -> Result<(), Failure> {
        self.register(slot, Reader::Closure(Box::new(closure))).await
    }

    pub(super) async fn register(&self, slot: Slot, reader: Reader) -> Result<(), Failure> {
        check_port(slot.port)?;
        let (reply, answer) = oneshot::channel();
        self.submit(Request::Register { slot, reader, reply }).await?;
        self.wait_briefly(answer).await
    }

    /// Removes all handlers and receivers of a port. Waiting messages are dropped, waiting requests are refused, and traffic in transit
    /// passes unchanged.
    ///
    /// # Errors
    ///
    /// Only [`Closed`](Failure::Closed) and [`NotPolled`](Failure::NotPolled).
    pub async fn clear_handlers(&self, port: u16) -> Result<(), Failure> {
        self.submit(Request::Clear(port)).await
    }

    /// Adds an async handler for migration and regeneration, which can fail. The returned future runs it. Spawn it, and keep it until the
    /// node has left. A node may have several such handlers, and each gets all calls.
    ///
    /// - **[`Migration`](RangeChange::Migration)** comes for each copy, one after another: after joining, after each change of the
    ///   node's range, and when it leaves. So it also moves the data of an earlier run.
    /// - **After an error or a panic,** the call is repeated with growing pauses. A migration is repeated until it succeeds, and a
    ///   regeneration five times. The new owner waits for five attempts, as long as data flows: in each minute, this node must send a message
    ///   or get an answer.
    /// - **[`leave`](Self::leave)** ends with one more migration. If that finds data, it cannot send it, and `leave` fails. The
    ///   failure's `source` is the handler's error.
    ///
    /// Send through a handle [`without_anonymity`](Self::without_anonymity), because a node that leaves has no anonymous paths.
    ///
    /// The range may return to this node at any time, and the handler's own request then arrives here. So take a value out before you
    /// send it, and put it back if that fails. [Data at addresses](crate#data-at-addresses) has an example.
    ///
    /// # Errors
    ///
    /// [`LimitReached`](Failure::LimitReached) if the node has 256 such handlers.
    pub async fn handle_ranges<F, E>(&self, handler: F) -> Result<impl Future<Output = ()> + use<F, E>, Failure>
    where
        F: AsyncFn(RangeChange) -> Result<(), E>,
        E: Into<Box<dyn Error + Send + Sync>>,
    {
        Ok(self.add_range_task(TaskKind::Async).await?.run(handler))
    }

    async fn add_range_task(&self, kind: TaskKind) -> Result<RangeRunner, Failure> {
        let (runner, task) = RangeRunner::new(self.shared.clone(), kind);
        let (reply, answer) = oneshot::channel();
        self.submit(Request::AddRangeTask { task, reply }).await?;
        self.wait_briefly(answer).await?;
        Ok(runner)
    }

    /// Sets the handler that sends data to its new owners (`set_migrat_handler` in the paper). It replaces an earlier one.
    ///
    /// It gets the migrations of [`handle_ranges`](Self::handle_ranges) on a thread, so it may block. Each names all addresses that this
    /// node does not own. Its handle is one [`without_anonymity`](Self::without_anonymity).
    ///
    /// The migration is complete when the handler returns, and has seen an answer to each of its requests. Otherwise, or after a panic, it
    /// is called again, and [`leave`](Self::leave) fails unless that helps. It is not called once the node has left.
    ///
    /// # Errors
    ///
    /// [`LimitReached`](Failure::LimitReached) if there is no thread for it.
    pub async fn set_migration_handler(&self, mut handler: impl MigrationHandler) -> Result<(), Failure> {
        self.set_range_closure(TaskKind::MigrationClosure, move |handle, change| {
            if let RangeChange::Migration(migration) = change {
                handler.migrate(handle, migration);
            }
        })
        .await
    }

    /// Sets the handler for ranges whose owner died (`set_regen_handler` in the paper). It runs on the new owner and on all secondary
    /// owners, who send it their copies of the data. Thread and handle are as for a [migration](Self::set_migration_handler).
    ///
    /// # Errors
    ///
    /// The same as for [`set_migration_handler`](Self::set_migration_handler).
    pub async fn set_regeneration_handler(&self, mut handler: impl RegenerationHandler) -> Result<(), Failure> {
        self.set_range_closure(TaskKind::RegenerationClosure, move |handle, change| {
            if let RangeChange::Regeneration(regeneration) = change {
                handler.regenerate(handle, regeneration);
            }
        })
        .await
    }

    async fn set_range_closure(
        &self,
        kind: TaskKind,
        closure: impl FnMut(&Handle, RangeChange) + Send + 'static,
    ) -> Result<(), Failure> {
        let adapter = ClosureAdapter::start(self.clone().without_anonymity(), kind, closure)?;
        let runner = self.add_range_task(kind).await?;
        self.shared.spawn(runner.run(move |change| adapter.clone().call(change).boxed()).boxed());
        Ok(())
    }
}
