//! Measures which share of Sybils breaks a subgroup (docs/attacks.md). Probable innocence needs n >= p/(p-1/2) (c+1).

use std::time::Duration;

use anyhow::{Result, anyhow};
use neblo_protocol::Config;
use neblo_sim::{Conditions, Simulation};

use super::formulas::{binomial_above, colluders_borne, members_needed};
use super::{P, Plan, row};
use crate::chart::{Line, chart};
use crate::runs::{bar, parallel};

/// Number of nodes, and the size at which a subgroup is full.
const NODES: u32 = 60;
const SIZE: u32 = 12;
/// Members besides the leader in a full subgroup of the default size.
const DEFAULT: u32 = 74;

/// The subgroups of one network with Sybils.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sybils {
    /// Members without the leader, and Sybils among them, for each subgroup.
    pub subgroups: Vec<(u32, u32)>,
    /// Subgroups with a Sybil as leader.
    pub led: u32,
}

impl Sybils {
    /// Subgroups with too many Sybils for probable innocence.
    pub fn broken(&self, p: f64) -> u32 {
        let broken = |(n, c): &&(u32, u32)| f64::from(*n) < members_needed(*c, p);
        self.subgroups.iter().filter(broken).count() as u32
    }
}

/// Lets `honest` nodes and `sybils` join a network one after another in random order. All follow the protocol.
///
/// `None` if some did not get into a subgroup in time.
pub fn joined(seed: u64, (honest, sybils): (u32, u32), subgroup_size: usize) -> Option<Sybils> {
    let mut sim = Simulation::new(seed, Conditions::default());
    sim.count_bytes(false);
    let config = Config::default().with_subgroup_size(subgroup_size);
    let mut left = (honest, sybils);
    let mut is_sybil = Vec::new();
    while left.0 + left.1 > 0 {
        let sybil = (sim.draw((left.0 + left.1) as usize) as u32) < left.1;
        let known: &[u32] = if is_sybil.is_empty() { &[] } else { &[0] };
        sim.join(config.clone(), known);
        is_sybil.push(sybil);
        if sybil {
            left.1 -= 1
        } else {
            left.0 -= 1
        }
        sim.run(Duration::from_millis(150));
    }
    let all_in_subgroups = |sim: &Simulation| {
        sim.living().iter().all(|peer| {
            sim.node(*peer).subgroups().home().and_then(|home| home.leader()).is_some_and(|leader| {
                let led = sim.node(leader.contact.peer).subgroups();
                led.leads() && led.home().is_some_and(|home| home.list.member(*peer).is_some())
            })
        })
    };
    if !sim.run_until(Duration::from_secs(90), all_in_subgroups) {
        return None;
    }
    let mut found = Sybils::default();
    for leader in sim.living().into_iter().filter(|peer| sim.node(*peer).subgroups().leads()) {
        let home = sim.node(leader).subgroups().home()?;
        let others: Vec<u32> = home.relays(leader).map(|contact| contact.peer).collect();
        let bad = others.iter().filter(|peer| is_sybil[**peer as usize]).count();
        found.subgroups.push((others.len() as u32, bad as u32));
        found.led += u32::from(is_sybil[leader as usize]);
    }
    Some(found)
}

pub(super) fn make(plan: Plan<'_>) -> Result<()> {
    let shares: [u32; 6] = [3, 6, 9, 12, 18, 24];
    let seeds = u64::from(plan.some(10));
    let wanted: Vec<(u32, u64)> =
        shares.iter().flat_map(|sybils| (0..seeds).map(move |nth| (*sybils, plan.seed + 11 + nth))).collect();
    let bar = bar(wanted.len() as u64, "networks with Sybils");
    let found = parallel(&wanted, plan.jobs, |(sybils, seed)| {
        let found = joined(*seed, (NODES - sybils, *sybils), SIZE as usize);
        bar.inc(1);
        found.ok_or_else(|| anyhow!("seed {seed}: not all joined a subgroup in time"))
    })?;
    bar.finish_and_clear();
    let borne = colluders_borne(SIZE - 1, P);
    let (mut rows, mut points) = (Vec::new(), Vec::new());
    for sybils in shares {
        let of: Vec<_> =
            wanted.iter().zip(&found).filter(|((these, _), _)| *these == sybils).map(|(_, it)| it).collect();
        let subgroups: usize = of.iter().map(|found| found.subgroups.len()).sum();
        let broken: u32 = of.iter().map(|found| found.broken(P)).sum();
        let led: u32 = of.iter().map(|found| found.led).sum();
        let share = f64::from(sybils) / f64::from(NODES);
        let measured = f64::from(broken) / subgroups as f64;
        let (small, large) =
            (binomial_above(SIZE - 1, share, borne), binomial_above(DEFAULT, share, colluders_borne(DEFAULT, P)));
        println!(
            "  {share:.2} Sybils: {measured:.3} of {subgroups} subgroups of {SIZE} broken ({small:.3}), {:.3} led by one; of 75 by formula {large:.4}",
            f64::from(led) / subgroups as f64
        );
        rows.push(row(&[&subgroups.to_string()], &[share, measured, small, f64::from(led) / subgroups as f64, large]));
        points.push((share, measured));
    }
    let formula = |n: u32| {
        let borne = colluders_borne(n, P);
        (0..=50).map(|share| (f64::from(share) / 100.0, binomial_above(n, f64::from(share) / 100.0, borne))).collect()
    };
    let lines = [
        Line { name: format!("subgroups of {SIZE}, joined"), points, reference: false },
        Line { name: format!("subgroups of {SIZE}, by chance"), points: formula(SIZE - 1), reference: true },
        Line { name: "subgroups of 75, by chance".into(), points: formula(DEFAULT), reference: true },
    ];
    println!(
        "  a full subgroup of 75 bears {} colluders; an attacker breaks it with {} Sybils",
        colluders_borne(DEFAULT, P),
        colluders_borne(DEFAULT, P) + 1
    );
    let head = ["subgroups", "Sybils", "broken", "by chance", "led by a Sybil", "of 75 by chance"];
    plan.table("sybils", &head, &rows)?;
    let title = "Subgroups with too many Sybils for probable innocence, p = 0.7";
    chart(&plan.plot("sybils"), title, ("Share of Sybils", "Share of subgroups"), &lines)
}
