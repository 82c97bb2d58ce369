//! Gifts that follow their local time after an update of the zone data.

use business::BusinessCommand;
use commerce_rules::CommandKind;
use commerce_rules::gift::{self, Reserve, TimeZoneMove, TimeZoneMoveBusiness};
use commerce_rules::payment::Outcome;
use commerce_rules::triggers::Purpose;
use prost::Message;
use scheduler::command::LocalTime;

use crate::world::*;

const AT: u64 = START + DAY;

fn local(zone: &str, tzdb: &str) -> Option<LocalTime> {
    Some(LocalTime { date_time: "t".into(), zone: zone.into(), policy: 1, tzdb_version: tzdb.into() })
}

fn reserved(world: &mut World, id: &str) {
    world.ask(CommandKind::Reserve(Reserve { send_at_local: local("z", "old"), ..reserve(id, AT) })).expect("reserved");
}

fn moves(world: &mut World, from: u64, to: u64, zone: &str) -> bool {
    let command =
        TimeZoneMove { gift_id: "g1".into(), old_send_at: from, new_send_at: to, send_at_local: local(zone, "new") };
    world
        .ask(CommandKind::Business(BusinessCommand::wrap::<TimeZoneMoveBusiness>(&command)))
        .expect("answered")
        .decode_business_answer::<TimeZoneMoveBusiness>()
        .expect("read")
        .answer
}

#[test]
fn a_gift_moves_before_and_after_its_payment_until_its_time_has_come() {
    let mut world = World::default();
    reserved(&mut world, "g1");
    assert!(moves(&mut world, AT, AT + HOUR, "z"));
    world.provider(Purpose::ConfirmPayment, Outcome::Captured, PRICE);
    assert!(!moves(&mut world, AT, AT + 2 * HOUR, "z"), "it has another moment by now");
    assert!(!moves(&mut world, AT + HOUR, AT + 2 * HOUR, "y"), "it has another zone by now");
    assert!(moves(&mut world, AT + HOUR, AT + 2 * HOUR, "z"));
    let sends = |world: &World| world.fired().iter().any(|work| work.purpose() == Purpose::Send);
    world.pass_to(AT + 2 * HOUR - 1);
    assert!(!sends(&world));
    world.pass_to(AT + 2 * HOUR);
    assert!(sends(&world) && !moves(&mut world, AT + 2 * HOUR, AT + 3 * HOUR, "z"));
    assert_eq!((world.gift("g1").send_at, world.gift("g1").send_at_local), (AT + 2 * HOUR, local("z", "new")));
}

#[test]
fn pages_find_every_waiting_gift_and_trigger_once() {
    let mut world = World::default();
    world.sent("g0");
    for id in ["g1", "g2", "g3"] {
        let command = Reserve { send_at_local: local("z", "old"), ..world.reserve(id) };
        world.ask(CommandKind::Reserve(command)).expect("reserved");
        world.provider(Purpose::ConfirmPayment, Outcome::Captured, PRICE);
    }
    let (mut gifts, mut from) = gift::scan_local_time_gifts(&world.store, None, 1).unwrap();
    while from.is_some() {
        let page = gift::scan_local_time_gifts(&world.store, from.as_deref(), 1).unwrap();
        gifts.extend(page.0);
        from = page.1;
    }
    assert_eq!(gifts.iter().map(|gift| gift.id.as_str()).collect::<Vec<_>>(), ["g1", "g2", "g3"]);
    let (mut triggers, mut after) = scheduler::read::local_time_triggers(&world.store, None, 1).unwrap();
    while after.is_some() {
        let page = scheduler::read::local_time_triggers(&world.store, after, 1).unwrap();
        triggers.extend(page.0);
        after = page.1;
    }
    let expected = ["g1", "g2", "g3"].map(|id| world.gift(id).send_trigger_id);
    assert_eq!(triggers.into_iter().map(|trigger| trigger.id).collect::<Vec<_>>(), expected);
}

#[test]
fn stored_bytes_keep_their_meaning() {
    let own = BusinessCommand::wrap::<TimeZoneMoveBusiness>(&TimeZoneMove {
        gift_id: "g".into(),
        old_send_at: 1,
        new_send_at: 2,
        send_at_local: local("z", "v"),
    });
    assert_eq!(
        own.encode_to_vec(),
        b"\x08\x08\x12\x14\x0a\x01g\x10\x01\x18\x02\x22\x0b\x0a\x01t\x12\x01z\x18\x01\x22\x01v"
    );
}
