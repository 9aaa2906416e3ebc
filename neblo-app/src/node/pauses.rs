//! Pauses of callers and services while fewer than four are online (design D18).

use std::pin::pin;
use std::time::Duration;

use neblo_behaviour::internal::Watcher;
use neblo_behaviour::{Clock, Failure};
use neblo_behaviour::{internal::layers::PauseRule, net};

use crate::{
    model::Pause,
    problem::{Code, NodeProblem},
};

/// Time after which a paused caller learns why it gets no stream. A member that only restarts is back sooner.
const EXPLAIN_AFTER: Duration = Duration::from_secs(10);

pub(super) fn convert_pause(pause: Pause) -> PauseRule {
    match pause {
        Pause::Auto => PauseRule::default(),
        Pause::Never => PauseRule::Never,
        Pause::NewCallers => PauseRule::Chosen(net::Pause::NewCallers),
        Pause::AllTraffic => PauseRule::Chosen(net::Pause::AllTraffic),
    }
}

/// Fails if the user has chosen a pause that holds now. A consent would not help then. `what` is as in "cannot connect".
pub(super) fn check_chosen_pause(watcher: &Watcher, what: &str, pause: Pause) -> Result<(), NodeProblem> {
    if !pause.is_chosen() || !watcher.has_too_few() {
        return Ok(());
    }
    let message = format!("cannot {what}: fewer than 4 are online, and you have chosen a pause for that");
    Err(NodeProblem::new(Code::Unreachable, message).advise("wait for more friends, or choose the pause auto"))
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
