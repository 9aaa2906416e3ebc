//! The connections and listeners of one program, by the ids that its calls name.

use std::collections::BTreeMap;
use std::sync::Arc;

use neblo_behaviour::net::{Connection, Listener};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::forward::Uploads;
use crate::problem::{ProgramProblem, Reason};

#[derive(Clone)]
pub(super) enum Entry {
    Connection(Connection, Uploads),
    /// Calls that accept take turns.
    Listener(Arc<tokio::sync::Mutex<BoundListener>>),
}

/// A listener that tells when its name is free again. The notice comes last, because fields are dropped in order.
pub(super) struct BoundListener {
    pub(super) listener: Listener,
    _notice: DropNotice,
}

impl BoundListener {
    pub(super) fn new(listener: Listener, freed_names: watch::Sender<()>) -> Self {
        Self { listener, _notice: DropNotice(freed_names) }
    }
}

struct DropNotice(watch::Sender<()>);

impl Drop for DropNotice {
    fn drop(&mut self) {
        self.0.send_replace(());
    }
}

#[derive(Clone, Default)]
pub(super) struct Registry(Arc<Mutex<BTreeMap<String, (Entry, CancellationToken)>>>);

impl Registry {
    /// The id is random, so that one from before a restart of the node names nothing.
    pub(super) fn add(&self, entry: Entry) -> Registration {
        let id = hex::encode(rand::random::<[u8; 16]>());
        self.0.lock().insert(id.clone(), (entry, CancellationToken::new()));
        Registration { id, registry: self.clone() }
    }

    /// Runs `work` with an entry, for as long as that is registered.
    pub(super) async fn run_with<T, W: Future<Output = Result<T, ProgramProblem>>>(
        &self,
        id: &str,
        work: impl FnOnce(Entry) -> W,
    ) -> Result<T, ProgramProblem> {
        let explain_end = || ProgramProblem::new(Reason::Ended, "the connection or listener has ended");
        let (entry, removed) = self.0.lock().get(id).cloned().ok_or_else(explain_end)?;
        removed.run_until_cancelled(work(entry)).await.ok_or_else(explain_end)?
    }
}

/// Keeps an entry registered until it is dropped.
pub(super) struct Registration {
    pub(super) id: String,
    registry: Registry,
}

impl Drop for Registration {
    fn drop(&mut self) {
        if let Some((_, removed)) = self.registry.0.lock().remove(&self.id) {
            removed.cancel();
        }
    }
}
