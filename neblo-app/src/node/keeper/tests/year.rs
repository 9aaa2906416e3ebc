//! A year of a keeper in a second: absences, wrong clocks, edits, renames, damage, full and missing disks, kills and reinstalls.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

use rand::{RngExt, SeedableRng, rngs::Xoshiro256PlusPlus, seq::IndexedRandom};

use super::lab::{FIRST_DAY, File, Lab, list_below};
use crate::{
    formats::metadata::lease::LeaseId,
    frontend::api::KeptState,
    node::keeper::choices::adopt_named,
    storage::{
        content::{MAX_SMALL, Root},
        kept_files::{CAPACITY, estimate_space},
    },
};

const ALBUMS: usize = 8;

/// The world, and what its people may rely on. It knows nothing of the keeper's decisions.
struct Year {
    lab: Lab,
    rng: Xoshiro256PlusPlus,
    day: u32,
    size: u64,
    /// Where the keeper's disk is mounted, and whether it is there.
    disk: PathBuf,
    is_plugged: bool,
    /// The versions that were reported as kept, each with the last day of a lease that the keeper has seen.
    promised: BTreeMap<LeaseId, u32>,
    withdrawn: BTreeSet<Root>,
    unpublished: BTreeSet<usize>,
    adopted: BTreeSet<usize>,
    /// The day on which each publisher returns.
    away_until: [u32; ALBUMS],
    /// How often each thing has happened.
    counts: BTreeMap<&'static str, usize>,
}

impl Year {
    fn start(seed: u64) -> Self {
        let lab = Lab::start();
        let (disk, size) = (lab.make_folder("disk"), if seed.is_multiple_of(2) { 1 << 30 } else { 2_000_000 });
        lab.keep(size, Some(&disk)).unwrap();
        let (promised, withdrawn, unpublished, adopted, away_until, counts) = Default::default();
        let (rng, day) = (Xoshiro256PlusPlus::seed_from_u64(seed), FIRST_DAY);
        Self {
            lab,
            rng,
            day,
            size,
            disk,
            is_plugged: true,
            promised,
            withdrawn,
            unpublished,
            adopted,
            away_until,
            counts,
        }
    }

    fn happens(&mut self, what: &'static str, times_a_year: u32) -> bool {
        let happens = self.rng.random_ratio(times_a_year, 365);
        *self.counts.entry(what).or_default() += usize::from(happens);
        happens
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn draw_file(&mut self) -> std::sync::Arc<File> {
        let len = if self.rng.random_ratio(1, 25) { MAX_SMALL as usize + 1 } else { self.rng.random_range(1..60_000) };
        File::random(self.rng.random(), len)
    }

    fn draw_folder(&mut self) -> PathBuf {
        self.lab.dir.path().join(format!("place {}", self.rng.random::<u64>()))
    }

    fn run_publishers(&mut self) {
        if self.lab.albums.len() < ALBUMS && (self.lab.albums.len() < 2 || self.happens("a new album", 10)) {
            let files = [self.draw_file(), self.draw_file(), self.draw_file()];
            self.lab.publish(&files.each_ref());
        }
        for album in 0..self.lab.albums.len() {
            if self.happens("a publisher's absence", 8) {
                self.away_until[album] = self.day + self.rng.random_range(1..70);
            }
            let is_online = self.day >= self.away_until[album] && !self.unpublished.contains(&album);
            self.lab.albums[album].is_offered = is_online && self.rng.random_bool(0.6);
            if !self.lab.albums[album].is_offered {
                continue;
            }
            let mut files = self.lab.albums[album].latest().files.clone();
            if self.happens("an added file", 12) && files.len() < 6 {
                files.push(self.draw_file());
                self.lab.change(album, files, &[]);
            } else if self.happens("an edit", 12) {
                files[0] = self.draw_file();
                self.lab.change(album, files, &[]);
            } else if self.happens("a rename", 6) {
                self.lab.change(album, files, &[]);
            } else if self.happens("a deleted file", 10) && files.len() > 1 {
                let deleted = files.pop().unwrap().root();
                self.withdrawn.insert(deleted);
                self.lab.change(album, files, &[deleted]);
            } else if self.happens("an unpublished album", 1) {
                self.unpublished.insert(album);
                self.withdrawn.extend(self.lab.list_files(album).iter().map(|file| file.root()));
                self.lab.revoke(album, true);
                continue;
            }
            let error = if self.happens("a publisher's wrong clock", 6) { self.draw_error() } else { 0 };
            self.lab.renew(album, self.day.saturating_add_signed(error));
            self.lab.albums[album].is_offered = !self.happens("a closed lid", 40);
        }
    }

    fn draw_error(&mut self) -> i32 {
        *[-20_000, -365, -20, 20, 45, 365, 4_000].choose(&mut self.rng).unwrap()
    }

    fn plug(&mut self, is_plugged: bool) {
        let drawer = self.lab.dir.path().join("drawer");
        match (std::mem::replace(&mut self.is_plugged, is_plugged), is_plugged) {
            // The bare mount point stays.
            (true, false) => fs::rename(&self.disk, drawer).and_then(|()| fs::create_dir(&self.disk)).unwrap(),
            (false, true) => fs::remove_dir(&self.disk).and_then(|()| fs::rename(drawer, &self.disk)).unwrap(),
            _ => {}
        }
    }

    fn name_disk(&mut self) {
        if let Err(problem) = self.lab.keep(self.size, Some(&self.disk)) {
            panic!("{problem}");
        }
    }

    /// Lets something happen to a keeper that runs and has its disk.
    fn run_accident(&mut self) {
        if self.happens("a kill", 15) {
            self.lab.restart();
        } else if self.happens("a keeper's wrong clock", 8) {
            self.lab.stop();
            self.lab.today = self.day.saturating_add_signed(self.draw_error());
            self.lab.restart();
            self.run_round();
            self.lab.today = self.day;
            if self.rng.random() {
                self.lab.restart();
            }
        } else if self.happens("a lost database", 3) {
            self.lab.lose_database();
            self.lab.restart();
            self.name_disk();
        } else if self.happens("a new computer", 3) {
            self.lab.install(&format!("computer {}", self.day));
            self.name_disk();
        } else if self.happens("a disk at a new place", 3) {
            let place = self.draw_folder();
            fs::rename(&self.disk, &place).unwrap();
            self.disk = place;
            self.name_disk();
        } else if self.happens("a move", 3) {
            let place = self.draw_folder();
            let old = std::mem::replace(&mut self.disk, place);
            fs::create_dir(&self.disk).unwrap();
            self.name_disk();
            assert_eq!(list_below(&old), [].into());
        } else if self.happens("a move without the old disk", 3) {
            let (old, drawer) = (self.disk.clone(), self.draw_folder());
            fs::rename(&old, &drawer).unwrap();
            self.disk = self.draw_folder();
            fs::create_dir(&self.disk).unwrap();
            self.name_disk();
            self.lab.run_round(3);
            fs::rename(&drawer, &old).unwrap();
        } else if self.happens("a backup", 6) {
            self.lab.back_up_database();
        } else if self.lab.locate_backup().exists() && self.happens("a restored backup", 6) {
            self.lab.restore_database();
            // The backup may know less room than the copies take now.
            self.lab.keep(1 << 30, Some(&self.disk)).unwrap();
            self.lab.run_round(0);
            if let Err(problem) = self.lab.keep(self.size, None) {
                // An adopted album has grown in that room.
                assert!(problem.message.contains("adopted"), "{problem}");
                self.size = 1 << 30;
            }
        } else if self.happens("an adoption", 2) {
            let album = self.rng.random_range(0..self.lab.albums.len());
            self.run_round();
            if adopt_named(self.lab.copies(), &format!("album {album}"), self.day).is_ok() {
                assert!(!self.unpublished.contains(&album), "a withdrawn album is adopted");
                self.adopted.insert(album);
            }
        }
    }

    /// Damages a file whose publisher is there, and lets the keeper find that after a power cut.
    fn damage_file(&mut self) {
        let is_kept = |album: &&super::lab::Album| {
            album.is_offered && self.lab.find_state(album.latest().id) == Some(KeptState::Kept)
        };
        let Some(version) = self.lab.albums.iter().find(is_kept).map(|album| album.latest().clone()) else { return };
        let file =
            version.files.iter().chain([&version.list]).collect::<Vec<_>>().choose(&mut self.rng).copied().unwrap();
        let mut bytes = file.bytes.clone();
        bytes[0] ^= 1;
        bytes.truncate(if self.rng.random() { 0 } else { usize::MAX });
        fs::write(self.lab.locate(version.id, file), bytes).unwrap();
        if self.rng.random() {
            self.lab.restart();
        } else {
            assert!(!self.lab.is_served(version.id, file));
        }
        self.lab.run_round(usize::MAX);
        self.count("a damaged file");
    }

    /// Returns whether all that the keeper has and is offered may exceed its room.
    fn may_lack_room(&self) -> bool {
        let measure = |album: &super::lab::Album| {
            let held = album.versions.iter().filter(|it| self.lab.copies().find(it.id).is_some());
            let files = held.chain([album.latest()]).flat_map(|it| it.files.iter().chain([&it.list]));
            let files: BTreeMap<_, _> =
                files.map(|file| (file.root(), estimate_space(file.bytes.len() as u64, 1))).collect();
            files.values().sum::<u64>()
        };
        self.lab.albums.iter().map(measure).sum::<u64>() > self.size.min(CAPACITY.get().unwrap_or(u64::MAX))
    }

    fn run_round(&mut self) {
        let (may_lack_room, budget) =
            (self.may_lack_room(), if self.happens("a broken download", 90) { 1 } else { usize::MAX });
        self.lab.run_round(budget);
        if self.is_plugged {
            self.check_promises(may_lack_room);
        } else {
            assert_eq!(list_below(&self.disk), [].into(), "it writes to the bare mount point");
            assert!(self.lab.copies().diagnose().is_some());
        }
    }

    fn check_promises(&mut self, may_lack_room: bool) {
        for album in 0..self.lab.albums.len() {
            let (versions, files) = (self.lab.albums[album].versions.clone(), self.lab.list_files(album));
            let latest = self.lab.albums[album].latest().clone();
            let is_seen = self.lab.albums[album].is_offered && self.lab.albums[album].sign().is_current(self.lab.today);
            for version in versions.iter().filter(|it| self.lab.find_state(it.id) == Some(KeptState::Kept)) {
                if version.id == latest.id {
                    self.promised.retain(|id, _| id.key != latest.id.key || *id == latest.id);
                }
                let last_day = self.promised.entry(version.id).or_default();
                if is_seen && version.id == latest.id && self.lab.today == self.day {
                    *last_day = latest.last_day;
                }
            }
            let retains_files = self.adopted.contains(&album) && !self.unpublished.contains(&album);
            for file in files.iter().filter(|file| self.withdrawn.contains(&file.root()) && !retains_files) {
                assert!(!self.lab.locate(latest.id, file).exists(), "a withdrawn file is on the disk");
            }
            for version in &versions {
                let is_held = self.lab.copies().find(version.id).is_some();
                for file in files.iter().filter(|_| is_held) {
                    let is_allowed = version.files.iter().any(|it| it.root() == file.root())
                        && !self.withdrawn.contains(&file.root());
                    assert!(is_allowed || !self.lab.is_served(version.id, file), "a withdrawn file is served");
                }
                let Some(last_day) = self.promised.get(&version.id).copied() else { continue };
                if !is_held && may_lack_room && !self.adopted.contains(&album) && !self.unpublished.contains(&album) {
                    self.promised.remove(&version.id);
                    self.count("an eviction");
                    continue;
                }
                let must_serve = self.lab.today <= last_day || self.adopted.contains(&album);
                for file in version.files.iter().filter(|file| !self.withdrawn.contains(&file.root())) {
                    assert!(self.lab.is_on_disk(version.id, file), "a kept file of album {album} is lost");
                    assert!(
                        !must_serve || self.lab.is_served(version.id, file),
                        "a kept file of album {album} is not served"
                    );
                }
                self.count(match self.lab.find_state(version.id) {
                    Some(KeptState::Ended) => "a day of an ended copy",
                    _ if version.id != latest.id => "a day of a changed copy",
                    _ => "a day of a kept copy",
                });
            }
        }
    }

    fn run_day(&mut self, off_until: &mut u32) {
        self.day += 1;
        self.lab.today = self.day;
        self.run_publishers();
        if self.lab.is_running() && self.happens("a keeper's absence", 4) {
            *off_until = self.day + self.rng.random_range(1..45);
            self.lab.stop();
        }
        if self.day < *off_until {
            return;
        }
        if !self.lab.is_running() {
            self.lab.restart();
        }
        let is_plugged = if self.is_plugged { !self.happens("a missing disk", 8) } else { self.rng.random_ratio(1, 4) };
        self.plug(is_plugged);
        if self.happens("a full disk", 15) {
            CAPACITY.set(Some(self.rng.random_range(0..1_500_000)));
        } else if self.is_plugged {
            self.run_round();
            self.run_accident();
        }
        self.run_round();
        if CAPACITY.take().is_none() && self.is_plugged && self.happens("a power cut", 12) {
            let may_lack_room = self.may_lack_room();
            self.damage_file();
            self.check_promises(may_lack_room);
        }
    }
}

/// Returns how often each thing has happened.
fn run_year(seed: u64) -> BTreeMap<&'static str, usize> {
    println!("seed {seed}");
    let (mut year, mut off_until) = (Year::start(seed), 0);
    (0..365).for_each(|_| year.run_day(&mut off_until));
    year.plug(true);
    year.lab.restart();
    year.run_round();
    year.counts
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_year_loses_nothing_that_was_kept_and_serves_nothing_that_is_withdrawn() {
    let read = |name, usual| std::env::var(name).map_or(usual, |text| text.parse().unwrap());
    let (first, mut counts) = (read("NEBLO_FIRST_SEED", 0), BTreeMap::<_, usize>::new());
    for (what, count) in (first..first + read("NEBLO_SEEDS", 4)).flat_map(run_year) {
        *counts.entry(what).or_default() += count;
    }
    println!("{counts:#?}");
    let outcomes = ["a damaged file", "an eviction", "a day of an ended copy", "a day of a changed copy"];
    assert!(counts.values().all(|count| *count > 0) && outcomes.iter().all(|it| counts.contains_key(it)));
}
