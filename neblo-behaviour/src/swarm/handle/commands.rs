//! Carries commands from a [`Handle`] to its behaviour, and answers back.

use std::pin::pin;
use std::sync::Arc;

use futures::SinkExt;
use futures::channel::{mpsc, oneshot};
use libp2p_identity::PeerId;
use neblo_protocol::interface::{Answer, Command, Failure, Limit, Token};
use tokio::sync::watch;

use super::{Facts, Handle};
use crate::swarm::callbacks::{LeftoverChecks, RangeTask, Reader, Slot};
use crate::swarm::clock::Clock;
use crate::swarm::event::LookupEvent;
use crate::swarm::queue::Turn;
use crate::swarm::shared::{Permit, Shared};
use crate::swarm::stream::ConnectCall;

/// Commands that wait for the behaviour. When the queue is full, callers wait, and calls that never wait fail.
pub(crate) const MAX_COMMANDS: usize = 256;

/// A request from a handle to the behaviour.
pub(crate) enum Request {
    /// Run a command and answer it.
    Run { token: Token, command: Command<PeerId>, pending: Pending },
    /// Run a command that has no answer.
    Notify(Command<PeerId>),
    /// Set a handler or a receiver.
    Register { slot: Slot, reader: Reader, reply: oneshot::Sender<Result<(), Failure>> },
    /// Remove all handlers of a port.
    Clear(u16),
    /// Add an async range handler.
    AddRangeTask { task: RangeTask, reply: oneshot::Sender<Result<(), Failure>> },
    /// Ask the async range handlers whether they have data left.
    CheckLeftovers(oneshot::Sender<Result<LeftoverChecks, Failure>>),
    /// Subscribe to the node's facts, as they are after all earlier requests.
    Watch(oneshot::Sender<Result<watch::Receiver<Facts>, Failure>>),
    /// A request from a call that never waits.
    Permitted(Box<Request>, Permit),
}

/// Where the answer to a command goes.
pub(crate) enum Pending {
    Once(oneshot::Sender<Result<Answer, Failure>>),
    /// A request keeps its turn until the node has the response, whenever the program reads that.
    Response {
        reply: oneshot::Sender<Result<Answer, Failure>>,
        _turn: Turn,
    },
    Lookup(mpsc::Sender<LookupEvent>),
    Connect(ConnectCall),
    /// The event loop has asked to join, and gets an event.
    Subscription,
}

/// Cancels a command when dropped, unless its answer has arrived.
#[derive(Debug)]
pub(super) struct CancelGuard {
    pub(super) token: Token,
    shared: Arc<Shared>,
    armed: bool,
}

impl CancelGuard {
    pub(super) fn clock(&self) -> &Clock {
        &self.shared.clock
    }

    pub(super) fn disarm(&mut self) {
        self.armed = false;
    }
}

impl Drop for CancelGuard {
    fn drop(&mut self) {
        if self.armed {
            let token = self.token;
            self.shared.note(|notes| notes.cancelled.push(token));
        }
    }
}

impl Handle {
    /// Creates the number of a command, with a guard that cancels it.
    pub(super) fn create_guard(&self) -> CancelGuard {
        CancelGuard { token: self.shared.next_number(), shared: self.shared.clone(), armed: true }
    }

    /// Sends a request to the behaviour. Waits while the queue is full.
    pub(super) async fn submit(&self, request: Request) -> Result<(), Failure> {
        match self.clock().timeout(self.polled_within, self.commands.clone().send(request)).await {
            Ok(sent) => sent.map_err(|_| Failure::Closed),
            Err(_) => Err(Failure::NotPolled),
        }
    }

    /// Sends a request to the behaviour, or fails if too many wait.
    pub(in crate::swarm) fn try_submit(&self, request: Request) -> Result<(), Failure> {
        let permit = self
            .shared
            .permit(MAX_COMMANDS)
            .ok_or(Limit::Waiting { what: "calls that never block", max: MAX_COMMANDS })?;
        // A cloned sender has a slot of its own, so this fails only if the queue is closed.
        self.commands.clone().try_send(Request::Permitted(Box::new(request), permit)).map_err(|_| Failure::Closed)
    }

    /// Waits for an answer that a polled swarm gives at once.
    pub(super) async fn wait_briefly<T>(&self, answer: oneshot::Receiver<Result<T, Failure>>) -> Result<T, Failure> {
        match self.clock().timeout(self.polled_within, answer).await {
            Ok(answer) => answer.unwrap_or(Err(Failure::Closed)),
            Err(_) => Err(Failure::NotPolled),
        }
    }

    /// Runs a command that a polled swarm answers at once.
    pub(super) async fn run_briefly(&self, command: impl FnOnce(Token) -> Command<PeerId>) -> Result<Answer, Failure> {
        self.clock().timeout(self.polled_within, self.run(command)).await.unwrap_or(Err(Failure::NotPolled))
    }

    /// Runs a command that may take long. Fails if nobody polls the swarm.
    pub(super) async fn run_long(&self, command: impl FnOnce(Token) -> Command<PeerId>) -> Result<Answer, Failure> {
        let mut running = pin!(self.run(command));
        if let Ok(answer) = self.clock().timeout(self.polled_within, &mut running).await {
            return answer;
        }
        // A polled swarm returns its status at once.
        self.status().await?;
        running.await
    }

    /// Runs a command and waits for its answer.
    pub(super) async fn run(&self, command: impl FnOnce(Token) -> Command<PeerId>) -> Result<Answer, Failure> {
        let mut guard = self.create_guard();
        let (reply, answer) = oneshot::channel();
        let (token, command) = (guard.token, command(guard.token));
        self.submit(Request::Run { token, command, pending: Pending::Once(reply) }).await?;
        let answer = answer.await;
        guard.disarm();
        answer.unwrap_or(Err(Failure::Closed))
    }
}
