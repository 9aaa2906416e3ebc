//! The paths that a client uses. A node has one client for each kind, so that no reply or timer links the two.

use super::ClientCtx;
use crate::address::OverlayAddr;
use crate::context::Peer;
use crate::interface::{Purpose, Token};
use crate::leader_rpc::LeaderRequest;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Visibility {
    /// Each purpose has an anonymous path.
    Hidden,
    /// The open path serves all purposes.
    Open,
}

impl Visibility {
    /// Sends a request to the leader. Returns false if the path for this purpose is not ready.
    pub(super) fn send_request<P: Peer>(
        self,
        ctx: &mut ClientCtx<'_, P>,
        purpose: Purpose,
        request: LeaderRequest,
    ) -> bool {
        ctx.on_paths(|paths, ctx| match self {
            Self::Hidden => paths.send_up(ctx, purpose, request),
            Self::Open => paths.send_openly(ctx, request),
        })
    }

    /// Opens a path for this purpose, unless there is one.
    pub(super) fn open_path<P: Peer>(self, ctx: &mut ClientCtx<'_, P>, purpose: Purpose) {
        ctx.on_paths(|paths, ctx| match self {
            Self::Hidden => paths.open_path(ctx, purpose),
            Self::Open => paths.set_up_open_path(ctx),
        });
    }

    /// Reports that a request over the path for this purpose got no answer in time.
    pub(super) fn report_unanswered<P: Peer>(self, ctx: &mut ClientCtx<'_, P>, purpose: Purpose) {
        tracing::debug!(target: "neblo", ?purpose, "a leader did not answer in time");
        ctx.on_paths(|paths, ctx| match self {
            Self::Hidden => paths.on_unanswered_request(ctx, purpose),
            Self::Open => paths.on_unanswered_open_request(ctx),
        });
    }

    /// Opens a stream over the downloading path. Returns false if the path is not ready.
    pub(super) fn open_stream<P: Peer>(
        self,
        ctx: &mut ClientCtx<'_, P>,
        token: Token,
        ticket: [u8; 16],
        early: bool,
    ) -> bool {
        ctx.on_paths(|paths, ctx| match self {
            Self::Hidden => paths.open_stream(ctx, token, ticket, early),
            Self::Open => !early && paths.open_stream_openly(ctx, token, ticket),
        })
    }

    pub(super) fn leader_key<P: Peer>(self, ctx: &ClientCtx<'_, P>, purpose: Purpose) -> Option<[u8; 32]> {
        match self {
            Self::Hidden => ctx.paths.leader_key(purpose),
            Self::Open => ctx.paths.open_leader_key(),
        }
    }

    /// Returns the leader from whom a request for a stream should be hidden.
    pub(super) fn find_curious_leader<P: Peer>(self, ctx: &ClientCtx<'_, P>) -> Option<(OverlayAddr, P)> {
        ctx.paths.find_leader(Purpose::Downloading).filter(|_| self == Self::Hidden)
    }
}
