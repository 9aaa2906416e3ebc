//! Standard input, output and error.

use std::fs::File;
use std::io::{self, IsTerminal};
#[cfg(unix)]
use std::os::fd::AsFd as Stream;
#[cfg(windows)]
use std::os::windows::io::AsHandle as Stream;

/// Opens standard input or output as a file, without the lock and buffer of the standard library.
pub fn open(stream: &impl Stream) -> io::Result<File> {
    #[cfg(unix)]
    let borrowed = stream.as_fd();
    #[cfg(windows)]
    let borrowed = stream.as_handle();
    borrowed.try_clone_to_owned().map(File::from)
}

/// Takes standard input for a thread that waits on it.
pub(crate) fn take_input() -> io::Result<File> {
    let input = open(&io::stdin())?;
    // On Windows, a read that waits holds up each other use of its pipe, even the question whether that is a terminal.
    #[cfg(windows)]
    {
        use filedescriptor::{FileDescriptor, StdioDescriptor};
        FileDescriptor::redirect_stdio(&File::open("NUL")?, StdioDescriptor::Stdin).map_err(io::Error::other)?;
    }
    Ok(input)
}

/// Whether a write failed because the reader of a pipe has stopped.
pub fn is_reader_gone(error: &io::Error) -> bool {
    #[cfg(windows)]
    if crate::win32::is_error(error, crate::win32::ERROR_PIPE_NOT_CONNECTED) {
        return true;
    }
    error.kind() == io::ErrorKind::BrokenPipe
}

/// Whether standard error shows colours. A console of Windows does so once it is asked to.
pub fn enable_colours() -> bool {
    #[cfg(windows)]
    if let Ok(mut console) = winapi_util::console::Console::stderr() {
        return console.set_virtual_terminal_processing(true).is_ok();
    }
    io::stderr().is_terminal() && std::env::var_os("TERM").is_some_and(|terminal| terminal != "dumb")
}

/// Lets children have only the streams that they are given. Otherwise they inherit those of this process too, and a script that reads
/// its output waits until they end. No other thread may use the streams meanwhile.
#[cfg(windows)]
pub(crate) fn keep_from_children() {
    use filedescriptor::{FileDescriptor, StdioDescriptor};
    use std::os::windows::io::AsRawHandle;
    let streams = [
        (StdioDescriptor::Stdin, io::stdin().is_terminal(), open(&io::stdin())),
        (StdioDescriptor::Stdout, io::stdout().is_terminal(), open(&io::stdout())),
        (StdioDescriptor::Stderr, io::stderr().is_terminal(), open(&io::stderr())),
    ];
    let mut replaced: Vec<FileDescriptor> = Vec::new();
    for (stream, is_terminal, copy) in streams {
        // Nobody waits for the end of a terminal. Children do not inherit a copy.
        let (false, Ok(copy)) = (is_terminal, copy) else { continue };
        let Ok(old) = FileDescriptor::redirect_stdio(&copy, stream) else { continue };
        if replaced.iter().any(|other| other.as_raw_handle() == old.as_raw_handle()) {
            // Two streams had one handle. It must be closed only once.
            std::mem::forget(old);
        } else {
            replaced.push(old);
        }
    }
}
