//! File attributes besides the content: the executable bit and the day of the last change.
//!
//! Publishers send them only within a stream. In a manifest they could identify the publisher, and would change the
//! link. Nothing proves them, so receivers limit their effect.

use std::{
    fs::{File, Metadata},
    io,
    path::Path,
    time::{Duration, SystemTime},
};

use neblo_behaviour::Clock;
use neblo_platform::attributes::{is_executable, make_executable};
use serde::{Deserialize, Serialize};

use super::MAX_FILES;

/// Longest encoding of the attributes of all files in a publication. Each takes at most 7 bytes.
pub(crate) const MAX_ATTRIBUTES: usize = 7 * MAX_FILES + 16;

const DAY: u64 = 24 * 60 * 60;

/// Attributes of a file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Attributes(
    /// Whether the owner can execute it.
    pub bool,
    /// Day of its last change, counted from 1970 (UTC).
    pub Option<u32>,
);

impl Attributes {
    /// Reads the attributes from file metadata.
    pub(crate) fn of(metadata: &Metadata) -> Self {
        Self(is_executable(metadata), metadata.modified().ok().and_then(day_of))
    }

    /// Reads the attributes of the file at `path`. A missing file has the default ones.
    pub(crate) fn at(path: &Path) -> Self {
        std::fs::metadata(path).map(|found| Self::of(&found)).unwrap_or_default()
    }

    /// The modification time to set. Noon of that day has the same date in nearly all time zones, but the time is never
    /// later than `now`. `None` if the day is in the future.
    fn modified(self, now: SystemTime) -> Option<SystemTime> {
        let Self(_, day) = self;
        let midnight = SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(u64::from(day?).saturating_mul(DAY)))?;
        let noon = midnight.checked_add(Duration::from_secs(DAY / 2))?;
        (midnight <= now).then(|| noon.min(now))
    }

    /// Sets the attributes on a complete file. An executable file becomes executable for everyone who can read it. Other mode bits stay.
    pub(crate) fn apply(self, file: &File) -> io::Result<()> {
        let Self(is_executable, _) = self;
        if is_executable {
            make_executable(file)?;
        }
        // The system dates all other files, so its clock is the limit.
        self.modified(Clock::system().system_time()).map_or(Ok(()), |date| file.set_modified(date))
    }
}

/// Days from 1970 to `at`. Earlier dates count as the first day, because the protocol knows none before it.
fn day_of(at: SystemTime) -> Option<u32> {
    let since = at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u32::try_from(since.as_secs() / DAY).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::cbor;
    use neblo_fuzz::{Run, fuzz_tests};

    #[test]
    fn dates_stay_between_1970_and_now() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(20_000 * DAY + 100);
        let since = |day| {
            let date = Attributes(false, Some(day)).modified(now)?;
            Some(date.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs())
        };
        assert_eq!(since(0), Some(DAY / 2));
        assert_eq!(since(11_574), Some(11_574 * DAY + DAY / 2));
        assert_eq!(since(20_000), Some(20_000 * DAY + 100));
        assert_eq!(since(20_001), None);
        assert_eq!(since(u32::MAX), None);
    }

    #[test]
    fn a_photo_of_1969_gets_the_earliest_date() {
        assert_eq!(day_of(SystemTime::UNIX_EPOCH - Duration::from_secs(DAY)), Some(0));
        assert_eq!(day_of(SystemTime::UNIX_EPOCH + Duration::from_secs(2 * DAY)), Some(2));
    }

    #[cfg(unix)]
    #[test]
    fn executable_files_become_executable_for_their_readers() {
        use std::os::unix::fs::PermissionsExt;
        let file = tempfile::tempfile().unwrap();
        for (before, after) in [(0o644, 0o755), (0o600, 0o700), (0o640, 0o750)] {
            file.set_permissions(std::fs::Permissions::from_mode(before)).unwrap();
            Attributes(false, None).apply(&file).unwrap();
            assert_eq!(file.metadata().unwrap().permissions().mode() & 0o7777, before);
            Attributes(true, None).apply(&file).unwrap();
            assert_eq!(file.metadata().unwrap().permissions().mode() & 0o7777, after);
        }
    }

    #[test]
    fn attributes_of_the_largest_folder_fit() {
        let all = vec![Attributes(true, Some(u32::MAX)); MAX_FILES];
        cbor::encode(&all, MAX_ATTRIBUTES).unwrap();
    }

    fn fuzz(run: Run) {
        let sample = cbor::encode(&vec![Attributes(true, Some(20_000)), Attributes(false, None)], MAX_ATTRIBUTES);
        run.fuzz("attributes", &[sample.unwrap()], |bytes| {
            let Ok(all) = cbor::decode::<Vec<Attributes>>(bytes, MAX_ATTRIBUTES) else { return false };
            let again = cbor::encode(&all, MAX_ATTRIBUTES).unwrap();
            assert_eq!(cbor::decode::<Vec<Attributes>>(&again, MAX_ATTRIBUTES).unwrap(), all);
            true
        });
    }

    fuzz_tests!(fuzz);
}
