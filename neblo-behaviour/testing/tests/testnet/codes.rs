//! Tests that codes close by themselves, and that this shuts no member out.

use std::fs;
use std::path::Path;

use neblo_behaviour::Failure;
use neblo_host::circle::{InviteOptions, Network};
use neblo_host::{Builder, Error, Folder, Host, JoinCode};
use neblo_testing::{Machine, Testnet, run};
use tempfile::tempdir;

use super::{MINUTE, SECOND};

const DAY: i64 = 24 * 60 * 60;

fn invite(host: &Host, people: Option<u8>) -> JoinCode {
    host.invite(InviteOptions::default().with_people(people)).unwrap().code
}

async fn start(builder: Builder) -> Result<Host, Error> {
    let host = builder.start().await?;
    host.join(|| ()).await?;
    Ok(host)
}

async fn join(net: &Testnet, code: &JoinCode) -> Result<Host, Error> {
    start(net.add_machine().host_builder().accept(code)?).await
}

async fn check_refusal(net: &Testnet, code: &JoinCode) {
    assert_eq!(join(net, code).await.unwrap_err(), Error::Protocol(Failure::CodeRefused));
}

async fn wait_for_people(net: &Testnet, host: &Host, people: usize) {
    net.wait_until(async || host.describe_circle().await.unwrap().people_here == people).await;
}

#[test]
fn a_code_closes_when_its_people_are_in() {
    run(async |net| {
        let members = net.start_circle(3).await;
        let (founder, member) = (members[0].host(), members[1].host());
        let mut friends = Vec::new();
        for (inviter, people, computers) in
            [(founder, None, 1), (founder, Some(0), 1), (founder, Some(2), 2), (member, None, 1)]
        {
            let code = invite(inviter, people);
            for _ in 0..computers {
                friends.push(join(&net, &code).await.unwrap());
                net.advance(SECOND).await;
            }
            check_refusal(&net, &code).await;
        }
        wait_for_people(&net, founder, 6).await;
        assert!(!friends.iter().any(Host::is_removed));
        assert!(founder.list_codes().await.unwrap().iter().all(|code| code.is_closed && !code.is_overused));
    });
}

#[test]
fn an_unused_code_closes_after_two_weeks_also_if_its_node_was_off() {
    run(async |net| {
        let mut members = net.start_circle(1).await;
        let [early, late] = [(); 2].map(|()| invite(members[0].host(), None));
        members[0].set_clock_offset(13 * DAY);
        net.advance(MINUTE).await;
        assert!(!members[0].host().list_codes().await.unwrap().iter().any(|code| code.is_closed));
        let younger = invite(members[0].host(), None);

        members[0].stop().await;
        members[0].set_clock_offset(14 * DAY);
        members[0].restart().await;
        for code in [early, late] {
            check_refusal(&net, &code).await;
        }
        let is_closed = async || members[0].host().list_codes().await.unwrap()[2].is_closed;
        assert!(!is_closed().await);
        members[0].set_clock_offset(27 * DAY);
        net.wait_until(is_closed).await;
        check_refusal(&net, &younger).await;
    });
}

#[test]
fn an_inviter_hears_of_a_second_use_while_it_was_off() {
    run(async |net| {
        let mut members = net.start_circle(3).await;
        let code = invite(members[0].host(), None);
        net.advance(MINUTE).await;
        members[0].stop().await;
        let users = [join(&net, &code).await.unwrap(), join(&net, &code).await.unwrap()];
        members[0].restart().await;
        let founder = members[0].host();
        net.wait_until(async || {
            let code = founder.list_codes().await.unwrap().remove(2);
            code.is_closed && code.is_overused
        })
        .await;
        net.advance(MINUTE).await;
        check_refusal(&net, &code).await;
        assert_eq!(founder.describe_circle().await.unwrap().overused_codes, 1);
        founder.close_code(3).await.unwrap();
        assert_eq!(founder.describe_circle().await.unwrap().overused_codes, 0);
        assert!(!users.iter().any(Host::is_removed));
    });
}

fn open(machine: &Machine, folder: &Path) -> Builder {
    machine.attach(Host::builder(Folder::open(folder).unwrap()).unwrap())
}

#[test]
fn a_founder_with_a_backup_from_before_all_friends_finds_them_after_two_weeks() {
    run(async |net| {
        let (machine, folder, backup) = (net.add_machine(), tempdir().unwrap(), tempdir().unwrap());
        let mut network = Network::new("chess");
        network.join_cost = 0;
        // The founder makes the codes with a clock that is behind, so that they are old after the restore.
        machine.set_clock_offset(-15 * DAY);
        let founder = start(open(&machine, folder.path()).found_as(network, "Chess").unwrap()).await.unwrap();
        let codes = [(); 2].map(|()| invite(&founder, None));
        founder.leave().await;
        for file in fs::read_dir(&folder).unwrap().map(Result::unwrap).filter(|entry| entry.path().is_file()) {
            fs::copy(file.path(), backup.path().join(file.file_name())).unwrap();
        }
        let founder = start(open(&machine, folder.path())).await.unwrap();
        let friends = [join(&net, &codes[0]).await.unwrap(), join(&net, &codes[1]).await.unwrap()];
        net.advance(MINUTE).await;
        founder.leave().await;

        machine.set_clock_offset(0);
        let founder = start(open(&machine, backup.path())).await.unwrap();
        wait_for_people(&net, &founder, 3).await;
        assert!(!friends.iter().any(Host::is_removed));
        check_refusal(&net, &codes[0]).await;
    });
}

#[test]
fn a_friend_makes_no_code_that_the_circle_could_not_close() {
    run(async |net| {
        let members = net.start_circle(3).await;
        let friend = members[1].host();
        let codes: Vec<_> = (0..32).map(|_| invite(friend, None)).collect();
        assert!(matches!(friend.invite(InviteOptions::default()), Err(Error::TooManyCodes)));
        for number in 1..=codes.len() {
            friend.close_code(number).await.unwrap();
        }
        check_refusal(&net, &codes[31]).await;
    });
}
