//! Reads a value from its owners.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use neblo_protocol::interface::Failure;

use super::error::Error;
use super::message::{Request, Response};
use super::owners::Owners;
use super::record::{MAX_KEY_LEN, locate};

/// Time for the first owner of an immutable value, before the others are asked too.
const ASK_ALL_AFTER: Duration = Duration::from_secs(1);
/// Time for all owners of a mutable value. After that, the answers of more than half of them are enough.
const ALL_ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// Pause before an owner is asked again that is still receiving its range.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(500);
/// Longest read. A later deadline could overflow the clock.
const MAX_DEADLINE: Duration = Duration::from_secs(365 * 24 * 3600);

/// An owner's valid answer.
struct Answer {
    value: Option<Vec<u8>>,
    /// Whether the owner has all data of the address.
    is_settled: bool,
}

async fn ask_owner(owners: &Owners, key: &[u8], copy: u8, until: Instant) -> Result<Answer, Error> {
    let time_left = until.saturating_duration_since(owners.handle.clock().now());
    let Response::Get(value, is_settled) = owners.ask(copy, locate(key), &Request::Get, time_left).await? else {
        return Err(Error::BadAnswer);
    };
    let value = value.map(serde_bytes::ByteBuf::into_vec);
    if value.as_ref().is_some_and(|value| !owners.settings.rule.is_valid(key, value)) {
        return Err(Error::BadAnswer);
    }
    Ok(Answer { value, is_settled })
}

pub(super) async fn read(owners: &Owners, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
    if key.len() > MAX_KEY_LEN {
        return Err(Error::TooLarge);
    }
    let (clock, rule, copies) = (owners.handle.clock(), &owners.settings.rule, owners.settings.copies);
    let began = clock.now();
    let until = began + owners.handle.deadline().min(MAX_DEADLINE);
    let ask = |copy, pause: Option<Duration>| async move {
        if let Some(pause) = pause {
            clock.sleep(pause).await;
        }
        (copy, ask_owner(owners, key, copy, until).await)
    };
    let mut asked = if rule.is_immutable() { 1 } else { copies };
    let mut asking: FuturesUnordered<_> = (0..asked).map(|copy| ask(copy, None)).collect();
    let mut answered = BTreeSet::new();
    let (mut newest, mut failure): (Option<Vec<u8>>, Option<Error>) = (None, None);
    loop {
        let has_enough = newest.is_some() && 2 * answered.len() > usize::from(copies);
        let next = if asked < copies {
            clock.timeout_at(began + ASK_ALL_AFTER, asking.next()).await
        } else if has_enough {
            clock.timeout_at(began + ALL_ANSWER_WITHIN, asking.next()).await
        } else {
            Ok(asking.next().await)
        };
        match next {
            Ok(None) | Err(_) if has_enough => return Ok(newest),
            Ok(None) => return failure.map_or(Ok(None), Err),
            Err(_) => {}
            Ok(Some((_, Err(error)))) => _ = failure.get_or_insert(error),
            Ok(Some((_, Ok(Answer { value: value @ Some(_), .. })))) if rule.is_immutable() => return Ok(value),
            Ok(Some((copy, Ok(Answer { value, is_settled })))) => {
                answered.insert(copy);
                let is_newer = |value: &Vec<u8>| {
                    newest.as_ref().is_none_or(|newest| value != newest && rule.compare(key, value, newest).is_gt())
                };
                newest = value.filter(is_newer).or(newest);
                if !is_settled && clock.now() + 2 * ASK_AGAIN_AFTER < until {
                    asking.push(ask(copy, Some(ASK_AGAIN_AFTER)));
                } else if !is_settled {
                    failure.get_or_insert(Failure::NotYet.into());
                }
            }
        }
        asking.extend((asked..copies).map(|copy| ask(copy, None)));
        asked = copies;
    }
}
