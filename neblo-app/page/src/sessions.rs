//! Sessions of the page. A browser trades the token in its address for a session, once.
//!
//! A session has two secrets, and a request needs both. No script can read the *cookie*, but browsers send it to every port of this
//! computer: to servers of other users, and to strangers' services after `neblo connect`. The page keeps the *key* in storage that belongs
//! to its port alone.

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

#[derive(Clone, Debug)]
pub(crate) struct Session {
    pub(crate) cookie: Secret,
    pub(crate) key: Secret,
}

/// They are only in memory, so they end with the node.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    tokens: VecDeque<Secret>,
    sessions: VecDeque<Session>,
}

impl Sessions {
    pub(crate) fn draw_token(&mut self) -> Secret {
        keep(&mut self.tokens, Secret::draw())
    }

    /// Uses up a token. It is worthless then, also in the browser's history.
    pub(crate) fn begin(&mut self, token: &str) -> Option<Session> {
        let place = self.tokens.iter().position(|unused| unused.matches(token))?;
        self.tokens.remove(place);
        Some(keep(&mut self.sessions, Session { cookie: Secret::draw(), key: Secret::draw() }))
    }

    pub(crate) fn admits(&self, cookie: &str, key: &str) -> bool {
        self.sessions.iter().any(|session| session.cookie.matches(cookie) & session.key.matches(key))
    }
}

fn keep<T: Clone>(kept: &mut VecDeque<T>, new: T) -> T {
    if kept.len() == MAX_KEPT {
        kept.pop_front();
    }
    kept.push_back(new.clone());
    new
}
