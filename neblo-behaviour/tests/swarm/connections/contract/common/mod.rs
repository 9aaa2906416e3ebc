//! Records histories of connections, and checks them. The tests of the node's API in `neblo-app` use this module too.
//!
//! A seed draws a random `program` for each end of some connections, and `accidents`. The programs record their calls in a `history`. The
//! `checker` reads only that, and `causes` tells it what may excuse a failure.

pub(super) mod accidents;
mod causes;
pub(super) mod checker;
pub(super) mod history;
pub(super) mod program;

use std::time::Duration;

use futures::future::{join, join_all};
use neblo_testing::Testnet;
use rand::{RngExt, rngs::StdRng};

use self::accidents::{Deaths, Victim};
use self::history::Recorder;

pub(super) const SECOND: Duration = Duration::from_secs(1);
/// The contract's time for which a cut connection waits for another path, unless its program chooses another.
pub(super) const RESUME_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// A call that still waits after this time and the wait for a path counts as hanging. It allows for pauses, and for slow relays.
const HANG_TIMEOUT: Duration = Duration::from_secs(600);

pub(super) fn choose<T: Copy>(rng: &mut StdRng, options: &[T]) -> T {
    options[rng.random_range(0..options.len())]
}

/// Draws one of these times in milliseconds, and then a time up to it.
pub(super) fn draw_time(rng: &mut StdRng, longest: &[u64]) -> Duration {
    let longest = choose(rng, longest);
    Duration::from_millis(rng.random_range(0..=longest))
}

/// Runs programs to their end, while accidents happen to the members.
pub(super) async fn run_programs(
    net: &Testnet,
    programs: Vec<impl Future<Output = ()> + Send + 'static>,
    members: &mut [impl Victim],
    deaths: Deaths,
    recorder: &Recorder,
    rng: &mut StdRng,
) {
    let running = net.clock().timeout(RESUME_TIMEOUT + HANG_TIMEOUT, join_all(programs.into_iter().map(tokio::spawn)));
    let (ended, ()) = join(running, accidents::cause(net, members, deaths, recorder, rng)).await;
    // The checker names the calls that hang.
    ended.into_iter().flatten().for_each(Result::unwrap);
}
