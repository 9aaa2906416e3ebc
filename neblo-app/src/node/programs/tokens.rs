//! The tokens that the user has given to programs, and their port.
//!
//! The port opens with the first token. It outlasts the last one, because a program takes a closed port for a node that is off.

use std::fmt;
use std::net::Ipv4Addr;
use std::ops::Range;
use std::sync::Arc;

use neblo_behaviour::Failure;
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::sync::{Mutex, watch};

use super::{
    program::{Environment, Program},
    topics::check_topic,
};
use crate::{
    model::{Grant, NewToken, TokenList},
    node::run_blocking,
    problem::{Code, NodeProblem, ProgramProblem},
    storage::{protections::Protections, store::Store},
};

/// Name of the database setting that holds them.
const SETTING: &str = "tokens";
const MAX_TOKENS: usize = 128;
/// Most services, names and topics of one token.
const MAX_PERMISSIONS: usize = 64;
const MAX_NAME: usize = 64;
/// Each token names the port, so it must be free after a restart too. Systems give none of these to outgoing connections.
const PORTS: Range<u16> = 20_000..32_000;
const BIND_ATTEMPTS: usize = 16;
/// Seconds after a revocation in which a start still opens the port. A program that runs once a month then hears of it.
const REFUSING_SECONDS: u64 = 31 * 24 * 3600;

#[derive(Default, Serialize, Deserialize)]
struct Saved {
    port: u16,
    /// Each grant, with the hash of its token.
    tokens: Vec<([u8; 32], Grant)>,
    #[serde(default)]
    refuses_until: u64,
}

#[derive(Clone)]
struct Token {
    /// This type compares in constant time.
    hash: blake3::Hash,
    grant: Grant,
    program: Arc<Program>,
}

impl Token {
    fn new(hash: blake3::Hash, grant: Grant, environment: &Environment) -> Self {
        Self { hash, program: Program::new(hash.into(), Some(grant.clone()), environment.clone()), grant }
    }
}

#[derive(Clone)]
struct Table {
    port: u16,
    tokens: Vec<Token>,
    /// In seconds since 1970.
    refuses_until: u64,
}

pub(crate) struct Tokens {
    store: Store,
    environment: Environment,
    /// Locked while a change is saved.
    table: Mutex<Table>,
    listener: watch::Sender<Option<Arc<TcpListener>>>,
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tokens").finish_non_exhaustive()
    }
}

impl Tokens {
    pub(super) async fn load(store: Store, environment: Environment) -> Result<Self, NodeProblem> {
        let saved = store.run(|store| store.read_json_setting(SETTING, "the tokens of programs")).await?;
        let Saved { port, mut tokens, refuses_until } = saved.unwrap_or_default();
        let data_dir = store.folder().to_owned();
        let protections = run_blocking(move || Ok(Protections::read(&data_dir)?)).await?;
        // The database may be from a backup.
        tokens.retain(|(hash, _)| !protections.is_token_revoked(hash));
        let tokens = tokens.into_iter().map(|(hash, grant)| Token::new(hash.into(), grant, &environment)).collect();
        Ok(Self {
            store,
            environment,
            table: Mutex::new(Table { port, tokens, refuses_until }),
            listener: watch::Sender::default(),
        })
    }

    pub(crate) fn watch_listener(&self) -> watch::Receiver<Option<Arc<TcpListener>>> {
        self.listener.subscribe()
    }

    /// Opens the saved port, if there are tokens to accept or to refuse.
    pub(crate) async fn reopen_port(&self) -> Result<(), NodeProblem> {
        let table = self.table.lock().await;
        if !table.tokens.is_empty() {
            self.listener.send_replace(Some(self.bind(table.port).await?));
        } else if self.environment.handle.clock().unix_seconds() < table.refuses_until {
            self.listener.send_replace(self.bind(table.port).await.ok());
        }
        Ok(())
    }

    async fn bind(&self, port: u16) -> Result<Arc<TcpListener>, NodeProblem> {
        if let Some(open) = self.listener.borrow().clone() {
            return Ok(open);
        }
        TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map(Arc::new).map_err(|error| {
            NodeProblem::failed(format!("cannot open port {port} for tokens: {error}"))
                .advise("the program that has this port can read the tokens that it is sent: take them all back, and grant new ones")
        })
    }

    /// Returns the program of a token.
    pub(crate) async fn authenticate(&self, token: &str) -> Option<Arc<Program>> {
        let hash = blake3::hash(token.as_bytes());
        self.table.lock().await.tokens.iter().find(|token| token.hash == hash).map(|token| token.program.clone())
    }

    pub(crate) async fn list(&self) -> TokenList {
        let table = self.table.lock().await;
        let tokens = table.tokens.iter().map(|token| token.grant.clone()).collect();
        let is_usable = !table.tokens.is_empty() && self.listener.borrow().is_some();
        TokenList { tokens, port: is_usable.then_some(table.port) }
    }

    pub(crate) async fn grant(&self, grant: Grant) -> Result<NewToken, NodeProblem> {
        let grant = self.check_grant(grant).map_err(|refusal| refusal.problem)?;
        let mut table = self.table.lock().await;
        if table.tokens.iter().any(|token| token.grant.name == grant.name) {
            return Err(NodeProblem::usage(format!("{} has a token already", grant.name))
                .advise("take that one back first, or choose another name"));
        }
        if table.tokens.len() >= MAX_TOKENS {
            return Err(NodeProblem::usage(format!("there are {MAX_TOKENS} tokens already")).advise("take one back"));
        }
        let mut changed = table.clone();
        let mut attempts = 1;
        let listener = loop {
            if changed.tokens.is_empty() && self.listener.borrow().is_none() {
                changed.port = rand::random_range(PORTS);
            }
            match self.bind(changed.port).await {
                Err(_) if attempts < BIND_ATTEMPTS => attempts += 1,
                bound => break bound?,
            }
        };
        let token = format!("neblo-token:{}:{}", changed.port, hex::encode(rand::random::<[u8; 24]>()));
        changed.tokens.push(Token::new(blake3::hash(token.as_bytes()), grant, &self.environment));
        *table = self.save(changed).await?;
        self.listener.send_replace(Some(listener));
        Ok(NewToken { token, port: table.port })
    }

    /// Checks each permission, and takes the passwords out of the links.
    fn check_grant(&self, mut grant: Grant) -> Result<Grant, ProgramProblem> {
        if !(1..=MAX_NAME).contains(&grant.name.len()) || grant.name.contains(char::is_control) {
            return Err(ProgramProblem::invalid(format!("a program's name has 1 to {MAX_NAME} bytes of plain text")));
        }
        let permissions = grant.dial.len() + grant.find.len() + grant.listen.len() + grant.topics.len();
        if !(1..=MAX_PERMISSIONS).contains(&permissions) {
            return Err(ProgramProblem::invalid(format!(
                "a token names 1 to {MAX_PERMISSIONS} services, listeners and topics"
            )));
        }
        for service in &mut grant.dial {
            *service = self.environment.parse_service(service)?.to_host_name();
        }
        // These calls send nothing, and refuse the names that the framework cannot use.
        for name in grant.find.iter().chain(&grant.listen) {
            match self.environment.handle.watch_listeners(name) {
                // Listening needs no catalogue.
                Err(Failure::NoCatalogue) if !grant.find.contains(name) => {}
                watch => drop(watch?),
            }
        }
        for topic in &grant.topics {
            check_topic(topic)?;
            self.environment.handle.topic(topic)?;
        }
        Ok(grant)
    }

    /// Takes a token back. Its listeners, connections and streams end at once.
    pub(crate) async fn revoke(&self, name: &str) -> Result<Grant, NodeProblem> {
        let mut table = self.table.lock().await;
        let position = table.tokens.iter().position(|token| token.grant.name == name);
        let position =
            position.ok_or_else(|| NodeProblem::new(Code::NotFound, format!("no token has the name {name:?}")))?;
        let mut changed = table.clone();
        let revoked = changed.tokens.remove(position);
        changed.refuses_until = self.environment.handle.clock().unix_seconds() + REFUSING_SECONDS;
        *table = self.save(changed).await?;
        revoked.program.quota.revoke();
        let (data_dir, hash) = (self.store.folder().to_owned(), revoked.hash);
        run_blocking(move || Ok(Protections::change(&data_dir, |saved| saved.revoke_token(hash.as_bytes()))?)).await?;
        Ok(revoked.grant)
    }

    async fn save(&self, table: Table) -> Result<Table, NodeProblem> {
        let tokens = table.tokens.iter().map(|token| (token.hash.into(), token.grant.clone())).collect();
        let text = serde_json::to_string(&Saved { port: table.port, tokens, refuses_until: table.refuses_until });
        let text = text.map_err(|error| NodeProblem::failed(error.to_string()))?;
        self.store.run(move |store| store.set_setting(SETTING, &text)).await?;
        Ok(table)
    }
}

#[cfg(test)]
mod tests;
