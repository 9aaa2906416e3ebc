//! Files that programs leave in a folder by themselves. Only their names decide, because other systems and copies lose the marks of Windows.

use std::ffi::OsStr;

/// Files and folders of file managers. They hold thumbnails, deleted files and paths with login names.
const SYSTEM_NAMES: [&str; 7] = [
    "thumbs.db",
    "ehthumbs.db",
    "ehthumbs_vista.db",
    "desktop.ini",
    "__macosx",
    "$recycle.bin",
    "system volume information",
];
/// Lock files of Microsoft Office and LibreOffice.
const PREFIXES: [&str; 2] = ["~$", ".~lock."];
/// Lock files of Access, InDesign, AutoCAD and Vim. Then unfinished downloads of browsers and torrent programs.
const ENDINGS: [&str; 10] =
    [".laccdb", ".idlk", ".dwl", ".dwl2", ".swp", ".crdownload", ".opdownload", ".!qb", ".!ut", ".aria2"];
/// Unfinished downloads and temporary files. People choose these endings too.
const LIKELY_ENDINGS: [&str; 5] = [".part", ".partial", ".download", ".filepart", ".tmp"];

/// Whether only a program gives this name. Its file stays out even if a pattern such as `*` names it.
pub(crate) fn is_litter(name: &OsStr) -> bool {
    let name = name.to_string_lossy().to_ascii_lowercase();
    SYSTEM_NAMES.contains(&name.as_str())
        || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        || ENDINGS.iter().any(|ending| name.ends_with(ending))
}

/// Whether a file of this name stays out of its folder.
pub(super) fn is_likely_litter(name: &OsStr) -> bool {
    let lower = name.to_string_lossy().to_ascii_lowercase();
    is_litter(name) || LIKELY_ENDINGS.iter().any(|ending| lower.ends_with(ending))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use crate::storage::content::Extras;

    #[test]
    fn litter_stays_out_even_with_hidden_files() {
        let dir = tempfile::tempdir().unwrap();
        let litter =
            ["~$rent.docx", ".~lock.rent.odt#", "Thumbs.db", "DESKTOP.INI", "a.mp4.crdownload", "b.part", "~WRL1.tmp"];
        for name in litter.iter().chain(&["rent.docx", "party", "~notes"]) {
            fs::write(dir.path().join(name), "x").unwrap();
        }
        for hidden in [false, true] {
            let found = Extras { hidden, secrets: false }.walk(dir.path()).unwrap();
            let names: Vec<_> = found.files.iter().map(|(name, _)| name.as_str()).collect();
            assert_eq!(names, ["party", "rent.docx", "~notes"]);
            assert!(found.left_out.sentences(dir.path()).concat().contains("7 lock files"));
        }
        assert_eq!(Extras::ALL.walk(dir.path()).unwrap().files.len(), litter.len() + 3);
    }
}
