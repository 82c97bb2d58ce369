//! Checks the rows that record which log entry fired a trigger. A **fire record** maps a time of the watermark to the
//! entry that set it. A **released range** has the positions that one entry fired in a paused or rate-limited lane.

use crate::keys;
use crate::record::{decode_fire_record_index, decode_released_range};
use crate::store::StoreError;
use crate::time::Timestamp;

use super::{Verifier, describe};

impl Verifier<'_> {
    pub(super) fn check_fire_records(&mut self) -> Result<(), StoreError> {
        let applied_index = self.meta.applied_index;
        let watermark = self.watermark();
        let mut previous_record: Option<(Timestamp, u64)> = None;
        self.for_each_row(keys::FIRE_RECORD, |verifier, key, value| {
            // A key is the table's tag and 8 bytes of time.
            let Some(time) = keys::fire_record_time(key).filter(|_| key.len() == 9) else {
                return verifier.report_malformed_key_and_continue(key);
            };
            let Some(index) = verifier.ok_or_report(key, decode_fire_record_index(value)) else { return Ok(()) };
            if time > watermark || index > applied_index {
                let message = format!(
                    "refers to entry {index}, and is newer than the last applied entry ({applied_index} at {watermark})"
                );
                // The last argument describes the consequence of the damage.
                verifier.report(key, message, describe::IMPACT_REPLICA_DIVERGES);
            }
            if let Some((previous_time, previous_index)) =
                previous_record.filter(|(_, previous_index)| *previous_index >= index)
            {
                verifier.report(
                    key,
                    format!(
                        "refers to entry {index}, but the earlier record for {previous_time} \
                         refers to entry {previous_index}"
                    ),
                    describe::IMPACT_REPLICA_DIVERGES,
                );
            }
            previous_record = Some((time, index));
            Ok(())
        })?;
        if applied_index > 0 && previous_record.is_none_or(|(time, _)| time < watermark) {
            self.report(
                &keys::fire_record(watermark),
                "is missing, although the watermark is at that time",
                describe::IMPACT_REPLICA_HALTS,
            );
        }
        Ok(())
    }

    pub(super) fn check_released_ranges(&mut self) -> Result<(), StoreError> {
        let applied_index = self.meta.applied_index;
        let watermark = self.watermark();
        self.for_each_row(keys::RELEASED_RANGE, |verifier, key, value| {
            let Some(lane) = verifier.known_lane_or_report(key) else { return Ok(()) };
            let Some(upper) = keys::position_of(key) else {
                return verifier.report_malformed_key_and_continue(key);
            };
            let Some((lower, firing_entry)) = verifier.ok_or_report(key, decode_released_range(value)) else {
                return Ok(());
            };
            if lower >= upper {
                verifier.report(
                    key,
                    format!("has an empty range: it starts after {}", describe::position(lower)),
                    describe::IMPACT_REPLICA_DIVERGES,
                );
            }
            if upper.due > watermark || firing_entry.time > watermark || firing_entry.index > applied_index {
                let message = format!(
                    "is newer than the last applied entry: it was written by entry {} at {}",
                    firing_entry.index, firing_entry.time
                );
                verifier.report(key, message, describe::IMPACT_REPLICA_DIVERGES);
            }
            if !lane.class().is_first_attempt() {
                verifier.report(
                    key,
                    "is in a retry or dead lane, which stores no releases",
                    describe::IMPACT_ROW_UNREACHABLE,
                );
            }
            Ok(())
        })
    }
}
