//! Tells a program the node's state, and the listeners of a name.

use std::future::ready;

use futures::{Stream, StreamExt, stream::once};
use neblo_behaviour::{State, net::ListenerEvent};

use super::{
    program::Program,
    quota::{EventStream, Resource, explain_stop},
};
use crate::{
    model::{StateEvent, StatesRequest, WatchEvent, WatchRequest},
    problem::ProgramProblem,
};

impl Program {
    pub(crate) fn watch_states(&self, request: &StatesRequest) -> Result<EventStream<StateEvent>, ProgramProblem> {
        self.watch(self.choose_handle(request.allow_weak)?.states().map(describe_state))
    }

    pub(crate) fn watch_listeners(&self, request: &WatchRequest) -> Result<EventStream<WatchEvent>, ProgramProblem> {
        self.check_grant("find the listeners of that name", |grant| grant.find.contains(&request.name))?;
        self.watch(self.environment.handle.watch_listeners(&request.name)?.map(|event| match event {
            ListenerEvent::Added(address) => Some(WatchEvent::Added { address: address.to_string() }),
            ListenerEvent::Removed(address) => Some(WatchEvent::Removed { address: address.to_string() }),
            _ => None,
        }))
    }

    /// Passes on a stream that ends only with the node. `None` stands for an event that the API does not know.
    pub(super) fn watch<E: Send + 'static>(
        &self,
        events: impl Stream<Item = Option<E>> + Send + 'static,
    ) -> Result<EventStream<E>, ProgramProblem> {
        let events = events.filter_map(ready).map(Ok).chain(once(ready(Err(explain_stop()))));
        Ok(self.quota.take(Resource::Watch)?.run_stream(events, ()))
    }
}

fn describe_state(state: State) -> Option<StateEvent> {
    let (event, people, computers) = match state {
        State::TooFewPeople { people, computers, .. } => ("too_few_people", Some(people), Some(computers)),
        State::CatchingUp => ("catching_up", None, None),
        State::Ready { people, .. } => ("ready", Some(people), None),
        State::CircleFull => ("circle_full", None, None),
        State::CodeRefused => ("code_refused", None, None),
        State::Removed => ("removed", None, None),
        // The stream ends with the node, and says why.
        State::Left => return None,
        // A program must not believe that the node is still ready. The message says what it lacks.
        _ => ("joining", None, None),
    };
    Some(StateEvent { event, people, computers, message: state.to_string() })
}
