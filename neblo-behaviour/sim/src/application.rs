//! The application on the simulated hosts.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Simulation;
use super::queue::Due;
use neblo_protocol::interface::{Command, Event, Passage};
use neblo_protocol::node::Input;

/// The application on the simulated hosts.
pub trait Application {
    /// Handles an event of one host. Returns commands for its node, each with a delay.
    ///
    /// `None` leaves the event to the simulator's own application.
    fn event(&mut self, peer: u32, event: &Event<u32>) -> Option<Vec<(Duration, Command<u32>)>>;
}

impl<F: FnMut(u32, &Event<u32>) -> Option<Vec<(Duration, Command<u32>)>>> Application for F {
    fn event(&mut self, peer: u32, event: &Event<u32>) -> Option<Vec<(Duration, Command<u32>)>> {
        self(peer, event)
    }
}

impl Simulation {
    /// Passes an event to the application, and carries out its commands.
    pub(super) fn on_event(&mut self, peer: u32, event: Event<u32>) {
        let mut application = self.application.take();
        let commands = application.as_mut().and_then(|application| application.event(peer, &event));
        self.application = application;
        match commands {
            None => self.run_own_application(peer, &event),
            Some(commands) => {
                for (after, command) in commands {
                    let input = Input::Command(command);
                    if after.is_zero() {
                        self.immediate_inputs.push_back((peer, input));
                    } else {
                        self.queue.push(self.now + after, Due::Input(peer, Box::new(input)));
                    }
                }
            }
        }
        if self.keeps_events {
            self.events.push((self.now, peer, event));
        }
    }

    /// Handles an event as the simulator's own application. It searches its rows for the query as a substring, answers requests with
    /// their own payload, and forwards everything unchanged.
    fn run_own_application(&mut self, peer: u32, event: &Event<u32>) {
        let rows = &mut self.hosts[peer as usize].rows;
        let command = match event {
            Event::Passing { pass, payload, .. } => {
                Command::Pass { pass: *pass, passage: Ok(Passage::Forward(payload.clone())) }
            }
            Event::Asked { ask, payload, .. } => Command::Respond { ask: *ask, payload: Ok(payload.clone()) },
            Event::DirectoryAsked { ask, query, .. } => {
                let is_hit = |payload: &[u8]| payload.windows(query.len().max(1)).any(|part| part == query);
                let hits = rows.iter().filter(|(_, payload)| is_hit(payload)).map(|(row, _)| *row);
                Command::DirectoryAnswer { ask: *ask, rows: hits.collect() }
            }
            Event::RowAdded { row, payload } => {
                rows.insert(*row, payload.clone());
                return;
            }
            Event::RowRemoved { row } => {
                rows.remove(row);
                return;
            }
            Event::RowsCleared => return rows.clear(),
            _ => return,
        };
        self.queue.push(self.now, Due::Input(peer, Box::new(Input::Command(command))));
    }

    /// Returns the rows that a leader's application has stored.
    pub fn rows_of(&self, peer: u32) -> &BTreeMap<u64, Vec<u8>> {
        &self.hosts[peer as usize].rows
    }
}
