//! Connections between programs of one computer, at a path. They are Unix sockets, or on Windows named pipes.

use std::{fs, io, path::Path};

#[cfg(windows)]
mod pipe;

#[cfg(windows)]
pub use pipe::{Listener, Stream};
#[cfg(unix)]
pub use tokio::net::{UnixListener as Listener, UnixStream as Stream};

/// Whether other programs than NEBLO can use these connections.
pub const IS_UNIX_SOCKET: bool = cfg!(unix);
/// Longest path in bytes. macOS takes the shortest ones of all Unix systems.
pub const MAX_PATH: usize = if cfg!(unix) { 103 } else { 32_000 };

/// Listens for its owner alone. Fails if there is a file at `path`.
pub fn listen_privately(path: &Path) -> io::Result<Listener> {
    let listener = Listener::bind(path)?;
    #[cfg(unix)]
    fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(0o600))?;
    Ok(listener)
}

/// Whether a program listens at `path`.
pub fn is_listening(path: &Path) -> bool {
    #[cfg(unix)]
    {
        std::os::unix::net::UnixStream::connect(path).is_ok()
    }
    #[cfg(windows)]
    {
        pipe::find_name(path).is_ok()
    }
}

/// Whether `path` is a socket that a crashed program has left behind.
pub async fn is_abandoned(path: &Path) -> bool {
    #[cfg(unix)]
    let is_socket = |found: fs::Metadata| std::os::unix::fs::FileTypeExt::is_socket(&found.file_type());
    #[cfg(windows)]
    let is_socket = |_| pipe::read_name(path).is_ok();
    fs::symlink_metadata(path).is_ok_and(is_socket)
        && Stream::connect(path).await.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[tokio::test]
    async fn each_direction_ends_by_itself() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        let listener = listen_privately(&path).unwrap();
        let sent: Vec<u8> = (0..1_000_000u32).map(|number| (number % 251) as u8).collect();
        let echo_at_end = async {
            let (mut stream, mut all) = (listener.accept().await.unwrap().0, Vec::new());
            stream.read_to_end(&mut all).await.unwrap();
            stream.write_all(&all).await.unwrap();
        };
        let ask = async {
            let (mut stream, mut answer) = (Stream::connect(&path).await.unwrap(), Vec::new());
            stream.write_all(&sent).await.unwrap();
            stream.shutdown().await.unwrap();
            stream.read_to_end(&mut answer).await.unwrap();
            answer
        };
        assert!(tokio::join!(echo_at_end, ask).1 == sent);
    }

    #[tokio::test]
    async fn many_programs_connect_at_once() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        let listener = listen_privately(&path).unwrap();
        let mut clients = tokio::task::JoinSet::new();
        for path in std::iter::repeat_n(path, 20) {
            clients.spawn(async move { Stream::connect(path).await.unwrap().read_u8().await.unwrap() });
        }
        for number in 0..20 {
            listener.accept().await.unwrap().0.write_u8(number).await.unwrap();
        }
        assert_eq!(clients.join_all().await.into_iter().sum::<u8>(), 190);
    }

    #[tokio::test]
    async fn the_file_of_an_ended_program_leads_nowhere() {
        let dir = tempfile::tempdir().unwrap();
        let [path, other] = ["socket", "other"].map(|name| dir.path().join(name));
        assert_eq!(Stream::connect(&path).await.unwrap_err().kind(), io::ErrorKind::NotFound);
        let listener = listen_privately(&path).unwrap();
        assert!(is_listening(&path) && !is_abandoned(&path).await);
        assert_eq!(listen_privately(&path).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        drop(listener);
        // A child that another test starts has the socket for a moment.
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(30);
        while is_listening(&path) {
            assert!(std::time::Instant::now() < deadline);
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
        fs::write(&other, "a file of the user").unwrap();
        assert!(is_abandoned(&path).await && !is_abandoned(&other).await);
    }
}
