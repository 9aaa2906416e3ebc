//! Films and sound. They are read piece by piece, and never decoded.

pub(crate) mod boxes;
mod edits;
mod heif;
mod layout;
mod movie;
pub(crate) mod mp4;
pub(crate) mod ogg;
mod samples;
pub(crate) mod sound;
pub(crate) mod tags;
pub(crate) mod wave;
