//! Tests of the search for traces, and of cleaning. All names and places in them are made up.

mod documents;
mod files;
mod fuzz;
mod media;
mod pictures;
mod policy;
mod profiles;
mod support;
