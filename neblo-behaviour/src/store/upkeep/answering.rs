//! Answers the requests of programs and of other members.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use neblo_protocol::address::OverlayAddr;
use parking_lot::Mutex;

use super::Upkeep;
use crate::store::coverage::{Coverage, LEAVER_SILENT_AFTER};
use crate::store::message::{
    Address, BATCH_SIZE, Greeting, Listed, MAX_BATCH_LEN, MAX_LISTED, Outcome, PARTS, Reading, Request, Response,
    Summary, decode, encode, read_address, write_address,
};
use crate::store::record::Record;
use crate::store::replica::Replica;
use crate::store::span::Span;
use crate::store::time::Time;
use crate::store::view::Tag;
use crate::swarm::{Ask, Responder};

impl Upkeep {
    pub(super) async fn answer(&self, (ask, responder): (Ask, Responder)) {
        let response = match decode(&ask.payload).filter(|_| ask.copy == 0) {
            None => None,
            // The ring repeats it soon. A joiner's store may hear of its range a moment after the first greeting.
            Some(Request::Greet(_)) if self.owners.view().own.is_none() => return responder.respond_not_yet(),
            Some(Request::Greet(greeting)) => self.answer_greeting(&greeting),
            Some(Request::Leave { member, is_done }) => Some(self.answer_leaver(read_address(member), is_done)),
            Some(request) => self.answer_from_replica(ask.to, request).await,
        };
        responder.respond(response.map(|response| encode(&response)));
    }

    fn answer_greeting(&self, greeting: &Greeting) -> Option<Response> {
        let own = self.membership.lock().own()?;
        let members = self.change_membership(|membership| membership.on_greeting(greeting));
        if let Some(from) = greeting.from.filter(|_| greeting.is_new) {
            self.coverage.lock().repeat(read_address(from));
            self.fetch_is_due.notify_one();
        }
        Some(Response::Member { address: write_address(own), time: self.owners.handle.read_network_time(), members })
    }

    fn answer_leaver(&self, member: OverlayAddr, is_done: bool) -> Response {
        self.change_membership(|membership| membership.doubt(member));
        if is_done {
            self.coverage.lock().forget_leaver(member);
        } else {
            self.coverage.lock().wait_for_leaver(member, self.clock().now() + LEAVER_SILENT_AFTER);
        }
        Response::Noted
    }

    async fn answer_from_replica(&self, to: OverlayAddr, request: Request) -> Option<Response> {
        let context = Context {
            coverage: self.coverage.clone(),
            now: self.clock().now(),
            time: self.owners.read_time(),
            is_immutable: self.owners.settings.rule.is_immutable(),
        };
        self.worker.call(move |replica| context.answer(replica, to, request)).await.unwrap_or_else(|error| {
            tracing::debug!(%error, "a store cannot answer");
            Some(Response::Failed)
        })
    }
}

/// What an answer needs beside the replica.
struct Context {
    coverage: Arc<Mutex<Coverage>>,
    now: Instant,
    time: Time,
    is_immutable: bool,
}

impl Context {
    /// Returns `None` to refuse.
    fn answer(&self, replica: &mut Replica, to: OverlayAddr, request: Request) -> io::Result<Option<Response>> {
        if self.coverage.lock().view.own != Some(to) {
            // The member has gone, and its requester will notice that.
            return Ok(Some(Response::NotYet));
        }
        let response = match request {
            Request::Read { address, owners } => Some(self.read(replica, read_address(address), owners)?),
            Request::Write { record, owners } => self.write(replica, record, owners)?,
            Request::Compare { spans, owners } if spans.len() <= PARTS.into() => {
                self.compare(replica, &spans, owners)?
            }
            Request::List(span) => self.list(replica, span)?,
            Request::Fetch(addresses) if addresses.len() <= MAX_BATCH_LEN => Some(self.fetch(replica, addresses)?),
            Request::Take(records) if records.len() <= MAX_BATCH_LEN => self.take(replica, records)?,
            _ => return Ok(None),
        };
        Ok(Some(response.unwrap_or(Response::NotYet)))
    }

    /// Returns whether the requester knows the same owners of an address, and this node is one of them.
    fn agrees(&self, address: OverlayAddr, owners: Tag) -> bool {
        let view = self.coverage.lock().view.clone();
        view.owns(address) && !view.is_alone() && view.tag_owners([address]) == owners
    }

    fn is_settled(&self, address: OverlayAddr) -> bool {
        self.coverage.lock().is_settled(self.now, address)
    }

    fn read(&self, replica: &mut Replica, address: OverlayAddr, owners: Tag) -> io::Result<Response> {
        let is_settled = self.agrees(address, owners) && self.is_settled(address);
        let is_full = self.coverage.lock().is_full();
        Ok(Response::Read(Reading { record: replica.read(self.time.confirmed, address)?, is_settled, is_full }))
    }

    fn write(&self, replica: &mut Replica, record: Record, owners: Tag) -> io::Result<Option<Response>> {
        let address = record.address();
        // What is still on its way may be newer, unless a key has only one value.
        if !(self.agrees(address, owners) && (self.is_immutable || self.is_settled(address))) {
            return Ok(None);
        }
        let outcome = replica.put(self.time, record)?;
        let has_lost = matches!(outcome, Outcome::Superseded | Outcome::Tied);
        let winner = if has_lost { replica.read(self.time.confirmed, address)? } else { None };
        Ok(Some(Response::Written(outcome, winner)))
    }

    fn compare(&self, replica: &mut Replica, spans: &[Span], owners: Tag) -> io::Result<Option<Response>> {
        if !replica.may_list(self.time.latest) {
            return Ok(None);
        }
        let agrees = self.coverage.lock().view.tag_spans(spans) == owners;
        let is_receiving = self.coverage.lock().is_receiving();
        let fingerprints = replica.summarise(self.time.confirmed, spans)?;
        Ok(Some(Response::Summary(Summary { fingerprints, agrees, is_receiving })))
    }

    fn list(&self, replica: &mut Replica, span: Span) -> io::Result<Option<Response>> {
        if !replica.may_list(self.time.latest) {
            return Ok(None);
        }
        let page = replica.list(self.time.confirmed, span, MAX_LISTED)?;
        let entries = page.entries.iter().map(|entry| Listed(write_address(entry.address), entry.digest, entry.size));
        Ok(Some(Response::Entries { last: write_address(page.span.last), entries: entries.collect() }))
    }

    /// Sends the records of the first addresses, as many as fit into a message.
    fn fetch(&self, replica: &mut Replica, addresses: Vec<Address>) -> io::Result<Response> {
        let (mut records, mut size) = (Vec::new(), 0);
        for address in addresses {
            let record = replica.read(self.time.confirmed, read_address(address))?;
            size += record.as_ref().map_or(0, Record::size);
            if size > BATCH_SIZE && !records.is_empty() {
                break;
            }
            records.push(record);
        }
        Ok(Response::Records(records))
    }

    fn take(&self, replica: &mut Replica, records: Vec<Record>) -> io::Result<Option<Response>> {
        let view = self.coverage.lock().view.clone();
        if !records.iter().all(|record| view.owns(record.address())) {
            return Ok(None);
        }
        Ok(Some(Response::Taken(replica.insert(self.time, records)?.outcomes)))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;
    use crate::store::settings::Settings;
    use crate::store::view::View;
    use crate::store::{ContentHash, MemoryBackend};
    use crate::swarm::Clock;

    const OWN: OverlayAddr = OverlayAddr(7);

    fn create_record(value: &str) -> Record {
        Record { key: ContentHash::clear_key(value).to_vec(), value: value.into(), expires: 1_010, remembered: 0 }
    }

    proptest! {
        #[test]
        fn a_damaged_request_gets_an_answer_that_fits_into_a_message(kind in 0..6_usize, flips: Vec<(usize, u8)>) {
            let (rule, max_lifetime) = (Arc::new(ContentHash), Duration::from_secs(10_000));
            let settings = Settings { port: 2_000, rule, copies: 3, quota: u64::MAX, max_lifetime };
            let mut replica = Replica::new(Box::new(MemoryBackend::default()), settings);
            let time = Time { confirmed: 1_000, earliest: 1_000, latest: 1_000 };
            let context = Context { coverage: Arc::default(), now: Clock::system().now(), time, is_immutable: true };
            let view = Arc::new(View::new(&[OverlayAddr(9)].into(), Some(OWN), 3));
            context.coverage.lock().set_view(context.now, view.clone());
            let (large, small) = (create_record(&"a".repeat(64_000)), create_record("b"));
            let (address, owners) = (write_address(large.address()), view.tag_owners([small.address()]));
            replica.insert(time, vec![large]).unwrap();
            let requests = [
                Request::Read { address, owners },
                Request::Write { record: small.clone(), owners },
                Request::Compare { spans: vec![Span::ALL], owners },
                Request::List(Span::ALL),
                Request::Fetch(vec![address; 3]),
                Request::Take(vec![small]),
            ];
            let mut payload = encode(&requests[kind]);
            for (at, byte) in flips.into_iter().take(2) {
                let at = at % payload.len();
                payload[at] = byte;
            }
            if let Some(request) = decode(&payload)
                && let Some(response) = context.answer(&mut replica, OWN, request).unwrap()
            {
                prop_assert!(encode(&response).len() <= 1 << 16);
            }
        }
    }
}
