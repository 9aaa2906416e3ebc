//! Lets relays, leaders and ends stall, die and return.

use std::ops::Range;

use neblo_testing::{Machine, Testnet};
use rand::{RngExt, rngs::StdRng};

use super::history::Recorder;
use super::{choose, draw_time};

/// A member to which accidents happen.
pub(crate) trait Victim {
    fn machine(&self) -> &Machine;
    async fn stop(&mut self);
    fn kill(&mut self);
    async fn restart(&mut self);
}

/// Says who may die.
pub(crate) struct Deaths {
    pub(crate) mortal: Range<usize>,
    /// Whether the first of them crashes as soon as the programs run. By chance, a crash too seldom meets a call that waits.
    pub(crate) begin_with_crash: bool,
}

/// Causes up to three accidents, after a crash that is certain. All that it takes away return.
pub(super) async fn cause(
    net: &Testnet,
    members: &mut [impl Victim],
    Deaths { mortal, begin_with_crash }: Deaths,
    recorder: &Recorder,
    rng: &mut StdRng,
) {
    if begin_with_crash {
        net.advance(draw_time(rng, &[200])).await;
        let began = recorder.read_clock();
        members[mortal.start].kill();
        net.advance(draw_time(rng, &[3_000, 40_000])).await;
        members[mortal.start].restart().await;
        recorder.record_accident(mortal.start, true, began);
    }
    for _ in 0..choose(rng, &[0, 1, 1, 2, 3]) {
        net.advance(draw_time(rng, &[500, 5_000, 20_000])).await;
        let is_fatal = rng.random();
        let number = rng.random_range(if is_fatal { mortal.clone() } else { 0..members.len() });
        let member = &mut members[number];
        let lasts = draw_time(rng, &[3_000, 40_000]);
        let began = recorder.read_clock();
        match (is_fatal, rng.random_range(0..3)) {
            (false, 0) => member.machine().stall(lasts),
            (false, _) => net.isolate(member.machine()),
            (true, 0) => member.stop().await,
            (true, 1) => member.kill(),
            (true, _) => {
                net.isolate(member.machine());
                member.kill();
            }
        }
        net.advance(lasts).await;
        net.reconnect(member.machine());
        if is_fatal {
            member.restart().await;
        }
        recorder.record_accident(number, is_fatal, began);
    }
}
