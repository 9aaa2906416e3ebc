//! Serves and connects without hiding this node.

use libp2p_identity::PeerId;
use neblo_protocol::interface::{Command, Failure};

use super::{Handle, Request};
use crate::swarm::shared::ServerReader;
use crate::swarm::{crowd::Trust, offers::Anonymity};

/// # Services that need not hide
///
/// A server that everybody knows needs no relays of its own. Its streams then cross three relays instead of six.
///
/// Its callers stay hidden unless it is their first relay. So it tells all members, and they take no first relay from it while half of the
/// people remain.
///
/// A name has another address without anonymity. So an open run does not name the owner of the hidden address.
///
/// ```no_run
/// # async fn example(neblo: neblo_behaviour::Handle) -> Result<(), neblo_behaviour::Failure> {
/// let listener = neblo.without_anonymity().listen("clock").await?;
/// # Ok(())
/// # }
/// ```
impl Handle {
    /// Returns a handle whose listeners, publications and connections do not hide this node. The leader and the other end's last relay see it.
    ///
    /// Its messages, requests and questions take the direct route, among any number of people. The next node reads them, and sees this one.
    ///
    /// The other end stays hidden. So does all that this node does through other handles, and so do searches.
    #[must_use]
    pub fn without_anonymity(self) -> Self {
        Self { is_open: true, trust: Trust::Everybody, ..self }
    }

    /// Makes the node take no first relay from the users of these members, as long as half of the people remain. Name those that serve
    /// in the open: they see what is fetched, and a first relay sees who fetches. Each call replaces the last.
    ///
    /// # Errors
    ///
    /// Only [`Closed`](Failure::Closed) and [`NotPolled`](Failure::NotPolled).
    pub(crate) async fn avoid_first_relays(&self, peers: Vec<PeerId>) -> Result<(), Failure> {
        self.submit(Request::Notify(Command::AvoidFirstRelays { peers })).await
    }

    /// Tells the node how a hit names the member that serves it in the open. Only the first call counts.
    ///
    /// Each stream of each handle then fails with [`ServerIsFirstRelay`](Failure::ServerIsFirstRelay) if that member would learn who asks.
    pub(crate) fn set_server_reader(&self, read_server: ServerReader) {
        self.shared.server_reader.get_or_init(|| read_server);
    }

    /// Derives the secret of the service with this name. Nobody without `seed` can link an open service to its hidden one.
    pub(crate) fn derive_service_secret(&self, seed: &[u8; 32], name: &[u8]) -> [u8; 32] {
        let hidden: [u8; 32] = blake3::keyed_hash(seed, name).into();
        if self.is_open { blake3::derive_key("neblo 1 open service", &hidden) } else { hidden }
    }

    pub(super) fn choose_anonymity(&self, trust: Trust) -> Anonymity {
        if self.is_open { Anonymity::None } else { Anonymity::Hidden(trust) }
    }
}
