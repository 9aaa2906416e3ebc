//! Lets six people use their nodes for some months, and writes down what they see.

mod accidents;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use neblo_behaviour::internal::HandleExt;
use neblo_behaviour::topic::BatchSchedule;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IteratorRandom};

use super::super::*;
use super::checker::{Choices, Fact, History};
use crate::{
    formats::metadata::Metadata,
    model::{
        AdoptRequest, DraftFile, KeepRequest, KeptCause, PublishEvent, PublishRequest, SaveCopyRequest,
        UnpublishRequest,
    },
    node::Service,
    storage::{content::find_root, index::KeepingRow},
};

const DAY: u64 = 86_400;
/// The founder is in every session, and watches.
const WATCHER: usize = 0;
const KEEPERS: Range<usize> = 1..3;
const PUBLISHERS: Range<usize> = 3..6;
/// The publisher whom the founder may remove.
const REMOVED: usize = 4;
/// People among whom a node hides.
const ENOUGH_MEMBERS: usize = 4;
/// Lost rows return within so many seconds after the first four have met again.
const WAIT_AFTER_RESTART: u64 = 2 * 60;
/// Seconds in which a node that has started becomes a member.
const JOINS_WITHIN: u64 = 30;
/// The date of all files.
const FILE_DATE: u64 = 1_299_240_000;

/// How a user publishes an album.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    AtOnce,
    WithoutCopies,
    Later,
    /// On the page, so that the node has the only copy.
    Dropped,
}

/// An album, as its users remember it.
#[derive(Debug, Default)]
struct Album {
    publisher: usize,
    link: String,
    is_for_later: bool,
    files: BTreeSet<String>,
    /// The hashes of those that its publisher has neither deleted nor edited.
    hashes: BTreeMap<String, [u8; 32]>,
    /// Whether its publisher has dropped it on the page, and deleted her own files.
    is_dropped: bool,
    /// Whether its files are those of its link.
    is_current: bool,
    is_unpublished: bool,
    /// Whether its publisher leaves it alone.
    is_spared: bool,
    /// The keeper that has adopted it.
    adopted_by: Option<usize>,
}

struct Year<'a> {
    net: &'a Testnet,
    rng: StdRng,
    dir: PathBuf,
    /// A folder on a drive that has no id. The last publisher has her albums there.
    drive_without_id: PathBuf,
    /// The paths by which the nodes open their data directories.
    data_dirs: Vec<PathBuf>,
    machines: Vec<Machine>,
    codes: Vec<String>,
    nodes: BTreeMap<usize, Files>,
    /// Seconds that have passed while all computers were off.
    skipped: u64,
    away_until: BTreeMap<usize, u64>,
    albums: BTreeMap<String, Album>,
    counts: BTreeMap<&'static str, usize>,
    history: History,
    /// The node whose clock is wrong in this session.
    wrong_clock: Option<usize>,
    /// The keys of the rows that the watcher has seen in this session.
    seen_keys: BTreeSet<[u8; 32]>,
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

    fn note(&mut self, name: &str, fact: Fact) {
        let now = self.now();
        println!("{now}: {name}: {fact:?}");
        self.history.get_mut(name).unwrap().1.push((now, fact));
    }

    fn list_albums(&self, is_meant: impl Fn(&Album) -> bool) -> Vec<String> {
        self.albums.iter().filter(|(_, album)| is_meant(album)).map(|(name, _)| name.clone()).collect()
    }

    fn service(&self, node: usize) -> Service {
        self.nodes[&node].node().service().clone()
    }

    fn locate_data(&self, node: usize) -> PathBuf {
        self.data_dirs[node].clone()
    }

    fn locate_album(&self, name: &str) -> PathBuf {
        let is_on_drive_without_id = self.albums[name].publisher == PUBLISHERS.end - 1;
        if is_on_drive_without_id { self.drive_without_id.join(name) } else { self.dir.join(name) }
    }

    async fn start(&mut self, node: usize, clock_error: i64) {
        let data = self.locate_data(node);
        if fs::create_dir(&data).is_ok() {
            // A film then takes some seconds.
            let limits = if PUBLISHERS.contains(&node) { "[limits]\nupload_rate = \"64 KiB/s\"\n" } else { "" };
            fs::write(data.join("neblo.toml"), format!("join_cost = 0\n{limits}")).unwrap();
            self.machines.push(self.net.add_machine());
            self.codes.push(if node == WATCHER { String::new() } else { self.nodes[&WATCHER].invite().await.unwrap() });
        }
        self.machines[node].set_clock_offset(self.skipped as i64 + clock_error);
        let options = if node == WATCHER {
            Options::new(&data, "year").with_seed_of(&self.machines[node]).save_circle()
        } else {
            Options::from_code(&data, &self.codes[node])
        };
        let options = options.unwrap().with_listen(["/ip4/127.0.0.1/tcp/0"]).with_weak_anonymity(node == WATCHER);
        if node != WATCHER && self.nodes.len() >= ENOUGH_MEMBERS {
            self.wait_for_four_members().await;
            for name in self.list_albums(|album| album.publisher == node && !album.is_unpublished) {
                self.note(&name, Fact::PublisherJoined);
            }
        }
        self.nodes.insert(node, join(&self.machines[node], options.with_deadline(Duration::from_secs(15))).await);
        if clock_error != 0 {
            self.wrong_clock = Some(node);
        }
        self.watch(2).await;
    }

    /// Waits until four of the started nodes are members, so that the next one is the fifth. The rules apply even if they are late.
    async fn wait_for_four_members(&mut self) {
        for waited in 0..JOINS_WITHIN {
            if self.nodes[&WATCHER].handle().details().await.unwrap().members.len() >= ENOUGH_MEMBERS {
                return;
            }
            println!("{}: fewer than four are members after {waited} s", self.now());
            self.watch(1).await;
        }
    }

    async fn sleep_until(&mut self, time: u64) {
        self.history.values_mut().for_each(|(_, facts)| facts.push((time, Fact::SessionEnded)));
        self.seen_keys.clear();
        self.wrong_clock = None;
        futures::future::join_all(std::mem::take(&mut self.nodes).into_values().map(Files::leave)).await;
        self.net
            .wait_until(async || (0..PUBLISHERS.end).all(|node| DataDir::open(&self.locate_data(node)).is_ok()))
            .await;
        self.survey();
        self.skipped += time.saturating_sub(self.now());
    }

    /// Lets time pass, and looks at every row that a member can see.
    async fn watch(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.net.advance(Duration::from_secs(1)).await;
            for hit in self.nodes[&WATCHER].handle().follow_rows().list() {
                if self.seen_keys.insert(hit.key)
                    && let Ok(Metadata { name, .. }) = Metadata::decode(&hit.payload)
                    && self.history.contains_key(&name)
                {
                    let is_copy =
                        matches!(KeepingRow::read(&hit), Some(KeepingRow::Leased(row)) if row.holder.is_some());
                    self.note(&name, Fact::Listed { is_own: !is_copy });
                }
            }
        }
    }

    fn write_file(&mut self, name: &str, file: &str) {
        let (path, number) = (self.locate_album(name).join(file), self.count("a written file"));
        self.albums.get_mut(name).unwrap().hashes.remove(file);
        fs::create_dir_all(self.locate_album(name)).unwrap();
        fs::write(&path, "x".repeat(number)).unwrap();
        let date = UNIX_EPOCH + Duration::from_secs(FILE_DATE);
        fs::File::options().write(true).open(path).unwrap().set_modified(date).unwrap();
    }

    async fn publish(&mut self, name: &str, options: PublishRequest) {
        let path = self.locate_album(name);
        let (events, mut lines) = tokio::sync::mpsc::channel(1_000);
        // The user agrees to weak anonymity only if the node needs that.
        let allow_weak = self.nodes.len() < ENOUGH_MEMBERS;
        let has_keeper = KEEPERS.into_iter().any(|keeper| self.nodes.contains_key(&keeper));
        let has_right_clock = self.wrong_clock != Some(self.albums[name].publisher);
        let is_calm = !allow_weak && has_right_clock && (has_keeper || !self.albums[name].is_for_later);
        let options = PublishRequest { path: path.display().to_string(), allow_weak, ..options };
        let publications = self.service(self.albums[name].publisher).publications;
        let result = if self.albums[name].is_dropped {
            let draft = publications.begin_draft(name).await.unwrap();
            for file in list_names(&path) {
                let bytes = fs::read(path.join(&file)).unwrap().into();
                let file = DraftFile { path: format!("{name}/{file}"), modified: Some(FILE_DATE * 1_000) };
                publications.add_all_to_draft(draft, vec![(file, bytes)]).await.unwrap();
            }
            publications.publish_draft(draft, options, events).await
        } else {
            publications.publish(options, events).await
        };
        println!("{}: publish {name}: {result:?}", self.now());
        let album = self.albums.get_mut(name).unwrap();
        let mut files = None;
        while let Ok(event) = lines.try_recv() {
            if let PublishEvent::Published(published) = event {
                album.link = published.link;
                album.files = list_names(&path);
                album.hashes =
                    album.files.iter().map(|file| (file.clone(), find_root(&path.join(file)).unwrap())).collect();
                album.is_current = true;
                files = Some(album.files.clone());
            }
        }
        album.is_unpublished = album.link.is_empty();
        self.note(name, Fact::Published { files, is_calm });
    }

    async fn publish_first_version(&mut self, name: &str, options: PublishRequest) {
        let is_for_later = options.later == Some(true);
        let choices = Choices {
            batch: is_for_later.then(|| BatchSchedule::default().find_next(self.now())),
            has_dates: options.dates,
            forbids_copies: options.no_copies || options.unlisted,
        };
        self.history.insert(name.to_owned(), (choices, Vec::new()));
        self.albums.get_mut(name).unwrap().is_for_later = is_for_later;
        self.publish(name, options).await;
    }

    async fn create_album(&mut self, publisher: usize, way: Way) -> String {
        let name = format!("album{}", self.count("an album"));
        self.albums.insert(name.clone(), Album { publisher, is_dropped: way == Way::Dropped, ..Album::default() });
        ["a.txt", "b.txt", "c.txt"].into_iter().for_each(|file| self.write_file(&name, file));
        let options = PublishRequest {
            later: (way == Way::Later).then_some(true),
            no_copies: way == Way::WithoutCopies,
            dates: !self.rng.random::<bool>() && way != Way::Later,
            ..PublishRequest::default()
        };
        self.publish_first_version(&name, options).await;
        if way == Way::Dropped {
            fs::remove_dir_all(self.locate_album(&name)).unwrap();
        }
        name
    }

    fn choose_way(&mut self) -> Way {
        [Way::Later, Way::Later, Way::Later, Way::AtOnce, Way::WithoutCopies][self.rng.random_range(0..5)]
    }

    /// Returns whether a keeper serves an album to those who ask for it, and then whether a copy still grows.
    async fn ask_keepers(&mut self, name: &str) -> Option<bool> {
        let mut served = Vec::new();
        for keeper in KEEPERS.filter(|keeper| self.nodes.contains_key(keeper)) {
            served.extend(self.service(keeper).keeper.list_askable().await);
        }
        let is_growing =
            served.into_iter().filter(|(served, _)| served == name).map(|(_, is_growing)| is_growing).min();
        self.note(name, Fact::KeepersAsked { is_served: is_growing.is_some() });
        is_growing
    }

    /// Publishes a film with the next of four choices, asks the keepers for it while it is on its way, and takes it back.
    async fn share_film(&mut self, publisher: usize) {
        let number = self.count("a film");
        let name = format!("film{number}");
        self.albums.insert(name.clone(), Album { publisher, ..Album::default() });
        self.write_file(&name, "a.txt");
        fs::write(self.locate_album(&name).join("film"), name.repeat(100_000)).unwrap();
        let options = PublishRequest {
            later: (number % 4 == 2).then_some(true),
            no_copies: number % 4 == 3,
            unlisted: number.is_multiple_of(4),
            ..PublishRequest::default()
        };
        self.publish_first_version(&name, options).await;
        if self.albums[&name].is_unpublished {
            return;
        }
        self.watch(2).await;
        if self.ask_keepers(&name).await == Some(true) {
            let listed = self.service(publisher).publications.list_publications().await.unwrap();
            let listed = listed.iter().find(|listed| listed.publication.name == name).unwrap();
            self.note(&name, Fact::CopyGrows { copies: listed.copies.unwrap_or(0) });
        }
        self.unpublish(&name).await;
        self.ask_keepers(&name).await;
    }

    async fn unpublish(&mut self, name: &str) {
        let mut later = self.albums[name].is_for_later.then(|| self.rng.random());
        let (publications, target) =
            (self.service(self.albums[name].publisher).publications.clone(), self.albums[name].link.clone());
        let mut result = publications.unpublish(UnpublishRequest { target: target.clone(), later }).await;
        if later == Some(true) && result.is_err() && self.nodes.len() < ENOUGH_MEMBERS {
            // Among so few, the command offers `--now`.
            later = Some(false);
            result = publications.unpublish(UnpublishRequest { target, later }).await;
        }
        let result = result.unwrap();
        println!("{}: unpublish {name}, later: {later:?}: {:?}", self.now(), result.still_kept);
        self.watch(1).await;
        let is_confirmed = result.still_kept.iter().all(|kept| kept.cause == KeptCause::NextBatch);
        // The founder hears of a revocation in any session. Only a copy that waits for its batch needs its keeper.
        let has_all_keepers = KEEPERS.into_iter().all(|keeper| self.nodes.contains_key(&keeper));
        let has_right_clock = self.wrong_clock != Some(self.albums[name].publisher);
        // Without consent, a node posts to no keeper that is its first relay. It cannot avoid those if most candidates are keepers.
        let first_relays = self.nodes.len().saturating_sub(2);
        let may_be_first_relay =
            later == Some(true) && self.nodes.len() >= ENOUGH_MEMBERS && 2 * KEEPERS.len() > first_relays;
        let can_tell = has_right_clock && (later.is_none() || has_all_keepers) && !may_be_first_relay;
        if can_tell && self.nodes.len() >= ENOUGH_MEMBERS {
            self.note(name, Fact::UnpublishedCalmly { is_confirmed });
        }
        // A holder may miss batches, so only the end of the year is sure.
        let promised_at = if later == Some(true) { u64::MAX } else { self.now() };
        let gone_at = if can_tell || is_confirmed { Some(promised_at) } else { None };
        self.record_end(name, gone_at);
    }

    fn record_end(&mut self, name: &str, gone_at: Option<u64>) {
        self.albums.get_mut(name).unwrap().is_unpublished = true;
        self.note(name, Fact::Unpublished { gone_at });
    }

    /// Edits a file and deletes another, or deletes all. Half of the time, a new version follows.
    async fn change(&mut self, name: &str) {
        let folder = self.locate_album(name);
        let deleted = ["b.txt", "c.txt"][self.rng.random_range(0..2)];
        self.note(name, Fact::Changed);
        self.albums.get_mut(name).unwrap().is_current = false;
        self.write_file(name, "a.txt");
        let _is_gone =
            if self.rng.random_bool(0.3) { fs::remove_dir_all(&folder) } else { fs::remove_file(folder.join(deleted)) };
        self.albums.get_mut(name).unwrap().hashes.retain(|file, _| folder.join(file).exists());
        println!("{}: {name} has {:?}", self.now(), list_names(&folder));
        self.service(self.albums[name].publisher).publications.check_publications().await;
        if folder.exists() && self.rng.random() {
            self.publish(name, PublishRequest { again: true, ..PublishRequest::default() }).await;
        }
    }

    async fn save_copy(&mut self, keeper: usize, name: &str) {
        let number = self.count("a saved copy");
        let dir = self.dir.join(format!("saved{number}"));
        let request = SaveCopyRequest { target: name.to_owned(), dir: dir.display().to_string() };
        self.service(keeper).keeper.save_copy(request).await.unwrap_or_else(|problem| panic!("{name}: {problem}"));
        self.note(name, Fact::Saved(list_names(&dir.join(name))));
    }

    async fn adopt(&mut self, name: &str) {
        let keeper = KEEPERS.filter(|keeper| self.nodes.contains_key(keeper)).choose(&mut self.rng);
        let Some(keeper) = keeper.filter(|_| self.albums[name].adopted_by.is_none()) else { return };
        if self.service(keeper).keeper.adopt(AdoptRequest { target: name.to_owned() }).await.is_ok() {
            println!("{}: {keeper} adopts {name}", self.now());
            self.save_copy(keeper, name).await;
            self.albums.get_mut(name).unwrap().adopted_by = Some(keeper);
        }
    }

    /// Lets the watcher fetch an album.
    async fn fetch(&mut self, name: &str) {
        let number = self.count("a download");
        let to = self.dir.join(format!("fetched{number}"));
        let result = self.nodes[&WATCHER].get(&self.albums[name].link, &to, |_, _| {}).await;
        println!("{}: get {name}: {:?}", self.now(), result.err().map(|problem| problem.message));
        let files: BTreeSet<_> = list_names(&to).intersection(&self.albums[name].files).cloned().collect();
        let is_dated = |file: &&String| {
            let date = to.join(file).metadata().unwrap().modified().unwrap().duration_since(UNIX_EPOCH).unwrap();
            date.as_secs().abs_diff(FILE_DATE) < 2 * DAY
        };
        let dated_files = files.iter().filter(is_dated).count();
        self.note(name, Fact::Fetched { files, dated_files });
        // The node would copy these files into its next download.
        let _has_none = fs::remove_dir_all(to);
    }

    /// Damages one byte of all saved choices of a node for a while.
    async fn damage_choices(&mut self, name: &str) {
        let publisher = self.albums[name].publisher;
        let service = self.service(publisher);
        let database = rusqlite::Connection::open(self.locate_data(publisher).join("neblo.sqlite")).unwrap();
        let rename = |names: [&str; 2]| {
            database
                .execute("UPDATE publications SET upkeep = replace(upkeep, ?1, ?2) WHERE instr(upkeep, ?1)", names)
                .unwrap()
        };
        self.watch(5).await;
        let damaged = rename(["no_dates", "no_datez"]);
        service.publications.check_publications().await;
        let is_counted = service.report_status().await.unwrap().unreadable_publications == damaged;
        let listed = service.publications().await.unwrap();
        let is_explained =
            listed.iter().all(|listed| listed.reason.as_ref().is_some_and(|reason| reason.contains("cannot be read")));
        self.fetch(name).await;
        let is_untouched = rename(["no_datez", "no_dates"]) == damaged;
        service.publications.check_publications().await;
        self.note(name, Fact::Damaged { is_held_back: is_counted && is_explained && is_untouched });
    }

    /// Removes a publisher right after she has published, and lets her node hear of it.
    async fn remove(&mut self, publisher: usize) {
        let way = self.choose_way();
        self.create_album(publisher, way).await;
        self.nodes[&WATCHER].remove(&self.codes[publisher]).await.unwrap();
        self.watch(40).await;
        let now = self.now();
        println!("{now}: {publisher} is removed");
        for name in self.list_albums(|album| album.publisher == publisher && !album.is_unpublished) {
            self.record_end(&name, Some(now));
        }
        self.nodes.remove(&publisher).unwrap().leave().await;
        self.away_until.insert(publisher, u64::MAX);
    }

    async fn act(&mut self) {
        let Some(publisher) = PUBLISHERS.filter(|node| self.nodes.contains_key(node)).choose(&mut self.rng) else {
            return;
        };
        let own = self.list_albums(|album| album.publisher == publisher && !album.is_unpublished && !album.is_spared);
        let way = self.choose_way();
        let name = match own.into_iter().choose(&mut self.rng).filter(|_| self.rng.random_bool(0.7)) {
            Some(name) => name,
            None => self.create_album(publisher, way).await,
        };
        match self.rng.random_range(0..20) {
            _ if self.albums[&name].is_unpublished => {}
            0..5 => self.unpublish(&name).await,
            5..10 => self.change(&name).await,
            10..15 => self.adopt(&name).await,
            15 => self.damage_choices(&name).await,
            16 if publisher == REMOVED => self.remove(publisher).await,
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
        self.cause_accident();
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
        self.watch(20).await;
        let gone = self.list_albums(|album| album.is_unpublished && !album.link.is_empty());
        if let Some(name) = gone.into_iter().choose(&mut self.rng).filter(|_| self.rng.random_bool(0.3)) {
            self.fetch(&name).await;
        }
        for _ in 0..3 {
            self.act().await;
        }
        self.hang_drive().await;
    }

    /// All meet for three batches. Each publisher once comes early and trusts a small circle, which ends her waits at once.
    async fn settle(&mut self) {
        for (early, lasts) in [(3..5, 40), (5..6, 40), (PUBLISHERS, WAIT_AFTER_RESTART + 20)] {
            self.sleep_until(BatchSchedule::default().find_next(self.now() + 600) - 40).await;
            let remains = |node: &usize| self.away_until.get(node) != Some(&u64::MAX);
            let (early, late): (Vec<_>, Vec<_>) =
                (1..PUBLISHERS.end).filter(remains).partition(|node| early.contains(node));
            self.start(WATCHER, 0).await;
            for node in early {
                self.start(node, 0).await;
                self.service(node).set_consent(true).await.unwrap();
                self.watch(8).await;
            }
            for node in late {
                self.start(node, 0).await;
            }
            self.watch(lasts).await;
        }
        let rows = self.nodes[&WATCHER].handle().follow_rows().list();
        let listed: BTreeSet<_> =
            rows.iter().filter_map(|row| Some(Metadata::decode(&row.payload).ok()?.name)).collect();
        for name in self.list_albums(|_| true) {
            self.note(&name, Fact::Settled { is_listed: listed.contains(&name) });
        }
        for name in self.list_albums(|album| !album.is_unpublished) {
            if self.albums[&name].is_current {
                self.fetch(&name).await;
            }
            if let Some(keeper) = self.albums[&name].adopted_by {
                self.save_copy(keeper, &name).await;
            }
        }
    }

    /// Founds the circle, and does each rare thing once. The albums of that day stay as they are.
    async fn play_first_day(&mut self) {
        for node in 0..PUBLISHERS.end {
            self.start(node, 0).await;
        }
        for keeper in KEEPERS {
            self.service(keeper).keeper.configure(KeepRequest::new(Some(100_000_000), None)).await.unwrap();
        }
        self.watch(10).await;
        for publisher in PUBLISHERS.cycle().take(4) {
            self.share_film(publisher).await;
        }
        for (publisher, way) in PUBLISHERS.zip([Way::AtOnce, Way::Later, Way::WithoutCopies]) {
            let name = self.create_album(publisher, way).await;
            if way == Way::AtOnce {
                self.damage_choices(&name).await;
                self.adopt(&name).await;
            }
            self.albums.get_mut(&name).unwrap().is_spared = true;
        }
        self.prepare_accidents().await;
    }
}

pub(super) async fn play(net: &Testnet, days: u64) -> History {
    let root = tempfile::tempdir().unwrap();
    // A node searches three levels above a deleted folder. The machine's other files must not change the story.
    let dir = root.path().join("1").join("2").join("3");
    fs::create_dir_all(&dir).unwrap();
    let in_memory = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
    let mut year = Year {
        net,
        rng: StdRng::seed_from_u64(net.seed()),
        drive_without_id: in_memory.path().join("1").join("2").join("3"),
        data_dirs: (0..PUBLISHERS.end).map(|node| dir.join(format!("node-{node}"))).collect(),
        dir,
        machines: Vec::new(),
        codes: Vec::new(),
        nodes: BTreeMap::new(),
        skipped: 0,
        away_until: BTreeMap::new(),
        albums: BTreeMap::new(),
        counts: BTreeMap::new(),
        history: History::new(),
        wrong_clock: None,
        seen_keys: BTreeSet::new(),
    };
    year.play_first_day().await;
    while year.skipped < days * DAY {
        year.play_session().await;
    }
    year.settle().await;
    year.survey();
    year.history
}
