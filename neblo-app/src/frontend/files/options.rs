//! Settings of a node inside a program.

use std::path::{Path, PathBuf};
use std::time::Duration;

use libp2p::Multiaddr;
use neblo_behaviour::Clock;
use neblo_host::{Builder, JoinCode};

use super::{Files, hints};
use crate::{
    config::{Config, Overrides},
    formats::{
        codes::{address, invitation::InvitationError},
        network::shorten_title,
    },
    frontend::output::Output,
    node::{
        DataDir, Node,
        membership::{choose_open_network, found_circle, prepare_to_accept, would_enter_open_network},
    },
    problem::Problem,
    randomness::Randomness,
};

/// Default deadline, the same as for a [`Handle`](neblo_behaviour::Handle).
const DEADLINE: Duration = Duration::from_secs(60);

/// Settings for [`Files`] beyond those of [`Files::join`].
///
/// ```no_run
/// # async fn example() -> Result<(), neblo_app::Problem> {
/// use neblo_app::files::Options;
///
/// // A network for tests on this machine.
/// let options = Options::new("data", "share").with_open_network(true).with_listen(["/ip4/127.0.0.1/tcp/0"]);
/// let node = options.with_weak_anonymity(true).join().await?;
/// # Ok(())
/// # }
/// ```
///
/// All other settings come from the file `neblo.toml` in the node's folder, if there is one.
#[derive(Clone, Debug)]
pub struct Options {
    data: PathBuf,
    network: String,
    /// The code of the network, if the node joins by one.
    code: Option<JoinCode>,
    peers: Vec<String>,
    listen: Vec<String>,
    allow_open: bool,
    allow_weak: bool,
    ask_leaders: bool,
    cleans: bool,
    tells_dates: bool,
    deadline: Duration,
    randomness: Randomness,
}

impl Options {
    /// Creates the default settings. `data` is the node's folder.
    pub fn new(data: impl AsRef<Path>, network: &str) -> Self {
        Self {
            data: data.as_ref().to_owned(),
            network: network.to_owned(),
            code: None,
            peers: Vec::new(),
            listen: Vec::new(),
            allow_open: false,
            allow_weak: false,
            ask_leaders: false,
            cleans: true,
            tells_dates: false,
            deadline: DEADLINE,
            randomness: Randomness::System,
        }
    }

    /// Creates the default settings for the network of a `neblo-join:` code.
    ///
    /// # Errors
    ///
    /// The code is damaged.
    pub fn from_code(data: impl AsRef<Path>, code: &str) -> Result<Self, Problem> {
        let code: JoinCode = code.parse().map_err(|error| Problem::usage(InvitationError::from(error).to_string()))?;
        Ok(Self { code: Some(code.clone()), ..Self::new(data, &code.network.name) })
    }

    /// Lets a new folder start or join an open network. Default: no.
    ///
    /// Anybody who finds one of its nodes can join, and fetch all that is listed. A [circle](Files::found) admits only invited people.
    #[must_use]
    pub fn with_open_network(mut self, allow: bool) -> Self {
        self.allow_open = allow;
        self
    }

    /// Adds peers to join through. One that answers is enough. Each address ends in `/p2p/<peer id>`.
    #[must_use]
    pub fn with_peers(mut self, peers: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.peers.extend(peers.into_iter().map(Into::into));
        self
    }

    /// Adds addresses to listen on, in place of all interfaces.
    #[must_use]
    pub fn with_listen(mut self, addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.listen.extend(addresses.into_iter().map(Into::into));
        self
    }

    /// Lets calls go on with fewer than four people online, whoever they are. They can then tell who does what, so use this only in tests
    /// or when you need no anonymity.
    #[must_use]
    pub fn with_weak_anonymity(mut self, allow: bool) -> Self {
        self.allow_weak = allow;
        self
    }

    /// Lets a search send its query to all leaders if the node's catalogue is partial. They read it, but do not learn who asks.
    #[must_use]
    pub fn with_asking_leaders(mut self, allow: bool) -> Self {
        self.ask_leaders = allow;
        self
    }

    /// Sets whether published photos, films and documents lose their places, names and cameras. Default: yes.
    #[must_use]
    pub fn with_cleaning(mut self, cleans: bool) -> Self {
        self.cleans = cleans;
        self
    }

    /// Lets others learn on which days published files were last changed. Default: no.
    #[must_use]
    pub fn with_dates(mut self, tells: bool) -> Self {
        self.tells_dates = tells;
        self
    }

    /// Sets how long calls wait for the network, and downloads for data. Default: a minute.
    #[must_use]
    pub fn with_deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Lets the node's keys and delays follow from the seed of the test kit.
    #[cfg(test)]
    pub(super) fn with_seed_of(self, machine: &neblo_testing::Machine) -> Self {
        Self { randomness: Randomness::from_machine(machine), ..self }
    }

    /// Starts the node, as [`Files::found`] does. The name of the network is the circle's title.
    ///
    /// # Errors
    ///
    /// As for [`Files::found`].
    pub async fn found(self) -> Result<Files, Problem> {
        self.save_circle()?.join().await
    }

    /// Founds the circle, unless the folder has it already. Returns the settings that resume it.
    pub(super) fn save_circle(self) -> Result<Self, Problem> {
        let network = shorten_title(&self.network);
        let before = Config::load(&self.data, Overrides::default())?;
        if before.network != network || before.secret.is_none() {
            found_circle(&self.data, &self.network, &self.randomness).map_err(hints::word)?;
        }
        Ok(Self { network, code: None, ..self })
    }

    /// Starts the node, as [`Files::join`] and [`Files::join_circle`] do.
    ///
    /// # Errors
    ///
    /// As for [`Files::join`].
    pub async fn join(self) -> Result<Files, Problem> {
        self.join_attached(Clock::system(), |host| host).await
    }

    /// Does the same on this clock. For `attach`, see [`Node::start_attached`].
    pub(super) async fn join_attached(
        self,
        clock: Clock,
        attach: impl FnOnce(Builder) -> Builder,
    ) -> Result<Files, Problem> {
        // The program may change its working directory later.
        let data = std::path::absolute(&self.data)
            .map_err(|error| Problem::usage(format!("{}: {error}", self.data.display())))?;
        if let Some(code) = &self.code {
            let joined = Config { secret: code.network.secret, ..Config::default() };
            if !self.allow_open && would_enter_open_network(&data, &joined, clock.clone())? {
                return Err(Problem::usage("this code is for an open network, which anybody can join")
                    .hint("if you want that, use `Options::from_code` and `Options::with_open_network`"));
            }
            let accepted = prepare_to_accept(&data, &code.network.name, code.network.secret, &self.randomness)
                .and_then(|builder| Ok(builder.accept(code)?));
            drop(accepted.map_err(hints::word)?);
        }
        let over = Overrides {
            network: Some(self.network),
            bootstrap: parse_all(&self.peers)?,
            listen: parse_all(&self.listen)?,
            ..Overrides::default()
        };
        let config = Config::load(&data, over)?;
        let is_choice = would_enter_open_network(&data, &config, clock.clone())?;
        if is_choice && !self.allow_open {
            return Err(Problem::usage(format!("the folder {} has no network yet", data.display())).hint(
                "call `Files::found` or `Files::join_circle`; for an open network, which anybody can join, use \
                 `Options::with_open_network`",
            ));
        }
        let data = DataDir::open_with_clock(&data, clock)?.with_randomness(self.randomness);
        if is_choice {
            choose_open_network(&data).map_err(hints::word)?;
        }
        let mut node = Node::start_attached(data, config, attach).await.map_err(hints::word)?;
        if self.allow_weak {
            node.service().node.trust_everybody();
        }
        // Calls say what is missing until the node has joined.
        let _joining = node.join(Output::discard());
        let handle = node.handle().clone().with_weak_anonymity(self.allow_weak).with_deadline(self.deadline);
        let handle = handle.with_asking_leaders(self.ask_leaders);
        Ok(Files {
            node,
            handle,
            allow_weak: self.allow_weak,
            ask_leaders: self.ask_leaders,
            cleans: self.cleans,
            tells_dates: self.tells_dates,
            deadline: self.deadline,
        })
    }
}

fn parse_all(addresses: &[String]) -> Result<Vec<Multiaddr>, Problem> {
    addresses.iter().map(|text| address::parse(text).map_err(Problem::usage)).collect()
}
