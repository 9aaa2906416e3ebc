//! The permissions of files. On Windows, a new file has the rights that its folder passes on.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::Path;

/// Creates a folder that only its owner can open, unless it exists.
pub fn create_private_folder(path: &Path) -> io::Result<()> {
    #[cfg(unix)]
    {
        let mut builder = fs::DirBuilder::new();
        std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700).recursive(true);
        neblo_durable::create_folder(path, |path| builder.create(path))
    }
    #[cfg(windows)]
    {
        let is_new = !path.exists();
        neblo_durable::create_folder(path, |path| fs::create_dir_all(path))?;
        let is_private = crate::desktop::find_data_folder().is_some_and(|private| path.starts_with(private));
        if is_new
            && !is_private
            && let Err(error) = keep_others_out(path)
        {
            tracing::warn!(target: "neblo", %error, "other users of this computer may be able to read the data directory");
        }
        Ok(())
    }
}

/// Lets only its owner open an existing folder. Fails on a disk without rights, as most USB sticks are.
pub fn make_folder_private(path: &Path) -> io::Result<()> {
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt;
        let is_private = || fs::metadata(path).map(|found| found.permissions().mode() & 0o077 == 0);
        if !is_private()? {
            fs::set_permissions(path, fs::Permissions::from_mode(0o700))?;
        }
        if is_private()? { Ok(()) } else { Err(io::ErrorKind::Unsupported.into()) }
    }
    #[cfg(windows)]
    {
        let is_private = crate::desktop::find_data_folder().is_some_and(|private| path.starts_with(private));
        if is_private { Ok(()) } else { keep_others_out(path) }
    }
}

/// Creates a folder inside one that others may be able to open, and keeps them out if the disk has rights.
pub fn ensure_private_folder(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path)?;
    let _has_no_rights = make_folder_private(path);
    Ok(())
}

/// Replaces the access list of a folder by one that names only the owner.
#[cfg(windows)]
fn keep_others_out(folder: &Path) -> io::Result<()> {
    use std::os::windows::process::CommandExt;
    use windows_sys::Win32::System::Threading::CREATE_NO_WINDOW;
    let windows = std::env::var_os("SystemRoot").ok_or(io::ErrorKind::NotFound)?;
    let mut command = std::process::Command::new(Path::new(&windows).join(r"System32\icacls.exe"));
    // Files and folders inherit the full rights of their owner.
    command.arg(folder).args(["/inheritance:r", "/grant:r", &format!("*{}:(OI)(CI)F", crate::win32::OWNER)]);
    let status = command.creation_flags(CREATE_NO_WINDOW).output()?.status;
    if status.success() { Ok(()) } else { Err(io::Error::other(format!("icacls ended with {status}"))) }
}

/// Options that create a file for its owner alone, in a private folder.
pub fn create_private_options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.create(true).truncate(false);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

/// Gives temporary files the rights of any other new file of this user.
pub fn use_usual_rights(builder: &mut tempfile::Builder<'_, '_>) {
    // The system removes the rights that the user does not want to give.
    #[cfg(unix)]
    builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o666));
    #[cfg(windows)]
    let _ = builder;
}

/// Copies owner and permissions from the file to be replaced, so that a private file stays private.
pub fn keep_permissions(file: &File, replaced: &Path) -> io::Result<()> {
    #[cfg(unix)]
    {
        use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
        let (old, new) = (fs::metadata(replaced)?, file.metadata()?);
        let mut mode = old.mode() & 0o777;
        if (old.uid(), old.gid()) != (new.uid(), new.gid()) && fchown(file, Some(old.uid()), Some(old.gid())).is_err() {
            // The new file has another group, which must not get the old group's rights.
            mode &= !0o070;
        }
        if mode == new.mode() & 0o777 { Ok(()) } else { file.set_permissions(fs::Permissions::from_mode(mode)) }
    }
    #[cfg(windows)]
    {
        let _ = (file, replaced);
        Ok(())
    }
}

/// Fails if this process may not create files in the folder. If the system cannot tell, it may.
pub fn check_writable(folder: &Path) -> io::Result<()> {
    #[cfg(unix)]
    let asked = {
        use rustix::fs::{Access, access};
        access(folder, Access::WRITE_OK | Access::EXEC_OK).map_err(io::Error::from)
    };
    #[cfg(windows)]
    let asked = {
        use windows_sys::Win32::Storage::FileSystem::{FILE_ADD_FILE, FILE_ADD_SUBDIRECTORY};
        // Everybody may create folders in `C:\`, but no files.
        crate::win32::open_with(folder, FILE_ADD_FILE)
            .or_else(|_| crate::win32::open_with(folder, FILE_ADD_SUBDIRECTORY))
            .map(drop)
    };
    keep_refusal(asked)
}

/// Fails if this process may not change the file or folder. If the system cannot tell, it may.
///
/// On Unix, it does not open the file, because closing that would end SQLite's locks on it.
pub fn check_changeable(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return check_writable(path);
    }
    #[cfg(unix)]
    let asked = rustix::fs::access(path, rustix::fs::Access::WRITE_OK).map_err(io::Error::from);
    #[cfg(windows)]
    let asked = crate::win32::open_with(path, windows_sys::Win32::Storage::FileSystem::FILE_WRITE_DATA).map(drop);
    keep_refusal(asked)
}

/// Fails if this process may not read the file or folder. If the system cannot tell, it may.
pub fn check_readable(path: &Path) -> io::Result<()> {
    #[cfg(unix)]
    let asked = {
        use rustix::fs::{Access, access};
        access(path, if path.is_dir() { Access::READ_OK | Access::EXEC_OK } else { Access::READ_OK })
            .map_err(Into::into)
    };
    #[cfg(windows)]
    let asked = crate::win32::open_with(path, windows_sys::Win32::Storage::FileSystem::FILE_READ_DATA).map(drop);
    keep_refusal(asked)
}

fn keep_refusal(asked: io::Result<()>) -> io::Result<()> {
    asked.or_else(|error| match error.kind() {
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => Err(error),
        _ => Ok(()),
    })
}
