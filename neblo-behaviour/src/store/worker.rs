//! Gives tasks access to the replica, one at a time. A backend that may block gets a thread.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread;

use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::error::Error;
use super::replica::Replica;
use crate::swarm::Clock;

/// Calls that wait for the thread. Further callers wait for a place.
const MAX_QUEUED: usize = 32;

type Job = Box<dyn FnOnce(&mut Replica) + Send>;

pub(super) enum Worker {
    Inline(Box<Mutex<Replica>>),
    /// The thread ends when this is dropped.
    Thread(mpsc::Sender<Job>, Clock),
}

impl Worker {
    pub(super) fn start(mut replica: Replica, clock: &Clock) -> Result<Self, Error> {
        if !replica.is_blocking() {
            return Ok(Self::Inline(Box::new(Mutex::new(replica))));
        }
        let (jobs, mut queue) = mpsc::channel::<Job>(MAX_QUEUED);
        let work = move || {
            while let Some(job) = queue.blocking_recv() {
                job(&mut replica);
            }
        };
        thread::Builder::new().name("neblo-store".to_owned()).spawn(work).map_err(Error::Backend)?;
        Ok(Self::Thread(jobs, clock.clone()))
    }

    /// Runs a call. A panic of the backend or the rule fails only that call.
    pub(super) async fn call<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Replica) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        let panicked = || Err(io::Error::other("the backend or the rule has panicked"));
        let call = move |replica: &mut Replica| {
            catch_unwind(AssertUnwindSafe(|| call(replica))).unwrap_or_else(|_| panicked())
        };
        let result = match self {
            Self::Inline(replica) => call(&mut replica.lock()),
            Self::Thread(jobs, clock) => {
                let (reply, answer) = oneshot::channel();
                let hold = clock.hold();
                let job: Job = Box::new(move |replica| {
                    let _cancelled = reply.send(call(replica));
                    drop(hold);
                });
                // If the thread has ended, the answer says so.
                let _ended = jobs.send(job).await;
                answer.await.unwrap_or_else(|_| panicked())
            }
        };
        result.map_err(Error::Backend)
    }
}
