//! Limits the disk space of unfinished downloads.

use std::path::Path;

use futures::{StreamExt, stream};

use super::progress::to_id;
use crate::{
    formats::units::human,
    node::downloads::Downloads,
    problem::{NextStep, NodeProblem},
    storage::store::{Download, Store},
};

impl Downloads {
    /// Refuses a download of `len` bytes if it would exceed the disk limit. Its existing data in `part` is not counted twice.
    pub(super) async fn check_disk_limit(&self, len: u64, part: &Path) -> Result<(), NodeProblem> {
        let Some(cap) = self.node.config().limits.disk.bytes() else {
            return Ok(());
        };
        let mut all = self.node.store().run(Store::partial_downloads).await?;
        let running: u64 = {
            let running = self.active.running();
            all.retain(|it| !running.contains_key(&to_id(it.id)));
            running.values().map(|it| it.progress.borrow().space()).sum()
        };
        // Failed downloads can resume, so their data stays on disk.
        all.retain(|it| it.part != part);
        let count = |all: &[Download]| {
            all.iter().fold(0u64, |sum, it| sum.saturating_add(it.present).saturating_add(it.overhead))
        };
        let fits = |kept: u64| running.saturating_add(kept).saturating_add(len) <= cap;
        if fits(count(&all)) {
            return Ok(());
        }
        // The user may have deleted some of it by hand. Data on a drive that does not answer counts, because it is still there.
        let all = stream::iter(all).filter_map(async |download| {
            let part = download.part.clone();
            let exists = self.node.run_at(&download.part, move || Ok(part.exists())).await;
            exists.unwrap_or(true).then_some(download)
        });
        let kept = count(&all.collect::<Vec<_>>().await);
        if fits(kept) {
            return Ok(());
        }
        let others = running.saturating_add(kept);
        let limit = self.node.config().limits.disk;
        if len > cap {
            // No other download is in its way.
            return Err(NodeProblem::failed(format!(
                "this download needs {}, but limits.disk allows {limit}",
                human(len)
            ))
            .advise("raise limits.disk in neblo.toml, and restart the node"));
        }
        Err(NodeProblem::failed(format!(
            "this download needs {}, but limits.disk allows {limit} for all: others take {}, of which {} belong to failed ones",
            human(len),
            human(others),
            human(kept)
        ))
        .next(NextStep::FreeDiskLimit))
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        config::{Config, Limits},
        formats::{codes::link::Target, units::Cap},
        node::tests::start_node_with,
        storage::store::{DownloadState, NewDownload},
    };

    #[test]
    fn partial_data_of_failed_downloads_counts_towards_the_limit() {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let config = Config { limits: Limits { disk: Cap::mib(1), ..Limits::default() }, ..Config::default() };
            let node = start_node_with(&net, dir.path(), config).await;
            let (downloads, store) = (&node.service.downloads, node.service.downloads.node.store());
            let part = dir.path().join("a.neblo-part");
            let failed = NewDownload {
                target: Target::Root([5; 32]),
                destination: dir.path().join("a"),
                part: part.clone(),
                size: 900_000,
                overwrite: false,
                hidden: false,
                allow_weak: false,
            };
            let id = store.add_download(&failed, &Default::default()).unwrap();
            store.set_download_present(id, 800_000).unwrap();
            store.set_download_state(id, DownloadState::Failed, None).unwrap();
            std::fs::write(&part, "data").unwrap();
            let other = dir.path().join("b.neblo-part");
            let problem = downloads.check_disk_limit(500_000, &other).await.unwrap_err();
            assert!(
                problem.message.contains("limits.disk")
                    && problem.next == Some(crate::problem::NextStep::FreeDiskLimit),
                "{problem}"
            );
            let problem =
                crate::problem::Problem::from(downloads.check_disk_limit(2_000_000, &other).await.unwrap_err());
            assert!(
                problem.to_string().contains("raise limits.disk") && !problem.to_string().contains("--cancel"),
                "{problem}"
            );
            downloads.check_disk_limit(200_000, &other).await.unwrap();
            // A resumed download counts once.
            downloads.check_disk_limit(900_000, &part).await.unwrap();
            // The subfolders of a folder take space too.
            store.set_download_size(id, 900_000, 100_000).unwrap();
            downloads.check_disk_limit(200_000, &other).await.unwrap_err();
            std::fs::remove_file(&part).unwrap();
            downloads.check_disk_limit(500_000, &other).await.unwrap();
        });
    }
}
