//! The waiting line. User ids are numbers here.

use business::{CommandOutcome, Refusal};
use commerce_rules::payment::Outcome;
use commerce_rules::sale::{
    self, Answer, ChangePlaceInLine, CloseSale, CommandKind, LineAction, LineCounters, LineSettings, LineStatus,
    PlaceState, Sale,
};
use commerce_rules::triggers::Purpose;
use scheduler::time::Timestamp;

use crate::paid::{cancel, capture, pay, product, provider};
use crate::world::*;

pub fn terms(active_max: u32) -> LineSettings {
    LineSettings { active_max, waiting_max: 110, ..LineSettings::DEFAULT }
}

pub fn set(world: &mut World, line: Option<LineSettings>) {
    world.put_sale(Sale { line, ..spring() }, sale::Item { user_limit: 5, ..product(100) }).expect("put");
}

/// Returns an open sale that `users` users joined before the opening, and that the first `entered` have entered.
pub fn opened(active_max: u32, users: u32, entered: u32) -> World {
    let mut world = World::default();
    set(&mut world, Some(terms(active_max)));
    all(&mut world, LineAction::Join, 1..=users);
    world.until(0);
    all(&mut world, LineAction::Enter, 1..=entered);
    world
}

pub fn command(what: LineAction, user: u32) -> ChangePlaceInLine {
    ChangePlaceInLine {
        sale: "spring".into(),
        user: user.to_string(),
        action: what.into(),
        ..ChangePlaceInLine::default()
    }
}

pub fn make(world: &mut World, what: LineAction, user: u32) -> Result<CommandOutcome<Answer>, Refusal> {
    world.ask(CommandKind::ChangePlaceInLine(command(what, user)))
}

pub fn all(world: &mut World, what: LineAction, users: impl IntoIterator<Item = u32>) {
    users.into_iter().for_each(|user| drop(make(world, what, user).expect("done")));
}

pub fn line_status(world: &World, user: u32) -> LineStatus {
    sale::line_status(&world.store, SHOP, "spring", &user.to_string()).expect("read").expect("there")
}

pub fn line(world: &World) -> LineCounters {
    line_status(world, 1).counters
}

pub fn place(world: &World, user: u32) -> (PlaceState, u64) {
    let place = line_status(world, user).place.expect("a place");
    (place.state(), line(world).position(&place))
}

fn buy(world: &mut World, user: u32) {
    let id = format!("order-{user}");
    world.place(order(&id, &user.to_string())).expect("placed");
    capture(world, &id);
}

#[test]
fn the_worked_example() {
    let mut world = opened(3, 8, 0);
    // Each row has the second, the users who enter, and the user who pays. Then it has the expected counters (active,
    // offers, admitted with and without priority), and the positions of users 6, 7 and 8.
    for (second, enter, paid, counters, positions) in [
        (0, vec![], None, [0, 3, 0, 3], [3, 4, 5]),
        (1, vec![1, 2], None, [2, 1, 0, 3], [3, 4, 5]),
        (30, vec![], Some(1), [1, 2, 0, 4], [2, 3, 4]),
        (32, vec![4], None, [2, 1, 0, 4], [2, 3, 4]),
        (40, vec![], None, [2, 1, 0, 5], [1, 2, 3]),
        (41, vec![5], None, [3, 0, 0, 5], [1, 2, 3]),
        (50, vec![3], None, [3, 0, 0, 5], [1, 2, 3]),
        (301, vec![], None, [2, 1, 1, 5], [1, 2, 3]),
        (302, vec![3], None, [3, 0, 1, 5], [1, 2, 3]),
    ] {
        world.until(second);
        all(&mut world, LineAction::Enter, enter);
        paid.into_iter().for_each(|user| buy(&mut world, user));
        let line = line(&world);
        assert_eq!(
            [
                line.active_count,
                line.open_offer_count(),
                line.priority_queue.last_offered_or_skipped,
                line.normal_queue.last_offered_or_skipped
            ],
            counters,
            "at {second} s"
        );
        assert_eq!([6, 7, 8].map(|user| place(&world, user).1), positions, "at {second} s");
    }
}

#[test]
fn a_full_line_takes_one_more_when_a_place_ends() {
    let mut world = opened(6, 6, 6);
    all(&mut world, LineAction::Join, 7..=116);
    assert_eq!(refused(make(&mut world, LineAction::Join, 117)), "LINE_FULL");
    assert!(make(&mut world, LineAction::Join, 116).expect("in it already").replayed);
    all(&mut world, LineAction::Leave, [1]);
    all(&mut world, LineAction::Join, [117]);
    assert_eq!(place(&world, 117), (PlaceState::Waiting, 110));
}

#[test]
fn a_paid_order_ends_the_place_and_admits_the_next_in_one_entry() {
    let mut world = opened(6, 9, 6);
    assert_eq!(refused(make(&mut world, LineAction::Enter, 7)), "NOT_ADMITTED");
    buy(&mut world, 1);
    assert_eq!(
        (world.sold(), place(&world, 1).0, line(&world).normal_queue.last_offered_or_skipped),
        (1, PlaceState::Completed, 7)
    );
    for user in ["1", "7", "stranger"] {
        assert_eq!(refused(world.place(order("order-more", user))), "NOT_ADMITTED");
    }
}

#[test]
fn a_place_ends_to_the_millisecond_and_a_new_one_is_at_the_end() {
    let mut world = opened(2, 4, 2);
    let made = line_status(&world, 2).place.expect("a place").created_generation;
    world.now = OPENS + 299_999;
    world.place(order("order-1", "1")).expect("in time");
    world.now += 1;
    assert_eq!(refused(world.place(order("order-2", "2"))), "NOT_ADMITTED");
    all(&mut world, LineAction::Join, [2]);
    // Neither the trigger nor the token of the old place affects the new one.
    world.run_internal();
    assert_eq!(
        refused(world.ask(CommandKind::ChangePlaceInLine(ChangePlaceInLine {
            created_generation: made,
            ..command(LineAction::Leave, 2)
        }))),
        "place"
    );
    assert_eq!((place(&world, 2), line(&world).active_count), ((PlaceState::Waiting, 2), 1));
}

#[test]
fn only_the_first_order_extends_a_place() {
    let mut world = opened(1, 2, 1);
    for (second, id) in [(290, "order-1"), (400, "order-2")] {
        world.until(second);
        assert_eq!(placed(&world.place(order(id, "1")).expect("placed")).expires_at, OPENS + 590_000);
    }
    world.now = OPENS + 589_999;
    pay(&mut world, "order-1", "key", 1_000).expect("in time");
    world.now += 1;
    assert_eq!(refused(pay(&mut world, "order-2", "key", 1_000)), "TOO_LATE");
    world.run_internal();
    assert_eq!([place(&world, 1), place(&world, 2)], [(PlaceState::Expired, 0), (PlaceState::Waiting, 0)]);
}

fn decline(world: &mut World, id: &str) {
    pay(world, id, "key", 1_000).expect("asked for");
    provider(world, Purpose::ConfirmPayment, Outcome::Declined, 0);
}

fn ends_after_s(world: &World, user: u32) -> u64 {
    (line_status(world, user).place.expect("a place").ends_at - OPENS) / 1_000
}

#[test]
fn an_order_that_comes_to_nothing_takes_its_time_back() {
    let ways: [fn(&mut World, &str); 2] = [decline, |world, id| drop(cancel(world, id).expect("cancelled"))];
    for (way, (second, state)) in
        ways.into_iter().flat_map(|way| [(way, (295, PlaceState::Active)), (way, (310, PlaceState::Expired))])
    {
        let mut world = opened(1, 2, 1);
        world.until(290);
        world.place(order("order-1", "1")).expect("placed");
        world.until(second);
        assert_eq!(ends_after_s(&world, 1), 590);
        way(&mut world, "order-1");
        assert_eq!((place(&world, 1).0, ends_after_s(&world, 1)), (state, 300));
        world.until(300);
        assert_eq!([place(&world, 1), place(&world, 2)], [(PlaceState::Expired, 0), (PlaceState::Waiting, 0)]);
        assert_eq!((line(&world).active_count, line(&world).open_offer_count()), (0, 1));
    }
}

#[test]
fn only_the_order_that_extended_a_place_shortens_it() {
    let mut world = opened(1, 1, 1);
    world.until(100);
    for id in ["order-1", "order-2"] {
        world.place(order(id, "1")).expect("placed");
    }
    decline(&mut world, "order-2");
    assert_eq!(ends_after_s(&world, 1), 400);
    decline(&mut world, "order-1");
    world.until(200);
    world.place(order("order-3", "1")).expect("placed");
    assert_eq!(ends_after_s(&world, 1), 500, "the user can try another card");
    for what in [LineAction::Leave, LineAction::Join, LineAction::Enter] {
        all(&mut world, what, [1]);
    }
    decline(&mut world, "order-3");
    assert_eq!((place(&world, 1).0, ends_after_s(&world, 1)), (PlaceState::Active, 500), "this is another place");
}

#[test]
fn offers_end_at_the_second_step_and_a_user_who_missed_one_is_next() {
    let mut world = opened(6, 20, 0);
    for (second, admitted) in [(39, 6), (40, 12)] {
        world.until(second);
        assert_eq!(line(&world).normal_queue.last_offered_or_skipped, admitted);
    }
    all(&mut world, LineAction::Enter, [1]);
    assert_eq!((place(&world, 1), line(&world).priority_queue.last_number), ((PlaceState::Waiting, 1), 1));
    all(&mut world, LineAction::Leave, [7]);
    all(&mut world, LineAction::Enter, [1]);
    assert_eq!((place(&world, 1).0, line(&world).normal_queue.last_offered_or_skipped), (PlaceState::Active, 12));
    // If there is room, a late user enters at once. An idle line has no steps.
    world.until(200);
    assert_eq!(line(&world).offer_expiry_at, 0);
    all(&mut world, LineAction::Enter, [2]);
    assert_eq!(place(&world, 2).0, PlaceState::Active);
}

#[test]
fn settings_change_while_users_wait() {
    let mut world = opened(2, 10, 2);
    set(&mut world, Some(terms(1)));
    all(&mut world, LineAction::Leave, [1]);
    assert_eq!(line(&world).open_offer_count(), 0);
    set(&mut world, Some(terms(4)));
    assert_eq!(line(&world).open_offer_count(), 3);
    world.ask(CommandKind::Close(CloseSale { sale: "spring".into() })).expect("closed");
    assert_eq!(
        [refused(make(&mut world, LineAction::Enter, 3)), refused(make(&mut world, LineAction::Join, 11))],
        ["CLOSED"; 2]
    );
    world.until(100);
    assert_eq!(line(&world).waiting_count(), 5, "a pause costs nobody the place");
    set(&mut world, None);
    assert_eq!(
        (line(&world).waiting_count(), refused(make(&mut world, LineAction::Join, 11)).as_str()),
        (0, "WRONG_STATE")
    );
    world.place(order("order-1", "stranger")).expect("there is no line");
}

#[test]
fn a_line_opens_at_its_time_and_priority_comes_first() {
    let mut world = World::default();
    set(&mut world, Some(LineSettings { opens_at: OPENS - 60_000, ..terms(1) }));
    world.now = OPENS - 60_001;
    assert_eq!(refused(make(&mut world, LineAction::Join, 1)), "NOT_OPEN");
    world.now += 1;
    all(&mut world, LineAction::Join, [1]);
    world
        .ask(CommandKind::ChangePlaceInLine(ChangePlaceInLine { priority: true, ..command(LineAction::Join, 2) }))
        .expect("joined");
    let wait = |user| line_status(&world, user).estimated_wait_ms(1, Timestamp::from_millis(world.now));
    assert_eq!([wait(1), wait(2)], [360_000, 60_000]);
    world.until(0);
    assert_eq!([place(&world, 1).1, place(&world, 2).1], [1, 0]);
}

#[test]
fn the_wait_follows_the_last_minute() {
    let mut world = opened(6, 30, 6);
    all(&mut world, LineAction::Leave, 1..=6);
    let wait = |after: u64| line_status(&world, 24).estimated_wait_ms(12, Timestamp::from_millis(OPENS + after));
    assert_eq!([wait(1_000), wait(90_000), wait(120_000)], [120_000, 240_000, 600_000]);
}

#[test]
fn a_step_that_becomes_a_dead_letter_does_not_stop_the_line() {
    let mut world = opened(1, 3, 0);
    world.now += 20_000;
    let step = world.due(Purpose::ExpireOffers).remove(0);
    world.fail(&step);
    world.until(40);
    assert_eq!(line(&world).normal_queue.last_offered_or_skipped, 2);
}

#[test]
fn a_line_that_is_removed_before_the_opening_lets_everybody_in() {
    let mut world = World::default();
    set(&mut world, Some(terms(1)));
    all(&mut world, LineAction::Join, 1..=3);
    set(&mut world, None);
    world.until(0);
    assert_eq!(place(&world, 3), (PlaceState::Waiting, 0));
}
