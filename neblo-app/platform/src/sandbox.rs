//! Confines a helper that works on strangers' bytes.

use std::io;

/// Lets this thread only compute, take memory, and use the descriptors that it has. It can open no file and no socket afterwards.
///
/// The sandbox works on Linux, on x86-64, ARM64 and RISC-V 64. Elsewhere, the call does nothing.
pub fn confine_thread() -> io::Result<()> {
    #[cfg(all(target_os = "linux", any(target_arch = "x86_64", target_arch = "aarch64", target_arch = "riscv64")))]
    {
        use seccompiler::{BpfProgram, SeccompAction, SeccompFilter, apply_filter};

        let memory =
            [libc::SYS_brk, libc::SYS_mmap, libc::SYS_mremap, libc::SYS_munmap, libc::SYS_mprotect, libc::SYS_madvise];
        let work = [libc::SYS_read, libc::SYS_write, libc::SYS_futex, libc::SYS_getrandom, libc::SYS_clock_gettime];
        let signals = [libc::SYS_sigaltstack, libc::SYS_rt_sigaction, libc::SYS_rt_sigprocmask, libc::SYS_rt_sigreturn];
        let allowed = memory.into_iter().chain(work).chain(signals).chain([libc::SYS_exit, libc::SYS_exit_group]);
        let rules = allowed.map(|call| (call, Vec::new())).collect();
        let processor = std::env::consts::ARCH.try_into().map_err(io::Error::other)?;
        let filter =
            SeccompFilter::new(rules, SeccompAction::Errno(libc::EPERM as u32), SeccompAction::Allow, processor);
        apply_filter(&filter.and_then(BpfProgram::try_from).map_err(io::Error::other)?).map_err(io::Error::other)?;
    }
    Ok(())
}

#[cfg(all(test, target_os = "linux", any(target_arch = "x86_64", target_arch = "aarch64")))]
mod tests {
    use super::*;

    #[test]
    fn a_confined_thread_opens_no_file_and_no_socket() {
        let try_opening =
            || [std::fs::File::open("/dev/null").is_ok(), std::os::unix::net::UnixDatagram::unbound().is_ok()];
        let confined = std::thread::spawn(move || confine_thread().map(|()| try_opening()));
        assert_eq!(confined.join().unwrap().unwrap(), [false; 2]);
        assert_eq!(try_opening(), [true; 2]);
    }
}
