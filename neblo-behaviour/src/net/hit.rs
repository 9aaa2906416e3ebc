//! The publications that a search or the catalogue has found.

use std::fmt;
use std::ops::Deref;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::Stream;
use neblo_protocol::interface::Hit as Row;

use super::Address;
use super::listing::{Change, Listing};
use crate::swarm::Catalogue;
use crate::swarm::handle::Namespace;

/// A publication that somebody has [offered](crate::Handle::offer): an address with a description.
///
/// [`dial`](crate::Handle::dial) takes `&hit` in the place of an address. It then reaches a listener that has offered this very
/// description, or fails. To keep a hit for later, save its address as text.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Hit {
    description: String,
    address: Address,
}

impl Hit {
    /// Returns `None` unless the row is a publication of this program.
    pub(super) fn read(row: &Row, namespace: &Namespace) -> Option<Self> {
        let description = namespace.read_description(&row.payload)?.to_owned();
        Some(Self { description, address: Address::for_description(row.key, &row.payload) })
    }

    /// Returns its publisher's text. That has no control characters, but **it may be a lie.** Never use it as a path without a check.
    pub fn description(&self) -> &str {
        &self.description
    }

    /// Returns the address of its listener. Two publishers of one description have different ones.
    pub fn address(&self) -> &Address {
        &self.address
    }
}

impl Deref for Hit {
    type Target = Address;

    fn deref(&self) -> &Address {
        &self.address
    }
}

impl fmt::Debug for Hit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hit").field("description", &self.description).finish_non_exhaustive()
    }
}

/// A change among the publications of a program.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HitEvent {
    /// The catalogue lists this publication.
    Added(Hit),
    /// It does not any more.
    Removed(Hit),
}

/// A stream of [`HitEvent`]s. [`Handle::catalogue`](crate::Handle::catalogue) returns it. It ends with the node.
pub struct Hits {
    namespace: Namespace,
    listing: Listing<Hit>,
}

impl Hits {
    pub(super) fn new(namespace: Namespace, catalogue: Catalogue) -> Self {
        Self { namespace, listing: Listing::new(catalogue) }
    }
}

impl Stream for Hits {
    type Item = HitEvent;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<HitEvent>> {
        let Self { namespace, listing } = self.get_mut();
        let change = ready!(listing.poll_change(cx, |row| Hit::read(row, namespace)));
        Poll::Ready(change.map(|change| match change {
            Change::Added(hit) => HitEvent::Added(hit),
            Change::Removed(hit) => HitEvent::Removed(hit),
        }))
    }
}

impl fmt::Debug for Hits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hits").finish_non_exhaustive()
    }
}
