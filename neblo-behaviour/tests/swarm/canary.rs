//! Checks what relays can read. The test records all bytes that reach a node after link encryption is removed. It searches them for words
//! that only the two ends and the leaders may know.

use std::collections::BTreeSet;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use libp2p::Transport;
use libp2p::core::muxing::{StreamMuxer, StreamMuxerBox, StreamMuxerEvent, SubstreamBox};
use neblo_behaviour::internal::{DirectoryEvent, HandleExt};
use neblo_protocol::interface::Announcement;

use super::search::{find, members_with_paths};
use super::*;

const NAME: &[u8] = b"canary-in-the-name-5f3a";
const QUERY: &[u8] = b"canary-in-the-query-91c7";
const CONTENT: &[u8] = b"canary-in-the-content-e04b";

/// The bytes read from one substream.
type Read = Arc<Mutex<Vec<u8>>>;

/// The bytes read by one node.
#[derive(Clone, Default)]
struct Tape(Arc<Mutex<Vec<Read>>>);

impl Tape {
    fn substream(&self) -> Read {
        let buffer = Read::default();
        self.0.lock().unwrap().push(buffer.clone());
        buffer
    }

    fn count(&self, word: &[u8]) -> usize {
        let substreams = self.0.lock().unwrap();
        let count_in = |read: &Read| read.lock().unwrap().windows(word.len()).filter(|window| *window == word).count();
        substreams.iter().map(count_in).sum()
    }

    fn holds(&self, word: &[u8]) -> bool {
        self.count(word) > 0
    }

    fn len(&self) -> usize {
        self.0.lock().unwrap().iter().map(|read| read.lock().unwrap().len()).sum()
    }
}

/// A muxer that records the bytes read from its substreams.
struct TapedMuxer {
    inner: StreamMuxerBox,
    tape: Tape,
}

struct TapedSubstream {
    inner: SubstreamBox,
    read: Read,
}

impl TapedMuxer {
    fn taped(&self, substream: Poll<io::Result<SubstreamBox>>) -> Poll<io::Result<TapedSubstream>> {
        substream.map_ok(|inner| TapedSubstream { inner, read: self.tape.substream() })
    }
}

impl StreamMuxer for TapedMuxer {
    type Substream = TapedSubstream;
    type Error = io::Error;

    fn poll_inbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<TapedSubstream>> {
        let substream = Pin::new(&mut self.inner).poll_inbound(cx);
        self.taped(substream)
    }

    fn poll_outbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<TapedSubstream>> {
        let substream = Pin::new(&mut self.inner).poll_outbound(cx);
        self.taped(substream)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_close(cx)
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
        Pin::new(&mut self.inner).poll(cx)
    }
}

impl AsyncRead for TapedSubstream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        let read = Pin::new(&mut self.inner).poll_read(cx, buf);
        if let Poll::Ready(Ok(len)) = read {
            self.read.lock().unwrap().extend_from_slice(&buf[..len]);
        }
        read
    }
}

impl AsyncWrite for TapedSubstream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_close(cx)
    }
}

/// Creates a swarm that records its links.
fn taped(net: &Testnet, tape: Tape) -> Swarm<Behaviour> {
    let machine = net.add_machine();
    let record = move |(peer, inner), _| (peer, StreamMuxerBox::new(TapedMuxer { inner, tape: tape.clone() }));
    let transport = Transport::boxed(Transport::map(machine.create_transport(machine.peer_id()), record));
    let mut swarm = Swarm::new(transport, machine.create_behaviour(), machine.peer_id(), machine.swarm_config());
    swarm.listen_on(machine.address()).unwrap();
    swarm
}

/// Answers every search with all rows.
fn answer_with_all_rows(handle: &Handle) {
    let (handle, mut directory) = (handle.clone(), handle.directory());
    tokio::spawn(async move {
        let mut rows = BTreeSet::new();
        while let Some(event) = directory.next().await {
            match event {
                DirectoryEvent::RowAdded { row, .. } => drop(rows.insert(row)),
                DirectoryEvent::RowRemoved { row } => drop(rows.remove(&row)),
                DirectoryEvent::RowsCleared => rows.clear(),
                DirectoryEvent::Asked { ask, .. } => handle.directory_answer(ask, rows.iter().copied().collect()),
                _ => {}
            }
        }
    });
}

async fn leaders(hosts: &[Handle]) -> BTreeSet<usize> {
    let mut leaders = BTreeSet::new();
    for (at, host) in hosts.iter().enumerate() {
        leaders.extend(host.status().await.unwrap().is_leader.then_some(at));
    }
    leaders
}

#[test]
fn no_relay_reads_name_query_or_content() {
    run(async |net| {
        let config = Config::default().with_subgroup_size(5).with_join_cost(JOIN_COST);
        let network = config.network_hash();
        net.configure(|_| config);
        let tapes: Vec<_> = (0..10).map(|_| Tape::default()).collect();
        let hosts = join_swarms(tapes.iter().map(|tape| taped(&net, tape.clone())).collect()).await;
        hosts.iter().for_each(answer_with_all_rows);
        let members = members_with_paths(&hosts).await;
        let (publisher, home) = members[0];
        let (requester, _) = *members.iter().find(|(_, subgroup)| *subgroup != home).expect("two subgroups");
        let mut led = leaders(&hosts).await;

        let announcement = Announcement { secret: [9; 32], payload: NAME.to_vec(), expiry_day: 40_000 };
        let _offer = announce(&hosts[publisher], announcement, true).await.unwrap();
        let mut hits = Vec::new();
        eventually(&net, async || {
            hits = find(&hosts[requester], QUERY).await;
            !hits.is_empty()
        })
        .await;
        assert_eq!(&hits[0].payload[..], NAME);

        // Long enough to put the word at every position of a record.
        let content = CONTENT.repeat(10_007);
        let mut incoming = hosts[publisher].incoming();
        let expected = content.clone();
        let server = tokio::spawn(async move {
            let mut stream = incoming.next().await.unwrap().accept().await.unwrap();
            let mut got = vec![0; expected.len()];
            stream.read_exact(&mut got).await.unwrap();
            assert!(got == expected);
            stream.write_all(&got).await.unwrap();
            stream.close().await.unwrap();
        });
        let mut stream = hosts[requester].connect(&hits[0], true).await.unwrap();
        stream.write_all(&content).await.unwrap();
        stream.flush().await.unwrap();
        let mut got = Vec::new();
        stream.read_to_end(&mut got).await.unwrap();
        assert!(got == content);
        server.await.unwrap();
        led.extend(leaders(&hosts).await);
        // The next candidate has a copy of the leader's table (paths paper §4), but cannot read it.
        eventually(&net, async || {
            for (at, host) in hosts.iter().enumerate() {
                if host.status().await.unwrap().copied_rows > 0 && !led.contains(&at) {
                    return true;
                }
            }
            false
        })
        .await;

        // The records do contain clear text: protocol names, and the query that leaders exchange.
        let urgent = format!("/neblo/1/{network}/urgent");
        for (at, tape) in tapes.iter().enumerate() {
            assert!(tape.holds(b"/multistream/1.0.0") && tape.holds(urgent.as_bytes()), "{at}: {} bytes", tape.len());
        }
        assert!(led.iter().any(|at| tapes[*at].holds(QUERY)), "the leaders' multicast was not taped");
        // Only the two ends may read the content. Leaders may also read names and queries. Each member gets a name once, in its catalogue.
        for (at, tape) in tapes.iter().enumerate() {
            assert!(!tape.holds(CONTENT), "{at} read content");
            assert!(led.contains(&at) || tape.count(NAME) == 1, "{at} read the name {} times", tape.count(NAME));
            assert!(led.contains(&at) || !tape.holds(QUERY), "{at} is no leader and read the query");
        }
        let ends = [publisher, requester];
        let relays = (0..hosts.len()).filter(|at| !ends.contains(at) && !led.contains(at));
        let carried: Vec<_> = relays.map(|at| (hosts[at].relayed_bytes(), tapes[at].len())).collect();
        // The relay that carried the stream recorded it twice, once from each side.
        let most = carried.iter().max().unwrap();
        assert!(most.0 >= 2 * content.len() as u64 && most.1 >= 2 * content.len(), "{carried:?}");
    });
}
