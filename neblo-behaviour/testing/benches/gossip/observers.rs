//! Observers pool what they see, and guess the author of each message.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::StdRng;

use crate::network::{Flight, Message, Place};

/// The nodes that observers suspect equally.
type Suspects = Vec<usize>;

pub(crate) struct Observers<'a> {
    places: &'a [Place],
    is_observer: Vec<bool>,
    /// The other nodes.
    honest: Suspects,
    /// Those of them whose relays are no observers either.
    unwatched: Suspects,
}

impl<'a> Observers<'a> {
    /// Draws a share of the nodes. Any of them may be a relay or an exit.
    pub(crate) fn draw(places: &'a [Place], share: f64, rng: &mut StdRng) -> Self {
        let nodes = places.len();
        let mut is_observer = vec![false; nodes];
        for node in rand::seq::index::sample(rng, nodes, (share * nodes as f64).round() as usize) {
            is_observer[node] = true;
        }
        let honest: Suspects = (0..nodes).filter(|node| !is_observer[*node]).collect();
        let is_unwatched = |node: &usize| places[*node].relays.iter().all(|relay| !is_observer[*relay]);
        let unwatched = honest.iter().copied().filter(is_unwatched).collect();
        Self { places, is_observer, honest, unwatched }
    }

    fn list_honest<'m>(&self, messages: &'m [Message]) -> impl Iterator<Item = (&'m Message, Suspects)> {
        let of_honest = messages.iter().filter(|message| !self.is_observer[message.author]);
        of_honest.map(|message| match &message.flight {
            Some(flight) => (message, self.guess_by_flight(message.author, flight)),
            None => (message, self.guess_by_first_spy(message)),
        })
    }

    /// The field's estimator: the first node from which any observer has heard the message.
    ///
    /// A stem that meets no observer hides its author among all, so the observers then guess blindly.
    fn guess_by_first_spy(&self, message: &Message) -> Suspects {
        let heard = if message.stem_hops > 0 { &message.arrivals[..message.stem_hops] } else { &message.arrivals };
        let first = heard.iter().find(|arrival| self.is_observer[arrival.node]);
        first.map_or_else(|| self.honest.clone(), |arrival| vec![arrival.from])
    }

    /// The observers match each flight that they see with its message, and know their position and everybody's neighbours.
    fn guess_by_flight(&self, author: usize, flight: &Flight) -> Suspects {
        let knows = |suspect: usize, node: usize| self.places[suspect].pool.contains(&node);
        // An author who has drawn herself as a relay stands in its place.
        let (first, last) = match flight.relays[..] {
            [first, last] => (first, last),
            [last] => (author, last),
            _ => (author, author),
        };
        if self.is_observer[first] {
            vec![author]
        } else if self.is_observer[last] {
            self.honest.iter().copied().filter(|suspect| knows(*suspect, first) && knows(*suspect, last)).collect()
        } else if self.is_observer[flight.exit] {
            self.unwatched.iter().copied().filter(|suspect| knows(*suspect, last)).collect()
        } else {
            self.unwatched.clone()
        }
    }

    /// Returns the expected number of right guesses, and the number of messages. Each message is judged alone.
    pub(crate) fn judge_each(&self, messages: &[Message]) -> (f64, usize) {
        let judge = |(message, suspects): (&Message, Suspects)| {
            suspects.iter().filter(|suspect| **suspect == message.author).count() as f64 / suspects.len() as f64
        };
        self.list_honest(messages).map(judge).fold((0.0, 0), |(named, count), chance| (named + chance, count + 1))
    }

    /// Does the same for each author's last message. The observers know which messages have one author, and add up their guesses.
    ///
    /// With `rules_out_exits`, they also clear each node that has handed one of those messages to gossipsub.
    pub(crate) fn judge_linked(&self, messages: &[Message], rules_out_exits: bool) -> (f64, usize) {
        let mut votes: BTreeMap<usize, Vec<f64>> = BTreeMap::new();
        for (message, suspects) in self.list_honest(messages) {
            let votes = votes.entry(message.author).or_insert_with(|| vec![0.0; self.is_observer.len()]);
            suspects.iter().for_each(|suspect| votes[*suspect] += 1.0 / suspects.len() as f64);
            if rules_out_exits {
                votes[message.find_publisher()] = f64::NEG_INFINITY;
            }
        }
        let judge = |(author, votes): (&usize, &Vec<f64>)| {
            let most = votes.iter().copied().fold(0.0, f64::max);
            let leading: BTreeSet<usize> = (0..votes.len()).filter(|node| votes[*node] > most - 1e-9).collect();
            if leading.contains(author) { 1.0 / leading.len() as f64 } else { 0.0 }
        };
        (votes.iter().map(judge).sum(), votes.len())
    }
}
