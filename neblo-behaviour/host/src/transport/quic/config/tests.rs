//! Runs two connections with our settings on a lossy line, without sockets and on virtual time.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::time::Instant;

use neblo_behaviour::Config;
use noq_proto::{Connection, ConnectionHandle, DatagramEvent, Dir, EcnCodepoint, FourTuple};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::*;

/// Packets that one system call of Linux takes.
const BATCH: NonZeroUsize = NonZeroUsize::new(10).unwrap();

struct End {
    address: SocketAddr,
    endpoint: noq_proto::Endpoint,
    connection: Option<(ConnectionHandle, Connection)>,
    /// Packets on their way to this end, by their time of arrival.
    inbox: BTreeMap<Instant, Vec<Vec<u8>>>,
}

impl End {
    fn new(address: &str, server: Option<ServerConfig>) -> Self {
        let endpoint = noq_proto::Endpoint::new(Arc::default(), server.map(Arc::new), false);
        Self { address: address.parse().unwrap(), endpoint, connection: None, inbox: BTreeMap::new() }
    }

    fn receive(&mut self, now: Instant, from: SocketAddr) {
        let later = self.inbox.split_off(&(now + Duration::from_nanos(1)));
        for packet in std::mem::replace(&mut self.inbox, later).into_values().flatten() {
            let path = FourTuple::new(from, None);
            match self.endpoint.handle(now, path, Some(EcnCodepoint::Ect0), packet[..].into(), &mut Vec::new()) {
                Some(DatagramEvent::NewConnection(incoming)) => {
                    self.connection = self.endpoint.accept(incoming, now, &mut Vec::new(), None).ok();
                }
                Some(DatagramEvent::ConnectionEvent(_, event)) => {
                    self.connection.as_mut().unwrap().1.handle_event(event)
                }
                _ => {}
            }
        }
    }

    /// Runs the timers, and returns the packets that leave now.
    fn transmit(&mut self, now: Instant) -> Vec<Vec<u8>> {
        let Some((handle, connection)) = &mut self.connection else { return Vec::new() };
        connection.handle_timeout(now);
        while let Some(event) = connection.poll_endpoint_events() {
            self.endpoint.handle_event(*handle, event).into_iter().for_each(|event| connection.handle_event(event));
        }
        let mut packets = Vec::new();
        let mut buffer = Vec::new();
        while let Some(transmit) = connection.poll_transmit(now, BATCH, &mut buffer) {
            let size = transmit.segment_size.unwrap_or(transmit.size);
            packets.extend(buffer[..transmit.size].chunks(size).map(<[u8]>::to_vec));
            buffer.clear();
        }
        packets
    }

    fn write(&mut self, bytes: &[u8]) {
        let Some((_, connection)) = &mut self.connection else { return };
        if let Some(stream) = connection.streams().open(Dir::Bi) {
            let _is_full = connection.send_stream(stream).write(bytes);
        }
    }

    fn find_next_event(&self) -> Option<Instant> {
        let timeout = self.connection.as_ref().and_then(|(_, connection)| connection.poll_timeout());
        self.inbox.keys().next().copied().into_iter().chain(timeout).min()
    }

    fn is_connected(&self) -> bool {
        self.connection.as_ref().is_some_and(|(_, connection)| !connection.is_handshaking() && !connection.is_closed())
    }
}

/// Plays the first seconds of a connection, whose line fails after a few packets. Returns whether both ends are connected then.
fn connect_over_lossy_line(seed: u64, config: &QuicConfig) -> bool {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut now = config.clock.now();
    let end = now + Duration::from_secs(5);
    let mut client = End::new("192.0.2.1:4000", None);
    let server = End::new("192.0.2.2:4000", Some(config.choose_server(client.address.ip())));
    let settings = config.choose_client(server.address.ip());
    client.connection = Some(client.endpoint.connect(now, settings, server.address, "l").unwrap());
    let mut ends = [server, client];
    let loss = rng.random_range(0.0..0.5);
    let longest_delay = Duration::from_millis(1 << rng.random_range(0..7));
    let mut packets_before_blackout = rng.random_range(4..30);
    while now < end {
        ends.reverse();
        let [sender, receiver] = &mut ends;
        sender.receive(now, receiver.address);
        if rng.random_bool(0.1) {
            sender.write(&[0; 200][..rng.random_range(1..200)]);
        }
        for packet in sender.transmit(now) {
            if packets_before_blackout > 0 && !rng.random_bool(loss) {
                packets_before_blackout -= 1;
                let delay = longest_delay.mul_f64(rng.random());
                receiver.inbox.entry(now + delay).or_default().push(packet);
            }
        }
        now = ends.iter().filter_map(End::find_next_event).min().unwrap_or(end).max(now);
        if rng.random_bool(0.1) {
            // A busy computer runs several timers at once.
            now += Duration::from_millis(rng.random_range(0..200));
        }
    }
    ends.iter().all(End::is_connected)
}

fn create_config() -> QuicConfig {
    let windows = QuicWindows::of(&Config::default());
    QuicConfig::new(&Keypair::generate_ed25519(), windows, Clock::system(), Default::default()).unwrap()
}

/// Plays a connection without losses, and returns its first packet.
fn connect(config: &QuicConfig) -> Vec<u8> {
    let mut now = config.clock.now();
    let mut client = End::new("192.0.2.1:4000", None);
    let server = End::new("192.0.2.2:4000", Some(config.choose_server(client.address.ip())));
    let settings = config.choose_client(server.address.ip());
    client.connection = Some(client.endpoint.connect(now, settings, server.address, "l").unwrap());
    let (mut ends, mut first) = ([server, client], None);
    for _ in 0..20 {
        ends.reverse();
        let [sender, receiver] = &mut ends;
        sender.receive(now, receiver.address);
        let packets = sender.transmit(now);
        first = first.or(packets.first().cloned());
        now += Duration::from_millis(10);
        receiver.inbox.insert(now, packets);
    }
    assert!(ends.iter().all(End::is_connected));
    first.unwrap()
}

#[test]
fn a_dial_shows_no_token_and_no_ticket_of_an_earlier_peer() {
    let mut config = create_config();
    // Other implementations hand out tokens.
    config.server.validation_token.sent(2);
    connect(&config);
    let initial = connect(&config);
    // Flags, version and two connection ids with their lengths come before the length of the token (RFC 9000, section 17.2.2).
    let source_at = 6 + usize::from(initial[5]);
    assert_eq!(initial[source_at + 1 + usize::from(initial[source_at])], 0);

    let tls = configure_client_tls(&Keypair::generate_ed25519()).unwrap();
    assert_eq!(format!("{:?}", tls.resumption), format!("{:?}", Resumption::disabled()));
}

/// The library has no getters for these.
#[test]
fn a_connection_hides_its_round_trip_and_buffers_nothing_outside_the_budget() {
    let config = create_config();
    for peer in ["192.0.2.1", "127.0.0.1"].map(|host| host.parse().unwrap()) {
        let (client, server) =
            (format!("{:?}", config.choose_client(peer)), format!("{:?}", config.choose_server(peer)));
        for setting in ["allow_spin: false", "max_concurrent_uni_streams: 0,", "datagram_receive_buffer_size: None"] {
            assert!(client.contains(setting) && server.contains(setting), "{setting}");
        }
        for setting in ["max_incoming: 256,", "incoming_buffer_size: 16384,"] {
            assert!(server.contains(setting), "{setting}");
        }
    }
}

#[test]
fn lost_packets_never_make_the_library_panic() {
    let config = create_config();
    let connected = (0..300).filter(|seed| connect_over_lossy_line(*seed, &config)).count();
    assert!(connected > 100, "{connected}");
}
