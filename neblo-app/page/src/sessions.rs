//! Sessions of the page. A browser trades the token in its address for a session, once.
//!
//! A session is a *key*, which the page keeps in storage that belongs to its port alone. It is no cookie: browsers send those to every port
//! of this computer, and every server there can overwrite them.

use std::collections::VecDeque;

use subtle::ConstantTimeEq;

/// Most unused tokens, and most sessions. The oldest one goes when another comes. Nobody has more browsers.
pub(crate) const MAX_KEPT: usize = 32;

/// A random text that nobody can guess.
#[derive(Clone)]
pub(crate) struct Secret(String);

impl Secret {
    fn draw() -> Self {
        Self(hex::encode(rand::random::<[u8; 16]>()))
    }

    fn matches(&self, text: &str) -> bool {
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

/// They are only in memory, so they end with the node.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    tokens: VecDeque<Secret>,
    keys: VecDeque<Secret>,
}

impl Sessions {
    pub(crate) fn draw_token(&mut self) -> Secret {
        keep(&mut self.tokens, Secret::draw())
    }

    /// Uses up a token, and returns the key of a new session. It is worthless then, also in the browser's history.
    pub(crate) fn begin(&mut self, token: &str) -> Option<Secret> {
        let place = self.tokens.iter().position(|unused| unused.matches(token))?;
        self.tokens.remove(place);
        Some(keep(&mut self.keys, Secret::draw()))
    }

    pub(crate) fn admits(&self, key: &str) -> bool {
        self.keys.iter().any(|known| known.matches(key))
    }
}

fn keep(kept: &mut VecDeque<Secret>, new: Secret) -> Secret {
    if kept.len() == MAX_KEPT {
        kept.pop_front();
    }
    kept.push_back(new.clone());
    new
}
