//! Calls the service of an exit in a flight, and runs such a service. [`gossip`](crate::gossip) builds on both.

use futures::channel::mpsc;
use libp2p_identity::PeerId;
use neblo_protocol::context::Contact;
use neblo_protocol::interface::{Answer, Command, ExitCall, Failure, ShelfRow};

use super::{Handle, Request};

/// Calls that wait for the service. Further ones get no answer.
const MAX_WAITING_CALLS: usize = 64;

/// What the node tells its service.
#[derive(Debug)]
pub(crate) enum ExitEvent {
    /// Callers reach it here.
    Contact(Contact<PeerId>),
    /// [`Handle::answer_exit_call`] takes the answer.
    Called { flight: u64, payload: Vec<u8> },
}

impl Handle {
    /// Starts this node's service, which takes the calls that are sealed to the key of `secret`. A node has one at most.
    pub(crate) fn start_exit_service(&self, secret: [u8; 32]) -> Result<mpsc::Receiver<ExitEvent>, Failure> {
        let mut service = self.shared.exit_service.lock();
        if service.as_ref().is_some_and(|events| !events.is_closed()) {
            return Err(Failure::Invalid("this node has anonymous gossip already: one behaviour serves all topics"));
        }
        self.try_submit(Request::Notify(Command::SetExitService { secret: Some(secret) }))?;
        let (sender, events) = mpsc::channel(MAX_WAITING_CALLS);
        *service = Some(sender);
        Ok(events)
    }

    pub(crate) fn stop_exit_service(&self) {
        let _has_stopped = self.try_submit(Request::Notify(Command::SetExitService { secret: None }));
    }

    /// Answers a call. If the node is overloaded, the caller tries another exit.
    pub(crate) fn answer_exit_call(&self, flight: u64, payload: Vec<u8>) {
        let _is_refused = self.try_submit(Request::Notify(Command::AnswerExitCall { flight, payload }));
    }

    /// Makes one attempt to call the service of an exit.
    pub(crate) async fn call_exit(&self, call: ExitCall<PeerId>) -> Result<Vec<u8>, Failure> {
        let wait = call.wait;
        match self.clock().timeout(wait, self.run(|token| Command::CallExit { token, call: Box::new(call) })).await {
            Ok(Ok(Answer::Response(payload))) => Ok(payload),
            Ok(Ok(_)) => Err(Failure::Closed),
            Ok(Err(failure)) => Err(failure),
            Err(_) => Err(Failure::TimedOut),
        }
    }

    /// Lists the rows of the catalogue whose payload begins with `prefix`. No other member notices that.
    pub(crate) async fn list_rows(&self, prefix: &[u8]) -> Result<Vec<ShelfRow>, Failure> {
        if !self.shared.has_catalogue {
            return Err(Failure::NoCatalogue);
        }
        self.wait_for_first_load().await?;
        let catalogue = self.shared.catalogue.lock();
        Ok(catalogue.rows.values().filter(|row| row.payload.starts_with(prefix)).cloned().collect())
    }
}
