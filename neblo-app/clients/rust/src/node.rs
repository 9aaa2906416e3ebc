//! The entry to all calls.

use std::path::Path;
use std::time::Duration;

use serde_json::json;

use crate::connection::Connection;
use crate::discovery::Endpoint;
use crate::error::Error;
use crate::http::Api;
use crate::listener::{ListenOptions, Listener, Pause};
use crate::subscription::Subscription;
use crate::topic::Topic;
use crate::watches::{Listeners, States};

/// The node that runs on this computer. Cheap to clone. It stays usable when the node restarts.
#[derive(Clone, Debug)]
pub struct Node {
    api: Api,
    allow_weak: bool,
    resume_timeout_ms: Option<u32>,
    dial_pause: Option<Pause>,
    pauses_open_streams: bool,
}

impl Node {
    /// Finds the node: by the token in `NEBLO_TOKEN`, or else in `NEBLO_DATA_DIR`, or else that of the user's only circle.
    ///
    /// It fails if the node is off or too old. So do [`open`](Self::open) and [`open_with_token`](Self::open_with_token).
    pub async fn find() -> Result<Self, Error> {
        Self::open_endpoint(Endpoint::find()?).await
    }

    /// Uses the node with this data directory.
    pub async fn open(data_dir: impl AsRef<Path>) -> Result<Self, Error> {
        Self::open_endpoint(Endpoint::for_data_dir(data_dir.as_ref())?).await
    }

    /// Uses the node that has made this token with `neblo grant`.
    pub async fn open_with_token(token: &str) -> Result<Self, Error> {
        Self::open_endpoint(Endpoint::for_token(token)?).await
    }

    async fn open_endpoint(endpoint: Endpoint) -> Result<Self, Error> {
        Ok(Self {
            api: Api::open(endpoint).await?,
            allow_weak: false,
            resume_timeout_ms: None,
            dial_pause: None,
            pauses_open_streams: false,
        })
    }

    /// Lets its calls go on among fewer than four people, who can then tell what you do. Ask your user first. With a token, those calls fail.
    ///
    /// A call trusts the members that the node knows when it begins. It pauses while anybody else is among the few.
    #[must_use]
    pub fn with_weak_anonymity(self, allow_weak: bool) -> Self {
        Self { allow_weak, ..self }
    }

    /// Sets how long its connections wait for another path when theirs is cut. The default is 15 minutes.
    #[must_use]
    pub fn with_resume_timeout(self, timeout: Duration) -> Self {
        Self { resume_timeout_ms: Some(timeout.as_millis().try_into().unwrap_or(u32::MAX)), ..self }
    }

    /// Lets the connections that it dials pause in this way below four people, whatever the user has agreed to.
    ///
    /// Without it, they pause as with [`Pause::NewCallers`], unless the user trusts all who are online.
    #[must_use]
    pub fn with_dial_pause(self, pause: Pause) -> Self {
        Self { dial_pause: Some(pause), ..self }
    }

    /// Lets the default pause, which a consent lifts, hold up open streams too.
    #[doc(hidden)]
    #[must_use]
    pub fn with_pause_of_open_streams(self) -> Self {
        Self { pauses_open_streams: true, ..self }
    }

    /// Opens a connection to the address of a listener, or to the link of an exposed port. It waits for a minute at most.
    pub async fn dial(&self, address: &str) -> Result<Connection, Error> {
        let mut request =
            json!({ "address": address, "allow_weak": self.allow_weak, "resume_timeout_ms": self.resume_timeout_ms });
        if let Some(pause) = self.dial_pause {
            request["pause"] = json!(pause);
        }
        if self.pauses_open_streams {
            request["pauses_open_streams"] = json!(true);
        }
        Connection::request(self.api.clone(), "/v1/dial", request).await
    }

    /// Listens under a name, and returns at once. The listener takes new callers only while four people are online.
    ///
    /// Every member can read the name and dial it. The address follows from the name and the node's identity, so it never changes.
    /// If the circle does not list it yet, members see it appear. Right after your node has joined, that points to you.
    pub async fn listen(&self, name: &str) -> Result<Listener, Error> {
        self.listen_with(name, ListenOptions::default()).await
    }

    /// Listens like [`listen`](Self::listen), with options.
    pub async fn listen_with(&self, name: &str, options: ListenOptions) -> Result<Listener, Error> {
        let request = json!({
            "name": name,
            "unlisted": options.is_unlisted,
            "pause": options.pause,
            "allow_weak": self.allow_weak,
            "resume_timeout_ms": self.resume_timeout_ms,
        });
        Listener::start(&self.api, request).await
    }

    /// Watches all listeners of a name: first those that are listed now, and then each change. A listed one may be off.
    pub fn watch_listeners(&self, name: &str) -> Listeners {
        Listeners::new(Subscription::new(&self.api, "/v1/listeners/watch", json!({ "name": name })))
    }

    /// Returns the topic with this name. The call sends nothing.
    pub fn topic(&self, name: &str) -> Topic {
        Topic { api: self.api.clone(), name: name.to_owned(), allow_weak: self.allow_weak }
    }

    /// Returns the node's state now, and then each change.
    pub fn states(&self) -> States {
        States(Subscription::new(&self.api, "/v1/states", json!({ "allow_weak": self.allow_weak })))
    }
}
