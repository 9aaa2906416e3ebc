//! Closed formulas for random paths (examples/simulation/README.md).
//!
//! There are *n* members without the leader, and *c* of them collude. A path continues with probability *p* up to a TTL of *T*, if any.
//!
//! In the published formulas a relay may pick itself; in the code it may not ([`Walk::code`]). At n = 100 the difference is below 0.005.

use neblo_protocol::path::RELAYS;
use neblo_protocol::policy::Mechanism;

use super::subgroup::{Mix, Ttl};

/// The parameters of a random path.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Walk {
    /// Members among which a relay picks the next one.
    pub drawn_from: f64,
    /// Colluders among them.
    pub colluders: f64,
    /// Honest members that may be relays or the owner.
    pub honest: f64,
    /// Probability that the path continues.
    pub p: f64,
    /// Maximum links of a path; `None` means no limit.
    pub ttl: Option<u8>,
    /// Whether a relay may pick itself.
    itself: bool,
}

/// Places to sum over without a TTL. At p up to 0.95, p^400 is negligible.
const FAR: i32 = 400;

impl Walk {
    /// The model of Reiter and Rubin: a relay picks any of the *n* members, itself included.
    pub fn crowds(n: u32, c: u32, p: f64, ttl: Option<u8>) -> Self {
        let (n, c) = (f64::from(n), f64::from(c));
        Self { drawn_from: n, colluders: c, honest: n - c, p, ttl, itself: true }
    }

    /// The model of the code: a relay picks any of the *n* members except itself.
    pub fn code(n: u32, c: u32, p: f64, ttl: Option<u8>) -> Self {
        let (n, c) = (f64::from(n), f64::from(c));
        Self { drawn_from: n - 1.0, colluders: c, honest: n - c, p, ttl, itself: false }
    }

    /// The model of the code with a relay count: every path has the same number of relays.
    pub fn counted(n: u32, c: u32) -> Self {
        Self::code(n, c, 1.0, Some(RELAYS + 1))
    }

    /// The model of the paths in a simulated subgroup.
    pub fn of(setting: impl Into<Mix>, colluders: u32) -> Self {
        let Mix { setting, uncounted, .. } = setting.into();
        match (setting.mechanism, setting.ttl) {
            (Mechanism::Hardened, _) if uncounted == 0 => Self::counted(setting.members, colluders),
            (Mechanism::Paper, Ttl::Fixed(ttl)) => Self::code(setting.members, colluders, setting.p, Some(ttl)),
            _ => Self::code(setting.members, colluders, setting.p, None),
        }
    }

    /// Probability that the next relay is a colluder.
    fn bad(&self) -> f64 {
        self.colluders / self.drawn_from
    }

    /// Probability q that an honest relay passes the path to another honest one.
    pub fn on(&self) -> f64 {
        self.p * (1.0 - self.bad())
    }

    fn last_place(&self) -> i32 {
        // The last link leads to the leader, so T links have T - 1 relays.
        self.ttl.map_or(FAR, |ttl| i32::from(ttl) - 1)
    }

    /// Probability that the honest peer in this place is the owner. The owner itself is in place 0.
    pub fn owner_in(&self, place: i32) -> f64 {
        let mut probability = 1.0;
        for _ in 0..place {
            probability = self.owner_after(probability);
        }
        probability
    }

    /// The same for the next place.
    fn owner_after(&self, probability: f64) -> f64 {
        match self.itself {
            true => 1.0 / self.honest,
            false => (1.0 - probability) / (self.honest - 1.0),
        }
    }

    /// Probability that the first colluder is in this place, counted from 1, if the path has a colluder.
    pub fn first_in(&self, place: i32) -> f64 {
        if place > self.last_place() { 0.0 } else { self.on().powi(place - 1) / self.places() }
    }

    /// S = 1 + q + ... + q^(T-2).
    fn places(&self) -> f64 {
        (1.0 - self.on().powi(self.last_place())) / (1.0 - self.on())
    }

    /// Share of paths with a colluder whose first relay is one: 1/S with S = (1-q^(T-1))/(1-q).
    ///
    /// If the TTL is visible and starts at its maximum, it identifies the owner on as many paths.
    pub fn certain(&self) -> f64 {
        self.first_in(1)
    }

    /// P(I | H1+): probability that the peer before the first colluder is the owner.
    pub fn posterior(&self) -> f64 {
        let (mut owner, mut weight, mut sum) = (1.0, 1.0, 0.0);
        for _ in 0..self.last_place() {
            sum += weight * owner;
            weight *= self.on();
            owner = self.owner_after(owner);
        }
        sum / self.places()
    }

    /// Share of all paths with a colluder if every path has a first relay.
    pub fn seen_mandatory(&self) -> f64 {
        self.bad() * self.places()
    }

    /// The same if a path may have no relay.
    pub fn seen_coin_first(&self) -> f64 {
        self.p * self.seen_mandatory()
    }

    /// Share of paths with a colluder among those whose first relay is honest.
    pub fn seen_behind(&self) -> f64 {
        self.p * self.bad() / (1.0 - self.on())
    }

    /// Degree of anonymity d = H / log2(n - c). One peer has the probability `suspected`, and the others share the rest equally.
    pub fn degree(&self, suspected: f64) -> f64 {
        degree(suspected, self.honest)
    }
}

/// The formula for Crowds without a TTL: P(I | H1+) = 1 - p (n-c-1) / n (Reiter, Rubin).
pub fn crowds(n: u32, c: u32, p: f64) -> f64 {
    1.0 - p * (f64::from(n) - f64::from(c) - 1.0) / f64::from(n)
}

/// Members needed for probable innocence: n >= p / (p - 1/2) (c + 1).
pub fn members_needed(c: u32, p: f64) -> f64 {
    p / (p - 0.5) * (f64::from(c) + 1.0)
}

/// The most colluders among `n` members for which probable innocence still holds.
pub fn colluders_borne(n: u32, p: f64) -> u32 {
    (0..n).take_while(|c| members_needed(*c, p) <= f64::from(n)).count().saturating_sub(1) as u32
}

/// Entropy divided by log2(honest) if one peer has the probability `suspected` and the other honest ones share the rest equally.
pub fn degree(suspected: f64, honest: f64) -> f64 {
    let bits = |probability: f64| if probability > 0.0 { -probability * probability.log2() } else { 0.0 };
    let other = (1.0 - suspected) / (honest - 1.0);
    (bits(suspected) + (honest - 1.0) * bits(other)) / honest.log2()
}

/// Probability that the last peer before the leader is the owner. Relays come from `n - 1` members.
///
/// `mandatory` says whether every path has a first relay. In the paper's mechanism it need not.
pub fn last_is_owner(n: u32, p: f64, ttl: Option<u8>, mandatory: bool) -> f64 {
    let walk = Walk::code(n, 0, p, ttl);
    let (least, most) = (i32::from(mandatory), walk.last_place());
    let ends = |relays: i32| p.powi(relays - least) * if relays == most { 1.0 } else { 1.0 - p };
    (least..=most).map(|relays| ends(relays) * walk.owner_in(relays)).sum()
}

/// Probability that a leader matches a member's publishing and searching paths by their last relay, if both share the first.
///
/// It holds for paths without a relay count, which may end at their first relay.
pub fn linked_by_last_relay(n: u32, p: f64) -> f64 {
    let n = f64::from(n);
    let alone = (1.0 - p) * (1.0 - p);
    let alike = alone + (1.0 - alone) / n;
    // The number of other paths that end at the same relay is Poisson with mean 1.
    let none = (-1.0f64).exp();
    (1.0 - none) * alike + none * (1.0 - alike) / n
}

/// Probability that more than `borne` of `n` members are Sybils, if each is one with probability `sybils`.
pub fn binomial_above(n: u32, sybils: f64, borne: u32) -> f64 {
    if sybils <= 0.0 {
        return 0.0;
    }
    if sybils >= 1.0 {
        return if n > borne { 1.0 } else { 0.0 };
    }
    let mut log = f64::from(n) * (1.0 - sybils).ln();
    let mut at_most = 0.0;
    for k in 0..=borne.min(n) {
        at_most += log.exp();
        log += (f64::from(n - k.min(n)) / f64::from(k + 1)).ln() + (sybils / (1.0 - sybils)).ln();
    }
    (1.0 - at_most).max(0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn near(found: f64, wanted: f64) {
        assert!((found - wanted).abs() < 0.000_6, "{found}, not {wanted}");
    }

    #[test]
    fn formulas_give_the_published_figures() {
        for (c, wanted) in [(5, 0.342), (10, 0.377), (20, 0.447), (28, 0.503)] {
            near(crowds(100, c, 0.7), wanted);
            near(Walk::crowds(100, c, 0.7, None).posterior(), crowds(100, c, 0.7));
        }
        for (c, wanted) in [(5, 0.351), (10, 0.383), (20, 0.449), (28, 0.504)] {
            near(Walk::crowds(100, c, 0.7, Some(10)).posterior(), wanted);
        }
        near(Walk::crowds(100, 10, 0.7, Some(10)).certain(), 0.376);
        near(degree(crowds(100, 10, 0.7), 90.0), 0.769);
        near(last_is_owner(100, 0.7, Some(10), false), 0.305);
        near(members_needed(20, 0.7), 73.5);
        assert_eq!((colluders_borne(75, 0.7), colluders_borne(100, 0.7), colluders_borne(3, 0.7)), (20, 27, 0));
        near(binomial_above(2, 0.5, 0), 0.75);
        near(binomial_above(75, 0.28, 75), 0.0);
    }
}
