//! Friends fetch an album while keepers do. The publisher's upload is limited, so virtual time tells how often the album has left it.

mod liar;

use std::ops::Range;
use std::path::PathBuf;

use futures::future::join_all;

use self::liar::{Liar, Lie};
use super::*;
use crate::{
    formats::codes::link::Link,
    model::{GetRequest, KeepRequest},
};

const KEEPER: usize = 0;
const PUBLISHER: usize = 1;
const SECOND_KEEPER: usize = 2;
const FRIENDS: Range<usize> = 3..6;
/// An album is a little longer than the longest small file.
const ALBUM_LEN: usize = 1_200_000;
/// Time in which the publisher sends it once.
const CROSSING: Duration = Duration::from_secs(12);

struct Circle<'a> {
    net: &'a Testnet,
    nodes: Vec<Files>,
    machines: Vec<Machine>,
    /// Those of all but the founder.
    codes: Vec<String>,
    dir: tempfile::TempDir,
}

impl<'a> Circle<'a> {
    /// `limits` has a line of settings for some of the nodes.
    async fn start(net: &'a Testnet, limits: &[(usize, &str)]) -> Self {
        let mut circle =
            Self { net, nodes: Vec::new(), machines: Vec::new(), codes: Vec::new(), dir: tempfile::tempdir().unwrap() };
        for number in 0..FRIENDS.end {
            let data = circle.locate(&format!("node-{number}"));
            let mut lines = limits.iter().chain(&[(PUBLISHER, "upload_rate = \"100 kB/s\"")]);
            let limits = lines.find(|(node, _)| *node == number).map_or("", |(_, line)| line);
            fs::create_dir(&data).unwrap();
            fs::write(data.join("neblo.toml"), format!("join_cost = 0\n[limits]\n{limits}\n")).unwrap();
            circle.machines.push(net.add_machine());
            let options = match circle.nodes.first() {
                Some(founder) => Options::from_code(&data, circle.codes.push_mut(founder.invite().await.unwrap())),
                None => Options::new(&data, "crowd").with_seed_of(&circle.machines[number]).save_circle(),
            };
            let options = options.unwrap().with_listen(["/ip4/127.0.0.1/tcp/0"]).with_weak_anonymity(true);
            circle.nodes.push(join(&circle.machines[number], options).await);
            net.advance(Duration::from_secs(2)).await;
        }
        circle
    }

    fn locate(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    async fn keep(&self, keeper: usize, size: u64) {
        self.nodes[keeper].node().service().keeper.configure(KeepRequest::new(Some(size), None)).await.unwrap();
    }

    async fn settle(&self) {
        self.net.advance(Duration::from_secs(20)).await;
    }

    /// Adds an album's worth of files with these numbers to a folder.
    fn write(&self, name: &str, files: Range<usize>) -> PathBuf {
        let folder = self.locate(name);
        fs::create_dir_all(&folder).unwrap();
        for file in files.clone() {
            let mut bytes = vec![0; ALBUM_LEN / files.len()];
            blake3::Hasher::new().update(format!("{name} {file}").as_bytes()).finalize_xof().fill(&mut bytes);
            fs::write(folder.join(file.to_string()), bytes).unwrap();
        }
        folder
    }

    async fn publish(&self, path: &Path) -> String {
        self.nodes[PUBLISHER].publish(path).await.unwrap()
    }

    /// Returns the time until these friends have the content of `source`, in crossings.
    async fn fetch(&self, friends: Range<usize>, link: &str, source: &Path) -> f64 {
        let began = self.net.elapsed();
        let fetch = async |friend: usize| {
            let to = self.locate(&format!("fetched-{friend}-{}", began.as_millis()));
            self.nodes[friend].get(link, &to, |_, _| {}).await.unwrap();
            assert!(fs::read(&to).ok() == fs::read(source).ok());
            for file in fs::read_dir(source).into_iter().flatten().map(Result::unwrap) {
                assert!(fs::read(to.join(file.file_name())).unwrap() == fs::read(file.path()).unwrap());
            }
        };
        join_all(friends.map(fetch)).await;
        (self.net.elapsed() - began).div_duration_f64(CROSSING)
    }
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn an_album_a_large_file_and_a_new_version_leave_the_publisher_once() {
    neblo_testing::run(async |net| {
        let circle = Circle::start(&net, &[]).await;
        circle.keep(KEEPER, 100_000_000).await;
        circle.keep(SECOND_KEEPER, 100_000_000).await;
        for (name, files) in [("album", 0..5), ("album", 5..9), ("film", 0..1)] {
            circle.settle().await;
            let folder = circle.write(name, files.clone());
            let source = if files.len() == 1 { folder.join("0") } else { folder };
            let crossings = circle.fetch(FRIENDS, &circle.publish(&source).await, &source).await;
            assert!(crossings < 1.4, "{name} {files:?} took {crossings} crossings");
        }
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn an_album_leaves_the_publisher_once_although_she_restarts() {
    const LAST: usize = FRIENDS.end - 1;
    /// Ten albums' worth at 300 kB/s.
    const LONG_CROSSING: Duration = Duration::from_secs(40);
    // The seed is also her absence in seconds. After a short one, she is back before any download has noticed.
    neblo_testing::run_seeds([4, 7, 10, 13], async |net| {
        let mut circle = Circle::start(&net, &[(LAST, "upload_rate = \"300 kB/s\"")]).await;
        circle.keep(KEEPER, 100_000_000).await;
        circle.settle().await;
        let album = circle.locate("album");
        for part in 0..10 {
            circle.write("album", 3 * part..3 * part + 3);
        }
        let publisher = circle.nodes.pop().unwrap();
        let link = publisher.publish(&album).await.unwrap();
        let restarting = async {
            net.advance(LONG_CROSSING / 8).await;
            publisher.leave().await;
            net.advance(Duration::from_secs(net.seed())).await;
            let data = circle.locate(&format!("node-{LAST}"));
            (
                start_member(&net, &circle.machines[LAST], &data, circle.codes.last().map(String::as_str)).await,
                net.elapsed(),
            )
        };
        let (_, (_publisher, returned_at)) = futures::join!(circle.fetch(2..LAST, &link, &album), restarting);
        let crossings = (net.elapsed() - returned_at).div_duration_f64(LONG_CROSSING * 7 / 8);
        println!("the rest took {crossings:.2} crossings, with her wait after the start");
        assert!(crossings < 1.6);
    });
}

#[test]
fn the_last_photo_does_not_wait_and_a_withdrawal_ends_a_growing_copy() {
    neblo_testing::run(async |net| {
        let circle = Circle::start(&net, &[]).await;
        circle.keep(KEEPER, 100_000_000).await;
        circle.settle().await;
        let album = circle.write("album", 10..40);
        let link = circle.publish(&album).await;
        let last = format!("{}/39", link.parse::<Link>().unwrap().short());
        let began = net.elapsed();
        let output = circle.locate("last").display().to_string();
        circle.nodes[3]
            .get_once(GetRequest { target: last, output, ..GetRequest::default() }, &mut |_, _| {})
            .await
            .unwrap();
        assert!(fs::read(circle.locate("last")).unwrap() == fs::read(album.join("39")).unwrap());
        let crossings = (net.elapsed() - began).div_duration_f64(CROSSING);
        assert!(crossings < 0.3, "it took {crossings} crossings");

        let withdrawing = async {
            net.advance(CROSSING / 6).await;
            circle.nodes[PUBLISHER].unpublish(&link).await.unwrap();
        };
        let (fetched, ()) = futures::join!(circle.nodes[4].get(&link, circle.locate("late"), |_, _| {}), withdrawing);
        let problem = fetched.unwrap_err();
        assert!(problem.message.contains("stopped sharing"), "{problem}");
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn nobody_waits_for_a_keeper_that_is_full_or_slow() {
    // The slow keeper would need ten crossings. Its own download takes one, because so slow a publisher gives nobody precedence.
    for (limits, size, most) in [("", 1_000_000, 1.3), ("upload_rate = \"10 kB/s\"", 100_000_000, 2.2)] {
        neblo_testing::run(async |net| {
            let circle = Circle::start(&net, &[(KEEPER, limits)]).await;
            circle.keep(KEEPER, size).await;
            circle.settle().await;
            let album = circle.write("album", 0..5);
            let crossings = circle.fetch(3..4, &circle.publish(&album).await, &album).await;
            assert!(crossings < most, "{limits} {size}: it took {crossings} crossings");
        });
    }
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn nobody_waits_for_a_keeper_that_is_busy_with_other_albums() {
    const SLOW_PUBLISHER: usize = 5;
    neblo_testing::run(async |net| {
        let circle = Circle::start(&net, &[(SLOW_PUBLISHER, "upload_rate = \"20 kB/s\"")]).await;
        circle.keep(KEEPER, 100_000_000).await;
        circle.settle().await;
        // With one, the keeper still takes the new album on. With four, it has no job left.
        for (name, others) in [("first", 0..1), ("second", 1..4)] {
            for other in others.clone() {
                circle.nodes[SLOW_PUBLISHER].publish(circle.write(&format!("other {other}"), 0..5)).await.unwrap();
            }
            let keeper = &circle.nodes[KEEPER].node().service().keeper;
            let count_growing = async || keeper.list_askable().await.iter().filter(|(_, grows)| *grows).count();
            net.wait_until(async || count_growing().await == others.end).await;
            let album = circle.write(name, 0..5);
            let crossings = circle.fetch(3..4, &circle.publish(&album).await, &album).await;
            assert!(crossings < 1.3, "the {name} album took {crossings} crossings");
        }
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_download_leaves_a_keeper_that_lies() {
    neblo_testing::run(async |net| {
        let circle = Circle::start(&net, &[]).await;
        let liar = Liar::join(&net, &circle.nodes[0].invite().await.unwrap()).await;
        circle.settle().await;
        // Silence and a trickle cost seconds, and a liar gets a few chances.
        for (lie, most) in [(Lie::WrongData, 1.2), (Lie::Silence, 2.0), (Lie::Trickle, 1.7)] {
            let film = circle.write(&format!("{lie:?}"), 0..1).join("0");
            let link = circle.publish(&film).await;
            let mut streams = 0;
            let crossings = tokio::select! {
                biased;
                crossings = circle.fetch(3..4, &link, &film) => crossings,
                () = liar.serve(lie, fs::read(&film).unwrap(), &mut streams) => unreachable!("the liar's node runs"),
            };
            assert!(streams > 0 && crossings < most, "{lie:?}: it took {crossings} crossings, and {streams} streams");
        }
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_download_keeps_its_bytes_when_a_growing_copy_falls_silent() {
    neblo_testing::run(async |net| {
        let circle = Circle::start(&net, &[]).await;
        circle.keep(SECOND_KEEPER, 100_000_000).await;
        circle.settle().await;
        let album = circle.write("album", 0..10);
        let link = circle.publish(&album).await;
        let dying = async {
            net.advance(CROSSING * 5 / 6).await;
            net.isolate(&circle.machines[SECOND_KEEPER]);
        };
        let (crossings, ()) = futures::join!(circle.fetch(3..4, &link, &album), dying);
        assert!((1.1..2.0).contains(&crossings), "it took {crossings} crossings");
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_publisher_checks_its_copy_although_a_stream_takes_seconds_to_open() {
    neblo_testing::run(async |net| {
        let circle = Circle::start(&net, &[]).await;
        circle.keep(KEEPER, 100_000_000).await;
        circle.settle().await;
        net.set_delay(Duration::from_millis(300));
        fs::write(circle.locate("note"), "calm").unwrap();
        circle.publish(&circle.locate("note")).await;
        let count_rows = async || circle.nodes[PUBLISHER].handle().status().await.unwrap().publications;
        assert_eq!(count_rows().await, 1);
        let took = net.wait_until(async || count_rows().await == 0).await;
        assert!(took < Duration::from_secs(120), "it has withdrawn its row after {took:?}");
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn running_downloads_move_to_a_keeper_that_starts_late() {
    neblo_testing::run(async |net| {
        let circle = Circle::start(&net, &[]).await;
        circle.settle().await;
        let album = circle.write("album", 0..10);
        let link = circle.publish(&album).await;
        let starting = async {
            net.advance(CROSSING / 6).await;
            circle.keep(KEEPER, 100_000_000).await;
        };
        let (crossings, ()) = futures::join!(circle.fetch(FRIENDS, &link, &album), starting);
        assert!(crossings < 2.2, "it took {crossings} crossings");
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn an_album_leaves_the_publisher_about_once_behind_another_new_one() {
    neblo_testing::run(async |net| {
        let circle = Circle::start(&net, &[(PUBLISHER, "upload_rate = \"200 kB/s\"")]).await;
        circle.keep(KEEPER, 100_000_000).await;
        circle.settle().await;
        circle.publish(&circle.write("film", 0..1)).await;
        net.advance(Duration::from_secs(1)).await;
        let album = circle.write("album", 0..10);
        // At this rate, film and album together take one crossing.
        let crossings = circle.fetch(FRIENDS, &circle.publish(&album).await, &album).await;
        assert!(crossings < 1.25, "it took {crossings} crossings");
    });
}
