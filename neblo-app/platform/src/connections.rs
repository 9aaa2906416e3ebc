//! Finds the user behind a TCP connection within this computer.

#[cfg(target_os = "linux")]
mod sock_diag;

use std::net::{IpAddr, SocketAddr};

/// The table changes while it is read, so one reading may miss a line.
const READINGS: usize = 3;

/// The user who holds one end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Owner {
    /// The id of that user.
    User(u32),
    /// No program holds it any more.
    Gone,
    /// This system does not tell. Only Linux does.
    Unknown,
}

/// Finds the owner of the `client` end of a connection to a `server` that listens. May block for some milliseconds.
pub fn find_owner(client: SocketAddr, server: SocketAddr) -> Owner {
    #[cfg(target_os = "linux")]
    if let Some(owner) = sock_diag::find_owner(client, server) {
        return owner;
    }
    read_owner(client, server)
}

/// Reads the table of all connections. That is slow, but without it a kernel that lacks `sock_diag` would let every user in.
fn read_owner(client: SocketAddr, server: SocketAddr) -> Owner {
    let read = |name| std::fs::read_to_string(format!("/proc/self/net/{name}"));
    let mut has_table = false;
    for _ in 0..READINGS {
        let table = match read("tcp") {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Owner::Unknown,
            Err(_) => return Owner::Gone,
            Ok(table) => table,
        };
        // Systems that only imitate Linux list nothing, not even the server.
        has_table |= table.lines().count() > 1;
        let found = find_user(&table, client, server).or_else(|| {
            let table = read("tcp6").ok()?;
            has_table |= table.lines().count() > 1;
            find_user(&table, map_to_ipv6(client), map_to_ipv6(server))
        });
        if let Some(user) = found {
            return Owner::User(user);
        }
    }
    if has_table { Owner::Gone } else { Owner::Unknown }
}

fn map_to_ipv6(address: SocketAddr) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(ip) => (ip.to_ipv6_mapped(), address.port()).into(),
        IpAddr::V6(_) => address,
    }
}

fn find_user(table: &str, client: SocketAddr, server: SocketAddr) -> Option<u32> {
    let (client, server) = (encode(client), encode(server));
    table.lines().find_map(|line| match line.split_ascii_whitespace().collect::<Vec<_>>()[..] {
        // A socket that its program has closed has no inode, and may be listed as root's.
        [_, local, remote, _, _, _, _, user, _, inode, ..] if local == client && remote == server && inode != "0" => {
            user.parse().ok()
        }
        _ => None,
    })
}

/// Writes an address as Linux does: in words of 32 bits, in the byte order of this computer.
fn encode(address: SocketAddr) -> String {
    let bytes = match address.ip() {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let words: Vec<_> = bytes.as_chunks().0.iter().map(|word| format!("{:08X}", u32::from_ne_bytes(*word))).collect();
    format!("{}:{:04X}", words.concat(), address.port())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::net::{TcpListener, TcpStream};
    use std::time::{Duration, Instant};

    use super::*;

    /// Returns the owner, on which the kernel's two sources must agree.
    fn find_twice(client: SocketAddr, server: SocketAddr) -> Owner {
        let owner = read_owner(client, server);
        assert_eq!(sock_diag::find_owner(client, server), Some(owner));
        owner
    }

    #[test]
    fn a_connection_has_an_owner_until_it_is_closed() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = listener.local_addr().unwrap();
        // Java dials with sockets of IPv6.
        for dialled in [server, map_to_ipv6(server)] {
            let stream = match TcpStream::connect(dialled) {
                Err(_) if dialled.is_ipv6() => continue,
                connected => connected.unwrap(),
            };
            let (_accepted, client) = listener.accept().unwrap();
            assert_eq!(find_twice(client, server), Owner::User(crate::terminal::find_user_id().unwrap()));
            drop(stream);
            // If another test starts a program just now, that holds a copy of the socket for a moment.
            let deadline = Instant::now() + Duration::from_secs(30);
            while find_owner(client, server) != Owner::Gone {
                assert!(Instant::now() < deadline);
            }
            assert_eq!(find_twice(client, server), Owner::Gone);
        }
    }

    #[test]
    fn a_listener_at_the_port_of_a_client_is_not_its_owner() {
        let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let [client, server] = listeners.each_ref().map(|listener| listener.local_addr().unwrap());
        assert_eq!(find_twice(client, server), Owner::Gone);
        assert_eq!(find_twice(server, server), Owner::Gone);
    }
}
