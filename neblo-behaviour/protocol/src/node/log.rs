//! Logs what happens to a node, for people who debug it.
//!
//! The lines hold purposes, reasons and counts. They name no peer, address, query, publication or key.

use super::Node;
use super::sink::PartEvent;
use crate::client::ClientEvent;
use crate::context::Peer;
use crate::directory::DirectoryEvent;
use crate::interface::{Answer, Event};
use crate::paper::PaperEvent;
use crate::path::PathEvent;
use crate::ring::RingEvent;
use crate::subgroup::{Membership, SubgroupEvent};

/// Writes one line.
macro_rules! log {
    ($($line:tt)*) => { tracing::debug!(target: "neblo", $($line)*) };
}

impl<P: Peer> Node<P> {
    /// Logs an event, if people care about it.
    pub(super) fn log(&mut self, event: &PartEvent<P>) {
        match event {
            PartEvent::Ring(event) => self.log_ring(event),
            PartEvent::Subgroup(event) => self.log_home_subgroup(event),
            PartEvent::Path(event) => log_path(event),
            PartEvent::Directory(DirectoryEvent::Application(Event::DirectoryAsked { .. })) => {
                log!(rows = self.directory.rows(), "searches its directory");
            }
            PartEvent::Directory(DirectoryEvent::TableCopied(_)) => log!("a candidate has copied the directory"),
            PartEvent::Client(ClientEvent::Stored(_)) => log!("a leader holds a publication"),
            PartEvent::Client(ClientEvent::AcceptStream { .. }) => log!("accepted a stream"),
            PartEvent::Paper(event) => log_paper(event),
            PartEvent::Catalogue(_)
            | PartEvent::Connectivity(_)
            | PartEvent::OpenPath(_)
            | PartEvent::OneShot(_)
            | PartEvent::Topics(_)
            | PartEvent::Line(_)
            | PartEvent::Client(_)
            | PartEvent::Directory(_)
            | PartEvent::Link(_)
            | PartEvent::Messaging(_)
            | PartEvent::Flight(_)
            | PartEvent::ToSelf(_) => {}
        }
    }

    fn log_ring(&self, event: &RingEvent<P>) {
        let successors = self.ring.successors().len();
        match event {
            RingEvent::Joined => log!(successors, "joined the ring"),
            RingEvent::Range { .. } => log!(successors, "owns another range"),
            RingEvent::Inherited { .. } => log!(successors, "took over the range of a dead neighbour"),
            RingEvent::HandedOver { .. } => log!("handed over a range"),
            RingEvent::Left => log!("left the ring"),
            RingEvent::Isolated => log!("lost all neighbours on the ring"),
            RingEvent::Dissolved(_) => log!("moves to a larger ring"),
            RingEvent::Locate(_) | RingEvent::Seen(_) => {}
        }
    }

    fn log_home_subgroup(&mut self, event: &SubgroupEvent<P>) {
        let home = self.subgroups.home();
        let members = home.map_or(0, |home| home.list.members.len());
        let home = home.map(Membership::subgroup);
        let moved = std::mem::replace(&mut self.logged_subgroup, home) != home;
        if moved {
            match home {
                Some(_) => log!(members, "joined a subgroup"),
                None => log!("left its subgroup"),
            }
        }
        match event {
            SubgroupEvent::Leads(true) => log!(members, "became the leader of its subgroup"),
            SubgroupEvent::Leads(false) => log!("stepped down as leader"),
            SubgroupEvent::Changed { guest: false, leader: true } if !moved => {
                log!(members, "its subgroup has another leader")
            }
            _ => {}
        }
    }
}

/// Logs a dead or restarted neighbour.
pub(super) fn log_death() {
    log!("a neighbour died");
}

/// Logs the result of a command.
pub(super) fn log_answer(answer: &Answer) {
    match answer {
        Answer::Hits { hits, answered, asked } => log!(hits = hits.len(), answered, asked, "a search found something"),
        Answer::LookupEnded { answered, asked } => log!(answered, asked, "a search ended"),
        Answer::Failed(failure) => log!(reason = %failure, "a command failed"),
        _ => {}
    }
}

fn log_path<P>(event: &PathEvent<P>) {
    match event {
        PathEvent::Ready { purpose, .. } => log!(?purpose, "opened a path"),
        PathEvent::Lost(purpose) => log!(?purpose, "a path broke"),
        PathEvent::Mended(purpose) => log!(?purpose, "a path was repaired or replaced"),
        PathEvent::OpenStream { .. } => log!("opens a stream"),
        PathEvent::ForwardStream { .. } => log!("relays a stream"),
        PathEvent::RefuseStream { reason, .. } => log!(?reason, "refused a stream"),
        _ => {}
    }
}

fn log_paper<P>(event: &PaperEvent<P>) {
    match event {
        PaperEvent::Stored(_) => log!("a leader holds a publication"),
        PaperEvent::Application(Event::DirectoryAsked { .. }) => log!("searches its directory"),
        PaperEvent::ForwardStream { .. } => log!("relays a stream"),
        PaperEvent::RefuseStream { reason, .. } => log!(?reason, "refused a stream"),
        PaperEvent::Deliver { .. } => log!("opens a stream"),
        PaperEvent::Received { .. } => log!("accepted a stream"),
        _ => {}
    }
}
