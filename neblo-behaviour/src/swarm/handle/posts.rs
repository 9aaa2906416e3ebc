//! Lets this node send, save and hold posts.

use std::io;
use std::time::SystemTime;

use futures::FutureExt;
use neblo_protocol::interface::{Answer, Command, Failure, PostRecord, Retries, Submitted, TopicEntry};

use super::circle::check_answer;
use super::{Handle, Request};
use crate::swarm::posts::{Drafts, keep_saving, to_day, to_system_time};

/// # Holding and saving posts
impl Handle {
    /// Sets whether this node holds the posts of others [for their batch](crate::topic::Topic::post_later). Call it after each start.
    ///
    /// Let only a computer hold that is always on. It sees when each post is handed over, and all members see that it holds. After `false`,
    /// it still releases the posts that it has. [`details`](Self::details) counts the batches that it has missed.
    ///
    /// # Errors
    ///
    /// - [`NoCircle`](Failure::NoCircle): the network is open.
    /// - [`Invalid`](Failure::Invalid): the node has no [storage](Self::attach_post_storage).
    pub async fn hold_posts(&self, on: bool) -> Result<(), Failure> {
        check_answer(self.run_briefly(|token| Command::HoldPosts { token, on }).await?)
    }

    /// Returns the time of the last batch that this holder has released, if it has done so in this run.
    ///
    /// A program that holds other things for batches lets them appear when this changes. The node has then checked its clock.
    pub(crate) fn find_last_batch(&self) -> Option<SystemTime> {
        self.shared.posts.lock().last_batch.map(to_system_time)
    }

    /// Keeps posts across restarts. Call it once, before the node joins. `neblo-host` does that for you.
    ///
    /// `saved` is the content of all records from earlier runs. `save` applies changes in their order, and stops at an error. The swarm's
    /// task polls its future, so that must not block.
    ///
    /// # Errors
    ///
    /// - [`NoCircle`](Failure::NoCircle): the network is open.
    /// - [`Invalid`](Failure::Invalid): the node has a storage already.
    pub async fn attach_post_storage<F: Future<Output = io::Result<()>> + Send + 'static>(
        &self,
        saved: Vec<Vec<u8>>,
        save: impl FnMut(Vec<PostRecord>) -> F + Send + 'static,
    ) -> Result<(), Failure> {
        self.shared.posts.lock().schedule.ok_or(Failure::NoCircle)?;
        if std::mem::replace(&mut self.shared.unsaved_posts.lock().has_storage, true) {
            return Err(Failure::Invalid("the node has a storage for posts already"));
        }
        self.shared.posts.lock().is_restoring = true;
        self.shared.drafts.lock().restore(&saved);
        Drafts::expire(&self.shared, to_day(self.read_network_time()));
        self.shared.spawn(keep_saving(self.clone(), save).boxed());
        self.submit(Request::Notify(Command::RestorePosts { saved })).await
    }

    pub(crate) async fn confirm_saved_posts(&self, number: u64, is_saved: bool) -> Result<(), Failure> {
        self.submit(Request::Notify(Command::PostsSaved { number, is_saved })).await
    }

    /// Makes one attempt to hand an entry over.
    pub(crate) async fn send_entry(&self, entry: TopicEntry, batch: Option<u64>) -> Result<Submitted, Failure> {
        let (allow_weak, max_wait) = (self.allows_weak(), Retries::limit_wait(self.deadline));
        match self.run(|token| Command::SubmitEntry { token, entry, batch, allow_weak, max_wait }).await? {
            Answer::Submitted(submitted) => Ok(submitted),
            _ => Err(Failure::Closed),
        }
    }

    /// Returns the seconds since 1970, by the network's clock.
    pub(crate) fn read_network_time(&self) -> u64 {
        self.clock().unix_seconds().saturating_add_signed(self.clock_ahead())
    }
}
