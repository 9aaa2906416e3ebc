//! The numbered lists that terminals show. They are only in memory, because a disk would tell what somebody looked for.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::problem::{Code, NextStep, NodeProblem};

/// Most terminals with a list. The oldest list goes first, and its terminal must search again.
const MAX_TERMINALS: usize = 32;

/// The links of one list, in the order of their numbers.
pub(super) type NumberedHits = Arc<Mutex<Vec<String>>>;

/// The last list of each terminal. The latest comes first.
#[derive(Debug, Default)]
pub(super) struct NumberedLists(Mutex<VecDeque<(Option<u64>, NumberedHits)>>);

impl NumberedLists {
    /// Begins a list, which replaces the last one of this terminal.
    pub(super) fn begin(&self, terminal: Option<u64>) -> NumberedHits {
        let (mut lists, hits) = (self.0.lock(), NumberedHits::default());
        lists.retain(|(other, _)| *other != terminal);
        lists.push_front((terminal, hits.clone()));
        lists.truncate(MAX_TERMINALS);
        hits
    }

    /// Finds a link in the list of this terminal. A script has no screen, so it gets the latest list.
    pub(super) fn find(&self, number: usize, terminal: Option<u64>) -> Result<String, NodeProblem> {
        let refuse = |why: &str| {
            let message = format!("nothing has the number {number}: {why}");
            Err(NodeProblem::new(Code::NotFound, message).next(NextStep::SearchAgain))
        };
        let lists = self.0.lock();
        let Some((_, hits)) = lists.iter().find(|(other, _)| terminal.is_none() || *other == terminal) else {
            return refuse(match terminal {
                Some(_) => {
                    "this terminal has shown no numbered list since the node started; a piped list has no numbers"
                }
                None => "no terminal has shown a numbered list since the node started; a piped list has no numbers",
            });
        };
        let hits = hits.lock();
        match (number.checked_sub(1).and_then(|place| hits.get(place)), hits.len()) {
            (Some(link), _) => Ok(link.clone()),
            (None, 0) => refuse("the last search found nothing"),
            (None, count) => refuse(&format!("the last search found {count}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terminal_never_gets_the_list_of_another() {
        let lists = NumberedLists::default();
        for (terminal, link) in [(1, "old"), (1, "recipes"), (2, "setup")] {
            lists.begin(Some(terminal)).lock().push(link.to_owned());
        }
        let find = |terminal| lists.find(1, terminal).ok();
        assert_eq!([Some(1), Some(2), None].map(|it| find(it).unwrap()), ["recipes", "setup", "setup"]);
        assert_eq!(find(Some(3)), None);
        (3..).take(MAX_TERMINALS).for_each(|terminal| drop(lists.begin(Some(terminal))));
        assert_eq!(find(Some(1)), None);
    }
}
