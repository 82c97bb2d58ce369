//! Checks the fire records, and the releases of paused or rate-limited lanes.

use super::{Check, describe};
use crate::keys;
use crate::record::{decode_fired, decode_release};
use crate::store::StoreError;
use crate::time::Timestamp;

impl Check<'_> {
    pub(super) fn fired(&mut self) -> Result<(), StoreError> {
        let (applied, watermark) = (self.meta.applied, self.watermark());
        let mut last: Option<(Timestamp, u64)> = None;
        self.table(keys::FIRED, |check, key, value| {
            let Some(time) = keys::fired_time(key).filter(|_| key.len() == 9) else {
                check.report(key, "has a malformed key", describe::HALTS);
                return Ok(());
            };
            let index = match decode_fired(value) {
                Ok(index) => index,
                Err(error) => {
                    check.unreadable(key, error);
                    return Ok(());
                }
            };
            if time > watermark || index > applied {
                let wrong = format!(
                    "refers to entry {index}, and is newer than the last applied entry ({applied} at {watermark})"
                );
                check.report(key, wrong, describe::DIVERGES);
            }
            if let Some((before, at)) = last.filter(|(_, before)| *before >= index) {
                check.report(
                    key,
                    format!("refers to entry {index}, but the earlier record for {before} refers to entry {at}"),
                    describe::DIVERGES,
                );
            }
            last = Some((time, index));
            Ok(())
        })?;
        if applied > 0 && last.is_none_or(|(time, _)| time < watermark) {
            self.report(&keys::fired(watermark), "is missing, although the watermark is at that time", describe::HALTS);
        }
        Ok(())
    }

    pub(super) fn releases(&mut self) -> Result<(), StoreError> {
        let (applied, watermark) = (self.meta.applied, self.watermark());
        self.table(keys::REL, |check, key, value| {
            let Some(lane) = check.lane_in(key) else { return Ok(()) };
            let Some(upper) = keys::position_of(key) else {
                check.report(key, "has a malformed key", describe::HALTS);
                return Ok(());
            };
            match decode_release(value) {
                Ok((lower, fired)) => {
                    if lower >= upper {
                        check.report(
                            key,
                            format!("has an empty range: it starts after {}", describe::position(lower)),
                            describe::DIVERGES,
                        );
                    }
                    if upper.due > watermark || fired.time > watermark || fired.index > applied {
                        let wrong = format!(
                            "is newer than the last applied entry: it was written by entry {} at {}",
                            fired.index, fired.time
                        );
                        check.report(key, wrong, describe::DIVERGES);
                    }
                    if !lane.class().is_first_attempt() {
                        check.report(
                            key,
                            "is in a retry or dead lane, which stores no releases",
                            describe::UNREACHABLE,
                        );
                    }
                }
                Err(error) => check.unreadable(key, error),
            }
            Ok(())
        })
    }
}
