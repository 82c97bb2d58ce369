//! Limits the size of lists in responses. Most gRPC clients accept 4 MiB by default, so our messages stay below 3 MiB.

use prost::Message;

/// The maximum size of the items in one response. The rest of the 3 MiB is for the other fields.
pub const RESPONSE_ITEMS_BYTES_MAX: usize = (3 << 20) - (64 << 10);

/// The encoding overhead of one list item.
const ITEM_OVERHEAD_BYTES: usize = 6;

/// The remaining capacity of a page.
#[derive(Clone, Copy, Debug)]
pub struct PageBudget {
    pub items_left: usize,
    pub bytes_left: usize,
    has_items: bool,
}

impl PageBudget {
    /// Returns the capacity of an empty page for this many items.
    pub fn new(items: usize) -> PageBudget {
        PageBudget { items_left: items, bytes_left: RESPONSE_ITEMS_BYTES_MAX, has_items: false }
    }

    /// Counts the item if it fits, and returns whether it did. The first item fits regardless of its size.
    pub fn try_add(&mut self, item: &impl Message) -> bool {
        let bytes = item.encoded_len() + ITEM_OVERHEAD_BYTES;
        if self.items_left == 0 || self.has_items && bytes > self.bytes_left {
            return false;
        }
        *self = PageBudget {
            items_left: self.items_left - 1,
            bytes_left: self.bytes_left.saturating_sub(bytes),
            has_items: true,
        };
        true
    }

    /// Adds items to the page until one does not fit, which makes the page full. Each item comes with its cursor.
    /// Returns the cursor of the last added item, after which the next page begins.
    pub fn fill<P, T: Message>(&mut self, page: &mut Vec<T>, items: impl IntoIterator<Item = (P, T)>) -> Option<P> {
        let mut last = None;
        for (cursor, item) in items {
            if !self.try_add(&item) {
                self.items_left = 0;
                break;
            }
            page.push(item);
            last = Some(cursor);
        }
        last
    }
}

/// Splits items into lists that each fit into a response. Returns no list if there are no items.
pub fn split_by_response_size<T: Message>(mut items: Vec<T>) -> Vec<Vec<T>> {
    let mut parts = Vec::new();
    while !items.is_empty() {
        let mut budget = PageBudget::new(usize::MAX);
        let fitting_count = items.iter().take_while(|item| budget.try_add(*item)).count();
        // Usually all items fit, and none is copied.
        let rest = items.split_off(fitting_count);
        parts.push(std::mem::replace(&mut items, rest));
    }
    parts
}

#[cfg(test)]
mod tests {
    use proto::v1::{ExtendResults, HeldLease};

    use super::*;

    /// Fails if a list is split only by item count, or if an item is lost between two parts.
    #[test]
    fn every_part_is_small_enough_and_nothing_is_missing() {
        let items: Vec<HeldLease> = (1..=40_000)
            .map(|generation| HeldLease { id: "x".repeat(128), generation, ..Default::default() })
            .collect();
        let parts = split_by_response_size(items.clone());
        assert_eq!(parts.concat(), items);
        assert_eq!(parts.len(), 2);
        for extended in parts {
            let message = ExtendResults { extended, lost: Vec::new() };
            assert!(message.encoded_len() < 3 << 20, "{}", message.encoded_len());
        }
        assert!(split_by_response_size(Vec::<HeldLease>::new()).is_empty());
    }

    /// Fails if the page after one that reached its byte limit skips an item.
    #[test]
    fn pages_follow_each_other_without_a_gap() {
        let items: Vec<(u64, HeldLease)> = (1..=100)
            .map(|generation| (generation, HeldLease { id: "x".repeat(64 << 10), generation, ..Default::default() }))
            .collect();
        let (mut pages, mut after) = (Vec::new(), 0);
        while after < 100 {
            let (mut page, mut budget) = (Vec::new(), PageBudget::new(1_000));
            let rest = items.iter().filter(|(position, _)| *position > after).cloned();
            after = budget.fill(&mut page, rest).expect("one fits at least");
            assert_eq!(budget.items_left == 0, after < 100);
            pages.push(page.len());
        }
        assert_eq!(pages, [46, 46, 8]);
    }

    #[test]
    fn an_item_larger_than_a_page_has_a_page_of_its_own() {
        let item = |bytes: usize| HeldLease { id: "x".repeat(bytes), ..Default::default() };
        let mut budget = PageBudget::new(2);
        assert!(budget.try_add(&item(4 << 20)) && !budget.try_add(&item(1)));
        let mut budget = PageBudget::new(1);
        assert!(budget.try_add(&item(1)) && !budget.try_add(&item(1)));
    }
}
