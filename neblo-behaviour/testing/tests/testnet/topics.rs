//! Tests topics in a circle of hosts.

use std::fs;
use std::time::SystemTime;

use data_encoding::BASE64URL_NOPAD;
use futures::{StreamExt, stream};
use neblo_behaviour::internal::HandleExt;
use neblo_behaviour::topic::{BatchSchedule, Cursor, MAX_POST, Posts, Topic, TopicEvent, WithdrawalToken};
use neblo_host::{Builder, Folder, Host};
use neblo_testing::Member;

use super::*;

const PERIOD: Duration = Duration::from_secs(300);
const DAY: i64 = 86_400;

fn open_board(member: &Member) -> Topic {
    member.handle().topic("board").unwrap()
}

/// Takes the events that are there. A withdrawal is a hyphen, and having caught up is a full stop.
fn drain(posts: &mut Posts) -> Vec<String> {
    let describe = |event| match event {
        TopicEvent::Posted(post) => String::from_utf8_lossy(post.payload()).into_owned(),
        TopicEvent::CaughtUp => ".".to_owned(),
        _ => "-".to_owned(),
    };
    std::iter::from_fn(|| posts.next().now_or_never().flatten()).map(describe).collect()
}

fn list_notes(member: &Member) -> Vec<String> {
    drain(&mut open_board(member).read())
}

/// Starts a circle of five with short batches. Its last member holds, and does not lead.
async fn start_with_holder(net: &Testnet) -> Vec<Member> {
    net.configure(|config| config.with_batch_schedule(BatchSchedule::new(PERIOD, Duration::ZERO)));
    let members = net.start_circle(5).await;
    assert_eq!(open_board(&members[1]).post_later("nobody holds").await.unwrap_err(), Failure::NoHolder);
    assert!(!members[4].handle().status().await.unwrap().is_leader);
    members[4].handle().hold_posts(true).await.unwrap();
    members
}

async fn advance_to(net: &Testnet, time: SystemTime) {
    net.advance(time.duration_since(net.clock().system_time()).unwrap()).await;
}

#[test]
fn a_post_outlasts_its_author_a_restart_of_all_and_its_leader() {
    run(async |net| {
        let mut members = net.start_circle(6).await;
        members[5].stop().await;
        let mut live = open_board(&members[2]).read();
        let token = open_board(&members[1]).post("first").await.unwrap().token().to_string();
        open_board(&members[1]).post("second").await.unwrap();
        members[1].handle().topic("other").unwrap().post("elsewhere").await.unwrap();
        net.advance(SECOND).await;
        assert_eq!(drain(&mut live), ["first", "second"]);

        members.iter().for_each(Member::kill);
        assert_eq!(live.next().await, None);
        // The author and the leader stay away.
        futures::future::join_all(members[2..].iter_mut().map(Member::restart)).await;
        let mut late = open_board(&members[5]).read();
        net.wait_until(async || list_notes(&members[5]).len() == 2).await;
        assert_eq!(drain(&mut late), ["first", "second"]);

        let token: WithdrawalToken = token.parse().unwrap();
        let elsewhere = members[3].handle().topic("other").unwrap().withdraw(&token).await;
        assert!(matches!(elsewhere, Err(Failure::Invalid(_))));
        open_board(&members[3]).withdraw(&token).await.unwrap();
        // The former leader still has the post, and does not bring it back.
        members[0].restart().await;
        net.wait_until(async || list_notes(&members[0]) == ["second", "-"]).await;
        net.advance(MINUTE).await;
        assert_eq!(drain(&mut late), ["-"]);
    });
}

#[test]
fn an_open_network_and_a_small_circle_refuse() {
    run(async |net| {
        assert_eq!(net.start_unjoined_node().await.handle().topic("board").unwrap_err(), Failure::NoCircle);
        let members = net.start_circle(3).await;
        assert!(matches!(members[0].handle().topic(&"x".repeat(65)), Err(Failure::Invalid(_))));
        assert!(matches!(open_board(&members[1]).post([0; MAX_POST + 1]).await, Err(Failure::Invalid(_))));
        assert_eq!(open_board(&members[1]).post("note").await.unwrap_err(), Failure::TooWeak { members: 3 });
        for member in &members {
            member.handle().clone().with_weak_anonymity(true).topic("board").unwrap().post("note").await.unwrap();
        }
        net.wait_until(async || list_notes(&members[2]).len() == 3).await;
    });
}

#[test]
fn posts_for_later_appear_together_and_in_an_order_that_tells_nothing() {
    run(async |net| {
        let mut members = start_with_holder(&net).await;
        let mut receipts = Vec::new();
        for number in 0..8 {
            receipts.push(open_board(&members[number % 3]).post_later(number.to_string()).await.unwrap());
        }
        let batch = receipts[0].appears_at();
        assert_eq!(open_board(&members[2]).withdraw_later(receipts.remove(7).token()).await, Ok(batch));
        members[1].stop().await;
        // It still releases what it has, without another call.
        members[4].restart().await;

        advance_to(&net, batch - SECOND).await;
        assert!(members.iter().all(|member| list_notes(member).is_empty()));
        net.advance(3 * SECOND).await;
        assert_eq!(list_notes(&members[3]).len(), 7, "nothing tells of the withdrawn one");
        let events: Vec<_> = open_board(&members[3]).read().take(7).collect().now_or_never().unwrap();
        let posts = events.iter().filter_map(|it| if let TopicEvent::Posted(post) = it { Some(post) } else { None });
        let mut expected: Vec<_> = receipts.iter().map(|it| (it.id(), batch, it.expires_at())).collect();
        expected.sort();
        assert_eq!(posts.map(|it| (it.id(), it.appeared_at(), it.expires_at())).collect::<Vec<_>>(), expected);
        assert_eq!(members[4].handle().find_last_batch(), Some(batch));
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_holder_that_was_off_waits_for_the_next_batch() {
    run(async |net| {
        let mut members = start_with_holder(&net).await;
        let batch = open_board(&members[1]).post_later("missed").await.unwrap().appears_at();
        members[4].stop().await;
        advance_to(&net, batch + MINUTE).await;
        members[4].restart().await;
        members[4].handle().hold_posts(true).await.unwrap();
        open_board(&members[2]).post_later("next").await.unwrap();
        advance_to(&net, batch + PERIOD - SECOND).await;
        assert_eq!(list_notes(&members[3]).len(), 0);
        assert_eq!(members[4].handle().details().await.unwrap().missed_batches, 1);
        net.advance(3 * SECOND).await;
        assert_eq!(list_notes(&members[3]).len(), 2);
    });
}

#[test]
fn a_holder_with_a_wrong_clock_releases_nothing() {
    run(async |net| {
        net.configure(|config| config.with_batch_schedule(BatchSchedule::new(2 * HOUR, Duration::ZERO)));
        let mut members = net.start_circle(4).await;
        members[0].handle().hold_posts(true).await.unwrap();
        let batch = open_board(&members[1]).post_later("note").await.unwrap().appears_at();
        members.iter().for_each(Member::kill);

        // By its clock, the time of the batch comes a minute after its start.
        let ahead = batch.duration_since(net.clock().system_time()).unwrap() - MINUTE;
        members[0].set_clock_offset(ahead.as_secs() as i64);
        members[0].restart().await;
        net.advance(2 * MINUTE).await;
        for number in 1..4 {
            members[number].restart().await;
            net.advance(2 * MINUTE).await;
            assert!(members.iter().all(|member| list_notes(member).is_empty()), "with {number} others");
        }

        // All clocks go on to just before the true time.
        members.iter().for_each(Member::kill);
        let ahead = batch.duration_since(net.clock().system_time()).unwrap() - 2 * MINUTE;
        for member in &mut members {
            member.set_clock_offset(ahead.as_secs() as i64);
            member.restart().await;
        }
        assert_eq!(list_notes(&members[2]).len(), 0);
        net.wait_until(async || list_notes(&members[2]) == ["note"]).await;
        assert!(members[2].clock().system_time() >= batch);
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_founder_whose_clock_is_wrong_by_days_stops_no_post() {
    for days in [-3, 3, 400] {
        run(async |net| {
            let mut members = start_with_holder(&net).await;
            members.iter().for_each(Member::kill);
            members[0].set_clock_offset(days * DAY);
            members[0].restart().await;
            net.advance(10 * MINUTE).await;
            for member in &mut members[1..] {
                member.restart().await;
                net.advance(SECOND).await;
            }
            members[4].handle().hold_posts(true).await.unwrap();
            open_board(&members[0]).post("now").await.unwrap();
            open_board(&members[2]).post_later("later").await.unwrap();
            net.wait_until(async || list_notes(&members[3]) == ["now", "later"]).await;
        });
    }
}

#[test]
fn posts_expire_only_if_another_member_has_that_date() {
    run(async |net| {
        let mut members = net.start_circle(4).await;
        open_board(&members[1]).post("note").await.unwrap();
        members.iter().for_each(Member::kill);
        for (days, count, notes) in [(400, 1, 1), (30, 2, 1), (31, 2, 0)] {
            for member in &mut members[..count] {
                member.set_clock_offset(days * DAY);
                member.restart().await;
            }
            net.advance(3 * MINUTE).await;
            assert_eq!(list_notes(&members[0]).len(), notes, "after {days} days");
            members.iter().for_each(Member::kill);
        }
        members[0].restart().await;
        net.advance(SECOND).await;
        assert_eq!(list_notes(&members[0]).len(), 0, "its storage has forgotten it too");
    });
}

#[test]
fn a_flood_gets_a_quick_refusal_and_pushes_nothing_out() {
    run(async |net| {
        let members = start_with_holder(&net).await;
        open_board(&members[1]).post("early").await.unwrap();
        let batch = open_board(&members[1]).post_later("held").await.unwrap().appears_at();
        let (junk, mut refusals) = (members[2].handle().topic("junk").unwrap(), Vec::new());
        while refusals.is_empty() {
            let began = net.elapsed();
            let sent = futures::future::join_all((0..50).map(|_| junk.post([7; MAX_POST]))).await;
            refusals.extend(sent.into_iter().filter_map(Result::err));
            // At the topic's rate, 50 posts take 2.5 s.
            assert!(net.elapsed() - began < 3 * SECOND);
        }
        let now = net.clock().unix_seconds() as i64;
        for refusal in refusals {
            assert!(refusal.to_string().contains("4 MiB a day"), "{refusal}");
            let until_midnight = (DAY - now % DAY) as u64;
            assert!(refusal.retry_after().unwrap().as_secs().abs_diff(until_midnight) < 5);
        }
        // The same node still has room for another topic.
        open_board(&members[2]).post("beside").await.unwrap();
        assert!(net.clock().system_time() < batch);
        advance_to(&net, batch + 5 * SECOND).await;
        assert!(members.iter().all(|member| list_notes(member) == ["early", "beside", "held"]));
    });
}

#[test]
fn a_reader_resumes_after_a_restart_and_learns_when_it_has_caught_up() {
    run(async |net| {
        let mut members = net.start_circle(5).await;
        let board = open_board(&members[1]);
        let first = board.post("a").await.unwrap();
        for text in ["b", "c"] {
            board.post(text).await.unwrap();
        }
        net.advance(SECOND).await;
        let mut posts = open_board(&members[4]).read_from(Cursor::default());
        posts.by_ref().take(2).count().await;
        let cursor: Cursor = posts.cursor().to_string().parse().unwrap();
        members[4].stop().await;
        board.withdraw(first.token()).await.unwrap();
        board.post("d").await.unwrap();

        net.set_delay(SECOND / 10);
        members[4].restart().await;
        let mut posts = open_board(&members[4]).read_from(cursor);
        let mut events = drain(&mut posts);
        while events.last().is_none_or(|event| event != ".") {
            net.advance(SECOND / 100).await;
            events.extend(drain(&mut posts));
        }
        assert_eq!(events, ["c", "-", "d", "."]);
        assert_eq!(drain(&mut open_board(&members[4]).read_from(posts.cursor())), ["."]);
        assert_eq!(drain(&mut board.read_from(posts.cursor())), ["b", "c", "-", "d", "."], "another node starts over");
    });
}

#[test]
fn a_post_that_is_tried_again_does_not_double() {
    run(async |net| {
        let mut members = net.start_circle(5).await;
        net.set_delay(SECOND / 50);
        let mut at_leader = open_board(&members[0]).read();
        for (text, restarts_after) in [("soon", None), ("tomorrow", Some(DAY))] {
            let board = open_board(&members[1]);
            let appeared = tokio::select! {
                posted = board.post(text) => panic!("{posted:?} before the leader has it"),
                Some(TopicEvent::Posted(post)) = at_leader.next() => post,
            };
            if let Some(seconds) = restarts_after {
                members[1].kill();
                net.advance(SECOND).await;
                members.iter().for_each(Member::kill);
                members.iter().for_each(|member| member.set_clock_offset(seconds));
                futures::future::join_all(members.iter_mut().map(Member::restart)).await;
            }
            assert_eq!(open_board(&members[1]).post(text).await.unwrap().id(), appeared.id());
        }
        members[1].kill();
        members[1].restart().await;
        open_board(&members[1]).post("tomorrow").await.unwrap();
        assert_eq!(list_notes(&members[1]), ["soon", "tomorrow", "tomorrow"], "after `Ok`, it is a new post");
    });
}

#[test]
fn a_later_post_outlives_its_holder_and_a_withdrawal_says_if_it_has_not_reached_one() {
    run(async |net| {
        let mut members = start_with_holder(&net).await;
        let board = open_board(&members[1]);
        let (kept, regretted) = (board.post_later("kept").await.unwrap(), board.post_later("regretted").await.unwrap());
        let own = open_board(&members[4]).post_later("own").await.unwrap();
        assert_eq!([&kept, &own].map(|it| it.has_second_copy()), [true, false]);
        members[4].stop().await;
        assert_eq!(board.withdraw(regretted.token()).await, Err(Failure::Unconfirmed));
        members[0].handle().hold_posts(true).await.unwrap();
        members[1].restart().await;
        advance_to(&net, kept.appears_at() + PERIOD + MINUTE).await;
        assert_eq!(list_notes(&members[2]), ["kept"]);

        members[1].stop().await;
        members[4].restart().await;
        net.advance(PERIOD).await;
        let mut notes = list_notes(&members[2]);
        notes.sort();
        assert_eq!(notes, ["kept", "own"]);
    });
}

#[test]
fn an_author_withdraws_an_overdue_post_that_another_member_has_recalled() {
    run(async |net| {
        let mut members = start_with_holder(&net).await;
        let receipt = open_board(&members[1]).post_later("regretted").await.unwrap();
        open_board(&members[2]).withdraw(receipt.token()).await.unwrap();
        advance_to(&net, receipt.appears_at() + PERIOD).await;
        members[1].stop().await;
        members[1].restart().await;
        assert_eq!(open_board(&members[3]).withdraw(receipt.token()).await, Err(Failure::Unconfirmed));
        open_board(&members[1]).withdraw(receipt.token()).await.unwrap();
        net.advance(PERIOD).await;
        assert_eq!(list_notes(&members[3]), [""; 0], "no reader learns of the post");
    });
}

#[test]
fn tokens_of_release_0_2_3_withdraw_shown_and_held_posts() {
    run(async |net| {
        let members = start_with_holder(&net).await;
        let board = open_board(&members[1]);
        for receipt in [board.post("shown").await.unwrap(), board.post_later("held").await.unwrap()] {
            // Such a token has only the first four fields, which take 84 bytes or 112 characters here.
            let old = receipt.token().to_string()[..112].replacen("ggGl", "ggGk", 1);
            open_board(&members[2]).withdraw(&old.parse().unwrap()).await.unwrap();
        }
        net.advance(2 * PERIOD + MINUTE).await;
        assert_eq!(list_notes(&members[3]), ["-"]);
    });
}

/// Returns a token as release 0.2.4 wrote it. Its custody begins behind 85 bytes here, and ends with the checksum.
fn remove_checksum(token: &WithdrawalToken) -> WithdrawalToken {
    let mut bytes = BASE64URL_NOPAD.decode(token.to_string().as_bytes()).unwrap();
    bytes[85] -= 1;
    BASE64URL_NOPAD.encode(&bytes[..bytes.len() - 10]).parse().unwrap()
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn no_mistyped_token_succeeds_and_leaves_its_post() {
    run_seeds(0..3, async |net| {
        let is_old = net.seed() < 2;
        let is_later = net.seed() % 2 == 1;
        let members = start_with_holder(&net).await;
        let board = open_board(&members[1]);
        let mut withdrawn = Vec::new();
        // Secret, digest and custody need only samples.
        for place in (0..22).chain([40, 90]).chain((112..150).step_by(3)) {
            let text = place.to_string();
            let receipt = if is_later { board.post_later(&text).await } else { board.post(&text).await }.unwrap();
            let token = if is_old { remove_checksum(receipt.token()) } else { receipt.token().clone() };
            let mut typed = token.to_string();
            let Some(letter) = typed.get(place..=place) else { break };
            typed.replace_range(place..=place, if letter == "A" { "B" } else { "A" });
            if let Ok(typed) = typed.parse()
                && open_board(&members[1 + place % 2]).withdraw(&typed).await.is_ok()
            {
                withdrawn.push(text);
            }
        }
        net.advance(PERIOD + MINUTE).await;
        let notes = list_notes(&members[3]);
        assert!(notes.contains(&"40".to_owned()));
        assert!(withdrawn.iter().all(|text| !notes.contains(text)), "{withdrawn:?} of {notes:?}");
    });
}

#[test]
fn a_token_works_only_in_its_circle_and_shows_another_nothing() {
    run(async |net| {
        let members = start_with_holder(&net).await;
        let strangers = net.start_circle(4).await;
        let board = open_board(&members[1]);
        let elsewhere = open_board(&strangers[1]);
        for receipt in [board.post("shown").await.unwrap(), board.post_later("held").await.unwrap()] {
            assert!(matches!(elsewhere.withdraw(receipt.token()).await, Err(Failure::Invalid(_))));
            let old = remove_checksum(receipt.token());
            assert!(matches!(elsewhere.withdraw(&old).await, Err(Failure::UnknownPost | Failure::Unconfirmed)));
            for member in [2, 2, 1] {
                open_board(&members[member]).withdraw(&old).await.unwrap();
            }
        }
        net.advance(2 * PERIOD).await;
        assert_eq!(list_notes(&members[3]), ["-"]);
        assert_eq!(list_notes(&strangers[2]).len(), 0);
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_recalled_post_stays_away_after_its_author_or_holder_restores_a_backup() {
    run_seeds(0..2, async |net| {
        let is_holder = net.seed() == 0;
        let members = start_with_holder(&net).await;
        let machine = net.add_machine();
        let dir = tempfile::tempdir().unwrap();
        let protocol =
            neblo_behaviour::Config::default().with_batch_schedule(BatchSchedule::new(PERIOD, Duration::ZERO));
        let configure =
            || machine.attach(Host::builder(Folder::open(&dir).unwrap()).unwrap().with_protocol(protocol.clone()));
        let start = async |builder: Builder| {
            let host = builder.start().await.unwrap();
            host.join(|| ()).await.unwrap();
            host.handle().hold_posts(is_holder).await.unwrap();
            host
        };
        members[4].handle().hold_posts(!is_holder).await.unwrap();
        let code = members[0].host().invite(Default::default()).unwrap().code;
        let host = start(configure().accept(&code).unwrap()).await;
        let holder = if is_holder { host.peer_id() } else { members[4].peer_id() };
        for handle in [members[1].handle(), host.handle()] {
            net.wait_until(async || handle.details().await.unwrap().holders == [holder.to_bytes()]).await;
        }
        let board = if is_holder { members[1].handle() } else { host.handle() }.topic("board").unwrap();
        let receipt = board.post_later("regretted").await.unwrap();
        board.post_later("kept").await.unwrap();

        assert!(receipt.appears_at() <= net.clock().system_time() + PERIOD);
        let list_files = || fs::read_dir(dir.path().join("posts")).unwrap().map(|file| file.unwrap().path());
        let backup: Vec<_> = list_files().map(|path| (fs::read(&path).unwrap(), path)).collect();
        board.withdraw(receipt.token()).await.unwrap();
        host.leave().await;
        list_files().for_each(|path| fs::remove_file(path).unwrap());
        backup.into_iter().for_each(|(bytes, path)| fs::write(path, bytes).unwrap());
        let _restored = start(configure()).await;
        net.advance(3 * PERIOD).await;
        assert_eq!(list_notes(&members[2]), ["kept"]);
    });
}

#[test]
fn only_its_own_program_continues_an_interrupted_post() {
    run(async |net| {
        let members = net.start_circle(5).await;
        net.set_delay(SECOND / 50);
        let mut at_leader = open_board(&members[0]).read();
        let open_as = |program| open_board(&members[1]).for_program([program; 32]);
        let first = open_as(1);
        let appeared = tokio::select! {
            posted = first.post("note") => panic!("{posted:?} before the leader has it"),
            Some(TopicEvent::Posted(post)) = at_leader.next() => post,
        };
        assert_ne!(open_as(2).post("note").await.unwrap().id(), appeared.id());
        assert_eq!(open_as(1).post("note").await.unwrap().id(), appeared.id());
    });
}

fn read_resident_bytes() -> u64 {
    let pages = std::fs::read_to_string("/proc/self/statm").unwrap();
    pages.split(' ').nth(1).unwrap().parse::<u64>().unwrap() * 4_096
}

async fn count_received(members: &[Member]) -> u64 {
    let mut bytes = 0;
    for member in members {
        let counters = member.handle().status().await.unwrap().counters;
        bytes += counters.iter().find(|(name, _)| *name == RECEIVED).unwrap_or_else(|| panic!("{counters:?}")).1;
    }
    bytes
}

const RECEIVED: &str = "swarm_frame_bytes_in";

#[test]
#[ignore = "a measurement for Linux, which takes a minute"]
fn measure_memory_and_traffic() {
    run(async |net| {
        let mut members = net.start_circle(6).await;
        members[5].stop().await;
        let (board, resident, mut posted) = (open_board(&members[1]), read_resident_bytes(), 0);
        let mut received = 0;
        for count in [1_000, 10_000] {
            let before = count_received(&members[..5]).await;
            let post = async |_| {
                board.post([7; 100]).await.unwrap();
                net.advance(SECOND).await;
            };
            stream::iter(posted..count).for_each_concurrent(19, post).await;
            net.wait_until(async || list_notes(&members[4]).len() == count).await;
            (posted, received) = (count, received + count_received(&members[..5]).await - before);
            let memory = read_resident_bytes().saturating_sub(resident) / 5;
            println!(
                "{count} posts of 100 bytes: {} kB for each member, {} kB on all links",
                memory / 1_000,
                received / 1_000
            );

            let newcomer = [net.add_member(&members[0]).await];
            net.wait_until(async || list_notes(&newcomer[0]).len() == count).await;
            println!("a newcomer loads {} kB", count_received(&newcomer).await / 1_000);
            newcomer[0].stop().await;
        }
        members[4].restart().await;
        net.advance(10 * SECOND).await;
        println!("a member that has them all loads {} kB at its start", count_received(&members[4..5]).await / 1_000);
    });
}
