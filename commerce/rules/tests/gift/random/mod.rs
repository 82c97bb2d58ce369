//! The model-based test of gifts: random sequences of all commands, checked after every step.
//!
//! Customers, staff and executors act on one partition. The [`model`] records what providers did and what people hold,
//! and [`checks`] compares the partition with it, in addition to the invariants of every entry. [`catalog`] makes sure
//! that no command is left out.

mod catalog;
mod checks;
mod customers;
mod executors;
mod model;
mod noise;
mod privacy;
mod run;
mod staff;

use std::collections::BTreeSet;

use commerce_rules::gift::State;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_3};

use crate::world::*;
use run::Run;

const SEEDS: u64 = 40;
const STEPS: usize = 200;

type Action = fn(&mut Run);

/// The actions, each with its weight.
const ACTIONS: &[(u64, Action)] = &[
    (36, Run::work),
    (10, Run::wait),
    (5, Run::reserve),
    (5, Run::edit),
    (1, Run::cancel),
    (4, Run::accept),
    (2, Run::transfer),
    (3, Run::redeem),
    (2, Run::return_use),
    (5, Run::resend),
    (2, Run::correct),
    (1, Run::refund),
    (3, Run::review),
    (2, Run::repeat_report),
    (3, Run::prepare),
    (1, Run::settle),
    (1, Run::move_zone),
    (1, Run::restore),
    (2, Run::erase),
    (2, Run::manage_user),
    (1, Run::delete_old),
    (2, Run::manage_shop),
];

/// The rare situations that the runs must reach, so that the checks about them are not idle.
const SITUATIONS: [&str; 8] = [
    "a returned gift",
    "a named former holder",
    "a redirect",
    "a failed message after the arrival",
    "a withdrawal",
    "a message that a restore lost",
    "an erased sender of a held gift",
    "an erased recipient of an ended gift",
];

/// Set `GIFT_SEEDS`, such as `0..1000`, to try other seeds.
#[test]
fn all_commands_in_any_order_agree_with_the_model() {
    let seeds = std::env::var("GIFT_SEEDS").map_or(0..SEEDS, |text| {
        let (first, end) = text.split_once("..").expect("a range");
        first.parse().expect("a number")..end.parse().expect("a number")
    });
    let mut reached = BTreeSet::new();
    for seed in seeds {
        // Every fourth run begins with the rules and rows of an earlier release, from 0.3.0 on.
        let earlier = LEVEL_0_3 + (seed / 4) as u32 % (FEATURE_LEVEL - LEVEL_0_3);
        let mut run = Run::new(seed, if seed % 4 == 3 { earlier } else { FEATURE_LEVEL });
        for step in 0..STEPS {
            if step == STEPS / 2 {
                run.upgrade();
            }
            let mut left = run.below(ACTIONS.iter().map(|(weight, _)| weight).sum());
            let chosen = ACTIONS.iter().find(|(weight, _)| left.checked_sub(*weight).map(|rest| left = rest).is_none());
            chosen.expect("an action").1(&mut run);
            run.check();
        }
        run.noise();
        finish(&mut run);
        run.check_end();
        reached.append(&mut run.reached);
    }
    let wanted = catalog::COMMANDS.iter().copied().chain(SITUATIONS).chain(State::ALL.map(State::name));
    assert_eq!(wanted.filter(|name| !reached.contains(name)).collect::<Vec<_>>(), [""; 0], "never reached");
    catalog::check_businesses();
}

/// Lets healthy executors and operators work until nothing is left to do, and then deletes all gifts.
fn finish(run: &mut Run) {
    run.is_healthy = true;
    for _ in 0..500 {
        if run.world.all_fired().is_empty() {
            run.settle();
            run.review();
        }
        match (run.world.all_fired().is_empty(), run.next_due()) {
            (false, _) => run.work(),
            (true, Some(due)) => run.world.pass_to(due),
            (true, None) => break,
        }
        run.check();
    }
    assert_eq!(run.world.live_ids(), []);
    run.world.pass(8 * DAY);
    run.delete_old();
    run.check();
}
