//! Runs short sweeps, and tests that runs are deterministic.

use sim::coverage::Agreement;
use sim::rng::Rng;
use sim::run;
use sim::swarm::Swarm;
use sim::sweep::Sweep;

/// Fails if a promise is broken, or if the sweep covers too little.
#[test]
fn a_sweep_breaks_nothing_and_is_not_vacuous() {
    let sweep = Sweep::run(Agreement::Ideal, 1, 300, |_| ());
    assert_eq!(sweep.problems(), Vec::<String>::new(), "\n{}", sweep.coverage);
    assert_eq!((sweep.seeds, sweep.again), (300, 3));
    let (operations, faults) = (sweep.coverage.operations / sweep.seeds, sweep.coverage.faults / sweep.seeds);
    assert!(operations >= 200 && faults >= 1, "{operations} operations and {faults} faults a seed");
}

/// Fails if any code depends on a real clock, a memory address or the order of a hash map.
#[test]
fn the_same_seed_gives_the_same_run_to_the_byte() {
    let mut traces = std::collections::BTreeSet::new();
    for seed in 40_000..40_020 {
        let (one, other) = (run::run(seed), run::run(seed));
        assert_eq!((one.trace, &one.coverage), (other.trace, &other.coverage), "seed {seed}");
        traces.insert(one.trace);
    }
    assert_eq!(traces.len(), 20, "other seeds give other runs");
}

/// Fails if the partitions of a run interleave differently from one time to the next, or send each other nothing.
#[test]
fn a_run_with_several_partitions_is_deterministic() {
    assert!(sim::world::steps::has_several(47));
    for agreement in [Agreement::Ideal, Agreement::Openraft] {
        let (one, other) = (run::run_as(agreement, 47), run::run_as(agreement, 47));
        assert_eq!((one.trace, &one.coverage), (other.trace, &other.coverage), "{agreement:?}");
        assert!(one.coverage.steps_across > 0, "{agreement:?}");
    }
}

#[test]
fn an_idle_sweep_is_vacuous() {
    let outcome = run::run_with(7, Swarm::idle(), Rng::new(7));
    assert!(outcome.violations.is_empty(), "{:?}", outcome.violations);
    let why = outcome.coverage.vacuous(Agreement::Ideal);
    for needed in ["never met: faults", "never met: two_leaders", "never met: deliveries", "0 of 0 calls were answered"]
    {
        assert!(why.iter().any(|found| found == needed), "{needed} is missing in {why:?}");
    }
}

#[test]
fn a_sweep_in_which_most_calls_fail_is_vacuous() {
    let mut coverage = Sweep::run(Agreement::Ideal, 1, 1, |_| ()).coverage;
    coverage.answered = coverage.operations / 2 - 1;
    assert!(coverage.vacuous(Agreement::Ideal).iter().any(|why| why.ends_with("calls were answered")));
}
