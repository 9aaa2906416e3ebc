//! One program, and its permissions.

use std::sync::Arc;

use neblo_behaviour::internal::{HandleExt, Watcher};
use neblo_behaviour::{Failure, Handle};
use neblo_protocol::interface::Consent;

use super::{
    quota::{Quota, Quotas},
    registry::Registry,
};
use crate::{
    formats::codes::service::ServiceAddress,
    model::{Framework, Grant},
    problem::{ProgramProblem, Reason},
    streams::tunnel::Rates,
};

/// All that programs get of the node. It has no access to files or codes.
#[derive(Clone, Debug)]
pub(super) struct Environment {
    pub(super) handle: Handle,
    pub(super) watcher: Watcher,
    pub(super) network: String,
    pub(super) rates: Rates,
    pub(super) quotas: Quotas,
    /// Changes whenever a listener has released its name.
    pub(super) freed_names: tokio::sync::watch::Sender<()>,
}

impl Environment {
    /// Parses a link or address, and checks that a link belongs to this network.
    pub(super) fn parse_service(&self, text: &str) -> Result<ServiceAddress, ProgramProblem> {
        let service = text.parse::<ServiceAddress>().map_err(|problem| ProgramProblem::invalid(problem.message))?;
        match &service.network {
            Some(other) if *other != self.network => Err(ProgramProblem::invalid(format!(
                "the link belongs to network {other:?}, this node is in {:?}",
                self.network
            ))),
            _ => Ok(service),
        }
    }
}

/// A program with its connections and listeners.
pub(crate) struct Program {
    /// The hash of its token, or of the id that it has chosen.
    pub(super) id: [u8; 32],
    /// `None` allows everything.
    pub(super) grant: Option<Grant>,
    pub(super) environment: Environment,
    pub(super) quota: Quota,
    pub(super) registry: Registry,
}

impl Program {
    pub(super) fn new(id: [u8; 32], grant: Option<Grant>, environment: Environment) -> Arc<Self> {
        Arc::new_cyclic(|program| Self {
            id,
            grant,
            quota: environment.quotas.open(id, program.clone() as _),
            environment,
            registry: Registry::default(),
        })
    }

    pub(crate) fn describe_framework(&self) -> Framework {
        Framework { network: self.environment.network.clone() }
    }

    /// Returns the other user of this computer who may use its token.
    pub(crate) fn find_guest(&self) -> Option<u32> {
        self.grant.as_ref()?.user
    }

    /// Fails unless the program may do something. `action` completes "the token does not let this program".
    pub(super) fn check_grant(&self, action: &str, allows: impl FnOnce(&Grant) -> bool) -> Result<(), ProgramProblem> {
        match self.grant.as_ref().is_none_or(allows) {
            true => Ok(()),
            false => Err(ProgramProblem::forbidden(format!("the token does not let this program {action}"))),
        }
    }

    pub(super) fn choose_handle(&self, allow_weak: bool) -> Result<Handle, ProgramProblem> {
        self.check_grant("agree to weak anonymity", |_| !allow_weak)?;
        let Environment { handle, watcher, .. } = &self.environment;
        if !allow_weak {
            return Ok(handle.clone());
        }
        Ok(handle.clone().with_consent(Arc::new(Consent::name(&watcher.company()))))
    }
}

impl From<Failure> for ProgramProblem {
    fn from(failure: Failure) -> Self {
        let reason = match failure {
            Failure::Closed | Failure::Left => return Self::new(Reason::NotRunning, failure),
            Failure::Invalid(_) | Failure::NoCircle | Failure::NoCatalogue => Reason::Invalid,
            Failure::NotFound | Failure::Gone | Failure::UnknownPost => Reason::NotFound,
            Failure::TooWeak { .. } | Failure::TooFew { .. } | Failure::LeadsAlone => Reason::TooFewPeople,
            Failure::LimitReached(_) => Reason::Limit,
            _ => Reason::Network,
        };
        let refusal = Self { is_retryable: failure.is_retryable(), ..Self::new(reason, &failure) };
        match failure.retry_after() {
            Some(wait) => refusal.retry_after(wait),
            None => refusal,
        }
    }
}
