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
        for (tag, what) in [(keys::LIVE, "waiting"), (keys::DONE, "completed")] {
            self.table(tag, |check, key, value| {
                let known = check.lane_in(key).is_some();
                if known && (key.len() != 5 || value.len() != 8) {
                    check.report(key, format!("of what is {what} has {} bytes", value.len()), describe::HALTS);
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
                "is {live}, and the lane has {} rows of which {} are completed: {waiting}",
                tally.rows, tally.completed
            );
            self.report(&key, wrong, describe::MISCOUNT);
        }
        // Old completions leave no row, so only a lower bound can be checked.
        let key = keys::done(lane);
        let done = self.store.get(&key)?.map_or(0, |value| decode_counter(&value));
        let known = (tally.items + tally.completed_individually) as i64;
        if done < known {
            self.report(&key, format!("is {done}, and {known} completions are still kept"), describe::MISCOUNT);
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
                check.report(key, "is not the key of a minute", describe::HALTS);
                return Ok(());
            };
            if value.len() != 8 {
                check.report(key, format!("has {} bytes", value.len()), describe::HALTS);
            }
            if check.topic(lane).is_none() || !is_counted(lane) || keys::minute_of(minute) != minute {
                check.report(key, "is not of a minute of a lane that is delivered", describe::MISCOUNT);
                return Ok(());
            }
            if minute < now {
                check.report(key, format!("is of a minute before that of the watermark, {now}"), describe::MISCOUNT);
                return Ok(());
            }
            let count = decode_counter(value);
            if count < 0 {
                check.report(key, format!("is {count}"), describe::MISCOUNT);
            } else if count > 0 && minute > now {
                let at = |due| keys::due(lane, Position { due, ..Position::MIN });
                let end = minute.after(crate::time::Delay::from_millis(60_000));
                if !read::any_between(check.store, &at(minute), &at(end))? {
                    check.report(key, format!("is {count}, and no trigger is due in it"), describe::MISCOUNT);
                }
            }
            Ok(())
        })
    }
}
