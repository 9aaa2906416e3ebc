//! Serves content that still arrives. The requester gets ordinary answers, but each piece of a slice leaves as soon as it is there.
//!
//! A slice lists its tree in preorder. So it is the slices of its pieces in a row, without the hashes that an earlier piece has had.

use std::ops::Range;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::{
    Catalogue, ServeError, ServeOptions, Status,
    publisher_stream::flush_before_pause,
    serve::{Answer, end_with_refusal, make_answer, write_data},
    wire::{self, Request, Response, Window},
};
use crate::storage::{
    content::{Content, Root, is_window, measure_slice},
    disks::Disk,
};

pub(crate) trait GrowingCatalogue: Catalogue {
    /// Waits until the first groups of a range are there, and returns their end. `None` if they will not come soon.
    fn wait_for_data(&self, root: Root, range: Range<u64>) -> impl Future<Output = Option<u64>> + Send;
}

/// Serves one stream. It closes that at the first window that is not worth the wait, so that the requester turns to the publisher.
pub(crate) async fn serve_growing<S: AsyncRead + AsyncWrite + Unpin + Send>(
    disk: &Disk,
    stream: S,
    catalogue: Arc<impl GrowingCatalogue>,
    options: &ServeOptions,
) -> Result<(), ServeError> {
    let (mut reader, writer) = stream.split();
    let mut server = Server { disk, catalogue: &catalogue, options, writer, end: catalogue.wait_for_end(), open: None };
    loop {
        // It flushes only after the last request. A short record before that would show relays where a file ends.
        let request = options.within(flush_before_pause(&mut server.writer, wire::read(&mut reader))).await???;
        let Request::Window(window) = request.ok_or(ServeError::Gone)? else {
            options.within(wire::write(&mut server.writer, &Response::Bye)).await??;
            break;
        };
        if !server.send_window(window).await? {
            break;
        }
    }
    Ok(options.within(server.writer.close()).await??)
}

struct Server<'a, C, W> {
    disk: &'a Disk,
    catalogue: &'a Arc<C>,
    options: &'a ServeOptions,
    writer: W,
    end: BoxFuture<'a, Status>,
    /// The content of the last request.
    open: Option<Arc<dyn Content>>,
}

impl<C: GrowingCatalogue, W: AsyncWrite + Unpin> Server<'_, C, W> {
    /// Returns false if it has stopped before the end of the answer.
    async fn send_window(&mut self, window: Window) -> Result<bool, ServeError> {
        if !is_window(&(window.start..window.end), window.len) {
            return Ok(false);
        }
        let measure = |range: Range<u64>| usize::try_from(measure_slice(&range, window.len)).unwrap_or_default();
        let Some(mut sent) = self.wait(window.root, window.start..window.end).await? else { return Ok(false) };
        let mut first =
            self.prepare(Window { end: sent, packed: window.packed && sent == window.end, ..window }).await?;
        let mut attributes = Vec::new();
        if let Response::Slice(len) | Response::Described(len, _) = &mut first.response {
            attributes = first.data.split_off(first.data.len().min(*len as usize));
            *len = u32::try_from(measure(window.start..window.end)).unwrap_or_default();
        } else {
            sent = window.end;
        }
        self.options.within(wire::write(&mut self.writer, &first.response)).await??;
        self.write(&first.data).await?;
        while sent < window.end {
            let Some(end) = self.wait(window.root, sent..window.end).await? else { return Ok(false) };
            let piece = self.prepare(Window { start: sent, end, attributes: false, packed: false, ..window }).await?;
            let new = measure(window.start..end).saturating_sub(measure(window.start..sent));
            let repeated = piece.data.len().checked_sub(new);
            let Some(new) = repeated.and_then(|repeated| piece.data.get(repeated..)) else { return Ok(false) };
            self.write(new).await?;
            sent = end;
        }
        self.write(&attributes).await?;
        Ok(true)
    }

    async fn wait(&mut self, root: Root, range: Range<u64>) -> Result<Option<u64>, ServeError> {
        tokio::select! {
            biased;
            status = &mut self.end => Err(end_with_refusal(&mut self.writer, status, self.options).await),
            end = self.catalogue.wait_for_data(root, range) => Ok(end),
        }
    }

    async fn prepare(&mut self, window: Window) -> Result<Answer, ServeError> {
        let catalogue = self.catalogue.clone();
        let open = self.open.take();
        let made = self.disk.run(move || make_answer(&*catalogue, open, &window)).await;
        let (answer, open) = made.map_err(|_| ServeError::Stopped)?;
        self.open = open;
        Ok(answer)
    }

    async fn write(&mut self, data: &[u8]) -> Result<(), ServeError> {
        match write_data(&mut self.writer, data, self.options, &mut self.end).await? {
            Some(status) => Err(end_with_refusal(&mut self.writer, status, self.options).await),
            None => Ok(()),
        }
    }
}
