//! Closes codes, by hand or once they are used up or old.
//!
//! Members vouch for those whom they saw before the time in a closing. With a wrong time, they would expel a friend or admit a latecomer.
//! So a closing has a time only if other members confirm the clock. Until then, each member goes by when it hears of the closing.

use std::time::Duration;

use neblo_behaviour::internal::{HandleExt, sign_closing};

use super::codes::{IssuedCode, find_known};
use crate::error::Error;
use crate::host::{Host, Peer};
use crate::membership::Circle;

/// The time of a closing that has none yet. The earliest time of a code counts, so a second closing corrects it.
const UNDATED: u64 = u64::MAX;
/// Members, with this node, whose median outvotes one wrong clock.
const LEAST_CLOCKS: usize = 3;
/// Time after which a code closes. It outlasts a friend's holiday.
const LIFETIME: Duration = Duration::from_hours(14 * 24);

impl IssuedCode {
    /// Returns whether it is still open, although all its people are in or its time is over.
    fn must_close(&self) -> bool {
        let is_used_up = self.used_by.len() >= self.people.max(1).into();
        !self.is_closed && !self.is_removed && (is_used_up || self.age >= LIFETIME)
    }
}

impl Host {
    /// Closes the code with this number. Everybody who has come through it stays, even if they are away now.
    ///
    /// Nobody else gets in once the members have heard of it. If this node is offline, that is when it returns.
    ///
    /// The node also closes each code by itself, as [`invite`](Self::invite) says. Closing it again ends [`IssuedCode::is_overused`].
    ///
    /// # Errors
    ///
    /// As for [`remove`](Self::remove).
    pub async fn close_code(&self, number: usize) -> Result<(), Error> {
        let (own, status) = self.read_circle().await?;
        let (code, (_, chain)) = own.find_numbered(self.identity(), number)?;
        let known = find_known(&status, chain.member(), &code);
        if !known.is_closed && !known.is_removed {
            self.add_closing(number, self.read_confirmed_time().await).await?;
        }
        // This also saves a closing that an earlier call has failed to save.
        self.save_end_of_code(move |own| own.set_closed_automatically(&code, false)).await
    }

    /// Closes each code whose people are in, or whose time is over. One failure leaves no other code open.
    pub(crate) async fn close_ended_codes(&self) -> Result<(), Error> {
        let mut result = Ok(());
        for code in self.list_codes().await?.into_iter().filter(IssuedCode::must_close) {
            result = result.and(self.close_automatically(code.number).await);
        }
        result
    }

    async fn close_automatically(&self, number: usize) -> Result<(), Error> {
        let own = self.membership().circle.ok_or(Error::NoCircle)?;
        let (code, _) = own.find_numbered(self.identity(), number)?;
        // The mark comes first, or a crash could hide a second use. But a full disk must not keep the code open.
        let mut marked = Ok(());
        if !own.is_closed_automatically(&code) {
            marked = self.change_circle_aside(move |own| own.set_closed_automatically(&code, true)).await.map(drop);
        }
        self.add_closing(number, self.read_confirmed_time().await).await?;
        tracing::info!(target: "neblo", "closed code {number}, because its people are in or it is two weeks old");
        marked
    }

    /// Returns whether a closing lacks its time, and enough peers are connected to confirm one.
    pub(crate) fn can_date_closing_soon(&self) -> bool {
        let codes = self.membership().circle.map(|own| own.codes).unwrap_or_default();
        codes.iter().any(|code| code.has_undated_closing) && self.peers().len() + 1 >= LEAST_CLOCKS
    }

    /// Gives each undated closing the present time, once other members confirm that.
    pub(crate) async fn date_closings(&self) -> Result<(), Error> {
        let codes = self.membership().circle.map(|own| own.codes).unwrap_or_default();
        for (number, _) in (1..).zip(codes).filter(|(_, code)| code.has_undated_closing) {
            let Some(now) = self.read_confirmed_time().await else { break };
            self.add_closing(number, Some(now)).await?;
        }
        Ok(())
    }

    async fn add_closing(&self, number: usize, time: Option<u64>) -> Result<(), Error> {
        let (own, status) = self.read_circle().await?;
        let (code, (key, chain)) = own.find_numbered(self.identity(), number)?;
        let members = find_known(&status, chain.member(), &code).members;
        let closing = sign_closing(&key, &chain, code.clone(), &members, time.unwrap_or(UNDATED));
        self.handle().add_closing(closing).await.map_err(Error::Protocol)?;
        let mark = move |own: &mut Circle| {
            let saved = own.codes.iter_mut().filter(|saved| saved.read_key() == code);
            saved.for_each(|saved| saved.has_undated_closing = time.is_none());
        };
        self.save_end_of_code(mark).await
    }

    /// Returns the network's time, if enough members are connected to correct this computer's clock.
    async fn read_confirmed_time(&self) -> Option<u64> {
        let status = self.handle().status().await.ok()?;
        // The node compares the clocks once a second.
        let is_settled = |peer: &&Peer| self.clock().elapsed(peer.since).as_secs() >= 2;
        let clocks = self
            .peers()
            .iter()
            .filter(is_settled)
            .filter(|peer| status.neighbours.contains(&peer.id.to_bytes()))
            .count();
        (clocks + 1 >= LEAST_CLOCKS)
            .then(|| self.clock().unix_seconds().saturating_add_signed(self.handle().clock_ahead()))
    }
}
