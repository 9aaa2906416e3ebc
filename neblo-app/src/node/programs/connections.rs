//! Dials, listens and accepts for a program. A connection or listener lasts while the program keeps its call open.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{once, pending, select_all};
use futures::{FutureExt, StreamExt};
use neblo_behaviour::internal::HandleExt;
use neblo_behaviour::internal::ListenOptionsExt;
use neblo_behaviour::{Failure, Handle};
use neblo_behaviour::{
    internal::layers::PauseRule,
    net::{self, Connection, ListenOptions, Listener, ListenerEvent, Stream},
};
use tokio::sync::watch;

use super::{
    forward::{ForwardedStream, Uploads},
    program::Program,
    quota::{EventStream, Permit, Resource},
    registry::{BoundListener, Entry},
};
use crate::{
    formats::codes::service::ServiceAddress,
    model::{ConnectionEvent, ConnectionStats, DialRequest, ListenEvent, ListenRequest, Pause},
    node::pauses::{convert_pause, fail_if_paused},
    problem::{ProgramProblem, Reason},
};

/// Time to find an address among the listeners that a token names. The catalogue is in memory.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(300);
/// A program that listens again may be faster than the end of its last call. So it waits this long for a name that is in use.
const REBIND_WITHIN: Duration = Duration::from_millis(500);

impl Program {
    pub(crate) async fn dial(&self, request: DialRequest) -> Result<EventStream<ConnectionEvent>, ProgramProblem> {
        let service = self.environment.parse_service(&request.address)?;
        let handle = set_resume_timeout(self.choose_handle(request.allow_weak)?, request.resume_timeout_ms);
        let pause = request.pause.unwrap_or_default();
        self.check_grant("call without a pause", |_| pause != Pause::Never)?;
        let handle = handle.with_dial_pause_rule(match pause {
            Pause::Auto if request.pauses_open_streams => PauseRule::UnlessTrusted(net::Pause::AllTraffic),
            pause => convert_pause(pause),
        });
        let turn = self.quota.take_in_turn(Resource::DialledConnection, handle.clock());
        let permit = self.quota.take(Resource::WaitingCall)?.run(turn).await??;
        let checked = self.check_grant("dial that service", |grant| grant.dial.contains(&service.to_host_name()));
        if checked.is_err() && !self.may_find(&service).await {
            checked?;
        }
        let connection = permit.run(handle.dial(&service.address)).await??;
        Ok(self.hold_connection(connection, permit))
    }

    /// Returns whether the catalogue lists the service under a name that the token may find.
    async fn may_find(&self, service: &ServiceAddress) -> bool {
        let handle = &self.environment.handle;
        let names = self.grant.as_ref().map_or(&[][..], |grant| &grant.find);
        let listeners = select_all(names.iter().filter_map(|name| handle.watch_listeners(name).ok()));
        let wanted = ListenerEvent::Added(service.address.clone());
        handle.clock().timeout(LOOKUP_TIMEOUT, listeners.any(|event| ready(event == wanted))).await == Ok(true)
    }

    /// The call outlasts the connection, so that the program can still accept its last streams, and ask whether its bytes have arrived.
    fn hold_connection(&self, connection: Connection, permit: Permit) -> EventStream<ConnectionEvent> {
        let registration = self.registry.add(Entry::Connection(connection.clone(), Uploads::default()));
        let connected = ConnectionEvent::Connected { id: registration.id.clone() };
        let end = async move {
            connection.wait_until_closed().await.map_or(ConnectionEvent::Broken, |()| ConnectionEvent::Closed)
        };
        permit.run_stream(once(ready(connected)).chain(once(end)).chain(pending()).map(Ok), registration)
    }

    pub(crate) async fn listen(&self, request: ListenRequest) -> Result<EventStream<ListenEvent>, ProgramProblem> {
        self.check_grant("listen under that name", |grant| grant.listen.contains(&request.name))?;
        let handle = set_resume_timeout(self.choose_handle(request.allow_weak)?, request.resume_timeout_ms);
        let pause = request.pause.unwrap_or_default();
        if pause == Pause::Never {
            return Err(ProgramProblem::invalid("a listener's pause is auto, new-callers or all-traffic"));
        }
        let options = ListenOptions::at_once().with_pause_rule(convert_pause(pause));
        let options = if request.unlisted { options.unlisted() } else { options };
        let permit = self.quota.take(Resource::Listener)?;
        let listener =
            permit.run(bind(&handle, &request.name, options, self.environment.freed_names.subscribe())).await??;
        let address = listener.address().to_string();
        let listener =
            Arc::new(tokio::sync::Mutex::new(BoundListener::new(listener, self.environment.freed_names.clone())));
        // An `accept` would otherwise hold the lock until the first caller.
        let unready = listener.clone().lock_owned().await;
        let registration = self.registry.add(Entry::Listener(listener));
        let listening = ListenEvent::Listening { id: registration.id.clone(), address };
        let readiness = async move { Ok(unready.listener.ready().await.map(|()| ListenEvent::Ready)?) };
        Ok(permit.run_stream(once(ready(Ok(listening))).chain(once(readiness)).chain(pending()), registration))
    }

    pub(crate) async fn accept(&self, id: &str) -> Result<EventStream<ConnectionEvent>, ProgramProblem> {
        self.wait_with(id, |entry| async move {
            let Entry::Listener(listener) = entry else { return Err(ProgramProblem::invalid("this is no listener")) };
            let permit = self.quota.wait_for(Resource::AcceptedConnection).await?;
            let connection = listener.lock().await.listener.accept().await?;
            Ok(self.hold_connection(connection, permit))
        })
        .await
    }

    pub(crate) async fn open_stream(&self, id: &str) -> Result<ForwardedStream, ProgramProblem> {
        self.wait_with(id, |entry| async move {
            let (connection, uploads) = expect_connection(entry)?;
            let permit = self.quota.take_in_turn(Resource::Stream, self.environment.handle.clock()).await?;
            let opened = fail_if_paused(self.environment.handle.clock(), &connection, connection.open_stream()).await?;
            Ok(self.prepare_stream(opened.map_err(explain_end)?, &uploads, permit))
        })
        .await
    }

    /// Waits for the next stream of a connection, or of any caller of a listener.
    pub(crate) async fn accept_stream(&self, id: &str) -> Result<ForwardedStream, ProgramProblem> {
        self.wait_with(id, |entry| async move {
            let permit = self.quota.wait_for(Resource::Stream).await?;
            let (stream, uploads) = match entry {
                Entry::Connection(connection, uploads) => {
                    (connection.accept_stream().await.map_err(explain_end)?, uploads)
                }
                Entry::Listener(listener) => {
                    (listener.lock().await.listener.accept_stream().await?, Uploads::default())
                }
            };
            Ok(self.prepare_stream(stream, &uploads, permit))
        })
        .await
    }

    pub(crate) async fn is_resuming(&self, id: &str) -> Result<bool, ProgramProblem> {
        self.registry
            .run_with(id, |entry| ready(expect_connection(entry).map(|(connection, _)| connection.is_resuming())))
            .await
    }

    pub(crate) async fn read_stats(&self, id: &str) -> Result<ConnectionStats, ProgramProblem> {
        let (connection, _) = self.registry.run_with(id, |entry| ready(expect_connection(entry))).await?;
        let stats = connection.stats();
        let rtt_ms = stats.rtt.map(|rtt| rtt.as_secs_f64() * 1_000.0);
        Ok(ConnectionStats { sent_bytes: stats.sent_bytes, received_bytes: stats.received_bytes, rtt_ms })
    }

    /// Closes a connection. It succeeds only if the other end has all bytes, also those that were still in the program's sockets.
    pub(crate) async fn close(&self, id: &str) -> Result<(), ProgramProblem> {
        self.wait_with(id, |entry| async move {
            let (connection, uploads) = expect_connection(entry)?;
            if !uploads.wait_until_finished(self.environment.handle.clock()).await {
                // The stall has used up the time of this call. After one poll, the connection closes without it.
                let _is_closing = connection.close().now_or_never();
                return Err(ProgramProblem::new(Reason::Aborted, "a stream stalled before all its bytes were sent"));
            }
            let has_lost_bytes = uploads.has_lost_bytes();
            connection.close().await.map_err(|error| ProgramProblem::new(Reason::Aborted, error))?;
            if has_lost_bytes {
                return Err(ProgramProblem::new(Reason::Aborted, "a stream ended before all its bytes were sent"));
            }
            Ok(())
        })
        .await
    }

    async fn wait_with<T, W: Future<Output = Result<T, ProgramProblem>>>(
        &self,
        id: &str,
        work: impl FnOnce(Entry) -> W,
    ) -> Result<T, ProgramProblem> {
        self.quota.take(Resource::WaitingCall)?.run(self.registry.run_with(id, work)).await?
    }

    fn prepare_stream(&self, stream: Stream, uploads: &Uploads, permit: Permit) -> ForwardedStream {
        let clock = self.environment.handle.clock().clone();
        ForwardedStream::new(stream, uploads, permit, self.environment.rates.clone(), clock)
    }
}

async fn bind(
    handle: &Handle,
    name: &str,
    options: ListenOptions,
    mut freed_names: watch::Receiver<()>,
) -> Result<Listener, Failure> {
    let deadline = handle.clock().now() + REBIND_WITHIN;
    loop {
        let bound = handle.listen_with(name, options.clone()).await;
        let may_be_in_use = matches!(bound, Err(Failure::Invalid(_))) && handle.clock().now() < deadline;
        if !may_be_in_use {
            return bound;
        }
        let _is_late = handle.clock().timeout_at(deadline, freed_names.changed()).await;
    }
}

fn set_resume_timeout(handle: Handle, milliseconds: Option<u32>) -> Handle {
    match milliseconds {
        Some(milliseconds) => handle.with_resume_timeout(Duration::from_millis(milliseconds.into())),
        None => handle,
    }
}

fn expect_connection(entry: Entry) -> Result<(Connection, Uploads), ProgramProblem> {
    match entry {
        Entry::Connection(connection, uploads) => Ok((connection, uploads)),
        Entry::Listener(_) => Err(ProgramProblem::invalid("this is no connection")),
    }
}

fn explain_end(error: std::io::Error) -> ProgramProblem {
    ProgramProblem::new(Reason::Ended, error)
}
