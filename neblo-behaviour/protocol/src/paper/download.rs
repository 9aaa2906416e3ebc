//! Downloads (paths paper §3.3). The last peers of both paths connect to each other, so no leader carries requests or contents.

use super::table::Entry;
use super::{Connection, DownloadRequest, Paper, PaperCtx, PaperEvent, PaperMessage};
use crate::codec::{Blob, from_bytes, record, standalone, to_bytes};
use crate::context::{Contact, Peer};
use crate::interface::{OWN_STREAMS, PublicationId, Refusal, StreamHeader};

record! {
    /// Describes a download (§3.3), in the header of the stream that carries the content.
    pub struct Download<P> {
        1 => content: [u8; 32],
        2 => requester: Connection,
        3 => owner: Connection,
        /// The last peer before the leader on the requester's path.
        4 => requester_last: Contact<P>,
    }
}
standalone!(Download<P>);

/// The section of a download's route: up the owner's path, over to the requester's path, and down that one. The stream's header names it
/// instead of a ticket.
///
/// A path may visit a peer twice. Without this, that peer could not tell the visits apart.
const UP: [u8; 16] = [0; 16];
const OVER: [u8; 16] = [1; 16];
const DOWN: [u8; 16] = [2; 16];

impl<P: Peer> Download<P> {
    fn header(&self, section: [u8; 16]) -> StreamHeader {
        StreamHeader { link: None, ticket: section, version: 1, download: Blob::new(to_bytes(self)), early: false }
    }
}

impl<P: Peer> Paper<P> {
    /// Forwards a request up the requester's path.
    pub(super) fn on_download_request(&mut self, ctx: &mut PaperCtx<'_, P>, from: P, request: DownloadRequest<P>) {
        let Some(entry) = self.table.by_previous(&request.requester, Some(from)).cloned() else { return };
        if !self.is_leader(entry.next) {
            return self.send(ctx, entry.next, PaperMessage::DownloadRequest(request));
        }
        let requester_last = Some(ctx.me.clone());
        self.send_across(ctx, DownloadRequest { requester_last, ..request });
    }

    /// Sends a request from the last peer of the requester's path to the last peer of the owner's path.
    pub(super) fn send_across(&mut self, ctx: &mut PaperCtx<'_, P>, mut request: DownloadRequest<P>) {
        request.requester_last.get_or_insert_with(|| ctx.me.clone());
        if request.owner_last.peer == self.me {
            self.on_request_down(ctx, None, request);
        } else {
            ctx.out.send(&request.owner_last.clone(), PaperMessage::RequestCrosses(request));
        }
    }

    /// Forwards a request down the owner's path. `from` is the next peer on this path, or `None` at its last peer.
    pub(super) fn on_request_down(&mut self, ctx: &mut PaperCtx<'_, P>, from: Option<P>, request: DownloadRequest<P>) {
        match self.find_towards_owner(&request.owner, from).map(|entry| entry.previous) {
            Some(Some(previous)) => self.send(ctx, previous, PaperMessage::RequestDown(request)),
            Some(None) => self.deliver(ctx, request),
            None => {}
        }
    }

    fn find_towards_owner(&self, connection: &Connection, from: Option<P>) -> Option<&Entry<P>> {
        match from {
            Some(from) => self.table.by_next(connection, from),
            None => self.table.entries_of(connection).find(|entry| self.is_leader(entry.next)),
        }
    }

    /// Starts the delivery: "The content owner peer will start the content delivery."
    fn deliver(&mut self, ctx: &mut PaperCtx<'_, P>, request: DownloadRequest<P>) {
        let publication = PublicationId(request.content);
        let (Some(secret), Some(requester_last)) = (self.secret(&publication), request.requester_last) else { return };
        let Some(entry) = self.table.by_previous(&request.owner, None) else { return };
        // The owner may itself be the last peer of both paths. Nothing is left to cross then.
        let requester_entry =
            self.find_towards_owner(&request.requester, None).filter(|_| requester_last.peer == self.me);
        let (next, section) = match requester_entry.and_then(|entry| entry.previous) {
            _ if !self.is_leader(entry.next) => (self.contact(ctx, entry.next), UP),
            Some(previous) => (self.contact(ctx, previous), DOWN),
            None => (requester_last.clone(), OVER),
        };
        let (content, requester, owner) = (request.content, request.requester, request.owner);
        let header = Download { content, requester, owner, requester_last }.header(section);
        let stream = OWN_STREAMS | self.next_number();
        ctx.out.emit(PaperEvent::Deliver { stream, publication, secret, next, header });
    }

    /// Handles a neighbour's request for a download's stream.
    pub fn on_stream_request(&mut self, ctx: &mut PaperCtx<'_, P>, stream: u64, from: P, header: &StreamHeader) {
        let download = header.download.as_ref().and_then(|bytes| from_bytes::<Download<P>>(bytes).ok());
        let Some(download) = download else {
            return ctx.out.emit(PaperEvent::RefuseStream { stream, reason: Refusal::Protocol });
        };
        match header.ticket {
            UP => self.forward_stream_up(ctx, stream, from, download, header),
            OVER => self.forward_stream_down(ctx, stream, None, &download, header),
            DOWN => self.forward_stream_down(ctx, stream, Some(from), &download, header),
            _ => ctx.out.emit(PaperEvent::RefuseStream { stream, reason: Refusal::Protocol }),
        }
    }

    /// Forwards a stream up the owner's path and over to the requester's path.
    fn forward_stream_up(
        &mut self,
        ctx: &mut PaperCtx<'_, P>,
        stream: u64,
        from: P,
        download: Download<P>,
        header: &StreamHeader,
    ) {
        let Some(next) = self.table.by_previous(&download.owner, Some(from)).map(|entry| entry.next) else {
            return ctx.out.emit(PaperEvent::RefuseStream { stream, reason: Refusal::Unknown });
        };
        if !self.is_leader(next) {
            let next = self.contact(ctx, next);
            return ctx.out.emit(PaperEvent::ForwardStream { stream, next, header: header.clone() });
        }
        if download.requester_last.peer == self.me {
            return self.forward_stream_down(ctx, stream, None, &download, header);
        }
        let header = StreamHeader { ticket: OVER, ..header.clone() };
        ctx.out.emit(PaperEvent::ForwardStream { stream, next: download.requester_last, header });
    }

    /// Forwards a stream down the requester's path.
    fn forward_stream_down(
        &mut self,
        ctx: &mut PaperCtx<'_, P>,
        stream: u64,
        from: Option<P>,
        download: &Download<P>,
        header: &StreamHeader,
    ) {
        match self.find_towards_owner(&download.requester, from).map(|entry| entry.previous) {
            Some(Some(previous)) => {
                let next = self.contact(ctx, previous);
                let header = StreamHeader { ticket: DOWN, ..header.clone() };
                ctx.out.emit(PaperEvent::ForwardStream { stream, next, header });
            }
            Some(None) => {
                let found = self.downloads.iter().find(|(_, open)| open.content == download.content);
                match found.map(|(request, _)| *request).and_then(|request| self.downloads.remove(&request)) {
                    Some(open) => ctx.out.emit(PaperEvent::Received { stream, token: open.token }),
                    None => ctx.out.emit(PaperEvent::RefuseStream { stream, reason: Refusal::Unknown }),
                }
            }
            None => ctx.out.emit(PaperEvent::RefuseStream { stream, reason: Refusal::Unknown }),
        }
    }
}
