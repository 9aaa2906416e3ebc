//! A role's view of one path, and its best guess at the owner.

use std::collections::BTreeMap;

/// The leader of each circle. Its own paths are left out, so it is nobody's suspect.
pub(super) const LEADER: u32 = 0;

/// A relay's place on a path, as the frames of path setup show it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    pub(super) previous: u32,
    pub(super) relay: u32,
    pub(super) next: u32,
    /// The count that came from `previous`.
    pub(super) left: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Position {
    First,
    Middle,
    Last,
}

#[derive(Clone, Debug)]
pub(super) struct Path {
    pub(super) seed: u64,
    pub(super) owner: u32,
    pub(super) places: Vec<Place>,
    /// The first relay of each member.
    pub(super) first_relays: BTreeMap<u32, u32>,
}

impl Path {
    pub(super) fn last_relay(&self) -> u32 {
        self.places[self.places.len() - 1].relay
    }

    /// Returns the first position of a member. One that gets the count 1 straight from the owner is the last relay.
    pub(super) fn find_position(&self, member: u32) -> Option<Position> {
        self.find_place(member).map(|place| match place.left {
            1 => Position::Last,
            _ if member == self.places[0].relay => Position::First,
            _ => Position::Middle,
        })
    }

    fn find_place(&self, member: u32) -> Option<&Place> {
        self.places.iter().find(|place| place.relay == member)
    }

    /// Returns what a member sees as a relay. With `sees_last`, it also sees the last relay, as leaders and other ends do.
    pub(super) fn show_to(&self, member: u32, sees_last: bool) -> Sight {
        let place = self.find_place(member);
        let marks = self.first_relays.keys().filter(|suspect| **suspect != member).map(|&suspect| {
            let mark = Mark {
                is_previous: place.is_some_and(|place| place.previous == suspect),
                is_next: place.is_some_and(|place| place.next == suspect),
                is_last: sees_last && self.last_relay() == suspect,
                name: None,
            };
            (suspect, mark)
        });
        let situation = place.map_or(Vec::new(), |place| vec![place.left.into(), (place.next == LEADER).into()]);
        Sight { seed: self.seed, owner: self.owner, member, situation, marks: marks.collect() }
    }
}

/// The features that tell a suspect from the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Mark {
    is_previous: bool,
    is_next: bool,
    is_last: bool,
    name: Option<u32>,
}

/// One member's view of one path.
#[derive(Clone, Debug)]
pub(super) struct Sight {
    seed: u64,
    owner: u32,
    member: u32,
    /// All that it sees besides the marks.
    situation: Vec<u32>,
    marks: BTreeMap<u32, Mark>,
}

impl Sight {
    /// Adds the number of links behind the last relay, which a clock can tell.
    pub(super) fn with_length(mut self, path: &Path) -> Self {
        self.situation.push(path.places.len() as u32);
        self
    }

    /// Lets the member tell all others apart, so that it learns the effect of their lines and routers.
    pub(super) fn with_names(mut self) -> Self {
        self.situation.push(self.member);
        self.situation.extend(self.marks.iter().filter(|(_, mark)| mark.is_previous || mark.is_last).map(|(it, _)| it));
        self.marks.iter_mut().for_each(|(suspect, mark)| mark.name = Some(*suspect));
        self
    }
}

/// For each situation and mark: how often a suspect had it, and how often that was the owner.
struct Experience<'a>(BTreeMap<(&'a [u32], Mark), (f64, f64)>);

impl<'a> Experience<'a> {
    fn gather(sights: impl Iterator<Item = &'a Sight>) -> Self {
        let mut counts = BTreeMap::<_, (f64, f64)>::new();
        for sight in sights {
            for (suspect, mark) in &sight.marks {
                let (all, owners) = counts.entry((&sight.situation[..], *mark)).or_default();
                (*all, *owners) = (*all + 1.0, *owners + f64::from(*suspect == sight.owner));
            }
        }
        Self(counts)
    }

    fn rate(&self, sight: &'a Sight, suspect: u32) -> f64 {
        self.0.get(&(&sight.situation[..], sight.marks[&suspect])).map_or(0.0, |(all, owners)| owners / all)
    }

    /// Returns the chance that the member names the owner, if it draws among the likeliest suspects.
    fn guess(&self, sight: &'a Sight) -> f64 {
        let best = sight.marks.keys().map(|suspect| self.rate(sight, *suspect)).fold(0.0, f64::max);
        let likeliest: Vec<_> = sight.marks.keys().filter(|suspect| self.rate(sight, **suspect) == best).collect();
        f64::from(likeliest.contains(&&sight.owner)) / likeliest.len() as f64
    }
}

/// How well a role guesses from its observations.
#[derive(Clone, Copy, Debug)]
pub(super) struct Guess {
    /// Share of the paths whose owner it names. It learns from half of the seeds, and guesses in the others.
    pub(super) chance: f64,
    /// Fewest suspects that it is ever left with.
    pub(super) suspects: usize,
    /// Whether it can rule out anybody but its previous hop.
    pub(super) rules_out_strangers: bool,
}

/// Judges the sights of a role. `None` if nobody has that role.
pub(super) fn judge(sights: &[Sight]) -> Option<Guess> {
    let halves = [0, 1].map(|half| Experience::gather(sights.iter().filter(|sight| sight.seed % 2 != half)));
    let right: f64 = sights.iter().map(|sight| halves[sight.seed as usize % 2].guess(sight)).sum();
    let all = Experience::gather(sights.iter());
    let count_suspects = |sight| list_suspects(&all, sight).count();
    let rules_out_strangers = sights
        .iter()
        .any(|sight| sight.marks.iter().any(|(suspect, mark)| !mark.is_previous && all.rate(sight, *suspect) == 0.0));
    let suspects = sights.iter().map(count_suspects).min()?;
    Some(Guess { chance: right / sights.len() as f64, suspects, rules_out_strangers })
}

fn list_suspects<'a>(experience: &Experience<'a>, sight: &'a Sight) -> impl Iterator<Item = u32> {
    sight.marks.keys().copied().filter(move |suspect| experience.rate(sight, *suspect) > 0.0)
}

/// Returns the share of these sights with one suspect left, if a member also rules out those whose first relay it is.
pub(super) fn share_known_by_elimination(sights: &[(&Path, Sight)]) -> f64 {
    let all = Experience::gather(sights.iter().map(|(_, sight)| sight));
    let known = sights.iter().filter(|(path, sight)| {
        list_suspects(&all, sight).filter(|suspect| path.first_relays[suspect] != sight.member).count() == 1
    });
    known.count() as f64 / sights.len() as f64
}
