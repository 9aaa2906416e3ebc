//! Runs a test on a runtime whose time is virtual.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use crate::clock::Time;
use crate::testnet::Testnet;

/// The variable that chooses the seed.
const SEED_VARIABLE: &str = "NEBLO_SEED";
/// The seed of [`run`]. It is always the same, so that a test does not fail by chance.
const DEFAULT_SEED: u64 = 1;

/// Runs a test in a new [`Testnet`], and returns its result. Call it from a plain `#[test]`.
///
/// The test runs on a tokio runtime with one thread. Its time jumps to the next timer whenever all tasks are idle. The seed is 1, or
/// the value of the variable `NEBLO_SEED`.
///
/// # Panics
///
/// If the test panics, or waits for more than an hour of virtual time outside [`Testnet::advance`].
pub fn run<T>(test: impl AsyncFnOnce(Testnet) -> T) -> T {
    run_seed(read_seed().unwrap_or(DEFAULT_SEED), Time::Virtual, test)
}

/// Runs a test once with each seed. If the variable `NEBLO_SEED` is set, it runs only that seed.
///
/// # Panics
///
/// At the first seed that fails, as for [`run`].
pub fn run_seeds(seeds: impl IntoIterator<Item = u64>, mut test: impl AsyncFnMut(Testnet)) {
    match read_seed() {
        Some(seed) => run_seed(seed, Time::Virtual, test),
        None => seeds.into_iter().for_each(|seed| run_seed(seed, Time::Virtual, &mut test)),
    }
}

/// Runs a test with this seed, and lets its time pass as fast as the real one. The timers inside libp2p then work as they do for users.
///
/// The seed still fixes all choices, but not the order of events. So it does not repeat a run.
///
/// # Panics
///
/// The same as for [`run`].
pub fn run_in_real_time<T>(seed: u64, test: impl AsyncFnOnce(Testnet) -> T) -> T {
    run_seed(seed, Time::Real, test)
}

fn read_seed() -> Option<u64> {
    let text = std::env::var_os(SEED_VARIABLE)?;
    let seed = text.to_str().and_then(|text| text.parse().ok());
    Some(seed.unwrap_or_else(|| panic!("{SEED_VARIABLE} must be a whole number, not {text:?}")))
}

fn run_seed<T>(seed: u64, time: Time, test: impl AsyncFnOnce(Testnet) -> T) -> T {
    assert!(
        tokio::runtime::Handle::try_current().is_err(),
        "neblo_testing::run brings its own runtime: mark the test with #[test], not #[tokio::test]"
    );
    // The test harness shows this only for a test that fails, also if that returns an error.
    println!("neblo-testing: repeat this run with {SEED_VARIABLE}={seed}");
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().start_paused(time == Time::Virtual).build();
    let runtime = runtime.expect("the system gives a runtime");
    let net = runtime.block_on(async { Testnet::new(seed, time) });
    let result = catch_unwind(AssertUnwindSafe(|| {
        runtime.block_on(async {
            tokio::select! {
                biased;
                result = test(net.clone()) => result,
                () = net.wait_for_time_limit() => {
                    panic!("the test has waited for an hour of virtual time; use Testnet::advance to let more time pass")
                }
            }
        })
    }));
    if result.is_err() {
        eprintln!("neblo-testing: failed after {:?} of virtual time, with {SEED_VARIABLE}={seed}", net.elapsed());
    }
    // A handler may still block, and hold the clock.
    runtime.shutdown_background();
    result.unwrap_or_else(|panic| resume_unwind(panic))
}
