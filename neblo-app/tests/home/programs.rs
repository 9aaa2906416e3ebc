//! Tests NEBLO with other programs: git and curl use services, and Python calls the API.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::harness::{Connected, Net, bytes};

const WITHIN: Duration = Duration::from_secs(60);

/// A git command in `folder` that ignores the user's settings.
pub(crate) fn git(folder: &Path) -> Command {
    let mut command = Command::new("git");
    command.env("GIT_CONFIG_GLOBAL", "/dev/null").env("GIT_CONFIG_NOSYSTEM", "1").env("GIT_TERMINAL_PROMPT", "0");
    command.arg("-C").arg(folder).stdin(Stdio::null());
    command
}

#[track_caller]
fn run_git(folder: &Path, args: &[&str]) {
    let output = git(folder).args(args).output().unwrap();
    assert!(output.status.success(), "git {args:?}: {}", String::from_utf8_lossy(&output.stderr));
}

/// Runs a command for each connection, which is its input and output. Returns the port.
pub(crate) fn start_inetd(prepare: impl Fn() -> Command + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port().to_string();
    std::thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            let output = OwnedFd::from(stream.try_clone().unwrap());
            prepare().stdin(OwnedFd::from(stream)).stdout(output).status().unwrap();
        }
    });
    port
}

/// Creates a repository with the file `notes.bin`, and returns its content.
pub(crate) fn create_notes(notes: &Path) -> Vec<u8> {
    let content = bytes(2_000_000, 1);
    fs::create_dir_all(notes).unwrap();
    fs::write(notes.join("notes.bin"), &content).unwrap();
    run_git(notes, &["init", "-q"]);
    run_git(notes, &["add", "."]);
    run_git(notes, &["-c", "user.name=ann", "-c", "user.email=ann@example.org", "commit", "-qm", "Add notes"]);
    content
}

pub(crate) fn git_clones_through_a_port_and_through_a_pipe() {
    let net = Net::start(6, 20);
    net.wait_ready(WITHIN);
    let served = net.path("served");
    let content = create_notes(&served.join("notes"));
    let port = start_inetd(move || {
        let mut daemon = git(&served);
        daemon.args(["daemon", "--inetd", "--export-all"]).arg(format!("--base-path={}", served.display()));
        daemon
    });
    let exposed = net.nodes[1].run(&["expose", &port, "--allow-weak", "--json"]).expect(0).json().remove(0);
    let link = exposed["link"].as_str().unwrap();
    let connected = Connected::start(&net.nodes[3], link);
    run_git(net.dir.path(), &["clone", "-q", &format!("git://{}/notes", connected.at), "by-port"]);
    assert!(fs::read(net.path("by-port/notes.bin")).unwrap() == content);

    // Git talks to the command over standard input and output, as ssh does with its ProxyCommand.
    let escape = |text: &str| text.replace('%', "%%").replace(' ', "% ");
    let program = escape(env!("CARGO_BIN_EXE_neblo"));
    let data_dir = escape(net.nodes[4].data_dir.to_str().unwrap());
    let through_pipe = format!("ext::{program} connect {link} - --allow-weak --data-dir {data_dir} %G/notes");
    run_git(net.dir.path(), &["-c", "protocol.ext.allow=always", "clone", "-q", &through_pipe, "by-pipe"]);
    assert!(fs::read(net.path("by-pipe/notes.bin")).unwrap() == content);
}

/// Starts a web server whose pages all say hello. Returns its port.
pub(crate) fn start_web_server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port().to_string();
    std::thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            std::thread::spawn(move || {
                let head = BufReader::new(&stream).lines().map_while(Result::ok);
                head.take_while(|line| !line.is_empty()).for_each(drop);
                (&stream).write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\nConnection: close\r\n\r\nhello\n")
            });
        }
    });
    port
}

pub(crate) fn curl_reads_a_hundred_pages_at_once() {
    let net = Net::start(6, 20);
    net.wait_ready(WITHIN);
    let site = net.nodes[3].run(&["expose", &start_web_server(), "--allow-weak", "--json"]).expect(0).json().remove(0);
    let site = site["link"].as_str().unwrap();
    let browser = Connected::start(&net.nodes[5], site);
    let mut curl = Command::new("curl");
    curl.args(["-q", "--noproxy", "*", "--silent", "--show-error", "--fail", "--parallel", "--parallel-max", "100"]);
    let output = curl.arg(format!("http://{}/[1-100]", browser.at)).output().unwrap();
    assert!(output.status.success() && output.stdout == "hello\n".repeat(100).as_bytes(), "{output:?}");
    net.nodes[3].run(&["unpublish", site]).expect(0);
    assert!(browser.ask(b"gone").unwrap_or_default().is_empty());
    net.nodes[4].run(&["connect", site, "0", "--allow-weak"]).expect(4);
}

pub(crate) fn python_publishes_searches_and_downloads() {
    let net = Net::start(5, 20);
    net.wait_ready(WITHIN);
    let (file, folder) = (net.path("holiday.txt"), net.path("fetched"));
    fs::write(&file, "The sea was calm.").unwrap();
    fs::create_dir(&folder).unwrap();
    let mut python = Command::new("python3");
    python.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/examples/share.py"));
    let output = python.args([&net.nodes[1].data_dir, &net.nodes[2].data_dir, &file, &folder]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(fs::read(folder.join("holiday.txt")).unwrap(), b"The sea was calm.");
}
