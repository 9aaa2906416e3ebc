//! Opens and accepts single streams to rows, and indexes the rows. Connections and the transfers of `neblo` build on that.

use std::time::Duration;
use std::{io::ErrorKind, pin::pin};

use futures::{FutureExt, channel::oneshot};
use libp2p_identity::PeerId;
use neblo_protocol::interface::{Announcement, Command, Failure, Hit, Refusal, Token};

use super::{Directory, Handle, Incoming, Pending, Request};
use crate::swarm::stream::{AnonymousStream, ConnectCall, MAX_EARLY_DATA};

/// Time limit for a stream, from the command to the end of the handshake.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);

impl Handle {
    /// Runs a command that ends when rows are gone.
    pub(super) async fn wait_until_unlisted(
        &self,
        command: impl FnOnce(Token) -> Command<PeerId>,
    ) -> Result<(), Failure> {
        let mut running = pin!(self.run_long(command));
        if let Ok(answer) = self.clock().timeout(self.deadline, &mut running).await {
            return answer.map(drop);
        }
        // A command that is dropped before the node has read it does nothing.
        self.status().await?;
        running.now_or_never().unwrap_or(Err(Failure::StillListed)).map(drop)
    }

    /// Opens an encrypted stream to the publisher of a hit. Neither side sees the other's address. A [`Finder`](super::Finder) tries
    /// several hits.
    ///
    /// # Errors
    ///
    /// - [`StreamRefused`](Failure::StreamRefused): a relay or the publisher refused the stream.
    /// - [`Gone`](Failure::Gone): the publication was withdrawn, or its publisher is away or in another subgroup now. Search again then.
    /// - [`TooWeak`](Failure::TooWeak), [`NoPath`](Failure::NoPath): this node has no anonymous path.
    /// - [`TimedOut`](Failure::TimedOut): the stream did not open within 20 s.
    pub(crate) async fn connect(&self, hit: &Hit, allow_weak: bool) -> Result<AnonymousStream, Failure> {
        self.connect_early(hit, allow_weak, &[]).await.map(|(stream, _)| stream)
    }

    /// Opens a stream like [`connect`](Self::connect), and sends up to 39 bytes with the handshake. This *early data* arrives a round
    /// trip sooner than bytes that you write to the stream.
    ///
    /// Also returns whether the publisher has accepted the data. If it has not, write the same bytes to the stream.
    ///
    /// The data may arrive twice, so use it to ask for something, not to change it. Somebody who learns the publication's secret later
    /// can read it.
    ///
    /// # Errors
    ///
    /// - [`Invalid`](Failure::Invalid): the data is longer than [`MAX_EARLY_DATA`].
    /// - All failures of [`connect`](Self::connect).
    pub(crate) async fn connect_early(
        &self,
        hit: &Hit,
        allow_weak: bool,
        data: &[u8],
    ) -> Result<(AnonymousStream, bool), Failure> {
        let opened = self.open_session(hit, allow_weak, data.to_vec());
        self.clock().timeout(CONNECT_TIMEOUT, opened).await.unwrap_or(Err(Failure::TimedOut))
    }

    /// Opens a stream, without a time limit.
    pub(super) async fn open_session(
        &self,
        hit: &Hit,
        allow_weak: bool,
        early: Vec<u8>,
    ) -> Result<(AnonymousStream, bool), Failure> {
        if early.len() > MAX_EARLY_DATA {
            return Err(Failure::Invalid("the early data is longer than 39 bytes"));
        }
        let mut guard = self.create_guard();
        let token = guard.token;
        let (reply, answer) = oneshot::channel();
        let connect = ConnectCall { publication: hit.id(), key: hit.key, ticket: None, early, reply, attempt: None };
        let server = self.shared.server_reader.get().and_then(|read_server| read_server(hit));
        let hit = Box::new(hit.clone());
        let command = match server {
            _ if self.is_open => Command::ConnectOpenly { token, hit },
            Some(server) => Command::ConnectToServer { token, hit, allow_weak, server },
            None => Command::Connect { token, hit, allow_weak },
        };
        self.submit(Request::Run { token, command, pending: Pending::Connect(connect) }).await?;
        let stream = match answer.await {
            Ok(stream) => stream,
            Err(_) if self.commands.is_closed() => Err(Failure::Closed),
            Err(_) => Err(Failure::StreamRefused(Refusal::Unreachable)),
        };
        guard.disarm();
        stream?.finish().await.map_err(|error| match error.kind() {
            ErrorKind::TimedOut => Failure::TimedOut,
            ErrorKind::InvalidData => Failure::StreamRefused(Refusal::Protocol),
            _ => Failure::StreamRefused(Refusal::Unreachable),
        })
    }

    /// Returns the streams that others open to this node's publications. It replaces an earlier stream from this method.
    ///
    /// Listeners keep their own streams. Up to 32 streams wait here, each for 10 s. If nobody
    /// listens, the node refuses them.
    pub(crate) fn incoming(&self) -> Incoming {
        self.incoming.listen()
    }

    /// Returns the streams that others open to one publication. Call it before you offer the publication.
    ///
    /// # Errors
    ///
    /// - [`Invalid`](Failure::Invalid): somebody already listens to this publication.
    /// - [`LimitReached`](Failure::LimitReached): 100,000 publications have listeners.
    pub(crate) fn incoming_to(&self, announcement: &Announcement) -> Result<Incoming, Failure> {
        self.incoming.listen_to(announcement.id())
    }

    /// Returns the events that a leader's index needs. It replaces an earlier stream from this method.
    ///
    /// The stream starts with all existing rows. Up to 64 searches wait for your program, and further ones find nothing. If nobody
    /// listens, a search finds the payloads that equal its query.
    pub(crate) fn directory(&self) -> Directory {
        self.directory.listen(self.shared.clone())
    }

    /// Answers a search with the matching rows, best first.
    pub(crate) fn directory_answer(&self, ask: u64, rows: Vec<u64>) {
        self.shared.note(|notes| notes.search_results.push((ask, rows)));
    }
}
