//! A cable between two namespaces that delays packets and loses some. Many kernels lack `netem`, so threads do that.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::{Duration, Instant};

use rand::RngExt;
use tun_tap::{Iface, Mode};

use super::space::Space;

/// Most frames on their way in one direction. Further ones are lost.
const MAX_FRAMES: usize = 8192;
const ETHERNET_HEADER: usize = 14;
const MTU: usize = 1500;
/// The type of the frames that find a neighbour. Losing one would cost a second.
const ARP: [u8; 2] = [8, 6];

/// The delay and loss of packets, in each direction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Faults {
    pub(crate) delay: Duration,
    /// The share that is lost.
    pub(crate) loss: f64,
    /// So many are lost in a row.
    pub(crate) burst: u32,
}

/// Its threads run until the program ends.
#[derive(Debug)]
pub(crate) struct Wire {
    mtu: Arc<AtomicUsize>,
}

impl Wire {
    /// Gives each namespace a device of that name, which is still down.
    pub(crate) fn lay(ends: [(&Space, &str); 2], faults: Faults) -> Result<Self, String> {
        let [one, other] = ends.map(|(space, name)| {
            let name = name.to_owned();
            let device = space.inside(move || Iface::without_packet_info(&name, Mode::Tap));
            device.map(Arc::new).map_err(|error| format!("/dev/net/tun: {error}"))
        });
        let (one, other, wire) = (one?, other?, Self { mtu: Arc::new(MTU.into()) });
        wire.carry(one.clone(), other.clone(), faults);
        wire.carry(other, one, faults);
        Ok(wire)
    }

    /// Drops larger packets from now on, and tells nobody.
    pub(crate) fn set_mtu(&self, bytes: usize) {
        self.mtu.store(bytes, Relaxed);
    }

    fn carry(&self, from: Arc<Iface>, to: Arc<Iface>, faults: Faults) {
        let ((sender, frames), mtu) = (sync_channel(MAX_FRAMES), self.mtu.clone());
        thread::spawn(move || {
            let (mut frame, mut to_lose, mut rng) = ([0; ETHERNET_HEADER + MTU], 0, rand::rng());
            while let Ok(len) = from.recv(&mut frame) {
                if rng.random_bool(faults.loss / f64::from(faults.burst)) {
                    to_lose += faults.burst;
                }
                if to_lose > 0 && frame[12..ETHERNET_HEADER] != ARP {
                    to_lose -= 1;
                } else if len <= ETHERNET_HEADER + mtu.load(Relaxed) {
                    let _is_full = sender.try_send((Instant::now() + faults.delay, frame[..len].to_vec()));
                }
            }
        });
        thread::spawn(move || {
            for (due, frame) in frames {
                thread::sleep(due.saturating_duration_since(Instant::now()));
                let _is_down = to.send(&frame);
            }
        });
    }
}
