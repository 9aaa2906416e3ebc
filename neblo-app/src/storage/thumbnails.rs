//! Decodes photos, one at a time, and bounded in time and memory (design D39).
//!
//! The program `neblo` starts itself again for each photo, so a decoder that hangs or crashes costs only that photo. Other programs
//! cannot be started so. They use a thread, and decode neither HEIC nor AVIF.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use neblo_behaviour::Clock;
use neblo_platform::process::{find_program, hide_console, limit_self};
use neblo_platform::sandbox::confine_thread;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use crate::{
    config::MemoryShares,
    formats::metadata::{extension_of, previews::MAX_THUMBNAIL_LEN},
    formats::root::Root,
};

/// Longest photo. It is read into memory.
const MAX_LEN: u64 = 100 << 20;
/// Longest picture for a screen. Pure noise gives a little less.
const MAX_PICTURE_LEN: usize = 8 << 20;
/// A photo that takes longer gives nothing. A laptop needs about a second, and a small computer ten times as long.
const DECODE_WITHIN: Duration = Duration::from_secs(60);
/// Memory of a decoder's process besides the file and its pixels: the program itself, and the result.
const OVERHEAD: u64 = 96 << 20;

/// Exit codes of a decoder, from `sysexits.h`: it rejects the photo, or the system refuses its sandbox.
const EXIT_NO_PHOTO: u8 = 65;
const EXIT_NO_SANDBOX: u8 = 71;
/// Time for which a photo is left alone after its decoder was stopped. A hostile one would otherwise keep the decoder busy.
const RETRY_STOPPED_AFTER: Duration = Duration::from_secs(600);
/// Most such photos to remember. The oldest makes way.
const MAX_STOPPED: usize = 256;

/// This program, if it answers to the arguments of [`Size::name_argument`].
static PROGRAM: OnceLock<PathBuf> = OnceLock::new();

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Size {
    Thumbnail,
    Screen,
}

impl Size {
    /// A running node may start the program of a later release, so these stay.
    fn name_argument(self) -> &'static str {
        match self {
            Self::Thumbnail => "--decode-thumbnail",
            Self::Screen => "--decode-picture",
        }
    }

    fn limit_len(self) -> usize {
        match self {
            Self::Thumbnail => MAX_THUMBNAIL_LEN,
            Self::Screen => MAX_PICTURE_LEN,
        }
    }
}

/// Returns whether such a file may get a thumbnail.
pub(crate) fn is_photo(name: &str, len: u64) -> bool {
    let is_read = match extension_of(name).as_str() {
        "jpg" | "jpeg" | "png" | "gif" | "webp" => cfg!(feature = "thumbnails"),
        "heic" | "heif" | "hif" | "avif" => cfg!(feature = "heif") && PROGRAM.get().is_some(),
        _ => false,
    };
    is_read && (1..=MAX_LEN).contains(&len)
}

/// Decodes standard input to standard output, if a node has started this process for that. A program calls it first.
pub(crate) fn run_as_decoder() -> Option<ExitCode> {
    let _is_known_already = find_program().map(|program| PROGRAM.set(program));
    let argument = std::env::args_os().nth(1)?;
    let size = [Size::Thumbnail, Size::Screen].into_iter().find(|size| argument == size.name_argument())?;
    let mut photo = Vec::new();
    let read = io::stdin().take(MAX_LEN).read_to_end(&mut photo);
    photo.shrink_to_fit();
    let max_memory = MemoryShares::measure().pixels;
    limit_self(max_memory.saturating_add(OVERHEAD + photo.len() as u64), DECODE_WITHIN);
    if confine_thread().is_err() {
        return Some(EXIT_NO_SANDBOX.into());
    }
    let written = read.and_then(|_| match render(&photo, size, max_memory) {
        Some(jpeg) => io::stdout().write_all(&jpeg).map(|()| ExitCode::SUCCESS),
        None => Ok(EXIT_NO_PHOTO.into()),
    });
    Some(written.unwrap_or(ExitCode::FAILURE))
}

#[cfg(feature = "thumbnails")]
fn render(photo: &[u8], size: Size, max_memory: u64) -> Option<Vec<u8>> {
    let size = if size == Size::Screen { neblo_photos::Size::Screen } else { neblo_photos::Size::Thumbnail };
    let is_safe = PROGRAM.get().is_some() || !neblo_photos::is_heif(photo);
    is_safe.then(|| neblo_photos::render(photo, size, max_memory))?
}

#[cfg(not(feature = "thumbnails"))]
fn render(_: &[u8], _: Size, _: u64) -> Option<Vec<u8>> {
    None
}

/// A failure that proves nothing about a photo.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DecoderFault {
    #[error("the system refuses the decoder's sandbox")]
    NoSandbox,
    #[error("the decoder cannot run: {0}")]
    CannotRun(String),
    #[error("the decoder is busy with other photos")]
    Busy,
    /// Other photos may still work.
    #[error("the decoder has crashed, or has run out of time or memory")]
    Stopped,
}

impl From<io::Error> for DecoderFault {
    fn from(error: io::Error) -> Self {
        Self::CannotRun(error.to_string())
    }
}

/// A JPEG, or `None` if the photo is damaged or too large.
type Decoded = Result<Option<Vec<u8>>, DecoderFault>;

/// The decoder of one node.
#[derive(Debug)]
pub(crate) struct Decoder {
    turns: Arc<Semaphore>,
    /// The fault that keeps it from decoding any photo.
    fault: Mutex<Option<DecoderFault>>,
    stopped: Mutex<VecDeque<(Root, Size, Instant)>>,
}

impl Default for Decoder {
    fn default() -> Self {
        Self { turns: Arc::new(Semaphore::new(1)), fault: Mutex::default(), stopped: Mutex::default() }
    }
}

impl Decoder {
    /// Returns why no photo can be decoded, if the last try has shown that.
    pub(crate) fn fault(&self) -> Option<DecoderFault> {
        self.fault.lock().clone()
    }

    /// Starts the decoder without a photo, so that a fault shows before the first album.
    pub(crate) async fn check(&self, clock: &Clock) {
        if PROGRAM.get().is_some() {
            let _is_recorded = self.decode(Root::default(), Vec::new(), Size::Thumbnail, clock).await;
        }
    }

    pub(crate) async fn decode(&self, root: Root, photo: Vec<u8>, size: Size, clock: &Clock) -> Decoded {
        self.stopped.lock().retain(|(.., at)| clock.elapsed(*at) < RETRY_STOPPED_AFTER);
        if self.stopped.lock().iter().any(|(stopped, at_size, _)| *stopped == root && *at_size == size) {
            return Err(DecoderFault::Stopped);
        }
        let Ok(Ok(turn)) = clock.timeout(2 * DECODE_WITHIN, self.turns.clone().acquire_owned()).await else {
            return Err(DecoderFault::Busy);
        };
        let decoding = async {
            match PROGRAM.get() {
                Some(program) => decode_in_process(Command::new(program), photo, size, turn).await,
                None => decode_in_thread(photo, size, (turn, clock.hold())).await,
            }
        };
        let decoded = clock.timeout(DECODE_WITHIN, decoding).await.unwrap_or(Err(DecoderFault::Stopped));
        match &decoded {
            Ok(_) => *self.fault.lock() = None,
            Err(fault @ DecoderFault::Stopped) => {
                tracing::warn!(target: "neblo", "cannot decode a photo now: {fault}");
                let mut stopped = self.stopped.lock();
                stopped.truncate(MAX_STOPPED - 1);
                stopped.push_front((root, size, clock.now()));
            }
            Err(fault) => {
                if self.fault.lock().replace(fault.clone()).as_ref() != Some(fault) {
                    tracing::warn!(target: "neblo", "cannot decode any photo: {fault}");
                }
            }
        }
        Ok(decoded?.filter(|jpeg| (1..=size.limit_len()).contains(&jpeg.len())))
    }
}

async fn decode_in_process(mut command: Command, photo: Vec<u8>, size: Size, _turn: OwnedSemaphorePermit) -> Decoded {
    hide_console(&mut command).arg(size.name_argument());
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    let (mut child, mut jpeg) = (tokio::process::Command::from(command).kill_on_drop(true).spawn()?, Vec::new());
    if let Some(mut input) = child.stdin.take() {
        let _has_ended_early = input.write_all(&photo).await;
    }
    drop(photo);
    if let Some(output) = child.stdout.take() {
        output.take(size.limit_len() as u64 + 1).read_to_end(&mut jpeg).await?;
    }
    match child.wait().await?.code().and_then(|code| u8::try_from(code).ok()) {
        Some(0) => Ok(Some(jpeg)),
        Some(EXIT_NO_PHOTO) => Ok(None),
        Some(EXIT_NO_SANDBOX) => Err(DecoderFault::NoSandbox),
        _ => Err(DecoderFault::Stopped),
    }
}

/// Nobody can stop a thread. One that is late keeps the turn, so that memory stays bounded.
async fn decode_in_thread(photo: Vec<u8>, size: Size, turn: impl Send + 'static) -> Decoded {
    let (sender, made) = oneshot::channel();
    // The runtime would wait for a thread of its own when the node stops.
    let decode = move || drop((sender.send(render(&photo, size, MemoryShares::measure().pixels)), turn));
    std::thread::Builder::new().name("thumbnail".to_owned()).spawn(decode)?;
    made.await.map_err(|_| DecoderFault::Stopped)
}
