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

/// The lists have a line of traits for each public type, and one for each method.
#[test]
fn each_public_error_has_the_method_and_each_option_its_setter() {
    let lists = [
        include_str!("../../../../.ci/public-api/neblo-behaviour.txt"),
        include_str!("../../../../.ci/public-api/neblo-host.txt"),
    ];
    for list in lists {
        for (traits, name) in list.lines().filter_map(|line| line.strip_prefix("impl ")?.split_once(" for ")) {
            let is_error = traits.split(", ").any(|name| name == "Error");
            assert!(!is_error || list.contains(&format!("fn {name}::is_retryable(")), "{name}");
        }
        for line in list.lines().filter(|line| !line.starts_with("pub fn")) {
            let Some((path, _)) = line.strip_prefix("pub ").and_then(|line| line.split_once(": ")) else { continue };
            let Some((owner, field)) = path.rsplit_once("::") else { continue };
            let is_option = ["Options", "Config", "Resources"].iter().any(|ending| owner.ends_with(ending));
            assert!(!is_option || list.contains(&format!("fn {owner}::with_{field}(")), "{path}");
        }
    }
}
