//! Errors of downloads on disk.

use std::{
    io,
    path::{Path, PathBuf},
};

use crate::{problem::NextStep, storage::content::SliceError};

/// The reason why a download cannot start, continue or finish. Verified data stays in the part file.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "some fields explain themselves")]
pub(crate) enum PartError {
    /// The destination exists.
    #[error("{} exists already", path.display())]
    TargetExists {
        /// The destination.
        path: PathBuf,
    },
    /// The destination is a folder.
    #[error("{} is a folder", path.display())]
    TargetIsDirectory {
        /// The destination.
        path: PathBuf,
    },
    /// The destination is a device, pipe or socket.
    #[error("{} is a device, a pipe or a socket, not a file", path.display())]
    TargetIsSpecial {
        /// The destination.
        path: PathBuf,
    },
    /// The destination has no file name.
    #[error("{} names no file", path.display())]
    NoName {
        /// The destination.
        path: PathBuf,
    },
    /// The folder of the destination is missing.
    #[error("the folder {} does not exist", dir.display())]
    NoDirectory {
        /// The folder.
        dir: PathBuf,
    },
    /// The disk is full.
    #[error("the disk is full ({what}); free some space")]
    DiskFull {
        /// Path of the partial data.
        part: PathBuf,
        /// Sizes, or the system's error.
        what: String,
    },
    /// The file system is read-only.
    #[error("{} is on a read-only disk", part.display())]
    ReadOnly {
        /// Path of the partial data.
        part: PathBuf,
    },
    /// The user cannot write there.
    #[error("permission denied for {}", path.display())]
    PermissionDenied { path: PathBuf },
    /// Another download writes the same file.
    #[error("{} is being written by another download", part.display())]
    InUse {
        /// The part file.
        part: PathBuf,
    },
    /// The part file belongs to other content.
    #[error("{} is an unfinished download of other content ({root})", part.display())]
    OtherContent {
        /// The part file.
        part: PathBuf,
        /// Root of that content.
        root: String,
    },
    /// Longer than allowed.
    #[error("the content has {len} bytes, more than the allowed {max}")]
    TooLarge {
        /// Its length.
        len: u64,
        /// The limit.
        max: u64,
    },
    /// The length does not match the root.
    #[error("the root does not belong to content of {len} bytes; the link is wrong, get it again")]
    WrongLength {
        /// The length given.
        len: u64,
    },
    /// Some data is missing.
    #[error("{missing} bytes are still missing; what was downloaded is kept in {}", part.display())]
    Incomplete {
        /// Path of the partial data.
        part: PathBuf,
        /// Missing bytes.
        missing: u64,
    },
    /// Another program changed the part file.
    #[error("{} was changed by another program; try again to download it from the start", part.display())]
    Damaged {
        /// The part file.
        part: PathBuf,
    },
    /// The reader of the content disconnected.
    #[error("nobody reads it")]
    ReaderGone,
    /// A window arrived out of order.
    #[error("the bytes from {at} arrived out of order; this is a bug")]
    OutOfOrder {
        /// First byte of the window.
        at: u64,
    },
    /// Data that does not match the root.
    #[error(transparent)]
    Slice(#[from] SliceError),
    /// Any other error of the operating system.
    #[error("cannot {doing} {}: {source}", path.display())]
    Io {
        /// The failed operation.
        doing: &'static str,
        path: PathBuf,
        /// Error from the system.
        source: io::Error,
    },
}

/// The path of a download leads elsewhere by now.
#[derive(Debug, thiserror::Error)]
#[error("another drive or folder has its place, or it was deleted")]
struct Moved;

impl PartError {
    /// The path of the partial data leads elsewhere by now.
    pub(crate) fn moved(path: &Path) -> Self {
        Self::Io { doing: "find", path: path.to_owned(), source: io::Error::other(Moved) }
    }

    /// Returns the next step, if another destination helps.
    pub(crate) fn suggest_step(&self) -> Option<NextStep> {
        Some(match self {
            Self::TargetExists { .. } => NextStep::ChooseNameOrOverwrite,
            Self::TargetIsDirectory { .. }
            | Self::TargetIsSpecial { .. }
            | Self::NoName { .. }
            | Self::InUse { .. }
            | Self::OtherContent { .. } => NextStep::ChooseName,
            Self::Io { source, .. }
                if matches!(source.kind(), io::ErrorKind::InvalidFilename | io::ErrorKind::InvalidInput) =>
            {
                NextStep::ChooseName
            }
            Self::NoDirectory { .. } | Self::ReadOnly { .. } => NextStep::ChooseFolder,
            Self::PermissionDenied { .. } => NextStep::ChooseWritableFolder,
            _ => return None,
        })
    }

    /// Whether a new try can help, because the path leads elsewhere by now, or the data turned out to be damaged.
    pub(crate) fn can_begin_again(&self) -> bool {
        match self {
            Self::Io { source, .. } => source.get_ref().is_some_and(|error| error.is::<Moved>()),
            Self::Damaged { .. } => true,
            _ => false,
        }
    }

    pub(super) fn io(doing: &'static str, path: &Path, source: io::Error) -> Self {
        let path = path.to_owned();
        match source.kind() {
            io::ErrorKind::PermissionDenied => Self::PermissionDenied { path },
            io::ErrorKind::ReadOnlyFilesystem => Self::ReadOnly { part: path },
            io::ErrorKind::InvalidFilename => {
                let why = "the name is too long for this disk";
                Self::Io { doing, path, source: io::Error::new(source.kind(), why) }
            }
            _ => Self::Io { doing, path, source },
        }
    }

    /// Converts an error from creating the part file.
    pub(super) fn create(part: &Path, source: io::Error) -> Self {
        match source.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => {
                Self::NoDirectory { dir: part.parent().unwrap_or(part).to_owned() }
            }
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::full(part, &source),
            // USB sticks refuse some characters.
            io::ErrorKind::InvalidInput => {
                let why = "this disk does not allow the name";
                Self::Io { doing: "create", path: part.to_owned(), source: io::Error::new(source.kind(), why) }
            }
            _ => Self::io("create", part, source),
        }
    }

    /// Converts an error from writing `len` bytes.
    pub(in crate::storage::content) fn write(part: &Path, len: u64, source: io::Error) -> Self {
        match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::full(part, &source),
            io::ErrorKind::FileTooLarge => {
                Self::DiskFull { part: part.to_owned(), what: format!("its file system takes no file of {len} bytes") }
            }
            _ => Self::io("write", part, source),
        }
    }

    fn full(part: &Path, source: &io::Error) -> Self {
        Self::DiskFull { part: part.to_owned(), what: source.to_string() }
    }
}
