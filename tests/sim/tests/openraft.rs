//! Runs a short sweep with openraft, and tests that runs are deterministic and that work goes on during lasting faults.

use sim::coverage::{Agreement, Coverage};
use sim::events::{MS, SECOND};
use sim::net::Weather;
use sim::partitions::Partitions;
use sim::rng::Rng;
use sim::run;
use sim::swarm::Swarm;
use sim::sweep::Sweep;
use sim::world::openraft::setting::Setting;
use sim::world::openraft::trouble::Sickness;

/// Fails if a promise or a safety property of Raft is broken. So few seeds need not meet every rare case.
#[test]
fn a_sweep_breaks_nothing_in_its_first_seeds() {
    let sweep = Sweep::run(Agreement::Openraft, 121, 60, |_| ());
    assert_eq!(sweep.failures(), Vec::<String>::new(), "\n{}", sweep.coverage);
    assert_eq!((sweep.seeds, sweep.again), (60, 3));
}

/// Also fails if the sweep covers too little.
#[test]
fn a_sweep_breaks_nothing_and_is_not_vacuous() {
    let sweep = Sweep::run(Agreement::Openraft, 121, 260, |_| ());
    assert_eq!(sweep.problems(), Vec::<String>::new(), "\n{}", sweep.coverage);
    assert_eq!((sweep.seeds, sweep.again), (260, 13));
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

/// Fails if late replies to heartbeats do not count. openraft then rejects all writes after the first idle moment.
#[test]
fn work_goes_on_when_all_nodes_are_150_ms_apart() {
    let coverage = work_despite(|_| Sickness::SlowCluster { round_trip: 150 * MS });
    assert_eq!(coverage.terms, 1, "{coverage}");
    assert_eq!(coverage.refused_without_lease, 0, "{coverage}");
    assert!(coverage.late_replies > 0, "{coverage}");
}

/// Fails if a leader never skips a heartbeat, or if that costs it its lease.
#[test]
fn a_leader_that_skips_heartbeats_keeps_its_lease() {
    for round_trip in [MS, 60 * MS] {
        let coverage = work_despite(|_| Sickness::SlowCluster { round_trip });
        assert!(coverage.heartbeats_skipped > 50, "{coverage}");
        assert_eq!((coverage.terms, coverage.refused_without_lease), (1, 0), "{coverage}");
    }
}

#[test]
fn a_leader_with_a_hung_disk_is_replaced_once() {
    let coverage = work_despite(|node| Sickness::HungDisk { node });
    assert_eq!((coverage.unfit_disks, coverage.terms), (1, 2), "{coverage}");
}

#[test]
fn a_leader_with_slow_links_is_replaced_once() {
    let coverage = work_despite(|node| Sickness::SlowNode { node, round_trip: 400 * MS });
    assert_eq!((coverage.unfit_networks, coverage.terms), (1, 2), "{coverage}");
}

/// Runs a light load with only one fault, which `sickness` chooses for the first leader. Checks that entries are
/// committed and work is delivered between 10 and 20 seconds after the fault began.
fn work_despite(sickness: impl Fn(usize) -> Sickness) -> Coverage {
    // This seed selects no additional workload.
    let seed = 2;
    let mut rng = Rng::new(seed);
    let weather = Weather { delay: 200, jitter: 200, ..Weather::default() };
    let swarm =
        Swarm { fault_every: None, weather, callers: 2, pause: 600 * MS, topics_change: false, ..Swarm::new(&mut rng) };
    let setting = Setting {
        timings: Default::default(),
        trouble_every: None,
        voter_cut_ppm: 0,
        sickness_at: None,
        stale_replies_at: None,
        ..Setting::new(&mut rng)
    };
    let mut run = Partitions::new(seed, swarm, Some(setting), rng);
    run.run_until(3 * SECOND);
    let leader = run.first().nodes.iter().position(|node| node.office.is_some()).expect("a leader");
    run.each(|world| world.sicken(sickness(leader), 20 * SECOND));
    run.run_until(13 * SECOND);
    let (_, before) = run.summary();
    let committed_before = run.first().committed.len();
    run.run_until(23 * SECOND);
    let (_, after) = run.summary();
    assert!(run.first().committed.len() > committed_before, "{after}");
    assert!(after.deliveries > before.deliveries, "{before}\n\n{after}");
    assert_eq!(run.first().broken, Vec::<String>::new());
    after
}
