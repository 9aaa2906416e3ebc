//! Joins and leaves a network.

use std::collections::HashMap;
use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::try_join_all;
use libp2p_core::Multiaddr;
use libp2p_core::multiaddr::Protocol;
use libp2p_identity::PeerId;
use neblo_protocol::address::OverlayAddr;
use neblo_protocol::context::Contact;
use neblo_protocol::interface::{Answer, Cause, Command, Failure, Token};

use super::{Handle, Request};
use crate::swarm::callbacks::{LEFTOVER_CHECK_WITHIN, LeftoverChecks};
use crate::swarm::open_connections::CloseOrder;

/// Time for the last word with a connection's other end. It is a round trip over two paths. An end that does not read must not delay the close.
pub(crate) const FAREWELL_TIMEOUT: Duration = Duration::from_secs(2);

/// # Join a network
///
/// ```no_run
/// # async fn example(neblo: neblo_behaviour::Handle) -> Result<(), Box<dyn std::error::Error>> {
/// let member = "/ip4/192.0.2.7/tcp/4001/p2p/12D3KooWSahP5pFRCEfaziPEba7urXGeif6T1y8jmodzdFUvzBHj".parse()?;
/// neblo.subscribe(vec![member]).await?; // the first node of a network passes an empty list
/// # Ok(())
/// # }
/// ```
///
/// The members of a network form a ring. [`subscribe`](Self::subscribe) suits most programs. A node that was a member before uses
/// [`rejoin`](Self::rejoin), because the whole network may have been switched off.
impl Handle {
    /// Joins the ring of the known peers, or creates a ring if the list is empty. Returns this node's overlay address.
    ///
    /// Each address must end with `/p2p/<peer id>`. The call keeps trying while a known peer answers, for ten minutes at most.
    ///
    /// # Errors
    ///
    /// - [`NoBootstrap`](Failure::NoBootstrap): no known peer let this node join.
    /// - [`OutdatedPeers`](Failure::OutdatedPeers): the same, and some of them [must upgrade](crate::swarm::Details::outdated_peers).
    /// - [`AlreadySubscribed`](Failure::AlreadySubscribed): the node has joined, or is joining.
    /// - [`Left`](Failure::Left): the program called [`leave`](Self::leave) meanwhile.
    /// - [`Invalid`](Failure::Invalid): an address names no peer, or the node cannot work in this swarm. The text says why.
    /// - [`NotPolled`](Failure::NotPolled): no task polls the swarm.
    #[doc(alias("join", "bootstrap"))]
    pub async fn subscribe(&self, known_peers: Vec<Multiaddr>) -> Result<OverlayAddr, Failure> {
        self.join(known_peers, |token, peers| Command::Subscribe { token, known: peers }).await
    }

    /// Joins the ring of the known peers, or creates a ring if none of them is on one. Returns this node's overlay address.
    ///
    /// If all members restart at once, the one with the lowest peer id creates the ring, and the others join it.
    ///
    /// # Errors
    ///
    /// The same as for [`subscribe`](Self::subscribe).
    pub async fn rejoin(&self, known_peers: Vec<Multiaddr>) -> Result<OverlayAddr, Failure> {
        self.join(known_peers, |token, peers| Command::Rejoin { token, known: peers }).await
    }

    async fn join(
        &self,
        known_peers: Vec<Multiaddr>,
        command: impl FnOnce(Token, Vec<Contact<PeerId>>) -> Command<PeerId>,
    ) -> Result<OverlayAddr, Failure> {
        let peers = group_by_peer(known_peers)?;
        let joining = self.run_long(|token| command(token, peers));
        match self.clock().timeout(self.joined_within, joining).await.unwrap_or(Err(Failure::NoBootstrap))? {
            Answer::Subscribed { address } => Ok(address),
            _ => Err(Failure::Closed),
        }
    }

    /// Ends a program: closes all [connections](crate::net), waits while their bytes move, and then [leaves](Self::leave) the network.
    ///
    /// `Ok` means that all bytes that the program has written have arrived, and that the rows of all withdrawn publications are gone.
    /// Streams that are still open break.
    ///
    /// # Errors
    ///
    /// - [`ConnectionAborted`](io::ErrorKind::ConnectionAborted): bytes may be lost. That includes connections that have ended earlier,
    ///   unless their [`close`](crate::net::Connection::close) has told you. The node has left all the same.
    /// - [`StillListed`](Failure::StillListed): no leader has confirmed a withdrawal before the deadline. The node has left all the same.
    /// - All failures of [`leave`](Self::leave).
    pub async fn shutdown(&self) -> io::Result<()> {
        let finished = self.finish_work().await;
        finished.and(self.leave().await.map_err(io::Error::from))
    }

    /// Does the first half of [`shutdown`](Self::shutdown). A host leaves in its own way.
    pub(crate) async fn finish_work(&self) -> io::Result<()> {
        let delivered = self.drain_connections().await;
        let withdrawn = self.wait_until_unlisted(|token| Command::AwaitWithdrawals { token }).await;
        match withdrawn {
            // A host may be shut down twice.
            Err(Failure::Closed) => delivered,
            _ => delivered.and(withdrawn.map_err(io::Error::from)),
        }
    }

    async fn drain_connections(&self) -> io::Result<()> {
        let connections = &self.shared.connections;
        let _closing = connections.close_all(CloseOrder::Close);
        while self.clock().timeout(self.polled_within, connections.wait_until_empty()).await.is_err() {
            // Their timers run only while a task polls the swarm.
            self.status().await?;
        }
        match connections.count_losses() {
            0 => Ok(()),
            count => {
                let text = format!("bytes may not have arrived on {count} of the program's connections");
                Err(io::Error::new(io::ErrorKind::ConnectionAborted, text))
            }
        }
    }

    /// Leaves the network. Returns once another node owns this node's addresses and the migration handler has sent their data. That
    /// lasts as long as data flows. After a minute without any, it fails.
    ///
    /// It first closes all [connections](crate::net), and waits up to 2 s until their other ends know. **Bytes that need longer
    /// are lost,** so prefer [`shutdown`](Self::shutdown). The program may drop the swarm when the call returns. If it keeps
    /// the swarm, NEBLO keeps no connection alive.
    ///
    /// # Errors
    ///
    /// - [`DataLeftBehind`](Failure::DataLeftBehind): a range handler or a [store](crate::store) could not send all its data. The node
    ///   has left all the same.
    /// - [`LimitReached`](Failure::LimitReached): 16 calls of this method wait.
    /// - [`NotPolled`](Failure::NotPolled): no task polls the swarm.
    pub async fn leave(&self) -> Result<(), Failure> {
        let _no_new_connections = self.shared.connections.close_all(CloseOrder::Leave);
        self.close_connections().await;
        let left = self.run_long(|token| Command::Leave { token }).await.map(drop);
        if !self.migrates_data() || !matches!(left, Ok(()) | Err(Failure::DataLeftBehind(_))) {
            return left;
        }
        let (reply, answer) = oneshot::channel();
        self.submit(Request::CheckLeftovers(reply)).await?;
        let LeftoverChecks { has_closure, answers } = self.wait_briefly(answer).await?;
        let checked = self.clock().timeout(2 * LEFTOVER_CHECK_WITHIN, try_join_all(answers)).await;
        let Ok(Ok(results)) = checked else {
            return Err(Failure::DataLeftBehind(Cause::new("the future of its range handler or store does not run")));
        };
        results.into_iter().try_for_each(|result| result.map_err(Failure::DataLeftBehind))?;
        // The node only sees whether the migration has ended. An async handler knows whether it had any data.
        if has_closure { left } else { Ok(()) }
    }

    /// Returns whether the program has a handler for migrations, so that leaving may take long.
    pub(crate) fn migrates_data(&self) -> bool {
        self.shared.migrates_data.load(Ordering::Relaxed)
    }

    /// Closes all connections, and waits a moment until their other ends know. [`leave`](Self::leave) does that first.
    pub(crate) async fn close_connections(&self) {
        let _closing = self.shared.connections.close_all(CloseOrder::Leave);
        let _late = self.clock().timeout(FAREWELL_TIMEOUT, self.shared.connections.wait_until_empty()).await;
    }
}

/// Groups addresses by the peer at their end. The peers keep their order, because the node tries the first ones first.
pub(crate) fn group_by_peer(addresses: Vec<Multiaddr>) -> Result<Vec<Contact<PeerId>>, Failure> {
    let mut peers: Vec<(PeerId, Vec<Vec<u8>>)> = Vec::new();
    let mut places = HashMap::new();
    for mut address in addresses {
        let Some(Protocol::P2p(peer)) = address.pop() else {
            return Err(Failure::Invalid("the address of a known peer must end with /p2p/<peer id>"));
        };
        let address = (!address.is_empty()).then(|| address.to_vec());
        let place = *places.entry(peer).or_insert(peers.len());
        match peers.get_mut(place) {
            Some((_, addresses)) => addresses.extend(address),
            None => peers.push((peer, address.into_iter().collect())),
        }
    }
    Ok(peers.into_iter().map(|(peer, addresses)| Contact::new(peer, addresses)).collect())
}
