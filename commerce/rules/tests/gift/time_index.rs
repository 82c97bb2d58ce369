//! The index of gifts by send time.

use std::ops::Range;

use business::{BusinessCommand, stored};
use commerce_rules::gift::{self, Edit, IndexBackfillBusiness};
use commerce_rules::{CommandKind, keys};
use golden::Golden;
use prost::Message;
use scheduler::store::Read;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_2};

use crate::world::*;

/// 2027-01-17T00:00:00+09:00.
const MIDNIGHT: u64 = START + 31 * HOUR;

pub fn backfill(world: &mut World) -> bool {
    world
        .ask(CommandKind::Business(BusinessCommand::wrap::<IndexBackfillBusiness>(&())))
        .expect("applied")
        .decode_business_answer::<IndexBackfillBusiness>()
        .expect("an answer")
        .answer
}

fn reserve_all(world: &mut World, gifts: impl IntoIterator<Item = (String, u64)>) {
    world.entry(gifts.into_iter().map(|(id, at)| business(CommandKind::Reserve(reserve(&id, at)))).collect());
}

fn page_through(world: &World, period: Range<u64>, max: usize) -> (Vec<String>, usize) {
    pages(max, |after| gift::list_in_period(&world.store, SHOP, &period, after, max).expect("read"))
}

/// Pages through an index. Returns the ids of its gifts, and the number of gifts that were examined.
pub fn pages(max: usize, page: impl Fn(&str) -> Vec<(String, Option<gift::Gift>)>) -> (Vec<String>, usize) {
    let (mut ids, mut examined, mut after) = (Vec::new(), 0, String::new());
    loop {
        let rows = page(&after);
        assert!(rows.len() <= max);
        examined += rows.len();
        ids.extend(rows.iter().filter_map(|(_, gift)| gift.as_ref().map(|gift| gift.id.clone())));
        match rows.get(max - 1) {
            Some((last, _)) => after.clone_from(last),
            None => return (ids, examined),
        }
    }
}

fn by_scan(world: &World, period: &Range<u64>) -> Vec<String> {
    let all = gift::list(&world.store, SHOP, "", usize::MAX).expect("read");
    all.into_iter().filter(|gift| period.contains(&gift.send_at)).map(|gift| gift.id).collect()
}

#[test]
fn every_period_has_the_same_gifts_before_during_and_after_the_backfill() {
    // The order of the ids differs from that of the times. There are two gifts on each of 125 days.
    let gift = |number: u64| (format!("g{}", number * 7 % 250), MIDNIGHT + number * 12 * HOUR);
    let mut world = World::at_level(LEVEL_0_2);
    reserve_all(&mut world, (0..240).map(gift));
    world.level = FEATURE_LEVEL;
    reserve_all(&mut world, (240..250).map(gift));
    let periods = [
        MIDNIGHT..MIDNIGHT + DAY,
        MIDNIGHT + 1..MIDNIGHT + DAY + 1,
        MIDNIGHT + 9 * DAY..MIDNIGHT + 40 * DAY,
        0..MIDNIGHT + 3 * DAY,
        MIDNIGHT + 110 * DAY..u64::MAX,
        1..u64::MAX,
        0..u64::MAX,
        0..MIDNIGHT,
        MIDNIGHT..MIDNIGHT,
        Range { start: MIDNIGHT + DAY, end: MIDNIGHT },
    ];
    for is_indexed in [false, false, true] {
        assert_eq!(gift::is_index_backfill_complete(&world.store), Ok(is_indexed));
        for (period, max) in periods.iter().flat_map(|period| [(period, 1), (period, 7), (period, 1_000)]) {
            assert_eq!(page_through(&world, period.clone(), max).0, by_scan(&world, period), "{period:?} by {max}");
        }
        let examined = page_through(&world, periods[0].clone(), 7).1;
        assert_eq!(examined, if is_indexed { 2 } else { 250 });
        backfill(&mut world);
    }
}

#[test]
fn a_gift_follows_its_edit_to_another_day() {
    let mut world = World::default();
    let before = world.paid("g1");
    assert!(backfill(&mut world));
    let send_at = before + 5 * DAY;
    world.ask(CommandKind::Edit(Edit { gift_id: "g1".into(), send_at, ..Edit::default() })).expect("edited");
    assert_eq!(page_through(&world, before..before + 1, 5), (vec![], 0));
    assert_eq!(page_through(&world, send_at..send_at + 1, 5), (vec!["g1".to_owned()], 1));
}

#[test]
fn stored_bytes_are_unchanged() {
    let mut world = World::default();
    reserve_all(&mut world, (0..201).map(|number| (format!("g{number:03}"), MIDNIGHT)));
    let mut progress = Vec::new();
    for _ in 0..2 {
        backfill(&mut world);
        progress.extend(world.store.get(&[keys::GIFT_INDEXING_AND_ERASURE_CURSORS]).expect("read").expect("a row"));
    }
    let key = keys::gift_day_index(SHOP, 20_835, "g000");
    assert_eq!(stored::read(&world.store, "gift index", &key), Ok(Some(MIDNIGHT)));
    let mut golden = Golden::of(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/time-index"));
    golden.assert_matches_and_read("command", &BusinessCommand::wrap::<IndexBackfillBusiness>(&()).encode_to_vec());
    golden.assert_matches_and_read("key", &key);
    golden.assert_matches_and_read("progress", &progress);
    golden.assert_all_files_used();
}
