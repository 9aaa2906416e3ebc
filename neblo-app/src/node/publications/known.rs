//! Finds the files of a folder that a new version need not read again.

use neblo_platform::file_id::OWN_TIME_TELLS_CHANGES;

use super::{
    Publications,
    ledger::Version,
    reading::{Known, KnownFiles, Treatment},
    scan::Scan,
};
use crate::storage::{store::StoreError, traces::Cleaner};

pub(super) const RELEASE: &str = env!("CARGO_PKG_VERSION");

impl Version {
    /// Whether reading its unchanged files like this would find the same as the last time.
    fn was_read_like(&self, treatment: Treatment) -> bool {
        let choices = &self.choices;
        let before = match choices.is_cleaned {
            true => Treatment::Clean(Cleaner { keeps_time: choices.keeps_time, is_strict: choices.is_strict }),
            false => Treatment::Inspect,
        };
        before == treatment && choices.read_by.as_deref() == Some(RELEASE)
    }
}

impl Publications {
    /// Lists the files of the `last` version that have not changed since. Blocks on the database.
    ///
    /// Where stamps can miss a change, a user who names the path gets all of it read. `is_again` says that nobody has.
    pub(super) fn list_known_files(
        &self,
        last: &Version,
        scan: &Scan,
        treatment: Treatment,
        is_again: bool,
    ) -> Result<KnownFiles, StoreError> {
        let Version { publication, choices, .. } = last;
        let mut known = KnownFiles::new();
        let may_have_secrets = choices.secrets && !scan.extras.secrets;
        let trusts_stamps = is_again || OWN_TIME_TELLS_CHANGES;
        if scan.folder.is_none() || may_have_secrets || !trusts_stamps || !last.was_read_like(treatment) {
            return Ok(known);
        }
        let store = self.node.store();
        let revealing = choices.revealing.as_deref().unwrap_or_default();
        for (entry, ctime_ns) in store.entries(publication.row)?.into_iter().zip(store.change_times(publication.row)?) {
            let Some(now) = scan.find_stamp(&entry.name) else { continue };
            if now.fingerprint() == entry.fingerprint
                && now.ctime_ns == ctime_ns
                && !self.sources.edited.is(&entry.path, &entry.root, now)
            {
                let reveals = revealing.binary_search(&entry.name).is_ok();
                known.insert(entry.name.clone(), Known::Shared { entry, reveals });
            }
        }
        for (why, names) in &choices.refused {
            for name in names {
                if choices.refused_stamps.get(name).is_some_and(|before| scan.find_stamp(name) == Some(*before)) {
                    known.insert(name.clone(), Known::HeldBack(why.clone()));
                }
            }
        }
        Ok(known)
    }
}
