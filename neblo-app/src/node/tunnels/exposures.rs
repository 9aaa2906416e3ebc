//! Local addresses that others reach by a link. The node announces them, and exposes them again after a restart.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use neblo_behaviour::internal::{HandleExt, ListenerExt, Offer, OfferState};
use neblo_behaviour::net::{Address, Listener};
use neblo_behaviour::{
    Handle,
    internal::{AddressExt, layers::PauseRule},
};
use neblo_protocol::interface::{Announcement, Failure};
use parking_lot::{Mutex, MutexGuard};
use rand::{Rng, RngExt};
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use super::server::TunnelServer;
use crate::{
    formats::{
        codes::{
            connect::{ConnectLink, Password},
            service::ServiceAddress,
        },
        metadata::Metadata,
    },
    model::{self, ExposeRequest, ListedExposure, Pause, UnexposeRequest},
    node::{
        failure,
        pauses::{check_chosen_pause, convert_pause},
        tunnels::Tunnels,
    },
    problem::{Code, NextStep, NodeProblem},
    streams::tunnel::Endpoint,
    tasks,
};

/// Name of the database setting that holds them.
const SETTING: &str = "exposed";
/// Most exposed addresses.
const MAX_EXPOSED: usize = 64;
/// Time for a new node to find a larger subgroup. Until then, a small one is not a failure.
const LARGER_SUBGROUP_WITHIN: Duration = Duration::from_secs(15);
/// Services do not expire.
const NO_EXPIRY: u32 = u32::MAX;

const PAUSES: &str = "it pauses until 4 are online, because a caller could tell that it is yours";

/// An exposed address, as it is saved.
#[derive(Clone, Serialize, Deserialize)]
struct Exposure {
    to: String,
    /// The secret half of the service's key.
    secret: [u8; 32],
    password: Password,
    allow_weak: bool,
    #[serde(default)]
    pause: Option<Pause>,
}

impl Exposure {
    fn new(to: &Endpoint, allow_weak: bool, pause: Option<Pause>, rng: &mut impl Rng) -> Self {
        Self { to: to.to_string(), secret: rng.random(), password: rng.random(), allow_weak, pause }
    }

    /// Takes the choices of a later command. Asking for a pause takes back an earlier consent, but a consent ends no pause.
    fn update(&mut self, later: &Self) {
        self.allow_weak = later.allow_weak || self.allow_weak && !later.pause.is_some_and(Pause::is_chosen);
        self.pause = later.pause.or(self.pause);
    }

    fn choose_pause(&self) -> PauseRule {
        convert_pause(self.pause.unwrap_or_default())
    }

    fn link(&self, network: &str) -> ConnectLink {
        let announcement = Announcement { secret: self.secret, payload: Vec::new(), expiry_day: NO_EXPIRY };
        ConnectLink { network: network.to_owned(), key: announcement.key(), password: self.password }
    }

    /// Describes the service to leaders. It looks like an empty file, because all leaders index files.
    fn announcement(&self, network: &str) -> Result<Announcement, NodeProblem> {
        let tag = self.link(network).tag();
        let name: String = hex::encode(tag).chars().take(16).collect();
        let metadata =
            Metadata { media_type: crate::formats::metadata::SERVICE.to_owned(), ..Metadata::file(name, tag, 0) };
        let payload = metadata.encode().map_err(|error| NodeProblem::failed(error.to_string()))?;
        Ok(Announcement { secret: self.secret, payload, expiry_day: NO_EXPIRY })
    }
}

type SetPause = dyn Fn(&Handle, PauseRule) + Send + Sync;

/// An exposed address that is served.
struct Exposed {
    exposure: Exposure,
    announcement: Announcement,
    /// `None` after a restart, until its random time has come or a command needs it.
    offer: Option<Offer>,
    server: Arc<TunnelServer>,
    set_pause: Box<SetPause>,
    is_paused: Box<dyn Fn() -> bool + Send + Sync>,
}

impl std::fmt::Debug for Exposed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Exposed").finish_non_exhaustive()
    }
}

/// All exposed addresses.
#[derive(Debug, Default)]
pub(super) struct Exposures {
    all: Mutex<BTreeMap<String, Exposed>>,
    /// Locked while they are saved, so that the latest state is saved last.
    saving: tokio::sync::Mutex<()>,
}

impl Exposures {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Exposed>> {
        self.all.lock()
    }
}

impl Tunnels {
    /// Exposes the saved addresses again after a restart.
    pub(in crate::node) async fn resume_exposures(&self) -> Result<(), NodeProblem> {
        let saved = self.node.store().run(|store| store.setting(SETTING)).await?;
        let saved: Vec<Exposure> = match saved.as_deref().map(serde_json::from_str) {
            None => return Ok(()),
            Some(Ok(saved)) => saved,
            Some(Err(error)) => {
                tracing::warn!(target: "neblo", %error, "cannot read what was exposed: expose it again");
                return Ok(());
            }
        };
        for exposure in saved {
            let (tunnels, key) = (self.clone(), exposure.to.clone());
            match self.start_exposing(exposure) {
                Ok(_) => drop(tasks::spawn(tunnels.offer_after_start(key))),
                Err(problem) => tracing::warn!(target: "neblo", %problem, "cannot expose an address again"),
            }
        }
        Ok(())
    }

    async fn save_exposures(&self) -> Result<(), NodeProblem> {
        let _saving = self.exposures.saving.lock().await;
        let all: Vec<Exposure> = self.exposures.lock().values().map(|exposed| exposed.exposure.clone()).collect();
        let text = serde_json::to_string(&all).map_err(|error| NodeProblem::failed(error.to_string()))?;
        self.node.store().run(move |store| store.set_setting(SETTING, &text)).await.map_err(NodeProblem::from)
    }

    pub(in crate::node) fn count_consents(&self) -> usize {
        self.exposures.lock().values().filter(|exposed| exposed.exposure.allow_weak).count()
    }

    /// Takes back the consent to weak anonymity of all exposed addresses.
    pub(in crate::node) async fn withdraw_consent(&self) -> Result<(), NodeProblem> {
        if self.count_consents() == 0 {
            return Ok(());
        }
        for exposed in self.exposures.lock().values_mut().filter(|exposed| exposed.exposure.allow_weak) {
            exposed.exposure.allow_weak = false;
            (exposed.set_pause)(self.node.handle(), exposed.exposure.choose_pause());
        }
        self.save_exposures().await
    }

    /// Exposes a local address, and returns once a leader knows the service. The same address keeps its link.
    pub(crate) async fn expose(&self, request: ExposeRequest) -> Result<ListedExposure, NodeProblem> {
        let to: Endpoint = request.to.parse()?;
        if to.port() == Some(0) {
            return Err(NodeProblem::usage("no service has port 0").advise("name the port on which yours listens"));
        }
        let key = to.to_string();
        let saved_pause = self.exposures.lock().get(&key).and_then(|exposed| exposed.exposure.pause);
        let pause = request.pause.or(saved_pause).unwrap_or_default();
        check_chosen_pause(&self.node.watcher, "expose a service", pause)?;
        self.node.check_nodes("expose a service", request.allow_weak).await?;
        let exposure = Exposure::new(&to, request.allow_weak, request.pause, &mut self.node.rng());
        let is_new = self.start_exposing(exposure)?;
        // Stops exposing the address if this fails, or if the caller goes away.
        let guard = ExposeGuard { tunnels: self, key: &key, keep: !is_new };
        let (offer, stop) = self.offer_exposure(&key).ok_or_else(not_exposed)?;
        let held = stop.run_until_cancelled(offer.wait_until_held(LARGER_SUBGROUP_WITHIN)).await;
        held.ok_or_else(not_exposed)?.map_err(|failure| self.explain_unexposed(&failure))?;
        drop(offer);
        self.save_exposures().await?;
        guard.keep();
        let mut listed = self.probe_exposures().into_iter().find(|it| it.exposed.to == key).ok_or_else(not_exposed)?;
        listed.exposed.warning = self.node.check_anonymity().await?;
        Ok(listed)
    }

    /// Starts to serve an address. Returns false if it is exposed already. It then takes the new choices.
    fn start_exposing(&self, exposure: Exposure) -> Result<bool, NodeProblem> {
        let to: Endpoint = exposure.to.parse()?;
        let announcement = exposure.announcement(&self.node.config().network)?;
        let mut all = self.exposures.lock();
        if let Some(existing) = all.get_mut(&exposure.to) {
            existing.exposure.update(&exposure);
            let handle = self.node.choose_handle(existing.exposure.allow_weak);
            (existing.set_pause)(&handle, existing.exposure.choose_pause());
            return Ok(false);
        }
        if all.len() >= MAX_EXPOSED {
            return Err(
                NodeProblem::failed(format!("{MAX_EXPOSED} addresses are exposed already")).next(NextStep::Unexpose)
            );
        }
        let cannot = |failure| failure::explain("expose a service", &failure);
        let handle = self.node.choose_handle(exposure.allow_weak);
        let address = Address::new(announcement.key(), Some(exposure.password));
        let listener =
            Listener::for_exposed_port(&handle, &announcement, address, exposure.choose_pause()).map_err(cannot)?;
        let server = Arc::new(TunnelServer::new(to, self.rates.clone(), handle.clock().clone()));
        let set_pause = Box::new(listener.control_pause());
        let is_paused = Box::new(listener.observe_pause());
        tasks::spawn(server.clone().accept_tunnels(listener));
        all.insert(exposure.to.clone(), Exposed { exposure, announcement, offer: None, server, set_pause, is_paused });
        Ok(true)
    }

    /// Keeps an exposed address announced from now on. Returns another offer to wait for, and the token that ends the exposure.
    fn offer_exposure(&self, key: &str) -> Option<(Offer, CancellationToken)> {
        let mut all = self.exposures.lock();
        let exposed = all.get_mut(key)?;
        let handle = self.node.choose_handle(exposed.exposure.allow_weak);
        exposed.offer = Some(handle.offer_row(exposed.announcement.clone()));
        Some((handle.offer_row(exposed.announcement.clone()), exposed.server.stop().clone()))
    }

    async fn offer_after_start(self, key: String) {
        let find_row = |exposed: &Exposed| (exposed.announcement.key(), exposed.exposure.allow_weak);
        let Some((row_key, allow_weak)) = self.exposures.lock().get(&key).map(find_row) else { return };
        let wait = self.node.wait_for_return(row_key, allow_weak);
        if self.node.stopping.run_until_cancelled(wait).await.is_some() {
            self.offer_exposure(&key);
        }
    }

    fn explain_unexposed(&self, failure: &Failure) -> NodeProblem {
        self.node.find_cause("expose a service", failure::explain("expose a service", failure))
    }

    /// Tells why a service waits on purpose, and until when.
    fn explain_wait(&self, exposed: &Exposed) -> Option<String> {
        if exposed.offer.is_some() {
            return (exposed.is_paused)().then(|| PAUSES.to_owned());
        }
        let end = self.node.describe_return(&exposed.announcement.key(), exposed.exposure.allow_weak);
        Some(format!(
            "it returns at a random time {end}, so that it does not appear just as you join; exposing it again ends the wait"
        ))
    }

    pub(in crate::node) fn list_waits(&self) -> Vec<String> {
        let describe = |exposed: &Exposed| Some(format!("{}: {}", exposed.exposure.to, self.explain_wait(exposed)?));
        self.exposures.lock().values().filter_map(describe).collect()
    }

    /// Lists the exposed addresses.
    pub(crate) fn exposed(&self) -> Vec<model::Exposed> {
        self.list_exposures().into_iter().map(|listed| listed.exposed).collect()
    }

    pub(super) fn count_incoming_tunnels(&self) -> usize {
        self.exposures.lock().values().map(|exposed| exposed.server.tunnels()).sum()
    }

    /// Lists them with their choices, and finds out whether a program listens at each.
    pub(crate) fn probe_exposures(&self) -> Vec<ListedExposure> {
        let mut listed = self.list_exposures();
        for it in &mut listed {
            let server = self.exposures.lock().get(&it.exposed.to).map(|exposed| exposed.server.clone());
            it.is_unused = server.is_some_and(|server| server.is_unused());
        }
        listed
    }

    fn list_exposures(&self) -> Vec<ListedExposure> {
        let removal = self.node.check_membership().err().map(|problem| problem.message);
        let describe = |exposed: &Exposed| {
            let state = exposed.offer.as_ref().map(Offer::state);
            let pause = exposed.exposure.pause.unwrap_or_default();
            let allows_weak =
                self.node.has_command_consent(exposed.exposure.allow_weak) || self.node.allows_weak() == Some(true);
            let link = exposed.exposure.link(&self.node.config().network);
            let exposed = model::Exposed {
                link: link.to_string(),
                to: exposed.exposure.to.clone(),
                offered: state == Some(OfferState::Held) && removal.is_none(),
                reason: removal.clone().or_else(|| self.explain_wait(exposed)).or_else(|| match state {
                    Some(OfferState::Failed(failure)) => Some(self.explain_unexposed(&failure).message),
                    _ => exposed.server.refusal(),
                }),
                connections: exposed.server.connections(),
                warning: None,
            };
            let service = ServiceAddress::from(link);
            ListedExposure {
                exposed,
                address: service.address.to_string(),
                host: service.to_host_name(),
                pause,
                allows_weak,
                is_unused: false,
            }
        };
        self.exposures.lock().values().map(describe).collect()
    }

    /// Stops exposing the address of a link. Its connections break.
    pub(crate) async fn unexpose(&self, request: UnexposeRequest) -> Result<model::Exposed, NodeProblem> {
        let link: ConnectLink = request.link.parse()?;
        let link = link.to_string();
        let exposed = self.exposed().into_iter().find(|exposed| exposed.link == link);
        let exposed = exposed.ok_or_else(not_exposed)?;
        self.stop_exposing(&exposed.to);
        self.save_exposures().await?;
        Ok(exposed)
    }

    fn stop_exposing(&self, key: &str) {
        let Some(exposed) = self.exposures.lock().remove(key) else { return };
        exposed.server.stop().cancel();
        let tunnels = self.clone();
        tasks::spawn(async move {
            // A later save may have included this address. It must not return at the next start.
            if let Err(problem) = tunnels.save_exposures().await {
                tracing::warn!(target: "neblo", %problem, "cannot save what is exposed");
            }
        });
    }
}

fn not_exposed() -> NodeProblem {
    NodeProblem::new(Code::NotFound, "this node does not expose that").next(NextStep::ListPublications)
}

/// Stops exposing an address when dropped, except after `keep`.
struct ExposeGuard<'a> {
    tunnels: &'a Tunnels,
    key: &'a str,
    keep: bool,
}

impl ExposeGuard<'_> {
    fn keep(mut self) {
        self.keep = true;
    }
}

impl Drop for ExposeGuard<'_> {
    fn drop(&mut self) {
        if !self.keep {
            self.tunnels.stop_exposing(self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        config::{Config, Paths},
        node::tests::node_with,
    };

    #[tokio::test]
    async fn after_a_start_a_service_waits_until_a_command_wants_it() {
        let dir = tempfile::tempdir().unwrap();
        let paths = Paths { return_within: 86_400, ..Paths::default() };
        let node = node_with(dir.path(), Config { paths, ..Config::default() }).await;
        let tunnels = &node.service.tunnels;
        let exposure = Exposure::new(&Endpoint::Localhost(8080), true, None, &mut rand::rng());
        let is_announced = async || tunnels.node.protocol_status().await.unwrap().publications == 1;
        let saved = serde_json::to_string(&[exposure]).unwrap();
        tunnels.node.store().set_setting(SETTING, &saved).unwrap();
        tunnels.resume_exposures().await.unwrap();
        assert_eq!(tunnels.exposed().len(), 1);
        for _ in 0..100 {
            assert!(!is_announced().await);
        }
        let (command, request) =
            (tunnels.clone(), model::ExposeRequest { to: "8080".into(), allow_weak: true, pause: None });
        tasks::spawn(async move { command.expose(request).await });
        let announced = async { while !is_announced().await {} };
        tokio::time::timeout(Duration::from_secs(20), announced).await.expect("in time");
    }
}
