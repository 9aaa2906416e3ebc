//! The file with the messages of a node in the background.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;
use std::time::Duration;

use neblo_platform::rights::create_private_options;
use tokio::time::sleep;

use crate::frontend::output::wait_for_message;

/// Its name in the data directory.
pub(super) const LOG_FILE: &str = "neblo.log";
/// A log of this size is put aside, in place of the last one. A node writes a few lines a day, so this lasts for years.
const MAX_LOG: u64 = 1 << 20;
/// Interval at which a node looks at the size of its log, while it writes messages.
const CHECK_LOG_EVERY: Duration = Duration::from_secs(5);
/// Bytes of the log that a failed start shows.
const SHOWN: u64 = 4_096;

/// Keeps the log of a running node short. It never returns.
pub(super) async fn keep_log_short(data_dir: &Path) -> std::convert::Infallible {
    loop {
        wait_for_message().await;
        sleep(CHECK_LOG_EVERY).await;
        let path = data_dir.join(LOG_FILE);
        let _is_tried_again = crate::tasks::spawn_blocking(move || limit_log(&path)).await;
    }
}

/// Moves the lines of a long log into another file. The log itself stays, because the node's output is appended to it.
fn limit_log(path: &Path) -> std::io::Result<()> {
    if !path.metadata().is_ok_and(|log| log.len() > MAX_LOG) {
        return Ok(());
    }
    // On a full disk, the lines are lost.
    let _is_full = std::fs::copy(path, path.with_extension("log.old"));
    File::options().write(true).open(path)?.set_len(0)
}

/// Opens the log for its owner alone. Also returns where the messages of this start begin.
pub(super) fn open_log(path: &Path) -> std::io::Result<(File, u64)> {
    limit_log(path)?;
    let log = create_private_options().append(true).open(path)?;
    let begins = log.metadata()?.len();
    Ok((log, begins))
}

/// Returns the place in the log at which the next message begins.
pub(super) fn measure_log(data_dir: &Path) -> u64 {
    data_dir.join(LOG_FILE).metadata().map_or(0, |log| log.len())
}

/// Reads the error with which a node has ended, with its next step. Its messages follow the place `begins`.
pub(super) fn read_error(data_dir: &Path, begins: u64) -> String {
    find_error(&read_end(&data_dir.join(LOG_FILE), begins))
}

fn find_error(log: &str) -> String {
    let start = log.rfind("error: ").map_or(0, |at| at + "error: ".len());
    match &log[start..] {
        "" => "the node ended at once, and gave no reason".to_owned(),
        error => error.to_owned(),
    }
}

/// The last lines of a log, from `begins` on.
fn read_end(path: &Path, begins: u64) -> String {
    let read = || {
        let mut file = File::open(path)?;
        let end = file.metadata()?.len();
        file.seek(SeekFrom::Start(begins.max(end.saturating_sub(SHOWN))))?;
        let mut bytes = Vec::new();
        file.take(SHOWN).read_to_end(&mut bytes)?;
        Ok::<_, std::io::Error>(String::from_utf8_lossy(&bytes).trim_end().to_owned())
    };
    read().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_start_shows_its_own_messages_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(LOG_FILE);
        std::fs::write(&path, "of yesterday\n").unwrap();
        let (mut log, begins) = open_log(&path).unwrap();
        std::io::Write::write_all(&mut log, b"error: no\n").unwrap();
        assert_eq!(read_end(&path, begins), "error: no");
        assert_eq!(find_error("leaving\nerror: no\n  next: go on"), "no\n  next: go on");
        assert!(find_error("").contains("no reason"));
    }

    #[test]
    fn a_large_log_is_put_aside() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(LOG_FILE);
        std::fs::write(&path, vec![b'x'; MAX_LOG as usize + 1]).unwrap();
        let (_, begins) = open_log(&path).unwrap();
        assert_eq!(begins, 0);
        assert_eq!(dir.path().join("neblo.log.old").metadata().unwrap().len(), MAX_LOG + 1);
    }

    #[test]
    fn a_long_log_is_put_aside_while_its_node_writes_to_it() {
        use std::io::Write;

        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(LOG_FILE);
        let (mut log, _) = open_log(&path).unwrap();
        log.write_all(&vec![b'.'; MAX_LOG as usize + 1]).unwrap();
        limit_log(&path).unwrap();
        log.write_all(b"next").unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"next");
        assert_eq!(path.with_extension("log.old").metadata().unwrap().len(), MAX_LOG + 1);
    }
}
