//! Announces, finds and indexes publications, for programs with a search of their own.

use std::time::Duration;
use std::{io::ErrorKind, pin::pin};

use futures::{FutureExt, channel::oneshot};
use libp2p_identity::PeerId;
use neblo_protocol::interface::{Announcement, Answer, Command, Company, Failure, Hit, PublicationId, Refusal, Token};

use super::{Directory, Handle, Incoming, Pending, Request};
use crate::swarm::{
    crowd::Trust,
    stream::{AnonymousStream, ConnectCall, MAX_EARLY_DATA},
};

/// Time limit for a stream, from the command to the end of the handshake.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);

/// # Your own search
///
/// [`dial`](Self::dial) finds a listener by its address. A program with another kind of search uses the
/// methods below. A publisher offers a payload, and accepts streams:
///
/// ```no_run
/// # async fn example(neblo: neblo_behaviour::Handle) -> Result<(), Box<dyn std::error::Error>> {
/// use futures::{AsyncWriteExt, StreamExt};
/// use neblo_behaviour::swarm::Announcement;
///
/// let secret = rand::random(); // store it: hits stay valid after a restart
/// let announcement = Announcement { secret, payload: b"holiday.jpg".to_vec(), expiry_day: u32::MAX };
/// let mut incoming = neblo.incoming_to(&announcement)?;
/// let _offer = neblo.offer(announcement); // dropping it withdraws the publication
/// while let Some(request) = incoming.next().await {
///     if let Ok(mut stream) = request.accept().await {
///         stream.write_all(b"a picture").await?;
///         stream.close().await?;
///     }
/// }
/// # Ok(())
/// # }
/// ```
///
/// A requester searches its own catalogue, and opens a stream to a hit:
///
/// ```no_run
/// # async fn example(neblo: neblo_behaviour::Handle) -> Result<(), Box<dyn std::error::Error>> {
/// use std::time::Duration;
///
/// use futures::{AsyncReadExt, StreamExt};
/// use neblo_behaviour::swarm::LookupEvent;
///
/// let mut lookup = neblo.search(b"holiday".to_vec(), 20, Duration::from_secs(5), |row| row.payload.starts_with(b"holiday"));
/// while let Some(event) = lookup.next().await {
///     let LookupEvent::Hits { hits, .. } = event else { continue };
///     for hit in hits {
///         let mut picture = Vec::new();
///         neblo.connect(&hit, false).await?.read_to_end(&mut picture).await?;
///     }
/// }
/// # Ok(())
/// # }
/// ```
///
/// If a requester [asks leaders](Self::with_asking_leaders), each leader's program decides which payloads match the query. Any node may become
/// a leader, so all nodes keep an index:
///
/// ```no_run
/// # async fn example(neblo: neblo_behaviour::Handle) {
/// use std::collections::BTreeMap;
///
/// use futures::StreamExt;
/// use neblo_behaviour::swarm::DirectoryEvent;
///
/// let mut directory = neblo.directory();
/// let mut rows = BTreeMap::new();
/// while let Some(event) = directory.next().await {
///     match event {
///         DirectoryEvent::RowAdded { row, payload } => drop(rows.insert(row, payload)),
///         DirectoryEvent::RowRemoved { row } => drop(rows.remove(&row)),
///         DirectoryEvent::RowsCleared => rows.clear(),
///         DirectoryEvent::Asked { ask, query, limit } => {
///             let matching = rows.iter().filter(|(_, payload)| payload.starts_with(&query));
///             neblo.directory_answer(ask, matching.map(|(row, _)| *row).take(limit.into()).collect());
///         }
///         _ => {}
///     }
/// }
/// # }
/// ```
impl Handle {
    /// Announces a publication, and returns its id once a leader has stored it. The node renews it until you
    /// [`withdraw`](Self::withdraw) it. Unlike [`offer`](Self::offer), it gives up after a failure. It pauses below four people, as an offer does.
    ///
    /// # Errors
    ///
    /// - [`TooWeak`](Failure::TooWeak): the subgroup has fewer than four members, and `allow_weak` is false.
    /// - [`Invalid`](Failure::Invalid): the payload is longer than 8 KiB.
    /// - All failures of [`ready`](Self::ready), if no leader stores the publication before the deadline.
    pub async fn announce(&self, announcement: Announcement, allow_weak: bool) -> Result<PublicationId, Failure> {
        let anonymity = self.choose_anonymity(Trust::from_choice(allow_weak));
        let announcing = self.run(|token| anonymity.to_announce(token, announcement, &Company::default()));
        match self.clock().timeout(self.deadline, announcing).await {
            Ok(Ok(Answer::Announced(publication))) => {
                self.shared.offers.lock().add_announced(publication, anonymity);
                self.shared.waker.wake();
                Ok(publication)
            }
            Ok(Ok(_)) => Err(Failure::Closed),
            Ok(Err(failure)) => Err(failure),
            Err(_) => Err(self.explain_timeout(allow_weak).await),
        }
    }

    /// Withdraws a publication, and returns once the leader has confirmed that its row is gone. This node stops serving it at once.
    ///
    /// The catalogues of other nodes follow within seconds. The paper's paths have no confirmation, so the call returns at once there.
    ///
    /// # Errors
    ///
    /// - [`StillListed`](Failure::StillListed): no confirmation has come before the deadline. While the node runs, it repeats the
    ///   withdrawal. Call again to wait longer.
    /// - [`Invalid`](Failure::Invalid): the node has not announced the publication since it started. To remove the row of an earlier run,
    ///   announce it first.
    /// - [`Closed`](Failure::Closed) and [`NotPolled`](Failure::NotPolled).
    pub async fn withdraw(&self, publication: PublicationId) -> Result<(), Failure> {
        self.shared.offers.lock().remove_announced(publication);
        self.wait_until_unlisted(|token| Command::Withdraw { token, publication }).await
    }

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
    pub async fn connect(&self, hit: &Hit, allow_weak: bool) -> Result<AnonymousStream, Failure> {
        self.connect_early(hit, allow_weak, &[]).await.map(|(stream, _)| stream)
    }

    /// Opens a stream like [`connect`](Self::connect), and sends up to 39 bytes with the handshake. This *early data* arrives a round
    /// trip sooner than bytes that you write to the stream.
    ///
    /// Also returns whether the publisher has accepted the data with [`accept_early`](super::IncomingStream::accept_early). If it has
    /// not, write the same bytes to the stream:
    ///
    /// ```no_run
    /// # use futures::AsyncWriteExt;
    /// # use neblo_behaviour::{Handle, swarm::Hit};
    /// # async fn example(neblo: Handle, hit: Hit) -> Result<(), Box<dyn std::error::Error>> {
    /// let (mut stream, is_accepted) = neblo.connect_early(&hit, false, b"page 7").await?;
    /// if !is_accepted {
    ///     stream.write_all(b"page 7").await?;
    ///     stream.flush().await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// The data may arrive twice, so use it to ask for something, not to change it. Somebody who learns the publication's secret later
    /// can read it.
    ///
    /// # Errors
    ///
    /// - [`Invalid`](Failure::Invalid): the data is longer than [`MAX_EARLY_DATA`].
    /// - All failures of [`connect`](Self::connect).
    pub async fn connect_early(
        &self,
        hit: &Hit,
        allow_weak: bool,
        data: &[u8],
    ) -> Result<(AnonymousStream, bool), Failure> {
        let opened = self.open_session(hit, None, allow_weak, data.to_vec());
        self.clock().timeout(CONNECT_TIMEOUT, opened).await.unwrap_or(Err(Failure::TimedOut))
    }

    /// Opens a stream, without a time limit. `server` is the member that serves the hit in the open.
    pub(super) async fn open_session(
        &self,
        hit: &Hit,
        server: Option<PeerId>,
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
    /// Services and [`incoming_to`](Self::incoming_to) keep their own streams. Up to 32 streams wait here, each for 10 s. If nobody
    /// listens, the node refuses them.
    pub fn incoming(&self) -> Incoming {
        self.incoming.listen()
    }

    /// Returns the streams that others open to one publication. Call it before you [`announce`](Self::announce) the publication.
    ///
    /// # Errors
    ///
    /// - [`Invalid`](Failure::Invalid): somebody already listens to this publication.
    /// - [`LimitReached`](Failure::LimitReached): 1,024 publications have listeners.
    pub fn incoming_to(&self, announcement: &Announcement) -> Result<Incoming, Failure> {
        self.incoming.listen_to(announcement.id())
    }

    /// Returns the events that a leader's index needs. It replaces an earlier stream from this method.
    ///
    /// The stream starts with all existing rows. Up to 64 searches wait for your program, and further ones find nothing. If nobody
    /// listens, a search finds the payloads that equal its query.
    pub fn directory(&self) -> Directory {
        self.directory.listen(self.shared.clone())
    }

    /// Answers a search with the matching rows, best first.
    pub fn directory_answer(&self, ask: u64, rows: Vec<u64>) {
        self.shared.note(|notes| notes.search_results.push((ask, rows)));
    }
}
