//! Decides whether something must pause, because too few people are online to hide it (design D18).

use std::sync::Arc;

use neblo_protocol::interface::{Company, Consent, Failure};

/// How a listener or a caller pauses while fewer than four people are online, because the other end could then identify it.
///
/// Both pause for new callers by default, unless the user has agreed to [weak anonymity](crate::Handle::allow_weak_anonymity). No consent
/// lifts a pause that a program has chosen, for a [listener](crate::net::ListenOptions::waiting) or a [caller](crate::Handle::with_dial_pause).
///
/// To callers, a paused listener looks like one that is off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Pause {
    /// A listener takes no new caller. Open connections go on. Until the last one ends, any caller can notice that the listener is online.
    ///
    /// A caller opens no new stream. Its open streams go on.
    NewCallers,
    /// Open connections pause too. They go on when enough people return within their [resume timeout](crate::Handle::with_resume_timeout).
    AllTraffic,
}

/// When a listener or a caller pauses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PauseRule {
    /// The user's consent lifts the pause.
    UnlessTrusted(Pause),
    /// The user has chosen the pause, so no consent lifts it.
    Chosen(Pause),
    /// The user has chosen to go on among any number of people.
    Never,
}

impl Default for PauseRule {
    fn default() -> Self {
        Self::UnlessTrusted(Pause::NewCallers)
    }
}

/// Among whom a handle accepts weak anonymity.
#[derive(Clone, Debug, Default)]
pub(crate) enum Trust {
    #[default]
    Nobody,
    Named(Arc<Consent>),
    Everybody,
}

impl Trust {
    pub(crate) fn from_choice(allow_weak: bool) -> Self {
        if allow_weak { Self::Everybody } else { Self::Nobody }
    }

    pub(crate) fn holds(&self, company: &Company) -> bool {
        match self {
            Self::Nobody => false,
            Self::Named(consent) => consent.holds(company),
            Self::Everybody => true,
        }
    }
}

/// The people among whom a node hides.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Crowd {
    /// The people who are online, while they are too few.
    pub(crate) too_few: Option<usize>,
    /// Whether the user's consent for the whole node holds.
    pub(crate) has_consent: bool,
    pub(crate) company: Arc<Company>,
}

impl Crowd {
    /// Returns why a pause holds that no consent lifts.
    pub(crate) fn find_shortage(&self) -> Option<Failure> {
        self.too_few.map(|members| Failure::TooWeak { members })
    }

    /// Returns why the default pause holds for a handle with this trust.
    pub(crate) fn find_pause_reason(&self, trust: &Trust) -> Option<Failure> {
        self.find_shortage().filter(|_| !self.has_consent && !trust.holds(&self.company))
    }
}
