//! The data on this computer: the user's files, the database and the search index.

pub mod content;
pub(crate) mod deletion;
pub(crate) mod disks;
pub mod index;
pub(crate) mod kept_files;
mod locked_file;
pub(crate) mod mount;
pub(crate) mod own_files;
pub(crate) mod protections;
pub mod store;
pub(crate) mod thumbnails;
pub(crate) mod traces;
