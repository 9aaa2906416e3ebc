//! The places for a program's handlers.

use libp2p_identity::PeerId;
use neblo_protocol::interface::{Command, HandlerKind};

/// The place of one handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Slot {
    Port(u16, HandlerKind),
    Migration,
    Regeneration,
}

impl Slot {
    /// Returns `None` for the slots of ranges.
    pub(crate) fn port(self) -> Option<u16> {
        if let Self::Port(port, _) = self { Some(port) } else { None }
    }

    /// Returns the command that tells the node whether this slot has a handler.
    pub(super) fn to_command(self, on: bool) -> Command<PeerId> {
        match self {
            Self::Port(port, kind) => Command::SetHandler { port, kind, on },
            Self::Migration => Command::SetRangeHandlers { migration: Some(on), regeneration: None },
            Self::Regeneration => Command::SetRangeHandlers { migration: None, regeneration: Some(on) },
        }
    }
}
