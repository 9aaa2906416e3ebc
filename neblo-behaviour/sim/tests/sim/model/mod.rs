//! A model checker for the production ring code (design D2). It explores all orders in which frames arrive and members ask, join and die.
//!
//! Only dead peers time out, as Zave's proof assumes.

mod invariants;
mod world;

use std::time::Instant;

use neblo_protocol::ring::Rules;
use stateright::{Checker, HasDiscoveries, Model, Property};
use world::{Gate, Step, World};

/// Rounds of stabilising until the ring is ideal again. Tuned by hand and checked.
const K: usize = 6;

/// The bounds of an exploration.
struct Exploration {
    addresses: Vec<u128>,
    members: usize,
    rules: Rules,
    joins: u8,
    leaves: u8,
    crashes: u8,
    rounds: u8,
    retries: u8,
    gate: Gate,
    leaver: Option<u32>,
    /// Steps taken before the exploration.
    begun: Vec<Step>,
    /// True below r + 1 members. No proof applies there; the ring must only recover and keep one owner for each address.
    small: bool,
}

impl Model for Exploration {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        let mut world = World::new(&self.addresses, self.members, self.rules);
        (world.joins, world.leaves, world.crashes, world.rounds) = (self.joins, self.leaves, self.crashes, self.rounds);
        (world.retries, world.gate, world.leaver) = (self.retries, self.gate, self.leaver);
        for step in &self.begun {
            let mut steps = Vec::new();
            world.steps(&self.addresses, &mut steps);
            assert!(steps.contains(step), "{step:?} cannot happen:\n{}", world.describe());
            world.step(&self.addresses, *step);
        }
        vec![world]
    }

    fn actions(&self, world: &World, steps: &mut Vec<Step>) {
        world.steps(&self.addresses, steps);
    }

    fn next_state(&self, world: &World, step: Step) -> Option<World> {
        let mut next = world.clone();
        next.step(&self.addresses, step);
        (next != *world).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::always("nothing broken", |_, world: &World| world.broken.is_none()),
            Property::always("one owner", |_, world| invariants::one_owner(world)),
            Property::always("ordered lists", |_, world| invariants::ordered_lists(world)),
            Property::always("ideal within K rounds", |model: &Self, world| {
                if !world.net.is_empty() {
                    return true;
                }
                let mut steps = Vec::new();
                world.steps(&model.addresses, &mut steps);
                steps.iter().any(|step| !matches!(step, Step::Crash(_) | Step::Join(_) | Step::Leave(_))) || {
                    let mut world = world.clone();
                    world.settle(K);
                    world.broken.is_none() && invariants::ideal(&world)
                }
            }),
        ];
        if !self.small {
            // One property checks everything, because computing the views takes longer than checking them.
            properties.push(Property::always(
                "a living successor, one ordered ring, r + 1 principals",
                |_, world: &World| {
                    let holds = [
                        invariants::live_successor,
                        invariants::one_ring,
                        invariants::ordered_ring,
                        invariants::enough_principals,
                    ];
                    world.views().iter().all(|view| holds.iter().all(|holds| holds(view)))
                },
            ));
        }
        properties
    }
}

/// Explores all states or returns a counter-example: the property and its steps.
fn explore(name: &str, model: Exploration) -> Option<(&'static str, Vec<Step>)> {
    let begun = Instant::now();
    let checker = model.checker().threads(1).finish_when(HasDiscoveries::Any).spawn_bfs().join();
    let found = checker.discoveries().into_iter().next();
    eprintln!(
        "{name}: {} states, {} unique, depth {}, {:.1} s",
        checker.state_count(),
        checker.unique_state_count(),
        checker.max_depth(),
        begun.elapsed().as_secs_f32(),
    );
    found.map(|(property, path)| {
        let last = path.last_state().clone();
        let steps = path.into_actions();
        eprintln!("{property}: {steps:?}\n{}", last.describe());
        (property, steps)
    })
}

/// Addresses for a ring of four, and for two newcomers on both sides of the third member.
const PLACES: [u128; 6] = [100, 200, 300, 400, 250, 350];

fn ring(members: usize, joins: u8, leaves: u8, crashes: u8, rounds: u8) -> Exploration {
    let small = members <= world::R;
    let places = if small { [100, 200, 150, 250, 0, 0] } else { PLACES };
    let addresses = places[..members + usize::from(joins)].to_vec();
    Exploration {
        addresses,
        members,
        rules: Rules::default(),
        joins,
        leaves,
        crashes,
        rounds,
        retries: 1,
        gate: Gate::OneAtATime,
        leaver: None,
        begun: Vec::new(),
        small,
    }
}

fn holds(name: &str, model: Exploration) {
    let found = explore(name, model);
    assert!(found.is_none(), "{name}: a counter-example");
}

#[test]
fn a_death_at_any_moment_of_stabilising_keeps_the_invariants() {
    holds("death and rounds", ring(4, 0, 0, 1, 2));
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_join_and_two_deaths_keep_the_invariants() {
    holds("join and two deaths", ring(4, 1, 0, 2, 0));
}

#[test]
#[ignore = "a minute by itself: cargo test -p neblo-sim --test sim model::two_joins -- --ignored --nocapture"]
fn two_joins_keep_the_invariants() {
    holds("two joins", Exploration { retries: 0, ..ring(3, 2, 0, 0, 0) });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_leave_and_a_join_keep_the_invariants() {
    holds("leave and join", ring(4, 1, 1, 0, 0));
}

#[test]
fn a_leave_and_a_death_keep_the_invariants() {
    // The ring looks the same from each member, so one leaver is enough.
    holds("leave and death", Exploration { gate: Gate::Invariant, leaver: Some(2), ..ring(5, 0, 1, 1, 1) });
}

#[test]
fn without_rule_5_there_is_a_counter_example() {
    let rules = Rules { contact_first: false, ..Rules::default() };
    let found = explore("without rule 5", Exploration { rules, ..ring(4, 1, 0, 2, 0) });
    assert!(found.is_some());
}

/// Shows why rule 6 is needed.
///
/// Zave's proof treats an answer as adopted once it is sent. [`Gate::Invariant`] uses that to decide whether another member may die.
///
/// Here 4 has joined between 1 and 2, and its answer to 1 is in transit. No list skips 4, so 4 counts as a principal. A death that leaves
/// three principals is therefore allowed. If 1 now answered 0 with its old list, 0 would adopt a list that skips 4. Then only two of the
/// three principals that the ring needs would be left.
///
/// [`Gate::OneAtATime`] also counts the current lists and forbids this death, so the fault does not show there.
fn while_asking(busy: bool) -> Exploration {
    let (join, located) = (Step::Join(4), Step::Located(4, 2));
    let let_in = [(4, 2), (2, 4), (4, 2), (4, 2), (2, 4), (4, 2)];
    let found = [(2, 1), (1, 2), (2, 1)];
    let delivered = let_in.iter().chain(&found).map(|(from, to)| Step::Deliver(*from, *to));
    let dies = [Step::Deliver(1, 4), Step::Crash(2), Step::Detect(0, 2)];
    let begun = [join, located].into_iter().chain(delivered).chain(dies).collect();
    let rules = Rules { busy, ..Rules::default() };
    Exploration { rules, begun, gate: Gate::Invariant, retries: 0, ..ring(4, 1, 0, 2, 1) }
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn with_rule_6_the_invariants_hold() {
    holds("rule 6", while_asking(true));
}

#[test]
fn without_rule_6_there_is_a_counter_example() {
    let found = explore("without rule 6", while_asking(false));
    assert!(found.is_some());
}

/// Explores with bounds from the environment (see CONTRIBUTING.md):
///
/// - `NEBLO_MODEL=members,joins,leaves,deaths,rounds` sets the bounds.
/// - `NEBLO_MODEL_WITHOUT_BUSY` turns rule 6 off.
/// - `NEBLO_MODEL_GATE` selects [`Gate::Invariant`].
/// - `NEBLO_MODEL_RETRIES` sets how often joins are retried.
/// - `NEBLO_MODEL_LEAVER` names the only member that may leave.
#[test]
#[ignore = "takes as long as its bounds are large"]
fn larger_bounds() {
    let bounds = std::env::var("NEBLO_MODEL").unwrap_or_else(|_| "4,2,0,1,0".into());
    let bounds: Vec<u8> = bounds.split(',').filter_map(|bound| bound.parse().ok()).collect();
    let [members, joins, leaves, crashes, rounds] = bounds[..] else { panic!("NEBLO_MODEL wants five numbers") };
    let busy = std::env::var("NEBLO_MODEL_WITHOUT_BUSY").is_err();
    let rules = Rules { busy, ..Rules::default() };
    let gate = match std::env::var("NEBLO_MODEL_GATE") {
        Ok(_) => Gate::Invariant,
        Err(_) => Gate::OneAtATime,
    };
    let retries = std::env::var("NEBLO_MODEL_RETRIES").ok().and_then(|retries| retries.parse().ok()).unwrap_or(1);
    let bounds = ring(usize::from(members), joins, leaves, crashes, rounds);
    let leaver = std::env::var("NEBLO_MODEL_LEAVER").ok().and_then(|leaver| leaver.parse().ok());
    holds("larger bounds", Exploration { rules, gate, retries, leaver, ..bounds });
}

#[test]
fn two_rings_become_one_after_a_partition() {
    for (first, second) in [
        (&[100, 300, 500][..], &[200, 400, 600][..]),
        (&[100, 200, 300], &[400, 500, 600]),
        (&[100, 300], &[200, 400, 600]),
        (&[100, 300], &[200, 400]),
        (&[100], &[200]),
    ] {
        let mut world = World::two_rings(first, second);
        world.settle(K);
        assert!(invariants::ideal(&world), "{first:?} {second:?} {:?}\n{}", world.broken, world.describe());
    }
}

#[test]
fn a_small_ring_keeps_one_owner_while_members_join() {
    holds("small: two joins", ring(1, 2, 0, 0, 0));
}

#[test]
fn a_small_ring_outlives_a_death() {
    holds("small: death", ring(2, 1, 0, 1, 0));
}

#[test]
fn a_small_ring_outlives_a_leave() {
    holds("small: leave", ring(2, 1, 1, 0, 0));
}
