//! Shows among whom a user's consent to weak anonymity holds.

use neblo_behaviour::net::Address;

use super::*;
use crate::model::{ExposeRequest, GetRequest, Pause, PublishRequest};

const MINUTE: Duration = Duration::from_secs(60);

/// A circle that Lea has founded, and that grows.
struct Club<'a> {
    net: &'a Testnet,
    dir: tempfile::TempDir,
    lea: Files,
}

impl<'a> Club<'a> {
    async fn found(net: &'a Testnet) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let lea = start_member(net, &net.add_machine(), &dir.path().join("lea"), None).await;
        Self { net, dir, lea }
    }

    /// Starts a member, who may have been here before.
    async fn start(&self, name: &str) -> Files {
        let data = self.dir.path().join(name);
        let saved = data.with_extension("code");
        if !saved.exists() {
            fs::write(&saved, self.lea.invite().await.unwrap()).unwrap();
        }
        let code = fs::read_to_string(saved).unwrap();
        let member = start_member(self.net, &self.net.add_machine(), &data, Some(&code)).await;
        self.net.advance(MINUTE).await;
        member
    }

    async fn leave(&self, member: Files) {
        member.leave().await;
        self.net.advance(MINUTE).await;
    }

    /// Publishes a new file as a command does.
    async fn publish(&self, owner: &Files, name: &str, allow_weak: bool) -> String {
        let path = self.dir.path().join(name);
        fs::write(&path, name).unwrap();
        let request = PublishRequest { path: path.to_str().unwrap().into(), allow_weak, ..PublishRequest::default() };
        owner.node().service().accept_command_consent(allow_weak).await.unwrap();
        owner.publish_once(request, &mut None).await.unwrap().link
    }

    async fn can_fetch(&self, watcher: &Files, link: &str) -> bool {
        watcher.node().service().set_consent(true).await.unwrap();
        let folder = tempfile::tempdir_in(self.dir.path()).unwrap();
        watcher.get(link, folder.path().join("fetched"), |_, _| {}).await.is_ok()
    }
}

async fn expose(owner: &Files, port: &str, allow_weak: bool, pause: Option<Pause>) -> Address {
    let service = owner.node().service();
    service.accept_command_consent(allow_weak).await.unwrap();
    let request = ExposeRequest { to: port.into(), allow_weak, pause };
    service.tunnels.expose(request).await.unwrap().address.parse().unwrap()
}

async fn can_dial(watcher: &Files, address: &Address) -> bool {
    watcher.handle().clone().with_weak_anonymity(true).dial(address).await.is_ok()
}

/// A command asks its user if this is `None`.
async fn read_answer(member: &Files) -> Option<bool> {
    member.node().service().report_status().await.unwrap().allows_weak
}

#[test]
fn one_yes_lasts_for_the_first_evening_and_not_for_a_later_member() {
    neblo_testing::run(async |net| {
        let club = Club::found(&net).await;
        let ann = club.start("ann").await;
        let ben = club.start("ben").await;
        assert_eq!(read_answer(&ann).await, None);
        ann.node().service().set_consent(true).await.unwrap();
        let link = club.publish(&ann, "photo", false).await;
        let port = expose(&ann, "8080", false, None).await;
        assert!(club.can_fetch(&ben, &link).await && can_dial(&ben, &port).await);
        club.leave(ben).await;
        club.leave(ann).await;
        let ann = club.start("ann").await;
        assert_eq!(read_answer(&ann).await, Some(true));

        // She has not seen Eve join.
        club.leave(ann).await;
        let eve = club.start("eve").await;
        let ann = club.start("ann").await;
        assert_eq!(read_answer(&ann).await, None);
        assert!(!club.can_fetch(&eve, &link).await && !can_dial(&eve, &port).await);

        club.leave(eve).await;
        assert_eq!(read_answer(&ann).await, Some(true));
        assert!(club.can_fetch(&club.lea, &link).await && can_dial(&club.lea, &port).await);
    });
}

#[test]
fn the_consent_of_a_command_reaches_no_later_member_even_after_another_command() {
    neblo_testing::run(async |net| {
        let club = Club::found(&net).await;
        let ann = club.start("ann").await;
        let early = club.publish(&ann, "early", true).await;
        let port = expose(&ann, "8080", true, None).await;
        assert!(club.can_fetch(&club.lea, &early).await && can_dial(&club.lea, &port).await);

        let eve = club.start("eve").await;
        assert!(!club.can_fetch(&eve, &early).await && !can_dial(&eve, &port).await);
        let late = club.publish(&ann, "late", true).await;
        club.leave(ann).await;
        let ann = club.start("ann").await;
        assert!(club.can_fetch(&eve, &late).await);
        assert!(!club.can_fetch(&eve, &early).await && !can_dial(&eve, &port).await);

        club.publish(&ann, "early", true).await;
        expose(&ann, "8080", true, None).await;
        assert!(club.can_fetch(&eve, &early).await && can_dial(&eve, &port).await);
    });
}

#[test]
fn the_consent_of_a_waiting_download_reaches_no_later_member() {
    for has_newcomer in [false, true] {
        neblo_testing::run(async |net| {
            let club = Club::found(&net).await;
            let ann = club.start("ann").await;
            let target = club.publish(&club.lea, "photo", true).await;
            club.lea.node().service().set_consent(false).await.unwrap();
            let output = club.dir.path().join("fetched").display().to_string();
            let request =
                GetRequest { target, output, allow_weak: true, timeout_ms: Some(900_000), ..GetRequest::default() };
            ann.node().service().accept_command_consent(true).await.unwrap();
            let serving_again = async {
                net.advance(Duration::from_secs(5)).await;
                let eve = if has_newcomer { Some(club.start("eve").await) } else { None };
                club.lea.node().service().set_consent(true).await.unwrap();
                eve
            };
            let mut ignore_progress = |_, _| {};
            let (fetched, _eve) = tokio::join!(ann.get_once(request, &mut ignore_progress), serving_again);
            let is_too_weak = fetched.as_ref().is_err_and(|problem| problem.message.contains("you count as 3"));
            assert!(if has_newcomer { is_too_weak } else { fetched.is_ok() }, "{fetched:?}");
        });
    }
}

#[test]
fn a_yes_lifts_no_chosen_pause() {
    neblo_testing::run(async |net| {
        let club = Club::found(&net).await;
        let (ann, _eve, ben) = (club.start("ann").await, club.start("eve").await, club.start("ben").await);
        ann.node().service().set_consent(true).await.unwrap();
        let plain = expose(&ann, "8080", false, None).await;
        let chosen = expose(&ann, "8081", false, Some(Pause::NewCallers)).await;
        club.leave(ben).await;
        assert!(can_dial(&club.lea, &plain).await && !can_dial(&club.lea, &chosen).await);
        expose(&ann, "8081", false, Some(Pause::Auto)).await;
        assert!(can_dial(&club.lea, &chosen).await);
    });
}

#[test]
fn a_yes_without_names_stays_only_in_a_circle_of_fewer_than_four() {
    for others in [&["ben"][..], &["ben", "cat"]] {
        neblo_testing::run(async |net| {
            let club = Club::found(&net).await;
            let ann = club.start("ann").await;
            for name in others {
                club.leave(club.start(name).await).await;
            }
            ann.node().service().set_consent(true).await.unwrap();
            club.leave(ann).await;
            // Release 0.2.6 has saved only the setting.
            let database = rusqlite::Connection::open(club.dir.path().join("ann/neblo.sqlite")).unwrap();
            assert_eq!(database.execute("DELETE FROM settings WHERE key = 'trusted members'", []).unwrap(), 1);
            drop(database);

            let ann = club.start("ann").await;
            assert_eq!(read_answer(&ann).await, if others.len() < 2 { Some(true) } else { None });
            let _eve = club.start("eve").await;
            assert_eq!(read_answer(&ann).await, None);
        });
    }
}
