//! Reports what a leader gains from a forged member list.

use neblo_sim::anonymity::forged_list;

use super::{MEMBERS, Plan, row};

/// Prints the results, and returns them as table rows.
pub(super) fn rows(plan: Plan<'_>) -> Vec<Vec<String>> {
    let mut rows = Vec::new();
    for c in [5, 10, 20] {
        let found = forged_list(plan.seed + 8, MEMBERS, c);
        let of = |part: u32| f64::from(part) / f64::from(found.members);
        println!(
            "  forged list, c = {c}: a colluder is first relay of {:.3} before, {:.3} with the forged list, {:.3} after their leader \
             broke their path, {:.3} with the true list again",
            of(found.before),
            of(found.left_alone),
            of(found.during),
            of(found.after)
        );
        let wanted = f64::from(c) / f64::from(MEMBERS - 1);
        rows.push(row(&[&format!("forged list: c = {c}: owned before")], &[of(found.before), wanted]));
        rows.push(row(&[&format!("forged list: c = {c}: path broken")], &[of(found.during), wanted]));
        rows.push(row(&[&format!("forged list: c = {c}: true list again")], &[of(found.after), wanted]));
    }
    rows
}
