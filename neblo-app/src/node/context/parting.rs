//! Hands the revocations of a removed node to the members that it can still reach, and takes in those of others (design D38).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use libp2p_request_response::{Event, Message, OutboundRequestId};
use neblo_behaviour::protocol::backoff::Backoff;
use neblo_host::OwnBehaviour;
use rand::seq::IteratorRandom;

use super::{Context, comeback::Attendance, revocations::RowId};
use crate::{
    formats::metadata::revocation::RevocationRow,
    streams::parting::{Behaviour, MAX_REQUESTS},
};

/// Pauses between tries that nobody takes. All members may be off.
const RETRY: Backoff = Backoff { first: Duration::from_millis(500), longest: Duration::from_secs(300) };
/// Members that one try asks.
const MAX_RECIPIENTS: usize = 3;
/// Revocations of unknown versions that a member takes in one day. They may be for copies that wait for a batch, or come from a stranger.
const MAX_UNKNOWN_PER_DAY: u32 = 32;

impl Context {
    /// Runs the parting protocol until the node stops.
    pub(in crate::node) async fn keep_parting(self: Arc<Self>) {
        let clock = self.clock();
        let Some(mut parting) = self.net.take_parting() else { return };
        let (mut attendance, mut changes) = (self.attendance.subscribe(), self.catalogue.watch());
        let (mut sent, mut tries, mut next_try) = (BTreeMap::new(), 0u32, clock.now());
        let mut unknown = (0, 0);
        loop {
            let is_removed = *attendance.borrow_and_update() == Attendance::Removed;
            let is_due = is_removed && sent.is_empty() && self.has_undelivered_revocations();
            tokio::select! {
                event = parting.next() => match event {
                    Some(Event::Message { message: Message::Request { request, channel, .. }, .. }) => {
                        let is_taken = self.take_parting_revocation(&request, &mut unknown).await;
                        let _has_gone = parting.with(|behaviour| behaviour.send_response(channel, is_taken));
                    }
                    Some(Event::Message { message: Message::Response { request_id, response }, .. }) => {
                        if let Some(row) = sent.remove(&request_id).filter(|_| response) {
                            self.mark_delivered(row);
                            (tries, next_try) = (0, clock.now());
                        }
                    }
                    Some(Event::OutboundFailure { request_id, .. }) => drop(sent.remove(&request_id)),
                    Some(_) => {}
                    None => return,
                },
                () = clock.sleep_until(next_try), if is_due => {
                    sent = self.send_parting_revocations(&parting);
                    (tries, next_try) = (tries.saturating_add(1), clock.now() + RETRY.after(tries));
                }
                _ = attendance.changed() => {}
                // The user may have unpublished something.
                _ = changes.changed(), if is_removed => next_try = next_try.min(clock.now() + RETRY.first),
            }
        }
    }

    /// Sends some undelivered revocations to some members.
    fn send_parting_revocations(&self, parting: &OwnBehaviour<Behaviour>) -> BTreeMap<OutboundRequestId, RowId> {
        let known = self.data.remembered().known.get(&self.config().network).cloned().unwrap_or_default();
        let mut members = BTreeMap::<PeerId, Vec<Multiaddr>>::new();
        for address in known.into_iter().chain(self.net.host().membership().bootstrap) {
            if let Some(Protocol::P2p(member)) = address.iter().last() {
                members.entry(member).or_default().push(address);
            }
        }
        let (rows, mut sent) = (self.sample_undelivered_revocations(MAX_REQUESTS / 2), BTreeMap::new());
        for (member, addresses) in members.into_iter().sample(&mut rand::rng(), MAX_RECIPIENTS) {
            for (id, row) in &rows {
                let send =
                    |it: &mut Behaviour| it.send_request_with_addresses(&member, row.encode(), addresses.clone());
                sent.insert(parting.with(send), *id);
            }
        }
        sent
    }

    /// Takes in an untrusted revocation. `unknown` has a day, and the count of unknown versions on it.
    async fn take_parting_revocation(self: &Arc<Self>, request: &[u8], unknown: &mut (u32, u32)) -> bool {
        let is_known = |row: &RevocationRow| {
            let leases = self.catalogue.leases.read();
            leases.is_listed(row.id) || leases.find_revocation(row.id).is_some()
        };
        let is_member = self.attendance.borrow().session().is_some();
        let row = RevocationRow::decode_unverified(request).filter(|row| is_member && row.is_for_whole_version());
        let count = if unknown.0 == self.today() { unknown.1 } else { 0 };
        let row = row.filter(|row| is_known(row) || count < MAX_UNKNOWN_PER_DAY);
        let Some(row) = row.filter(RevocationRow::is_signed) else { return false };
        if !is_known(&row) {
            *unknown = (self.today(), count + 1);
            let rows = [row.clone()];
            self.save_unattended(move |node| node.post_unlisted_revocations(&rows)).await;
        }
        self.pass_revocation_on(row).await;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::{context::session::Session, tests::start_node};

    fn run_as_member(test: impl AsyncFnOnce(&Arc<Context>)) {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let node = start_node(&net, dir.path()).await;
            let context = &node.service().node;
            context.attendance.send_replace(Attendance::Here(Session::begin([1; 32], context.clock().now(), true)));
            test(context).await;
        });
    }

    #[test]
    fn a_parting_revocation_needs_its_signature() {
        run_as_member(async |member| {
            let row = RevocationRow::sign([1; 32], 7, member.today(), true);
            let is_revoked = || member.catalogue.leases.read().find_revocation(row.id).is_some();
            let mut unknown = (0, 0);
            assert!(!member.take_parting_revocation(&row.encode_forged(), &mut unknown).await);
            assert!(!is_revoked());
            assert!(member.take_parting_revocation(&row.encode(), &mut unknown).await);
            assert!(is_revoked());
        });
    }

    #[test]
    fn a_member_takes_32_revocations_of_unknown_versions_in_a_day() {
        run_as_member(async |member| {
            let sign = |serial| RevocationRow::sign([1; 32], serial, member.today(), true).encode();
            let mut unknown = (0, 0);
            for serial in 0..32 {
                assert!(member.take_parting_revocation(&sign(serial), &mut unknown).await);
            }
            assert!(!member.take_parting_revocation(&sign(32), &mut unknown).await);
            assert!(member.take_parting_revocation(&sign(0), &mut unknown).await, "it knows this version");
            let mut of_yesterday = (unknown.0 - 1, unknown.1);
            assert!(member.take_parting_revocation(&sign(32), &mut of_yesterday).await);
        });
    }
}
