//! Shows: items that are price classes of one performance.
//!
//! The items of a show share one seat map and one count of units per user, which are stored under one name
//! ([`Item::storage_name`]). Any two items have the same seats or none in common, so their free seats can be calculated
//! from their counts of sold and held units.

use business::Refusal;

use super::seat_map::SeatBlock;
use crate::sale::command::ItemWithCounts;
use crate::sale::record::Item;

/// Rejects items that name the same show and do not fit together.
pub(crate) fn check_price_classes(items: &[Item], seats_max: u32) -> Result<(), Refusal> {
    let invalid = |index: usize, name: &str, expected: String| {
        Err(Refusal::invalid(format!("sale.items[{index}].{name}"), expected))
    };
    for (first_index, first) in items.iter().enumerate() {
        let show = &first.show;
        if show.is_empty() || items[..first_index].iter().any(|other| other.show == *show) {
            continue;
        }
        // The distinct seat blocks of the show (rows of equal length in one section), each with the index of its item.
        let mut blocks: Vec<(&SeatBlock, usize)> = Vec::new();
        for (index, item) in items.iter().enumerate().filter(|(_, item)| item.show == *show) {
            let same_as_first = || format!("the same as for {:?}: both belong to the show {show:?}", first.id);
            if item.starts_at != first.starts_at {
                return invalid(index, "starts_at", same_as_first());
            }
            // `user_limit` is the maximum number of units per user.
            if item.user_limit != first.user_limit {
                return invalid(index, "user_limit", same_as_first());
            }
            if !items[..index].iter().any(|other| share_show_and_seats(item, other)) {
                blocks.extend(item.seats.iter().map(|block| (block, index)));
            }
        }
        blocks.sort_by_key(|&(block, _)| (&block.section, block.first_row));
        if let Some(pair) = blocks.windows(2).find(|pair| pair[0].0.shared_row_count(pair[1].0) > 0) {
            let earlier = pair[0].1.min(pair[1].1);
            let later = pair[0].1.max(pair[1].1);
            let other = &items[earlier].id;
            let expected =
                format!("the same blocks as {other:?} or no row in common: both belong to the show {show:?}");
            return invalid(later, "seats", expected);
        }
        let count: u64 = blocks.iter().map(|(block, _)| block.seat_count()).sum();
        if count > u64::from(seats_max) {
            return invalid(first_index, "seats", format!("at most {seats_max} in the show {show:?}, got {count}"));
        }
    }
    Ok(())
}

pub(crate) fn share_show_and_seats(one: &Item, other: &Item) -> bool {
    !one.show.is_empty() && one.show == other.show && !one.seats.is_empty() && one.seats == other.seats
}

fn offer_same_seats(one: &ItemWithCounts, other: &ItemWithCounts) -> bool {
    one.item.as_ref().zip(other.item.as_ref()).is_some_and(|(one, other)| share_show_and_seats(one, other))
}

/// Sets `taken_by_other_price_classes` of all items of a sale.
pub(crate) fn set_taken_by_other_price_classes(items: &mut [ItemWithCounts]) {
    for index in 0..items.len() {
        let sharing_items =
            items.iter().enumerate().filter(|(other, item)| *other != index && offer_same_seats(&items[index], item));
        items[index].taken_by_other_price_classes =
            sharing_items.filter_map(|(_, item)| Some(item.counts.as_ref()?.sold_or_held_units())).sum();
    }
}

/// Returns the free units of these items. A seat that several of them offer counts once.
pub fn distinct_free_units(items: &[&ItemWithCounts]) -> u32 {
    let is_first = |index: &usize| !items[..*index].iter().any(|other| offer_same_seats(items[*index], other));
    (0..items.len()).filter(is_first).map(|index| items[index].free_units()).sum()
}
