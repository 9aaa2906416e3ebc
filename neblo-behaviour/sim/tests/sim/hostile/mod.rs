//! Hostile peers. Each test prints the figure of its attack in docs/attacks.md.

mod breaks;
mod capture;
mod drops;
mod exposures;
mod floods;
mod former_keys;
mod leaving;
mod liars;
mod lies;
mod owners;
mod path_setup;
mod resumes;
mod routing;
mod second;
mod sizes;
mod squatters;

use neblo_protocol::interface::Purpose;

use super::*;

/// The peers of a path, from owner to leader.
pub(super) fn hops(sim: &Simulation, owner: u32, purpose: Purpose) -> Vec<u32> {
    let mut hops = vec![owner];
    let mut link = sim.node(owner).paths().first_link(purpose);
    while let Some((at, id)) = link {
        let before = *hops.last().unwrap();
        hops.push(at);
        link =
            sim.node(at).paths().relayed_links().find(|(previous, _)| *previous == (before, id)).map(|(_, next)| next);
    }
    hops
}

pub(super) fn members(sim: &Simulation) -> Vec<u32> {
    sim.living().into_iter().filter(|peer| !sim.node(*peer).subgroups().leads()).collect()
}
