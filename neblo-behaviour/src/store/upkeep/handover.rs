//! Sends the records that this node does not own to their owners.
//!
//! A member then deletes them. A node that leaves keeps them, because it may return before the others.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::{Either, join_all, pending, select};
use futures::{FutureExt, StreamExt, stream};
use neblo_protocol::address::OverlayAddr;
use neblo_protocol::interface::Failure;

use super::reconciliation::{Purpose, Reconciliation};
use super::{ANSWER_WITHIN, COMPARE_EVERY, RETRY, Upkeep};
use crate::store::coverage::LEAVER_SILENT_AFTER;
use crate::store::error::Error;
use crate::store::message::{Request, encode, write_address};
use crate::store::span::Span;
use crate::store::view::{Section, View};

/// Sections that a handover sends at once.
const MAX_SECTIONS: usize = 4;
/// Failures in a row after which a leaver gives up. The first come while the members have not noticed that it leaves.
const MAX_FAILURES: u32 = 6;
/// Members that a leaver tells at once.
const MAX_TOLD: usize = 64;
/// Time for which a leaver waits until its word has arrived.
const TOLD_WITHIN: Duration = Duration::from_secs(2);

impl Upkeep {
    pub(super) async fn keep_handing_over(&self) {
        self.follow_views(|view| self.hand_over_as_member(view).boxed()).await;
    }

    async fn hand_over_as_member(&self, view: Arc<View>) {
        let mut failures = 0;
        while view.own.is_some()
            && let Err(error) = self.hand_over(&view, Purpose::Handover).await
        {
            tracing::debug!(%error, failures, "a store could not hand all its copies over");
            let is_lasting = matches!(error, Error::Full | Error::Lifetime | Error::Invalid);
            self.clock().sleep(if is_lasting { COMPARE_EVERY } else { RETRY.after(failures) }).await;
            failures += 1;
        }
        pending().await
    }

    /// Hands over the records of a node without a range.
    pub(super) async fn hand_over_everything(&self) -> Result<(), Error> {
        loop {
            let outdating = pin!(self.handover_is_outdated.notified());
            if let Either::Right((result, _)) = select(outdating, self.try_to_hand_over_everything().boxed()).await {
                return result;
            }
        }
    }

    async fn try_to_hand_over_everything(&self) -> Result<(), Error> {
        if self.is_handed_over.load(Ordering::Relaxed) {
            return Ok(());
        }
        let is_empty = self.worker.call(|replica| replica.find_first(Span::ALL)).await?.is_none();
        if self.owners.handle.address().await?.is_none() {
            return if is_empty { Ok(()) } else { self.keep_as_last_node() };
        }
        if !is_empty {
            let working = self.follow_views(|view| self.hand_over_as_leaver(view).boxed());
            if let Either::Right((result, _)) = select(pin!(self.keep_telling()), pin!(working)).await {
                result?;
            }
        }
        self.is_handed_over.store(self.owners.view().own.is_none(), Ordering::Relaxed);
        let _best_effort = self.clock().timeout(TOLD_WITHIN, self.tell_members(true)).await;
        Ok(())
    }

    /// Decides about records that nobody has taken. That is no failure if all members have gone, and the backend keeps them.
    fn keep_as_last_node(&self) -> Result<(), Error> {
        if self.is_heard.load(Ordering::Relaxed) && !self.owners.view().members.is_empty() {
            return Err(Failure::NotSubscribed.into());
        }
        if self.is_durable { Ok(()) } else { Err(Error::Alone) }
    }

    async fn hand_over_as_leaver(&self, view: Arc<View>) -> Result<(), Error> {
        if view.own.is_some() {
            return Ok(());
        } else if view.members.is_empty() {
            return self.keep_as_last_node();
        }
        let mut failures = 0;
        loop {
            match self.hand_over(&view, Purpose::Leave).await {
                Err(Error::Network(_)) if failures < MAX_FAILURES => self.clock().sleep(RETRY.after(failures)).await,
                result => return result,
            }
            failures += 1;
        }
    }

    /// Keeps the heirs from saying "not found" while this node hands over.
    async fn keep_telling(&self) {
        loop {
            futures::join!(self.tell_members(false), self.clock().sleep(LEAVER_SILENT_AFTER / 3));
        }
    }

    async fn tell_members(&self, is_done: bool) {
        // A client has no heirs.
        let Some(former) = self.membership.lock().former else { return self.is_heard.store(true, Ordering::Relaxed) };
        let request = encode(&Request::Leave { member: write_address(former), is_done });
        let telling =
            stream::iter(self.owners.view().members.clone()).map(|member| self.tell(member, &request).boxed());
        let answers: Vec<bool> = telling.buffer_unordered(MAX_TOLD).boxed().collect().await;
        self.is_heard.store(answers.contains(&true), Ordering::Relaxed);
    }

    /// Returns whether the member has answered. Nobody tells a leaver of the others that go, so it checks a silent one.
    async fn tell(&self, member: OverlayAddr, request: &[u8]) -> bool {
        let has_answered = self.owners.ask(member, request.to_vec(), ANSWER_WITHIN).await.is_ok();
        if !has_answered {
            self.change_membership(|membership| membership.doubt(member));
        }
        has_answered
    }

    async fn hand_over(&self, view: &Arc<View>, purpose: Purpose) -> Result<(), Error> {
        let listed = view.clone();
        let listing = self.worker.call(move |replica| {
            let (mut sections, mut rest) = (Vec::new(), Some(Span::ALL));
            while let Some(span) = rest
                && let Some(entry) = replica.find_first(span)?
            {
                let section = listed.find_section(entry.address);
                rest = span.after(section.span.last);
                if !listed.owns(entry.address) {
                    sections.push(section);
                }
            }
            Ok(sections)
        });
        let handovers =
            stream::iter(listing.await?).map(|section| self.hand_over_section(view, purpose, section).boxed());
        let results: Vec<_> = handovers.buffer_unordered(MAX_SECTIONS).boxed().collect().await;
        results.into_iter().collect()
    }

    async fn hand_over_section(&self, view: &Arc<View>, purpose: Purpose, section: Section) -> Result<(), Error> {
        let sending: Vec<_> =
            section.owners.iter().map(|owner| self.send(view, purpose, *owner, section.span)).collect();
        join_all(sending).await.into_iter().collect::<Result<(), _>>()?;
        let mut rest = if purpose == Purpose::Handover { Some(section.span) } else { None };
        while let Some(span) = rest {
            let (coverage, view) = (self.coverage.clone(), view.clone());
            let removing = self.worker.call(move |replica| {
                // Under a later view, this node may have confirmed one of these records itself.
                let is_current = Arc::ptr_eq(&coverage.lock().view, &view);
                if is_current { replica.remove_page(span) } else { Ok(None) }
            });
            rest = removing.await?;
        }
        Ok(())
    }

    async fn send(&self, view: &View, purpose: Purpose, owner: OverlayAddr, span: Span) -> Result<(), Error> {
        let reconciliation = Reconciliation::new(self, view, purpose, owner);
        let result = match reconciliation.begin(&[span]).await {
            Ok(steps) => reconciliation.finish(steps).await,
            Err(error) => Err(error),
        };
        if !reconciliation.agrees() || result.is_err() && purpose == Purpose::Leave {
            self.change_membership(|membership| membership.compare_with(owner));
        }
        result
    }
}
