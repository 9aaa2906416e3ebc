//! Both ends of a tunnel: `neblo expose` and `neblo connect`.
//!
//! | a node | in |
//! |---|---|
//! | exposes local ports, and accepts tunnels to them | `exposures`, `server` |
//! | listens at local ports, and opens tunnels for them | `connect`, `client` |
//! | keeps such a port open without a command | `kept` |

mod client;
mod connect;
mod exposures;
mod kept;
mod server;

use std::sync::Arc;

use self::{client::OpenTunnels, exposures::Exposures, kept::KeptConnections};
use super::context::Context;
use crate::streams::tunnel::Rates;

/// The exposed ports and the tunnels of one node. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Tunnels {
    node: Arc<Context>,
    rates: Rates,
    exposures: Arc<Exposures>,
    open: Arc<OpenTunnels>,
    kept: Arc<KeptConnections>,
}

impl Tunnels {
    pub(super) fn new(node: Arc<Context>, rates: Rates) -> Self {
        Self { node, rates, exposures: Arc::default(), open: Arc::default(), kept: Arc::default() }
    }
}
