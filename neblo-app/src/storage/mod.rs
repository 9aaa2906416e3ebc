//! The data on this computer: the user's files, the database and the search index.

pub(crate) mod content;
pub(crate) mod deletion;
pub(crate) mod disks;
pub(crate) mod index;
pub(crate) mod kept_files;
mod locked_file;
pub(crate) mod mount;
pub(crate) mod own_files;
pub(crate) mod protections;
pub(crate) mod store;
pub(crate) mod thumbnails;
pub(crate) mod traces;
