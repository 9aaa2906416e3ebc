//! Limits on the traffic that this node relays for others. Circuits carry frames, and streams only if no direct connection opens.
//!
//! A circuit carries any number of bytes, as the streams do that a member relays. So a reservation is only for members (`relay_clients`).

use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use libp2p::{Multiaddr, PeerId, relay};
use neblo_protocol::context::Time;
use neblo_protocol::rate::{Bucket, Limit};

/// Lifetime of a reservation. It ends sooner with the connection. Libp2p compares the end with the home node's clock, which
/// may be days off. And a relay without room refuses renewals.
const RESERVATION_LASTS: Duration = Duration::from_secs(30 * 24 * 3_600);
/// Most concurrent circuits.
const MAX_CIRCUITS: usize = 512;
/// Most concurrent circuits of one peer.
const MAX_CIRCUITS_PER_PEER: usize = 64;
/// Lifetime of a circuit.
const CIRCUIT_LASTS: Duration = Duration::from_secs(24 * 3_600);
/// Bytes that a circuit carries if the user limits relayed traffic. libp2p cannot slow a circuit down, so this node ends it and admits
/// the next one in time. A member sends about 10 MB of frames a day over all its links.
const CIRCUIT_BYTES: u64 = 4 << 20;
/// Circuits that one peer may open at once. A joining home node opens one to each neighbour.
const BURST_PER_PEER: u32 = 64;
/// After that, the peer may open one circuit in this time.
const CIRCUIT_A_PEER_EVERY: Duration = Duration::from_secs(10);
/// Circuits that may open at once when relayed bytes are limited. As many as one peer may open.
const BURST: u64 = BURST_PER_PEER as u64;

/// Time in which a circuit's bytes fit this limit on relayed traffic.
fn time_for_one(rate: u64) -> Duration {
    Duration::from_secs_f64(CIRCUIT_BYTES as f64 / rate.max(1) as f64)
}

/// Admits circuits at the rate at which their bytes fit the limit on relayed traffic.
fn admit_within(rate: u64) -> impl FnMut(PeerId, &Multiaddr, Instant) -> bool + Send {
    let limit = Limit { per_second: rate.max(1), burst: BURST * CIRCUIT_BYTES };
    let (mut start, mut bucket) = (None, Bucket::new(limit, Time::default()));
    // libp2p passes the time of the system's clock.
    move |_, _, now| {
        let passed = now.saturating_duration_since(*start.get_or_insert(now));
        bucket.take(Time::default() + passed, limit, CIRCUIT_BYTES)
    }
}

/// Returns the settings of a relay with these limits.
pub(super) fn relay_config(connections: u32, relay_rate: Option<u64>) -> relay::Config {
    let mut config = relay::Config {
        // Three quarters of the connections may be incoming. An eighth stays free for newcomers and dialable members.
        max_reservations: connections as usize * 5 / 8,
        max_reservations_per_peer: 4,
        reservation_duration: RESERVATION_LASTS,
        reservation_rate_limiters: Vec::new(),
        max_circuits: MAX_CIRCUITS,
        max_circuits_per_peer: MAX_CIRCUITS_PER_PEER,
        max_circuit_duration: CIRCUIT_LASTS,
        // No limit.
        max_circuit_bytes: 0,
        circuit_src_rate_limiters: Vec::new(),
    };
    // A download needs another circuit as soon as the last one has carried its bytes.
    let every = relay_rate.map_or(CIRCUIT_A_PEER_EVERY, |rate| time_for_one(rate).min(CIRCUIT_A_PEER_EVERY));
    if let Some(burst) = NonZeroU32::new(BURST_PER_PEER) {
        config = config.reservation_rate_per_peer(burst, CIRCUIT_A_PEER_EVERY).circuit_src_per_peer(burst, every);
    }
    if let Some(rate) = relay_rate {
        config.max_circuit_bytes = CIRCUIT_BYTES;
        config.circuit_src_rate_limiters.push(Box::new(admit_within(rate)));
    }
    config
}

#[cfg(test)]
mod tests {
    use neblo_behaviour::Clock;

    use super::*;

    /// libp2p's client renews after three quarters of the time that its own clock shows.
    #[test]
    fn a_home_node_with_a_wrong_clock_keeps_its_relay() {
        let lasts = relay_config(256, None).reservation_duration;
        let week = Duration::from_secs(7 * 24 * 3_600);
        assert!(lasts > week, "its clock is ahead");
        assert!((lasts + week) * 3 / 4 < lasts, "its clock is behind");
    }

    #[test]
    fn circuits_are_admitted_as_fast_as_their_bytes_fit_the_limit() {
        let mut admits = admit_within(1 << 20);
        let (peer, address, start) = (PeerId::random(), Multiaddr::empty(), Clock::system().now());
        let mut admitted = |at: u64, tries: usize| {
            (0..tries).filter(|_| admits(peer, &address, start + Duration::from_secs(at))).count()
        };
        assert_eq!(admitted(0, 100), 64);
        // Each circuit may carry 4 MiB; the limit is 1 MiB a second.
        assert_eq!(admitted(8, 100), 2);
        assert_eq!(admitted(10_000, 100), 64);
    }

    #[test]
    fn a_relay_limits_the_requests_of_each_peer_and_with_a_rate_those_of_all() {
        let (peer, address, now) = (PeerId::random(), Multiaddr::empty(), Clock::system().now());
        let count_admitted = |limiters: &mut [Box<dyn relay::RateLimiter>], peers: &[PeerId]| {
            peers
                .iter()
                .filter(|peer| limiters.iter_mut().all(|limiter| limiter.try_next(**peer, &address, now)))
                .count()
        };
        let (one, many) = ([peer; 100], [(); 100].map(|()| PeerId::random()));
        let mut unlimited = relay_config(256, None);
        assert_eq!(count_admitted(&mut unlimited.reservation_rate_limiters, &one), 64);
        assert_eq!(count_admitted(&mut unlimited.circuit_src_rate_limiters, &one), 64);
        assert_eq!(count_admitted(&mut unlimited.circuit_src_rate_limiters, &many), 100);
        let mut limited = relay_config(256, Some(1 << 20));
        assert_eq!(count_admitted(&mut limited.circuit_src_rate_limiters, &many), 64);
        assert_eq!(limited.max_circuit_bytes, 4 << 20);
    }
}
