//! A seeded year of publishers and keepers, as whole nodes. The seed fixes the story. The nodes draw their own keys and delays.
//!
//! Nothing may appear early, or after its withdrawal. No choice and no adopted file may be lost.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use neblo_behaviour::topic::BatchSchedule;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IteratorRandom};

use super::*;
use crate::{
    formats::metadata::Metadata,
    model::{AdoptRequest, KeepRequest, KeptCause, PublishEvent, PublishOptions, SaveCopyRequest, UnpublishOptions},
    node::{DataDir, Service},
};

const DAY: u64 = 86_400;
/// The founder is in every session, and watches.
const WATCHER: usize = 0;
const KEEPERS: Range<usize> = 1..3;
const PUBLISHERS: Range<usize> = 3..6;
/// The date of all files.
const FILE_DATE: u64 = 1_299_240_000;

#[derive(Debug, Default)]
struct Album {
    publisher: usize,
    link: String,
    /// The batch for which it was published, if it is for later.
    batch: Option<u64>,
    has_dates: bool,
    files: BTreeSet<String>,
    /// Whether its files are those of its link.
    is_current: bool,
    has_appeared: bool,
    is_unpublished: bool,
    /// From this time on, its publisher was promised that it is gone.
    gone_at: Option<u64>,
    /// A keeper that has adopted it, and the files that it could save then.
    adopted: Option<(usize, BTreeSet<String>)>,
}

struct Year<'a> {
    net: &'a Testnet,
    rng: StdRng,
    dir: PathBuf,
    machines: Vec<Machine>,
    codes: Vec<String>,
    nodes: BTreeMap<usize, Files>,
    /// Seconds that have passed while all computers were off.
    skipped: u64,
    away_until: BTreeMap<usize, u64>,
    albums: BTreeMap<String, Album>,
    counts: BTreeMap<&'static str, usize>,
}

fn list_names(folder: &Path) -> BTreeSet<String> {
    fs::read_dir(folder).into_iter().flatten().map(|file| file.unwrap().file_name().into_string().unwrap()).collect()
}

impl Year<'_> {
    fn now(&self) -> u64 {
        self.net.clock().system_time().duration_since(UNIX_EPOCH).unwrap().as_secs() + self.skipped
    }

    fn count(&mut self, what: &'static str) -> usize {
        *self.counts.entry(what).and_modify(|count| *count += 1).or_insert(1)
    }

    fn service(&self, node: usize) -> Service {
        self.nodes[&node].node().service().clone()
    }

    fn locate_data(&self, node: usize) -> PathBuf {
        self.dir.join(format!("node-{node}"))
    }

    async fn start(&mut self, node: usize, clock_error: i64) {
        let data = self.locate_data(node);
        if fs::create_dir(&data).is_ok() {
            // A film then takes some seconds.
            let limits = if PUBLISHERS.contains(&node) { "[limits]\nupload_rate = \"64 KiB/s\"\n" } else { "" };
            fs::write(data.join("neblo.toml"), format!("join_cost = 0\n[paths]\nreturn_within = 0\n{limits}")).unwrap();
            self.machines.push(self.net.add_machine());
            self.codes.push(if node == WATCHER { String::new() } else { self.nodes[&WATCHER].invite().await.unwrap() });
        }
        self.machines[node].set_clock_offset(self.skipped as i64 + clock_error);
        let options = if node == WATCHER {
            Options::new(&data, "year").save_circle()
        } else {
            Options::from_code(&data, &self.codes[node])
        };
        let options = options.unwrap().with_listen(["/ip4/127.0.0.1/tcp/0"]).with_weak_anonymity(true);
        self.nodes.insert(node, join(&self.machines[node], options.with_deadline(Duration::from_secs(15))).await);
    }

    async fn sleep_until(&mut self, time: u64) {
        futures::future::join_all(std::mem::take(&mut self.nodes).into_values().map(Files::leave)).await;
        self.net
            .wait_until(async || (0..PUBLISHERS.end).all(|node| DataDir::open(&self.locate_data(node)).is_ok()))
            .await;
        self.skipped += time.saturating_sub(self.now());
    }

    /// Lets time pass, and looks at every row that a member can see.
    async fn watch(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.net.advance(Duration::from_secs(1)).await;
            let (now, rows) = (self.now(), self.nodes[&WATCHER].handle().catalogue().list());
            for name in rows.iter().filter_map(|row| Some(Metadata::decode(&row.payload).ok()?.name)) {
                let Some(album) = self.albums.get_mut(&name).filter(|album| !album.has_appeared) else { continue };
                assert!(album.batch <= Some(now), "{name} appears early, at {now}: {album:?}");
                assert!(album.gone_at.is_none(), "{name} appears after its withdrawal, at {now}: {album:?}");
                album.has_appeared = true;
            }
        }
    }

    fn write_file(&mut self, name: &str, file: &str) {
        let (path, number) = (self.dir.join(name).join(file), self.count("a written file"));
        fs::create_dir_all(self.dir.join(name)).unwrap();
        fs::write(&path, "x".repeat(number)).unwrap();
        let date = UNIX_EPOCH + Duration::from_secs(FILE_DATE);
        fs::File::options().write(true).open(path).unwrap().set_modified(date).unwrap();
    }

    async fn publish(&mut self, name: &str, options: PublishOptions) {
        let (path, (events, mut lines)) = (self.dir.join(name), tokio::sync::mpsc::channel(1_000));
        let options = PublishOptions { path: path.display().to_string(), allow_weak: true, ..options };
        let result = self.service(self.albums[name].publisher).publications.publish(options, events).await;
        self.count(if result.is_ok() { "a version" } else { "a refused version" });
        println!("{}: publish {name}: {result:?}", self.now());
        let album = self.albums.get_mut(name).unwrap();
        while let Ok(event) = lines.try_recv() {
            if let PublishEvent::Published(published) = event {
                (album.link, album.files, album.is_current) = (published.link, list_names(&path), true);
                album.has_appeared |= album.batch.is_none();
            }
        }
        album.is_unpublished = album.link.is_empty();
    }

    async fn create_album(&mut self, publisher: usize) -> String {
        let (name, is_later, no_dates) =
            (format!("album{}", self.count("an album")), self.rng.random_bool(0.6), self.rng.random_bool(0.5));
        ["a.txt", "b.txt", "c.txt"].into_iter().for_each(|file| self.write_file(&name, file));
        let batch = is_later.then(|| BatchSchedule::default().find_next(self.now()));
        self.albums
            .insert(name.clone(), Album { publisher, batch, has_dates: !no_dates && !is_later, ..Album::default() });
        self.publish(&name, PublishOptions { later: is_later.then_some(true), no_dates, ..PublishOptions::default() })
            .await;
        name
    }

    /// Returns whether a keeper serves an album to those who ask for it, and then whether a copy still grows.
    async fn ask_keepers(&self, name: &str) -> Option<bool> {
        let mut served = Vec::new();
        for keeper in KEEPERS.filter(|keeper| self.nodes.contains_key(keeper)) {
            served.extend(self.service(keeper).keeper.list_askable().await);
        }
        served.into_iter().filter(|(served, _)| served == name).map(|(_, is_growing)| is_growing).min()
    }

    /// Publishes a film with the next of four choices, asks the keepers for it while it is on its way, and takes it back.
    async fn share_film(&mut self, publisher: usize) {
        let number = self.count("a film");
        let name = format!("film{number}");
        self.write_file(&name, "a.txt");
        fs::write(self.dir.join(&name).join("film"), name.repeat(100_000)).unwrap();
        let later = (number % 4 == 2).then_some(true);
        let options = PublishOptions {
            later,
            no_copies: number % 4 == 3,
            unlisted: number.is_multiple_of(4),
            no_dates: true,
            ..PublishOptions::default()
        };
        let batch = later.map(|_| BatchSchedule::default().find_next(self.now()));
        self.albums.insert(name.clone(), Album { publisher, batch, ..Album::default() });
        self.publish(&name, options).await;
        if self.albums[&name].is_unpublished {
            return;
        }
        self.watch(2).await;
        let is_growing = self.ask_keepers(&name).await;
        let may_be_served = number % 4 == 1 || batch.is_some_and(|batch| batch <= self.now());
        assert!(may_be_served || is_growing.is_none(), "{name} is served against its publisher's choice");
        if is_growing == Some(true) {
            self.count("a growing copy");
            let listed = self.service(publisher).publications.list_publications().await.unwrap();
            let listed = listed.iter().find(|listed| listed.publication.name == name).unwrap();
            assert_eq!(listed.copies.unwrap_or(0), 0, "the growing copy of {name} counts as kept");
        }
        self.unpublish(&name).await;
        if self.albums[&name].gone_at.is_some_and(|time| time <= self.now()) {
            assert_eq!(self.ask_keepers(&name).await, None, "{name} is served after its withdrawal");
        }
    }

    async fn unpublish(&mut self, name: &str) {
        let later = self.albums[name].batch.map(|_| self.rng.random());
        let request = UnpublishOptions { target: self.albums[name].link.clone(), later };
        let result = self.service(self.albums[name].publisher).publications.unpublish(request).await.unwrap();
        println!("{}: unpublish {name}, later: {later:?}: {:?}", self.now(), result.still_kept);
        self.watch(1).await;
        self.count(if self.albums[name].has_appeared { "a withdrawal" } else { "a withdrawal before the batch" });
        let is_told = result.still_kept.iter().all(|kept| kept.cause == KeptCause::NextBatch);
        // Its holder may miss batches, so only the end of the year is sure.
        let gone_at = is_told.then(|| if later == Some(true) { u64::MAX } else { self.now() });
        self.albums.entry(name.to_owned()).and_modify(|it| (it.is_unpublished, it.gone_at) = (true, gone_at));
    }

    /// Edits a file and deletes another, or deletes all. Half of the time, a new version follows.
    async fn change(&mut self, name: &str) {
        let (folder, deleted) = (self.dir.join(name), ["b.txt", "c.txt"][self.rng.random_range(0..2)]);
        self.albums.get_mut(name).unwrap().is_current = false;
        self.write_file(name, "a.txt");
        let _is_gone =
            if self.rng.random_bool(0.3) { fs::remove_dir_all(&folder) } else { fs::remove_file(folder.join(deleted)) };
        println!("{}: {name} has {:?}", self.now(), list_names(&folder));
        self.service(self.albums[name].publisher).publications.check_publications().await;
        if folder.exists() && self.rng.random() {
            self.publish(name, PublishOptions { again: true, ..PublishOptions::default() }).await;
        }
    }

    async fn save_copy(&mut self, keeper: usize, name: &str) -> BTreeSet<String> {
        let number = self.count("a saved copy");
        let dir = self.dir.join(format!("saved{number}"));
        let request = SaveCopyRequest { target: name.to_owned(), dir: dir.display().to_string() };
        self.service(keeper).keeper.save_copy(request).await.unwrap_or_else(|problem| panic!("{name}: {problem}"));
        list_names(&dir.join(name))
    }

    async fn adopt(&mut self, name: &str) {
        let keeper = KEEPERS.filter(|keeper| self.nodes.contains_key(keeper)).choose(&mut self.rng);
        let Some(keeper) = keeper.filter(|_| self.albums[name].adopted.is_none()) else { return };
        if self.service(keeper).keeper.adopt(AdoptRequest { target: name.to_owned() }).await.is_ok() {
            println!("{}: {keeper} adopts {name}", self.now());
            let files = self.save_copy(keeper, name).await;
            self.albums.get_mut(name).unwrap().adopted = Some((keeper, files));
        }
    }

    /// Returns the files that the watcher gets.
    async fn fetch(&mut self, name: &str) -> BTreeSet<String> {
        let number = self.count("a download");
        let (to, album) = (self.dir.join(format!("fetched{number}")), &self.albums[name]);
        let result = self.nodes[&WATCHER].get(&album.link, &to, |_, _| {}).await;
        println!("{}: get {name}: {:?}", self.now(), result.err().map(|problem| problem.message));
        let files: BTreeSet<_> = list_names(&to).intersection(&album.files).cloned().collect();
        for file in &files {
            let date = to.join(file).metadata().unwrap().modified().unwrap().duration_since(UNIX_EPOCH).unwrap();
            assert_eq!(date.as_secs().abs_diff(FILE_DATE) < 2 * DAY, album.has_dates, "the dates of {name}");
        }
        // The node would copy these files into its next download.
        let _has_none = fs::remove_dir_all(to);
        files
    }

    /// Damages one byte of all saved choices of a node for a while.
    async fn damage_choices(&mut self, name: &str) {
        let (service, database) = (
            self.service(self.albums[name].publisher),
            self.locate_data(self.albums[name].publisher).join("neblo.sqlite"),
        );
        let database = rusqlite::Connection::open(database).unwrap();
        let rename = |names: [&str; 2]| {
            database
                .execute("UPDATE publications SET upkeep = replace(upkeep, ?1, ?2) WHERE instr(upkeep, ?1)", names)
                .unwrap()
        };
        self.watch(5).await;
        let damaged = rename(["no_dates", "no_datez"]);
        service.publications.check_publications().await;
        assert_eq!(service.report_status().await.unwrap().unreadable_publications, damaged);
        let listed = service.publications().await.unwrap();
        assert!(
            listed.iter().all(|it| it.reason.as_ref().is_some_and(|it| it.contains("cannot be read"))),
            "{listed:?}"
        );
        self.fetch(name).await;
        assert_eq!(rename(["no_datez", "no_dates"]), damaged, "a damaged record stays untouched");
        service.publications.check_publications().await;
        self.count("a failed read");
    }

    /// Removes a publisher right after she has published, and lets her node hear of it.
    async fn remove(&mut self, publisher: usize) {
        self.create_album(publisher).await;
        self.nodes[&WATCHER].remove(&self.codes[publisher]).await.unwrap();
        self.watch(40).await;
        let now = self.now();
        println!("{now}: {publisher} is removed");
        for album in self.albums.values_mut().filter(|album| album.publisher == publisher && !album.is_unpublished) {
            (album.is_unpublished, album.gone_at) = (true, Some(now));
        }
        self.nodes.remove(&publisher).unwrap().leave().await;
        self.away_until.insert(publisher, u64::MAX);
        self.count("a removal");
    }

    async fn act(&mut self) {
        let Some(publisher) = PUBLISHERS.filter(|node| self.nodes.contains_key(node)).choose(&mut self.rng) else {
            return;
        };
        let own = self.albums.iter().filter(|(_, album)| album.publisher == publisher && !album.is_unpublished);
        let name = match own.choose(&mut self.rng).filter(|_| self.rng.random_bool(0.7)) {
            Some((name, _)) => name.clone(),
            None => self.create_album(publisher).await,
        };
        match self.rng.random_range(0..20) {
            _ if self.albums[&name].is_unpublished => {}
            0..5 => self.unpublish(&name).await,
            5..10 => self.change(&name).await,
            10..15 => self.adopt(&name).await,
            15 => self.damage_choices(&name).await,
            16 if !self.counts.contains_key("a removal") => self.remove(publisher).await,
            17.. => self.share_film(publisher).await,
            _ => {}
        }
        self.watch(4).await;
    }

    async fn play_session(&mut self) {
        let soonest = self.now() + [0, 0, 1, 7, 20, 28][self.rng.random_range(0..6)] * DAY + 600;
        let batch = BatchSchedule::default().find_next(soonest);
        let start = if self.rng.random_bool(0.6) { batch - 20 } else { soonest };
        self.sleep_until(start).await;
        let wrong = self.rng.random_range(1..20);
        let mut online = vec![WATCHER];
        for node in 1..PUBLISHERS.end {
            let is_away = self.away_until.get(&node) > Some(&self.now());
            if !is_away && self.rng.random_bool(0.15) {
                let days = self.rng.random_range(0..45);
                self.away_until.insert(node, self.now() + days * DAY);
            } else if !is_away {
                online.push(node);
            }
        }
        println!("{}: {online:?} are online, and {wrong} has a wrong clock", self.now());
        for node in &online {
            let error = [-3_600, 3_600, -400 * DAY as i64, 400 * DAY as i64][self.rng.random_range(0..4)];
            self.start(*node, if *node == wrong && online.len() > 2 { error } else { 0 }).await;
        }
        self.watch(30).await;
        let now = self.now();
        let gone = self.albums.iter().filter(|(_, album)| album.gone_at.is_some_and(|time| time <= now));
        if let Some(name) =
            gone.map(|(name, _)| name.clone()).choose(&mut self.rng).filter(|_| self.rng.random_bool(0.3))
        {
            assert!(self.fetch(&name).await.is_empty(), "{name} is served after its withdrawal");
        }
        for _ in 0..3 {
            self.act().await;
        }
    }

    /// All meet for three batches. Then each album must be as its publisher has left it.
    async fn settle(&mut self) {
        for _ in 0..3 {
            self.sleep_until(BatchSchedule::default().find_next(self.now() + 600) - 20).await;
            for node in 0..PUBLISHERS.end {
                if self.away_until.get(&node) != Some(&u64::MAX) {
                    self.start(node, 0).await;
                }
            }
            self.watch(100).await;
        }
        let rows = self.nodes[&WATCHER].handle().catalogue().list();
        let listed: BTreeSet<_> =
            rows.iter().filter_map(|row| Some(Metadata::decode(&row.payload).ok()?.name)).collect();
        for name in Vec::from_iter(self.albums.keys().cloned()) {
            if self.albums[&name].is_unpublished {
                assert!(!listed.contains(&name), "{name} is still listed: {:?}", self.albums[&name]);
                continue;
            }
            if self.albums[&name].is_current {
                assert_eq!(self.fetch(&name).await, self.albums[&name].files, "{name} is lost");
            }
            if let Some((keeper, files)) = self.albums[&name].adopted.clone() {
                assert!(self.save_copy(keeper, &name).await.is_superset(&files), "adopted files of {name} are lost");
            }
        }
    }
}

fn play(seeds: Range<u64>, days: u64) {
    neblo_testing::run_seeds(seeds, async |net| {
        let (dir, rng) = (tempfile::tempdir().unwrap(), StdRng::seed_from_u64(net.seed()));
        let (machines, codes, nodes, away_until, albums, counts) = Default::default();
        let mut year = Year {
            net: &net,
            rng,
            dir: dir.path().into(),
            machines,
            codes,
            nodes,
            skipped: 0,
            away_until,
            albums,
            counts,
        };
        for node in 0..PUBLISHERS.end {
            year.start(node, 0).await;
            year.watch(2).await;
        }
        for keeper in KEEPERS {
            year.service(keeper).keeper.configure(KeepRequest::new(Some(100_000_000), None)).await.unwrap();
        }
        year.watch(10).await;
        for publisher in PUBLISHERS.cycle().take(4) {
            year.share_film(publisher).await;
        }
        assert!(year.counts.contains_key("a growing copy"));
        while year.skipped < days * DAY {
            year.play_session().await;
        }
        year.settle().await;
        println!("seed {}: {:?}", net.seed(), year.counts);
        assert!(year.albums.values().any(|album| album.has_appeared));
    });
}

#[test]
fn a_season_of_publishers_and_keepers() {
    play(1..2, 60);
}

#[test]
#[ignore = "takes minutes: cargo test -p neblo-app --lib years_of_publishers -- --ignored"]
fn years_of_publishers_and_keepers() {
    play(1..6, 365);
}
