//! All errors keep their cause, and say in one way whether to try again.

use std::error::Error;
use std::io::{self, ErrorKind};

use neblo_behaviour::net::{Address, ErrorExt};
use neblo_behaviour::store::{self, SqliteBackend};
use neblo_behaviour::swarm::Refusal;
use neblo_behaviour::topic::{Cursor, WithdrawalToken};
use neblo_host::{DialCause, Folder, JoinCode};

use super::*;

fn find_source<T: Error + 'static>(error: &dyn Error) -> &T {
    error.source().and_then(|source| source.downcast_ref()).expect("a source of this type")
}

#[test]
fn an_error_that_wraps_a_failure_keeps_it_and_its_advice() {
    for (failure, is_retryable) in [(Failure::TimedOut, true), (Failure::Closed, false)] {
        let of_store = store::Error::from(failure.clone());
        assert_eq!((find_source(&of_store), of_store.is_retryable()), (&failure, is_retryable));
        let of_host = neblo_host::Error::Protocol(failure.clone());
        assert_eq!((find_source(&of_host), of_host.is_retryable()), (&failure, is_retryable));
        assert_eq!(io::Error::from(failure).is_retryable(), is_retryable);
    }
    for refusal in [Refusal::Full, Refusal::Protocol] {
        let failure = Failure::StreamRefused(refusal);
        assert_eq!((find_source(&failure), failure.is_retryable()), (&refusal, refusal.is_retryable()));
    }
}

#[test]
fn an_error_of_a_disk_keeps_that_of_the_system() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file");
    std::fs::write(&file, "this is neither a folder nor a database").unwrap();
    let error = Folder::open(file.join("node")).unwrap_err();
    assert_eq!(find_source::<io::Error>(&error).kind(), ErrorKind::NotADirectory);
    assert!(error.to_string().contains("node") && !error.is_retryable());
    let _in_use = Folder::open(dir.path().join("node")).unwrap();
    let error = Folder::open(dir.path().join("node")).unwrap_err();
    find_source::<std::fs::TryLockError>(find_source::<io::Error>(&error));
    let error = SqliteBackend::open(&file).unwrap_err();
    assert!(error.to_string().ends_with(&find_source::<io::Error>(&error).to_string()));
}

#[test]
fn a_damaged_text_is_worth_no_other_try_and_a_missing_peer_is() {
    assert!(!"x".parse::<Address>().unwrap_err().is_retryable());
    assert!(!"x".parse::<Cursor>().unwrap_err().is_retryable());
    assert!(!"x".parse::<WithdrawalToken>().unwrap_err().is_retryable());
    assert!(!"x".parse::<JoinCode>().unwrap_err().is_retryable());
    assert!(store::Error::Alone.is_retryable() && !store::Error::TooLarge.is_retryable());
    assert!(DialCause::NoAnswer.is_retryable() && !DialCause::WrongPeer.is_retryable());
    assert!(io::Error::from(ErrorKind::ConnectionReset).is_retryable());
}

/// They have a line of traits for each public type, and one for each method and field.
const PUBLIC_ITEMS: [&str; 4] = [
    include_str!("../../../../.ci/public-api/neblo-behaviour.txt"),
    include_str!("../../../../.ci/public-api/neblo-host.txt"),
    include_str!("../../../../.ci/public-api/neblo-client.txt"),
    include_str!("../../../../.ci/public-api/neblo-app.txt"),
];

#[test]
fn each_public_error_says_whether_to_try_again() {
    for list in PUBLIC_ITEMS {
        for (traits, name) in list.lines().filter_map(|line| line.strip_prefix("impl ")?.split_once(" for ")) {
            let is_error = traits.split(", ").any(|name| name == "Error");
            assert!(!is_error || list.contains(&format!("fn {name}::is_retryable(")), "{name}");
        }
    }
}

/// Returns the path of a field, or of a method that changes its value, if the line has one.
fn find_setter(line: &str) -> Option<&str> {
    match line.strip_prefix("pub fn ") {
        Some(method) if method.ends_with("-> Self") => Some(method.split_once("(self")?.0),
        Some(_) => None,
        None if line.starts_with("pub async fn ") => None,
        None => Some(line.strip_prefix("pub ")?.split_once(": ")?.0),
    }
}

fn is_option(owner: &str) -> bool {
    // The app's settings mirror `neblo.toml`.
    let endings = ["Options", "Config", "Policy", "Resources", "Builder"];
    !owner.starts_with("config::") && endings.iter().any(|ending| owner.ends_with(ending))
}

#[test]
fn each_option_is_set_by_a_with_method() {
    // Programs that follow the docs of 0.2.6 use these.
    let promised = ["unlisted", "allow_running_without_vpn", "people"];
    let setters = PUBLIC_ITEMS.into_iter().flat_map(str::lines).filter_map(find_setter);
    let options: Vec<_> =
        setters.filter_map(|path| path.rsplit_once("::")).filter(|(owner, _)| is_option(owner)).collect();
    assert!(options.contains(&("Config", "with_network")), "the lists have another format");
    for (owner, name) in options {
        assert!(name.starts_with("with_") || promised.contains(&name), "{owner}::{name}");
    }
}
