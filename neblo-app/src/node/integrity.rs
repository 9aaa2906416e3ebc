//! Compares the identity, the settings and the database of a data directory, so that damage never passes for a new installation.
//!
//! Each refusal names the damaged file and the way back. None of these files is changed.

use std::path::Path;

use crate::{
    config::{CONFIG_FILE, Config},
    problem::Problem,
    storage::{
        own_files,
        store::{self, Store, StoreError},
    },
};

/// Name of the file with the node's key. The first start creates it.
pub(crate) const IDENTITY_FILE: &str = "identity";
/// Database setting that stores the place in a circle.
pub(super) const CIRCLE: &str = "circle";
/// Database setting that is set if the database is younger than the identity. Joining a network clears it.
pub(super) const LOST_DATABASE: &str = "lost database";
/// Database setting that is set if the settings file had any text at the last start.
const HAD_SETTINGS: &str = "had settings";

/// The database may be several files, which belong together.
const RESTORE_DATABASE: &str = "restore all files neblo.sqlite* from one backup";
/// How a node gets back into its circle without a backup.
const JOIN_AGAIN: &str = "a member needs a new code: neblo join CODE. A founder needs the recovery text: neblo recover";

/// Opens the database with `open`, unless it has been emptied. SQLite would take it for a new one, and delete its log.
pub(super) fn open_database(dir: &Path, open: impl FnOnce() -> Result<Store, StoreError>) -> Result<Store, Problem> {
    let path = dir.join(store::FILE_NAME);
    // The first start writes the database before the identity.
    let was_used = dir.join(IDENTITY_FILE).exists();
    if was_used && is_empty(&path) {
        return Err(Problem::failed(format!("the database {} is empty, although a node has used it", path.display()))
            .hint(format!(
                "{RESTORE_DATABASE}. Without one, move them away, and publish your files again. In a circle, {JOIN_AGAIN}"
            )));
    }
    let is_lost = was_used && !path.exists();
    let store = open().map_err(explain)?;
    if is_lost {
        store.set_setting(LOST_DATABASE, "yes").map_err(explain)?;
    }
    Ok(store)
}

/// Refuses settings that have lost what the database still shows.
pub(crate) fn check_settings(dir: &Path, store: &Store, settings: &Config) -> Result<(), Problem> {
    let path = dir.join(CONFIG_FILE);
    let file = path.display();
    if settings.secret.is_none() && is_set(store, CIRCLE)? {
        return Err(Problem::failed(format!(
            "this node belongs to a circle, but its settings lack the secret: see {file}"
        ))
        .hint(format!(
            "restore that file from a backup. Without one, give options such as --hide-home again, and {JOIN_AGAIN}"
        )));
    }
    if is_empty(&path) && is_set(store, HAD_SETTINGS)? {
        return Err(Problem::failed(format!("the settings file {file} is empty, but was not at the last start"))
            .hint("restore it from a backup, or delete it to start with the default settings"));
    }
    Ok(())
}

/// Compares all three before a node starts, and records what the next start compares.
pub(super) fn check_start(dir: &Path, store: &Store, settings: &Config) -> Result<(), Problem> {
    check_settings(dir, store, settings)?;
    own_files::check_folders(dir)?;
    if is_set(store, LOST_DATABASE)? {
        let file = store.path().display();
        if settings.secret.is_some() && dir.join(IDENTITY_FILE).exists() {
            return Err(Problem::failed(format!(
                "the database {file} was lost, and with it this node's place in its circle"
            ))
            .hint(format!(
                "{RESTORE_DATABASE}. Without one, {JOIN_AGAIN}. If your network has no codes, move {} away",
                dir.join(IDENTITY_FILE).display()
            )));
        }
        tracing::warn!(target: "neblo", "the database {} was lost, so the node starts without its publications", store::FILE_NAME);
        store.set_setting(LOST_DATABASE, "").map_err(explain)?;
    }
    let has_settings = dir.join(CONFIG_FILE).metadata().is_ok_and(|file| file.len() > 0);
    if has_settings != is_set(store, HAD_SETTINGS)? {
        store.set_setting(HAD_SETTINGS, if has_settings { "yes" } else { "" }).map_err(explain)?;
    }
    store.begin_run().map_err(explain)
}

/// Says how to get on after the identity was damaged.
pub(super) fn advise_on_identity(store: &Store) -> String {
    if is_set(store, CIRCLE).is_ok_and(|is_in_circle| !is_in_circle) {
        return "restore the file, or delete it: the node then gets a new identity, and keeps its files and settings"
            .into();
    }
    format!(
        "restore the file from a backup. Without one, move it away: the node then keeps its files, and {JOIN_AGAIN}"
    )
}

fn is_empty(path: &Path) -> bool {
    path.metadata().is_ok_and(|file| file.is_file() && file.len() == 0)
}

fn is_set(store: &Store, name: &str) -> Result<bool, Problem> {
    Ok(store.setting(name).map_err(explain)?.is_some_and(|value| !value.is_empty()))
}

fn explain(error: StoreError) -> Problem {
    Problem::failed(error.to_string())
}
