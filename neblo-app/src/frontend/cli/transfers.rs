//! `neblo transfers`.

use std::path::Path;

use clap::Args;
use neblo_platform::shell;

use super::Env;
use crate::{
    formats::{codes::link::Target, units::human},
    frontend::api::{ListedTransfer, MissingDownload, Transfer, TransferState},
    problem::{Problem, quote},
    storage::{content::list_parts, traces::list_examples},
};

/// List, cancel or forget downloads, and links that your node follows
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  neblo transfers
  neblo transfers --cancel 3
  neblo transfers --forget             all that are done, failed or cancelled
  neblo transfers --forget 3

--forget deletes no files, but shows how to delete what a failed download has
left. --cancel deletes it at once.")]
pub(super) struct Transfers {
    /// Stop this download or stop following, and delete unfinished data
    #[arg(long, value_name = "ID")]
    cancel: Option<u64>,
    /// Delete the record of this download, or of all finished ones
    #[arg(long, value_name = "ID", num_args = 0..=1, conflicts_with = "cancel")]
    forget: Option<Option<u64>>,
}

impl Transfers {
    pub(super) async fn run(self, env: &Env) -> Result<(), Problem> {
        let client = env.client()?;
        let transfers = match (self.cancel, self.forget) {
            (Some(id), _) => vec![client.cancel(id).await?],
            (None, Some(id)) => {
                let forgotten = client.forget(id).await?;
                env.out.say(format_args!("{} forgotten", forgotten.len()));
                for transfer in &forgotten {
                    if let Some(command) = write_delete_command(transfer) {
                        let name = &transfer.name;
                        env.out.say(format_args!("unfinished data of {name} stays on disk; to delete it: {command}"));
                    }
                }
                forgotten
            }
            (None, None) => {
                let all = client.get::<Vec<ListedTransfer>>("/v1/transfers").await?;
                if all.is_empty() {
                    env.out.say(format_args!("no downloads; next: {}", env.write_command("get LINK")));
                }
                let missing: Vec<MissingDownload> =
                    if env.out.json() { Vec::new() } else { client.get("/v1/transfers/missing").await? };
                for listed in &all {
                    let missing = missing.iter().find(|it| it.id == listed.transfer.id);
                    env.out.data(listed, |listed| describe_listed(env, listed) + &describe_facts(listed, missing));
                }
                return Ok(());
            }
        };
        for transfer in &transfers {
            env.out.data(transfer, |transfer| describe(env, transfer));
        }
        Ok(())
    }
}

/// Words what has become of a download, of its files, and of its publication.
fn describe_facts(listed: &ListedTransfer, missing: Option<&MissingDownload>) -> String {
    let mut lines = Vec::from_iter(listed.note.clone());
    match missing.map(|missing| list_examples(&missing.files)) {
        Some(Some(files)) => lines.push(format!("moved or deleted: {files}")),
        Some(None) => lines.push("moved or deleted".to_owned()),
        None => {}
    }
    if listed.is_unshared {
        lines.push("nobody shares it any more; it goes on only if it is shared again".to_owned());
    }
    lines.iter().map(|line| format!("\n     {line}")).collect()
}

fn describe_listed(env: &Env, ListedTransfer { transfer, follow, follow_link, .. }: &ListedTransfer) -> String {
    let Some(link) = follow_link else { return describe(env, transfer) };
    let mut lines = vec![describe_state(transfer, *follow)];
    if *follow {
        lines.push(format!(
            "it fetches each new version; to end that: {}",
            env.write_command(&format!("transfers --cancel {}", transfer.id))
        ));
    } else if transfer.state == TransferState::Failed {
        // Until its first version is known, it has no name, and its output is the folder.
        let output = Path::new(&transfer.output);
        let folder = output.parent().filter(|_| !transfer.name.is_empty()).unwrap_or(output);
        lines.push(format!(
            "to follow it again: {}",
            env.write_command(&format!("get {link} --follow -o {}", quote(folder)))
        ));
    }
    lines.join("\n     ")
}

fn describe_state(transfer: &Transfer, is_followed: bool) -> String {
    let state = match transfer.state {
        TransferState::Searching => "searching",
        TransferState::Running => "running",
        TransferState::Waiting => "waiting",
        TransferState::Done if is_followed => "following",
        TransferState::Done => "done",
        TransferState::Failed => "failed",
        TransferState::Cancelled => "cancelled",
    };
    let Transfer { id, name, output, reason, .. } = transfer;
    let reason = reason.as_ref().map(|reason| format!("\n     {reason}")).unwrap_or_default();
    format!("{id:<4} {state:<10} {}  {name}\n     {output}{reason}", describe_size(transfer))
}

fn describe(env: &Env, transfer: &Transfer) -> String {
    let (Transfer { root, output, .. }, mut text) = (transfer, describe_state(transfer, false));
    if transfer.state == TransferState::Failed {
        // The user may have found the link in a search long ago.
        let args = format!("get {root} -o {}", quote(Path::new(output)));
        // The node does not say whether the user wanted hidden files.
        text.push_str(&format!("\n     to resume (add --hidden if you used it): {}", env.write_command(&args)));
    }
    text
}

/// The command that deletes the data of a failed download, if there is any. It names each file, because a pattern could
/// match others.
fn write_delete_command(transfer: &Transfer) -> Option<String> {
    let target: Target = transfer.root.parse().ok()?;
    let parts = list_parts(Path::new(&transfer.output), target.root());
    (transfer.state == TransferState::Failed && !parts.is_empty()).then(|| shell::write_delete_command(&parts))
}

fn describe_size(transfer: &Transfer) -> String {
    match transfer.state {
        TransferState::Done => human(transfer.total),
        _ if transfer.total == 0 => "unknown size".to_owned(),
        // Its data is deleted.
        TransferState::Cancelled => human(transfer.total),
        _ => format!("{} of {}", human(transfer.done), human(transfer.total)),
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::{
        frontend::{cli::data_dir::DataDirs, output::Output},
        storage::content::{PartFile, part_folder},
    };

    #[test]
    fn a_failed_download_names_the_command_that_resumes_it() {
        let mut transfer = Transfer {
            id: 3,
            name: "film.mkv".into(),
            root: "ab".into(),
            output: "/my films/film.mkv".into(),
            state: TransferState::Failed,
            done: 1,
            total: 2,
            reason: Some("stopped by its user".into()),
        };
        let env = Env { data_dirs: DataDirs::Named("/n4".into()), network: None, out: Output::discard() };
        let described = describe(&env, &transfer);
        assert!(described.contains("stopped by its user\n     to resume (add --hidden if you used it): "));
        assert!(described.ends_with(": neblo get ab -o '/my films/film.mkv' --data-dir /n4"));
        assert_eq!(describe_size(&transfer), "1 B of 2 B");
        for state in [TransferState::Done, TransferState::Cancelled] {
            transfer.state = state;
            assert!(!describe(&env, &transfer).contains("neblo get"));
            assert_eq!(describe_size(&transfer), "2 B");
        }
        // The size of a folder is known once the list of its files has arrived.
        transfer.total = 0;
        assert_eq!(describe_size(&transfer), "unknown size");
    }

    #[test]
    fn the_command_deletes_only_the_data_of_the_download() {
        let dir = tempfile::tempdir().unwrap();
        let output = dir.path().join("Tom's $HOME `film`.mkv");
        let mut transfer = Transfer {
            id: 3,
            name: "film.mkv".into(),
            root: "07".repeat(32),
            output: output.display().to_string(),
            state: TransferState::Failed,
            done: 0,
            total: 9,
            reason: None,
        };
        assert_eq!(write_delete_command(&transfer), None);
        drop(PartFile::open(&output, [7; 32], 9, false).unwrap());
        let notes = output.with_extension("mkv.neblo-notes");
        std::fs::write(&notes, "mine").unwrap();
        let command = write_delete_command(&transfer).unwrap();
        assert!(Command::new("sh").args(["-c", &command]).status().unwrap().success(), "{command}");
        let left: Vec<_> = std::fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path()).collect();
        assert_eq!(left, [notes]);

        std::fs::create_dir(part_folder(&output, &[7; 32]).unwrap()).unwrap();
        assert!(write_delete_command(&transfer).is_some());
        transfer.state = TransferState::Done;
        assert_eq!(write_delete_command(&transfer), None);
    }
}
