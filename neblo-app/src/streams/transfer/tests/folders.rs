//! Folders: the stream does not pause between files.

use futures::{AsyncWriteExt, ready};

use super::{
    wire::{Request, Response},
    *,
};
use crate::storage::content::MemoryContent;
use crate::tasks;

/// Files that must be requested before the one that arrives is complete.
const AHEAD: usize = 3;

/// A publisher that holds back the end of each file until the next files are requested.
struct Holding(Vec<Arc<MemoryContent>>);

impl Sources for Holding {
    type Stream = Duplex;

    async fn open(&mut self) -> Result<Duplex, NoMoreSources> {
        let (here, there) = tokio::io::duplex(64 * 1024);
        tasks::spawn(answer(there.compat(), self.0.clone()));
        Ok(here.compat())
    }
}

async fn answer(mut stream: Duplex, files: Vec<Arc<MemoryContent>>) {
    let mut unanswered = VecDeque::new();
    let mut last_requested = 0;
    loop {
        let can_answer = unanswered.front().is_some_and(|(file, window): &(usize, wire::Window)| {
            window.end < window.len || last_requested >= (file + AHEAD).min(files.len() - 1)
        });
        if can_answer && let Some((file, window)) = unanswered.pop_front() {
            let mut slice = Vec::new();
            files[file].encode(window.start..window.end, &mut slice).unwrap();
            wire::write(&mut stream, &Response::Slice(slice.len() as u32)).await.unwrap();
            stream.write_all(&slice).await.unwrap();
            stream.flush().await.unwrap();
            continue;
        }
        match wire::read(&mut stream).await.unwrap() {
            Some(Request::Window(window)) => {
                last_requested = files.iter().position(|file| file.root() == window.root).unwrap();
                unanswered.push_back((last_requested, window));
            }
            _ => return,
        }
    }
}

#[test]
fn the_next_files_are_requested_before_one_is_complete() {
    neblo_testing::run(async |net| {
        let lens = [300_000, 2_500_000, 300_001, 10, 16_385, 900_000, 300_002, 2_500_001, 20, 300_003];
        let files = lens.map(|len| Arc::new(MemoryContent::new(data(len))));
        let targets = files.clone().map(|file| Arc::new(MemoryTarget::new(file.root(), file.len(), 1 << 22).unwrap()));
        let mut fetcher = Fetcher::new(Holding(files.to_vec()), options(&net));
        let fetched = net.clock().timeout(Duration::from_secs(20), fetch_files(&mut fetcher, targets.clone())).await;
        assert!(fetched.expect("the requester waits for the end of a file").is_empty());
        for (target, len) in targets.iter().zip(lens) {
            assert!(target.take() == Some(data(len)), "{len}");
        }
    });
}

/// A stream that counts how often it sends collected bytes.
struct Counted {
    inner: Duplex,
    has_collected: bool,
    sent: Arc<AtomicU64>,
}

impl AsyncRead for Counted {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_read(cx, buf)
    }
}

impl AsyncWrite for Counted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.has_collected = true;
        Pin::new(&mut self.inner).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.inner).poll_flush(cx))?;
        if std::mem::take(&mut self.has_collected) {
            self.sent.fetch_add(1, Ordering::Relaxed);
        }
        Poll::Ready(Ok(()))
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_close(cx)
    }
}

/// A source of such streams.
struct Counting(Publishers, Arc<AtomicU64>);

impl Sources for Counting {
    type Stream = Counted;

    async fn open(&mut self) -> Result<Counted, NoMoreSources> {
        let inner = self.0.open().await?;
        Ok(Counted { inner, has_collected: false, sent: self.1.clone() })
    }
}

#[test]
fn requests_for_small_files_leave_together() {
    neblo_testing::run(async |net| {
        let files: Vec<_> = (0..1_000).map(|len| Arc::new(MemoryContent::new(data(len + 1)))).collect();
        let shelf = Shelf::of(files.iter().map(|file| file.clone() as Arc<dyn Content>));
        let sent = Arc::<AtomicU64>::default();
        let mut fetcher = Fetcher::new(Counting(Publishers::new(&net, [shelf]), sent.clone()), options(&net));
        let targets = files.iter().map(|file| Arc::new(MemoryTarget::new(file.root(), file.len(), 1 << 10).unwrap()));
        assert!(fetch_files(&mut fetcher, targets).await.is_empty());
        // 256 requests leave at first, and then 16 at a time.
        assert!(sent.load(Ordering::Relaxed) < 200, "{sent:?}");
    });
}
