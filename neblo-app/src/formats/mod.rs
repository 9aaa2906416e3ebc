//! The formats that people type and nodes exchange: links, codes, queries, names and metadata.

pub(crate) mod cbor;
pub(crate) mod codes;
pub(crate) mod media;
pub(crate) mod metadata;
pub(crate) mod names;
pub(crate) mod network;
pub(crate) mod pasted;
pub(crate) mod paths;
pub(crate) mod query;
pub(crate) mod root;
pub(crate) mod spelling;
pub(crate) mod units;
