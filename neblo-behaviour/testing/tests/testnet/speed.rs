//! Measures the kit. The README has the command.

use super::*;

/// Returns the processor time of all threads so far.
fn read_processor_time() -> Duration {
    let stat = std::fs::read_to_string("/proc/self/stat").expect("this measurement needs Linux");
    // The fields `utime` and `stime`, in hundredths of a second.
    let ticks =
        stat.rsplit(") ").next().unwrap().split(' ').skip(11).take(2).map(|field| field.parse::<u64>().unwrap());
    Duration::from_millis(10 * ticks.sum::<u64>())
}

#[test]
#[ignore = "a benchmark"]
fn eight_nodes_join_within_a_second() {
    let began = read_processor_time();
    run_seeds(1..=10, async |net| drop(net.start_nodes(8).await));
    let took = (read_processor_time() - began) / 10;
    println!("eight nodes join in {took:?} of processor time");
    assert!(took < SECOND);
}

#[test]
#[ignore = "a benchmark"]
fn an_idle_day_of_a_circle_of_six_takes_a_minute_at_most() {
    run(async |net| {
        let members = net.start_circle(6).await;
        let began = read_processor_time();
        net.advance(24 * HOUR).await;
        let took = read_processor_time() - began;
        println!("an idle day of a circle of six takes {took:?} of processor time");
        serve_greeting(members[0].handle()).await;
        expect_greeting(members[1].handle()).await;
        assert!(took <= 60 * SECOND);
    });
}
