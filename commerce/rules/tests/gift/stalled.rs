//! Payments of gifts that get no result: operators can find and resolve them.

use business::Reason;
use commerce_rules::CommandKind;
use commerce_rules::gift::State;
use commerce_rules::payment::{self, Outcome};
use commerce_rules::triggers::Purpose;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_2};

use crate::world::*;

#[test]
fn a_payment_that_no_executor_works_on_can_be_resolved_after_a_day() {
    for is_unknown in [false, true] {
        let mut world = World::at_level(LEVEL_0_2);
        world.reserved("g1");
        if is_unknown {
            world.provider(Purpose::ConfirmPayment, Outcome::Unknown, 0);
        }
        world.pass(DAY);
        let not_captured = CommandKind::ResolvePayment(resolve("g1", false, 0));
        assert_eq!(world.ask(not_captured.clone()).expect_err("as released").reason(), Reason::WrongState);
        world.level = FEATURE_LEVEL;
        world.ask(not_captured).expect("resolved");
        assert_eq!((world.state("g1"), world.money()), (State::Failed, [0; 4]));
    }
}

#[test]
fn unknown_payments_are_listed_without_reading_the_others() {
    let mut world = World::default();
    for (id, outcome) in [("g3", Outcome::Unknown), ("g2", Outcome::Declined), ("g1", Outcome::Unknown)] {
        world.reserved(id);
        world.provider(Purpose::ConfirmPayment, outcome, 0);
    }
    let listed = |world: &World, after: &str, max: usize| {
        let found = payment::list_possibly_unknown(&world.store, SHOP, None, after, max).expect("read");
        found.into_iter().map(|payment| payment.id).collect::<Vec<_>>()
    };
    assert_eq!([listed(&world, "", 1), listed(&world, "g1", 5)], [["g1"], ["g3"]]);
    world.ask(settle("g1", Outcome::Captured, PRICE)).expect("captured");
    assert_eq!(listed(&world, "", 5), ["g3"]);
}
