//! Checks a request to publish, and describes its source before the node reads it.

use std::path::Path;

use neblo_platform::{paths::is_process_path, rights::check_readable};
use tokio::sync::mpsc::Sender;

use super::{
    scan::look_at,
    source::{check_place, suggest_copy},
};
use crate::{
    formats::metadata::Metadata,
    model::{FileId, PublishEvent, PublishRequest, explain_partial_catalogue},
    node::context::Context,
    problem::{NextStep, NodeProblem},
    storage::content::{MAX_CONTENT_LEN, Root, is_partial},
};

/// Creates metadata before the source is read, and returns the file that it checked. It uses the largest possible
/// lengths: if it fits an announcement, the real one does too.
pub(super) fn create_metadata(options: &PublishRequest) -> Result<(Metadata, FileId), NodeProblem> {
    let (path, file) = (Path::new(&options.path), options.file);
    if !path.is_absolute() {
        return Err(NodeProblem::usage("the node needs an absolute path"));
    }
    let found = look_at(path).map_err(|problem| match file {
        // The user's command has seen the file.
        Some(_) => NodeProblem::new(problem.code, format!("the node cannot see {}", path.display()))
            .next(suggest_copy(Some("the node runs as another user or in a container: let it read that path"), path)),
        None => problem,
    })?;
    let seen =
        FileId::of(path).map_err(|error| NodeProblem::failed(format!("cannot read {}: {error}", path.display())))?;
    // `/dev/fd/5` and the like mean another file in each process.
    if file.map_or_else(|| is_process_path(path), |file| file != seen) {
        return Err(NodeProblem::usage(format!("the node sees another file at {}", path.display()))
            .next(suggest_copy(None, path)));
    }
    if file.is_some() && check_readable(path).is_err() {
        return Err(NodeProblem::failed(format!("the node may not read {}", path.display()))
            .next(suggest_copy(Some("let it read that path"), path)));
    }
    if path.file_name().is_some_and(is_partial) {
        return Err(NodeProblem::usage(format!("{} belongs to an unfinished download", path.display()))
            .advise("publish the file when it is complete"));
    }
    if !options.secrets {
        check_place(path)?;
    }
    let name = match options.name.clone() {
        Some(name) => name,
        None => choose_name(path)?,
    };
    Ok((add_tags(describe_unread(name, found.is_dir()), options.list_tags())?, seen))
}

/// Refuses an unlisted publication that cannot be one.
pub(super) async fn check_unlisted(node: &Context, options: &PublishRequest) -> Result<(), NodeProblem> {
    if options.unlisted && options.follow && !options.again {
        return Err(NodeProblem::usage("only what is listed can be followed").next(NextStep::ListToFollow));
    }
    if options.unlisted && !node.has_whole_catalogue().await {
        return Err(explain_partial_catalogue());
    }
    Ok(())
}

pub(super) fn describe_unread(name: String, is_folder: bool) -> Metadata {
    if is_folder {
        Metadata::collection(name, Root::default(), MAX_CONTENT_LEN, MAX_CONTENT_LEN)
    } else {
        Metadata::file(name, Root::default(), MAX_CONTENT_LEN)
    }
}

/// Adds tags, and refuses metadata that cannot be announced.
pub(super) fn add_tags(mut metadata: Metadata, tags: Vec<(String, String)>) -> Result<Metadata, NodeProblem> {
    metadata.tags.extend(tags);
    match metadata.encode() {
        Ok(_) => Ok(metadata),
        Err(error) => Err(NodeProblem::usage(error.to_string()).next(NextStep::NamePublication)),
    }
}

pub(super) fn choose_name(path: &Path) -> Result<String, NodeProblem> {
    let whole = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let name = path.file_name().or_else(|| whole.file_name());
    let name = name.and_then(|name| name.to_str()).map(ToOwned::to_owned);
    name.ok_or_else(|| {
        NodeProblem::usage(format!("{} has no name that others could read", path.display()))
            .next(NextStep::NamePublication)
    })
}

/// Passes warnings on to the user who publishes.
pub(super) async fn warn(events: &Sender<PublishEvent>, messages: impl IntoIterator<Item = String>) {
    for message in messages {
        let _reader_gone = events.send(PublishEvent::Warning { message }).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::problem::Code;

    #[test]
    fn an_unfinished_download_is_not_published() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["film.mkv.neblo-part", "film.mkv.neblo-ranges"] {
            let path = dir.path().join(name);
            std::fs::write(&path, "begun").unwrap();
            let options = PublishRequest { path: path.display().to_string(), ..PublishRequest::default() };
            assert!(create_metadata(&options).unwrap_err().message.contains("unfinished"));
        }
    }

    #[test]
    fn a_file_that_only_the_user_sees_can_be_sent() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("my notes.txt").display().to_string();
        let file = Some(FileId { device: 1, inode: 1 });
        let problem = create_metadata(&PublishRequest { path, file, ..PublishRequest::default() }).unwrap_err();
        assert_eq!(problem.code, Code::NotFound);
        assert!(
            crate::problem::Problem::from(problem).hint.unwrap().contains("neblo publish - --name 'my notes.txt' < '")
        );
    }
}
