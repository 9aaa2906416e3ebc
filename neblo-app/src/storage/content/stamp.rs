//! Notices that a file has changed, without reading it.

use std::path::Path;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use neblo_platform::file_id::find_own_time;
use serde::{Deserialize, Serialize};

use super::Fingerprint;

/// The size and times of a file. Tag editors and encrypted containers keep its size and date, but no program can set its ctime.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stamp {
    #[serde(rename = "l")]
    pub(crate) len: u64,
    #[serde(rename = "m")]
    pub(crate) mtime_ns: i64,
    /// Time of the last change of its inode. On Windows, that of its creation.
    #[serde(rename = "c")]
    pub(crate) ctime_ns: i64,
}

impl Stamp {
    /// Reads the stamp of a regular file. Blocks on the disk.
    pub(crate) fn read(path: &Path) -> io::Result<Self> {
        let found = fs::metadata(path)?;
        if !found.is_file() {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        let Fingerprint { len, mtime_ns } = Fingerprint::of(&found);
        let (seconds, nanoseconds) = find_own_time(&found)?;
        Ok(Self { len, mtime_ns, ctime_ns: seconds.saturating_mul(1_000_000_000).saturating_add(nanoseconds) })
    }

    pub(crate) fn fingerprint(self) -> Fingerprint {
        Fingerprint { len: self.len, mtime_ns: self.mtime_ns }
    }

    /// Whether the file has changed within `period` before `now`. A time in the future says nothing.
    pub(crate) fn is_recent(self, now: SystemTime, period: Duration) -> bool {
        [self.mtime_ns, self.ctime_ns].into_iter().filter_map(|time| u64::try_from(time).ok()).any(|time| {
            let age = now.duration_since(SystemTime::UNIX_EPOCH + Duration::from_nanos(time));
            age.is_ok_and(|age| age < period)
        })
    }
}
