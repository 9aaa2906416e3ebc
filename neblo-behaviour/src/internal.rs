//! What only NEBLO's own crates need. No promise covers it.
//!
//! A method that only they call is part of a trait here, so that a program cannot reach it by accident.

#![allow(
    async_fn_in_trait,
    reason = "each trait has one implementation, so callers see whether its futures are `Send`"
)]

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use libp2p_identity::PeerId;
use neblo_protocol::interface::{Announcement, Company, Consent, Failure};

use self::address_policy::{Disclosure, Network};
use self::budget::{Account, Owner};
use self::layers::{PauseRule, StreamState};
use crate::budget::MemoryBudget;
use crate::net::{Address, Connection, ListenOptions, Listener, Stream};
use crate::swarm::{Behaviour, Handle, Offer, SwarmConfig, Watcher};

pub use crate::swarm::keys::SwarmKeys;

/// Reads transport addresses.
pub mod address {
    pub use crate::swarm::address::*;
}

/// Judges which addresses a node dials and tells.
pub mod address_policy {
    pub use crate::swarm::address_policy::*;
}

/// The accounts of a memory budget.
pub mod budget {
    pub use crate::budget::{
        Account, CONNECTION, COPY_BUFFER, Charge, MultiplexedStream, Multiplexer, Owner, Revocable, STREAM,
    };
}

/// The layers of a connection, one by one. The exposed ports of `neblo-app` have links of their own.
pub mod layers {
    pub use crate::net::layers::*;
}

pub trait AddressExt {
    fn new(key: [u8; 32], password: Option<[u8; 16]>) -> Self;
    fn key(&self) -> [u8; 32];
    fn password(&self) -> [u8; 16];
}

impl AddressExt for Address {
    fn new(key: [u8; 32], password: Option<[u8; 16]>) -> Self {
        Self::new(key, password)
    }

    fn key(&self) -> [u8; 32] {
        self.key()
    }

    fn password(&self) -> [u8; 16] {
        self.password()
    }
}

pub trait BehaviourExt {
    fn set_network(&mut self, network: Arc<Network>);
    fn set_disclosure(&mut self, disclosure: Option<Disclosure>);
}

impl BehaviourExt for Behaviour {
    fn set_network(&mut self, network: Arc<Network>) {
        self.set_network(network);
    }

    fn set_disclosure(&mut self, disclosure: Option<Disclosure>) {
        self.set_disclosure(disclosure);
    }
}

pub trait ConnectionExt {
    async fn try_open_stream(&self) -> Option<Stream>;
    fn stream_state(&self) -> StreamState;
    fn is_over_budget(&self) -> bool;
}

impl ConnectionExt for Connection {
    async fn try_open_stream(&self) -> Option<Stream> {
        self.try_open_stream().await
    }

    fn stream_state(&self) -> StreamState {
        self.stream_state()
    }

    fn is_over_budget(&self) -> bool {
        self.is_over_budget()
    }
}

pub trait HandleExt {
    async fn finish_work(&self) -> io::Result<()>;
    async fn close_connections(&self);
    fn migrates_data(&self) -> bool;
    fn with_dial_pause_rule(self, pause: PauseRule) -> Self;
    fn with_consent(self, consent: Arc<Consent>) -> Self;
    async fn set_consent(&self, consent: Consent) -> Result<(), Failure>;
    fn end_consent_of_offers(&self);
}

impl HandleExt for Handle {
    async fn finish_work(&self) -> io::Result<()> {
        self.finish_work().await
    }

    async fn close_connections(&self) {
        self.close_connections().await;
    }

    fn migrates_data(&self) -> bool {
        self.migrates_data()
    }

    fn with_dial_pause_rule(self, pause: PauseRule) -> Self {
        self.with_dial_pause_rule(pause)
    }

    fn with_consent(self, consent: Arc<Consent>) -> Self {
        self.with_consent(consent)
    }

    async fn set_consent(&self, consent: Consent) -> Result<(), Failure> {
        self.set_consent(consent).await
    }

    fn end_consent_of_offers(&self) {
        self.end_consent_of_offers();
    }
}

pub trait ListenOptionsExt {
    fn with_pause_rule(self, pause: PauseRule) -> Self;
}

impl ListenOptionsExt for ListenOptions {
    fn with_pause_rule(self, pause: PauseRule) -> Self {
        self.with_pause_rule(pause)
    }
}

pub type PauseControl = Box<dyn Fn(&Handle, PauseRule) + Send + Sync>;

pub trait ListenerExt {
    fn for_exposed_port(
        handle: &Handle,
        announcement: &Announcement,
        address: Address,
        pause: PauseRule,
    ) -> Result<Listener, Failure>;
    fn control_pause(&self) -> PauseControl;
    fn observe_pause(&self) -> Box<dyn Fn() -> bool + Send + Sync>;
}

impl ListenerExt for Listener {
    fn for_exposed_port(
        handle: &Handle,
        announcement: &Announcement,
        address: Address,
        pause: PauseRule,
    ) -> Result<Self, Failure> {
        Self::for_exposed_port(handle, announcement, address, pause)
    }

    fn control_pause(&self) -> PauseControl {
        Box::new(self.control_pause())
    }

    fn observe_pause(&self) -> Box<dyn Fn() -> bool + Send + Sync> {
        Box::new(self.observe_pause())
    }
}

pub trait MemoryBudgetExt {
    fn open_anonymous(&self, service: [u8; 32]) -> Account;
    fn open_for(&self, peer: PeerId) -> Account;
    fn set_owners(&self, owners: BTreeMap<PeerId, Owner>);
}

impl MemoryBudgetExt for MemoryBudget {
    fn open_anonymous(&self, service: [u8; 32]) -> Account {
        self.open_anonymous(service)
    }

    fn open_for(&self, peer: PeerId) -> Account {
        self.open_for(peer)
    }

    fn set_owners(&self, owners: BTreeMap<PeerId, Owner>) {
        self.set_owners(owners);
    }
}

pub trait OfferExt {
    fn linger(&self);
}

impl OfferExt for Offer {
    fn linger(&self) {
        self.linger();
    }
}

pub trait SwarmConfigExt {
    fn for_host(self) -> Self;
}

impl SwarmConfigExt for SwarmConfig {
    fn for_host(self) -> Self {
        self.for_host()
    }
}

pub trait WatcherExt {
    fn company(&self) -> Company;
    fn has_too_few(&self) -> bool;
}

impl WatcherExt for Watcher {
    fn company(&self) -> Company {
        self.company()
    }

    fn has_too_few(&self) -> bool {
        self.has_too_few()
    }
}
pub use crate::gossip::author::derive_relay_seed;
