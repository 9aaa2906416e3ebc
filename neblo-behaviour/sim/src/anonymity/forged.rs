//! Simulates a leader that shows a member a list of colluders only (docs/attacks.md; design D9).

use std::collections::BTreeSet;
use std::time::Duration;

use super::subgroup::{Setting, Subgroup};

/// How many members use a colluder as first relay after their leader showed them a forged list.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Forged {
    /// Members that received a forged list.
    pub members: u32,
    /// Members with a colluder as first relay before that.
    pub before: u32,
    /// The same with the forged list, as long as nobody breaks the path.
    pub left_alone: u32,
    /// The same with the forged list, after the leader broke the path.
    pub during: u32,
    /// The same after the member got the true list back and rebuilt its path.
    pub after: u32,
}

/// Attacks each honest member in turn.
///
/// The leader shows it a list of only the leader, the member and `c` colluders, then breaks its path. Afterwards the member gets the true
/// list back and rebuilds its path.
pub fn forged_list(seed: u64, members: u32, c: u32) -> Forged {
    let mut subgroup = Subgroup::new(seed, Setting::hardened(members));
    let colluders = subgroup.draw_colluders(c);
    let victims: Vec<u32> = subgroup.members().into_iter().filter(|peer| !colluders.contains(peer)).collect();
    let settle = Duration::from_secs(3);
    for victim in &victims {
        subgroup.open(*victim);
    }
    subgroup.run(settle);
    let mut found = Forged { members: victims.len() as u32, ..Forged::default() };
    let owned = |subgroup: &Subgroup, colluders: &BTreeSet<u32>, victim: u32| {
        u32::from(subgroup.first_relay(victim).is_some_and(|(first, _)| colluders.contains(&first)))
    };
    for victim in victims {
        found.before += owned(&subgroup, &colluders, victim);
        subgroup.show_list(victim, &colluders);
        subgroup.run(settle);
        found.left_alone += owned(&subgroup, &colluders, victim);
        subgroup.break_end(victim);
        subgroup.run(settle);
        found.during += owned(&subgroup, &colluders, victim);
        subgroup.show_true_list(victim);
        subgroup.run(settle);
        subgroup.rebuild_path(victim);
        subgroup.run(settle);
        found.after += owned(&subgroup, &colluders, victim);
    }
    found
}
