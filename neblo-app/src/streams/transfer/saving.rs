//! Saves contents while others arrive.

use std::{io, sync::Arc};

use tokio::task::{JoinError, JoinSet};

use crate::storage::{
    content::{PartError, Sink},
    disks::Disk,
};

/// Contents saved at once. Each keeps a file open.
const AT_ONCE: usize = 8;

/// The contents that are being saved to a disk.
#[derive(Default)]
pub(super) struct Saving {
    tasks: JoinSet<Result<(), PartError>>,
    disk: Disk,
}

impl Saving {
    pub(super) fn new(disk: Disk) -> Self {
        Self { disk, ..Self::default() }
    }

    /// Writes to the disk on a thread that may block.
    pub(super) fn write<T, W>(&self, write: W) -> impl Future<Output = Result<T, PartError>> + Send + use<T, W>
    where
        T: Send + 'static,
        W: FnOnce() -> Result<T, PartError> + Send + 'static,
    {
        let disk = self.disk.clone();
        async move { disk.run(write).await? }
    }

    /// Begins to save a content. Then it waits while too many are being saved, so that few files are open.
    pub(super) async fn start(&mut self, sink: Arc<dyn Sink>) -> Result<(), PartError> {
        // The caller may be cancelled while it waits.
        let saving = self.write(move || sink.save());
        self.tasks.spawn(saving);
        while self.tasks.len() > AT_ONCE
            && let Some(saved) = self.tasks.join_next().await
        {
            check(saved)?;
        }
        Ok(())
    }

    /// Saves `others` too, and waits for all.
    pub(super) async fn finish(mut self, others: Vec<Arc<dyn Sink>>) -> Result<(), PartError> {
        // One may fail while the others still have data to save.
        let saving = self.write(move || {
            let saved: Vec<_> = others.iter().map(|sink| sink.save()).collect();
            saved.into_iter().collect()
        });
        self.tasks.spawn(saving);
        let mut all = Ok(());
        while let Some(saved) = self.tasks.join_next().await {
            all = all.and(check(saved));
        }
        all
    }
}

fn check(saved: Result<Result<(), PartError>, JoinError>) -> Result<(), PartError> {
    saved.unwrap_or_else(|error| {
        Err(PartError::Io { doing: "save", path: "the download".into(), source: io::Error::other(error) })
    })
}

#[cfg(test)]
mod tests {
    use std::{
        ops::Range,
        sync::{
            OnceLock,
            atomic::{AtomicUsize, Ordering},
        },
    };

    use futures::FutureExt;

    use super::*;
    use crate::storage::content::Root;

    /// A file on a slow disk.
    #[derive(Default)]
    struct Slow {
        /// Saving waits until this is set.
        ready: OnceLock<()>,
        saved: AtomicUsize,
        is_full: bool,
    }

    impl Sink for Slow {
        fn root(&self) -> Root {
            [7; 32]
        }

        fn len(&self) -> u64 {
            1
        }

        fn missing(&self) -> Vec<Range<u64>> {
            Vec::new()
        }

        fn present(&self) -> u64 {
            1
        }

        fn write_slice(&self, _: Range<u64>, _: &[u8]) -> Result<(), PartError> {
            Ok(())
        }

        fn save(&self) -> Result<(), PartError> {
            self.ready.wait();
            self.saved.fetch_add(1, Ordering::Relaxed);
            if self.is_full { Err(PartError::TooLarge { len: 1, max: 0 }) } else { Ok(()) }
        }
    }

    #[tokio::test]
    async fn a_content_is_saved_even_if_the_download_is_cancelled_meanwhile() {
        let (mut saving, slow) = (Saving::default(), Arc::new(Slow::default()));
        for _ in 0..AT_ONCE {
            saving.start(slow.clone()).await.unwrap();
        }
        let cancelled = saving.start(slow.clone()).now_or_never();
        slow.ready.set(()).unwrap();
        saving.finish(Vec::new()).await.unwrap();
        assert!(cancelled.is_none(), "it did not wait");
        assert_eq!(slow.saved.load(Ordering::Relaxed), AT_ONCE + 1);
    }

    #[tokio::test]
    async fn a_content_that_cannot_be_saved_does_not_stop_the_others() {
        let file = |is_full| Arc::new(Slow { ready: OnceLock::from(()), is_full, ..Slow::default() });
        let (full, other) = (file(true), file(false));
        let saved = Saving::default().finish(vec![full as Arc<dyn Sink>, other.clone()]).await;
        assert!(matches!(saved, Err(PartError::TooLarge { .. })));
        assert_eq!(other.saved.load(Ordering::Relaxed), 1);
    }
}
