//! Drops the firing facts between triggers that wait for long.
//!
//! Every entry that moves the watermark leaves a row. A trigger needs the first one at or after its due time, and no other. Each round
//! passes a bounded number of those, and the next one goes on behind them. So the rows that are kept grow with the triggers that wait, not
//! with time.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use crate::keys;
use crate::lane::{Class, LaneId};
use crate::record::corrupt;
use crate::store::{Read, StoreError};
use crate::time::{Delay, Timestamp};

use super::Step;

/// Steps of one round. Each costs three seeks and a range delete at most.
const STEPS_MAX: usize = 256;

/// Most triggers end sooner, and their facts then go with one range delete.
const LONG: Delay = Delay::from_secs(60);

impl Step<'_, '_> {
    /// One round. No trigger that is due before `from` needs a fact at or after it, but for the first. Returns where the next round begins.
    pub(super) fn thin_fired(&mut self, from: Timestamp) -> Result<Timestamp, StoreError> {
        if self.now.since(from) < LONG {
            return Ok(Timestamp::MIN);
        }
        let mut kept = self.fact_from(from)?;
        let mut heads: BTreeSet<(Timestamp, LaneId)> = BTreeSet::new();
        for lane in
            self.topics.iter().flat_map(|topic| [Class::High, Class::Normal, Class::Low].map(|class| topic.lane(class)))
        {
            heads.extend(self.first_due(lane, behind(kept))?.map(|due| (due, lane)));
        }
        for _ in 0..STEPS_MAX {
            let head = heads.pop_first().filter(|(due, _)| *due < self.now);
            let due = head.map_or(self.now, |(due, _)| due);
            if due > kept {
                if self.fact_from(behind(kept))? < due {
                    self.overlay.delete_range(&keys::fired(behind(kept)), &keys::fired(due));
                }
                kept = self.fact_from(due)?;
            }
            let Some((_, lane)) = head else { return Ok(Timestamp::MIN) };
            heads.extend(self.first_due(lane, behind(kept))?.map(|due| (due, lane)));
        }
        Ok(kept)
    }

    /// The time of the first fact at or after a moment. There is one of the present.
    fn fact_from(&self, moment: Timestamp) -> Result<Timestamp, StoreError> {
        let mut found = Some(self.now);
        self.overlay.scan(&keys::fired(moment), &[keys::FIRED + 1], &mut |key, _| {
            found = keys::fired_time(key);
            ControlFlow::Break(())
        })?;
        found.ok_or_else(|| corrupt("fired"))
    }
}

fn behind(moment: Timestamp) -> Timestamp {
    moment.after(Delay::from_millis(1))
}
