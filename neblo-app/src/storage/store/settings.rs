//! Settings: short texts, each with a name.

use rusqlite::OptionalExtension;

use super::{Store, StoreError};

impl Store {
    /// Saves a setting.
    pub(crate) fn set_setting(&self, key: &str, value: &str) -> Result<(), StoreError> {
        self.set_settings(&[(key, value)])
    }

    /// Saves all of these settings, or none.
    pub(crate) fn set_settings(&self, settings: &[(&str, &str)]) -> Result<(), StoreError> {
        let sql = "INSERT INTO settings (key, value) VALUES (?1, ?2) ON CONFLICT (key) DO UPDATE SET value = ?2";
        self.write(|tx| settings.iter().try_for_each(|(key, value)| tx.execute(sql, [key, value]).map(drop)))
    }

    /// Deletes those settings with this prefix that `keeps` rejects by name and value. Nothing that was deleted stays in the log.
    pub(crate) fn retain_settings(&self, prefix: &str, keeps: impl Fn(&str, &str) -> bool) -> Result<(), StoreError> {
        self.write(|tx| {
            let mut select = tx.prepare("SELECT key, value FROM settings WHERE substr(key, 1, length(?1)) = ?1")?;
            let rows = select.query_map([prefix], |row| Ok((row.get(0)?, row.get(1)?)))?;
            let found: Vec<(String, String)> = rows.collect::<Result<_, _>>()?;
            let mut ended = found.iter().filter(|(key, value)| !keeps(key, value));
            ended.try_for_each(|(key, _)| tx.execute("DELETE FROM settings WHERE key = ?", [key]).map(drop))
        })?;
        self.wipe()
    }

    /// Reads a setting.
    pub(crate) fn setting(&self, key: &str) -> Result<Option<String>, StoreError> {
        self.read(|db| db.query_row("SELECT value FROM settings WHERE key = ?", [key], |row| row.get(0)).optional())
    }
}
