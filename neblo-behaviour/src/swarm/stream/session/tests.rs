//! Sessions over an in-memory stream that is slow, has small buffers and can be cut.

use std::io::{self, ErrorKind};

use futures::executor::{LocalPool, block_on};
use futures::future::{RemoteHandle, join, join3};
use futures::task::LocalSpawnExt;
use futures::{AsyncRead, AsyncReadExt, AsyncWriteExt, FutureExt};
use neblo_protocol::interface::PublicationId;
use neblo_protocol::seal::Keys;

use super::record::{LARGE, SMALL};
use super::testing::{End, duplex, initiate, respond};
use super::*;
use crate::swarm::keys::SwarmKeys;

const ID: PublicationId = PublicationId([5; 32]);

fn sessions_over(a: End, b: End) -> (Session<End>, Session<End>) {
    let keys = SwarmKeys::new(libp2p_identity::Keypair::generate_ed25519());
    let (secret, public) = keys.generate(&mut rand::rng());
    let (a, b) = block_on(join(initiate(a, ID, &public), respond(b, ID, &secret)));
    (a.unwrap(), b.unwrap())
}

fn sessions(window: usize) -> (Session<End>, Session<End>) {
    let (a, b) = duplex(window);
    sessions_over(a, b)
}

fn bytes(len: usize) -> Vec<u8> {
    (0..len).map(|at| (at as u32).wrapping_mul(2_654_435_761).to_le_bytes()[3]).collect()
}

#[test]
fn bytes_arrive_and_the_end_is_acknowledged() {
    for (window, len) in [(700, 100_000), (64 * 1024, 1_000_000), (1 << 20, 0), (1 << 20, 1), (1 << 20, 16_364)] {
        let (mut a, mut b) = sessions(window);
        let sent = bytes(len);
        let mut got = Vec::new();
        let (written, read) = block_on(join(
            async {
                a.write_all(&sent).await?;
                a.close().await
            },
            b.read_to_end(&mut got),
        ));
        written.unwrap();
        read.unwrap();
        assert_eq!(got, sent);
    }
}

#[test]
fn a_stream_cut_without_its_end_is_an_error() {
    let (mut a, mut b) = sessions(1 << 20);
    block_on(a.write_all(b"half")).unwrap();
    block_on(a.flush()).unwrap();
    drop(a);
    let mut got = Vec::new();
    assert_eq!(block_on(b.read_to_end(&mut got)).unwrap_err().kind(), ErrorKind::UnexpectedEof);
    assert_eq!(got, b"half");
    assert!(block_on(b.close()).is_err());
}

#[test]
fn the_last_bytes_arrive_although_their_sender_reads_no_more() {
    for closes in [false, true] {
        let (mut a, mut b) = sessions(1 << 20);
        block_on(a.write_all(b"goodbye")).unwrap();
        assert!(a.close().now_or_never().is_none());
        drop(a);
        block_on(b.write_all(b"one more request")).unwrap();
        block_on(async { if closes { b.close().await } else { b.flush().await } }).unwrap_err();
        assert_eq!(block_on(read_all(&mut b)).unwrap(), b"goodbye");
        block_on(b.write_all(b"too late")).unwrap_err();
    }
}

/// A relay ends its direction and drops the substream. Yamux then sends no reset.
#[test]
fn a_blocked_write_fails_when_the_neighbour_ends_the_substream() {
    let (mut here, mut there) = sessions(4 * SMALL);
    assert!(here.write_all(&bytes(1 << 20)).now_or_never().is_none());
    there.write_all(b"last words").now_or_never().unwrap().unwrap();
    there.flush().now_or_never().unwrap().unwrap();
    there.io.end_writing();
    assert_eq!(here.flush().now_or_never().unwrap().unwrap_err().kind(), ErrorKind::BrokenPipe);
    let mut last = [0; 10];
    here.read_exact(&mut last).now_or_never().unwrap().unwrap();
    assert_eq!(&last, b"last words");
}

#[test]
fn an_end_that_is_not_acknowledged_is_an_error() {
    let (mut a, b) = sessions(1 << 20);
    let (closed, ()) = block_on(join(
        async {
            a.write_all(b"x").await?;
            a.close().await
        },
        async { drop(b) },
    ));
    assert!(closed.is_err());
}

#[test]
fn one_side_may_end_and_still_read_the_answer() {
    let (mut a, mut b) = sessions(1 << 16);
    let answer = bytes(400_000);
    let (asked, answered) = block_on(join(
        async {
            a.write_all(b"question").await?;
            a.close().await?;
            let mut got = Vec::new();
            a.read_to_end(&mut got).await?;
            Ok::<_, io::Error>(got)
        },
        async {
            let mut got = Vec::new();
            b.read_to_end(&mut got).await?;
            b.write_all(&answer).await?;
            b.close().await?;
            Ok::<_, io::Error>(got)
        },
    ));
    assert_eq!(asked.unwrap(), answer);
    assert_eq!(answered.unwrap(), b"question");
}

#[test]
fn both_sides_may_write_more_than_fits_and_end_at_once() {
    let (mut a, mut b) = sessions(4096);
    let (left, right) = (bytes(200_000), bytes(300_000));
    async fn talk(session: &mut Session<End>, say: &[u8]) -> io::Result<Vec<u8>> {
        session.write_all(say).await?;
        session.close().await?;
        let mut got = Vec::new();
        session.read_to_end(&mut got).await?;
        Ok(got)
    }
    // With a small window both sides block in `write_all` until one reads. Split halves do both at once.
    async fn talk_split(session: Session<End>, say: &[u8]) -> io::Result<Vec<u8>> {
        let (mut read, mut write) = session.split();
        let mut got = Vec::new();
        let (written, read) = join(
            async {
                write.write_all(say).await?;
                write.close().await
            },
            read.read_to_end(&mut got),
        )
        .await;
        written.and(read)?;
        Ok(got)
    }
    let (one, other) = block_on(join(talk_split(a, &left), talk_split(b, &right)));
    assert_eq!((one.unwrap(), other.unwrap()), (right.clone(), left.clone()));

    (a, b) = sessions(1 << 20);
    let (one, other) = block_on(join(talk(&mut a, &left), talk(&mut b, &right)));
    assert_eq!((one.unwrap(), other.unwrap()), (right, left));
}

/// Spawns a task and runs the pool until nothing moves.
fn spawn<T: 'static>(pool: &mut LocalPool, work: impl Future<Output = T> + 'static) -> RemoteHandle<T> {
    let spawned = pool.spawner().spawn_local_with_handle(work).unwrap();
    pool.run_until_stalled();
    spawned
}

async fn read_all(mut from: impl AsyncRead + Unpin) -> io::Result<Vec<u8>> {
    let mut got = Vec::new();
    from.read_to_end(&mut got).await.map(|_| got)
}

#[test]
fn one_task_reads_while_another_closes_or_stops_closing() {
    for gives_up in [false, true] {
        let pool = &mut LocalPool::new();
        let (a, mut b) = sessions(1 << 16);
        let (read, mut write) = a.split();
        let read = spawn(pool, read_all(read));
        let closing = async move { write.close().await };
        let closed = match gives_up {
            true => closing.now_or_never().map(|_| unreachable!("nobody has read")),
            false => Some(spawn(pool, closing)),
        };
        let answered = spawn(pool, async move {
            b.write_all(b"answer").await?;
            b.close().await
        });
        assert_eq!(read.now_or_never().expect("an answer").unwrap(), b"answer");
        answered.now_or_never().expect("an acknowledgement").unwrap();
        if let Some(closed) = closed {
            closed.now_or_never().expect("an acknowledgement").unwrap();
        }
    }
}

#[test]
fn one_task_acknowledges_the_end_while_another_writes() {
    let pool = &mut LocalPool::new();
    let (a, b) = sessions(4096);
    let (read, mut write) = a.split();
    let (b_read, mut b_write) = b.split();
    let read = spawn(pool, read_all(read));
    write.write_all(&bytes(100_000)).now_or_never().expect("room").unwrap();
    assert!(write.flush().now_or_never().is_none());
    // The reader sees the end and waits until it can acknowledge it. Then the writer waits too.
    assert!(b_write.close().now_or_never().is_none());
    pool.run_until_stalled();
    let written = spawn(pool, async move { write.flush().await });
    let _reading = spawn(pool, read_all(b_read));
    written.now_or_never().expect("room").unwrap();
    assert_eq!(read.now_or_never().expect("the end").unwrap(), b"");
}

#[test]
fn only_two_sizes_are_seen_on_the_wire_and_nothing_in_clear() {
    let (a, b) = duplex(1 << 20);
    let wire = a.write.clone();
    let (mut a, mut b) = sessions_over(a, b);
    let from = wire.lock().unwrap().passed.len();
    assert_eq!(from, 2 + 96);
    let canary = b"neblo-canary".repeat(3_000);
    let mut got = Vec::new();
    let (written, read) = block_on(join(
        async {
            for (at, chunk) in canary.chunks(7_001).enumerate() {
                a.write_all(chunk).await?;
                if at % 2 == 0 {
                    a.flush().await?;
                }
                a.write_all(b"short").await?;
                a.flush().await?;
            }
            a.close().await
        },
        b.read_to_end(&mut got),
    ));
    written.unwrap();
    read.unwrap();
    let wire = wire.lock().unwrap();
    let mut rest = &wire.passed[from..];
    let mut seen = [0, 0];
    while let Some(tag) = rest.first() {
        seen[usize::from(*tag)] += 1;
        rest = &rest[if *tag == 0 { SMALL } else { LARGE }..];
    }
    assert!(seen[0] > 0 && seen[1] > 0);
    assert!(!wire.passed.windows(6).any(|window| window == b"canary"));
}

#[test]
fn a_changed_byte_is_noticed() {
    let (a, b) = duplex(1 << 20);
    let wire = a.write.clone();
    let (mut a, mut b) = sessions_over(a, b);
    block_on(a.write_all(b"truth")).unwrap();
    block_on(a.flush()).unwrap();
    wire.lock().unwrap().queue[500] ^= 1;
    assert_eq!(block_on(b.read(&mut [0; 8])).unwrap_err().kind(), ErrorKind::InvalidData);
}

#[test]
fn the_wrong_key_and_the_wrong_publication_are_refused() {
    let keys = SwarmKeys::new(libp2p_identity::Keypair::generate_ed25519());
    let (secret, public) = keys.generate(&mut rand::rng());
    let (a, b) = duplex(1 << 10);
    let (a, b) = block_on(join(initiate(a, ID, &[9; 32]), respond(b, ID, &secret)));
    assert!(a.is_err() && b.is_err());
    let (a, b) = duplex(1 << 10);
    let (a, b) = block_on(join(initiate(a, PublicationId([6; 32]), &public), respond(b, ID, &secret)));
    assert!(a.is_err() && b.is_err());
}

#[test]
fn early_data_arrives_once_accepted_and_is_hidden_in_one_length() {
    let keys = SwarmKeys::new(libp2p_identity::Keypair::generate_ed25519());
    let (secret, public) = keys.generate(&mut rand::rng());
    assert!(Initiator::new(ID, &public, None, &[1; MAX_EARLY_DATA + 1]).is_err());
    for (early, accepts) in [(0, true), (1, true), (MAX_EARLY_DATA, true), (MAX_EARLY_DATA, false)] {
        let (mut a, b) = duplex(1 << 10);
        let early = bytes(early);
        let handshake = Initiator::new(ID, &public, None, &early).unwrap();
        assert_eq!(handshake.first_message().len(), 2 + 96);
        block_on(a.write_all(handshake.first_message())).unwrap();
        let (asked, answered) = block_on(join(
            handshake.finish(Clock::system(), a),
            super::respond(Clock::system(), b, ID, &secret, Some([7; 16]), accepts),
        ));
        let (is_accepted, got) = (asked.unwrap().1, answered.unwrap().1);
        assert_eq!(is_accepted, accepts && !early.is_empty());
        assert_eq!(got, if accepts { early } else { Vec::new() });
    }
}

/// A relay may record the first message, and repeat it on a stream of its own.
#[test]
fn a_first_message_is_worth_nothing_on_another_stream() {
    let keys = SwarmKeys::new(libp2p_identity::Keypair::generate_ed25519());
    let (secret, public) = keys.generate(&mut rand::rng());
    for (ticket, is_accepted) in [([7; 16], true), ([8; 16], false)] {
        let (mut a, b) = duplex(1 << 10);
        let handshake = Initiator::new(ID, &public, Some([7; 16]), b"early").unwrap();
        block_on(a.write_all(handshake.first_message())).unwrap();
        let (asked, answered) = block_on(join(
            handshake.finish(Clock::system(), a),
            super::respond(Clock::system(), b, ID, &secret, Some(ticket), true),
        ));
        assert_eq!((asked.is_ok(), answered.is_ok()), (is_accepted, is_accepted));
    }
}

#[test]
fn a_handshake_without_payload_is_accepted() {
    let keys = SwarmKeys::new(libp2p_identity::Keypair::generate_ed25519());
    let (secret, public) = keys.generate(&mut rand::rng());
    let prologue = [b"neblo 1".as_slice(), &[VERSION], &ID.0].concat();
    let params = "Noise_NK_25519_ChaChaPoly_BLAKE2s".parse().unwrap();
    let builder = snow::Builder::new(params).prologue(&prologue).unwrap().remote_public_key(&public).unwrap();
    let mut old = builder.build_initiator().unwrap();
    let mut message = [0; 50];
    assert_eq!(old.write_message(&[], &mut message[2..]).unwrap(), 48);
    message[1] = 48;
    let (mut a, b) = duplex(1 << 10);
    let (answer, answered) = block_on(join(
        async {
            a.write_all(&message).await?;
            let mut len = [0; 2];
            a.read_exact(&mut len).await?;
            let mut answer = vec![0; usize::from(u16::from_be_bytes(len))];
            a.read_exact(&mut answer).await?;
            Ok::<_, io::Error>(answer)
        },
        super::respond(Clock::system(), b, ID, &secret, Some([7; 16]), true),
    ));
    assert!(answered.unwrap().1.is_empty());
    let answer = answer.unwrap();
    assert!(answer.len() <= 96);
    old.read_message(&answer, &mut [0; 96]).unwrap();
    assert!(old.is_handshake_finished());
}

#[test]
fn hostile_bytes_never_panic() {
    for seed in 0..200u32 {
        let (a, b) = duplex(1 << 20);
        let (mut raw, wire) = (a, b.read.clone());
        let noise = bytes(1 + (seed as usize * 37) % 3_000);
        let keys = SwarmKeys::new(libp2p_identity::Keypair::generate_ed25519());
        let (secret, _) = keys.generate(&mut rand::rng());
        let (_, answered, ()) =
            block_on(join3(async { raw.write_all(&noise).await }, respond(b, ID, &secret), async {
                wire.lock().unwrap().end();
            }));
        assert!(answered.is_err());
    }
}

/// Prints a measurement instead of asserting. Run it with `--release --ignored --nocapture`.
#[test]
#[ignore = "a measurement"]
fn speed_in_memory() {
    let (mut a, mut b) = sessions(1 << 20);
    let chunk = bytes(1 << 20);
    let start = Clock::system().now();
    let total = 512;
    block_on(join(
        async {
            for _ in 0..total {
                a.write_all(&chunk).await.unwrap();
            }
            a.close().await.unwrap();
        },
        async {
            let mut buf = vec![0; 1 << 18];
            while b.read(&mut buf).await.unwrap() > 0 {}
        },
    ));
    println!("{:.0} MiB/s, both ends on one core", f64::from(total) / Clock::system().elapsed(start).as_secs_f64());
}
