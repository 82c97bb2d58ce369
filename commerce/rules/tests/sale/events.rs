//! The events that report the changes of orders and the uses of their vouchers.

use commerce_rules::payment::{Outcome, RefundOutcome};
use commerce_rules::sale::{CancelOrder, CommandKind, DecideOrder, GiftCardTerms, Item, PlaceOrder};
use commerce_rules::triggers::Purpose;
use golden::Golden;
use scheduler::read;
use scheduler::upgrade::LEVEL_0_2;
use serde_json::{Value, json};

use crate::adjustments::refund;
use crate::paid::{self, capture, product};
use crate::refunds::{bought, cancel, provider, some, spend};
use crate::world::*;

const GUIDE: &str = include_str!("../../../../docs/commerce/events.md");

fn with_topic(item: Item) -> Item {
    Item { topic: "orders".into(), ..item }
}

fn gift_card() -> World {
    let card = Some(GiftCardTerms { full_within_days: 7, spent_percent: 60, expired_percent: 90 });
    bought(with_topic(Item { price_won: 50_000, gift_card: card, ..product(1) }), 1)
}

fn labels(world: &World, event: &Work) -> Vec<[String; 2]> {
    let content = read::get_trigger(&world.store, SHOP, &event.id).expect("read").and_then(|view| view.content);
    content.expect("content").labels.into_iter().map(|label| [label.key, label.value]).collect()
}

/// Returns the payloads of the waiting events. Checks their labels and versions, and that the guide lists them.
fn events(world: &mut World) -> Vec<Value> {
    let mut events = Vec::new();
    for work in world.due(Purpose::Notify) {
        let event: Value = serde_json::from_slice(&work.payload).expect("JSON");
        let name = event["event"].as_str().expect("a name");
        assert_eq!(labels(world, &work), [["event", name], ["order", "order-1"], ["sale", "spring"]]);
        assert!(GUIDE.contains(&format!("| `{name}` |")), "{name} is not in the guide");
        events.push(event);
    }
    let version = |event: &Value| event["version"].as_str().expect("a string").parse::<u64>().expect("a number");
    assert!(events.is_sorted_by(|earlier, later| version(earlier) < version(later)), "{events:?}");
    events
}

fn names(world: &mut World) -> Vec<Value> {
    events(world).iter().map(|event| event["event"].clone()).collect()
}

#[test]
fn each_change_of_an_order_has_its_name() {
    let mut world = World::open(with_topic(Item { approval_topic: "check".into(), user_limit: 2, ..product(2) }));
    world.place(PlaceOrder { units: 2, ..order("order-1", "kim") }).expect("placed");
    let approve = DecideOrder { sale: "spring".into(), order: "order-1".into(), approved: true, reason: String::new() };
    world.ask(CommandKind::DecideOrder(approve)).expect("approved");
    capture(&mut world, "order-1");
    refund(&mut world, 1, 1).expect("refunded");
    provider(&mut world, RefundOutcome::Done);
    cancel(&mut world, some(1, 2)).expect("one unit");
    provider(&mut world, RefundOutcome::Done);
    cancel(&mut world, CancelOrder::default()).expect("the rest");
    provider(&mut world, RefundOutcome::Done);
    let expected = ["pending", "approved", "completed", "refund_granted", "partly_cancelled", "cancelled", "refunded"];
    assert_eq!(names(&mut world), expected.map(|name| format!("order.{name}")));

    let mut world = World::open(with_topic(product(1)));
    let won = placed(&world.place(order("order-1", "kim")).expect("placed")).price_won;
    paid::pay(&mut world, "order-1", "key", won).expect("asked for");
    paid::provider(&mut world, Purpose::ConfirmPayment, Outcome::Declined, 0);
    assert_eq!(names(&mut world), ["order.pending", "order.failed"]);
}

#[test]
fn each_use_and_return_of_a_gift_card_has_one_event() {
    let mut world = gift_card();
    // Each request is sent twice. The last return has no use.
    for (won, request) in [(Some(12_000), 1), (Some(3_000), 2), (None, 1), (None, 2), (None, 3)] {
        spend(&mut world, won, request).expect("applied");
        spend(&mut world, won, request).expect("repeated");
    }
    spend(&mut world, Some(50_001), 4).expect_err("more than the balance");
    let events = events(&mut world);
    let found: Vec<Value> =
        events[1..].iter().map(|it| json!([it["event"], it["usedUnits"], it["spentWon"]])).collect();
    let expected = json!([
        ["order.completed", 0, 0],
        ["voucher.used", 1, 12_000],
        ["voucher.used", 1, 15_000],
        ["voucher.returned", 1, 3_000],
        ["voucher.returned", 0, 0],
    ]);
    assert_eq!(Value::Array(found), expected);
    assert_eq!(events[5]["version"], world.order("order-1").version.to_string());

    let example = GUIDE.split("```json").nth(2).and_then(|rest| rest.split("```").next()).expect("an example");
    let mut example: Value = serde_json::from_str(example).expect("JSON");
    (example["itemId"], example["version"]) = ("coupon".into(), events[2]["version"].clone());
    assert_eq!(events[2], example);
}

#[test]
fn the_use_of_a_coupon_has_an_event_if_its_item_has_a_topic() {
    for (item, expected) in [(with_topic(coupon(1)), vec!["order.completed", "voucher.used"]), (coupon(1), vec![])] {
        let mut world = World::open(item);
        world.place(order("order-1", "kim")).expect("placed");
        world.ask(using(&world.order("order-1"), 1)).expect("used");
        assert_eq!(names(&mut world), expected);
    }
}

#[test]
fn events_are_those_of_0_2_0_below_feature_level_3() {
    let mut world = World::at_level(LEVEL_0_2);
    world.put(vec![with_topic(coupon(1))]).expect("put");
    world.now = OPENS;
    world.place(order("order-1", "kim")).expect("placed");
    world.ask(using(&world.order("order-1"), 1)).expect("used");
    let [event] = &world.due(Purpose::Notify)[..] else { panic!("one event") };
    let expected = concat!(
        r#"{"id":"order-1","saleId":"spring","itemId":"coupon","userId":"kim","units":1,"cancelledUnits":0,"#,
        r#""priceWon":0,"refundWon":0,"state":"ORDER_STATE_COMPLETED","placed":"2027-03-01T03:00:00Z","#,
        r#""number":"1","version":"0"}"#,
    );
    assert_eq!(String::from_utf8_lossy(&event.payload), expected);
    assert_eq!(labels(&world, event), [["order", "order-1"], ["sale", "spring"]]);
}

#[test]
fn stored_bytes_are_unchanged() {
    let mut golden = Golden::of(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/order-events"));
    let mut world = gift_card();
    spend(&mut world, Some(12_000), 1).expect("spent");
    golden.assert_matches_and_read("voucher-used", &world.due(Purpose::Notify).pop().expect("an event").payload);
    golden.assert_all_files_used();
}
