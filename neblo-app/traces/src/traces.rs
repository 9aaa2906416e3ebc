//! The traces of one file.

use crate::bytes::decode_text;

/// A warning needs no more names than these.
const MAX_AUTHORS: usize = 8;
const MAX_NAME_CHARS: usize = 60;
/// So many bytes of a field are read. A hostile file can point to one huge value many times.
pub(crate) const MAX_FIELD: usize = 1024;

/// Stands for each author of a comment or a change in a cleaned document. Office programs need a name there.
pub(crate) const NOBODY: &str = "Author";

/// Programs write these where they know no name.
const PLACEHOLDERS: &str = "author,autor,auteur,anonymous,unknown,unknown author,none,null,n/a,user,owner,admin,\
    administrator,default,public,shared,all users,microsoft office user,windows user,\
    valued acer customer,valued customer,openpyxl,python-docx,apache poi,picasa,artist,photographer";

/// The things that a file tells about its owner.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[doc(alias("metadata", "EXIF"))]
pub struct Traces {
    /// Whether it tells where a photo or film was taken.
    pub place: bool,
    /// Whether it names a camera or phone, by its model or serial number.
    pub device: bool,
    /// Up to 8 names of up to 60 characters, login names among them. A stranger may have written them, so show them as text.
    pub authors: Vec<String>,
}

impl Traces {
    /// Whether the file tells nothing.
    pub fn is_empty(&self) -> bool {
        !self.place && !self.device && self.authors.is_empty()
    }

    pub(crate) fn add_author(&mut self, name: &str) {
        let name: String = name.trim().chars().filter(|it| !it.is_control()).take(MAX_NAME_CHARS).collect();
        let name = name.trim().to_owned();
        if is_name(&name) && self.authors.len() < MAX_AUTHORS && !self.authors.contains(&name) {
            self.authors.push(name);
        }
    }

    /// Adds the text of a field whose encoding is not stated.
    pub(crate) fn add(&mut self, field: Field, text: &[u8]) {
        let text = decode_text(&text[..text.len().min(MAX_FIELD)]);
        self.add_text(field, text.trim_start_matches('\0').split('\0').next().unwrap_or_default());
    }

    pub(crate) fn add_text(&mut self, field: Field, text: &str) {
        match field {
            Field::Author => self.add_author(text),
            Field::Copyright => self.add_author(&find_holder(text)),
            // A device that knows no place writes zeros.
            Field::Coordinates => self.place |= text.contains(|it| matches!(it, '1'..='9')),
            Field::Place => self.place |= is_name(text.trim()),
            Field::Device => self.device |= text.contains(char::is_alphanumeric),
        }
    }
}

/// The meaning of a field of metadata.
#[derive(Clone, Copy)]
pub(crate) enum Field {
    Author,
    Copyright,
    Coordinates,
    /// The name of a town, or an address.
    Place,
    Device,
}

pub(crate) fn is_name(text: &str) -> bool {
    text.contains(char::is_alphabetic) && !PLACEHOLDERS.split(',').any(|it| it.eq_ignore_ascii_case(text))
}

/// Returns who holds a copyright. Many cameras write a notice that names nobody.
fn find_holder(notice: &str) -> String {
    const FILLERS: [&str; 6] = ["copyright", "c", "by", "all", "rights", "reserved"];
    let words = notice.split([' ', ',']).filter(|word| {
        let letters = word.trim_matches(|it: char| !it.is_alphabetic());
        !letters.is_empty() && !FILLERS.iter().any(|it| it.eq_ignore_ascii_case(letters))
    });
    let holder = words.take(MAX_NAME_CHARS).collect::<Vec<_>>().join(" ");
    if holder.ends_with(" User") || holder.ends_with(" CAMERA") { String::new() } else { holder }
}
