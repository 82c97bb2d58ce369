//! A line that sends users to its end when their active time is up.

use commerce_rules::payment::Outcome;
use commerce_rules::sale::PlaceState::{Active, Expired, Waiting};
use commerce_rules::sale::{CloseSale, CommandKind, LineAction, LineSettings};
use commerce_rules::triggers::Purpose;
use scheduler::time::Timestamp;

use crate::line::{all, line, line_status, make, place, set, terms};
use crate::paid::{cancel, pay, provider};
use crate::world::*;

/// Returns a line that admits one user for a minute. User 1 has entered at the opening, and the others wait.
fn entered(rejoin_max: u32, users: u32) -> World {
    let mut world = World::default();
    set(&mut world, Some(LineSettings { rejoin_max, active_for_ms: 60_000, ..terms(1) }));
    all(&mut world, LineAction::Join, 1..=users);
    world.until(0);
    all(&mut world, LineAction::Enter, [1]);
    world
}

#[test]
fn a_user_goes_to_the_end_with_the_same_token_a_limited_number_of_times() {
    let mut world = entered(1, 3);
    let made = |world: &World| line_status(world, 1).place.expect("a place").created_generation;
    let first = made(&world);
    world.until(60);
    assert_eq!([1, 2, 3].map(|user| place(&world, user)), [(Waiting, 2), (Waiting, 0), (Waiting, 1)]);
    assert_eq!((made(&world), line(&world).active_count), (first, 0));
    assert_eq!(refused(world.place(order("order-1", "1"))), "NOT_ADMITTED");
    all(&mut world, LineAction::Leave, [2, 3]);
    all(&mut world, LineAction::Enter, [1]);
    assert_eq!(place(&world, 1), (Active, 0));
    world.until(120);
    assert_eq!((place(&world, 1), line(&world).active_count), ((Expired, 0), 0));
}

#[test]
fn a_user_who_has_gone_gets_one_more_offer_and_costs_nothing_after_it() {
    let mut world = entered(10, 1);
    world.until(60);
    assert_eq!(line(&world).open_offer_count(), 1);
    world.until(120);
    let line = line(&world);
    assert_eq!(
        (line.active_count, line.open_offer_count(), line.waiting_count(), line.entered_total, line.offer_expiry_at),
        (0, 0, 0, 1, 0)
    );
}

#[test]
fn a_place_expires_once_the_sale_has_closed() {
    let mut world = entered(1, 2);
    world.ask(CommandKind::Close(CloseSale { sale: "spring".into() })).expect("closed");
    world.until(60);
    assert_eq!(place(&world, 1), (Expired, 0));
}

#[test]
fn a_late_trigger_changes_nothing_for_the_user() {
    for (what, expected) in
        [(LineAction::Join, (Waiting, 1)), (LineAction::Enter, (Waiting, 1)), (LineAction::Leave, (Expired, 0))]
    {
        let mut world = entered(1, 2);
        let rejoined = |world: &World| line_status(world, 1).preview_rejoin_if_due(Timestamp::from_millis(world.now));
        world.now += 59_999;
        assert_eq!(rejoined(&world), None);
        world.now += 1;
        let shown = rejoined(&world).and_then(|standing| standing.place).expect("shown as waiting");
        make(&mut world, what, 1).expect("done");
        world.run_internal();
        assert_eq!((place(&world, 1), line(&world).active_count), (expected, 0), "{what:?}");
        assert_eq!(line_status(&world, 1).place == Some(shown), what != LineAction::Leave, "{what:?}");
    }
}

#[test]
fn an_order_that_outlasts_the_active_time_decides_about_the_next_turn() {
    let mut world = entered(1, 2);
    world.place(order("order-1", "1")).expect("placed");
    world.until(61);
    cancel(&mut world, "order-1").expect("cancelled");
    assert_eq!(place(&world, 1), (Waiting, 1));

    for has_trigger_run in [false, true] {
        let mut world = entered(1, 2);
        let ends = placed(&world.place(order("order-1", "1")).expect("placed")).expires_at;
        pay(&mut world, "order-1", "key", 1_000).expect("asked for");
        world.now = ends;
        if has_trigger_run {
            make(&mut world, LineAction::Expire, 1).expect("ended");
            assert_eq!(place(&world, 1), (Waiting, 1));
        }
        provider(&mut world, Purpose::ConfirmPayment, Outcome::Captured, 1_000);
        assert_eq!((place(&world, 1), line(&world).waiting_count(), line(&world).active_count), ((Expired, 0), 0, 0));
    }
}
