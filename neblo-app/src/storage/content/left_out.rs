//! Files and folders left out of a publication, with the reasons.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use crate::formats::names::is_deceptive;

/// The reason why a file or folder is left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reason {
    /// It holds keys or passwords.
    Secret,
    /// Its name starts with a dot.
    Hidden,
    /// It belongs to an unfinished download.
    Unfinished,
    /// The user cannot read it.
    Unreadable,
    /// It changed or disappeared during reading.
    Changing,
    /// Its name is invalid on other systems.
    Name,
    /// It is a symbolic link.
    Link,
    /// It is a device, a socket or a pipe.
    Special,
}

/// Something in a user's folder that is not the user's own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Foreign {
    /// A download.
    Fetched,
    /// A node's data, or a keeper's copies.
    OfNode,
}

/// Most examples for each reason.
const MAX_EXAMPLES: usize = 3;

/// Files and folders left out, by reason.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LeftOut(BTreeMap<Cause, Group>);

/// [`Reason`] is frozen, so further reasons go here.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    Reason(Reason),
    Litter,
    Foreign(Foreign),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Group {
    count: usize,
    /// The first few.
    examples: Vec<PathBuf>,
}

impl LeftOut {
    /// Records one more.
    pub(crate) fn add(&mut self, reason: Reason, path: &Path) {
        self.add_with(Cause::Reason(reason), path);
    }

    pub(super) fn add_litter(&mut self, path: &Path) {
        self.add_with(Cause::Litter, path);
    }

    pub(super) fn add_foreign(&mut self, foreign: Foreign, path: &Path) {
        self.add_with(Cause::Foreign(foreign), path);
    }

    pub(crate) fn has_litter(&self) -> bool {
        self.0.contains_key(&Cause::Litter)
    }

    fn add_with(&mut self, cause: Cause, path: &Path) {
        let group = self.0.entry(cause).or_default();
        group.count = group.count.saturating_add(1);
        if group.examples.len() < MAX_EXAMPLES {
            group.examples.push(path.to_owned());
        }
    }

    /// The number left out for this reason.
    pub(crate) fn count(&self, reason: Reason) -> usize {
        self.0.get(&Cause::Reason(reason)).map_or(0, |group| group.count)
    }

    /// One sentence for each reason, with the way to publish those files anyway. Paths are relative to `folder`.
    pub(crate) fn sentences(&self, folder: &Path) -> Vec<String> {
        let name = folder.file_name().unwrap_or(folder.as_os_str()).display();
        let sentence = |(cause, group): (&Cause, &Group)| {
            let relative = |path: &PathBuf| {
                let path = path.strip_prefix(folder).unwrap_or(path).display().to_string();
                // A name with control characters could change the terminal.
                path.replace(is_deceptive, "\u{fffd}")
            };
            let examples = group.examples.iter().map(relative).collect::<Vec<_>>().join(", ");
            let such = if group.count == group.examples.len() { "" } else { "such as " };
            let with_litter = "they may hold your name; to publish them too, add both --hidden and --secrets";
            let number = if group.count == 1 { "one".to_owned() } else { group.count.to_string() };
            let (count, next) = match (cause, group.count) {
                (Cause::Reason(reason), count) => (reason.describe(count), reason.next_step()),
                (Cause::Litter, 1) => ("one lock file or temporary file".to_owned(), with_litter),
                (Cause::Litter, count) => (format!("{count} lock files or temporary files"), with_litter),
                (Cause::Foreign(Foreign::Fetched), _) => (
                    format!("{number} that you have fetched from others"),
                    "to pass one on, publish it by itself, or move it to another folder",
                ),
                (Cause::Foreign(Foreign::OfNode), _) => {
                    (format!("{number} with a node's data or with copies for others"), "no folder shares those")
                }
            };
            format!("left out of {name}: {count} ({such}{examples}); {next}")
        };
        self.0.iter().map(sentence).collect()
    }
}

impl Reason {
    fn next_step(self) -> &'static str {
        match self {
            Self::Secret => "add --secrets to publish them too",
            Self::Hidden => "add --hidden to publish them too",
            Self::Unfinished => "publish the folder again when they are complete",
            Self::Unreadable => "check that you may read them, then publish the folder again",
            Self::Changing => "publish the folder again when no program writes to them",
            Self::Name => "rename them, then publish the folder again",
            Self::Link => "publish the files that they point to",
            Self::Special => "only files and folders can be published",
        }
    }

    /// Describes `count` files left out for this reason.
    fn describe(self, count: usize) -> String {
        let (one, many) = match self {
            Self::Secret => ("one with keys or passwords", "with keys or passwords"),
            Self::Hidden => ("one hidden file or folder", "hidden files and folders"),
            Self::Unfinished => ("one part of an unfinished download", "parts of unfinished downloads"),
            Self::Unreadable => ("one that cannot be read", "that cannot be read"),
            Self::Changing => ("one that changed during reading", "that changed during reading"),
            Self::Name => ("one with a name that others cannot use", "with names that others cannot use"),
            Self::Link => ("one symbolic link", "symbolic links"),
            Self::Special => ("one device, socket or pipe", "devices, sockets or pipes"),
        };
        if count == 1 { one.to_owned() } else { format!("{count} {many}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_takes_one_sentence_with_a_next_step() {
        let mut left_out = LeftOut::default();
        (0..40).for_each(|i| left_out.add(Reason::Link, &Path::new("/a/photos").join(format!("l{i}"))));
        left_out.add(Reason::Hidden, Path::new("/a/photos/.git"));
        left_out.add(Reason::Name, Path::new("/a/photos/b\u{1b}[2J"));
        assert_eq!(
            left_out.sentences(Path::new("/a/photos")),
            [
                "left out of photos: one hidden file or folder (.git); add --hidden to publish them too",
                "left out of photos: one with a name that others cannot use (b\u{fffd}[2J); rename them, then publish the \
                 folder again",
                "left out of photos: 40 symbolic links (such as l0, l1, l2); publish the files that they point to",
            ]
        );
    }
}
