//! Lets nodes publish and download from each other, and shows the results in a table.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use crate::harness::choose_deadline;
use crate::nodes::{Fetched, Net, Published, do_at_once};
use crate::router::Kind;

/// Size of the files.
const LEN: usize = 1 << 20;
/// Number of concurrent commands.
const AT_ONCE: usize = 6;
/// Time limit of a command.
const LONGEST: Duration = Duration::from_secs(20);

/// Results of an exchange. Nodes are identified by number.
#[derive(Debug)]
pub(crate) struct Exchange {
    kinds: Vec<Kind>,
    ready: Vec<Option<Duration>>,
    published: Vec<Result<Published, String>>,
    fetched: Vec<Download>,
    /// Frames that each node sent from its start to the end of the last download. `None` for a node that has ended.
    pub(crate) frames: Vec<Option<u64>>,
    /// The last message of each node.
    last_words: Vec<String>,
}

#[derive(Debug)]
struct Download {
    requester: usize,
    publisher: usize,
    fetched: Fetched,
}

impl Exchange {
    /// Waits until all nodes are ready and lets each publish a file. Then it downloads one for each of `pairs`
    /// (requester, publisher). In a benchmark, everything ends by `deadline`.
    pub(crate) fn run(net: &Net, pairs: &[(usize, usize)], ready_within: Duration, deadline: Instant) -> Self {
        let all = net.all();
        let ready = net.wait_ready(&all, ready_within);
        let soon = || choose_deadline(deadline.min(Instant::now() + LONGEST));
        let published = do_at_once(AT_ONCE, &all, |number| net.publish(*number, LEN, soon()));
        let fetched = do_at_once(AT_ONCE, pairs, |(requester, publisher)| {
            let fetched = match &published[*publisher] {
                Ok(file) => net.fetch(*requester, file, soon()),
                Err(_) => Fetched { first_byte: None, result: Err("there is nothing to fetch".to_owned()) },
            };
            Download { requester: *requester, publisher: *publisher, fetched }
        });
        let frames = all.iter().map(|number| net.count_frames(*number)).collect();
        let kinds = net.hosts.iter().map(|host| host.kind).collect();
        // Hints are indented below their message.
        let last_words = net.nodes.iter().map(|node| {
            let said = node.stderr();
            said.lines().rfind(|line| !line.starts_with(' ')).unwrap_or("nothing").to_owned()
        });
        let last_words = last_words.collect();
        Self { kinds, ready, published, fetched, frames, last_words }
    }

    /// Median and longest time to the first byte. A failed download counts as one that never starts.
    pub(crate) fn first_bytes(&self) -> [Option<Duration>; 2] {
        let times = first_bytes(self.fetched.iter());
        [self.fetched.len() / 2, self.fetched.len() - 1].map(|place| times.get(place).copied())
    }

    /// All failures, one line for each node or pair of kinds.
    pub(crate) fn failures(&self) -> Vec<String> {
        let name = |number: usize| format!("node {number} ({})", self.kinds[number]);
        let late = self.ready.iter().enumerate().filter(|(_, ready)| ready.is_none());
        let late = late
            .map(|(number, _)| format!("{} is not ready in time; it says: {}", name(number), self.last_words[number]));
        let silent = self.published.iter().enumerate();
        let silent = silent
            .filter_map(|(number, it)| it.as_ref().err().map(|why| format!("{} cannot publish: {why}", name(number))));
        let mut pairs: BTreeMap<_, (usize, Vec<&str>)> = BTreeMap::new();
        for it in &self.fetched {
            let (all, failed) = pairs.entry((self.kinds[it.requester], self.kinds[it.publisher])).or_default();
            *all += 1;
            failed.extend(it.fetched.result.as_ref().err().map(String::as_str));
        }
        let failed = pairs.iter().filter(|(_, (_, failed))| !failed.is_empty());
        let failed = failed.map(|((requester, publisher), (all, failed))| {
            format!("{requester} from {publisher}: {} of {all} downloads fail, one with: {}", failed.len(), failed[0])
        });
        late.chain(silent).chain(failed).collect()
    }
}

impl fmt::Display for Exchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "node  kind            ready  publishes  fetches  first byte: median, slowest   frames sent")?;
        for (number, kind) in self.kinds.iter().enumerate() {
            let own = || self.fetched.iter().filter(|it| it.requester == number);
            let done = own().filter(|it| it.fetched.result.is_ok()).count();
            let times = first_bytes(own());
            writeln!(
                f,
                "{number:>4}  {kind:<12} {:>8}  {:<9}  {:>7}  {:>18}, {:>7}  {:>12}",
                show(self.ready[number]),
                if self.published[number].is_ok() { "yes" } else { "no" },
                format!("{done} of {}", own().count()),
                show(times.get(times.len() / 2).copied()),
                show(times.last().copied()),
                self.frames[number].map_or("it has ended".to_owned(), |frames| frames.to_string()),
            )?;
        }
        self.failures().iter().try_for_each(|failure| writeln!(f, "{failure}"))
    }
}

fn first_bytes<'a>(fetched: impl Iterator<Item = &'a Download>) -> Vec<Duration> {
    let mut times: Vec<_> = fetched.filter_map(|it| it.fetched.first_byte).collect();
    times.sort();
    times
}

/// Formats a time; `never` if there is none.
pub(crate) fn show(time: Option<Duration>) -> String {
    time.map_or("never".to_owned(), |time| format!("{:.1} s", time.as_secs_f64()))
}
