//! Counts how often each rule of a checker applies. A checker whose rules never apply would pass every history.

use std::collections::BTreeMap;
use std::fmt::Debug;

#[derive(Debug, Default)]
struct Count {
    applied: usize,
    excused: usize,
    /// One example for each seed that breaks the rule.
    violations: BTreeMap<u64, String>,
}

/// The verdicts of a checker on the histories of some seeds. `R` names its rules.
#[derive(Debug)]
pub struct Tally<R> {
    counts: BTreeMap<R, Count>,
    seed: u64,
    seeds: usize,
}

impl<R> Default for Tally<R> {
    fn default() -> Self {
        Self { counts: BTreeMap::new(), seed: 0, seeds: 0 }
    }
}

impl<R: Copy + Debug + Ord> Tally<R> {
    /// Begins the verdicts on the history of another seed.
    pub fn begin_seed(&mut self, seed: u64) {
        self.seed = seed;
        self.seeds += 1;
    }

    /// Records a case to which a rule applies. Call it only if another outcome of that case would change `holds`.
    pub fn check(&mut self, rule: R, holds: bool, case: impl Debug) {
        let count = self.counts.entry(rule).or_default();
        count.applied += 1;
        if !holds {
            count.violations.entry(self.seed).or_insert_with(|| format!("{case:?}"));
        }
    }

    /// Does the same, unless the case has an excuse. It then counts only that.
    pub fn check_unless(&mut self, is_excused: bool, rule: R, holds: bool, case: impl Debug) {
        if is_excused {
            self.counts.entry(rule).or_default().excused += 1;
        } else {
            self.check(rule, holds, case);
        }
    }

    /// Returns whether a rule has applied to more cases than it has excused.
    pub fn applies_mostly(&self, rule: R) -> bool {
        self.counts.get(&rule).is_some_and(|count| count.applied > count.excused)
    }

    /// Lists the rules that some case has broken.
    pub fn list_broken(&self) -> Vec<R> {
        self.counts.iter().filter(|(_, count)| !count.violations.is_empty()).map(|(rule, _)| *rule).collect()
    }

    /// Prints the counts and the violations. `least` has all rules, each with how often it must apply in every so many `seeds`.
    ///
    /// # Panics
    ///
    /// If a rule is broken, has applied too seldom, or has no count above zero in `least`.
    #[track_caller]
    pub fn conclude(mut self, least: &[(R, usize)], seeds: usize) {
        let mut faults = Vec::new();
        println!(" applied  excused  rule, in {} seeds", self.seeds);
        for (rule, least) in least {
            let Count { applied, excused, violations } = self.counts.remove(rule).unwrap_or_default();
            let needed = least * (self.seeds / seeds);
            println!("{applied:>8} {excused:>8}  {rule:?}");
            violations.iter().for_each(|(seed, case)| println!("    seed {seed} breaks it: {case}"));
            if !violations.is_empty() {
                faults.push(format!("{rule:?} is broken by the seeds {:?}", violations.keys()));
            }
            if *least == 0 {
                faults.push(format!("{rule:?} may apply zero times"));
            }
            if applied < needed {
                faults.push(format!("{rule:?} has applied too seldom: {applied} of {needed} times"));
            }
        }
        faults.extend(self.counts.keys().map(|rule| format!("{rule:?} has no least count")));
        assert!(faults.is_empty(), "{}", faults.join("\n"));
    }
}
