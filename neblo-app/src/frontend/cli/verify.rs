//! `neblo verify`.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use clap::Args;
use indicatif::ProgressBar;
use neblo_platform::disks::has_windows_names;

use super::{
    Env,
    input::{explain_unreadable, parse_target, read_input},
};
use crate::{
    formats::{
        codes::link::{Kind, Link, Target},
        names::{is_hidden, windows::adapt_paths},
    },
    frontend::{
        api::{FileDifference, FileState, Verified},
        progress_bar::create_bar,
    },
    problem::{Code, Problem, quote},
    storage::content::{self, ContentError, HashedCollection, Manifest, ManifestEntry, Outboards, Root},
    tasks,
};

/// Check that a file or folder matches a link
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  neblo verify holiday.mp4 neblo:5f1c.../neblo/1048576-zs7/holiday.mp4

A folder needs its hidden files to match. `neblo get` leaves them out unless
you add --hidden.

This needs no running node. The exit code is 6 if the content differs.")]
pub(super) struct Verify {
    /// File or folder
    path: PathBuf,
    /// Its link, or - to read it from standard input
    link: String,
}

impl Verify {
    pub(super) async fn run(mut self, env: &Env) -> Result<(), Problem> {
        if self.link == "-" {
            self.link = read_input(env.out, "paste the link and press Enter", 1).await?.concat();
        }
        if let Some(first) =
            self.path.to_str().filter(|first| parse_target(first).is_ok() && parse_target(&self.link).is_err())
        {
            // The link came first.
            (self.path, self.link) = (PathBuf::from(&self.link), first.to_owned());
        }
        let link = match parse_target(&self.link)? {
            Target::Link(link) => link,
            Target::Root(_) => {
                return Err(Problem::usage("this is only a root, but `neblo verify` needs the whole link")
                    .hint("copy the line that begins with neblo:"));
            }
        };
        std::fs::metadata(&self.path).map_err(|error| explain_unreadable(&self.path, &error))?;
        let bar = create_bar(env.out, "reading");
        let (path, progress) = (self.path.clone(), bar.clone());
        // If this node has published or downloaded the folder, its manifest shows which files differ.
        let data_dir = env.data_dirs.choose_for_command(Some(&link.network)).ok();
        let checked = tasks::spawn_blocking(move || compare(&path, &link, data_dir.as_deref(), &progress)).await;
        bar.finish_and_clear();
        let difference = checked.map_err(|error| Problem::failed(format!("reading stopped: {error}")))??;
        let (matches, lacks_hidden) = (difference.is_none(), difference.as_ref().is_some_and(|it| it.lacks_hidden));
        let (reason, differences, more) =
            difference.map_or((None, Vec::new(), 0), |it| (Some(it.reason), it.files, it.more));
        let verified = Verified { path: self.path.display().to_string(), matches, reason, differences, more };
        env.out.data(&verified, describe);
        if matches {
            return Ok(());
        }
        let next = suggest_next(env, &self.path, lacks_hidden);
        Err(Problem::new(Code::Integrity, format!("{} does not match the link", self.path.display())).hint(next))
    }
}

/// Describes the result. Many files take a line each.
fn describe(found: &Verified) -> String {
    let Verified { path, reason, differences, more, .. } = found;
    match reason {
        None => format!("{path} matches the link"),
        Some(reason) if differences.len() <= NAMED => format!("{path} differs: {reason}"),
        Some(_) => {
            let all = differences.len().saturating_add(*more);
            let mut lines = vec![format!("{path} differs in {all} files:")];
            lines.extend(differences.iter().map(|file| format!("  {file}")));
            lines.extend((*more > 0).then(|| format!("  and {more} more")));
            lines.join("\n")
        }
    }
}

/// Suggests how to get the right content for `path`.
fn suggest_next(env: &Env, path: &Path, lacks_hidden: bool) -> String {
    if lacks_hidden {
        "if you trust the publisher, fetch the hidden files too: run the same `neblo get` again with --hidden"
            .to_owned()
    } else if path.is_dir() {
        // `neblo get --overwrite` keeps files that are not in the link.
        format!("download it to another place: {}", env.write_command("get LINK -o PATH"))
    } else {
        let args = format!("get LINK --overwrite -o {}", quote(path));
        format!("download it again: {}", env.write_command(&args))
    }
}

/// The way in which a file or folder differs from a link.
#[derive(Debug)]
struct Difference {
    reason: String,
    /// Whether hidden files may be all that is missing.
    lacks_hidden: bool,
    /// The first files that differ, if they are known.
    files: Vec<FileDifference>,
    /// Number of further files.
    more: usize,
}

impl From<String> for Difference {
    fn from(reason: String) -> Self {
        Self { reason, lacks_hidden: false, files: Vec::new(), more: 0 }
    }
}

/// Compares a file or folder with a link. Returns the difference, or `None` if they match.
fn compare(
    path: &Path,
    link: &Link,
    data_dir: Option<&Path>,
    bar: &ProgressBar,
) -> Result<Option<Difference>, Problem> {
    let mut read = |done: u64| {
        bar.set_position(done);
        ControlFlow::Continue(())
    };
    let failed = |error: &dyn std::fmt::Display| Problem::failed(error.to_string());
    match (link.kind, path.is_dir()) {
        (Kind::File, true) => Ok(Some("it is a folder, but the link is for a file".to_owned().into())),
        (Kind::Collection, false) => Ok(Some("it is a file, but the link is for a folder".to_owned().into())),
        (Kind::File, false) => {
            bar.set_length(link.len);
            match content::verify_file(path, &link.root, Some(link.len), &mut read) {
                Ok(_) => Ok(None),
                Err(ContentError::NotThisContent { what, .. }) => Ok(Some(what.into())),
                Err(error) => Err(failed(&error)),
            }
        }
        (Kind::Collection, true) => {
            let collection = content::walk(path).map_err(|error| failed(&error))?;
            let HashedCollection { root, manifest, .. } =
                collection.hash_only(&mut read).map_err(|error| failed(&error))?;
            if root == link.root {
                return Ok(None);
            }
            let missing_len = link.len.saturating_sub(manifest.len() as u64);
            let found = Manifest::decode_and_free(manifest).map_err(|error| failed(&error))?;
            if list_acceptable(&found).any(|manifest| has_root_of(&manifest, link)) {
                return Ok(None);
            }
            let promised = data_dir.and_then(|dir| Outboards::read_manifest(dir, &link.root));
            let promised = if has_windows_names(path) { promised.and_then(adapt_manifest) } else { promised };
            Ok(match promised {
                Some(promised) => list_differences(&promised, &found),
                None => Some(match find_added(&found, link) {
                    Some(path) => {
                        let added = FileDifference { path, state: FileState::Added };
                        Difference { files: vec![added.clone()], ..Difference::from(added.to_string()) }
                    }
                    // Each file takes more than its root in the link's list.
                    None if missing_len > size_of::<Root>() as u64 => Difference {
                        lacks_hidden: true,
                        ..Difference::from(
                            "files are missing, perhaps only hidden ones, which `neblo get` leaves out".to_owned(),
                        )
                    },
                    None => "a file in it was changed, renamed, added or removed".to_owned().into(),
                }),
            })
        }
    }
}

/// Gives the files the names that a download gives them on a disk of Windows.
fn adapt_manifest(manifest: Manifest) -> Option<Manifest> {
    let mut files = manifest.into_files();
    adapt_paths(files.iter_mut().map(|file| &mut file.path), |_, _| {});
    Manifest::new(files).ok()
}

fn is_visible(path: &str) -> bool {
    !path.split('/').any(is_hidden)
}

/// The manifests to accept for a folder. Links that users hold from release 0.1 leave out empty folders, and file managers add hidden files.
/// They come one at a time, because those of a large folder take much memory.
fn list_acceptable(found: &Manifest) -> impl Iterator<Item = Manifest> {
    let select = move |(has_hidden, has_folders): (bool, bool)| {
        let files = found.files().iter().filter(|file| has_hidden || is_visible(&file.path)).cloned().collect();
        let folders = found.empty_folders().iter().filter(|path| has_folders && is_visible(path)).cloned().collect();
        Manifest::new(files).and_then(|it| it.with_empty_folders(folders)).ok()
    };
    let others = [(true, true), (true, false), (false, true), (false, false)];
    std::iter::once_with(move || found.clone()).chain(others.into_iter().filter_map(select))
}

fn has_root_of(manifest: &Manifest, link: &Link) -> bool {
    manifest.encode().is_ok_and(|bytes| *blake3::hash(&bytes).as_bytes() == link.root)
}

/// Most files in a folder for [`find_added`], which hashes the manifest once for each file.
const MAX_SEARCHED: usize = 500;

/// Finds the only file that keeps a folder from matching the link. The publisher may have deleted it, and
/// `neblo get --overwrite` keeps it.
fn find_added(found: &Manifest, link: &Link) -> Option<String> {
    if found.files().len() > MAX_SEARCHED {
        return None;
    }
    list_acceptable(found).find_map(|manifest| {
        let is_added = |added: &&ManifestEntry| {
            let others = manifest.files().iter().filter(|file| file.path != added.path).cloned().collect();
            let others = Manifest::new(others).and_then(|it| it.with_empty_folders(manifest.empty_folders().to_vec()));
            others.is_ok_and(|others| has_root_of(&others, link))
        };
        manifest.files().iter().find(is_added).map(|added| added.path.clone())
    })
}

/// Most files that a sentence names.
const NAMED: usize = 5;
/// Most files in the whole list. It fits a few screens.
const LISTED: usize = 100;

/// Lists missing and changed files, then additional ones. `None` if the folder only has additional files.
fn list_differences(promised: &Manifest, found: &Manifest) -> Option<Difference> {
    let at = |path: &str| {
        let place = found.files().binary_search_by(|file| file.path.as_str().cmp(path)).ok()?;
        found.files().get(place)
    };
    let differs = |file: &&ManifestEntry| at(&file.path) != Some(file);
    let mut lost = promised.files().iter().filter(differs).peekable();
    lost.peek()?;
    let is_added = |file: &&ManifestEntry| {
        is_visible(&file.path) && promised.files().binary_search_by(|other| other.path.cmp(&file.path)).is_err()
    };
    let added = found.files().iter().filter(is_added);
    let is_missing_hidden = |file: &ManifestEntry| !is_visible(&file.path) && at(&file.path).is_none();
    let lacks_hidden = added.clone().next().is_none() && lost.clone().all(is_missing_hidden);
    let describe = |file: &ManifestEntry, state| FileDifference { path: file.path.clone(), state };
    let lost = lost.map(|file| match at(&file.path) {
        Some(_) => describe(file, FileState::Changed),
        None => describe(file, FileState::Missing),
    });
    let mut all = lost.chain(added.map(|file| describe(file, FileState::Added)));
    let files: Vec<_> = all.by_ref().take(LISTED).collect();
    let more = all.count();
    let name = |file: &FileDifference| if lacks_hidden { file.path.clone() } else { file.to_string() };
    let first = files.iter().take(NAMED).map(name).collect::<Vec<_>>().join(", ");
    let listed = match files.len().saturating_add(more).saturating_sub(NAMED) {
        0 => first,
        others => format!("{first}, and {others} more"),
    };
    let reason = if lacks_hidden { format!("only hidden files are missing: {listed}") } else { listed };
    Some(Difference { reason, lacks_hidden, files, more })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frontend::{cli::data_dir::DataDirs, output::Output};

    fn link(hashed: &HashedCollection) -> Link {
        Link {
            network: "n".into(),
            root: hashed.root,
            len: hashed.manifest.len() as u64,
            name: "photos".into(),
            kind: Kind::Collection,
        }
    }

    #[test]
    fn a_damaged_file_is_replaced_where_it_is() {
        let env = Env { data_dirs: DataDirs::Default("/home/me/neblo".into()), network: None, out: Output::discard() };
        let next = suggest_next(&env, Path::new("my files/big.bin"), false);
        assert_eq!(next, "download it again: neblo get LINK --overwrite -o 'my files/big.bin'");
    }

    #[test]
    fn a_folder_that_differs_is_said_to_by_the_names_of_its_files() {
        let (folder, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let write = |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
        ["a", "b", "c"].into_iter().for_each(|name| write(name, "same"));
        let hashed = content::walk(folder.path()).unwrap().hash_only(&mut |_| ControlFlow::Continue(())).unwrap();
        Outboards::open(data.path()).unwrap().keep_manifest(&hashed.manifest).unwrap();
        let link = link(&hashed);
        let compare = || {
            let difference = compare(folder.path(), &link, Some(data.path()), &ProgressBar::hidden()).unwrap();
            difference.map(|it| it.reason)
        };
        assert_eq!(compare(), None);
        // File managers create such files.
        write(".DS_Store", "x");
        std::fs::create_dir(folder.path().join("new")).unwrap();
        assert_eq!(compare(), None);
        write("b", "else");
        std::fs::remove_file(folder.path().join("c")).unwrap();
        write("d", "new");
        assert_eq!(compare().unwrap(), "b was changed, c is missing, d is not in the link");
    }

    #[test]
    fn each_file_is_named_up_to_a_bound() {
        let entries = |number: usize, root| {
            let path = |i| format!("{i:04}");
            Manifest::new((0..number).map(|i| ManifestEntry { path: path(i), root: [root; 32], len: 1 }).collect())
                .unwrap()
        };
        let text = |number| {
            let found = list_differences(&entries(number, 1), &entries(number, 2)).unwrap();
            describe(&Verified {
                path: "photos".into(),
                matches: false,
                reason: Some(found.reason),
                differences: found.files,
                more: found.more,
            })
        };
        assert_eq!(text(2), "photos differs: 0000 was changed, 0001 was changed");
        let many = text(LISTED + 7);
        assert!(many.starts_with("photos differs in 107 files:\n  0000 was changed\n  0001"), "{many}");
        assert!(many.ends_with("\n  0099 was changed\n  and 7 more"), "{many}");
    }

    #[test]
    fn a_file_that_the_publisher_deleted_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str| std::fs::write(folder.path().join(name), name).unwrap();
        ["a", "b"].into_iter().for_each(write);
        let hashed = content::walk(folder.path()).unwrap().hash_only(&mut |_| ControlFlow::Continue(())).unwrap();
        let link = link(&hashed);
        // A friend's node has no list of the files.
        let compare = || compare(folder.path(), &link, None, &ProgressBar::hidden()).unwrap();
        [".DS_Store", "old"].into_iter().for_each(write);
        assert_eq!(compare().unwrap().reason, "old is not in the link");
        write("older");
        assert!(compare().unwrap().reason.contains("added or removed"));
    }

    #[test]
    fn a_folder_that_lacks_only_hidden_files_is_recognised() {
        let (folder, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let write = |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
        [".profile", "a"].into_iter().for_each(|name| write(name, "same"));
        let hashed = content::walk(folder.path()).unwrap().hash_only(&mut |_| ControlFlow::Continue(())).unwrap();
        Outboards::open(data.path()).unwrap().keep_manifest(&hashed.manifest).unwrap();
        let link = link(&hashed);
        let compare = |data| compare(folder.path(), &link, data, &ProgressBar::hidden()).unwrap().unwrap();
        write("a", "else");
        assert!(!compare(None).lacks_hidden && !compare(Some(data.path())).lacks_hidden);
        write("a", "same");
        write(".profile", "else");
        assert!(!compare(Some(data.path())).lacks_hidden, "a changed file is not missing");
        std::fs::remove_file(folder.path().join(".profile")).unwrap();
        assert!(compare(None).lacks_hidden);
        assert_eq!(compare(Some(data.path())).reason, "only hidden files are missing: .profile");
    }
}
