//! The queue numbers of *leavers*: users who left a waiting line before they were admitted. *Admission*, which gives
//! the next numbers an offer to enter the sale, skips them.
//!
//! A line has a priority queue and a normal queue. Each has a bitmap, stored in blocks. A bit is cleared when admission
//! passes it or its user joins again, and an empty block has no row. While [`Queue::leavers_to_skip`] is 0, admission
//! reads nothing.

use business::Context;
use scheduler::domain::DomainError;

use super::line_record::{Place, Queue};
use crate::base::keys;

const NUMBERS_PER_BLOCK: u64 = 4_096;
/// The number of blocks of a queue that one command reads or deletes.
const BLOCKS_PER_COMMAND: usize = 64;

/// One bit for each number of a block, the lowest first, without trailing zero bytes.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaverBitmap {
    /// A set bit stands for a user who left.
    #[prost(bytes = "vec", tag = "1")]
    pub bits: Vec<u8>,
}

impl LeaverBitmap {
    fn insert(&mut self, number: u64) {
        let (byte, mask) = bit_of(number);
        self.bits.resize(self.bits.len().max(byte + 1), 0);
        self.bits[byte] |= mask;
    }

    /// Clears the bit of a number, and returns whether it was set.
    fn remove(&mut self, number: u64) -> bool {
        let (byte, mask) = bit_of(number);
        let Some(bits) = self.bits.get_mut(byte).filter(|bits| **bits & mask != 0) else { return false };
        *bits &= !mask;
        while self.bits.pop_if(|last_byte| *last_byte == 0).is_some() {}
        true
    }
}

/// Returns the index of a number's byte in its block, and the mask of its bit.
fn bit_of(number: u64) -> (usize, u8) {
    ((number % NUMBERS_PER_BLOCK / 8) as usize, 1 << (number % 8))
}

/// Returns the key and the content of the block that holds a number.
fn load_block(
    cx: &Context,
    sale: &str,
    is_priority: bool,
    number: u64,
) -> Result<(Vec<u8>, LeaverBitmap), DomainError> {
    let key = keys::line_leavers(cx.namespace(), sale, is_priority, number / NUMBERS_PER_BLOCK);
    // "leavers" names the row in the error if it cannot be decoded.
    let block = cx.get("leavers", &key)?.unwrap_or_default();
    Ok((key, block))
}

fn save_block(cx: &mut Context, key: &[u8], block: &LeaverBitmap) -> Result<(), DomainError> {
    if block.bits.is_empty() { cx.delete(key) } else { cx.put(key, block) }
}

/// Records that the user of a place has left before being admitted.
pub(crate) fn add(cx: &mut Context, sale: &str, queue: &mut Queue, place: &Place) -> Result<(), DomainError> {
    let (key, mut block) = load_block(cx, sale, place.priority, place.number)?;
    block.insert(place.number);
    queue.leavers_to_skip += 1;
    save_block(cx, &key, &block)
}

/// Puts the number of a place back into its queue. Departures below feature level 3 were not recorded, so the bit may
/// be clear already.
pub(crate) fn remove(cx: &mut Context, sale: &str, queue: &mut Queue, place: &Place) -> Result<(), DomainError> {
    let (key, mut block) = load_block(cx, sale, place.priority, place.number)?;
    if block.remove(place.number) {
        queue.leavers_to_skip -= 1;
        save_block(cx, &key, &block)?;
    }
    Ok(())
}

/// Makes up to `offers_max` offers to the users who still wait in a queue, and returns how many.
///
/// It may stop early, after [`BLOCKS_PER_COMMAND`] blocks. The next call continues there.
pub(crate) fn make_offers_skipping_leavers(
    cx: &mut Context,
    sale: &str,
    is_priority: bool,
    queue: &mut Queue,
    offers_max: u64,
) -> Result<u64, DomainError> {
    let mut offers = 0;
    for _ in 0..BLOCKS_PER_COMMAND {
        if queue.leavers_to_skip == 0 || offers == offers_max {
            return Ok(offers + queue.make_offers_up_to(offers_max - offers));
        }
        let first_number = queue.last_offered_or_skipped + 1;
        let leavers_before = queue.leavers_to_skip;
        let (key, mut block) = load_block(cx, sale, is_priority, first_number)?;
        let last_number = queue.last_number.min((first_number / NUMBERS_PER_BLOCK + 1) * NUMBERS_PER_BLOCK - 1);
        while queue.last_offered_or_skipped < last_number && offers < offers_max {
            if block.remove(queue.last_offered_or_skipped + 1) {
                queue.skip_leaver();
            } else {
                offers += queue.make_offers_up_to(1);
            }
        }
        if queue.leavers_to_skip != leavers_before {
            save_block(cx, &key, &block)?;
        }
    }
    Ok(offers)
}

/// Deletes some blocks of a line whose counters were cleared, and returns whether there were any.
pub(crate) fn delete_some_bitmap_blocks(cx: &mut Context, sale: &str) -> Result<bool, DomainError> {
    let block_keys =
        cx.first_keys(keys::sale_or_subject_range(keys::LINE_LEAVERS, cx.namespace(), sale), BLOCKS_PER_COMMAND)?;
    block_keys.iter().try_for_each(|key| cx.delete(key))?;
    Ok(!block_keys.is_empty())
}
