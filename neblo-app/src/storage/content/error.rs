//! Errors of reading local content.

use std::{
    io,
    path::{Path, PathBuf},
};

/// The reason why a file cannot be published, verified or served.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "some fields explain themselves")]
pub(crate) enum ContentError {
    /// No such file.
    #[error("{} does not exist; check the path", path.display())]
    NotFound { path: PathBuf },
    /// The user may not read it.
    #[error("{} cannot be read: permission denied; allow reading (chmod +r) or run as its owner", path.display())]
    PermissionDenied { path: PathBuf },
    /// Neither a file nor a folder: a device, socket or pipe.
    #[error("{} is not a regular file; only files and folders can be published", path.display())]
    NotAFile { path: PathBuf },
    /// Longer than the maximum content length.
    #[error("{} has {len} bytes, the most that can be published is {}", path.display(), super::MAX_CONTENT_LEN)]
    TooLarge {
        path: PathBuf,
        /// Its length.
        len: u64,
    },
    /// A published file is gone.
    #[error("{} was published and is gone; put it back, or unpublish it", path.display())]
    SourceGone { path: PathBuf },
    /// A published file has changed.
    #[error("{} has changed since it was published ({what}); publish it again", path.display())]
    SourceChanged {
        path: PathBuf,
        /// The detected change.
        what: &'static str,
    },
    /// The stored hash tree does not match the root, or a patch cannot be read.
    #[error("the hash tree or patch {} is damaged or missing; publish {} again to rebuild it", outboard.display(), path.display())]
    OutboardDamaged {
        /// Its file.
        outboard: PathBuf,
        /// The published file.
        path: PathBuf,
    },
    /// A file does not match its root and length.
    #[error("{} is not the content of this link: {what}", path.display())]
    NotThisContent {
        path: PathBuf,
        /// The difference.
        what: String,
    },
    /// An invalid byte range.
    #[error("bytes {start} to {end} are not whole 16 KiB groups inside {len} bytes, at most 2 MiB")]
    BadRange {
        /// First byte.
        start: u64,
        /// Byte after the last.
        end: u64,
        /// Length of the content.
        len: u64,
    },
    /// The caller asked to stop.
    #[error("cancelled")]
    Cancelled,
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

impl ContentError {
    /// Converts an error from opening or reading a file.
    pub(crate) fn read(doing: &'static str, path: &Path, source: io::Error) -> Self {
        let path = path.to_owned();
        match source.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => Self::NotFound { path },
            io::ErrorKind::PermissionDenied => Self::PermissionDenied { path },
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                let why = "the disk is full; free some space and try again";
                Self::Io { doing, path, source: io::Error::new(source.kind(), why) }
            }
            _ => Self::Io { doing, path, source },
        }
    }

    /// Rewords an error for a file that is published.
    pub(super) fn of_published(self) -> Self {
        match self {
            Self::NotFound { path } => Self::SourceGone { path },
            other => other,
        }
    }

    /// A published file that differs from its publication.
    pub(crate) fn changed(path: &Path, what: &'static str) -> Self {
        Self::SourceChanged { path: path.to_owned(), what }
    }

    /// Whether the error concerns `file` itself, rather than the place of the hash trees.
    pub(super) fn is_about(&self, file: &Path) -> bool {
        match self {
            Self::NotFound { path }
            | Self::PermissionDenied { path }
            | Self::NotAFile { path }
            | Self::TooLarge { path, .. }
            | Self::SourceChanged { path, .. }
            | Self::Io { path, .. } => path == file,
            _ => false,
        }
    }

    /// Whether the file changed or disappeared during reading.
    pub(super) fn is_change(&self) -> bool {
        matches!(self, Self::NotFound { .. } | Self::SourceChanged { .. })
    }

    /// Whether the published file must be published again.
    pub(crate) fn is_source_lost(&self) -> bool {
        matches!(self, Self::SourceGone { .. } | Self::SourceChanged { .. } | Self::OutboardDamaged { .. })
    }
}
