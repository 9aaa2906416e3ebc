//! Lets other programs of this computer use the framework through this node (design D43).
//!
//! | the node | in |
//! |---|---|
//! | dials, listens and accepts for a program | `connections`, `registry` |
//! | copies a stream to and from its socket | `forward`, `frames` |
//! | reads and posts for it | `topics` |
//! | tells it its state, and finds listeners | `watches` |
//! | knows what it may do, and how much | `program`, `tokens`, `quota` |

mod connections;
mod forward;
mod frames;
mod program;
mod quota;
mod registry;
#[cfg(test)]
mod tests;
mod tokens;
mod topics;
mod watches;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

pub(crate) use self::{forward::ForwardedStream, program::Program, quota::EventStream, tokens::Tokens};
use self::{program::Environment, quota::Quotas};
use super::context::Context;
use crate::{problem::NodeProblem, streams::tunnel::Rates};

/// The programs of one node. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Programs {
    pub(crate) tokens: Arc<Tokens>,
    environment: Environment,
    /// Those that use the node's socket, by the hash of the id that each has chosen.
    trusted: Arc<Mutex<BTreeMap<[u8; 32], Weak<Program>>>>,
}

impl Programs {
    pub(super) async fn open(node: &Context, rates: Rates) -> Result<Self, NodeProblem> {
        let environment = Environment {
            handle: node.handle().clone(),
            watcher: node.watcher.clone(),
            network: node.config().network.clone(),
            rates,
            freed_names: tokio::sync::watch::Sender::default(),
            quotas: Quotas::new(node.net.host().memory_budget().clone(), node.stopping.clone()),
        };
        let tokens = Arc::new(Tokens::load(node.store().clone(), environment.clone()).await?);
        Ok(Self { tokens, environment, trusted: Arc::default() })
    }

    /// Returns a program that may do everything, because it can open the node's socket. It lasts while it has a call.
    pub(crate) fn find_trusted(&self, id: &[u8]) -> Arc<Program> {
        let id = blake3::hash(id).into();
        let mut trusted = self.trusted.lock();
        trusted.get(&id).and_then(Weak::upgrade).unwrap_or_else(|| {
            let program = Program::new(id, None, self.environment.clone());
            trusted.retain(|_, program| program.strong_count() > 0);
            trusted.insert(id, Arc::downgrade(&program));
            program
        })
    }
}
