//! The traces of one file.

/// A warning needs no more names than these.
const MAX_AUTHORS: usize = 8;
const MAX_NAME_CHARS: usize = 60;

/// Stands for each author of a comment or a change in a cleaned document. Office programs need a name there.
pub(crate) const NOBODY: &str = "Author";

/// Programs write these where they know no name.
const PLACEHOLDERS: [&str; 6] = [NOBODY, "anonymous", "unknown", "Unknown Author", "openpyxl", "python-docx"];

/// The things that a file tells about its owner.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Traces {
    /// Whether it tells where a photo was taken.
    pub place: bool,
    /// Up to 8 names of up to 60 characters. A stranger may have written them, so show them as text.
    pub authors: Vec<String>,
}

impl Traces {
    /// Whether the file tells nothing.
    pub fn is_empty(&self) -> bool {
        !self.place && self.authors.is_empty()
    }

    pub(crate) fn add_author(&mut self, name: &str) {
        let name: String = name.trim().chars().filter(|it| !it.is_control()).take(MAX_NAME_CHARS).collect();
        let is_name = !name.is_empty() && !PLACEHOLDERS.iter().any(|it| it.eq_ignore_ascii_case(&name));
        if is_name && self.authors.len() < MAX_AUTHORS && !self.authors.contains(&name) {
            self.authors.push(name);
        }
    }
}
