//! Decides when a node looks again. It must notice a change within 30 s, and find its friends within a minute.

use std::time::Duration;

use neblo_protocol::backoff::Backoff;

/// Something that can change without an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Recheck {
    /// The addresses from which the system sends. A VPN's routing rules change them, and asking costs little.
    Sources,
    /// All interfaces and routes. The system deprecates addresses as they age.
    Interfaces,
    /// A router that forwards all ports. It may restart, or get another address.
    Leases,
    /// A router that forwards nothing, while the node needs it. It may be starting.
    LostRouter,
    /// A router that forwards too few ports, while the node gets by.
    ClosedRouter,
    /// Friends, while the node has none that the others can dial.
    LostFriends,
    /// Friends that are missing from a small circle. They may have formed another half of it.
    MissingFriends,
    /// Interfaces and routes on a system that announces their changes. It may leave one out.
    Unannounced,
}

/// Returns the pause before the next look, after so many in a row that have found nothing.
pub fn choose_pause(recheck: Recheck, failures: u32) -> Duration {
    let (first, longest) = match recheck {
        Recheck::Sources => (5, 5),
        Recheck::Interfaces => (20, 20),
        Recheck::Leases => (15, 15),
        Recheck::LostRouter => (2, 15),
        Recheck::ClosedRouter => (20, 300),
        Recheck::LostFriends => (4, 12),
        Recheck::MissingFriends => (24, 24),
        Recheck::Unannounced => (300, 300),
    };
    Backoff { first: Duration::from_secs(first), longest: Duration::from_secs(longest) }.after(failures)
}
