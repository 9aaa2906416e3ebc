//! Tests `neblo visit` with a script in place of the browser. `tests/home` has real ones.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use neblo_behaviour::internal::AddressExt;
use neblo_behaviour::net::Address;

use crate::harness::neblo;

#[test]
fn the_browser_runs_in_another_network_namespace_wherever_the_system_grants_one() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let source = dir.path().join("source");
    let browser = dir.path().join("browser");
    fs::write(&source, "#!/bin/sh\nreadlink /proc/self/ns/net > \"$0.namespace\"\n").unwrap();
    fs::set_permissions(&source, fs::Permissions::from_mode(0o755)).unwrap();
    // A process that another test starts may inherit a file that this one writes. Nobody can execute the file then.
    assert!(Command::new("cp").arg(&source).arg(&browser).status().unwrap().success());

    // The script names no version, so the visit ends before it needs a node.
    let address = Address::new([1; 32], None).to_string();
    let mut visit = neblo();
    visit.env("NEBLO_DATA_DIR", dir.path().join("data")).args(["visit", &address, "--browser"]).arg(&browser);
    let output = visit.output().unwrap();
    let browsers = fs::read_to_string(browser.with_extension("namespace")).unwrap_or_else(|_| panic!("{output:?}"));
    let own = fs::read_link("/proc/self/ns/net").unwrap();
    let is_granted = neblo().arg("--probe-network-namespace").status().unwrap().success();
    assert_eq!(browsers.trim() != own.to_str().unwrap(), is_granted);
}
