//! Checks the counters against the rows that they count.

use super::{Check, describe, is_counted};
use crate::keys;
use crate::lane::{Class, LaneId, Position};
use crate::overlay::decode_counter;
use crate::read;
use crate::store::StoreError;

impl Check<'_> {
    pub(super) fn counters(&mut self) -> Result<(), StoreError> {
        self.minutes()?;
        for tag in [keys::LIVE, keys::DONE] {
            self.table(tag, |check, key, value| {
                let known = check.lane_in(key).is_some();
                if known && (key.len() != 5 || value.len() != 8) {
                    check.report(key, format!("is malformed: its value has {} bytes", value.len()), describe::HALTS);
                }
                Ok(())
            })?;
        }
        for topic in self.topics.clone().into_iter().flatten() {
            for class in Class::ALL {
                self.lane_counters(LaneId::new(topic.id, class))?;
            }
        }
        Ok(())
    }

    fn lane_counters(&mut self, lane: LaneId) -> Result<(), StoreError> {
        let tally = *self.tally(lane);
        let key = keys::live(lane);
        let live = self.store.get(&key)?.map_or(0, |value| decode_counter(&value));
        let waiting = tally.rows as i64 - tally.completed as i64;
        if live != waiting {
            let wrong = format!(
                "is {live} but should be {waiting}: the lane has {} rows, of which {} are completed",
                tally.rows, tally.completed
            );
            self.report(&key, wrong, describe::MISCOUNT);
        }
        // Old completions leave no row, so only a lower bound can be checked.
        let key = keys::done(lane);
        let done = self.store.get(&key)?.map_or(0, |value| decode_counter(&value));
        let known = (tally.items + tally.completed_individually) as i64;
        if done < known {
            self.report(&key, format!("is {done}, but {known} completions are still stored"), describe::MISCOUNT);
        }
        Ok(())
    }

    /// Checks the minute counters, and finds those without rows. Minutes with rows were compared during the scan of
    /// triggers.
    fn minutes(&mut self) -> Result<(), StoreError> {
        let now = keys::minute_of(self.watermark());
        self.table(keys::COUNT, |check, key, value| {
            check.summary.minutes += 1;
            let Some((minute, lane)) = keys::count_fields(key).filter(|_| key.len() == 13) else {
                check.report(key, "has a malformed key", describe::HALTS);
                return Ok(());
            };
            if value.len() != 8 {
                check.report(key, format!("is malformed: its value has {} bytes", value.len()), describe::HALTS);
            }
            if check.topic(lane).is_none() || !is_counted(lane) || keys::minute_of(minute) != minute {
                check.report(
                    key,
                    "belongs to an unknown topic or a dead lane, or does not start at a whole minute",
                    describe::MISCOUNT,
                );
                return Ok(());
            }
            if minute < now {
                check.report(
                    key,
                    format!("is older than the watermark's minute, which starts at {now}"),
                    describe::MISCOUNT,
                );
                return Ok(());
            }
            let count = decode_counter(value);
            if count < 0 {
                check.report(key, format!("is negative: {count}"), describe::MISCOUNT);
            } else if count > 0 && minute > now {
                let at = |due| keys::due(lane, Position { due, ..Position::MIN });
                let end = minute.after(crate::time::Delay::from_millis(60_000));
                if !read::any_between(check.store, &at(minute), &at(end))? {
                    check.report(key, format!("is {count}, but no trigger is due in that minute"), describe::MISCOUNT);
                }
            }
            Ok(())
        })
    }
}
