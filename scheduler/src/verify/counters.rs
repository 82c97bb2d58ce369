//! Checks the counters against the rows that they count. A **minute counter** has the number of a lane's triggers that
//! are due in one minute. A lane's **tally** is what the earlier scans have counted in it.
//!
//! A counter's value has 8 bytes. Its key has 5 bytes, or 13 for a minute counter.

use crate::keys;
use crate::lane::{Class, LaneId, Position, TopicId};
use crate::overlay::{decode_counter, read_counter};
use crate::read;
use crate::store::StoreError;

use super::{LaneTally, Verifier, describe, has_minute_counters};

impl Verifier<'_> {
    pub(super) fn check_counters(&mut self) -> Result<(), StoreError> {
        self.check_minute_counters()?;
        for table_tag in [keys::UNFINISHED_COUNT, keys::COMPLETION_COUNT, keys::EXPIRED_COUNT] {
            self.for_each_row(table_tag, |verifier, key, value| {
                let is_known_lane = verifier.known_lane_or_report(key).is_some();
                if is_known_lane && (key.len() != 5 || value.len() != 8) {
                    verifier.report(
                        key,
                        format!("is malformed: its value has {} bytes", value.len()),
                        describe::IMPACT_REPLICA_HALTS,
                    );
                }
                Ok(())
            })?;
        }
        for topic in self.topics_by_number.clone().into_iter().flatten() {
            for class in Class::ALL {
                self.check_lane_counters(LaneId::new(topic.id, class))?;
            }
        }
        Ok(())
    }

    /// Compares a table with one counter for each topic to the sum of `count_in_lane` over the topic's lanes.
    /// `counted_phrase` describes the counted triggers in a report, such as "have links".
    pub(super) fn check_topic_counters(
        &mut self,
        table_tag: u8,
        counter_key: fn(TopicId) -> [u8; 5],
        count_in_lane: fn(&LaneTally) -> u64,
        counted_phrase: &str,
        consequence: &'static str,
    ) -> Result<(), StoreError> {
        self.for_each_row(table_tag, |verifier, key, value| {
            let topic = keys::topic_of_counter(key).and_then(|topic| verifier.topics_by_number.get(topic.0 as usize));
            if topic.is_none() || value.len() != 8 {
                verifier.report(key, "is malformed, or belongs to an unknown topic", describe::IMPACT_REPLICA_HALTS);
            }
            Ok(())
        })?;
        for topic in self.topics_by_number.iter().flatten().map(|topic| topic.id).collect::<Vec<_>>() {
            let rows: u64 =
                Class::ALL.into_iter().map(|class| count_in_lane(self.lane_tally_mut(LaneId::new(topic, class)))).sum();
            let key = counter_key(topic);
            let count = read_counter(self.store, &key)?;
            if count != rows as i64 {
                self.report(&key, format!("is {count}, but {rows} triggers {counted_phrase}"), consequence);
            }
        }
        Ok(())
    }

    fn check_lane_counters(&mut self, lane: LaneId) -> Result<(), StoreError> {
        let tally = *self.lane_tally_mut(lane);
        let key = keys::unfinished_counter(lane);
        let stored_unfinished = read_counter(self.store, &key)?;
        let actual_unfinished = tally.trigger_rows as i64 - tally.rows_completed_in_runs as i64;
        if stored_unfinished != actual_unfinished {
            let message = format!(
                "is {stored_unfinished} but should be {actual_unfinished}: the lane has {} rows, of which {} are completed",
                tally.trigger_rows, tally.rows_completed_in_runs
            );
            self.report(&key, message, describe::IMPACT_COUNTS_WRONG);
        }
        // Old completions leave no row, so only a lower bound can be checked.
        let key = keys::completions_counter(lane);
        let completions_counter = read_counter(self.store, &key)?;
        let stored_completions = (tally.completions_in_stored_runs + tally.completed_individually) as i64;
        if completions_counter < stored_completions {
            self.report(
                &key,
                format!("is {completions_counter}, but {stored_completions} completions are still stored"),
                describe::IMPACT_COUNTS_WRONG,
            );
        }
        Ok(())
    }

    /// Checks the minute counters, and finds those without rows. Minutes with rows were compared during the scan of
    /// triggers.
    fn check_minute_counters(&mut self) -> Result<(), StoreError> {
        let current_minute = keys::start_of_minute(self.watermark());
        self.for_each_row(keys::DUE_PER_MINUTE_COUNT, |verifier, key, value| {
            verifier.summary.minute_counters += 1;
            let Some((minute, lane)) = keys::minute_counter_fields(key).filter(|_| key.len() == 13) else {
                return verifier.report_malformed_key_and_continue(key);
            };
            if value.len() != 8 {
                verifier.report(
                    key,
                    format!("is malformed: its value has {} bytes", value.len()),
                    describe::IMPACT_REPLICA_HALTS,
                );
            }
            if verifier.topic_of_lane(lane).is_none()
                || !has_minute_counters(lane)
                || keys::start_of_minute(minute) != minute
            {
                verifier.report(
                    key,
                    "belongs to an unknown topic or a dead lane, or does not start at a whole minute",
                    describe::IMPACT_COUNTS_WRONG,
                );
                return Ok(());
            }
            if minute < current_minute {
                verifier.report(
                    key,
                    format!("is older than the watermark's minute, which starts at {current_minute}"),
                    describe::IMPACT_COUNTS_WRONG,
                );
                return Ok(());
            }
            let count = decode_counter(value);
            if count < 0 {
                verifier.report(key, format!("is negative: {count}"), describe::IMPACT_COUNTS_WRONG);
            } else if count > 0 && minute > current_minute {
                let key_at = |due| keys::trigger(lane, Position::first_possible_at(due));
                let end = minute.after(crate::time::Delay::from_millis(60_000));
                if !read::has_key_between(verifier.store, &key_at(minute), &key_at(end))? {
                    verifier.report(
                        key,
                        format!("is {count}, but no trigger is due in that minute"),
                        describe::IMPACT_COUNTS_WRONG,
                    );
                }
            }
            Ok(())
        })
    }
}
