//! Watches the catalogue for the listeners of one name.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::Stream;
use neblo_protocol::interface::Hit;

use super::Address;
use super::listing::{Change, Listing};
use crate::swarm::Catalogue;

/// A change among the listeners of a name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ListenerEvent {
    /// The catalogue lists a listener with this address.
    Added(Address),
    /// It does not any more.
    Removed(Address),
}

/// A stream of [`ListenerEvent`]s. [`Handle::watch_listeners`](crate::Handle::watch_listeners) returns it. It ends with the node.
#[must_use = "a stream does nothing unless it is polled"]
pub struct Listeners {
    name: String,
    listing: Listing<Address>,
}

impl Listeners {
    pub(super) fn new(name: &str, catalogue: Catalogue) -> Self {
        Self { name: name.to_owned(), listing: Listing::new(catalogue) }
    }
}

impl Stream for Listeners {
    type Item = ListenerEvent;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<ListenerEvent>> {
        let Self { name, listing } = self.get_mut();
        let change = ready!(listing.poll_change(cx, |row| read_address(row, name)));
        Poll::Ready(change.map(|change| match change {
            Change::Added(address) => ListenerEvent::Added(address),
            Change::Removed(address) => ListenerEvent::Removed(address),
        }))
    }
}

fn read_address(row: &Hit, name: &str) -> Option<Address> {
    if *row.payload != *name.as_bytes() {
        return None;
    }
    Some(Address::new(row.key, None))
}

impl fmt::Debug for Listeners {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Listeners").finish_non_exhaustive()
    }
}
