//! Sessions of the page. A browser trades the token in its address for a session, once.
//!
//! A session is a *secret*, which the page keeps in storage that belongs to its port alone. It is no cookie: browsers send those to every port
//! of this computer, and every server there can overwrite them.
//!
//! The browser never sends its secret. It sends a *key*: the HMAC of a nonce. The first half of that is drawn for each *run*. So a program
//! that takes the port while the node is off learns no key that works later.
//!
//! Such a program can also answer a bookmark with a page of its own, which reads the secret, and stays open until the node is back. So the
//! second half of the nonce is a *pass*. A browser gets it only inside the real page, and neither stores nor sends it.

use std::collections::VecDeque;

use hmac::{Hmac, KeyInit, Mac};
use serde::{Deserialize, Serialize};
use sha2::Sha256;
use subtle::ConstantTimeEq;

/// Most unused tokens, and most sessions. The oldest one goes when another comes. Nobody has more browsers.
pub(crate) const MAX_KEPT: usize = 32;

/// A random text that nobody can guess.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Secret(String);

impl Secret {
    pub(crate) fn random() -> Self {
        Self(hex::encode(rand::random::<[u8; 16]>()))
    }

    pub(crate) fn matches(&self, text: &str) -> bool {
        self.0.as_bytes().ct_eq(text.as_bytes()).into()
    }

    pub(crate) fn reveal(&self) -> &str {
        &self.0
    }
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret")
    }
}

#[derive(Debug)]
pub(crate) struct Sessions {
    run: Secret,
    pass: Secret,
    tokens: VecDeque<Secret>,
    secrets: VecDeque<Secret>,
    /// Those of the secrets, in this run.
    keys: VecDeque<Secret>,
}

impl Sessions {
    /// Continues the sessions of earlier runs.
    pub(crate) fn new(secrets: Vec<Secret>, pass: Secret) -> Self {
        let (tokens, kept, keys) = Default::default();
        let mut sessions = Self { run: Secret::random(), pass, tokens, secrets: kept, keys };
        secrets.into_iter().for_each(|secret| drop(sessions.add(secret)));
        sessions
    }

    pub(crate) fn run(&self) -> &str {
        self.run.reveal()
    }

    pub(crate) fn pass(&self) -> &Secret {
        &self.pass
    }

    pub(crate) fn write_nonce(&self) -> String {
        [self.run(), self.pass.reveal()].concat()
    }

    pub(crate) fn list_secrets(&self) -> Vec<Secret> {
        self.secrets.iter().cloned().collect()
    }

    pub(crate) fn create_token(&mut self) -> Secret {
        keep(&mut self.tokens, Secret::random())
    }

    /// Uses up a token, and returns the secret and the key of a new session. The token is worthless then, also in the browser's history.
    pub(crate) fn begin(&mut self, token: &str) -> Option<(Secret, Secret)> {
        let place = self.tokens.iter().position(|unused| unused.matches(token))?;
        self.tokens.remove(place);
        self.add(Secret::random())
    }

    fn add(&mut self, secret: Secret) -> Option<(Secret, Secret)> {
        let key = derive_key(secret.reveal(), &self.write_nonce())?;
        Some((keep(&mut self.secrets, secret), keep(&mut self.keys, key)))
    }

    pub(crate) fn admits(&self, key: &str) -> bool {
        self.keys.iter().any(|known| known.matches(key))
    }
}

pub(crate) fn derive_key(secret: &str, nonce: &str) -> Option<Secret> {
    let mac = Hmac::<Sha256>::new_from_slice(secret.as_bytes()).ok()?.chain_update(nonce);
    Some(Secret(hex::encode(mac.finalize().into_bytes())))
}

fn keep(kept: &mut VecDeque<Secret>, new: Secret) -> Secret {
    if kept.len() == MAX_KEPT {
        kept.pop_front();
    }
    kept.push_back(new.clone());
    new
}
