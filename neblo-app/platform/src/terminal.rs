//! Identifies the user, and each of the user's terminals.

use std::io::{IsTerminal, stderr, stdin, stdout};

/// Returns the id of this process's user. Windows has no such numbers.
pub fn find_user_id() -> Option<u32> {
    #[cfg(unix)]
    {
        Some(rustix::process::getuid().as_raw())
    }
    #[cfg(windows)]
    {
        None
    }
}

/// Returns a number that all commands in this terminal share. `None` without a terminal.
///
/// On Windows, only Windows Terminal names its tabs. All older consoles get the same number.
pub fn identify_terminal() -> Option<u64> {
    if !(stdin().is_terminal() || stdout().is_terminal() || stderr().is_terminal()) {
        return None;
    }
    // Not the device: a new terminal gets the device of a closed one.
    #[cfg(unix)]
    {
        u64::try_from(rustix::process::getsid(None).ok()?.as_raw_nonzero().get()).ok()
    }
    #[cfg(windows)]
    {
        use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
        Some(BuildHasherDefault::<DefaultHasher>::default().hash_one(std::env::var_os("WT_SESSION")))
    }
}
