//! Knows what the proxy admits, and tells the user what it refuses.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use super::{password::Password, refusal::Refusal, upstream::Upstream};
use crate::frontend::output::Output;

pub(super) struct Gate {
    pub(super) password: Option<Password>,
    pub(super) services: Vec<Upstream>,
    /// The refusals that it prints no more.
    pub(super) reported: Mutex<BTreeSet<Refusal>>,
    pub(super) out: Output,
}

impl Gate {
    pub(super) fn find_service(&self, host: &str) -> Result<&Upstream, Refusal> {
        self.services.iter().find(|service| service.host.eq_ignore_ascii_case(host)).ok_or(Refusal::UnknownHost)
    }

    /// Prints each kind once, so that nobody can flood the terminal.
    pub(super) fn report(&self, refusal: Refusal) {
        if self.reported.lock().insert(refusal) {
            self.out.say(format_args!("warning: refused a request, because {refusal}"));
        }
    }
}
