//! A home folder on a disk whose power can be cut.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rusqlite::{Connection, OpenFlags, types::Value};

/// Parts of paths that are progress or caches. A power cut may lose them.
const LAZY_FILES: [&str; 8] = [
    "neblo/lock",
    "neblo.log",
    "neblo.crash",
    "neblo.supervisor",
    "neblo/catalogue",
    "neblo/posts/",
    ".thumbnail",
    ".neblo-",
];
/// The same among the columns of the table `downloads`.
const LAZY_COLUMNS: [&str; 4] = ["present", "size", "overhead", "updated"];

/// An image with ext4. The image has only what has reached the disk.
pub(super) struct Disk {
    image: PathBuf,
    pub(super) home: PathBuf,
}

/// Each file with its hash, and each row of each database.
pub(super) type Contents = BTreeSet<String>;

#[track_caller]
fn execute(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
}

impl Disk {
    pub(super) fn create(home: PathBuf) -> Self {
        let disk = Self { image: home.with_extension("image"), home };
        fs::File::create(&disk.image).unwrap().set_len(64 << 20).unwrap();
        fs::create_dir(&disk.home).unwrap();
        execute(Command::new("mkfs.ext4").arg("-q").arg(&disk.image));
        disk.mount();
        disk
    }

    /// With these options, ext4 saves nothing by itself soon, also not before a rename.
    fn mount(&self) {
        execute(Command::new("mount").args(["-o", "loop,commit=600,noauto_da_alloc"]).args([&self.image, &self.home]));
    }

    pub(super) fn sync(&self) {
        execute(Command::new("sync").arg("-f").arg(&self.home));
    }

    /// Loses all that has not reached the disk. Returns what the system had just before. No program may use the disk any more.
    pub(super) fn cut_power(&self) -> Contents {
        let copy = self.image.with_extension("cut");
        execute(Command::new("cp").arg("--sparse=always").args([&self.image, &copy]));
        let contents = self.read_contents();
        execute(Command::new("umount").arg("-l").arg(&self.home));
        fs::rename(copy, &self.image).unwrap();
        self.mount();
        contents
    }

    pub(super) fn read_contents(&self) -> Contents {
        let mut contents = Contents::new();
        read_folder(&self.home, &mut contents);
        contents
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _stays_if_it_fails = Command::new("umount").arg("-l").arg(&self.home).status();
    }
}

/// A running node may delete a file meanwhile.
fn read_folder(folder: &Path, contents: &mut Contents) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        let name = path.to_str().unwrap();
        if path.is_dir() {
            read_folder(&path, contents);
        } else if name.ends_with("neblo.sqlite") {
            read_database(&path, contents).unwrap();
        } else if path.is_file()
            && !name.contains("neblo.sqlite-")
            && !LAZY_FILES.iter().any(|lazy| name.contains(lazy))
        {
            contents.extend(fs::read(&path).map(|bytes| format!("{name}: {}", blake3::hash(&bytes))));
        }
    }
}

fn read_database(path: &Path, contents: &mut Contents) -> rusqlite::Result<()> {
    // A connection that may write would sync the log when it closes.
    let database = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    let mut tables = database.prepare("SELECT name FROM sqlite_schema WHERE type = 'table'")?;
    for table in tables.query_map([], |row| row.get::<_, String>(0))? {
        let table = table?;
        let mut select = database.prepare(&format!("SELECT * FROM {table}"))?;
        let mut columns: Vec<_> = select.column_names().map(str::to_owned).collect();
        columns.retain(|column| table != "downloads" || !LAZY_COLUMNS.contains(&column.as_str()));
        let mut rows = select.query([])?;
        while let Some(row) = rows.next()? {
            let values: Vec<Value> = columns.iter().map(|column| row.get(column.as_str())).collect::<Result<_, _>>()?;
            contents.insert(format!("{table}: {values:?}"));
        }
    }
    Ok(())
}
