//! What only NEBLO's own crates need. No promise covers it.
//!
//! `neblo` announces rows of its own format, and moves files over single anonymous streams. The types for that are here. If only our
//! crates call a method of a public type, it is part of a trait here, so that a program cannot reach it by accident.

#![allow(
    async_fn_in_trait,
    reason = "each trait has one implementation, so callers see whether its futures are `Send`"
)]

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use libp2p_identity::{Keypair, PeerId};
use neblo_protocol::circle::{Chain, CircleStatus, Closing, CodeKey, Removal};
use neblo_protocol::interface::{Consent, Failure};

use self::address_policy::{Disclosure, Network};
use self::budget::{Account, Owner};
use self::layers::{PauseRule, StreamState};
use crate::budget::MemoryBudget;
use crate::net::{Address, Connection, ListenOptions, Listener, Stream};
use crate::swarm::catalogue::RowFilter;
use crate::swarm::{Behaviour, Handle, SwarmConfig};

pub use neblo_protocol::interface::{Announcement, CatalogueState, Hit, MAX_PUBLICATION, PublicationId, ShelfRow};

pub use crate::gossip::author::derive_relay_seed;
pub use crate::swarm::catalogue::CatalogueEvent;
pub use crate::swarm::event::LookupEvent;
pub use crate::swarm::handle::{
    Catalogue, Directory, DirectoryEvent, ExactIndex, Finder, Found, Incoming, IncomingStream, Lookup, Offer, Race,
    Requests, Snapshot, Watcher,
};
pub use crate::swarm::keys::SwarmKeys;
pub use crate::swarm::offers::OfferState;
pub use crate::swarm::stream::{AnonymousStream, MAX_EARLY_DATA};
pub use crate::swarm::trigrams::Trigrams;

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

/// Takes back a code below the member at the end of `chain`, whose key this is.
pub fn sign_removal(key: &Keypair, chain: &Chain, code: CodeKey) -> Removal {
    Removal { by: chain.clone(), code, signature: Default::default() }.sign(&SwarmKeys::new(key.clone()))
}

/// Closes a code that the member at the end of `chain` has made with this key.
///
/// The identities `members` stay, and so do all whom a member has seen by the time `unix`, in seconds since 1970.
pub fn sign_closing(key: &Keypair, chain: &Chain, code: CodeKey, members: &[Vec<u8>], unix: u64) -> Closing {
    Closing::sign(&SwarmKeys::new(key.clone()), chain, code, members, unix)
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
    async fn add_removal(&self, removal: Removal) -> Result<(), Failure>;
    async fn add_closing(&self, closing: Closing) -> Result<(), Failure>;
    async fn avoid_first_relays(&self, peers: Vec<PeerId>) -> Result<(), Failure>;
    fn set_server_reader(&self, read_server: fn(&Hit) -> Option<PeerId>);
    async fn watch(&self) -> Result<Watcher, Failure>;
    async fn describe_circle(&self) -> Result<Option<CircleStatus>, Failure>;
    async fn request_receiver(&self, port: u16) -> Result<Requests, Failure>;
    fn list_outdated_peers(&self) -> Vec<PeerId>;
    fn deadline(&self) -> Duration;
    fn clock_ahead(&self) -> i64;
    fn relay_rate(&self) -> Option<u64>;
    fn find_last_batch(&self) -> Option<SystemTime>;
    fn offer_row(&self, announcement: Announcement) -> Offer;
    fn count_offer_losses(&self) -> u64;
    fn incoming(&self) -> Incoming;
    fn follow_rows(&self) -> Catalogue;
    fn resume_catalogue(&self, saved: &[u8]) -> Catalogue;
    fn search_rows(
        &self,
        query: Vec<u8>,
        limit: u16,
        window: Duration,
        matches: impl Fn(&ShelfRow) -> bool + Send + Sync + 'static,
    ) -> Lookup;
    fn lookup(&self, query: Vec<u8>, limit: u16, window: Duration, allow_weak: bool) -> Lookup;
    fn find(&self, query: Vec<u8>, limit: u16, fits: impl Fn(&Hit) -> bool + Send + 'static) -> Finder;
    async fn connect(&self, hit: &Hit, allow_weak: bool) -> Result<AnonymousStream, Failure>;
    async fn connect_early(&self, hit: &Hit, allow_weak: bool, data: &[u8])
    -> Result<(AnonymousStream, bool), Failure>;
    fn directory(&self) -> Directory;
    fn directory_answer(&self, ask: u64, rows: Vec<u64>);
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

    async fn add_removal(&self, removal: Removal) -> Result<(), Failure> {
        self.add_removal(removal).await
    }

    async fn add_closing(&self, closing: Closing) -> Result<(), Failure> {
        self.add_closing(closing).await
    }

    async fn avoid_first_relays(&self, peers: Vec<PeerId>) -> Result<(), Failure> {
        self.avoid_first_relays(peers).await
    }

    fn set_server_reader(&self, read_server: fn(&Hit) -> Option<PeerId>) {
        self.set_server_reader(read_server);
    }

    async fn watch(&self) -> Result<Watcher, Failure> {
        self.watch().await
    }

    async fn describe_circle(&self) -> Result<Option<CircleStatus>, Failure> {
        self.describe_circle().await
    }

    async fn request_receiver(&self, port: u16) -> Result<Requests, Failure> {
        self.request_receiver(port).await
    }

    fn list_outdated_peers(&self) -> Vec<PeerId> {
        self.list_outdated_peers()
    }

    fn deadline(&self) -> Duration {
        self.deadline()
    }

    fn clock_ahead(&self) -> i64 {
        self.clock_ahead()
    }

    fn relay_rate(&self) -> Option<u64> {
        self.relay_rate()
    }

    fn find_last_batch(&self) -> Option<SystemTime> {
        self.find_last_batch()
    }

    fn offer_row(&self, announcement: Announcement) -> Offer {
        self.offer_row(announcement)
    }

    fn count_offer_losses(&self) -> u64 {
        self.count_offer_losses()
    }

    fn incoming(&self) -> Incoming {
        self.incoming()
    }

    fn follow_rows(&self) -> Catalogue {
        self.follow_rows()
    }

    fn resume_catalogue(&self, saved: &[u8]) -> Catalogue {
        self.resume_catalogue(saved)
    }

    fn search_rows(
        &self,
        query: Vec<u8>,
        limit: u16,
        window: Duration,
        matches: impl Fn(&ShelfRow) -> bool + Send + Sync + 'static,
    ) -> Lookup {
        self.search_rows(query, limit, window, RowFilter::new(matches))
    }

    fn lookup(&self, query: Vec<u8>, limit: u16, window: Duration, allow_weak: bool) -> Lookup {
        self.lookup(query, limit, window, allow_weak)
    }

    fn find(&self, query: Vec<u8>, limit: u16, fits: impl Fn(&Hit) -> bool + Send + 'static) -> Finder {
        self.find(query, limit, fits)
    }

    async fn connect(&self, hit: &Hit, allow_weak: bool) -> Result<AnonymousStream, Failure> {
        self.connect(hit, allow_weak).await
    }

    async fn connect_early(
        &self,
        hit: &Hit,
        allow_weak: bool,
        data: &[u8],
    ) -> Result<(AnonymousStream, bool), Failure> {
        self.connect_early(hit, allow_weak, data).await
    }

    fn directory(&self) -> Directory {
        self.directory()
    }

    fn directory_answer(&self, ask: u64, rows: Vec<u64>) {
        self.directory_answer(ask, rows);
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

pub trait SwarmConfigExt {
    fn for_host(self) -> Self;
}

impl SwarmConfigExt for SwarmConfig {
    fn for_host(self) -> Self {
        self.for_host()
    }
}
