//! Users who leave a line before their turn, and join it again.

use std::collections::BTreeMap;

use business::stored;
use commerce_rules::keys;
use commerce_rules::sale::{
    ChangePlaceInLine, CommandKind, LeaverBitmap, LineAction, LineCounters, LineSettings, PlaceState, Queue,
};
use proptest::prelude::*;
use scheduler::overlay::Overlay;
use scheduler::time::Timestamp;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_2};

use crate::line::{all, command, line, line_status, make, opened, place, set, terms};
use crate::paid::cancel;
use crate::sweep::rows;
use crate::world::*;

const BLOCK: u64 = 4_096;

fn rejoin(world: &mut World, user: u32) {
    all(world, LineAction::Leave, [user]);
    all(world, LineAction::Join, [user]);
}

/// Returns a line that has not opened yet, in which the users of the first `count` numbers have left.
fn deserted(count: u64) -> World {
    let mut world = World::default();
    set(&mut world, Some(terms(1)));
    let mut overlay = Overlay::new(&world.store);
    let line = LineCounters {
        normal_queue: Queue { last_number: count, leavers_to_skip: count, ..Queue::default() },
        ..LineCounters::default()
    };
    overlay.put(&keys::line_counters(SHOP, "spring"), stored::encode(&line));
    let mut blocks: BTreeMap<u64, Vec<u8>> = BTreeMap::new();
    for number in 1..=count {
        let bits = blocks.entry(number / BLOCK).or_insert_with(|| vec![0; BLOCK as usize / 8]);
        bits[(number % BLOCK / 8) as usize] |= 1 << (number % 8);
    }
    for (block, bits) in blocks {
        overlay.put(&keys::line_leavers(SHOP, "spring", false, block), stored::encode(&LeaverBitmap { bits }));
    }
    let writes = overlay.into_writes();
    world.store.write(writes);
    world
}

#[test]
fn joining_again_uses_up_no_numbers() {
    let mut world = opened(1, 3, 1);
    for _ in 0..200 {
        rejoin(&mut world, 2);
        rejoin(&mut world, 3);
    }
    all(&mut world, LineAction::Join, [4]);
    assert_eq!([2, 3, 4].map(|user| place(&world, user).1), [1, 2, 3]);
    assert_eq!((line(&world).waiting_count(), rows(&world, keys::LINE_LEAVERS)), (3, 0));
}

#[test]
fn admission_skips_users_who_left_and_positions_count_them_until_then() {
    let mut world = opened(1, 6, 1);
    all(&mut world, LineAction::Leave, [2, 3, 5]);
    assert_eq!((line(&world).waiting_count(), place(&world, 4).1, place(&world, 6).1), (2, 3, 5));
    assert_eq!(
        line_status(&world, 6).estimated_wait_ms(5, Timestamp::from_millis(OPENS)),
        600_000,
        "two users, not five"
    );
    all(&mut world, LineAction::Leave, [1]);
    assert_eq!((line(&world).open_offer_count(), place(&world, 4).1, place(&world, 6).1), (1, 0, 2));
    all(&mut world, LineAction::Enter, [4]);
    all(&mut world, LineAction::Leave, [4]);
    all(&mut world, LineAction::Enter, [6]);
    assert_eq!((place(&world, 6).0, rows(&world, keys::LINE_LEAVERS)), (PlaceState::Active, 0));
}

#[test]
fn a_user_who_was_passed_or_had_a_turn_joins_at_the_end() {
    let mut world = opened(1, 6, 1);
    all(&mut world, LineAction::Leave, [2]);
    // User 1 was inside, user 2 was skipped, and user 3 had an offer.
    rejoin(&mut world, 1);
    all(&mut world, LineAction::Join, [2]);
    rejoin(&mut world, 3);
    assert_eq!([4, 5, 6, 1, 2, 3].map(|user| place(&world, user).1), [0, 1, 2, 3, 4, 5]);
}

#[test]
fn a_number_is_valid_only_in_its_own_queue() {
    let mut world = opened(1, 3, 1);
    world
        .ask(CommandKind::ChangePlaceInLine(ChangePlaceInLine { priority: true, ..command(LineAction::Join, 4) }))
        .expect("joined");
    rejoin(&mut world, 4);
    let joined = line_status(&world, 4).place.expect("a place");
    assert_eq!((joined.priority, place(&world, 4).1), (false, 3));
    all(&mut world, LineAction::Leave, [1]);
    assert_eq!((place(&world, 2).1, line(&world).open_offer_count()), (0, 1));
}

#[test]
fn users_who_left_do_not_fill_the_line() {
    let mut world = opened(1, 1, 1);
    all(&mut world, LineAction::Join, 2..=111);
    all(&mut world, LineAction::Leave, [2]);
    all(&mut world, LineAction::Join, [112]);
    assert_eq!(refused(make(&mut world, LineAction::Join, 2)), "LINE_FULL");
}

#[test]
fn one_command_skips_a_limited_number_of_users_and_the_next_step_continues() {
    let mut world = deserted(65 * BLOCK);
    all(&mut world, LineAction::Join, [1]);
    world.until(0);
    assert_eq!(
        (line(&world).normal_queue.last_offered_or_skipped, line(&world).open_offer_count()),
        (64 * BLOCK - 1, 0)
    );
    world.until(20);
    assert_eq!((place(&world, 1).1, line(&world).open_offer_count(), rows(&world, keys::LINE_LEAVERS)), (0, 1, 0));
}

#[test]
fn the_numbers_are_deleted_with_the_places() {
    let mut world = deserted(65 * BLOCK);
    all(&mut world, LineAction::Join, [1]);
    world.now = CLOSES + DAY;
    (0..5).for_each(|_| world.run_internal());
    assert_eq!((line(&world).normal_queue.leavers_to_skip, rows(&world, keys::LINE_LEAVERS)), (0, 0));
}

#[test]
fn a_line_of_level_2_keeps_its_rules_until_level_3_and_then_goes_on() {
    let mut world = World::at_level(LEVEL_0_2);
    set(&mut world, Some(terms(1)));
    all(&mut world, LineAction::Join, 1..=4);
    world.until(0);
    all(&mut world, LineAction::Enter, [1]);
    world.until(10);
    world.place(order("order-1", "1")).expect("placed");
    cancel(&mut world, "order-1").expect("cancelled");
    rejoin(&mut world, 2);
    all(&mut world, LineAction::Leave, [3]);
    assert_eq!(line_status(&world, 1).place.expect("a place").ends_at, OPENS + 310_000);
    assert_eq!((place(&world, 2).1, line(&world).waiting_count(), rows(&world, keys::LINE_LEAVERS)), (4, 4, 0));

    world.level = FEATURE_LEVEL;
    all(&mut world, LineAction::Join, [3]);
    all(&mut world, LineAction::Leave, [4, 1]);
    assert_eq!(
        (place(&world, 3).1, line(&world).open_offer_count()),
        (1, 1),
        "the first number of user 2 gets its offer"
    );
    world.until(50);
    all(&mut world, LineAction::Enter, [3]);
    all(&mut world, LineAction::Leave, [3]);
    assert_eq!((place(&world, 2), line(&world).waiting_count()), ((PlaceState::Waiting, 0), 0));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    /// Compares the counters with the places. The numbers cross the end of a block.
    #[test]
    fn counters_agree_with_places(steps in prop::collection::vec((0_u8..10, 0_u32..8, any::<bool>()), 1..150)) {
        let mut world = deserted(BLOCK - 5);
        set(&mut world, Some(LineSettings { active_for_ms: 30_000, ..terms(2) }));
        all(&mut world, LineAction::Join, 0..8);
        let mut seen = BTreeMap::new();
        for (choice, user, priority) in steps {
            let what = match choice {
                0..4 => LineAction::Join,
                4..7 => LineAction::Leave,
                7..9 => LineAction::Enter,
                _ => {
                    world.now = (world.now + 15_000).max(OPENS);
                    world.run_internal();
                    continue;
                }
            };
            let _ = world.ask(CommandKind::ChangePlaceInLine(ChangePlaceInLine { priority: priority && choice == 0, ..command(what, user) }));
            let line = line(&world);
            let places: Vec<_> = (0..8).filter_map(|user| line_status(&world, user).place).collect();
            let (mut waiting, mut offers) = (0, 0);
            for place in places.iter().filter(|place| place.state() == PlaceState::Waiting) {
                let queue = if place.priority { &line.priority_queue } else { &line.normal_queue };
                let position = line.position(place);
                waiting += u64::from(position > 0);
                offers += u64::from(position == 0 && place.number > queue.expired_up_to);
                let before = seen.insert((place.priority, place.number), place.user.clone());
                prop_assert!(before.is_none_or(|owner| owner == place.user), "a number has one user");
            }
            prop_assert_eq!((line.waiting_count(), line.open_offer_count()), (waiting, offers));
            prop_assert!(line.active_count + offers <= 2);
            prop_assert!(world.now < OPENS || waiting == 0 || line.active_count + offers == 2, "no room is left unused");
        }
    }
}
