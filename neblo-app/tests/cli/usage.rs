//! Tests wrong usage. Each error names its cause and a next step, has the right exit code, and loses no data.

use std::fs;
use std::time::Duration;

use tempfile::tempdir;

use crate::harness::{Net, Node, Signal, finish, neblo, run, wait_until};

const PEER: &str = "12D3KooWD3eckifWpRn9wQpMG9R9hX3sD158z7EqHWmweQAJU5SA";
const ROOT: &str = "af1349b9f5f9a1a6a0404dea36dcc9499bcb25c9adc112b7cc9a93cae41f3262";

#[test]
fn every_command_has_help_with_an_example() {
    let top = run(&["--help"]).expect(0);
    for command in [
        "demo",
        "up",
        "join",
        "invite",
        "publish",
        "list",
        "unpublish",
        "search",
        "get",
        "status",
        "peers",
        "paths",
        "transfers",
        "verify",
    ] {
        assert!(top.stdout.contains(command), "{command}");
        let help = run(&[command, "--help"]).expect(0);
        assert!(help.stdout.contains("Example"), "{command}");
        assert!(help.stdout.contains(&format!("neblo {command}")), "{command}");
    }
}

#[test]
fn wrong_arguments_are_usage_errors() {
    let dir = tempdir().unwrap();
    let at = dir.path().to_str().unwrap();
    let file = dir.path().join("a.txt");
    fs::write(&file, "a").unwrap();
    let file = file.to_str().unwrap();
    let long = "x".repeat(3000);
    for (args, says) in [
        (&[][..], "Usage"),
        (&["fly"], "fly"),
        (&["demo", "--nodes", "3"], "12"),
        (&["up", "--listen", "127.0.0.1:80"], "address"),
        (&["up", "--listen", "/ip4/127.0.0.1/udp/1"], "cannot listen"),
        (&["up", "--bootstrap", "/ip4/127.0.0.1/tcp/4001"], "/p2p/"),
        (&["up", "--bootstrap", &format!("/dns4/example.org/tcp/443/wss/p2p/{PEER}")], "WebSocket"),
        (&["up", "--announce", "/ip4/0.0.0.0/tcp/1"], "name one of them"),
        (&["join", "/ip4/127.0.0.1/tcp/4001"], "neblo-join:"),
        (&["join", "neblo-join:aeaa"], "copy the whole code"),
        (&["up", "--subgroup-size", "1"], "2 to 150"),
        (&["up", "--network", "a b"], "network name"),
        (&["get", "neblo:xyz"], "neblo:"),
        (&["get", "holiday.mp4"], "link"),
        (&["get", &long], "link"),
        (&["unpublish", "neblo:"], "neblo:"),
        (&["verify", file, ROOT], "whole link"),
        (&["search", ""], "query"),
        (&["search", "a AND"], "^"),
        (&["search", "(a OR b"], "^"),
        (&["search", "\"open"], "^"),
        (&["search", "size:>lots"], "^"),
        (&["search", "a", "--limit", "0"], "limit"),
        (&["search", "a", "--timeout", "never"], "seconds"),
        (&["publish"], "PATH"),
        (&["publish", file, "--tag", "novalue"], "year=2026"),
        (&["publish", file, file, "--name", "x"], "--name"),
        (&["transfers", "--cancel", "one"], "one"),
        (&["transfers", "--cancel", "1", "--forget"], "--forget"),
        (&["status", "--wait-ready", "soon"], "seconds"),
    ] {
        let args: Vec<&str> = args.iter().copied().chain(["--data-dir", at]).collect();
        let ran = run(&args).expect(2);
        assert!(ran.stderr.contains(says), "{args:?}: {says:?} not in {}", ran.stderr);
        assert!(ran.stdout.is_empty(), "{args:?}: {}", ran.stdout);
    }
}

#[test]
fn an_error_shows_its_place_in_the_query() {
    let ran = run(&["search", "cats AND (dogs"]).expect(2);
    let lines: Vec<&str> = ran.stderr.lines().collect();
    let at = lines.iter().position(|line| line.contains("  cats AND (dogs")).expect(&ran.stderr);
    assert!(lines[at + 1].trim() == "^", "{}", ran.stderr);
}

#[test]
fn without_a_node_commands_say_how_to_start_one() {
    let dir = tempdir().unwrap();
    let at = dir.path().to_str().unwrap();
    let link = format!("neblo:{ROOT}?net=neblo&len=0&name=a");
    let file = dir.path().join("f");
    fs::write(&file, "x").unwrap();
    for args in [
        &["status"][..],
        &["invite"],
        &["peers"],
        &["paths"],
        &["list"],
        &["transfers"],
        &["transfers", "--cancel", "1"],
        &["transfers", "--forget"],
        &["search", "cats"],
        &["get", &link],
        &["get", ROOT],
        &["unpublish", &link],
        &["publish", file.to_str().unwrap()],
    ] {
        let args: Vec<&str> = args.iter().copied().chain(["--json", "--data-dir", at]).collect();
        let ran = run(&args).expect(3);
        assert!(ran.stderr.contains("neblo up"), "{args:?}: {}", ran.stderr);
        let error = &ran.json()[0]["error"];
        assert_eq!(error["code"], "not_running", "{args:?}");
        assert!(error["hint"].as_str().unwrap().contains("neblo up"), "{args:?}");
    }
}

#[test]
fn an_invalid_log_setting_is_reported() {
    let dir = tempdir().unwrap();
    let mut status = neblo();
    status.args(["status", "--data-dir"]).arg(dir.path()).env("NEBLO_LOG", "neblo=verbose");
    let ran = finish(status.output().unwrap()).expect(3);
    assert!(ran.stderr.contains("NEBLO_LOG=neblo=verbose"), "{}", ran.stderr);
}

#[test]
fn a_missing_file_is_not_found() {
    run(&["publish", "/no/such/file"]).expect(4);
    run(&["demo", "--file", "/no/such/file"]).expect(4);
    let link = format!("neblo:{ROOT}?net=neblo&len=0&name=a");
    run(&["verify", "/no/such/file", &link]).expect(4);
}

#[test]
fn verify_compares_a_file_with_a_link_without_a_node() {
    let dir = tempdir().unwrap();
    let file = dir.path().join("empty");
    fs::write(&file, "").unwrap();
    let link = format!("neblo:{ROOT}?net=neblo&len=0&name=empty");
    let path = file.to_str().unwrap();
    for args in [[path, link.as_str()], [link.as_str(), path]] {
        let ran = run(&["verify", args[0], args[1], "--json"]).expect(0);
        assert_eq!(ran.json()[0]["matches"], true);
    }
    let input = dir.path().join("input");
    fs::write(&input, format!("{link}\n")).unwrap();
    let mut verify = neblo();
    verify.args(["verify", path, "-", "--json"]).stdin(fs::File::open(&input).unwrap());
    assert_eq!(finish(verify.output().unwrap()).expect(0).json()[0]["matches"], true);
    fs::write(&file, "not empty").unwrap();
    let ran = run(&["verify", path, &link, "--json"]).expect(6);
    assert_eq!(ran.json()[0]["matches"], false);
}

#[test]
fn a_config_file_with_an_unknown_key_is_refused() {
    let dir = tempdir().unwrap();
    let at = dir.path().to_str().unwrap();
    fs::write(dir.path().join("neblo.toml"), "network = \"x\"\nconections = 3\n").unwrap();
    let ran = run(&["up", "--data-dir", at]).expect(2);
    assert!(ran.stderr.contains("conections") && ran.stderr.contains("line 2"), "{}", ran.stderr);
    run(&["up", "--data-dir", at, "--config", "/no/such.toml"]).expect(4);
}

#[test]
fn a_data_directory_runs_one_node_and_keeps_its_address() {
    let dir = tempdir().unwrap();
    let listen = ["--listen", "/ip4/127.0.0.1/tcp/0"];
    let mut node = Node::start(dir.path(), &listen);
    let first = node.bootstrap.clone();
    assert_eq!(node.status()["listen_addrs"][0], first[0].as_str());
    let second = neblo().args(["up", "--data-dir"]).arg(dir.path()).output().unwrap();
    assert_eq!(second.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&second.stderr).contains("in use"));
    node.signal(Signal::Kill);
    node.wait(Duration::from_secs(5));
    // The old socket does not prevent a restart, and identity and port stay the same.
    let mut node = Node::start(dir.path(), &listen);
    assert_eq!(node.bootstrap, first);
    let socket = fs::metadata(dir.path().join("neblo.sock")).unwrap();
    let mode = std::os::unix::fs::PermissionsExt::mode(&socket.permissions());
    assert_eq!(mode & 0o777, 0o600);
    node.signal(Signal::Terminate);
    assert_eq!(node.wait(Duration::from_secs(8)), Some(0));
    node.run(&["status"]).expect(3);
}

#[test]
fn an_error_names_the_address_that_is_in_use() {
    let dir = tempdir().unwrap();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("/ip4/127.0.0.1/tcp/{}", taken.local_addr().unwrap().port());
    let at = dir.path().to_str().unwrap();
    let ran = run(&["up", "--data-dir", at, "--listen", &address]).expect(1);
    assert!(ran.stderr.contains(&address) && ran.stderr.contains("in use"), "{}", ran.stderr);
    // This range is for documentation, so no machine has such an address.
    let ran = run(&["up", "--data-dir", at, "--listen", "/ip4/203.0.113.5/tcp/0"]).expect(1);
    assert!(ran.stderr.contains("--announce"), "{}", ran.stderr);
}

#[test]
fn a_node_joins_once_its_bootstrap_peer_is_back() {
    let dir = tempdir().unwrap();
    let (first, second) = (dir.path().join("first"), dir.path().join("second"));
    let listen = ["--listen", "/ip4/127.0.0.1/tcp/0"];
    let mut away = Node::start(&first, &listen);
    let address = away.bootstrap[0].clone();
    away.signal(Signal::Terminate);
    assert_eq!(away.wait(Duration::from_secs(10)), Some(0));
    let node = Node::start(&second, &[&listen[..], &["--bootstrap", address.as_str()]].concat());
    wait_until(Duration::from_secs(20), "the address is named", || {
        node.status()["trouble"].as_str().filter(|trouble| trouble.contains("refused")).map(drop)
    });
    assert!(node.status()["ring"].is_null(), "it founded a ring of its own");
    let _back = Node::start(&first, &listen);
    wait_until(Duration::from_secs(60), "it is on the ring", || {
        (node.status()["ring"]["successors"].as_u64() == Some(1)).then_some(())
    });
}

#[test]
fn a_data_directory_that_the_user_has_made_shows_others_nothing() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempdir().unwrap();
    // Release 0.2.2 has left this folder open.
    fs::create_dir(dir.path().join("copies")).unwrap();
    for folder in [dir.path(), &dir.path().join("copies")] {
        fs::set_permissions(folder, fs::Permissions::from_mode(0o755)).unwrap();
    }
    let node = Node::start(dir.path(), &["--listen", "/ip4/127.0.0.1/tcp/0"]);
    node.status();
    let entries = fs::read_dir(dir.path()).unwrap().map(Result::unwrap);
    // A temporary file may vanish meanwhile.
    let open = entries.filter(|entry| entry.metadata().is_ok_and(|it| it.permissions().mode() & 0o077 != 0));
    let names: Vec<_> = open.map(|entry| entry.file_name()).filter(|name| name != "lock").collect();
    assert!(names.is_empty(), "{names:?}");
    assert_eq!(fs::metadata(dir.path()).unwrap().permissions().mode() & 0o777, 0o755, "the folder is the user's");
}

#[test]
fn hints_lead_to_a_circle_and_an_open_network_says_that_it_is_open() {
    let net = Net::start(4, 8);
    let unused = net.path("unused");
    for command in ["--help", "status", "invite", "networks", "start"] {
        let ran = run(&[command, "--data-dir", unused.to_str().unwrap()]);
        assert!(format!("{ran:?}").contains("neblo new"), "{ran:?}");
    }
    net.wait_ready(Duration::from_secs(60));
    let node = &net.nodes[1];
    assert!(node.stderr().contains("open network"));
    let file = net.path("a.txt");
    fs::write(&file, "a").unwrap();
    for (args, words) in [
        (&["invite"][..], "neblo new"),
        (&["expose", "8080"], "computer's name"),
        (&["status"], "sharing     1 service"),
        (&["publish", file.to_str().unwrap()], "neblo new"),
        (&["status", "--details"], "nodes"),
    ] {
        let said = format!("{:?}", node.run(args).expect(0));
        assert!(said.contains("open network") && said.contains(words), "{said}");
        assert!(!said.contains("people") && !said.contains("person"), "{said}");
    }
}

#[test]
fn an_unknown_path_policy_is_refused() {
    let ran = neblo().args(["up", "--path-policy", "tor"]).output().unwrap();
    assert_eq!(ran.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&ran.stderr).contains("hardened"));
}
