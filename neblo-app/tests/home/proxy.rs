//! Tests `neblo proxy` with real curl, git and ssh.

mod plain_http;
mod redirects;

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::harness::{Finished, Net, Running, finish, neblo};
use crate::programs::{create_notes, git, start_inetd, start_web_server};
use crate::space::Space;

const WITHIN: Duration = Duration::from_secs(60);
const NOBODY: u32 = 65_534;

fn run(command: &mut Command) -> Finished {
    finish(command.env_remove("no_proxy").env_remove("NO_PROXY").output().unwrap())
}

fn prepare_curl(proxy: &str, host: &str) -> Command {
    let mut curl = Command::new("curl");
    curl.args(["-q", "--silent", "--show-error", "--fail", "-x", proxy, &format!("http://{host}/")]);
    curl
}

/// Starts an ssh server that takes `key`, which is its own key too. Returns its port.
fn start_ssh_server(key: &Path) -> String {
    run(Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(key)).expect(0);
    let script = "mount -t tmpfs none /run && mkdir /run/sshd && \
                  exec /usr/sbin/sshd -i -f /dev/null -h \"$0\" -o StrictModes=no -o AuthorizedKeysFile=\"$0.pub\"";
    let key = key.to_owned();
    start_inetd(move || {
        let mut server = Command::new("unshare");
        server.args(["--mount", "sh", "-c", script]).arg(&key);
        server
    })
}

pub(crate) fn curl_git_and_ssh_reach_their_services_and_nothing_else() {
    Space::new().unwrap().inside(|| {
        let mut net = Net::start(5, 20);
        net.wait_ready(WITHIN);
        let (key, notes) = (net.path("key"), net.path("notes"));
        let content = create_notes(&notes);
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let ports = [start_web_server(), start_ssh_server(&key), start_web_server(), server.local_addr().unwrap().port().to_string()];
        let said = fs::File::create(net.path("said")).unwrap();
        let exposed = ports.each_ref().map(|port| net.nodes[1].run(&["expose", port, "--json"]).expect(0).json().remove(0));
        let links = exposed.each_ref().map(|it| it["link"].as_str().unwrap());
        let (_proxy, started) = Running::start(neblo().args(["proxy", links[0], links[1], links[3]]).stderr(said), &net.nodes[3]);
        let [socks, web, shell] = [&started["proxy"], &started["hosts"][0], &started["hosts"][1]].map(|it| it.as_str().unwrap());
        let at = socks.strip_prefix("socks5h://").unwrap();
        let other_service = format!("{}.localhost", &exposed[2]["address"].as_str().unwrap()[..52]);

        let http = started["http_proxy"].as_str().unwrap();
        for (proxy, mode) in [(socks, "--proxytunnel"), (http, "--proxytunnel"), (http, "--no-proxytunnel")] {
            assert_eq!(run(prepare_curl(proxy, web).arg(mode)).expect(0).stdout, "hello\n");
            assert_ne!(run(prepare_curl(proxy, web).arg(mode).uid(NOBODY)).code, Some(0), "another user");
            for host in ["127.0.0.1", "localhost", &other_service] {
                assert_ne!(run(prepare_curl(proxy, &format!("{host}:{}", ports[2])).arg(mode)).code, Some(0), "{host}");
            }
        }
        let plain = started["hosts"][2].as_str().unwrap();
        plain_http::check_requests(at, plain, &server);
        plain_http::check_interim_answers(at, plain, &server);
        redirects::check_printed_lines(at, plain, &server, net.dir.path());
        drop(server);
        for _ in 0..2 {
            assert!(run(&mut prepare_curl(http, plain)).stderr.contains("502"));
        }
        let said = fs::read_to_string(net.path("said")).unwrap();
        for warning in ["another user", "an IP address", "another host", plain] {
            assert_eq!(said.matches(warning).count(), 1, "{warning} in {said}");
        }

        fs::write(net.path("link.txt"), links[1]).unwrap();
        let [by_socks, by_http] = ["5", "connect"].map(|protocol| format!("nc.openbsd -X {protocol} -x {at} %h %p"));
        let data_dir = net.nodes[3].data_dir.display();
        let as_in_help = format!("{} connect @link.txt - --pause=all-traffic --data-dir {data_dir}", env!("CARGO_BIN_EXE_neblo"));
        for (protocol, command) in [("socks", by_socks), ("http", by_http), ("stdio", as_in_help)] {
            let ssh = format!(
                "ssh -F none -i {} -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o 'ProxyCommand={command}'",
                key.display()
            );
            let source = format!("{shell}:{}", notes.display());
            run(git(net.dir.path()).env("GIT_SSH_COMMAND", ssh).args(["clone", "-q", &source, protocol])).expect(0);
            assert!(fs::read(net.path(protocol).join("notes.bin")).unwrap() == content);
        }

        // `localhost` would lead to the program that has the port on IPv6.
        let taken = TcpListener::bind("[::1]:0").unwrap();
        let port = taken.local_addr().unwrap().port().to_string();
        for args in [&["connect", links[0], &port][..], &["proxy", links[0], "--port", &port]] {
            assert!(net.nodes[3].run(args).expect(2).stderr.contains("::1"));
        }

        // The death of the node does not look like an end, and the proxy goes on after it.
        let mut open = TcpStream::connect(at).unwrap();
        write!(open, "CONNECT {web}:80 HTTP/1.1\r\n\r\n").unwrap();
        open.read_exact(&mut [0]).unwrap();
        net.nodes[3].kill();
        assert_eq!(open.read_to_end(&mut Vec::new()).unwrap_err().kind(), ErrorKind::ConnectionReset);
        net.restart(3);
        net.wait_ready(WITHIN);
        assert_eq!(run(&mut prepare_curl(socks, web)).expect(0).stdout, "hello\n");
    });
}
