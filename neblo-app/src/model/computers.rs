//! The computers of a small network, as people count them.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::formats::units::describe_time;

/// The computers of a small network. This node's own one counts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Computers {
    /// Number of those that are here now.
    pub here: usize,
    /// For each of the others, the seconds since it was last here. The one that left last comes first.
    pub away: Vec<u64>,
}

impl fmt::Display for Computers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { here, away } = self;
        match (*here, away.as_slice()) {
            (0 | 1, []) => f.write_str("this is the only computer here"),
            (2, []) => f.write_str("both computers are here"),
            (here, []) => write!(f, "all {here} computers are here"),
            (here, [first, others @ ..]) => {
                write!(f, "{here} of {} computers are here; ", here.saturating_add(away.len()))?;
                let time = describe_time(*first);
                match others.len() {
                    0 => write!(f, "one has been away for {time}"),
                    more => write!(f, "{} are away, the last one for {time}", more.saturating_add(1)),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn people_read_who_is_missing_and_for_how_long() {
        let describe = |here, away: &[u64]| Computers { here, away: away.to_vec() }.to_string();
        assert_eq!(describe(1, &[]), "this is the only computer here");
        assert_eq!(describe(2, &[]), "both computers are here");
        assert_eq!(describe(4, &[]), "all 4 computers are here");
        assert_eq!(describe(3, &[7_300]), "3 of 4 computers are here; one has been away for 2 hours");
        assert_eq!(describe(1, &[60, 9_000]), "1 of 3 computers are here; 2 are away, the last one for 1 minute");
    }
}
