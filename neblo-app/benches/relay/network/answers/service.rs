//! A local service that echoes, sends or receives, and its caller. The first byte of a connection chooses which.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use crate::network::homes::Host;

const ECHO: u8 = 0;
const BLOCK: usize = 64 * 1024;
const PAUSE: Duration = Duration::from_millis(100);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Down = 1,
    Up = 2,
}

/// Sends or receives until the connection ends. The receiver counts the bytes.
fn transfer(mut stream: &TcpStream, sends: bool, moved: &AtomicU64) -> io::Result<()> {
    let mut block = vec![7; BLOCK];
    while let bytes @ 1.. = if sends { stream.write(&block)? } else { stream.read(&mut block)? } {
        moved.fetch_add(if sends { 0 } else { bytes as u64 }, Relaxed);
    }
    Ok(())
}

fn answer(mut stream: &TcpStream, moved: &AtomicU64) -> io::Result<()> {
    let mut kind = [0];
    stream.set_nodelay(true)?;
    stream.read_exact(&mut kind)?;
    match kind {
        [ECHO] => io::copy(&mut { stream }, &mut stream).map(drop),
        [kind] => transfer(stream, kind == Direction::Down as u8, moved),
    }
}

pub(super) struct Service {
    pub(super) port: u16,
    moved: Arc<AtomicU64>,
}

impl Service {
    pub(super) fn start(host: &Host) -> io::Result<Self> {
        let (listener, moved) = (host.space.inside(|| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))?, Arc::default());
        let service = Self { port: listener.local_addr()?.port(), moved: Arc::clone(&moved) };
        thread::spawn(move || {
            for (stream, moved) in listener.incoming().flatten().zip(std::iter::repeat(moved)) {
                thread::spawn(move || answer(&stream, &moved));
            }
        });
        Ok(service)
    }
}

/// A large transfer. Dropping it breaks it off.
pub(super) struct Transfer(Arc<TcpStream>);

impl Drop for Transfer {
    fn drop(&mut self) {
        let _has_ended =
            socket2::SockRef::from(&self.0).set_linger(Some(Duration::ZERO)).and(self.0.shutdown(Shutdown::Both));
    }
}

pub(super) struct Caller<'a> {
    host: &'a Host,
    echo: TcpStream,
    moved: Arc<AtomicU64>,
}

fn call(host: &Host, at: SocketAddr, kind: u8) -> io::Result<TcpStream> {
    let mut stream = host.space.inside(move || TcpStream::connect(at))?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    stream.write_all(&[kind]).map(|()| stream)
}

impl<'a> Caller<'a> {
    /// Connects to the port at which this host's node has opened the service.
    pub(super) fn connect(host: &'a Host, at: SocketAddr, service: &Service) -> io::Result<Self> {
        let caller = Self { host, echo: call(host, at, ECHO)?, moved: service.moved.clone() };
        caller.time_request().map(|_| caller)
    }

    /// Returns the milliseconds until one byte is back.
    pub(super) fn time_request(&self) -> io::Result<f64> {
        let began = Instant::now();
        (&self.echo).write_all(&[7])?;
        (&self.echo).read_exact(&mut [0])?;
        Ok(began.elapsed().as_secs_f64() * 1e3)
    }

    pub(super) fn time_requests(&self, time: Duration) -> io::Result<Vec<f64>> {
        let (began, mut times) = (Instant::now(), Vec::new());
        while began.elapsed() < time {
            times.push(self.time_request()?);
            thread::sleep(PAUSE);
        }
        Ok(times)
    }

    pub(super) fn start_transfer(&self, direction: Direction) -> io::Result<Transfer> {
        let stream = Arc::new(call(self.host, self.echo.peer_addr()?, direction as u8)?);
        let (running, moved) = (stream.clone(), self.moved.clone());
        thread::spawn(move || transfer(&running, direction == Direction::Up, &moved));
        Ok(Transfer(stream))
    }

    /// Returns the bytes of all transfers that have arrived.
    pub(super) fn count_moved(&self) -> u64 {
        self.moved.load(Relaxed)
    }
}
