//! The tree of a group, built as in Scribe. A join travels towards the group's address. The first node on its way stops it, takes the
//! sender as a child, and joins in turn. The owner of the address becomes the root.
//!
//! The tree follows the direct routes, and a join names its child anyway. So only the author of a message hides.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use neblo_behaviour::{Ask, Delivery, Handle, OverlayAddr, Passage, Responder, Transit};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

/// Port for joins, which travel towards the group's address.
const JOINS: u16 = 6000;
/// Port for messages, which travel down the tree.
const DOWN: u16 = 6001;
/// Port on which the root accepts messages.
const ROOT: u16 = 6002;
/// Recent messages in a join, and the longest text of one in bytes. All must fit into 64 KiB.
const RECENT: usize = 64;
const LONGEST: usize = 128;
/// Ids that a node remembers, so that it delivers no message twice.
const SEEN: usize = 4_096;
/// Messages buffered for the program, and for the network.
const WAITING: usize = 1_024;
/// Most children of one node. Further joins travel on.
const MAX_CHILDREN: usize = 256;
/// Missed renewals after which a parent removes a child.
const MISSED: u32 = 3;

/// A message of the group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Item {
    pub(crate) id: u64,
    pub(crate) text: String,
}

/// Asks for the group's messages. Parent and child compare their recent ones, to find out what they missed.
#[derive(Debug, Serialize, Deserialize)]
struct Join {
    child: [u8; 16],
    recent: VecDeque<Item>,
}

/// The state of one node. Without members, the tree disappears by itself.
#[derive(Debug, Default)]
pub(crate) struct State {
    me: Option<OverlayAddr>,
    pub(crate) member: bool,
    /// Each child's last renewal.
    pub(crate) children: BTreeMap<OverlayAddr, Instant>,
    recent: VecDeque<Item>,
    seen: VecDeque<u64>,
}

/// One node's part of the tree.
#[derive(Debug)]
pub(crate) struct Tree {
    group: OverlayAddr,
    state: Mutex<State>,
    delivered: mpsc::Sender<Item>,
    /// Leads to the task that sends, so that no handler waits. Each message has its port and its address.
    outbox: mpsc::Sender<(u16, OverlayAddr, Vec<u8>)>,
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    // Serializing these types never fails.
    serde_json::to_vec(value).unwrap_or_default()
}

fn push<T>(queue: &mut VecDeque<T>, value: T, most: usize) {
    queue.truncate(most - 1);
    queue.push_front(value);
}

impl Tree {
    /// Sets the handlers with which a node takes part in the tree. Call this before the node subscribes. The channel delivers the
    /// messages of a member.
    pub(crate) async fn install(
        handle: &Handle,
        group: OverlayAddr,
        member: bool,
        renew_every: Duration,
    ) -> Result<(Arc<Self>, mpsc::Receiver<Item>)> {
        let (delivered, messages) = mpsc::channel(WAITING);
        let (outbox, mut unsent) = mpsc::channel(WAITING);
        let direct = handle.clone().without_anonymity();
        tokio::spawn(async move {
            while let Some((port, to, payload)) = unsent.recv().await {
                let _lost = direct.send(1, port, to, payload).await;
            }
        });
        let tree = Arc::new(Self { group, state: Mutex::new(State { member, ..State::default() }), delivered, outbox });
        let this = tree.clone();
        let forwarder = move |node: &Handle, join: Transit| match this.take_child(node, &join.payload) {
            true => Passage::Suppress,
            // The next node on the way may have room.
            false => Passage::Forward(join.payload),
        };
        handle.set_message_forwarder(JOINS, forwarder).await?;
        let this = tree.clone();
        let receiver = move |node: &Handle, join: Delivery| {
            this.take_child(node, &join.payload);
        };
        handle.set_message_receiver(JOINS, receiver).await?;
        let this = tree.clone();
        let receiver = move |_: &Handle, down: Delivery| {
            let me = this.state().me;
            match serde_json::from_slice(&down.payload) {
                Ok(item) if me == Some(down.to) => this.spread(item),
                // The sender meant a dead node, whose addresses this node owns now.
                _ => {}
            }
        };
        handle.set_message_receiver(DOWN, receiver).await?;
        let this = tree.clone();
        let receiver = move |_: &Handle, ask: Ask, responder: Responder| {
            let item = serde_json::from_slice(&ask.payload).ok();
            responder.respond(item.map(|item| this.spread(item)).map(|()| Vec::new()));
        };
        handle.set_request_receiver(ROOT, receiver).await?;
        let (this, node) = (Arc::downgrade(&tree), handle.clone());
        tokio::spawn(async move {
            while let (Some(tree), Ok(me)) = (this.upgrade(), node.address().await) {
                tree.state().me = me;
                tree.state().children.retain(|_, renewed| node.clock().elapsed(*renewed) <= renew_every * MISSED);
                tree.join();
                drop(tree);
                node.clock().sleep(renew_every).await;
            }
        });
        Ok((tree, messages))
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Joins the group or renews the membership, if this node is in the tree.
    fn join(&self) {
        let state = self.state();
        if let Some(me) = state.me.filter(|_| state.member || !state.children.is_empty()) {
            let join = encode(&Join { child: me.to_bytes(), recent: state.recent.clone() });
            // The next renewal makes up for a lost join.
            let _lost = self.outbox.try_send((JOINS, self.group, join));
        }
    }

    /// Adds the sender of a join as a child. Returns `false` if there is no room.
    fn take_child(&self, node: &Handle, join: &[u8]) -> bool {
        let Ok(Join { child, recent }) = serde_json::from_slice(join) else { return false };
        let (child, mut state) = (OverlayAddr::from_bytes(child), self.state());
        if state.me == Some(child) {
            return true; // The root's own join.
        }
        if state.me.is_none() || state.children.len() >= MAX_CHILDREN && !state.children.contains_key(&child) {
            return false;
        }
        let is_new = !state.member && state.children.is_empty();
        state.children.insert(child, node.clock().now());
        let missed: Vec<Item> = state.recent.iter().filter(|item| !recent.contains(item)).cloned().collect();
        drop(state);
        if is_new {
            self.join();
        }
        for item in missed.iter().rev() {
            let _lost = self.outbox.try_send((DOWN, child, encode(item)));
        }
        // A new root learns from its children which messages the old one sent.
        recent.into_iter().rev().for_each(|item| self.spread(item));
        true
    }

    /// Delivers a new message, and sends it to the children.
    fn spread(&self, item: Item) {
        let mut state = self.state();
        if state.seen.contains(&item.id) || item.text.len() > LONGEST {
            return;
        }
        push(&mut state.seen, item.id, SEEN);
        push(&mut state.recent, item.clone(), RECENT);
        for child in state.children.keys() {
            // The child's next renewal makes up for a lost message.
            let _lost = self.outbox.try_send((DOWN, *child, encode(&item)));
        }
        if state.member {
            // A program that reads too slowly loses messages.
            let _lost = self.delivered.try_send(item);
        }
    }
}

/// Publishes a message, and returns once a root has it. The publisher need not be a member.
pub(crate) async fn publish(handle: &Handle, group: OverlayAddr, item: &Item) -> Result<()> {
    ensure!(item.text.len() <= LONGEST, "a message has at most {LONGEST} bytes");
    // The root may get it twice, and knows it by its id.
    handle.ask(group, ROOT, encode(item)).await?;
    Ok(())
}
