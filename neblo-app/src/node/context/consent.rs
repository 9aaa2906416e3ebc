//! Keeps whom the user trusts while fewer than four people are online (design D18).
//!
//! A consent names the members that the node knew when it was given. It holds only while nobody else is online.

use std::sync::Arc;

use futures::TryFutureExt;
use neblo_behaviour::Handle;
use neblo_behaviour::internal::HandleExt;
use neblo_protocol::interface::{Company, Consent};
use serde::{Deserialize, Serialize};

use super::Context;
use crate::{
    config::{CONFIG_FILE, settings},
    node::{failure, run_blocking},
    problem::NodeProblem,
    storage::store::Store,
};

/// Name of the database setting that holds the names.
const SETTING: &str = "trusted members";

/// All that the user has agreed to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::node) struct Consents {
    answer: Answer,
    /// Those among whom a saved `--allow-weak` holds. All saved ones name the same members.
    of_commands: Arc<Consent>,
    /// A program that embeds the node has chosen not to count people. This is not saved.
    trusts_everybody: bool,
}

/// The user's answer to one question: share while fewer than four are here?
#[derive(Clone, Debug, PartialEq, Eq)]
enum Answer {
    NotAsked,
    No,
    Yes(Consent),
}

#[derive(Serialize, Deserialize)]
struct SavedConsents {
    answer: Option<SavedConsent>,
    of_commands: SavedConsent,
}

#[derive(Serialize, Deserialize)]
struct SavedConsent {
    trusted: Vec<Vec<u8>>,
    is_open: bool,
}

impl From<&Consent> for SavedConsent {
    fn from(consent: &Consent) -> Self {
        Self { trusted: consent.trusted.iter().cloned().collect(), is_open: consent.is_open }
    }
}

impl From<SavedConsent> for Consent {
    fn from(saved: SavedConsent) -> Self {
        Self { trusted: saved.trusted.into_iter().collect(), is_open: saved.is_open }
    }
}

impl Consents {
    /// Reads the saved names. `setting` is `paths.allow_weak`, which the user may have changed while the node was off.
    pub(super) async fn load(store: &Store, setting: Option<bool>, company: &Company) -> Result<Self, NodeProblem> {
        let saved = store.run(|store| store.setting(SETTING)).await?;
        let (answered, of_commands) = match saved.as_deref().map(serde_json::from_str::<SavedConsents>) {
            // Release 0.2.6 saved no names.
            None => (Consent::name_if_few(company), Consent::name_if_few(company)),
            Some(Ok(saved)) => {
                (saved.answer.map_or_else(|| Consent::name(company), Consent::from), saved.of_commands.into())
            }
            Some(Err(error)) => {
                tracing::warn!(target: "neblo", %error, "cannot read whom you trust, so the node asks again");
                (Consent::default(), Consent::default())
            }
        };
        let answer = match setting {
            None => Answer::NotAsked,
            Some(false) => Answer::No,
            Some(true) => Answer::Yes(answered),
        };
        let consents = Self { answer, of_commands: Arc::new(of_commands), trusts_everybody: false };
        consents.save(store).await?;
        Ok(consents)
    }

    async fn save(&self, store: &Store) -> Result<(), NodeProblem> {
        let saved = SavedConsents { answer: self.find_yes().map(Into::into), of_commands: (&*self.of_commands).into() };
        let text = serde_json::to_string(&saved).map_err(|error| NodeProblem::failed(error.to_string()))?;
        let save_if_new = move |store: &Store| match store.setting(SETTING)? {
            Some(before) if before == text => Ok(()),
            _ => store.set_setting(SETTING, &text),
        };
        Ok(store.run(save_if_new).await?)
    }

    fn find_yes(&self) -> Option<&Consent> {
        if let Answer::Yes(consent) = &self.answer { Some(consent) } else { None }
    }

    fn update(&mut self, company: &Company) {
        Arc::make_mut(&mut self.of_commands).update(company);
        if let Answer::Yes(consent) = &mut self.answer {
            consent.update(company);
        }
    }
}

impl Context {
    /// Returns whether the user agrees to share among those who are here. `None` if nobody has asked yet, or not about all of them.
    ///
    /// A yes says nothing about a larger circle. [`shares_among_few`](Self::shares_among_few) tells whether it counts now.
    pub(in crate::node) fn allows_weak(&self) -> Option<bool> {
        let company = self.watcher.company();
        match &self.consents.borrow().answer {
            Answer::Yes(consent) if consent.holds(&company) => Some(true),
            Answer::Yes(_) | Answer::NotAsked => None,
            Answer::No => Some(false),
        }
    }

    /// Counts the computers that the user's yes names.
    pub(in crate::node) fn count_trusted(&self) -> usize {
        self.consents.borrow().find_yes().map_or(0, |consent| consent.trusted.len())
    }

    /// Returns whether a command's `allow_weak` counts among those who are here.
    pub(in crate::node) fn has_command_consent(&self, allow_weak: bool) -> bool {
        let consents = self.consents.borrow().clone();
        allow_weak && (consents.trusts_everybody || consents.of_commands.holds(&self.watcher.company()))
    }

    /// Returns the handle for something that has this `allow_weak` from its command.
    pub(in crate::node) fn choose_handle(&self, allow_weak: bool) -> Handle {
        let (handle, consents) = (self.handle().clone(), self.consents.borrow());
        if allow_weak && !consents.trusts_everybody {
            return handle.with_consent(consents.of_commands.clone());
        }
        handle.with_weak_anonymity(allow_weak)
    }

    /// Lets `allow_weak` count among any members, until the node stops.
    pub(crate) fn trust_everybody(&self) {
        self.consents.send_modify(|consents| consents.trusts_everybody = true);
    }

    /// Returns whether the node knows somebody whom the earlier commands with `--allow-weak` have not named.
    pub(in crate::node) fn has_newcomers(&self, company: &Company) -> bool {
        !self.consents.borrow().of_commands.trusts_all(company)
    }

    /// Saves whom a command with `--allow-weak` trusts.
    pub(in crate::node) async fn save_command_consent(&self, company: &Company) -> Result<(), NodeProblem> {
        let has_newcomers = self.has_newcomers(company);
        let name = |consents: &mut Consents| {
            let named = if has_newcomers { Consent::name(company) } else { consents.of_commands.renew(company) };
            consents.of_commands = Arc::new(named);
        };
        self.change_consents(name).await
    }

    /// Saves the user's answer for this network.
    pub(in crate::node) async fn save_weak_answer(&self, agrees: bool) -> Result<(), NodeProblem> {
        let earlier = self.consents.borrow().find_yes().cloned().unwrap_or_default();
        let answer = if agrees { Answer::Yes(earlier.renew(&self.watcher.company())) } else { Answer::No };
        let mut last_saved = self.saved_consents.lock().await;
        *last_saved = None;
        let changed = Consents { answer: answer.clone(), ..self.consents.borrow().clone() };
        let path = self.data.path().join(CONFIG_FILE);
        let save_setting = async { run_blocking(move || Ok(settings::save_allow_weak(&path, agrees)?)).await };
        // The setting must never be on without its names. It would then trust all whom the node knows at its next start.
        let saved = match agrees {
            true => changed.save(self.store()).and_then(|()| save_setting).await,
            false => save_setting.and_then(|()| changed.save(self.store())).await,
        };
        // A no must hold for this run, even if it cannot be saved.
        if saved.is_ok() || !agrees {
            self.consents.send_modify(|consents| consents.answer = answer);
            self.tell_weak_answer().await?;
        }
        saved
    }

    /// Passes the user's answer to the protocol.
    pub(in crate::node) async fn tell_weak_answer(&self) -> Result<(), NodeProblem> {
        let answer = self.consents.borrow().answer.clone();
        let told = match answer {
            Answer::NotAsked => Ok(()),
            Answer::No => self.handle().refuse_weak_anonymity().await,
            Answer::Yes(consent) => self.handle().set_consent(consent).await,
        };
        told.map_err(|failure| failure::explain("save whether you trust a small circle", &failure))
    }

    /// A change counts only once it is saved.
    async fn change_consents(&self, change: impl FnOnce(&mut Consents) + Clone) -> Result<(), NodeProblem> {
        let mut last_saved = self.saved_consents.lock().await;
        let mut changed = self.consents.borrow().clone();
        change.clone()(&mut changed);
        // Thousands of calls may give the same consent. None of them should wait for the database.
        if last_saved.take().as_ref() != Some(&changed) {
            changed.save(self.store()).await?;
        }
        *last_saved = Some(changed);
        self.consents.send_modify(change);
        Ok(())
    }

    /// Wakes all who wait for a consent whenever members come or go, until the node stops.
    pub(in crate::node) async fn keep_consents(self: Arc<Self>) {
        let mut watcher = self.watcher.clone();
        let mut before = Arc::default();
        loop {
            let company = watcher.company();
            if company != before
                && let Err(problem) = self.change_consents(|consents| consents.update(&company)).await
            {
                tracing::debug!(target: "neblo", %problem, "cannot save whom the user trusts");
                self.consents.send_modify(|consents| consents.update(&company));
            }
            before = company;
            if watcher.changed().await.is_err() {
                return;
            }
        }
    }
}
