//! Uses a local port of one node on another one, like a browser or ssh.

mod websocket;

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::net::UnixListener;
use std::process::{Child, Stdio};
use std::time::Duration;

use crate::harness::{Connected, Net, Node, Signal, bytes, neblo, wait_until};

const WITHIN: Duration = Duration::from_secs(60);
/// Services return at once after a restart.
const CONFIG: &str = "join_cost = 3\n[paths]\nreturn_within = 0\n";

/// Starts a server that reads until the client has finished, and then sends everything back. Returns its port.
fn start_echo() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port().to_string();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map_while(Result::ok) {
            std::thread::spawn(move || {
                let mut data = Vec::new();
                stream.read_to_end(&mut data)?;
                stream.write_all(&data)
            });
        }
    });
    port
}

/// Starts `neblo connect LINK -` with pipes for its input and output.
fn start_pipe(node: &Node, link: &str) -> Child {
    let mut command = neblo();
    command.args(["connect", link, "-", "--allow-weak", "--data-dir"]).arg(&node.data_dir);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap()
}

#[test]
fn expose_and_connect_need_no_options_among_four_nodes() {
    let net = Net::start(4, 75);
    net.wait_ready(WITHIN);
    let link = net.nodes[1].run(&["expose", &start_echo()]).expect(0).stdout;
    // Many people try a link on their own node first.
    for node in [&net.nodes[1], &net.nodes[2]] {
        let mut connect = neblo();
        connect.args(["connect", link.trim(), "-", "--data-dir"]).arg(&node.data_dir);
        let mut connected = connect.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        connected.stdin.take().unwrap().write_all(b"hello").unwrap();
        let output = connected.wait_with_output().unwrap();
        assert!(output.status.success() && output.stdout == b"hello", "{output:?}");
    }
}

#[test]
fn an_exposed_port_keeps_its_chosen_pause_after_a_restart_and_no_consent_lifts_it() {
    let mut net = Net::with_config(4, 75, CONFIG);
    net.wait_ready(WITHIN);
    let port = start_echo();
    let plain = net.nodes[1].run(&["expose", &port]).expect(0);
    net.nodes[1].run(&["expose", &port, "--pause"]).expect(0);
    net.nodes[1].kill();
    net.restart(1);
    net.wait_ready(WITHIN);
    let again = net.nodes[1].run(&["expose", &port, "--allow-weak"]).expect(0);
    assert_eq!(again.stdout, plain.stdout);

    let is_offered = |net: &Net| net.nodes[1].run(&["list", "--json"]).expect(0).json()[0]["offered"] == true;
    net.nodes[3].kill();
    wait_until(WITHIN, "it pauses", || (!is_offered(&net)).then_some(()));
    let refused = net.nodes[1].run(&["expose", &port, "--allow-weak"]);
    assert!(refused.stderr.contains("you have chosen a pause"), "{refused:?}");
    net.restart(3);
    wait_until(WITHIN, "it goes on", || is_offered(&net).then_some(()));
    assert_eq!(Connected::start(&net.nodes[2], plain.stdout.trim()).ask(b"hello").unwrap(), b"hello");
}

#[test]
fn a_port_is_reached_by_its_link_and_keeps_it_after_a_restart() {
    let mut net = Net::with_config(7, 20, CONFIG);
    net.wait_ready(WITHIN);
    let port = start_echo();
    let expose = |node: &Node| {
        let exposed = node.run(&["expose", &port, "--allow-weak", "--json"]).expect(0).json().remove(0);
        exposed["link"].as_str().unwrap().to_owned()
    };
    let link = expose(&net.nodes[2]);
    assert_eq!(expose(&net.nodes[2]), link);
    let listed = net.nodes[2].run(&["list"]).expect(0).stdout;
    assert!(listed.contains(&link) && listed.contains(&format!("localhost:{port}")), "{listed}");
    let found = net.nodes[5].run(&["search", "size<1", "--allow-weak"]);
    assert_eq!(found.code, Some(4), "services are no files: {found:?}");

    let connected = Connected::start(&net.nodes[5], &link);
    std::thread::scope(|scope| {
        let clients = (0..100).map(|number| {
            let connected = &connected;
            scope.spawn(move || {
                let request = bytes(40_000, number);
                assert!(connected.ask(&request).unwrap() == request);
            })
        });
        clients.collect::<Vec<_>>().into_iter().for_each(|client| client.join().unwrap());
    });

    // Keep an idle connection open while others come and go.
    let mut idle = TcpStream::connect(&connected.at).unwrap();
    idle.write_all(b"still ").unwrap();
    wait_until(WITHIN, "the connection is counted on both sides", || {
        let services = |node: &Node| node.status()["services"].clone();
        (services(&net.nodes[2])["incoming"] == 1 && services(&net.nodes[5])["outgoing"] == 1).then_some(())
    });
    idle.write_all(b"there").unwrap();
    idle.shutdown(Shutdown::Write).unwrap();
    let mut answer = String::new();
    idle.read_to_string(&mut answer).unwrap();
    assert_eq!(answer, "still there");

    let mut piped = start_pipe(&net.nodes[4], &link);
    piped.stdin.take().unwrap().write_all(b"from a pipe").unwrap();
    let output = piped.wait_with_output().unwrap();
    assert!(output.status.success() && output.stdout == b"from a pipe", "{output:?}");

    let socket = net.path("echo.sock");
    let listener = UnixListener::bind(&socket).unwrap();
    std::thread::spawn(move || {
        let (mut stream, _) = listener.accept()?;
        let mut data = Vec::new();
        stream.read_to_end(&mut data)?;
        stream.write_all(&data)
    });
    let to = format!("unix:{}", socket.display());
    let exposed = net.nodes[2].run(&["expose", "--to", &to, "--allow-weak", "--json"]).expect(0).json().remove(0);
    let mut piped = start_pipe(&net.nodes[4], exposed["link"].as_str().unwrap());
    piped.stdin.take().unwrap().write_all(b"to a socket").unwrap();
    let output = piped.wait_with_output().unwrap();
    assert!(output.status.success() && output.stdout == b"to a socket", "{output:?}");

    net.nodes[2].signal(Signal::Terminate);
    net.nodes[2].wait(WITHIN);
    net.restart(2);
    // Until then, a new connection may wait for the old path, which leaders still list.
    wait_until(WITHIN, "both services are announced again", || {
        let listed = net.nodes[2].run(&["list", "--json"]).expect(0).json();
        (listed.len() == 2 && listed.iter().all(|it| it["offered"] == true)).then_some(())
    });
    wait_until(WITHIN, "the same link works after a restart", || {
        connected.ask(b"again").is_ok_and(|answer| answer == b"again").then_some(())
    });
    assert_eq!(expose(&net.nodes[2]), link);

    let mut piped = start_pipe(&net.nodes[4], &link);
    let _input = piped.stdin.take();
    wait_until(WITHIN, "the service has the connection", || {
        (net.nodes[2].status()["services"]["incoming"] == 1).then_some(())
    });
    net.nodes[2].run(&["unpublish", &link]).expect(0);
    assert_eq!(piped.wait().unwrap().code(), Some(5), "a broken connection is no finished one");
    let unused = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port().to_string();
    let exposed = net.nodes[3].run(&["expose", &unused, "--allow-weak", "--json"]).expect(0).json().remove(0);
    let refused = net.nodes[4].run(&["connect", exposed["link"].as_str().unwrap(), "-", "--allow-weak"]).expect(5);
    assert!(refused.stderr.contains("may not be running"), "{refused:?}");
    net.nodes[4].run(&["connect", &link[..50], "0"]).expect(2);
    net.nodes[4].run(&["connect", &link, "-", "--json"]).expect(2);
    let both = net.nodes[4].run(&["connect", "-", "-"]).expect(2);
    assert!(both.stderr.contains("only one"), "{both:?}");
    net.nodes[2].run(&["unpublish", &port]).expect(4);
    let link = expose(&net.nodes[2]);
    net.nodes[2].run(&["expose", &format!("127.0.0.1:{port}"), "--allow-weak"]).expect(0);
    assert_eq!(expose(&net.nodes[2]), link);
    net.nodes[2].run(&["unpublish", &port]).expect(0);
    let listed = net.nodes[2].run(&["list"]).expect(0).stdout;
    assert!(!listed.contains(&format!(":{port}")), "no other link leaves the port open: {listed}");
    for wrong in ["example.org:80", "0", "[::1]:0"] {
        net.nodes[4].run(&["expose", "--to", wrong]).expect(2);
    }
}
