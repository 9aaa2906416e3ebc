//! Writes files so that they outlast a power cut. The host and the program `neblo` share it. All functions block on the disk.
#![deny(missing_docs)]

pub mod refusals;
mod replace;
mod sync;

pub use replace::{Durability, create_folder, persist, remove_file, replace_file, replace_file_with};
pub use sync::{sync, sync_all_below, sync_folder_of};
