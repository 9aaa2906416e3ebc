//! Lets relays, leaders and ends stall, die and return.

use super::*;

/// Causes up to three accidents. All members that it takes away return.
pub(super) async fn cause(net: &Testnet, members: &mut [Member], recorder: &Recorder, rng: &mut StdRng) {
    for _ in 0..choose(rng, &[0, 0, 1, 2, 3]) {
        net.advance(draw_time(rng, &[500, 5_000, 20_000])).await;
        let (number, is_fatal) = (rng.random_range(0..members.len()), rng.random());
        let (member, lasts) = (&mut members[number], draw_time(rng, &[3_000, 40_000]));
        recorder.record_accident(number, is_fatal);
        match (is_fatal, rng.random_range(0..3)) {
            (false, 0) => member.stall(lasts),
            (false, _) => net.isolate(member),
            (true, 0) => member.stop().await,
            (true, 1) => member.kill(),
            (true, _) => {
                net.isolate(member);
                member.kill();
            }
        }
        net.advance(lasts).await;
        net.reconnect(member);
        if is_fatal {
            member.restart().await;
        }
    }
}
