//! How gossipsub scores neighbours in the leaders' multicast (gossipsub 1.1, peer scoring; docs/attacks.md).
//!
//! Only faults that no honest leader commits lower a score. An honest leader checks each message before forwarding it. An unsigned or
//! invalid message is therefore the fault of the neighbour that sent it.
//!
//! Silence is not a fault, since lookups are rare, and several leaders may share one address. No score rises above zero, so nobody can save
//! up for an attack.

use std::time::Duration;

use libp2p_gossipsub::{IdentTopic, PeerScoreParams, PeerScoreThresholds, TopicScoreParams};

/// Weight of the squared number of rejected messages. The third one within seconds silences a neighbour.
const REJECTED: f64 = -10.0;
/// Decay of that number per second. It halves within a minute.
const REJECTED_DECAY: f64 = 0.988;
/// Early regrafts and broken promises that cost nothing. A gate that closes and reopens may cause some.
const UNRULY: f64 = 6.0;
/// How long a score outlives its connection, so that a neighbour cannot reset it by dialling again.
const RETAINED: Duration = Duration::from_secs(600);

/// Weights of the scores.
pub(super) fn params(topics: [&IdentTopic; 2]) -> PeerScoreParams {
    let messages = TopicScoreParams {
        topic_weight: 1.0,
        time_in_mesh_weight: 0.0,
        first_message_deliveries_weight: 0.0,
        mesh_message_deliveries_weight: 0.0,
        mesh_failure_penalty_weight: 0.0,
        invalid_message_deliveries_weight: REJECTED,
        invalid_message_deliveries_decay: REJECTED_DECAY,
        ..TopicScoreParams::default()
    };
    PeerScoreParams {
        topics: topics.map(|topic| (topic.hash(), messages.clone())).into(),
        ip_colocation_factor_weight: 0.0,
        behaviour_penalty_threshold: UNRULY,
        retain_score: RETAINED,
        ..PeerScoreParams::default()
    }
}

/// gossipsub's default thresholds. Below -10 a neighbour hears of no messages, below -50 it receives none, and below -80 it is ignored.
pub(super) fn thresholds() -> PeerScoreThresholds {
    PeerScoreThresholds::default()
}
