//! A file or folder in the form in which searches read it.

use crate::{
    formats::{
        metadata::{Metadata, extension_of, versions::is_version_tag},
        spelling::{fold, fold_spellings, is_symbol, split_joined_words},
    },
    storage::content::Root,
};

/// The searchable facts of one file or folder.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    /// The words of its name and tags, as [`write_words`] writes them.
    pub(super) words: Box<str>,
    pub(crate) size: u64,
    pub(crate) root: Root,
    pub(super) extension: Box<str>,
    /// In lower case.
    pub(crate) media_type: Box<str>,
    /// Keys and values in their common spelling.
    pub(super) tags: Box<[(String, String)]>,
}

impl Entry {
    pub(crate) fn new(metadata: &Metadata) -> Self {
        let chosen = metadata.tags.iter().filter(|(key, _)| !is_version_tag(key));
        let texts = [&metadata.name].into_iter().chain(chosen.map(|(_, value)| value));
        Self {
            words: write_words(texts.map(String::as_str)),
            size: metadata.size,
            root: metadata.root,
            extension: extension_of(&metadata.name).into(),
            media_type: metadata.media_type.to_lowercase().into(),
            tags: metadata.tags.iter().map(|(key, value)| (fold(key), fold(value))).collect(),
        }
    }
}

/// Writes texts in each spelling by which they are found, one to a line. Each word has a space before and after it.
///
/// Some letters fold to a whole sentence. So the result ends at eight times the length of the texts.
pub(crate) fn write_words<'a>(texts: impl Iterator<Item = &'a str>) -> Box<str> {
    let (mut lines, mut most) = (String::new(), 0_usize);
    for text in texts {
        most = most.saturating_add(text.len().saturating_add(2).saturating_mul(8));
        let spellings = fold_spellings(text).into_iter().chain(split_joined_words(text).map(|parted| fold(&parted)));
        let words = spellings.map(|spelling| join_words(&spelling)).chain([join_symbols(text)]);
        for line in words.filter(|line| !line.is_empty()) {
            if lines.len().saturating_add(line.len()) <= most {
                lines.extend([" ", &line, " \n"]);
            }
        }
    }
    lines.into()
}

/// Returns the letters and digits of a folded text, with one space between words.
pub(super) fn join_words(folded: &str) -> String {
    folded.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")
}

/// Returns the emoji and other symbols of a text, each as a word.
pub(super) fn join_symbols(text: &str) -> String {
    text.chars().filter(|c| is_symbol(*c)).map(String::from).collect::<Vec<_>>().join(" ")
}
