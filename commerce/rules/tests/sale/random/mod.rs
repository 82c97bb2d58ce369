//! A model-based test: random sequences of all commands of sales, payments, wallets and users.
//!
//! `model` holds what people were given and promised, and `provider` is a payment provider with its own records. Both
//! are compared with the rows after every step (`checks`). At the end, every debt must be paid.
//!
//! `SEED=7` runs one sequence and prints its commands. `SEEDS=5000` runs more than usual.

mod buyers;
mod checks;
mod commands;
mod executors;
mod model;
mod operators;
mod provider;
mod restore;
mod run;
mod seller;
mod users;
mod vouchers;

use std::collections::BTreeSet;

use run::Run;

const SEEDS: u64 = 40;
const STEPS: usize = 200;

type Step = fn(&mut Run);

/// The steps, with their weights.
const STEP_WEIGHTS: &[(u64, Step)] = &[
    (6, seller::edit),
    (3, seller::mistype_or_correct),
    (2, seller::open_or_close),
    (1, seller::tally),
    (10, buyers::place),
    (12, buyers::pay),
    (10, buyers::cancel),
    (4, buyers::move_in_line),
    (7, vouchers::spend),
    (4, vouchers::undo),
    (4, vouchers::reissue),
    (1, vouchers::extend),
    (3, operators::refund),
    (5, operators::review),
    (2, users::move_money),
    (3, users::change_account),
    (28, executors::work),
    (4, Run::retry),
    (4, Run::pass_time),
    (2, restore::back_up_or_restore),
];

fn play(seed: u64, is_printed: bool) -> BTreeSet<&'static str> {
    let mut run = Run::new(seed, is_printed);
    seller::begin(&mut run);
    users::begin(&mut run);
    let steps: Vec<Step> = STEP_WEIGHTS.iter().flat_map(|&(weight, step)| (0..weight).map(move |_| step)).collect();
    for _ in 0..STEPS {
        run.rng.of(&steps)(&mut run);
        checks::all(&mut run);
    }
    operators::finish(&mut run);
    checks::retention(&mut run);
    std::mem::take(&mut run.reached)
}

#[test]
fn money_codes_and_events_agree_with_the_model() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    if let Some(seed) = number("SEED") {
        play(seed, true);
        return;
    }
    let reached: BTreeSet<&str> = (0..number("SEEDS").unwrap_or(SEEDS)).flat_map(|seed| play(seed, false)).collect();
    let missed: Vec<&str> = commands::all().filter(|name| !reached.contains(name)).collect();
    assert!(missed.is_empty(), "these never took effect: {missed:?}");
}
