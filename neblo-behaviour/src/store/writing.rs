//! Writes a value to its owners.

use std::time::Duration;

use futures::FutureExt;
use futures::future::try_join_all;
use neblo_protocol::address::OverlayAddr;

use super::error::Error;
use super::message::{Outcome, Request, Response, encode};
use super::owners::{Call, Owners};
use super::record::Record;
use super::view::tag;

/// A sealed value that a program puts.
pub(super) struct Write<'a> {
    pub(super) owners: &'a Owners,
    /// The program's key, which opens a winner.
    pub(super) key: &'a [u8],
    /// It gets its ends when it is sent.
    pub(super) record: Record,
    pub(super) lifetime: Duration,
}

impl Write<'_> {
    /// Returns the number of owners.
    pub(super) async fn run(self) -> Result<usize, Error> {
        let call = Call::new(self.owners, self.record.address());
        call.run(|owners| self.write_to_all(&call, owners).boxed()).await
    }

    /// Returns the record with its ends.
    fn date(&self) -> Result<Record, Error> {
        let (settings, now) = (&self.owners.settings, self.owners.read_time().latest);
        // Both times are rounded down, and the value must not expire early.
        let expires = now.saturating_add(self.lifetime.as_secs()).saturating_add(2);
        let last_end = settings.find_last_end(now);
        match settings.rule.end(&self.record.value) {
            None => Ok(Record { expires, ..self.record.clone() }),
            Some(end) if end > last_end || (1..=now).contains(&end) => Err(Error::Lifetime),
            // No older value that was ever put has a later end.
            Some(end) => Ok(Record { expires: expires.min(end), ..self.record.clone() }.remember_until(last_end)),
        }
    }

    async fn write_to_all(&self, call: &Call<'_>, owners: Vec<OverlayAddr>) -> Result<usize, Error> {
        let request = encode(&Request::Write { record: self.date()?, owners: tag(owners.iter().copied()) });
        // The first owner decides between two values of the same age, so that the loser is written nowhere.
        let (first, others) = owners.split_at(usize::from(!self.owners.settings.rule.is_immutable()));
        for group in [first, others] {
            if group.is_empty() {
                continue;
            }
            let writes: Vec<_> = group.iter().map(|owner| self.write_to(call, *owner, &request)).collect();
            call.cover(group, try_join_all(writes)).await?;
        }
        Ok(owners.len())
    }

    async fn write_to(&self, call: &Call<'_>, owner: OverlayAddr, request: &[u8]) -> Result<(), Error> {
        let Response::Written(outcome, winner) = call.ask(owner, request, false).await? else {
            return Err(Error::BadAnswer);
        };
        match outcome {
            Outcome::Stored => Ok(()),
            Outcome::Superseded | Outcome::Tied => {
                let winner = winner.and_then(|winner| self.open_winner(winner)).ok_or(Error::BadAnswer)?;
                Err(Error::Superseded { winner })
            }
            Outcome::Expired | Outcome::TooLong => Err(Error::Lifetime),
            Outcome::Invalid => Err(Error::Invalid),
            Outcome::Full => Err(Error::Full),
        }
    }

    /// Returns the value of a record that has won, unless it cannot have.
    fn open_winner(&self, winner: Record) -> Option<Vec<u8>> {
        let (rule, own) = (&*self.owners.settings.rule, &self.record);
        let is_rival = winner.key == own.key && winner.value != own.value && winner.check(rule).is_ok();
        if !is_rival || rule.compare(&own.key, &winner.value, &own.value).is_lt() {
            return None;
        }
        rule.open(self.key, winner.value)
    }
}
