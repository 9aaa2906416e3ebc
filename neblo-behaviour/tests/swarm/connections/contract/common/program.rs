//! A random program at one end of a connection. It sends requests, and answers those of the other end.
//!
//! A message begins with its number in four bytes. All further bytes follow from that number.

use std::io;
use std::pin::pin;
use std::sync::LazyLock;
use std::time::Duration;

use futures::future::{Either, select};
use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, FutureExt};
use rand::{Rng, RngExt, SeedableRng, rngs::StdRng};
use tokio::task::JoinSet;

use super::history::{Action, Recorder, Side};
use super::{SECOND, choose, draw_time};

const NUMBER: usize = 4;
/// Sizes of messages. Some end just behind a stream's first window of 256 KiB.
const SIZES: [usize; 9] = [4, 10, 10, 1_500, 1_500, 20_000, 100_000, 265_000, 500_000];

static CONTENT: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut bytes = vec![0; 600_000];
    StdRng::seed_from_u64(0).fill_bytes(&mut bytes);
    bytes
});

/// A program's end of a connection.
pub(crate) trait Endpoint: Send + Sync + 'static {
    type Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static;
    /// The number of streams with which a program floods the other end.
    const FLOOD: usize;

    fn open_stream(&self) -> impl Future<Output = io::Result<Self::Stream>> + Send;
    fn accept_stream(&self) -> impl Future<Output = io::Result<Self::Stream>> + Send;
    /// Carries out one of the endings. A drop follows anyway.
    fn end(&self, ending: Action) -> impl Future<Output = io::Result<()>> + Send;
    /// Returns false if it has no such call.
    fn refuse_streams(&self) -> bool;
    /// Resets a stream now, or when it is dropped. Returns false if it has no such call.
    fn reset(stream: &mut Self::Stream, is_on_drop: bool) -> bool;
}

fn create_message(number: u32, size: usize) -> Vec<u8> {
    [&number.to_be_bytes(), &CONTENT[number as usize..][..size - NUMBER]].concat()
}

#[derive(Clone)]
pub(crate) struct Program {
    pub(crate) side: Side,
    pub(crate) recorder: Recorder,
    /// The ways to end its connection. It draws one.
    pub(crate) endings: &'static [Action],
}

impl Program {
    pub(crate) async fn run(self, endpoint: impl Endpoint, mut rng: StdRng) {
        if rng.random_ratio(1, 15) && endpoint.refuse_streams() {
            self.note(Action::RefuseStreams, None);
        }
        let (mut requests, mut answers) = (JoinSet::new(), JoinSet::new());
        {
            let accepting = pin!(self.accept_requests(&endpoint, &mut answers, StdRng::from_rng(&mut rng)));
            let sending = pin!(async {
                self.send_requests(&endpoint, &mut requests, &mut rng).await;
                self.end(&endpoint, &mut rng).await
            });
            match select(sending, accepting).await {
                Either::Left((Action::DropConnection, _)) => {}
                Either::Left((_, accepting)) => accepting.await,
                Either::Right(((), sending)) => _ = sending.await,
            }
        }
        drop(endpoint);
        wait_for_tasks(&mut requests).await;
        wait_for_tasks(&mut answers).await;
    }

    async fn send_requests<E: Endpoint>(&self, endpoint: &E, tasks: &mut JoinSet<()>, rng: &mut StdRng) {
        let count = choose(rng, &[0, 1, 1, 2, 3, 5, 8, E::FLOOD]);
        for _ in 0..count {
            let opening = self.record(Action::Open, None, endpoint.open_stream());
            let opened = if rng.random_ratio(1, 20) { opening.now_or_never().flatten() } else { opening.await };
            let Some(mut stream) = opened else { continue };
            let (this, mut own_rng, number) = (self.clone(), StdRng::from_rng(rng), self.recorder.number_request());
            let size = if count == E::FLOOD { NUMBER } else { choose(rng, &SIZES[1..]) };
            tasks.spawn(async move {
                let rng = &mut own_rng;
                if this.write::<E>(&mut stream, number, size, rng).await && count != E::FLOOD && rng.random() {
                    this.read(&mut stream, Some(number + 1), rng).await;
                }
                this.note(Action::DropStream, Some(number));
            });
            if count != E::FLOOD {
                self.pause(rng, &[0, 0, 3_000]).await;
            }
        }
        let _still_running = self.recorder.clock.timeout(draw_time(rng, &[1_000, 90_000]), wait_for_tasks(tasks)).await;
    }

    async fn accept_requests<E: Endpoint>(&self, endpoint: &E, tasks: &mut JoinSet<()>, mut rng: StdRng) {
        self.pause(&mut rng, &[0, 0, 10_000, 50_000]).await;
        while let Some(mut stream) = self.record(Action::Accept, None, endpoint.accept_stream()).await {
            let (this, mut rng) = (self.clone(), StdRng::from_rng(&mut rng));
            tasks.spawn(async move {
                let Some((request, size)) = this.read(&mut stream, None, &mut rng).await else { return };
                if size > NUMBER && rng.random() {
                    this.write::<E>(&mut stream, request + 1, choose(&mut rng, &SIZES), &mut rng).await;
                }
                this.note(Action::DropStream, Some(request + 1));
            });
        }
    }

    /// Ends the connection, and returns how.
    async fn end(&self, endpoint: &impl Endpoint, rng: &mut StdRng) -> Action {
        self.pause(rng, &[0, 0, 20_000, 90_000]).await;
        let action = choose(rng, self.endings);
        let patience =
            if action == Action::CloseConnection && rng.random_ratio(1, 8) { SECOND / 10 } else { Duration::MAX };
        let _cancelled = self.recorder.clock.timeout(patience, self.record(action, None, endpoint.end(action))).await;
        action
    }

    /// Writes a message, and ends it in some way. Returns whether it has closed the stream.
    async fn write<E: Endpoint>(&self, stream: &mut E::Stream, number: u32, size: usize, rng: &mut StdRng) -> bool {
        let (message, piece) = (create_message(number, size), choose(rng, &[5_000, 70_000, usize::MAX]));
        let patience = if rng.random_ratio(1, 4) { draw_time(rng, &[100, 3_000]) } else { Duration::MAX };
        let call = self.recorder.begin(self.side, Action::Write, Some(number));
        let writing = async {
            let mut rest = &message[..];
            while !rest.is_empty() {
                rest = &rest[stream.write(&rest[..piece.min(rest.len())]).await?..];
                call.update(|call| call.bytes = size - rest.len());
            }
            Ok(())
        };
        if self.recorder.clock.timeout(patience, writing).await.ok().and_then(|written| call.end(written)).is_none() {
            return false;
        }
        match rng.random_range(0..12) {
            0 => {
                self.note(Action::Panic, Some(number));
                std::panic::resume_unwind(Box::new(Action::Panic));
            }
            way @ (1 | 2) if E::reset(stream, way == 2) => self.note(Action::Reset, Some(number)),
            ..6 => {}
            _ => {
                let closing = self.record(Action::CloseStream, Some(number), stream.close());
                return self.recorder.clock.timeout(patience, closing).await.is_ok_and(|closed| closed.is_some());
            }
        }
        false
    }

    /// Reads a message, perhaps late, slowly, or only in part. Returns its number and the bytes read, unless no number has come.
    async fn read(
        &self,
        stream: &mut (impl AsyncRead + Unpin),
        mut number: Option<u32>,
        rng: &mut StdRng,
    ) -> Option<(u32, usize)> {
        self.pause(rng, &[0, 0, 0, 10_000, 50_000]).await;
        let enough = if rng.random_ratio(1, 10) { choose(rng, &SIZES) } else { usize::MAX };
        let (mut message, mut buffer) = (Vec::new(), vec![0; choose(rng, &[3_000, 65_536])]);
        let (call, patience) =
            (self.recorder.begin(self.side, Action::Read, number), choose(rng, &[SECOND, Duration::MAX]));
        while message.len() < enough {
            match self.recorder.clock.timeout(patience, stream.read(&mut buffer)).await {
                Ok(Ok(read @ 1..)) => message.extend_from_slice(&buffer[..read]),
                Ok(ended) => {
                    call.end(ended);
                    break;
                }
                Err(_cancelled) => continue,
            }
            number = number.or(message.first_chunk().copied().map(u32::from_be_bytes));
            call.update(|call| (call.message, call.bytes) = (number, message.len()));
        }
        assert!(create_message(number?, message.len().max(NUMBER)).starts_with(&message), "the bytes have changed");
        Some((number?, message.len()))
    }

    async fn record<T>(
        &self,
        action: Action,
        message: Option<u32>,
        call: impl Future<Output = io::Result<T>>,
    ) -> Option<T> {
        self.recorder.begin(self.side, action, message).end(call.await)
    }

    /// Records an action that cannot fail.
    fn note(&self, action: Action, message: Option<u32>) {
        self.recorder.begin(self.side, action, message).end(Ok(()));
    }

    async fn pause(&self, rng: &mut StdRng, longest: &[u64]) {
        self.recorder.clock.sleep(draw_time(rng, longest)).await;
    }
}

/// Waits for tasks, and passes on each panic that was not planned.
async fn wait_for_tasks(tasks: &mut JoinSet<()>) {
    while let Some(ended) = tasks.join_next().await {
        assert!(ended.err().is_none_or(|error| error.into_panic().is::<Action>()), "a task has panicked");
    }
}
