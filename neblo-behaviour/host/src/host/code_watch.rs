//! Closes this node's codes once they are used up or old, and dates their closings.

use std::sync::Weak;
use std::time::Duration;

use super::{Host, Inner};

/// Least time between two looks. Changes come in bursts, and a used code stays open for this long at most.
const PAUSE: Duration = Duration::from_millis(200);
/// Interval at which the node compares the members' clocks.
const CLOCKS_COMPARED_EVERY: Duration = Duration::from_secs(1);

/// Runs until the host stops. A host reports activity twice a minute at least, so the age of a code needs no timer.
pub(super) async fn watch_codes(host: Weak<Inner>) {
    let Some(mut activity) = host.upgrade().map(|host| host.shared.watch_activity()) else { return };
    let clock = activity.clock.clone();
    loop {
        let Some(host) = host.upgrade().map(Host).filter(|host| host.membership().circle.is_some()) else { return };
        let closed = host.close_ended_codes().await;
        if let Err(error) = closed.and(host.date_closings().await) {
            tracing::debug!(target: "neblo", %error, "cannot close a code");
        }
        let can_date_soon = host.can_date_closing_soon();
        drop(host);
        clock.sleep(PAUSE).await;
        if can_date_soon {
            let _is_due = clock.timeout(CLOCKS_COMPARED_EVERY, activity.wait_for_change()).await;
        } else {
            activity.wait_for_change().await;
        }
    }
}
