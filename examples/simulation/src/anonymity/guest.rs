//! Reports what a leader reveals by publishing.

use anyhow::Result;
use neblo_sim::anonymity::{Guest, guest};

use super::leader::HOURS;
use super::{Plan, row};
use crate::runs::parallel;

/// Prints the results, and returns them as table rows.
pub(super) fn rows(plan: Plan<'_>, seeds: &[u64]) -> Result<Vec<Vec<String>>> {
    let guests = parallel(seeds, plan.jobs, |seed| Ok(guest(*seed, 18, 6, HOURS)))?;
    let count = |of: fn(&Guest) -> u32| f64::from(guests.iter().map(of).sum::<u32>());
    println!(
        "  leaders that publish: {} of {} announced; paths started at home {}, elsewhere {}; {HOURS} h later {} of {} leaders are listed as guests, and {} of these are idle",
        guests.iter().filter(|guest| guest.published).count(),
        guests.len(),
        count(|guest| guest.begun_at_home),
        count(|guest| guest.begun_elsewhere),
        count(|guest| guest.listed),
        count(|guest| guest.leaders),
        count(|guest| guest.listed_idle)
    );
    Ok(vec![row(&["paths that a publishing leader starts at home"], &[count(|guest| guest.begun_at_home), 0.0])])
}
