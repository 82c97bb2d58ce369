//! The phases of one run: load and faults, healing and settling, and the final checks.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::audit;
use crate::coverage::{Agreement, Coverage};
use crate::events::{Micros, SECOND};
use crate::openraft::runtime;
use crate::openraft::setting::Setting;
use crate::rng::Rng;
use crate::swarm::Swarm;
use crate::world::{About, World};

/// The maximum additional time for the cluster to settle after the planned end.
const REST_MAX: Micros = 60 * SECOND;

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    pub seed: u64,
    /// Hash of everything that happened.
    pub trace: u64,
    pub coverage: Coverage,
    /// The violations, as (promise, detail).
    pub violations: Vec<(String, String)>,
}

/// Runs a seed with the given consensus implementation.
#[must_use]
pub fn run_as(agreement: Agreement, seed: u64) -> Outcome {
    match agreement {
        Agreement::Ideal => run(seed),
        Agreement::Openraft => run_openraft(seed),
    }
}

/// Runs a seed with the simplified Raft, and with settings generated from the seed.
#[must_use]
pub fn run(seed: u64) -> Outcome {
    let mut rng = Rng::new(seed);
    let swarm = Swarm::new(&mut rng.fork());
    run_with(seed, swarm, rng)
}

/// Runs a seed with openraft, and with settings generated from the seed.
#[must_use]
pub fn run_openraft(seed: u64) -> Outcome {
    // Invert the seed to get other random numbers than without openraft. The two runs would differ anyway.
    let mut rng = Rng::new(!seed);
    let swarm = Swarm::new(&mut rng.fork());
    let setting = Setting::new(&mut rng.fork());
    run_in(seed, swarm, Some(setting), rng)
}

/// Runs a seed with the given settings.
#[must_use]
pub fn run_with(seed: u64, swarm: Swarm, rng: Rng) -> Outcome {
    run_in(seed, swarm, None, rng)
}

fn run_in(seed: u64, swarm: Swarm, setting: Option<Setting>, rng: Rng) -> Outcome {
    // A failed assertion in the code under test is reported like any other violation.
    let ran = catch_unwind(AssertUnwindSafe(|| {
        let mut world = World::new(seed, swarm, setting, rng);
        live(&mut world);
        let violations = audit::judge(&mut world);
        Outcome { seed, trace: world.trace.value(), coverage: world.coverage, violations }
    }));
    // Clear the runtime, even after a panic, so that no task survives into the next run.
    runtime::clear();
    ran.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned())).unwrap_or_default();
        Outcome { seed, trace: 0, coverage: Coverage::default(), violations: vec![("panic".into(), text)] }
    })
}

fn live(world: &mut World) {
    let quiet_at = world.swarm.quiet_at;
    world.run_until(quiet_at);
    world.heal();
    // Let the callers finish their calls, and then resume the paused topic.
    world.run_until(quiet_at + 12 * SECOND);
    if !world.callers.is_empty() && world.topics.is_none() {
        let ask = world.callers[0].resume();
        world.begin_call(0, ask, About::Nothing);
    }
    let end = world.swarm.end;
    world.run_until(end);
    world.rest_gifts(|world| audit::unrest(world).is_some());
    let end = world.now();
    let mut until = end;
    while audit::unrest(world).is_some() && until < end + REST_MAX {
        until += 5 * SECOND;
        world.run_until(until);
    }
}
