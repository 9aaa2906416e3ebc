//! Tests that a site in `neblo visit` reaches nothing else. The outside is a device that leads nowhere, and nftables counts what is sent to it.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use crate::harness::{Connected, Net, Running, choose_timeout, finish, wait_until};
use crate::space::Space;

const WITHIN: Duration = Duration::from_secs(240);
const OUTSIDE: [&str; 7] = [
    "link add out type veth peer name far",
    "link set out up",
    "link set far up",
    "address add 198.51.100.1/24 dev out",
    "address add 2001:db8::1/64 dev out nodad",
    "route add default via 198.51.100.2",
    "route add ::/0 via 2001:db8::2",
];
/// The kinds of leak. Each is counted for IPv4 and for IPv6. The last is a port of the visitor's own computer.
const LEAKS: [&str; 4] =
    ["oif != lo udp dport { 53, 5353 }", "oif != lo meta l4proto tcp", "oif != lo meta l4proto udp", "th dport 7001"];
const NAME_SERVERS: &str = "nameserver 198.51.100.2\nnameserver 2001:db8::2\noptions timeout:1 rotate\n";
/// The test has no screen, and runs as root.
const BROWSERS: [&str; 2] = ["chromium --headless --no-sandbox --disable-gpu", "firefox-esr --headless"];
const START_PAGE: &str = "/start?a=1&copy";

/// Writes a script that starts the browser, and notes its arguments and its id. If it `restarts`, its first process ends at once.
fn write_launcher(path: &Path, browser: &str, restarts: bool) {
    let start = match restarts {
        true => format!("{browser} \"$@\" &\necho $! >\"$0.pid\""),
        false => format!("echo $$ >\"$0.pid\"\nexec {browser} \"$@\""),
    };
    fs::write(path, format!("#!/bin/sh\necho \"$@\" >\"$0.args\"\n{start}\n")).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

/// Serves the site. Returns its port, and the paths of its reports.
fn start_site() -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port().to_string();
    let (sender, reports) = sync_channel(64);
    std::thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            let sender = sender.clone();
            std::thread::spawn(move || {
                let head = BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
                let path = Vec::from_iter(head).first()?.split(' ').nth(1)?.to_owned();
                if path == "/stay" {
                    write!(&stream, "HTTP/1.0 200 OK\r\nContent-Type: application/octet-stream\r\n\r\n{:2048}", "")
                        .ok()?;
                    let _has_ended = (&stream).read(&mut [0]);
                    return sender.send("/left".to_owned()).ok();
                }
                if path.starts_with("/tried") || path == "/left" || path == START_PAGE {
                    sender.send(path).ok()?;
                }
                write!(&stream, "HTTP/1.0 200 OK\r\nContent-Type: text/html\r\n\r\n{}", include_str!("visit/site.html"))
                    .ok()
            });
        }
    });
    (port, reports)
}

fn count_leaks() -> Vec<u64> {
    let rules = finish(Command::new("nft").args(["list", "ruleset"]).output().unwrap()).expect(0).stdout;
    rules.split("counter packets ").skip(1).map(|rest| rest.split(' ').next().unwrap().parse().unwrap()).collect()
}

/// Prepares a program for a user in Tokyo, who has the outside's name servers and may create so many namespaces.
fn prepare_user(home: &Path, program: &Path, namespaces: u32) -> Command {
    let script = format!(
        "mount --bind \"$HOME/resolv.conf\" /etc/resolv.conf && echo {namespaces} >/proc/sys/user/max_user_namespaces && exec \"$0\" \"$@\""
    );
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--mount", "sh", "-c", &script]).arg(program).stdin(Stdio::null());
    command.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("HOME", home).env("TMPDIR", home);
    command.envs([("TZ", "Asia/Tokyo"), ("LANGUAGE", "ja")]);
    command
}

fn count_profiles(home: &Path) -> usize {
    fs::read_dir(home)
        .unwrap()
        .flatten()
        .filter(|it| it.file_name().to_string_lossy().starts_with("neblo-visit"))
        .count()
}

pub(crate) fn a_site_reaches_the_outside_only_without_visit() {
    let space = Space::new().unwrap();
    space.set_links(&OUTSIDE).unwrap();
    let rules = LEAKS
        .map(|leak| ["ipv4", "ipv6"].map(|family| format!("meta nfproto {family} {leak} counter drop\n")).concat());
    space
        .filter(format!(
            "table inet leaks {{\nchain output {{\ntype filter hook output priority 0\n{}}}\n}}\n",
            rules.concat()
        ))
        .unwrap();
    space.inside(|| {
        let net = Net::start(5, 20);
        net.wait_ready(WITHIN);
        let (home, browser) = (net.dir.path(), net.path("browser"));
        fs::write(home.join("resolv.conf"), NAME_SERVERS).unwrap();
        let (port, reports) = start_site();
        let link = net.nodes[1].run(&["expose", &port]).expect(0).stdout;
        let read_report = || reports.recv_timeout(choose_timeout(WITHIN)).unwrap();
        // A page can report twice that it has left.
        let read_first_report = || std::iter::repeat_with(read_report).find(|path| path != "/left").unwrap();
        let close_browser = || {
            let id = fs::read_to_string(browser.with_extension("pid")).unwrap();
            finish(Command::new("kill").arg(id.trim()).output().unwrap()).expect(0);
        };
        assert!(net.nodes[3].run(&["visit", &link, "--browser", "true"]).expect(4).stderr.contains("no Chromium"));

        // Without a namespace, the browser's settings alone must hold.
        for (program, namespaces) in BROWSERS.into_iter().flat_map(|program| [(program, 8), (program, 0)]) {
            write_launcher(&browser, program, namespaces > 0);
            let mut command = prepare_user(home, env!("CARGO_BIN_EXE_neblo").as_ref(), namespaces);
            command.stderr(fs::File::create(home.join("said")).unwrap());
            let page = format!("{}{START_PAGE}", link.trim());
            let (mut visit, opened) =
                Running::start(command.args(["visit", &page, "--browser"]).arg(&browser), &net.nodes[3]);
            assert_eq!(opened["isolated"], namespaces > 0, "{opened}");
            println!("{program} with {namespaces} namespaces has started");
            assert_eq!(read_first_report(), START_PAGE);
            assert_eq!(read_report(), "/tried?UTC&en-US");
            assert_eq!(read_report(), "/left");
            assert!(!fs::read_to_string(browser.with_extension("args")).unwrap().contains(".localhost"));
            assert_eq!(fs::read_to_string(home.join("said")).unwrap().contains("only its settings"), namespaces == 0);
            assert_eq!(count_profiles(home), 1);
            close_browser();
            assert!(wait_until(WITHIN, "the visit ends", || visit.0.try_wait().unwrap()).success());
            assert_eq!(count_profiles(home), 0);
            assert_eq!(count_leaks(), [0; 2 * LEAKS.len()], "{program} with {namespaces} namespaces");
        }

        let connected = Connected::start(&net.nodes[3], &link);
        for program in BROWSERS {
            let before = count_leaks();
            write_launcher(&browser, program, false);
            let mut control = prepare_user(home, &browser, 0);
            control
                .args([&format!("http://{}/", connected.at), "--disable-background-networking"])
                .stderr(Stdio::null());
            let _control = Running(control.spawn().unwrap());
            assert!(read_first_report().contains("Tokyo"));
            let leaks = wait_until(WITHIN, "the control leaks in each way", || {
                let added = Vec::from_iter(count_leaks().iter().zip(&before).map(|(now, before)| now - before));
                (!added.contains(&0)).then_some(added)
            });
            println!("packets of {program} without `neblo visit`: {leaks:?}");
        }
    });
}
