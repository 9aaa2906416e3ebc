//! Asks the home router to forward ports, and to let IPv6 in.
//!
//! | a node | in |
//! |---|---|
//! | asks again in time, and in each new network | `forwarder`, `schedule` |
//! | speaks UPnP | `upnp` |
//! | speaks PCP and NAT-PMP | `pcp`, `nat_pmp` |
//! | reads what the router has answered | `answer` |

mod answer;
mod forwarder;
mod nat_pmp;
mod pcp;
mod schedule;
mod upnp;

use std::net::IpAddr;
use std::time::Duration;

use libp2p::{Multiaddr, identity::Keypair};
use neblo_behaviour::Clock;
use neblo_behaviour::internal::address_policy::{Facts, Mapping};
use tokio::sync::{oneshot, watch};
use tokio::task::AbortHandle;

use self::forwarder::Forwarder;
pub(crate) use self::forwarder::list_ports;
use crate::reachability::{Lease, Port, Refusal, RouterAnswer};

/// Lifetime that the node asks for. Ports of a node that has crashed close after it.
const LEASE_SECONDS: u32 = 3_600;
/// Time for the first answer in PCP and NAT-PMP, as in RFC 6886. It doubles with each try.
const FIRST_TIMEOUT: Duration = Duration::from_millis(250);
/// Tries in those protocols, which take 1.75 s. The router is in the same house, and the node asks again later.
const TRIES: u8 = 3;
/// The same once the router has answered for another port. A slow one is still busy with the repeats of that request.
const PATIENT_TRIES: u8 = 6;

/// The reason why a port is not forwarded.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Failure {
    /// The router does not speak this protocol.
    Silent,
    Refused(Refusal),
}

/// The port mappings that the node wants.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct MappingRequest {
    listening: Vec<Multiaddr>,
    /// For IPv4, and for IPv6.
    mappings: [Option<Mapping>; 2],
    /// The public IPv4 addresses at which ports may stay open. `None` allows any.
    allowed_hosts: Option<Vec<IpAddr>>,
    /// Whether the node is tied to one interface.
    is_bound: bool,
    /// Whether the node has no peer on the internet.
    is_cut_off: bool,
    /// Grows when the router may have forgotten the ports.
    round: u64,
}

/// The router's answers so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Report {
    pub(crate) v4: RouterAnswer,
    pub(crate) v6: RouterAnswer,
}

/// For each IP version, the latest answer and the mapping that it concerns.
pub(crate) type Answers = [(Option<Mapping>, RouterAnswer); 2];

/// The task that talks to the router. It ends with this value.
#[derive(Debug)]
pub(crate) struct Router {
    wanted: watch::Sender<MappingRequest>,
    answers: watch::Receiver<Answers>,
    closing: Option<oneshot::Sender<oneshot::Sender<()>>>,
    task: AbortHandle,
}

impl Router {
    /// Starts the task. It sends nothing until the node listens in a home network.
    pub(crate) fn start(identity: &Keypair, clock: Clock) -> Self {
        // After a crash, the node must ask for the same ports in the same name.
        let secret = blake3::derive_key("neblo 1 router", &identity.to_protobuf_encoding().unwrap_or_default());
        let (wanted, wished) = watch::channel(MappingRequest::default());
        let (reports, answers) = watch::channel(Answers::default());
        let (closing, closed) = oneshot::channel();
        let task = tokio::spawn(async move {
            let [mut v4, mut v6] = [false, true].map(|is_v6| Forwarder::new(is_v6, secret, clock.clone()));
            let forwarding = async {
                tokio::join!(v4.keep_forwarded(wished.clone(), &reports), v6.keep_forwarded(wished.clone(), &reports))
            };
            let _reply = tokio::select! {
                reply = closed => reply,
                _ = forwarding => return,
            };
            tokio::join!(v4.close(), v6.close());
        });
        Self { wanted, answers, closing: Some(closing), task: task.abort_handle() }
    }

    /// Asks for the mappings that the address policy chooses.
    pub(crate) fn request_mappings(&self, facts: &Facts) {
        self.wanted.send_modify(|wanted| {
            wanted.listening.clone_from(&facts.listening);
            wanted.mappings = [false, true].map(|is_v6| facts.choose_mapping(is_v6));
            wanted.allowed_hosts = facts.list_mappable_hosts();
            wanted.is_bound = facts.network.bound_interface.is_some();
        });
    }

    /// Says whether the node has no peer on the internet. A router that forwards nothing is then asked more often.
    pub(crate) fn set_cut_off(&self, is_cut_off: bool) {
        self.wanted.send_if_modified(|wanted| std::mem::replace(&mut wanted.is_cut_off, is_cut_off) != is_cut_off);
    }

    /// Asks for all ports again. The router may have restarted, or be another one with the same address.
    pub(crate) fn ask_again(&self) {
        self.wanted.send_modify(|wanted| wanted.round = wanted.round.wrapping_add(1));
    }

    /// Returns the answers for this network. A late one from before a VPN would give the home away.
    pub(crate) fn read_report(&self, facts: &Facts) -> Report {
        let answers = self.answers.borrow();
        let [v4, v6] = [false, true].map(|is_v6| match &answers[usize::from(is_v6)] {
            (mapping, answer) if *mapping == facts.choose_mapping(is_v6) => answer.clone(),
            _ => RouterAnswer::Awaited,
        });
        Report { v4, v6 }
    }

    pub(crate) fn watch_answers(&self) -> watch::Receiver<Answers> {
        self.answers.clone()
    }

    /// Closes all ports, and then drops `reply`.
    pub(crate) fn close(&mut self, reply: oneshot::Sender<()>) {
        let _has_ended = self.closing.take().map(|closing| closing.send(reply));
    }
}

impl Drop for Router {
    fn drop(&mut self) {
        self.task.abort();
    }
}
