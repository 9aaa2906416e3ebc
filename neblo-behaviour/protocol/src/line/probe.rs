//! Finds out whether the line is faster than it was measured, by relaying more for a moment (design D34).
//!
//! A higher limit counts as carried once streams have filled it, and no queue has grown.

use std::time::Duration;

use crate::context::Time;

/// Percent of the known speed that the first probe allows, and each one after a success.
const FIRST_STEP: u64 = 125;
const LATER_STEP: u64 = 200;
/// Pause after even the first step has made a queue.
const PAUSE: Duration = Duration::from_secs(30);

/// The facts of one round of echoes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Round {
    /// Whether the limit has held a stream back. This comes one round late.
    pub(super) is_held_back: bool,
    /// Whether no echo has come promptly.
    pub(super) has_queue: bool,
}

#[derive(Clone, Copy, Debug)]
struct Trial {
    rate: u64,
    step: u64,
    /// Whether the facts of a round are from this trial. Those of the first are from before it.
    is_settled: bool,
}

/// The search for a higher speed.
#[derive(Debug, Default)]
pub(super) struct Probe {
    trial: Option<Trial>,
    paused_until: Time,
}

impl Probe {
    /// Returns the limit that is on trial, in bytes a second.
    pub(super) fn rate(&self) -> Option<u64> {
        self.trial.map(|trial| trial.rate)
    }

    pub(super) fn stop(&mut self) {
        self.trial = None;
    }

    fn begin(&mut self, speed: u64, step: u64) {
        self.trial = Some(Trial { rate: speed.saturating_mul(step) / 100, step, is_settled: false });
    }

    /// Takes a round on a line of this `speed`. Returns a higher one that the line has carried.
    pub(super) fn record_round(&mut self, now: Time, speed: u64, round: Round) -> Option<u64> {
        let Some(trial) = &mut self.trial else {
            if round.is_held_back && !round.has_queue && self.paused_until <= now {
                self.begin(speed, FIRST_STEP);
            }
            return None;
        };
        if round.has_queue {
            if trial.step == FIRST_STEP {
                self.paused_until = now + PAUSE;
            }
            self.stop();
            return None;
        }
        // A limit that holds nothing back does no harm. Another relay's limit may have to grow first.
        if !std::mem::replace(&mut trial.is_settled, true) || !round.is_held_back {
            return None;
        }
        let carried = trial.rate;
        self.begin(carried, LATER_STEP);
        Some(carried)
    }
}
