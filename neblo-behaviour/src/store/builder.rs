//! Configures and starts a store.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use neblo_protocol::interface::Recipients;

use super::backend::Backend;
use super::budget::RULES;
use super::error::Error;
use super::rule::Rule;
use super::settings::Settings;
use super::{Store, upkeep};
use crate::swarm::Handle;
use crate::swarm::queue::Queue;

const DEFAULT_COPIES: u8 = 3;
const DEFAULT_QUOTA: u64 = 64 << 20;
const DEFAULT_MAX_LIFETIME: Duration = Duration::from_secs(30 * 24 * 3600);

/// Configures and starts a store. [`Store::builder`] returns it.
#[must_use]
pub struct Builder {
    settings: Settings,
    backend: Option<Box<dyn Backend>>,
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder").field("port", &self.settings.port).finish_non_exhaustive()
    }
}

impl Builder {
    pub(super) fn new(port: u16, rule: impl Rule) -> Self {
        let settings = Settings {
            port,
            rule: Arc::new(rule),
            copies: DEFAULT_COPIES,
            quota: DEFAULT_QUOTA,
            max_lifetime: DEFAULT_MAX_LIFETIME,
        };
        Self { settings, backend: None }
    }

    /// Sets the number of copies of each value, from 1 to 8. Each lies on another node. Default: 3.
    pub fn with_copies(mut self, copies: u8) -> Self {
        self.settings.copies = copies;
        self
    }

    /// Sets how many bytes this node holds at most. A value counts with its key, and 128 bytes more. Default: 64 MiB.
    pub fn with_quota(mut self, bytes: u64) -> Self {
        self.settings.quota = bytes;
        self
    }

    /// Sets the longest lifetime of a value. Default: 30 days.
    pub fn with_max_lifetime(mut self, lifetime: Duration) -> Self {
        self.settings.max_lifetime = lifetime;
        self
    }

    /// Sets where this node's values lie. Each store needs a backend of its own, and there is no default.
    pub fn with_backend(mut self, backend: impl Backend) -> Self {
        self.backend = Some(Box::new(backend));
        self
    }

    /// Starts the store on a node. Spawn the returned future, and keep it until the node has left. It ends with the node.
    ///
    /// # Errors
    ///
    /// - [`NoBackend`](Error::NoBackend): the program has not called [`with_backend`](Self::with_backend).
    /// - [`Backend`](Error::Backend): the backend cannot be read.
    /// - [`Network`](Error::Network): the port is below 1,024 or in use, the number of copies is out of bounds, or the node has ended.
    pub async fn start(self, neblo: &Handle) -> Result<(Store, impl Future<Output = ()> + Send + use<>), Error> {
        Recipients::First(self.settings.copies).copies()?;
        let (owners, running) = upkeep::start(neblo, self.settings, self.backend.ok_or(Error::NoBackend)?).await?;
        let queue = Arc::new(Queue::new(RULES, neblo.clock().clone()));
        Ok((Store { owners, queue }, running))
    }
}
