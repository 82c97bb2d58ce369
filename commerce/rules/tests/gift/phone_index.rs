//! The index of gifts by phone number. The invariants compare it with the gifts after every entry of every test.

use std::collections::BTreeMap;

use commerce_rules::gift::{self, Edit, Party, Redeem, Reserve, Transfer};
use commerce_rules::payment::Outcome;
use commerce_rules::triggers::Purpose;
use commerce_rules::{CommandKind, keys};
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_2};

use crate::privacy::erase;
use crate::time_index::{backfill, pages};
use crate::world::*;

/// The number of `sender()` and `friend()`.
const KIM: &str = "+821012345678";
const LEE: &str = "+821033334444";
const PARK: &str = "+821055556666";

fn person(phone: &str) -> Option<Party> {
    Some(Party { phone: phone.into(), ..friend() })
}

fn reserve_for(id: &str, phone: &str) -> CommandKind {
    CommandKind::Reserve(Reserve { recipient: person(phone), ..reserve(id, START + DAY) })
}

/// Pages through the gifts of a number.
fn page_through(world: &World, phone: &str, max: usize) -> (Vec<String>, usize) {
    pages(max, |after| gift::list_by_phone(&world.store, SHOP, phone, after, max).expect("read"))
}

/// Returns how many gifts Kim, Lee and Park have.
fn counts(world: &World) -> [usize; 3] {
    [KIM, LEE, PARK].map(|phone| page_through(world, phone, 9).0.len())
}

#[test]
fn a_number_has_the_same_gifts_before_during_and_after_the_backfill() {
    // Gift 220 has the number in the form that the first release stored.
    let phone = |number| match number {
        1 | 10 | 245 => LEE,
        220 => "+8201033334444",
        _ => PARK,
    };
    let reserve = |number: u32| business(reserve_for(&format!("g{number}"), phone(number)));
    let mut world = World::at_level(LEVEL_0_2);
    world.entry((0..240).map(reserve).collect());
    world.level = FEATURE_LEVEL;
    world.entry((240..250).map(reserve).collect());
    for is_indexed in [false, false, true] {
        assert_eq!(gift::is_index_backfill_complete(&world.store), Ok(is_indexed));
        for max in [1, 3, 1_000] {
            let (ids, examined) = page_through(&world, LEE, max);
            assert_eq!(ids, ["g1", "g10", "g220", "g245"]);
            assert_eq!(examined, if is_indexed { 4 } else { 250 });
        }
        assert_eq!(counts(&world), [250, 4, 246]);
        assert_eq!(gift::list_by_phone(&world.store, "other", LEE, "", 9), Ok(Vec::new()));
        backfill(&mut world);
    }
}

#[test]
fn a_gift_follows_its_edit_its_transfer_and_the_erasure_of_its_people() {
    let mut world = World::default();
    let send_at = world.paid("g1");
    assert!(backfill(&mut world));
    assert_eq!(counts(&world), [1, 0, 0]);
    // The sender has the old recipient's number too.
    world
        .ask(CommandKind::Edit(Edit { gift_id: "g1".into(), recipient: person(LEE), ..Edit::default() }))
        .expect("edited");
    assert_eq!(counts(&world), [1, 1, 0]);

    world.pass_to(send_at);
    let (work, turn) = (world.work(Purpose::Send), world.begin("g1", 1));
    world.done(&work, Some(sent("g1", 1, turn.channel)));
    let (link, draw) = (world.link("g1"), Some(world.draw()));
    world
        .ask(CommandKind::Transfer(Transfer {
            link_hash: link,
            to: person(PARK),
            secrets: draw,
            ..Transfer::default()
        }))
        .expect("transferred");
    assert_eq!(counts(&world), [1, 0, 1]);

    erase(&mut world, "g1", false);
    assert_eq!(counts(&world), [0, 0, 1]);
    erase(&mut world, "g1", true);
    assert_eq!(counts(&world), [0, 0, 1], "the gift keeps the number until it ends");
    let link = world.link("g1");
    world.ask(CommandKind::Accept(gift::Accept { link_hash: link, ..Default::default() })).expect("accepted");
    world.ask(CommandKind::Redeem(Redeem { code_hash: world.code("g1"), ..Redeem::default() })).expect("used");
    assert_eq!(counts(&world), [0, 0, 0]);
}

#[test]
fn an_old_gift_that_changes_before_the_backfill_is_found_by_its_new_numbers() {
    let mut world = World::at_level(LEVEL_0_2);
    world.ask(reserve_for("g1", LEE)).expect("reserved");
    world.provider(Purpose::ConfirmPayment, Outcome::Captured, PRICE);
    world.level = FEATURE_LEVEL;
    world
        .ask(CommandKind::Edit(Edit { gift_id: "g1".into(), recipient: person(PARK), ..Edit::default() }))
        .expect("edited");
    assert_eq!(counts(&world), [1, 0, 1]);
    assert!(backfill(&mut world));
    assert_eq!(counts(&world), [1, 0, 1]);
}

#[test]
fn a_number_with_the_same_digest_is_not_found() {
    let mut seen = BTreeMap::new();
    let mut numbers = (0..).map(|number| format!("+8210{number:08}"));
    let collision =
        |phone: String| Some((seen.insert(keys::gift_phone_index(SHOP, &phone, ""), phone.clone())?, phone));
    let (one, other) = numbers.find_map(collision).expect("two numbers");
    let mut world = World::default();
    world.ask(reserve_for("g1", &one)).expect("reserved");
    assert!(backfill(&mut world));
    assert_eq!(page_through(&world, &one, 9), (vec!["g1".to_owned()], 1));
    assert_eq!(page_through(&world, &other, 9), (vec![], 1));
}
