//! What a story has put, and what was confirmed.

use std::cell::RefCell;

use super::contract::{Rule::*, Verdicts};
use super::*;

#[derive(Default)]
struct Versions {
    /// The values that were tried. The first is version 1.
    tried: Vec<Value>,
    confirmed: usize,
}

/// The values of a story, by the numbers of their keys. Signed records get new versions.
pub(super) struct Ledger {
    pub(super) is_signed: bool,
    keys: RefCell<Vec<Versions>>,
}

impl Ledger {
    pub(super) fn new(is_signed: bool) -> Self {
        Self { is_signed, keys: RefCell::default() }
    }

    /// Lists the keys that have a confirmed version, each with the last one.
    pub(super) fn list_confirmed(&self) -> Vec<(usize, usize)> {
        let keys = self.keys.borrow();
        keys.iter().map(|versions| versions.confirmed).enumerate().filter(|(_, confirmed)| *confirmed > 0).collect()
    }

    pub(super) fn find_confirmed(&self, number: usize) -> usize {
        self.keys.borrow()[number].confirmed
    }

    /// Puts a new key, or a new version of this one.
    pub(super) async fn put(&self, store: &Store, update: Option<usize>) -> Result<(), Error> {
        let (number, version, value) = {
            let mut keys = self.keys.borrow_mut();
            let number = update.filter(|_| self.is_signed).unwrap_or(keys.len());
            if number == keys.len() {
                keys.push(Versions::default());
            }
            let version = keys[number].tried.len() + 1;
            let value = if self.is_signed { Value::sign(number, version as u64, "") } else { Value::hash(number, 100) };
            keys[number].tried.push(value.clone());
            (number, version, value)
        };
        value.put(store, DAY).await?;
        let confirmed = &mut self.keys.borrow_mut()[number].confirmed;
        *confirmed = version.max(*confirmed);
        Ok(())
    }

    /// Reads a key. Returns the version that it has got, or 0 for none.
    pub(super) async fn get(&self, store: &Store, number: usize, verdicts: &Verdicts) -> Result<usize, Error> {
        let key = self.keys.borrow()[number].tried[0].key.clone();
        let Some(bytes) = store.get(key).await? else { return Ok(0) };
        let place = self.keys.borrow()[number].tried.iter().position(|value| value.bytes == bytes);
        verdicts.check(OnlyWrittenValuesAreRead, place.is_some(), number);
        Ok(place.map_or(0, |place| place + 1))
    }

    /// Counts the backends that have this version of a key, or a later one.
    pub(super) fn count_holders(&self, backends: &[MemoryBackend], number: usize, version: usize) -> usize {
        let values = &self.keys.borrow()[number].tried[version - 1..];
        backends.iter().filter(|backend| values.iter().any(|value| value.is_in(backend))).count()
    }
}
