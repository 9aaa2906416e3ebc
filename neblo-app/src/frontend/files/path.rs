//! Converts a program's paths for the node.

use std::io::ErrorKind;
use std::path::Path;

use crate::{
    formats::names::make_absolute,
    node::Service,
    problem::{Code, NodeProblem, Problem},
};

/// Returns the absolute path as text.
pub(super) fn to_text(path: &Path) -> Result<String, Problem> {
    let path = make_absolute(path).map_err(|error| Problem::usage(format!("{}: {error}", path.display())))?;
    let text = path.into_os_string().into_string();
    text.map_err(|path| Problem::usage(format!("the path {} is not UTF-8", path.display())))
}

/// Fails if the path does not exist, so that a typing mistake does not wait for the network.
pub(super) async fn check_exists(service: &Service, path: &str) -> Result<(), Problem> {
    let file = path.to_owned();
    let look = move || match std::fs::metadata(&file) {
        Ok(_) => Ok(()),
        Err(error) => {
            let code = if error.kind() == ErrorKind::NotFound { Code::NotFound } else { Code::Failed };
            Err(NodeProblem::new(code, format!("cannot read {file}: {error}")))
        }
    };
    service.node.run_at(Path::new(path), look).await.map_err(super::hints::word)
}
