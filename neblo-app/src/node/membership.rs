//! The data directory as the storage of the host. The settings hold the network, and the database holds the circle.

use std::path::Path;
use std::sync::Arc;

use libp2p::identity::Keypair;
use neblo_behaviour::Clock;
use neblo_host::circle::{CircleStatus, Membership};
use neblo_host::{Builder, Error, Host, PostFiles, SavedState, Storage, topic::PostRecord};

use super::DataDir;
use super::integrity::{CIRCLE, IDENTITY_FILE, LOST_DATABASE, check_settings};
use crate::{
    config::{CONFIG_FILE, Config, Overrides, settings},
    formats::network::{NetworkSecret, Policy, check_title, shorten_title},
    problem::{Code, NextStep, NodeProblem, Problem},
    randomness::Randomness,
    storage::store::is_locked,
};

/// Database setting that names the network of an invitation, until a member has let this node in.
const INVITED: &str = "invited";
/// Database setting that is set while a new directory has got no network yet. A refused code leaves an identity behind.
const AWAITS_NETWORK: &str = "awaits network";
/// The file in the data directory with the title of its circle, if that differs from the network's name.
const TITLE_FILE: &str = "title";

#[derive(Debug)]
struct HostStorage {
    data: Arc<DataDir>,
    /// The place that the settings describe. The command line may have changed it for this run.
    configured: Membership,
    /// The secret in a pasted text. It stands in if the settings have lost that of the circle. The host compares the founders.
    pasted_secret: Option<NetworkSecret>,
}

fn explain_storage(error: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::Storage(neblo_host::Cause::new(error))
}

impl HostStorage {
    fn new(data: Arc<DataDir>, config: &Config) -> Self {
        let configured = Membership::new(config.describe_network(), config.bootstrap.clone());
        Self { data, configured, pasted_secret: None }
    }

    /// Each circle has a folder of its own. Otherwise, a node that changes circles would carry posts from one to the other.
    fn locate_posts(&self) -> PostFiles {
        let network = &self.configured.network;
        let secret = network.secret.map(|secret| secret.to_string()).unwrap_or_default();
        let hash = blake3::derive_key("neblo 1 posts folder", format!("{} {secret}", network.name).as_bytes());
        PostFiles::new(self.data.path().join("posts").join(hex::encode(hash.split_at(8).0)))
    }
}

impl Storage for HostStorage {
    fn load_identity(&self) -> Result<Keypair, Error> {
        self.data.identity().map_err(explain_storage)
    }

    fn load_membership(&self) -> Result<Option<Membership>, Error> {
        let read = |name| self.data.store().setting(name).map_err(explain_storage);
        let circle = read(CIRCLE)?.filter(|text| !text.is_empty()).map(|text| serde_json::from_str(&text));
        let mut membership = self.configured.clone();
        membership.circle = circle.transpose().map_err(|_| Error::DamagedPass)?;
        if membership.circle.is_some() {
            membership.network.secret = membership.network.secret.or(self.pasted_secret);
        }
        membership.is_only_invited = read(INVITED)?.is_some_and(|name| name == membership.network.name);
        // Without its database, it has no place that a code could take from it.
        membership.is_only_invited |= read(LOST_DATABASE)?.is_some_and(|mark| !mark.is_empty());
        Ok(Some(membership))
    }

    fn save_membership(&self, membership: &Membership) -> Result<(), Error> {
        let Membership { network, bootstrap, .. } = membership;
        let circle = membership.circle.as_ref().map(serde_json::to_string).transpose().map_err(explain_storage)?;
        let invited = if membership.is_only_invited { &network.name } else { "" };
        let rows = [
            (CIRCLE, circle.as_deref().unwrap_or_default()),
            (INVITED, invited),
            (LOST_DATABASE, ""),
            (AWAITS_NETWORK, ""),
        ];
        self.data.store().set_settings(&rows).map_err(explain_storage)?;
        if (network, bootstrap) == (&self.configured.network, &self.configured.bootstrap) {
            return Ok(());
        }
        let shared = settings::Shared {
            network: network.name.clone(),
            secret: network.secret,
            join_cost: network.join_cost,
            subgroup_size: network.subgroup_size,
            policy: Policy::of(network),
            bootstrap: bootstrap.clone(),
        };
        settings::save(&self.data.path().join(CONFIG_FILE), &shared).map_err(explain_storage)
    }

    fn load(&self) -> SavedState {
        self.data.load_host_state(&self.configured.network.name)
    }

    fn save(&self, state: &SavedState) {
        self.data.save_host_state(&self.configured.network.name, state);
    }

    fn flush(&self) -> Result<(), Error> {
        self.data.flush_memory().map_err(explain_storage)
    }

    fn load_posts(&self) -> Option<Vec<Vec<u8>>> {
        Some(self.locate_posts().load())
    }

    fn save_posts(&self, records: &[PostRecord]) -> Result<(), Error> {
        // The directory may belong to the next node.
        if self.data.store().is_in_place() { self.locate_posts().save(records) } else { Err(Error::Stopped) }
    }
}

/// Loads the host of a data directory.
pub(super) fn open_host(data: Arc<DataDir>, config: &Config) -> Result<Builder, Error> {
    Host::builder(HostStorage::new(data, config))
}

/// Returns whether a node has run in this directory and network.
pub(crate) fn was_used(data_dir: &Path, name: &str) -> Result<bool, Problem> {
    if !data_dir.join(IDENTITY_FILE).exists() {
        return Ok(false);
    }
    let config = Config::load(data_dir, Overrides::default())?;
    let remembered = DataDir::open(data_dir)?.remembered();
    Ok(config.secret.is_some() || config.network == name || remembered.known.contains_key(name))
}

/// Returns whether a start with these settings would make a new directory part of an open network. Its user must choose that.
pub(crate) fn would_enter_open_network(data_dir: &Path, config: &Config, clock: Clock) -> Result<bool, Problem> {
    if config.secret.is_some() || is_locked(data_dir) {
        return Ok(false);
    }
    if !data_dir.join(IDENTITY_FILE).exists() {
        return Ok(true);
    }
    let mark = DataDir::open_with_clock(data_dir, clock)?.store().setting(AWAITS_NETWORK);
    Ok(mark.map_err(|error| Problem::failed(error.to_string()))?.is_some_and(|mark| !mark.is_empty()))
}

/// Marks a new directory before it gets an identity, so that it does not pass for one of an open network.
fn mark_if_new(data: &DataDir) -> Result<(), Error> {
    if data.path().join(IDENTITY_FILE).exists() {
        return Ok(());
    }
    data.store().set_setting(AWAITS_NETWORK, "yes").map_err(explain_storage)
}

/// Records that the user of a new directory has chosen an open network. Later starts need no option.
pub(crate) fn choose_open_network(data: &DataDir) -> Result<(), NodeProblem> {
    data.identity().map_err(explain_storage)?;
    Ok(data.store().set_setting(AWAITS_NETWORK, "").map_err(explain_storage)?)
}

/// Founds a circle in a data directory whose node is off.
pub(crate) fn found_circle(data_dir: &Path, title: &str, randomness: &Randomness) -> Result<(), NodeProblem> {
    check_title(title)?;
    let config = Config { network: shorten_title(title), ..Config::load(data_dir, Overrides::default())? };
    let data = DataDir::open(data_dir)?.with_randomness(randomness.clone());
    check_settings(data_dir, data.store(), &config)?;
    if config.secret.is_some() || !data.remembered().known.is_empty() {
        return Err(Error::OtherNetwork.into());
    }
    mark_if_new(&data)?;
    let builder = open_host(Arc::new(data), &config)?;
    #[cfg(test)]
    let builder = randomness.seed_host(builder);
    drop(builder.found_as(config.describe_network(), title)?);
    Ok(())
}

/// Loads the host of a data directory whose node is off, so that it can accept a text for `network`.
pub(crate) fn prepare_to_accept(
    data_dir: &Path,
    network: &str,
    pasted_secret: Option<NetworkSecret>,
    randomness: &Randomness,
) -> Result<Builder, NodeProblem> {
    let data = Arc::new(DataDir::open(data_dir)?.with_randomness(randomness.clone()));
    let mut config = Config::load(data_dir, Overrides::default())?;
    if pasted_secret.is_none() {
        check_settings(data_dir, data.store(), &config)?;
    }
    // Its publications would appear in the new network.
    let known = data.remembered().known;
    if !known.is_empty() && !known.contains_key(network) {
        return Err(Error::OtherNetwork.into());
    }
    if settings::named_network(&data_dir.join(CONFIG_FILE))?.is_none() && config.network != network {
        // Its node may have got the name from the command line.
        network.clone_into(&mut config.network);
        config.bootstrap.clear();
    }
    mark_if_new(&data)?;
    Ok(Host::builder(HostStorage { pasted_secret, ..HostStorage::new(data, &config) })?)
}

/// Saves the title of a circle beside the database, which a running node locks. The pages of the user's other circles show it.
pub(crate) fn save_title(data_dir: &Path, title: &str) {
    if read_title(data_dir).as_deref() != Some(title)
        && let Err(error) = neblo_durable::replace_file(&data_dir.join(TITLE_FILE), title.as_bytes())
    {
        tracing::debug!(target: "neblo", %error, "cannot save the title of the circle");
    }
}

pub(crate) fn read_title(data_dir: &Path) -> Option<String> {
    std::fs::read_to_string(data_dir.join(TITLE_FILE)).ok().filter(|title| check_title(title).is_ok())
}

/// Explains why this node is no member any more, without waiting for the protocol.
pub(super) fn explain_lost_place(host: &Host) -> Option<NodeProblem> {
    if host.has_new_identity() {
        return Some(explain_new_identity());
    }
    host.is_removed().then(explain_removal)
}

pub(super) fn explain_removal() -> NodeProblem {
    ask_for_code("your invitation has been taken back or closed, or that of the friend who invited you")
}

fn explain_new_identity() -> NodeProblem {
    NodeProblem::new(Code::Unreachable, Error::NewIdentity.to_string()).next(NextStep::RestoreIdentity)
}

fn ask_for_code(message: &str) -> NodeProblem {
    NodeProblem::new(Code::Unreachable, message).next(NextStep::AskForNewCode)
}

/// Explains what keeps this node out of its circle, or its friends away from it.
pub(super) fn explain_circle_trouble(circle: &CircleStatus) -> Option<NodeProblem> {
    let problem = |message| NodeProblem::new(Code::Unreachable, message);
    Some(match circle {
        CircleStatus { has_new_identity: true, .. } => explain_new_identity(),
        CircleStatus { is_latecomer: true, .. } => {
            ask_for_code("your code was closed before you came, or that of the friend who invited you")
        }
        CircleStatus { is_removed: true, .. } => {
            ask_for_code("your invitation has been taken back, or that of the friend who invited you")
        }
        CircleStatus { is_recovering: true, .. } => {
            problem("this computer has not found your circle yet").next(NextStep::AskForAddress)
        }
        CircleStatus { has_moved: true, people_here: ..2, .. } => {
            problem("your address has changed, and your friends know only the old one").next(NextStep::SendAddress)
        }
        _ => return None,
    })
}
