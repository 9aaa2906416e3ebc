//! Remembers where the node listened at its last start, so that its service listens there too, and not everywhere.

use std::io::ErrorKind;
use std::path::Path;

use neblo_durable::{remove_file, replace_file};

use super::data_dir::is_running;
use crate::{config::Overrides, problem::Problem, storage::own_files};

/// The file in the data directory with the options `--listen` and `--lan`, one word on each line.
const FILE: &str = "last-start";

/// Returns these options of `neblo up`.
pub(super) fn write_reach_args(over: &Overrides) -> Vec<String> {
    let listen = over.listen.iter().flat_map(|address| ["--listen".to_owned(), address.to_string()]);
    listen.chain(over.lan.then(|| "--lan".to_owned())).collect()
}

/// Saves the options of a node that starts now.
pub(super) fn save_reach_args(data_dir: &Path, args: &[String]) -> Result<(), Problem> {
    let path = data_dir.join(FILE);
    let saved = match args {
        // This start will fail, and the running node keeps its options.
        _ if is_running(data_dir) => Ok(()),
        [] => remove_file(&path),
        args if read_reach_args(data_dir).is_ok_and(|saved| args == saved) => Ok(()),
        args => replace_file(&path, args.join("\n").as_bytes()),
    };
    saved.map_err(|error| own_files::explain(data_dir, &path, &error))
}

pub(super) fn read_reach_args(data_dir: &Path) -> Result<Vec<String>, Problem> {
    let path = data_dir.join(FILE);
    match std::fs::read_to_string(&path) {
        Ok(text) => Ok(text.lines().map(str::to_owned).collect()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(own_files::explain(data_dir, &path, &error)),
    }
}
