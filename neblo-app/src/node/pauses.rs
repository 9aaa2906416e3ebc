//! Pauses of callers and services while fewer than four are online (design D18).

use std::pin::pin;
use std::time::Duration;

use neblo_behaviour::{Clock, Failure, Handle, net};

use crate::model::Pause;

/// Time after which a paused caller learns why it gets no stream. A member that only restarts is back sooner.
const EXPLAIN_AFTER: Duration = Duration::from_secs(10);

pub(super) fn convert_pause(pause: Pause) -> Option<net::Pause> {
    match pause {
        Pause::Never => None,
        Pause::NewCallers => Some(net::Pause::NewCallers),
        Pause::AllTraffic => Some(net::Pause::AllTraffic),
    }
}

pub(super) fn set_dial_pause(handle: Handle, pause: Pause) -> Handle {
    match convert_pause(pause) {
        Some(pause) => handle.with_dial_pause(pause),
        None => handle,
    }
}

/// Waits for a stream of this connection. Fails with the reason if a pause holds it up.
pub(super) async fn fail_if_paused<T>(
    clock: &Clock,
    connection: &net::Connection,
    opening: impl Future<Output = T>,
) -> Result<T, Failure> {
    let mut opening = pin!(opening);
    loop {
        if let Ok(opened) = clock.timeout(EXPLAIN_AFTER, &mut opening).await {
            return Ok(opened);
        }
        if let Some(reason) = connection.find_pause_reason() {
            return Err(reason);
        }
    }
}
