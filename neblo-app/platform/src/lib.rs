#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

pub mod attributes;
#[cfg(feature = "connections")]
pub mod connections;
pub mod descriptors;
#[cfg(feature = "desktop")]
pub mod desktop;
pub mod disks;
pub mod file_id;
pub mod memory;
#[cfg(feature = "namespace")]
pub mod namespace;
pub mod paths;
pub mod positioned;
#[cfg(feature = "desktop")]
pub mod process;
pub mod removals;
#[cfg(feature = "desktop")]
pub mod rename;
#[cfg(feature = "desktop")]
pub mod rights;
#[cfg(feature = "sandbox")]
pub mod sandbox;
pub mod shell;
pub mod signals;
pub mod socket;
pub mod stdio;
pub mod terminal;
pub mod timers;
pub mod umask;
#[cfg(windows)]
mod win32;

/// An operating system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum System {
    /// Linux, or another Unix than macOS.
    Linux,
    /// macOS.
    MacOs,
    /// Windows.
    Windows,
}

/// The system that this program was built for.
pub const SYSTEM: System = if cfg!(windows) {
    System::Windows
} else if cfg!(target_os = "macos") {
    System::MacOs
} else {
    System::Linux
};
