//! The slots of one level of the timing wheel, with occupancy bitmaps to find the next non-empty slot quickly.
//!
//! A page has 64 slots and a one-word bitmap. A bounded level is a ring of 64 pages with one more bitmap, so finding
//! the next slot in use reads two words. The hour level is unbounded, and uses a sparse map of the same pages.

use std::collections::BTreeMap;

use crate::lane::LaneId;

use super::slot::SlotCounts;

const SLOTS_PER_PAGE: u64 = 64;
const PAGES_IN_RING: u64 = 64;

/// The slots of one level. Slot `n` of a level of width `w` holds what is due in `n * w .. (n + 1) * w`.
#[derive(Debug)]
pub(super) struct LevelSlots(Pages);

#[derive(Debug)]
enum Pages {
    Ring(Ring),
    /// Holds no empty page.
    Sparse(BTreeMap<u64, Box<Page>>),
}

/// Holds pages `first_page .. first_page + 64`. Page `p` is at index `p % 64`.
#[derive(Debug)]
struct Ring {
    first_page: u64,
    /// Bit `p % 64`: page `p` has a slot in use.
    occupied: u64,
    pages: Box<[Page]>,
}

#[derive(Debug)]
struct Page {
    /// Bit `n % 64`: slot `n` is in use.
    occupied: u64,
    slots: [SlotCounts; SLOTS_PER_PAGE as usize],
}

impl LevelSlots {
    /// Creates a bounded level. Its slots in use must lie within 63 × 64 slots after the `first_kept` last given to
    /// [`Self::drop_before`].
    pub(super) fn new_ring_buffer() -> Self {
        let pages = (0..PAGES_IN_RING).map(|_| Page::default()).collect();
        LevelSlots(Pages::Ring(Ring { first_page: 0, occupied: 0, pages }))
    }

    /// Creates an unbounded level.
    pub(super) fn new_sparse() -> Self {
        LevelSlots(Pages::Sparse(BTreeMap::new()))
    }

    /// Returns the slot with this number, if it is in use.
    pub(super) fn get(&self, slot: u64) -> Option<&SlotCounts> {
        let page = self.page(slot / SLOTS_PER_PAGE)?;
        let offset = slot % SLOTS_PER_PAGE;
        (page.occupied >> offset & 1 == 1).then(|| &page.slots[offset as usize])
    }

    /// Adds to the count of a lane in a slot. Panics if the slot is outside the ring.
    pub(super) fn add(&mut self, slot: u64, lane: LaneId, delta: i64) {
        let page_number = slot / SLOTS_PER_PAGE;
        let offset = slot % SLOTS_PER_PAGE;
        let page = match &mut self.0 {
            Pages::Ring(ring) => {
                assert!(
                    ring.contains(page_number),
                    "slot {slot} is outside the ring of {PAGES_IN_RING} pages from slot {}",
                    ring.first_page * SLOTS_PER_PAGE
                );
                &mut ring.pages[(page_number % PAGES_IN_RING) as usize]
            }
            Pages::Sparse(pages) => pages.entry(page_number).or_default(),
        };
        page.slots[offset as usize].add(lane, delta);
        if page.slots[offset as usize].is_empty() {
            page.occupied &= !(1 << offset);
        } else {
            page.occupied |= 1 << offset;
        }
        let in_use = page.occupied != 0;
        self.set_page_in_use(page_number, in_use);
    }

    /// Empties a slot and returns what was in it.
    pub(super) fn take(&mut self, slot: u64) -> SlotCounts {
        let page_number = slot / SLOTS_PER_PAGE;
        let offset = slot % SLOTS_PER_PAGE;
        let Some(page) = self.page_mut(page_number) else { return SlotCounts::default() };
        page.occupied &= !(1 << offset);
        let in_use = page.occupied != 0;
        let taken = std::mem::take(&mut page.slots[offset as usize]);
        self.set_page_in_use(page_number, in_use);
        taken
    }

    /// Returns the first slot in use whose number is at least `from`.
    pub(super) fn first_used_slot_from(&self, from: u64) -> Option<(u64, &SlotCounts)> {
        let mut from = from;
        loop {
            let page_number = self.next_page(from / SLOTS_PER_PAGE)?;
            from = from.max(page_number * SLOTS_PER_PAGE);
            let page = self.page(page_number)?;
            let bits_ahead = page.occupied >> (from % SLOTS_PER_PAGE);
            if bits_ahead != 0 {
                let slot = from + u64::from(bits_ahead.trailing_zeros());
                return Some((slot, &page.slots[(slot % SLOTS_PER_PAGE) as usize]));
            }
            from = (page_number + 1) * SLOTS_PER_PAGE;
        }
    }

    /// Empties every slot below `first_kept`, calling `on_dropped_slot` for each that was in use. Slots below
    /// `first_kept` must not be accessed afterwards.
    pub(super) fn drop_before(&mut self, first_kept: u64, mut on_dropped_slot: impl FnMut(&SlotCounts)) {
        while let Some((slot, _)) = self.first_used_slot_from(0)
            && slot < first_kept
        {
            on_dropped_slot(&self.take(slot));
        }
        if let Pages::Ring(ring) = &mut self.0 {
            ring.first_page = first_kept / SLOTS_PER_PAGE;
        }
    }

    fn page(&self, page_number: u64) -> Option<&Page> {
        match &self.0 {
            Pages::Ring(ring) => {
                ring.contains(page_number).then(|| &ring.pages[(page_number % PAGES_IN_RING) as usize])
            }
            Pages::Sparse(pages) => pages.get(&page_number).map(|page| &**page),
        }
    }

    fn page_mut(&mut self, page_number: u64) -> Option<&mut Page> {
        match &mut self.0 {
            Pages::Ring(ring) => {
                ring.contains(page_number).then(|| &mut ring.pages[(page_number % PAGES_IN_RING) as usize])
            }
            Pages::Sparse(pages) => pages.get_mut(&page_number).map(|page| &mut **page),
        }
    }

    /// Returns the first page in use whose number is at least `from`.
    fn next_page(&self, from: u64) -> Option<u64> {
        match &self.0 {
            Pages::Ring(ring) => {
                let from = from.max(ring.first_page);
                let bits_ahead = if ring.contains(from) {
                    // After the rotation, the first page's bit is the lowest.
                    ring.occupied.rotate_right((ring.first_page % PAGES_IN_RING) as u32) >> (from - ring.first_page)
                } else {
                    0
                };
                (bits_ahead != 0).then(|| from + u64::from(bits_ahead.trailing_zeros()))
            }
            Pages::Sparse(pages) => pages.range(from..).next().map(|(page_number, _)| *page_number),
        }
    }

    fn set_page_in_use(&mut self, page_number: u64, in_use: bool) {
        match &mut self.0 {
            Pages::Ring(ring) if in_use => ring.occupied |= 1 << (page_number % PAGES_IN_RING),
            Pages::Ring(ring) => ring.occupied &= !(1 << (page_number % PAGES_IN_RING)),
            Pages::Sparse(_) if in_use => {}
            Pages::Sparse(pages) => {
                pages.remove(&page_number);
            }
        }
    }
}

impl Ring {
    fn contains(&self, page: u64) -> bool {
        page >= self.first_page && page - self.first_page < PAGES_IN_RING
    }
}

impl Default for Page {
    fn default() -> Self {
        Page { occupied: 0, slots: std::array::from_fn(|_| SlotCounts::default()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lane::{Class, TopicId};

    fn in_use(slots: &LevelSlots) -> Vec<u64> {
        std::iter::successors(slots.first_used_slot_from(0), |(n, _)| slots.first_used_slot_from(n + 1))
            .map(|(n, _)| n)
            .collect()
    }

    /// In both kinds of level, slots are found in order across pages and across the wrap-around of the ring.
    #[test]
    fn slots_in_use_are_found_in_order() {
        let lane = LaneId::new(TopicId(1), Class::High);
        for mut slots in [LevelSlots::new_ring_buffer(), LevelSlots::new_sparse()] {
            slots.drop_before(4_000, |_| panic!("nothing was in use"));
            let numbers = [4_000, 4_031, 4_032, 4_095, 4_096, 4_100, 7_000];
            for n in numbers {
                slots.add(n, lane, 1);
            }
            assert_eq!(in_use(&slots), numbers);
            assert_eq!(slots.first_used_slot_from(4_033).map(|(n, _)| n), Some(4_095));
            slots.add(4_095, lane, -1);
            assert_eq!(slots.first_used_slot_from(4_033).map(|(n, _)| n), Some(4_096));
            assert!(slots.get(4_095).is_none() && slots.get(4_096).is_some());
            assert!(!slots.take(4_100).is_empty());
            let mut dropped = 0;
            slots.drop_before(4_096, |_| dropped += 1);
            assert_eq!((dropped, in_use(&slots)), (3, vec![4_096, 7_000]));
        }
    }

    #[test]
    #[should_panic(expected = "slot 4096 is outside the ring of 64 pages from slot 0")]
    fn a_slot_beyond_the_ring_is_a_bug() {
        LevelSlots::new_ring_buffer().add(4_096, LaneId::new(TopicId(1), Class::High), 1);
    }
}
