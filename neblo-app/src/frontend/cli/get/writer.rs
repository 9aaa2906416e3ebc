//! Writes to standard output, pipes, devices and files that the shell has opened. The node would replace them, or see
//! another file under the same name. Also writes to folders that the node cannot see.

use std::fs;
use std::path::Path;

use data_encoding::BASE64;
use neblo_platform::{paths::is_special, stdio};
use tempfile::NamedTempFile;
use tokio::fs::File;
use tokio::io::{AsyncWrite, AsyncWriteExt};

use super::user_folder::{Destination, finish};
use crate::{
    frontend::output::{Output, STDOUT, check_write},
    problem::Problem,
    tasks,
};

/// Writes the bytes as they arrive.
pub(super) struct Writer {
    name: String,
    writer: Box<dyn AsyncWrite + Send + Unpin>,
    /// A new file, which gets its name when it is complete.
    new_file: Option<NamedTempFile>,
}

impl Writer {
    /// Opens `place` if the command must write to it itself.
    pub(super) async fn choose(place: &Path, out: Output) -> Result<Option<Self>, Problem> {
        let is_stdout = place.as_os_str() == "-";
        let path = place.to_owned();
        // A drive may not answer.
        if !is_stdout && !tasks::spawn_blocking(move || is_special(&path)).await.unwrap_or(false) {
            return Ok(None);
        }
        if is_stdout && out.json() {
            return Err(Problem::usage("standard output cannot take both the file and --json")
                .hint("leave out --json, or write the file elsewhere with -o"));
        }
        let (name, opened) = if is_stdout {
            (STDOUT.to_owned(), stdio::open(&std::io::stdout()).map(File::from_std))
        } else {
            // The shell may have opened the file with `>>`, so append to it. A pipe opens only once it has a reader.
            let is_file = fs::metadata(place).is_ok_and(|found| found.is_file());
            let opened = tokio::fs::OpenOptions::new().write(true).append(is_file).open(place).await;
            (place.display().to_string(), opened)
        };
        match opened {
            Ok(file) => Ok(Some(Self { name, writer: Box::new(file), new_file: None })),
            Err(error) => {
                Err(Problem::failed(format!("cannot write to {name}: {error}")).hint("choose another place with -o"))
            }
        }
    }

    /// Creates a file in a folder of the user.
    pub(super) fn create(destination: &Destination) -> Result<Self, Problem> {
        let file = destination.create_file()?;
        let opened = file.as_file().try_clone().map_err(|error| Problem::failed(error.to_string()))?;
        let name = file.path().display().to_string();
        Ok(Self { name, writer: Box::new(File::from_std(opened)), new_file: Some(file) })
    }

    /// Gives a new file its name.
    pub(super) fn finish(self, path: &Path, overwrite: bool) -> Result<(), Problem> {
        self.new_file.map_or(Ok(()), |file| finish(file, path, overwrite))
    }

    /// Writes data from the node. Returns whether somebody still reads it.
    pub(super) async fn write(&mut self, base64: &str) -> Result<bool, Problem> {
        let bytes = BASE64.decode(base64.as_bytes());
        let bytes = bytes.map_err(|error| Problem::failed(format!("cannot understand the node's answer: {error}")))?;
        // Only a flush shows whether the write succeeded.
        let written = async { self.writer.write_all(&bytes).await.and(self.writer.flush().await) };
        check_write(written.await, &self.name)
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn what_the_node_must_not_replace_is_known() {
        for special in ["/dev/null", "/dev/stdout", "/dev/fd/1"] {
            assert!(is_special(Path::new(special)), "{special}");
        }
        let dir = tempfile::tempdir().unwrap();
        let (file, link) = (dir.path().join("file"), dir.path().join("link"));
        std::os::unix::fs::symlink("/dev/null", &link).unwrap();
        assert!(is_special(&link));
        assert!(!is_special(&file) && !is_special(dir.path()) && !is_special(Path::new("x")));
        fs::write(&file, "").unwrap();
        assert!(!is_special(&file));
    }

    #[tokio::test]
    async fn a_full_disk_is_an_error_but_a_closed_pipe_is_not() {
        let out = Output::new(false);
        let mut null = Writer::choose(Path::new("/dev/null"), out).await.unwrap().unwrap();
        assert!(null.write("YQ==").await.unwrap());
        if Path::new("/dev/full").exists() {
            let mut full = Writer::choose(Path::new("/dev/full"), out).await.unwrap().unwrap();
            assert!(full.write("YQ==").await.unwrap_err().message.contains("/dev/full"));
        }
        let (reader, writer) = tokio::io::duplex(1);
        drop(reader);
        let mut closed = Writer { name: "x".into(), writer: Box::new(writer), new_file: None };
        assert!(!closed.write("YQ==").await.unwrap());
    }
}
