//! Draws the sessions of a publisher, and what its user, its keepers and its circle do.

use libp2p::{PeerId, identity::Keypair};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use super::super::{Choices, Ending, Event, Later, Lessor, Situation, Version};
use super::checker::{Fact, History};
use super::publisher::{Publisher, START, Source};
use super::{DAY, HOUR, MINUTE};
use crate::{
    formats::metadata::Metadata,
    node::context::{comeback::Attendance, session::Session},
    storage::{
        content::Fingerprint,
        store::{Publication, PublicationState},
    },
};

const SESSIONS: usize = 8;
const CHANGED_SOURCES: [Source; 5] =
    [Source::OneFileEdited, Source::AllEdited, Source::OneFileDeleted, Source::AllDeleted, Source::DriveRemoved];

struct Story {
    publisher: Publisher,
    rng: StdRng,
    keepers: Vec<PeerId>,
    members: u8,
}

pub(super) fn create_version(is_later: bool, rng: &mut StdRng) -> Version {
    let today = (START / DAY) as u32;
    let mut lessor = (is_later || rng.random_bool(0.8)).then(|| Lessor::issue(None, today, rng));
    lessor.iter_mut().for_each(|lessor| lessor.later = is_later.then_some(Later { allow_weak: false, batch: None }));
    let publication = Publication {
        row: 1,
        metadata: Metadata::collection("album".to_owned(), rng.random(), 100, 1_000),
        path: "album".into(),
        copy: None,
        fingerprint: Fingerprint { len: 0, mtime_ns: 0 },
        patch: None,
        secret_key: rng.random(),
        expiry_day: Situation::choose_last_day(today),
        created: 0,
        state: PublicationState::Published,
        allow_weak: false,
    };
    let choices = Choices { is_later, no_copies: lessor.is_none(), ..Choices::default() };
    Version { publication, choices, lessor, original: None, place: None, is_unreadable: false }
}

pub(super) fn play(seed: u64) -> History {
    let mut rng = StdRng::seed_from_u64(seed);
    let history = History { is_for_later: rng.random_bool(0.25), allows_weak: rng.random_bool(0.3), facts: Vec::new() };
    let version = create_version(history.is_for_later, &mut rng);
    let publisher = Publisher::new(version, history, StdRng::from_rng(&mut rng));
    let create_keeper = |number| Keypair::ed25519_from_bytes([number; 32]).unwrap().public().to_peer_id();
    let keepers = (0..rng.random_range(1..=2)).map(create_keeper).collect();
    let mut story = Story { publisher, rng, keepers, members: 0 };
    story.join(true);
    story.publisher.note(Fact::Published);
    story.publisher.apply(Event::Published);
    for _ in 0..SESSIONS {
        story.play_session();
        story.stay_away();
    }
    story.publisher.run(MINUTE);
    story.end();
    story.publisher.history
}

impl Story {
    fn choose<T: Copy>(&mut self, options: &[T]) -> T {
        *options.choose(&mut self.rng).unwrap()
    }

    fn update_members(&mut self) {
        let now = self.publisher.to_instant(self.publisher.time);
        if let Attendance::Here(session) = &mut self.publisher.attendance {
            session.update_members((0..self.members).map(|member| vec![member]).collect(), now);
        }
    }

    fn join(&mut self, was_here_lately: bool) {
        self.members = self.choose(&[2, 3, 4, 4, 5, 5, 6, 6]);
        let publisher = &mut self.publisher;
        publisher.keepers.listed = self.keepers.iter().copied().collect();
        publisher.keepers.present = self.keepers.iter().copied().filter(|_| self.rng.random_bool(0.7)).collect();
        publisher.refusing.clear();
        publisher.loaded_at = None;
        let session = Session::begin(self.rng.random(), publisher.to_instant(publisher.time), was_here_lately);
        publisher.attendance = Attendance::Here(session);
        let is_listed = publisher.listed.contains_key(&publisher.saved.publication.secret_key);
        let had_row = !publisher.history.is_for_later && !publisher.record.is_kept();
        let has_lost_row = was_here_lately && had_row && !is_listed && publisher.source == Source::Whole;
        publisher.note(Fact::Joined { members: self.members.into(), has_lost_row });
        publisher.list_offers();
        self.update_members();
    }

    /// Lets the node stop or sleep, and return.
    fn stay_away(&mut self) {
        let time = self.choose(&[MINUTE, 10 * HOUR, 10 * HOUR, 3 * DAY, 12 * DAY, 25 * DAY]);
        let is_long = time > 10 * DAY;
        let has_stopped = self.rng.random_bool(0.7);
        if self.rng.random_bool(0.3) {
            self.change_source();
        }
        let publisher = &mut self.publisher;
        publisher.note(Fact::Left);
        publisher.attendance = Attendance::Away;
        publisher.time += time;
        if has_stopped {
            publisher.restart();
        } else if is_long {
            publisher.attendance = Attendance::LongAway;
        }
        // The threat model names the exception: a sleeping node keeps its offers, and cannot know that all others were off.
        if is_long || has_stopped && self.rng.random() {
            publisher.listed.clear();
        }
        publisher.apply(Event::Left);
        let is_unchanged = (publisher.source != Source::DriveRemoved).then_some(publisher.source == Source::Whole);
        publisher.apply(Event::Looked { is_unchanged });
        self.join(!is_long);
        let publisher = &mut self.publisher;
        publisher.run(self.rng.random_range(0..=5));
        let is_listed = publisher.listed.contains_key(&publisher.saved.publication.secret_key);
        publisher.apply(Event::Joined { is_listed });
    }

    fn change_source(&mut self) {
        let is_whole = self.publisher.source == Source::Whole;
        self.publisher.source = if is_whole { self.choose(&CHANGED_SOURCES) } else { Source::Whole };
        self.publisher.note(Fact::SourceChanged);
    }

    fn play_session(&mut self) {
        for _ in 0..self.rng.random_range(1..=3) {
            let longest = self.choose(&[MINUTE, 20 * MINUTE, 3 * HOUR]);
            self.publisher.run(self.rng.random_range(1..longest));
            self.act();
        }
        let rest = self.choose(&[MINUTE, 40 * MINUTE, 150 * MINUTE]);
        self.publisher.run(rest);
    }

    fn act(&mut self) {
        let keeper = *self.keepers.choose(&mut self.rng).unwrap();
        let publisher = &mut self.publisher;
        // Such a lease gives way to a new one, which needs a row.
        let has_lost_files = publisher.saved.lessor.as_ref().is_some_and(|lessor| lessor.is_changed);
        match self.rng.random_range(0..16) {
            0..3 => {
                self.members += 1;
                publisher.note(Fact::NewcomerJoined { members: self.members.into() });
                self.update_members();
            }
            3..6 => {
                if !publisher.keepers.present.remove(&keeper) {
                    publisher.keepers.present.insert(keeper);
                }
                publisher.note(Fact::KeepersChanged);
            }
            6..9 if publisher.describe_rest().is_covered && !has_lost_files => {
                publisher.refusing.clone_from(&publisher.keepers.present);
                publisher.copies.retain(|(keeper, _), _| !publisher.refusing.contains(keeper));
                publisher.note(Fact::KeeperRefused);
                publisher.run(self.rng.random_range(HOUR..8 * HOUR));
            }
            9 => self.change_source(),
            10..12 if publisher.source != Source::Whole => self.change_source(),
            12 => {
                publisher.note(Fact::Published);
                publisher.apply(Event::FollowChosen(true));
            }
            13 => {
                publisher.saved.is_unreadable = true;
                publisher.run(MINUTE);
                publisher.saved.is_unreadable = false;
                publisher.note(Fact::Repaired);
                publisher.can_announce = self.rng.random_bool(0.3);
                publisher.run(self.rng.random_range(1..HOUR));
                publisher.can_announce = true;
            }
            _ => {}
        }
    }

    /// Lets the user unpublish it, perhaps after a removal from the circle.
    fn end(&mut self) {
        let publisher = &mut self.publisher;
        if self.rng.random_bool(0.2) {
            publisher.attendance = Attendance::Removed;
            publisher.note(Fact::Removed);
            publisher.run(MINUTE);
        } else if self.rng.random() {
            publisher.note(Fact::BatchDeclined);
            publisher.apply(Event::BatchDeclined);
        }
        publisher.apply(Event::Ended(Some(Ending::Unpublished)));
        // The notice of an earlier run has a key that nobody has saved. It leads to no file.
        let rows_left = publisher.offers.len() + publisher.listed.values().filter(|is_notice| !**is_notice).count();
        publisher.note(Fact::Unpublished { rows_left, copies_left: publisher.copies.len() });
    }
}
