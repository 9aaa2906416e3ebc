//! Observers pool what they see, and guess the author of each message.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::rngs::StdRng;

use crate::network::{Message, Stream};

/// An exit's longest wait before it publishes.
const EXIT_WAIT: Duration = Duration::from_secs(2);

/// The nodes that observers suspect equally.
type Suspects = Vec<usize>;

pub(crate) struct Observers {
    is_observer: Vec<bool>,
    /// The other nodes.
    honest: Suspects,
    /// Those of them whose first relay is no observer either.
    unwatched: Suspects,
}

impl Observers {
    /// Draws a share of the nodes. Any of them may be a leader, a relay or an exit.
    pub(crate) fn draw(first_relays: &[Option<usize>], share: f64, rng: &mut StdRng) -> Self {
        let nodes = first_relays.len();
        let mut is_observer = vec![false; nodes];
        for node in rand::seq::index::sample(rng, nodes, (share * nodes as f64).round() as usize) {
            is_observer[node] = true;
        }
        let honest: Suspects = (0..nodes).filter(|node| !is_observer[*node]).collect();
        let is_unwatched = |node: &usize| first_relays[*node].is_none_or(|relay| !is_observer[relay]);
        let unwatched = honest.iter().copied().filter(is_unwatched).collect();
        Self { is_observer, honest, unwatched }
    }

    fn list_honest<'a>(&self, messages: &'a [Message]) -> impl Iterator<Item = (&'a Message, Suspects)> {
        let is_seen =
            |message: &&Message| message.stream.as_ref().is_some_and(|stream| self.is_observer[stream.first_relay]);
        let of_honest = messages.iter().filter(|message| !self.is_observer[message.author]);
        // The streams that observers have relayed as first relays, without knowing to which exit.
        let mut unlinked: Vec<(Duration, usize)> = Vec::new();
        for message in of_honest.clone().filter(is_seen) {
            let stream = message.stream.iter().filter(|stream| !self.is_linked(stream));
            unlinked.extend(stream.map(|stream| (stream.sent_at, message.author)));
        }
        of_honest.map(move |message| match &message.stream {
            Some(stream) => (message, self.guess_by_streams(message.author, stream, &unlinked)),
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

    fn is_linked(&self, stream: &Stream) -> bool {
        stream.linkers.iter().any(|node| self.is_observer[*node])
    }

    /// A first relay knows who has sent a stream, and when. The observers are also told when each message was published.
    ///
    /// If they can follow the stream to its exit, they know whether they have seen its start. Otherwise, all streams that they have seen during
    /// the exit's wait are suspects.
    fn guess_by_streams(&self, author: usize, stream: &Stream, unlinked: &[(Duration, usize)]) -> Suspects {
        let is_seen = self.is_observer[stream.first_relay];
        if self.is_linked(stream) {
            return if is_seen { vec![author] } else { self.unwatched.clone() };
        }
        // The window is only as long as the wait, and always has the true stream. That is better than observers could place it.
        let start = stream.published_at.saturating_sub(EXIT_WAIT).min(stream.sent_at);
        let in_window = unlinked.iter().filter(|(sent_at, _)| (start..=start + EXIT_WAIT).contains(sent_at));
        let suspects: Suspects = in_window.map(|(_, author)| *author).collect();
        if suspects.is_empty() { self.unwatched.clone() } else { suspects }
    }

    /// Returns the expected number of right guesses, and the number of messages. Each message is judged alone.
    pub(crate) fn judge_each(&self, messages: &[Message]) -> (f64, usize) {
        let judge = |(message, suspects): (&Message, Suspects)| {
            suspects.iter().filter(|suspect| **suspect == message.author).count() as f64 / suspects.len() as f64
        };
        self.list_honest(messages).map(judge).fold((0.0, 0), |(named, count), chance| (named + chance, count + 1))
    }

    /// Does the same for each author's last message. The observers know which messages have one author, and add up their guesses.
    pub(crate) fn judge_linked(&self, messages: &[Message]) -> (f64, usize) {
        let mut votes: BTreeMap<usize, Vec<f64>> = BTreeMap::new();
        for (message, suspects) in self.list_honest(messages) {
            let votes = votes.entry(message.author).or_insert_with(|| vec![0.0; self.is_observer.len()]);
            suspects.iter().for_each(|suspect| votes[*suspect] += 1.0 / suspects.len() as f64);
        }
        let judge = |(author, votes): (&usize, &Vec<f64>)| {
            let most = votes.iter().copied().fold(0.0, f64::max);
            let leading: BTreeSet<usize> = (0..votes.len()).filter(|node| votes[*node] > most - 1e-9).collect();
            if leading.contains(author) { 1.0 / leading.len() as f64 } else { 0.0 }
        };
        (votes.iter().map(judge).sum(), votes.len())
    }
}
