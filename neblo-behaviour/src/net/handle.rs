//! Listens for anonymous connections, and dials them.

use std::time::Duration;

use neblo_protocol::interface::{Announcement, Failure};

use super::{Address, Connection, Dialer, ListenOptions, Listener, Listeners, Pause};
use crate::swarm::Handle;
use crate::swarm::crowd::PauseRule;
use crate::swarm::handle::{NO_EXPIRY, Namespace, check_name};

/// # Connections
///
/// A connection has many streams, and outlives its relays. The module [`net`](crate::net) has whole examples.
impl Handle {
    /// Listens for connections under a name, and returns once others can dial it.
    ///
    /// The [address](Listener::address) follows from the name and the node's identity, so it stays the same after a restart. Every member
    /// can read the name and dial it. [`listen_with`](Self::listen_with) can keep it unlisted.
    ///
    /// It [pauses](Pause) while fewer than four people are online: it takes no new caller, who could then tell who you are.
    ///
    /// # Errors
    ///
    /// - [`Invalid`](Failure::Invalid): the name is too long, or this node already serves it.
    /// - All failures of [`ready`](Self::ready), if the network is not ready before the deadline.
    pub async fn listen(&self, name: &str) -> Result<Listener, Failure> {
        self.listen_with(name, ListenOptions::default()).await
    }

    /// Listens like [`listen`](Self::listen), with options. One of them lets it return [at once](ListenOptions::at_once).
    ///
    /// No listener waits for a random time. If the circle does not list it yet, members see it appear, and see who has just joined.
    ///
    /// # Errors
    ///
    /// The same as for [`listen`](Self::listen).
    pub async fn listen_with(&self, name: &str, options: ListenOptions) -> Result<Listener, Failure> {
        if options.returns_at_once {
            return self.listen_at_once(name, options);
        }
        let (listener, announcement) = self.bind_listener(name, options)?;
        listener.keep_offer(self.offer_when_ready(announcement).await?);
        Ok(listener)
    }

    /// Listens, and leaves it to the node to announce that as soon as it can.
    pub(super) fn listen_at_once(&self, name: &str, options: ListenOptions) -> Result<Listener, Failure> {
        let (listener, announcement) = self.bind_listener(name, options)?;
        listener.keep_offer(self.offer_row(announcement));
        Ok(listener)
    }

    fn bind_listener(&self, name: &str, options: ListenOptions) -> Result<(Listener, Announcement), Failure> {
        let payload = match &options.description {
            Some(_) if options.is_unlisted => return Err(Failure::Invalid("a publication cannot be unlisted")),
            Some(description) => Namespace::new(name)?.write_payload(description)?,
            None => check_name(name)?.as_bytes().to_vec(),
        };
        let seed = self.derive_service_secret(&options.seed.unwrap_or(self.service_seed), &payload);
        let secret = match options.is_unlisted {
            true => blake3::derive_key("neblo 1 unlisted service key", &seed),
            false => seed,
        };
        let mut announcement = Announcement { secret, payload, expiry_day: NO_EXPIRY };
        let key = announcement.key();
        let mut address = match options.description {
            Some(_) => Address::for_description(key, &announcement.payload),
            None => Address::new(key, None),
        };
        if options.is_unlisted {
            let password = blake3::derive_key("neblo 1 unlisted service password", &seed);
            address = Address::new(key, password.first_chunk().copied());
            announcement.payload = address.tag();
        }
        Ok((Listener::bind(self, &announcement, address, options)?, announcement))
    }

    /// Opens a connection to the listener with this address, or to the publisher of a [`Hit`](super::Hit). Nobody else can answer for it.
    ///
    /// The call waits until this node is [`ready`](Self::ready), and retries when a path breaks.
    ///
    /// The connection [pauses](Pause) while fewer than four people are online: it opens no new stream.
    ///
    /// # Errors
    ///
    /// - [`NotFound`](Failure::NotFound): nobody listens there, or that node is off. A ready node says so within 30 s.
    /// - [`StreamRefused`](Failure::StreamRefused) with [`Full`](crate::swarm::Refusal::Full): the listener or a relay has no room.
    /// - [`StreamRefused`](Failure::StreamRefused) with [`Unreachable`](crate::swarm::Refusal::Unreachable): it does not answer, or the
    ///   hit is forged.
    /// - All failures of [`ready`](Self::ready), if no attempt succeeds before the deadline.
    pub async fn dial(&self, address: &Address) -> Result<Connection, Failure> {
        Dialer::for_address(self.clone(), address).dial().await
    }

    /// Watches all listeners of a name: first those that are listed now, and then each change. Watching sends no name to anybody.
    ///
    /// This finds each listener of that name, unless it is [unlisted](ListenOptions::unlisted). A listed name tells every
    /// member that somebody runs the program, and how many do. A listed address may be this node's own, a stranger's, or that of a
    /// listener that has been off for up to two weeks. So dial it to find out.
    ///
    /// While the [catalogue](Self::catalogue) is partial, listeners may be missing.
    ///
    /// # Errors
    ///
    /// - [`Invalid`](Failure::Invalid): the name is too long.
    /// - [`NoCatalogue`](Failure::NoCatalogue): the network has the paper's paths.
    pub fn watch_listeners(&self, name: &str) -> Result<Listeners, Failure> {
        let name = check_name(name)?;
        if !self.shared.has_catalogue {
            return Err(Failure::NoCatalogue);
        }
        Ok(Listeners::new(name, self.follow_rows()))
    }

    /// Returns a handle whose connections wait this long for another path when theirs is cut. The default is 15 minutes.
    ///
    /// It holds for the connections that the handle dials, and for those of its listeners, transports and connectors. A short time shows a
    /// crashed end sooner. A long one outlasts a sleeping laptop, if both ends choose it. A new path can take ten seconds.
    #[must_use]
    pub fn with_resume_timeout(mut self, timeout: Duration) -> Self {
        self.resume_timeout = Some(timeout);
        self
    }

    /// Returns a handle whose dialled connections [pause](Pause) in this way below four people, whatever the user has agreed to.
    ///
    /// It also holds for the dials of its transports and connectors. [`Connection::find_pause_reason`] tells you when one pauses.
    #[must_use]
    pub fn with_dial_pause(self, pause: Pause) -> Self {
        self.with_dial_pause_rule(PauseRule::Chosen(pause))
    }

    #[must_use]
    pub(crate) fn with_dial_pause_rule(mut self, pause: PauseRule) -> Self {
        self.dial_pause = pause;
        self
    }
}
