//! A named pipe that behaves like a Unix socket.
//!
//! All users of a computer share the names of pipes. So a pipe has a random name, and the file at the socket's path holds it. The
//! listener keeps that file open for writing. Once it is closed, another user could take the name, and clients no longer trust it.
//!
//! A pipe cannot end one direction alone. So each direction is a sequence of chunks. A chunk begins with its length in two big-endian
//! bytes, and an empty chunk ends the direction.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::os::windows::fs::OpenOptionsExt;
use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use interprocess::os::windows::{
    named_pipe::{PipeListenerOptions, pipe_mode::Bytes, tokio::PipeListener},
    security_descriptor::SecurityDescriptor,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf, duplex, split};
use tokio::{net::windows::named_pipe::ClientOptions, time::sleep};
use widestring::U16CString;
use windows_sys::Win32::Storage::FileSystem::{FILE_SHARE_DELETE, FILE_SHARE_READ};

use crate::win32::{ERROR_PIPE_BUSY, ERROR_SHARING_VIOLATION, OWNER, is_error};

const PREFIX: &str = r"\\.\pipe\neblo-";
/// Length of a whole name, with 128 random bits.
const NAME_LEN: usize = PREFIX.len() + 32;
/// Most bytes of a chunk, and size of each buffer. A writer waits while they are full.
const CHUNK: u16 = u16::MAX;
/// Pause while the listener is busy with another client, or after it could not accept one.
const PAUSE: Duration = Duration::from_millis(10);

/// Listens at a path, for programs of this user on this computer.
#[derive(Debug)]
pub struct Listener {
    // Dropped first, so that the name is never free while clients trust it.
    _file: File,
    pipe: PipeListener<Bytes, Bytes>,
}

impl Listener {
    /// Starts to listen. Fails if there is a file at `path`.
    pub fn bind(path: impl AsRef<Path>) -> io::Result<Self> {
        let name = format!("{PREFIX}{:032x}", rand::random::<u128>());
        // This list gives all rights to the owner, and inherits none. By default, everybody may read a pipe.
        let rights = U16CString::from_str_truncate(format!("D:P(A;;GA;;;{OWNER})"));
        let pipe = PipeListenerOptions::new()
            .path(name.as_str())
            .security_descriptor(Some(SecurityDescriptor::deserialize(&rights)?))
            .input_buffer_size_hint(u32::from(CHUNK))
            .output_buffer_size_hint(u32::from(CHUNK))
            .create_tokio_duplex()?;
        let mut file = File::create_new(path).map_err(|error| {
            if error.kind() == ErrorKind::AlreadyExists { ErrorKind::AddrInUse.into() } else { error }
        })?;
        file.write_all(name.as_bytes())?;
        Ok(Self { _file: file, pipe })
    }

    /// Waits for a connection. Its peer has no address.
    pub async fn accept(&self) -> io::Result<(Stream, ())> {
        Ok((Stream::over(self.pipe.accept().await?), ()))
    }
}

impl axum::serve::Listener for Listener {
    type Io = Stream;
    type Addr = ();

    async fn accept(&mut self) -> (Stream, ()) {
        loop {
            match Self::accept(self).await {
                Ok(accepted) => return accepted,
                Err(error) => tracing::debug!(target: "neblo", %error, "cannot accept a command"),
            }
            sleep(PAUSE).await;
        }
    }

    fn local_addr(&self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads the name of a pipe from its file. A new file is still empty.
pub(super) fn read_name(path: &Path) -> io::Result<String> {
    let name = io::read_to_string(File::open(path)?.take(NAME_LEN as u64))?;
    let digits = name.strip_prefix(PREFIX).filter(|_| name.len() == NAME_LEN);
    let is_valid = digits.is_some_and(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()));
    if is_valid { Ok(name) } else { Err(ErrorKind::ConnectionRefused.into()) }
}

/// The name of the pipe, if its listener still runs.
pub(super) fn find_name(path: &Path) -> io::Result<String> {
    let without_writers = FILE_SHARE_READ | FILE_SHARE_DELETE;
    match File::options().read(true).share_mode(without_writers).open(path) {
        Ok(_) => Err(ErrorKind::ConnectionRefused.into()),
        Err(error) if is_error(&error, ERROR_SHARING_VIOLATION) => read_name(path),
        Err(error) => Err(error),
    }
}

/// A connection. Two tasks carry its bytes, and close the pipe when both directions have ended.
#[derive(Debug)]
pub struct Stream {
    incoming: DuplexStream,
    outgoing: DuplexStream,
}

impl Stream {
    /// Connects to the listener at `path`.
    pub async fn connect(path: impl AsRef<Path>) -> io::Result<Self> {
        loop {
            match ClientOptions::new().open(find_name(path.as_ref())?) {
                Err(error) if is_error(&error, ERROR_PIPE_BUSY) => sleep(PAUSE).await,
                opened => return opened.map(Self::over),
            }
        }
    }

    fn over(pipe: impl AsyncRead + AsyncWrite + Send + 'static) -> Self {
        let (from_pipe, to_pipe) = split(pipe);
        let ((incoming, received), (outgoing, to_send)) = (duplex(CHUNK.into()), duplex(CHUNK.into()));
        // A task that fails drops its buffer. The stream then ends, or refuses to write.
        tokio::spawn(receive(from_pipe, received));
        tokio::spawn(send(to_send, to_pipe));
        Self { incoming, outgoing }
    }
}

async fn receive(mut pipe: impl AsyncRead + Unpin, mut to: DuplexStream) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK.into()];
    loop {
        let (chunk, _) = buffer.split_at_mut(pipe.read_u16().await?.into());
        if chunk.is_empty() {
            return Ok(());
        }
        pipe.read_exact(chunk).await?;
        to.write_all(chunk).await?;
    }
}

async fn send(mut from: DuplexStream, mut pipe: impl AsyncWrite + Unpin) -> io::Result<()> {
    let mut buffer = vec![0; size_of::<u16>() + usize::from(CHUNK)];
    loop {
        let (length, data) = buffer.split_at_mut(size_of::<u16>());
        let read = from.read(data).await?;
        length.copy_from_slice(&u16::try_from(read).unwrap_or(CHUNK).to_be_bytes());
        pipe.write_all(buffer.get(..size_of::<u16>() + read).unwrap_or_default()).await?;
        if read == 0 {
            return Ok(());
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.incoming).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.outgoing).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.outgoing).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.outgoing).poll_shutdown(cx)
    }
}
