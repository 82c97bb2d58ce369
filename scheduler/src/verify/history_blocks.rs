//! Checks that history blocks are readable, do not overlap, and have one expiry row each.

use bytes::Bytes;

use crate::keys;
use crate::record::{HistoryBlock, decode_id_and_trigger};
use crate::store::StoreError;

use super::{Verifier, describe};

impl Verifier<'_> {
    pub(super) fn check_history_blocks(&mut self) -> Result<(), StoreError> {
        let mut previous_end = None;
        self.for_each_row(keys::HISTORY_BLOCK, |verifier, key, value| {
            let Some(lane) = verifier.known_lane_or_report(key) else { return Ok(()) };
            let Some(upper) = keys::position_of(key) else { return verifier.report_malformed_key_and_continue(key) };
            let Some(block) = verifier.ok_or_report(key, HistoryBlock::decode(value)) else { return Ok(()) };
            let mut is_ordered = true;
            for (position, row) in block.kept_rows() {
                is_ordered &= previous_end.replace((lane, position)) < Some((lane, position)) && position <= upper;
                verifier.ok_or_report(key, decode_id_and_trigger(&Bytes::copy_from_slice(row)));
            }
            previous_end = Some((lane, upper));
            if !is_ordered {
                verifier.report(key, "has positions out of order, or outside its range", describe::IMPACT_LISTS_WRONG);
            }
            if verifier.store.get(&keys::history_block_expiry(block.visible_until, key))?.is_none() {
                verifier.report(key, "has no expiry row", describe::IMPACT_LISTS_WRONG);
            }
            Ok(())
        })?;
        self.for_each_row(keys::HISTORY_BLOCK_EXPIRY, |verifier, key, _| {
            let Some((_, block_key)) = keys::history_block_expiry_fields(key) else {
                return verifier.report_malformed_key_and_continue(key);
            };
            if verifier.store.get(block_key)?.is_none() {
                verifier.report(key, "refers to a missing history block", describe::IMPACT_LISTS_WRONG);
            }
            Ok(())
        })
    }
}
