//! The settings that a user changes while the node runs.

use std::path::PathBuf;

use neblo_platform::rights::check_writable;

use super::Service;
use crate::{
    config::{CONFIG_FILE, Config, Overrides, settings},
    model::{PreferenceChanges, Preferences},
    node::run_blocking,
    problem::{NextStep, NodeProblem},
};

/// The name of the folder for downloads in the database.
const DOWNLOAD_FOLDER: &str = "download folder";
/// At a lower rate, streams time out.
const LEAST_RATE: u64 = 10_000;

impl Service {
    /// Returns the folder that the user has chosen for downloads.
    pub(crate) async fn find_download_folder(&self) -> Result<Option<PathBuf>, NodeProblem> {
        let saved = self.node.store().run(|store| store.setting(DOWNLOAD_FOLDER)).await?;
        Ok(saved.filter(|path| !path.is_empty()).map(PathBuf::from))
    }

    pub(crate) async fn read_preferences(&self) -> Result<Preferences, NodeProblem> {
        self.describe_preferences(&self.read_settings().await).await
    }

    /// Reads the settings for the next start. The user may have edited them.
    pub(super) async fn read_settings(&self) -> Result<Config, NodeProblem> {
        let data_dir = self.node.data.path().to_owned();
        run_blocking(move || Ok(Config::load(&data_dir, Overrides::default())?)).await
    }

    /// If the `saved` settings are damaged, it describes those with which the node runs.
    pub(super) async fn describe_preferences(
        &self,
        saved: &Result<Config, NodeProblem>,
    ) -> Result<Preferences, NodeProblem> {
        Ok(Preferences {
            upload_rate: self.rates.upload.rate(),
            download_rate: self.rates.download.rate(),
            download_folder: self.find_download_folder().await?,
            meet_through_ipfs: saved.as_ref().unwrap_or(self.node.config()).ipfs.is_on(),
        })
    }

    /// Saves the changes, or none of them if one is invalid. All but meeting through IPFS hold at once.
    pub(crate) async fn save_preferences(&self, changes: PreferenceChanges) -> Result<(), NodeProblem> {
        let old = self.read_preferences().await?;
        let rates = [
            ("upload_rate", &self.rates.upload, changes.upload_rate),
            ("download_rate", &self.rates.download, changes.download_rate),
        ];
        let rates: Vec<_> = rates
            .into_iter()
            .filter_map(|(key, limiter, rate)| Some((key, limiter.clone(), rate?)))
            .filter(|(_, limiter, rate)| limiter.rate() != *rate)
            .collect();
        if rates
            .iter()
            .any(|(.., rate)| rate.is_some_and(|rate| !(LEAST_RATE..=i64::MAX.cast_unsigned()).contains(&rate)))
        {
            return Err(NodeProblem::usage("nothing would arrive at this speed")
                .advise("name at least 10 kB/s or 0.08 Mbit/s, with the unit"));
        }
        let meets =
            changes.meet_through_ipfs.map(Option::unwrap_or_default).filter(|meets| *meets != old.meet_through_ipfs);
        let mut config = self.node.config().clone();
        config.ipfs.meet = meets;
        config.check_meeting()?;
        if let Some(new_folder) = changes.download_folder.filter(|folder| *folder != old.download_folder) {
            if let Some(folder) = new_folder.clone() {
                let at = folder.clone();
                let is_usable = self.node.run_at(&at, move || {
                    Ok(folder.is_absolute() && folder.is_dir() && check_writable(&folder).is_ok())
                });
                if !is_usable.await? {
                    return Err(NodeProblem::usage(format!("cannot write to the folder {}", at.display()))
                        .next(NextStep::ChooseWritableFolder));
                }
            }
            let path = new_folder.unwrap_or_default().display().to_string();
            self.node.store().run(move |store| store.set_setting(DOWNLOAD_FOLDER, &path)).await?;
        }
        let file = self.node.data.path().join(CONFIG_FILE);
        run_blocking(move || {
            for (key, limiter, rate) in rates {
                settings::save_limit(&file, key, rate)?;
                limiter.set_rate(rate);
            }
            if let Some(meets) = meets {
                settings::save_meeting(&file, meets)?;
            }
            Ok(())
        })
        .await
    }
}
