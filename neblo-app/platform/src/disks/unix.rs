//! Disks on Linux and macOS.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};

/// Linux lists the disks here by the ids of their file systems.
const DISKS: &str = "/dev/disk/by-uuid";
/// Names of FAT.
const FAT: [&str; 2] = ["vfat", "msdos"];
/// Other file systems of Windows. Linux calls exFAT and NTFS `fuseblk` if their driver is a program.
const OTHERS_OF_WINDOWS: [&str; 7] = ["exfat", "ntfs", "ntfs3", "fuseblk", "cifs", "smb3", "smbfs"];

#[cfg(target_os = "linux")]
const IDENTIFY: OFlags = OFlags::PATH;
#[cfg(not(target_os = "linux"))]
const IDENTIFY: OFlags = OFlags::RDONLY;

/// A line of Linux's list of mounts.
#[derive(Debug, PartialEq, Eq)]
struct Mount {
    path: PathBuf,
    /// The kind of its file system.
    kind: String,
    /// The device, or the address of a network drive.
    source: String,
}

pub(super) fn list_mounts() -> Vec<PathBuf> {
    read_mounts().into_iter().map(|mount| mount.path).collect()
}

fn read_mounts() -> Vec<Mount> {
    parse_mounts(&fs::read("/proc/self/mountinfo").unwrap_or_default())
}

/// A name that is not UTF-8 spoils only its own line. `procfs` would refuse the whole list, and leaves spaces encoded.
fn parse_mounts(list: &[u8]) -> Vec<Mount> {
    String::from_utf8_lossy(list).lines().filter_map(parse_mount).collect()
}

fn parse_mount(line: &str) -> Option<Mount> {
    let path = line.split(' ').nth(4)?;
    let (kind, rest) = line.split_once(" - ")?.1.split_once(' ')?;
    let source = rest.split(' ').next()?;
    // Spaces, tabs, line breaks and backslashes are written as octal numbers.
    let decoded = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
    let path = decoded.iter().fold(path.to_owned(), |path, (code, text)| path.replace(code, text));
    Some(Mount { path: path.into(), kind: kind.to_owned(), source: source.to_owned() })
}

/// Returns the id that a file system gives itself, or the address of a network drive.
pub(super) fn name_file_system(top: &Path) -> Option<String> {
    let id = rustix::fs::statvfs(top).ok()?.f_fsid;
    // Many give the number of their device, which changes, and which the next drive gets too.
    if id != 0 && id != fs::metadata(top).ok()?.dev() {
        return Some(format!("{id:x}"));
    }
    let source = read_mounts().into_iter().rfind(|mount| mount.path == top)?.source;
    let is_address = source.contains([':', '/']) && !source.starts_with("/dev/");
    is_address.then_some(source)
}

/// The kind of the file system that holds `path`.
fn find_kind(path: &Path) -> Option<String> {
    #[cfg(target_os = "macos")]
    {
        let name = rustix::fs::statfs(path).ok()?.f_fstypename;
        Some(name.iter().take_while(|byte| **byte != 0).map(|byte| char::from(byte.cast_unsigned())).collect())
    }
    #[cfg(not(target_os = "macos"))]
    {
        let real = fs::canonicalize(path).ok()?;
        let above = read_mounts().into_iter().filter(|mount| real.starts_with(&mount.path));
        // Of several disks at one place, the last one covers the others.
        above.max_by_key(|mount| mount.path.components().count()).map(|mount| mount.kind)
    }
}

pub(super) fn is_fat(_: &File, path: &Path) -> io::Result<bool> {
    Ok(find_kind(path).is_some_and(|kind| FAT.contains(&kind.as_str())))
}

pub(super) fn has_windows_names(folder: &Path) -> bool {
    find_kind(folder).is_some_and(|kind| FAT.iter().chain(&OTHERS_OF_WINDOWS).any(|known| *known == kind))
}

pub(super) fn find_disk_id(path: &Path) -> Option<String> {
    let device = fs::metadata(path).ok()?.dev();
    let mut disks = fs::read_dir(DISKS).ok()?.filter_map(Result::ok);
    let disk = disks.find(|disk| fs::metadata(disk.path()).is_ok_and(|disk| disk.rdev() == device))?;
    disk.file_name().into_string().ok()
}

pub(super) fn open_folder(path: &Path) -> io::Result<File> {
    Ok(rustix::fs::open(path, OFlags::DIRECTORY | OFlags::CLOEXEC | IDENTIFY, Mode::empty())?.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_the_list_names_place_and_kind() {
        let line = r"91 29 8:17 / /media/ada/MY\040STICK rw,nosuid shared:7 - vfat /dev/sdb1 rw,fmask=0022";
        let mount = Mount { path: "/media/ada/MY STICK".into(), kind: "vfat".into(), source: "/dev/sdb1".into() };
        assert_eq!(parse_mount(line), Some(mount));
    }

    #[test]
    fn a_name_in_an_old_encoding_hides_no_other_disk() {
        let mounts =
            parse_mounts(b"1 0 8:1 / /B\xfccher rw - ext4 /dev/sda1 rw\n2 0 8:17 / /stick rw - vfat /dev/sdb1 rw\n");
        assert_eq!(mounts.last().unwrap().path, Path::new("/stick"));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn the_nearest_mount_point_tells_the_kind() {
        assert!(list_mounts().contains(&PathBuf::from("/proc")));
        assert_eq!(find_kind(Path::new("/proc/self")).unwrap(), "proc");
    }
}
