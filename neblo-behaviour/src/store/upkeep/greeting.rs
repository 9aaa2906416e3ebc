//! Sends the greetings that the membership plans.

use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::{Either, select};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use neblo_protocol::address::OverlayAddr;
use neblo_protocol::interface::Failure;

use super::{ANSWER_WITHIN, Upkeep};
use crate::store::error::Error;
use crate::store::membership::Reply;
use crate::store::message::{Greeting, Request, Response, encode, read_address};

/// Time between two greetings to the next member. A store that ends on a running node is noticed so late.
const TICK: Duration = Duration::from_secs(5);

impl Upkeep {
    pub(super) async fn keep_greeting(&self) {
        let (mut running, mut next_tick) = (FuturesUnordered::new(), self.clock().now());
        loop {
            let is_tick = self.clock().now() >= next_tick;
            if is_tick {
                next_tick = self.clock().now() + TICK;
            }
            if (self.has_range_changed.swap(false, Ordering::Relaxed) || is_tick)
                && let Err(error) = self.look_around(is_tick).await
            {
                tracing::debug!(%error, "a store cannot read its node's successors");
            }
            let greetings = self.membership.lock().take_greetings(self.clock().now());
            for (address, greeting) in greetings {
                running.push(self.greet(address, greeting));
            }
            self.publish_view();
            let waking = pin!(self.clock().timeout_at(next_tick, self.greeting_is_due.notified()));
            if running.is_empty() {
                let _either_way = waking.await;
            } else if let Either::Left(_) = select(running.next(), waking).await {
                // Many answers then change the view only once.
                while let Some(Some(())) = running.next().now_or_never() {}
            }
        }
    }

    /// Tells the membership about the ring, if the node has joined one.
    async fn look_around(&self, is_tick: bool) -> Result<(), Failure> {
        let (handle, own) = (&self.owners.handle, self.membership.lock().own());
        if own.is_none() && handle.address().await?.is_none() {
            return Ok(());
        }
        let details = handle.details().await?;
        let now = self.clock().now();
        let with_other_time = self.owners.clocks.lock().list_differing(now, handle.read_network_time());
        let mut membership = self.membership.lock();
        if membership.own() == own && (own.is_some() || details.is_client || membership.former.is_some()) {
            membership.set_successors(now, details.successor_addresses);
        }
        if is_tick {
            membership.tick();
            for member in with_other_time {
                membership.check(member);
            }
        }
        Ok(())
    }

    async fn greet(&self, to: OverlayAddr, greeting: Greeting) {
        let response = self.owners.ask(to, encode(&Request::Greet(greeting)), ANSWER_WITHIN).await;
        let (reply, time) = match response {
            Ok(Response::Member { address, time, members }) => {
                (Reply::Member(read_address(address), members), Some(time))
            }
            Ok(_) | Err(Error::BadAnswer | Error::OwnerFailed) => (Reply::Stranger, None),
            Err(Error::Network(Failure::NoReceiver | Failure::Refused)) => (Reply::Stranger, None),
            Err(_) => (Reply::Silence, None),
        };
        let mut membership = self.membership.lock();
        membership.on_reply(to, reply);
        if !membership.contains(to) {
            self.owners.clocks.lock().forget(to);
        } else if let Some(time) = time {
            self.owners.clocks.lock().record(to, self.clock().now(), time);
        }
    }
}
