//! Orders that an executor approves or rejects.

use business::Reason;
use commerce_rules::Command;
use commerce_rules::results::convert_if_order_approval;
use commerce_rules::sale::{Item, OrderState, PlaceOrder};
use commerce_rules::triggers::Purpose;
use prost::Message;
use scheduler::dispatcher::WorkResult;

use crate::paid::{self, capture, product};
use crate::world::*;

fn checked() -> Item {
    Item { approval_topic: "check".into(), approve_within: 60_000, ..coupon(1) }
}

fn pending(item: Item) -> World {
    let mut world = World::open(item);
    assert_eq!(placed(&world.place(order("order-1", "kim")).expect("placed")).state(), OrderState::Pending);
    world
}

/// Reports the outcome of the one approval that is due.
fn report(world: &mut World, done: WorkResult) {
    let [work] = &world.due(Purpose::ApproveOrder)[..] else { panic!("one approval") };
    let payload: serde_json::Value = serde_json::from_slice(&work.payload).expect("JSON");
    assert_eq!((work.topic.as_str(), &payload["userId"]), ("check", &"kim".into()));
    let WorkResult::Success { business_command: business, .. } = convert_if_order_approval(&work.id, done) else {
        panic!("a decision completes the trigger")
    };
    world.done(work, Command::decode(business).expect("a command").kind);
}

fn approve(world: &mut World) {
    report(world, WorkResult::success(bytes::Bytes::new()));
}

#[test]
fn the_voucher_is_issued_when_the_order_is_approved() {
    let mut world = pending(checked());
    assert_eq!(refused(world.place(order("order-2", "lee"))), "SOLD_OUT");
    let early = world.ask(using(&world.order("order-1"), 0)).expect_err("not issued yet");
    assert_eq!(early.reason(), Reason::NotFound);
    approve(&mut world);
    world.until(61);
    assert_eq!(
        (world.order("order-1").state(), world.sold(), world.counts().held_units),
        (OrderState::Completed, 1, 0)
    );
    world.ask(using(&world.order("order-1"), 0)).expect("used");
}

#[test]
fn a_rejection_returns_the_stock() {
    let mut world = pending(checked());
    report(&mut world, WorkResult::Fail { error: "not a member".into() });
    let rejected = world.order("order-1");
    assert_eq!((rejected.state(), rejected.rejection_reason.as_str()), (OrderState::Failed, "not a member"));
    assert_eq!((world.counts().rejected, rejected.vouchers.len()), (1, 0));
    world.place(order("order-2", "kim")).expect("the unit is free, and so is the user's limit");
}

#[test]
fn a_timeout_or_a_cancellation_returns_the_stock_and_ends_the_request() {
    let (mut late, mut cancelled) = (pending(checked()), pending(checked()));
    late.until(60);
    paid::cancel(&mut cancelled, "order-1").expect("cancelled");
    for (mut world, state) in [(late, OrderState::Failed), (cancelled, OrderState::Cancelled)] {
        assert_eq!((world.order("order-1").state(), world.counts().held_units), (state, 0));
        assert!(world.due(Purpose::ApproveOrder).is_empty());
    }
}

#[test]
fn an_approval_after_the_hold_changes_nothing() {
    let mut world = pending(checked());
    world.now += 60_000;
    approve(&mut world);
    world.run_internal();
    assert_eq!((world.order("order-1").state(), world.sold()), (OrderState::Failed, 0));
}

#[test]
fn an_order_with_a_price_is_paid_after_its_approval() {
    let mut world = pending(Item { approval_topic: "check".into(), ..product(1) });
    assert_eq!(refused(paid::pay(&mut world, "order-1", "key", 1_000)), "WRONG_STATE");
    approve(&mut world);
    capture(&mut world, "order-1");
    assert_eq!(world.order("order-1").state(), OrderState::Completed);
}

#[test]
fn an_order_that_is_given_by_hand_needs_no_approval() {
    let mut world = World::open(checked());
    let given = world.place(PlaceOrder { given_by: "park".into(), ..order("order-1", "kim") }).expect("placed");
    assert_eq!(placed(&given).state(), OrderState::Completed);
}
