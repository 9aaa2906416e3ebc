//! Runs each line for proxies from the guide and the help, against a site that redirects in every way.

use std::collections::BTreeSet;
use std::io::{ErrorKind, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;

use super::plain_http::read_head;
use crate::harness::{HANG_LIMIT, accept_connection, finish, neblo};

const GUIDE: &str = include_str!("../../../../docs/guide.md");
/// The proxy's address in the examples.
const EXAMPLE_PROXY: &str = "127.0.0.1:1080";
const STATUSES: [u16; 5] = [301, 302, 303, 307, 308];
const SCHEMES: [&str; 5] = ["http:", "https:", "ftp:", "ftps:", ""];
/// The exit code of `timeout` if it has ended the command.
const TIMED_OUT: i32 = 124;
const URLLIB: &str = "python3 -c 'import urllib.request; urllib.request.urlopen(\"http://HOST/\")'";

fn list_printed_lines() -> BTreeSet<String> {
    let help = finish(neblo().args(["proxy", "--help"]).output().unwrap()).stdout;
    let text = [GUIDE, &help].concat().replace("\\\n", " ");
    let examples = text.lines().filter(|line| line.contains(EXAMPLE_PROXY));
    let mut lines = BTreeSet::from_iter(examples.map(|line| Vec::from_iter(line.split_whitespace()).join(" ")));
    let wget = lines.iter().find(|line| line.contains("wget")).expect("a line with variables");
    lines.insert(wget.replace("wget http://HOST/", URLLIB));
    lines
}

/// `host` is the name of `site` at the proxy.
pub(super) fn check_printed_lines(proxy: &str, host: &str, site: &TcpListener, folder: &Path) {
    let outside = TcpListener::bind("127.0.0.1:0").unwrap();
    outside.set_nonblocking(true).unwrap();
    let target = outside.local_addr().unwrap();
    let lines = list_printed_lines();
    assert!(lines.len() >= 4, "{lines:?}");
    for line in lines {
        let line = line.replace(EXAMPLE_PROXY, proxy).replace("HOST", host).replace("curl ", "curl --location ");
        for (status, scheme) in STATUSES.into_iter().flat_map(|status| SCHEMES.map(|scheme| (status, scheme))) {
            let mut shell = Command::new("timeout");
            shell.arg(HANG_LIMIT.as_secs().to_string()).args(["sh", "-c", &line]);
            shell.current_dir(folder).stdin(Stdio::null());
            // Many offices set these, and each entry leads past a proxy.
            shell.env("no_proxy", "127.0.0.1,localhost").env("NO_PROXY", "127.0.0.1,localhost");
            let client = thread::scope(|scope| {
                let running = scope.spawn(|| finish(shell.output().unwrap()));
                let mut visitor = accept_connection(site);
                let head = read_head(&visitor);
                let path = head.split(' ').nth(1).unwrap();
                let location = format!("Location: {scheme}//{target}{path}");
                write!(visitor, "HTTP/1.1 {status} Moved\r\n{location}\r\nContent-Length: 0\r\n\r\n").unwrap();
                drop(visitor);
                running.join().unwrap()
            });
            let is_unseen = outside.accept().is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
            assert!(is_unseen, "`{line}` follows {status} to {scheme}// past the proxy");
            // A client that was ended may not have read the redirect.
            assert_ne!(client.code, Some(TIMED_OUT), "`{line}` hangs at {status} to {scheme}//: {client:#?}");
        }
    }
}
