//! Path policies: the price and the value of anonymity (paths paper §3, design D10).

use std::time::Duration;

/// How nodes build, maintain and repair paths.
///
/// People use the preset [`PathPolicy::hardened`]. [`PathPolicy::paper`] reproduces the paper, with the leaks that
/// docs/threat-model.md describes.
///
/// All nodes of a network must use the same mechanism, because the two do not talk to each other. `p`, `ttl` and `timer` may differ
/// between nodes.
///
/// A path of the hardened mechanism has up to three relays, and so four links. A download has up to seven.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PathPolicy {
    pub(crate) mechanism: Mechanism,
    pub(crate) p: f64,
    pub(crate) ttl: u8,
    pub(crate) timer: Duration,
    pub(crate) acknowledged_within: Duration,
    pub(crate) second_path: bool,
    pub(crate) search_anew: Option<Duration>,
}

/// The two path mechanisms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum Mechanism {
    /// Three relays, a permanent first relay, a new id on each link, sealed messages, and repair by relays (design D10, D11, D14).
    #[default]
    Hardened,
    /// The paths paper, §3, to the letter.
    Paper,
}

impl PathPolicy {
    /// Returns the policy for normal use.
    pub fn hardened() -> Self {
        Self {
            mechanism: Mechanism::Hardened,
            p: 0.7,
            ttl: 10,
            timer: Duration::from_secs(300),
            acknowledged_within: Duration::from_secs(30 * 60),
            second_path: false,
            search_anew: Some(Duration::from_secs(3_600)),
        }
    }

    /// Returns the paper's policy with the paper's values.
    pub fn paper() -> Self {
        Self { mechanism: Mechanism::Paper, ..Self::hardened() }
    }

    /// Returns whether this is the paper's mechanism.
    pub fn is_paper(&self) -> bool {
        self.mechanism == Mechanism::Paper
    }

    /// Sets the mechanism.
    #[must_use]
    pub fn with_mechanism(self, mechanism: Mechanism) -> Self {
        // The mechanism limits `p`.
        Self { mechanism, ..self }.with_p(self.p)
    }

    /// Sets the chance that a relay adds another relay, under the paper's mechanism. Default 0.7 (paths paper §5).
    ///
    /// The hardened mechanism uses it only for paths without a count of relays.
    ///
    /// Each relay costs a link of bandwidth and latency. A path of the paper has E = (1-p^T)/(1-p) links (3.24 at p = 0.7, T = 10),
    /// and a download about 2E+1. For probable innocence among c colluders, a subgroup needs n >= p/(p-1/2) (c+1) members: 3.5(c+1)
    /// at 0.7. Below 0.5, no number is enough.
    ///
    /// The range is 0 to 1 for the paper's mechanism. For the hardened one it is 0 to 0.95, because nothing else ends such a path.
    #[must_use]
    pub fn with_p(mut self, p: f64) -> Self {
        let most = if self.is_paper() { 1.0 } else { 0.95 };
        self.p = if p.is_nan() { 0.0 } else { p.clamp(0.0, most) };
        self
    }

    /// Sets the longest path, under the paper's mechanism only. Default 10 (paths paper, figure 5).
    ///
    /// Requests contain the remaining count. It names the owner for certain in 37.6 % of observed paths at n = 100, c = 10
    /// (examples/simulation/README.md).
    ///
    /// The least is 1.
    #[must_use]
    pub fn with_ttl(mut self, ttl: u8) -> Self {
        self.ttl = ttl.max(1);
        self
    }

    /// Sets how long a leader lists a publication without renewal, under the hardened mechanism only. Default 30 min, tuned by hand.
    ///
    /// Publishers renew after two thirds of it. Each renewal takes a sealed record of 1 KiB in each direction on every link of the
    /// path. With 4 links, a publication costs 24 KiB an hour at 30 min, and 72 KiB at 10 min. Up to 48 publications share one
    /// renewal.
    ///
    /// With a longer time, more requests fail because a publisher is gone and a relay hides it. If a publisher just dies, the links
    /// of its path report it within seconds.
    ///
    /// The least is 30 s.
    #[must_use]
    pub fn with_acknowledged_within(mut self, within: Duration) -> Self {
        self.acknowledged_within = within.max(Duration::from_secs(30));
        self
    }

    /// Sets whether publishers also announce over a second path with another first relay, under the hardened mechanism only. Default
    /// false.
    ///
    /// Streams alternate between both paths. So neither a broken path nor a relay that drops streams makes the publisher
    /// unreachable.
    ///
    /// It doubles the cost of publishing, and two first relays know the publisher. Suppose that a fraction f of the members
    /// colludes. One of the two does with probability 1-(1-f)^2: 0.19 in place of 0.10 (docs/threat-model.md).
    #[must_use]
    pub fn with_second_path(mut self, second: bool) -> Self {
        self.second_path = second;
        self
    }

    /// Sets the mean time before paths for searching and downloading start, and before they are replaced, under the hardened mechanism only.
    /// Default an hour, tuned by hand.
    ///
    /// The times are random, up to twice the mean. A request starts its path earlier, and a replaced path stays open for a random
    /// time.
    ///
    /// With `None`, all paths start when a peer joins, and stay. Its leader can then often link a searching path with the same
    /// peer's publishing path, because both began at the same time.
    ///
    /// The first search and the first download wait for path setup, about one round trip for each link. Each replacement needs path
    /// setup and a sealed record of 1 KiB on each link. Both purposes together take 9 KiB an hour. It shows the owner to nobody
    /// new, because the first relay stays.
    ///
    /// The least is a minute.
    #[must_use]
    pub fn with_search_anew(mut self, after: Option<Duration>) -> Self {
        self.search_anew = after.map(|after| after.max(Duration::from_secs(60)));
        self
    }

    /// Does the same without a least time, so that a simulation sees many paths.
    #[doc(hidden)]
    #[must_use]
    pub fn with_unchecked_search_anew(self, search_anew: Option<Duration>) -> Self {
        Self { search_anew, ..self }
    }

    /// Sets the interval between pings to the neighbours of each table entry, under the paper's mechanism only. Default 300 s (paths paper
    /// §5).
    ///
    /// A broken path stays unnoticed for half of it on average, and each entry costs four messages an interval. The following
    /// figures are for 6,400 peers at 75, 300 and 1,200 s. Although the owner is online, 6, 21 and 69 of 7,750 requests an hour
    /// fail. `examples/simulation/README.md` counts the pings.
    ///
    /// The hardened mechanism notices deaths through its links, however many paths use them.
    ///
    /// The least is 1 s.
    #[must_use]
    pub fn with_timer(mut self, timer: Duration) -> Self {
        self.timer = timer.max(Duration::from_secs(1));
        self
    }
}

impl Default for PathPolicy {
    fn default() -> Self {
        Self::hardened()
    }
}

/// # Read the settings
impl PathPolicy {
    /// Returns the value of [`with_mechanism`](Self::with_mechanism).
    pub fn mechanism(&self) -> Mechanism {
        self.mechanism
    }

    /// Returns the value of [`with_p`](Self::with_p).
    pub fn p(&self) -> f64 {
        self.p
    }

    /// Returns the value of [`with_ttl`](Self::with_ttl).
    pub fn ttl(&self) -> u8 {
        self.ttl
    }

    /// Returns the value of [`with_timer`](Self::with_timer).
    pub fn timer(&self) -> Duration {
        self.timer
    }

    /// Returns the value of [`with_acknowledged_within`](Self::with_acknowledged_within).
    pub fn acknowledged_within(&self) -> Duration {
        self.acknowledged_within
    }

    /// Returns the value of [`with_second_path`](Self::with_second_path).
    pub fn second_path(&self) -> bool {
        self.second_path
    }

    /// Returns the value of [`with_search_anew`](Self::with_search_anew).
    pub fn search_anew(&self) -> Option<Duration> {
        self.search_anew
    }
}
