//! Runs a short sweep with openraft, and tests that runs are deterministic.

use sim::coverage::Agreement;
use sim::run;
use sim::sweep::Sweep;

/// Fails if a promise or a safety property of Raft is broken, or if the sweep covers too little.
#[test]
fn a_sweep_breaks_nothing_and_is_not_vacuous() {
    // A broken snapshot transfer is rare. Seed 416 has one.
    let sweep = Sweep::run(Agreement::Openraft, 121, 300, |_| ());
    assert_eq!(sweep.problems(), Vec::<String>::new(), "\n{}", sweep.coverage);
    assert_eq!((sweep.seeds, sweep.again), (300, 15));
}

/// Fails if any code, including openraft, depends on a real clock, a memory address or the order of a hash map.
#[test]
fn the_same_seed_gives_the_same_run_to_the_byte() {
    let mut traces = std::collections::BTreeSet::new();
    for seed in 40_000..40_004 {
        let (one, other) = (run::run_openraft(seed), run::run_openraft(seed));
        assert_eq!((one.trace, &one.coverage), (other.trace, &other.coverage), "seed {seed}");
        traces.insert(one.trace);
    }
    assert_eq!(traces.len(), 4, "other seeds give other runs");
}
