//! Fuzzes handshakes and records. The receiver takes what was sent, or a part from its start, and nothing else.

use std::pin::pin;
use std::sync::{Arc, Mutex};

use futures::executor::block_on;
use futures::{AsyncReadExt, AsyncWriteExt, FutureExt};

use super::testing::{Pipe, duplex, initiate, respond};
use crate::swarm::keys::SwarmKeys;
use neblo_fuzz::{Inputs, Run};
use neblo_protocol::interface::PublicationId;
use neblo_protocol::seal::Keys;

const ID: PublicationId = PublicationId([5; 32]);
const WINDOW: usize = 1 << 20;

fn keys() -> ([u8; 32], [u8; 32]) {
    SwarmKeys::new(libp2p_identity::Keypair::generate_ed25519()).generate(&mut rand::rng())
}

/// Damages the bytes in transit, and ends the stream after them. Returns whether the receiver gets all that was sent.
fn damage(inputs: &mut Inputs, pipe: &Arc<Mutex<Pipe>>) -> bool {
    let mut pipe = pipe.lock().unwrap();
    let sent: Vec<u8> = pipe.queue.drain(..).collect();
    let arrives = inputs.draw(std::slice::from_ref(&sent));
    let whole = arrives.starts_with(&sent);
    pipe.queue.extend(arrives);
    pipe.end();
    whole
}

/// Damages one of the two messages of a handshake.
fn shake_hands(inputs: &mut Inputs, (secret, public): &([u8; 32], [u8; 32])) -> bool {
    let (a, b) = duplex(WINDOW);
    let (first, second) = (b.read.clone(), a.read.clone());
    let mut requester = pin!(initiate(a, ID, public));
    assert!(requester.as_mut().now_or_never().is_none());
    if inputs.below(2) == 0 {
        let whole = damage(inputs, &first);
        let accepted = block_on(respond(b, ID, secret)).is_ok();
        assert_eq!(accepted, whole, "the first message");
        return accepted;
    }
    let publisher = block_on(respond(b, ID, secret)).unwrap();
    let whole = damage(inputs, &second);
    let accepted = block_on(requester).is_ok();
    assert_eq!(accepted, whole, "the second message");
    drop(publisher);
    accepted
}

/// Damages the records of a short stream.
fn receive(inputs: &mut Inputs, (secret, public): &([u8; 32], [u8; 32])) -> bool {
    let (a, b) = duplex(WINDOW);
    let pipe = b.read.clone();
    let (a, b) = block_on(futures::future::join(initiate(a, ID, public), respond(b, ID, secret)));
    let (mut a, mut b) = (a.unwrap(), b.unwrap());
    let sent: Vec<u8> = (0..inputs.below(3_000)).map(|at| at as u8).collect();
    block_on(a.write_all(&sent)).unwrap();
    // This sends the end, which nobody acknowledges yet.
    assert!(a.close().now_or_never().is_none());
    let whole = damage(inputs, &pipe);
    let mut got = Vec::new();
    let accepted = block_on(b.read_to_end(&mut got)).is_ok();
    assert_eq!(accepted, whole);
    assert!(sent.starts_with(&got) && (!accepted || got == sent));
    accepted
}

fn fuzz_all(run: Run) {
    let keys = keys();
    run.repeat("handshake", |inputs| shake_hands(inputs, &keys));
    run.repeat("session records", |inputs| receive(inputs, &keys));
}

#[test]
fn sessions_withstand_damaged_bytes() {
    fuzz_all(Run::Quick);
}

#[test]
#[ignore = "takes NEBLO_FUZZ_SECONDS for each parser"]
fn sessions_withstand_damaged_bytes_for_long() {
    fuzz_all(Run::long());
}
