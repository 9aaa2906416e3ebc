//! Processes that run without a terminal.

use std::io;
use std::process::{Child, Command};

/// Starts a process that outlives this one and its terminal. It must call [`leave_terminal`].
pub fn start_detached(command: &mut Command) -> io::Result<Child> {
    #[cfg(unix)]
    {
        command.spawn()
    }
    #[cfg(windows)]
    {
        use std::os::windows::process::CommandExt;
        use windows_sys::Win32::System::Threading::{
            CREATE_BREAKAWAY_FROM_JOB, CREATE_NEW_PROCESS_GROUP, DETACHED_PROCESS,
        };
        let detached = DETACHED_PROCESS | CREATE_NEW_PROCESS_GROUP;
        // Some terminals end all processes of their job. Some of those let no process leave it.
        let outside_job = command.creation_flags(detached | CREATE_BREAKAWAY_FROM_JOB).spawn();
        outside_job.or_else(|_| command.creation_flags(detached).spawn())
    }
}

/// Completes [`start_detached`], in the new process.
pub fn leave_terminal() {
    // This fails only for a process that leads a group, and a new one leads none.
    #[cfg(unix)]
    let _leads_group = rustix::process::setsid();
}

/// Tells the service manager that the program takes commands. Without one, it does nothing.
pub fn report_ready() {
    #[cfg(unix)]
    let _without_manager = sd_notify::notify(&[sd_notify::NotifyState::Ready]);
}

/// Runs `main` in a process that is set up as on Unix. Call it first.
pub fn run_main<T: Send + 'static>(main: fn() -> T) -> T {
    // Windows gives the first thread 1 MiB of stack, and Unix 8 MiB.
    #[cfg(windows)]
    {
        crate::stdio::keep_from_children();
        if let Ok(thread) = std::thread::Builder::new().name("main".into()).stack_size(8 << 20).spawn(main) {
            return thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        }
    }
    main()
}
