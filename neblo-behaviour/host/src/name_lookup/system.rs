//! Asks the system's resolver, and keeps its last answer for each name.
//!
//! A lookup can take longer than a dial: glibc waits 5 s for each silent name server. So it runs to its end by itself, and the next dial
//! takes its answer.

use std::net::{IpAddr, ToSocketAddrs};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use hashlink::LruCache;
use neblo_behaviour::Clock;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// Time that a dial waits for the first answer. It leaves room for one silent name server, and for the handshake.
const FIRST_ANSWER_TIMEOUT: Duration = Duration::from_secs(7);
/// Time that it waits for a new answer, before it takes the last one.
const NEW_ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Most addresses of one name, for each IP version.
const MAX_ADDRESSES: usize = 4;
/// Most names with a kept answer. The one that was asked for longest ago makes way.
const MAX_NAMES: usize = 64;

/// Lookups that may wait for the system at once. Each blocks a thread, and strangers choose the names. Further ones wait their turn.
static THREADS: Semaphore = Semaphore::const_new(16);
static NAMES: LazyLock<Mutex<LruCache<String, Arc<Name>>>> = LazyLock::new(|| Mutex::new(LruCache::new(MAX_NAMES)));

#[derive(Default)]
struct Name {
    text: String,
    last_answer: Mutex<Vec<IpAddr>>,
    /// Locked while a lookup runs.
    running: Arc<tokio::sync::Mutex<()>>,
}

impl Name {
    fn find_or_add(text: String) -> Arc<Self> {
        let mut names = NAMES.lock();
        if let Some(name) = names.get(&text) {
            return name.clone();
        }
        let name = Arc::new(Self { text: text.clone(), ..Self::default() });
        names.insert(text, name.clone());
        name
    }

    /// Starts `resolve` on a thread, unless a lookup runs already. Returns its answer, or the last one if it is slow or fails.
    async fn look_up(
        self: Arc<Self>,
        clock: &Clock,
        resolve: impl FnOnce(&str) -> Vec<IpAddr> + Send + 'static,
    ) -> Vec<IpAddr> {
        let has_answer = !self.last_answer.lock().is_empty();
        let waiting = async {
            if let Ok(running) = self.running.clone().try_lock_owned() {
                let thread = THREADS.acquire().await;
                let name = self.clone();
                tokio::task::spawn_blocking(move || {
                    let _held = (thread, running);
                    let answer = resolve(&name.text);
                    // The system reports a silent name server like a name that has expired.
                    if !answer.is_empty() {
                        *name.last_answer.lock() = answer;
                    }
                });
            }
            drop(self.running.lock().await);
        };
        let patience = if has_answer { NEW_ANSWER_TIMEOUT } else { FIRST_ANSWER_TIMEOUT };
        if clock.timeout(patience, waiting).await.is_err() {
            tracing::debug!(target: "neblo", name = self.text, has_answer, "the name servers do not answer in time");
        }
        self.last_answer.lock().clone()
    }
}

pub(super) async fn ask_system(clock: &Clock, name: String) -> Vec<IpAddr> {
    // No such name exists (RFC 6761), so no name server needs to hear of it.
    if name.ends_with(".invalid") {
        return Vec::new();
    }
    Name::find_or_add(name).look_up(clock, resolve_with_system).await
}

/// Blocks until the system answers.
fn resolve_with_system(name: &str) -> Vec<IpAddr> {
    let found = (name, 0).to_socket_addrs().unwrap_or_else(|error| {
        tracing::debug!(target: "neblo", name, %error, "cannot look up a name");
        Vec::new().into_iter()
    });
    let (v4, v6): (Vec<_>, Vec<_>) = found.map(|at| at.ip()).partition(IpAddr::is_ipv4);
    [v4, v6].into_iter().flat_map(|hosts| hosts.into_iter().take(MAX_ADDRESSES)).collect()
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn an_answer_that_comes_after_its_dial_serves_the_next_one() {
        let (clock, name) = (Clock::system(), Arc::<Name>::default());
        let host = IpAddr::from([203, 0, 113, 7]);
        let start_slow_lookup = || {
            let (answer, answered) = std::sync::mpsc::channel();
            (answer, name.clone().look_up(&clock, move |_| answered.recv().unwrap_or_default()))
        };
        let (answer, abandoned) = start_slow_lookup();
        assert_eq!(abandoned.now_or_never(), None);
        answer.send(vec![host]).unwrap();
        drop(name.running.lock().await);
        let (answer, next) = start_slow_lookup();
        assert_eq!(next.await, [host]);
        // That lookup fails, and so does the next.
        drop(answer);
        drop(name.running.lock().await);
        assert_eq!(name.clone().look_up(&clock, |_| Vec::new()).await, [host]);
        let moved = IpAddr::from([203, 0, 113, 8]);
        assert_eq!(name.look_up(&clock, move |_| vec![moved]).await, [moved]);
    }
}
