//! An application's handlers: closures, or types that implement these traits (NEBLO paper §4.2, §4.3).

use neblo_protocol::interface::{Migration, Passage, Regeneration};

use super::jobs::{Ask, Delivery, Responder, Transit};
use crate::swarm::handle::Handle;

/// Receives messages (UD) that arrive at a port: `FnMut(&Handle, Delivery)`.
pub trait MessageReceiver: Send + 'static {
    /// Handles a message.
    fn receive(&mut self, handle: &Handle, delivery: Delivery);
}

impl<F: FnMut(&Handle, Delivery) + Send + 'static> MessageReceiver for F {
    fn receive(&mut self, handle: &Handle, delivery: Delivery) {
        self(handle, delivery);
    }
}

/// Receives requests (REQ) that arrive at a port: `FnMut(&Handle, Ask, Responder)`.
pub trait RequestReceiver: Send + 'static {
    /// Handles a request. Answer it with `responder`, now or later. Dropping `responder` refuses the request.
    fn receive(&mut self, handle: &Handle, ask: Ask, responder: Responder);
}

impl<F: FnMut(&Handle, Ask, Responder) + Send + 'static> RequestReceiver for F {
    fn receive(&mut self, handle: &Handle, ask: Ask, responder: Responder) {
        self(handle, ask, responder);
    }
}

/// Inspects what this node forwards for a port, and may change, drop or answer it: `FnMut(&Handle, Transit) -> Passage`.
pub trait Forwarder: Send + 'static {
    /// Decides what becomes of `transit`.
    fn forward(&mut self, handle: &Handle, transit: Transit) -> Passage;
}

impl<F: FnMut(&Handle, Transit) -> Passage + Send + 'static> Forwarder for F {
    fn forward(&mut self, handle: &Handle, transit: Transit) -> Passage {
        self(handle, transit)
    }
}

/// Sends data to the new owner of a range: `FnMut(&Handle, Migration)`.
pub trait MigrationHandler: Send + 'static {
    /// Sends the data stored for the range into it. The range already belongs to the new owner. Returning completes the migration.
    fn migrate(&mut self, handle: &Handle, migration: Migration);
}

impl<F: FnMut(&Handle, Migration) + Send + 'static> MigrationHandler for F {
    fn migrate(&mut self, handle: &Handle, migration: Migration) {
        self(handle, migration);
    }
}

/// Restores data after the owner of a range died: `FnMut(&Handle, Regeneration)`.
pub trait RegenerationHandler: Send + 'static {
    /// Sends the data stored for the range into it, so that its new owner stores it again. Returning completes the work.
    fn regenerate(&mut self, handle: &Handle, regeneration: Regeneration);
}

impl<F: FnMut(&Handle, Regeneration) + Send + 'static> RegenerationHandler for F {
    fn regenerate(&mut self, handle: &Handle, regeneration: Regeneration) {
        self(handle, regeneration);
    }
}
