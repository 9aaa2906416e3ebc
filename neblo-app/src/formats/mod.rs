//! The formats that people type and nodes exchange: links, codes, queries, names and metadata.

pub(crate) mod cbor;
pub(crate) mod codes;
pub(crate) mod media;
pub mod metadata;
pub mod names;
pub(crate) mod network;
pub mod pasted;
pub mod query;
pub(crate) mod root;
pub(crate) mod spelling;
pub mod units;
