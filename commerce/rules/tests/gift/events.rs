//! The events that report the changes of gifts. `invariants` checks that every change has one.

use business::stored;
use commerce_rules::CommandKind;
use commerce_rules::gift::{Cancel, Edit, Party, Redeem, SendUnknown, State, Transfer};
use commerce_rules::payment::{Outcome, RefundOutcome};
use commerce_rules::product::{Product, PutProduct};
use commerce_rules::triggers::Purpose;
use golden::Golden;
use scheduler::read;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_2};
use serde_json::{Value, json};

use crate::world::*;

const GUIDE: &str = include_str!("../../../../docs/commerce/events.md");

fn with_topic() -> World {
    let mut world = World::default();
    world.topic = "gift-events";
    world
}

fn payload(event: &Work) -> Value {
    serde_json::from_slice(&event.payload).expect("JSON")
}

/// Returns the names of the waiting events. Checks their topic and labels, and that the guide lists them.
fn names(world: &World) -> Vec<String> {
    let name = |event: Work| {
        let name = payload(&event)["event"].as_str().expect("a name").to_owned();
        let content = read::get_trigger(&world.store, SHOP, &event.id).expect("read").and_then(|view| view.content);
        let labels: Vec<_> = content.expect("content").labels.into_iter().map(|it| [it.key, it.value]).collect();
        assert_eq!(labels, [["event", name.as_str()], ["gift", "g1"]]);
        assert_eq!(event.topic, "gift-events");
        assert!(GUIDE.contains(&format!("| `{name}` |")), "{name} is not in the guide");
        name
    };
    world.events().into_iter().map(name).collect()
}

fn redeem(world: &mut World) {
    let command =
        Redeem { code_hash: world.code("g1"), request_id: request(1), shop: "종로점".into(), ..Redeem::default() };
    world.ask(CommandKind::Redeem(command)).expect("used");
}

fn put(world: &mut World, topic: &str) -> Result<Product, String> {
    let product = Some(Product { topic: topic.into(), ..coffee() });
    let reply = world.ask(CommandKind::PutProduct(PutProduct { product, expected_version: 0 }));
    reply.map(|reply| reply.product.expect("a product")).map_err(|refusal| refusal.field)
}

#[test]
fn a_used_gift_has_one_event_for_each_change() {
    let mut world = with_topic();
    world.accepted("g1");
    let (to, draw) = (Some(Party { name: "하니".into(), ..friend() }), Some(world.draw()));
    world
        .ask(CommandKind::Transfer(Transfer { link_hash: world.link("g1"), request_id: request(2), to, secrets: draw }))
        .expect("transferred");
    redeem(&mut world);
    // This is a retry.
    redeem(&mut world);
    assert_eq!(names(&world), ["gift.reserved", "gift.sent", "gift.accepted", "gift.transferred", "gift.used"]);
    let expected = json!({
        "event": "gift.used", "id": "g1", "productId": "coffee", "senderId": "kim", "state": "GIFT_STATE_USED",
        "priceWon": 4500, "sendAt": "2027-01-16T08:00:00Z", "transferred": true, "shop": "종로점",
        "version": world.gift("g1").version.to_string(),
    });
    assert_eq!(payload(&world.events()[4]), expected);
    let example = GUIDE.split("```json").nth(1).and_then(|rest| rest.split("```").next()).expect("an example");
    let example: Value = serde_json::from_str(example).expect("JSON");
    let fields = |json: &Value| json.as_object().expect("an object").keys().cloned().collect::<Vec<_>>();
    assert_eq!(fields(&example), fields(&expected));
}

#[test]
fn a_cancellation_and_its_refund_have_events_but_an_edit_has_none() {
    let mut world = with_topic();
    world.paid("g1");
    world
        .ask(CommandKind::Edit(Edit { gift_id: "g1".into(), send_at: START + 2 * DAY, ..Edit::default() }))
        .expect("edited");
    world.ask(CommandKind::Cancel(Cancel { gift_id: "g1".into(), ..Cancel::default() })).expect("cancelled");
    world.refund("g1", RefundOutcome::Done);
    assert_eq!(names(&world), ["gift.reserved", "gift.cancelled", "gift.refunded"]);
    assert_eq!(payload(&world.events()[1])["sendAt"], "2027-01-17T08:00:00Z");
}

#[test]
fn an_expiry_has_an_event_but_reminders_have_none() {
    let mut world = with_topic();
    world.sent("g1");
    for purpose in [Purpose::Remind, Purpose::Remind, Purpose::Expire] {
        let work = world.wait_for(purpose);
        world.run_internal(&work);
    }
    assert_eq!(names(&world), ["gift.reserved", "gift.sent", "gift.expired"]);
}

#[test]
fn failures_have_events() {
    for (outcome, expected) in [(Outcome::Declined, vec!["gift.failed"]), (Outcome::NotReached, vec![])] {
        let mut world = with_topic();
        world.reserved("g1");
        world.provider(Purpose::ConfirmPayment, outcome, 0);
        assert_eq!(names(&world), expected);
    }
    let mut world = with_topic();
    world.paid("g1");
    let work = world.wait_for(Purpose::Send);
    world.failed(&work);
    assert_eq!(names(&world), ["gift.reserved", "gift.failed"]);

    let mut world = with_topic();
    world.paid("g1");
    let work = world.wait_for(Purpose::Send);
    world.begin("g1", 1);
    world.done(
        &work,
        Some(CommandKind::SendUnknown(SendUnknown { gift: "g1".into(), round: 1, ..SendUnknown::default() })),
    );
    assert_eq!(names(&world), ["gift.reserved", "gift.send_unknown"]);
}

#[test]
fn an_event_is_retried_for_about_a_day_and_its_dead_letter_changes_nothing() {
    let mut world = with_topic();
    world.reserved("g1");
    world.provider(Purpose::ConfirmPayment, Outcome::Declined, 0);
    let (gift, mut attempts) = (world.gift("g1"), 0);
    while let Some(event) = world.live().into_iter().find(|view| view.topic == "gift-events") {
        world.pass_to(event.retry_at.map_or(world.now, |at| at.as_millis()));
        let work = world.events().remove(0);
        world.died(&work);
        attempts += 1;
    }
    assert_eq!((attempts, world.gift("g1")), (36, gift));
    assert!((20 * HOUR..30 * HOUR).contains(&(world.now - START)), "{} ms", world.now - START);
}

#[test]
fn a_topic_must_be_valid_and_not_reserved() {
    let mut world = World::default();
    for topic in ["gift.send", "payment.refund", "notify.sms", "bosingak.internal", "a b", "선물", &"t".repeat(65)] {
        assert_eq!(put(&mut world, topic), Err("product.topic".to_owned()), "{topic}");
    }
    let versions = ["gifts", "gifts", &"t".repeat(64), ""].map(|topic| put(&mut world, topic).expect("put").version);
    assert_eq!(versions, [1, 1, 2, 3]);
}

/// Replicas of 0.2.0 do not know the field, so all replicas must ignore it.
#[test]
fn the_topic_is_ignored_below_feature_level_3() {
    let mut world = World::at_level(LEVEL_0_2);
    assert_eq!(put(&mut world, "gift.send").expect("put").topic, "");
    world.topic = "gift-events";
    world.accepted("g1");
    world.level = FEATURE_LEVEL;
    redeem(&mut world);
    assert_eq!((world.state("g1"), world.events()), (State::Used, vec![]));
}

#[test]
fn stored_bytes_are_unchanged() {
    let mut golden = Golden::of(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/gift-events"));
    golden.assert_matches_and_read("product", &stored::encode(&Product { topic: "gift-events".into(), ..coffee() }));
    let mut world = with_topic();
    world.accepted("g1");
    redeem(&mut world);
    let used = world.events().pop().expect("an event");
    golden.assert_matches_and_read("id", used.id.as_bytes());
    golden.assert_matches_and_read("used", &used.payload);
    golden.assert_all_files_used();
}
