//! Processes that run without a terminal.

use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Component, Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

/// Returns the path by which this program was started. After an upgrade, the new release is there.
///
/// Homebrew, Nix and Stow keep each release in a folder of its own, and point a link to it. This returns the link.
pub fn find_program() -> io::Result<PathBuf> {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    if let Some(program) = PROGRAM.get() {
        return Ok(program.clone());
    }
    let file = std::env::current_exe()?;
    let typed = std::env::args_os().next().unwrap_or_default();
    let folders = std::env::var_os("PATH").unwrap_or_default();
    let program = find_typed_path(Path::new(&typed), &folders, &file).unwrap_or(file);
    Ok(PROGRAM.get_or_init(|| program).clone())
}

/// Finds the absolute path that a `typed` command stands for, if that leads to `file`. A bare name is in one of the `folders`.
fn find_typed_path(typed: &Path, folders: &OsStr, file: &Path) -> Option<PathBuf> {
    let candidates = if typed.components().count() > 1 {
        vec![typed.to_owned()]
    } else {
        std::env::split_paths(folders).map(|folder| folder.join(typed)).collect()
    };
    let file = dunce::canonicalize(file).ok()?;
    let mut paths = candidates.into_iter().filter_map(|path| std::path::absolute(path).ok());
    paths.find(|path| is_lasting(path) && dunce::canonicalize(path).is_ok_and(|target| target == file))
}

/// Whether a path means the same to a later process, which knows nothing of this one's folder and descriptors.
fn is_lasting(path: &Path) -> bool {
    let has_detour = path.components().any(|part| part == Component::ParentDir);
    !has_detour && !path.starts_with("/proc") && !path.starts_with("/dev/fd")
}

/// Restarts this program in the same process, with these arguments and extra environment variables. The first argument is the program's name.
///
/// On Unix, it returns only after a failure. On Windows it does nothing, because other users cannot read a process's arguments there.
pub fn replace_arguments(arguments: &[OsString], variables: &[(String, OsString)]) -> io::Result<()> {
    #[cfg(unix)]
    {
        use std::os::unix::process::CommandExt;
        let (name, rest) = arguments.split_first().ok_or(io::ErrorKind::InvalidInput)?;
        Err(Command::new(find_program()?).arg0(name).args(rest).envs(variables.iter().cloned()).exec())
    }
    #[cfg(windows)]
    {
        let _are_private = (arguments, variables);
        Ok(())
    }
}

/// Whether systemd runs this process as a service.
pub fn is_service() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some()
}

/// Returns a text that changes each time the computer starts. Only Linux and macOS have one.
pub fn read_boot_id() -> io::Result<String> {
    #[cfg(target_os = "macos")]
    {
        use sysctl::{Ctl, Sysctl};
        Ctl::new("kern.bootsessionuuid").and_then(|id| id.value_string()).map_err(io::Error::other)
    }
    #[cfg(not(target_os = "macos"))]
    {
        std::fs::read_to_string("/proc/sys/kernel/random/boot_id")
    }
}

/// Prepares this program for a command whose children outlive this process. It blocks for a moment.
///
/// systemd ends all processes of a service together, and they share its restrictions. So there, the command gets a unit of its own.
pub fn prepare_independent(args: &[&str], variables: &[(&str, &OsStr)]) -> io::Result<Command> {
    let program = find_program()?;
    let create_unit = || {
        let mut command = Command::new("systemd-run");
        command.args(["--user", "--quiet", "--collect", "--pipe", "--wait", "--property=KillMode=process"]);
        command
    };
    // A service of the system has no manager for its user.
    let can_create = || create_unit().arg("true").stdin(Stdio::null()).output().is_ok_and(|it| it.status.success());
    if !is_service() || !can_create() {
        let mut command = Command::new(program);
        command.args(args).envs(variables.iter().copied());
        return Ok(command);
    }
    let mut command = create_unit();
    command.args(
        variables.iter().map(|(name, value)| [format!("--setenv={name}=").as_ref(), *value].join(OsStr::new(""))),
    );
    // systemd replaces variables in arguments.
    command.arg("--").arg(program).args(args.iter().map(|arg| arg.replace('$', "$$")));
    Ok(command)
}

/// Keeps Windows from opening a console for a child.
pub fn hide_console(command: &mut Command) -> &mut Command {
    #[cfg(windows)]
    std::os::windows::process::CommandExt::creation_flags(
        command,
        windows_sys::Win32::System::Threading::CREATE_NO_WINDOW,
    );
    command
}

/// Lets the system end this process, without a core dump, if it takes more. Only Linux enforces the memory, and Windows neither.
pub fn limit_self(memory: u64, processor_time: Duration) {
    #[cfg(unix)]
    {
        use rustix::process::{Resource, Rlimit, setrlimit};
        for (resource, most) in
            [(Resource::Data, memory), (Resource::Cpu, processor_time.as_secs()), (Resource::Core, 0)]
        {
            let _is_lower_already = setrlimit(resource, Rlimit { current: Some(most), maximum: Some(most) });
        }
    }
    #[cfg(windows)]
    let _has_no_such_limits = (memory, processor_time);
}

/// Starts a process that outlives this one and its terminal. It must call [`leave_terminal`].
///
/// It gets neither the working directory nor, on Unix, the descriptors of this one. They would keep a drive mounted, or a lock held.
pub fn start_detached(command: &mut Command) -> io::Result<Child> {
    #[cfg(unix)]
    {
        close_fds::set_fds_cloexec_threadsafe(3, &[]);
        command.current_dir("/").spawn()
    }
    #[cfg(windows)]
    {
        use std::os::windows::process::CommandExt;
        use windows_sys::Win32::System::Threading::{
            CREATE_BREAKAWAY_FROM_JOB, CREATE_NEW_PROCESS_GROUP, DETACHED_PROCESS,
        };
        if let Some(windows) = std::env::var_os("SystemRoot") {
            command.current_dir(windows);
        }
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

/// Asks a child to end in order. Returns false if that is not possible, as on Windows.
pub fn ask_to_end(child: u32) -> bool {
    #[cfg(unix)]
    {
        use rustix::process::{Pid, Signal, kill_process};
        child.try_into().ok().and_then(Pid::from_raw).is_some_and(|child| kill_process(child, Signal::TERM).is_ok())
    }
    #[cfg(windows)]
    {
        let _has_no_signals = child;
        false
    }
}

/// Returns whether a child has succeeded, or has ended because somebody [asked](ask_to_end) it to.
pub fn has_ended_well(status: ExitStatus) -> bool {
    #[cfg(unix)]
    if std::os::unix::process::ExitStatusExt::signal(&status) == Some(rustix::process::Signal::TERM.as_raw()) {
        return true;
    }
    status.success()
}

/// The exit code of a Rust program after a panic.
pub const PANIC_EXIT: u8 = 101;

/// Returns whether a child has ended by a fault of its own: a panic, an abort, or a bad access to memory.
pub fn has_crashed(status: ExitStatus) -> bool {
    #[cfg(unix)]
    let is_fault = {
        use rustix::process::Signal;
        let faults = [Signal::ABORT, Signal::BUS, Signal::FPE, Signal::ILL, Signal::SEGV, Signal::SYS, Signal::TRAP];
        let signal = std::os::unix::process::ExitStatusExt::signal(&status);
        faults.into_iter().any(|fault| signal == Some(fault.as_raw()))
    };
    // Windows reports an exception as a negative exit code. But `Stop-Process` ends a process with -1.
    #[cfg(windows)]
    let is_fault =
        status.code().is_some_and(|code| code < -1 && code != windows_sys::Win32::Foundation::STATUS_CONTROL_C_EXIT);
    is_fault || status.code() == Some(PANIC_EXIT.into())
}

/// Returns whether a process has a file in `folder` open. macOS tells only that it is a process of this user, and Windows nothing.
pub fn may_use_folder(process: u32, folder: &Path) -> bool {
    #[cfg(unix)]
    if crate::SYSTEM != crate::System::Linux {
        use rustix::process::{Pid, test_kill_process};
        return process
            .try_into()
            .ok()
            .and_then(Pid::from_raw)
            .is_some_and(|process| test_kill_process(process).is_ok());
    }
    let Ok(folder) = dunce::canonicalize(folder) else { return false };
    let mut files = std::fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
    files.any(|file| file.path().read_link().is_ok_and(|path| path.starts_with(&folder)))
}

/// Tells the service manager that the program takes commands. Without one, it does nothing.
pub fn report_ready() {
    #[cfg(unix)]
    let _without_manager = sd_notify::notify(&[sd_notify::NotifyState::Ready]);
}

/// Asks the service manager to wait this long for the program's end, whatever its unit says. Only systemd takes that.
pub fn ask_for_time(time: Duration) {
    #[cfg(unix)]
    {
        let microseconds = u32::try_from(time.as_micros()).unwrap_or(u32::MAX);
        let _without_manager = sd_notify::notify(&[sd_notify::NotifyState::ExtendTimeoutUsec(microseconds)]);
    }
    #[cfg(windows)]
    let _has_no_manager = time;
}

/// Runs `main` in a process that is set up as on Unix. Call it first.
pub fn run_main<T: Send + 'static>(main: fn() -> T) -> T {
    let _fails_again_when_needed = find_program();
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

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(unix)]
    #[test]
    fn the_link_to_the_program_is_found_and_no_other_file_of_its_name() {
        let dir = tempfile::tempdir().unwrap();
        let [release, other, link] = ["release", "other", "bin"].map(|name| {
            std::fs::create_dir(dir.path().join(name)).unwrap();
            dir.path().join(name).join("neblo")
        });
        std::fs::write(&release, "").unwrap();
        std::fs::write(&other, "").unwrap();
        std::os::unix::fs::symlink(&release, &link).unwrap();
        let folders = std::env::join_paths(["other", "bin"].map(|name| dir.path().join(name))).unwrap();
        assert_eq!(find_typed_path(Path::new("neblo"), &folders, &release).as_ref(), Some(&link));
        assert_eq!(find_typed_path(&link, OsStr::new(""), &release).as_ref(), Some(&link));
        assert_eq!(find_typed_path(&other, &folders, &release), None);
        assert_eq!(find_typed_path(&dir.path().join("other/../bin/neblo"), &folders, &release), None);
    }

    #[cfg(windows)]
    #[test]
    fn an_exception_is_a_crash_and_a_kill_is_none() {
        use std::os::windows::process::ExitStatusExt;
        assert!(has_crashed(ExitStatus::from_raw(0xc000_0005)));
        assert!(!has_crashed(ExitStatus::from_raw(u32::MAX)));
    }
}
