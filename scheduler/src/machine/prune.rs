//! Prunes the fire records between triggers that stay unfinished for a long time.
//!
//! Every entry that advances the watermark writes a fire record. A trigger needs only the first record at or after its
//! due time. Each round passes a bounded number of needed records and deletes those between them, and the next round
//! continues from there. So the number of records grows with the unfinished triggers, not with time.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use crate::keys;
use crate::lane::{Class, LaneId};
use crate::record::corrupt;
use crate::store::{Read, StoreError};
use crate::time::{Delay, Timestamp};

use super::ApplyContext;

/// Maximum number of steps per round. Each costs at most three seeks and a range delete.
const STEPS_MAX: usize = 256;

/// Pruning starts at this age. Most triggers end sooner, and the sweep then removes their records with one range
/// delete.
const LONG: Delay = Delay::from_secs(60);

impl ApplyContext<'_, '_> {
    /// Runs one round, and returns where the next one starts. Of the records at or after `from`, triggers due before
    /// `from` need only the first.
    pub(super) fn prune_fire_records(&mut self, from: Timestamp) -> Result<Timestamp, StoreError> {
        if self.now.since(from) < LONG {
            return Ok(Timestamp::MIN);
        }
        let mut kept = self.fire_record_from(from)?;
        let mut heads: BTreeSet<(Timestamp, LaneId)> = BTreeSet::new();
        for lane in
            self.topics.iter().flat_map(|topic| [Class::High, Class::Normal, Class::Low].map(|class| topic.lane(class)))
        {
            heads.extend(self.first_due(lane, just_after(kept))?.map(|due| (due, lane)));
        }
        for _ in 0..STEPS_MAX {
            let head = heads.pop_first().filter(|(due, _)| *due < self.now);
            let due = head.map_or(self.now, |(due, _)| due);
            if due > kept {
                if self.fire_record_from(just_after(kept))? < due {
                    self.overlay.delete_range(&keys::fired(just_after(kept)), &keys::fired(due));
                }
                kept = self.fire_record_from(due)?;
            }
            let Some((_, lane)) = head else { return Ok(Timestamp::MIN) };
            heads.extend(self.first_due(lane, just_after(kept))?.map(|due| (due, lane)));
        }
        Ok(kept)
    }

    /// Returns the time of the first fire record at or after `moment`. A record for the current time always exists.
    fn fire_record_from(&self, moment: Timestamp) -> Result<Timestamp, StoreError> {
        let mut found = Some(self.now);
        self.overlay.scan(&keys::fired(moment), &[keys::FIRED + 1], &mut |key, _| {
            found = keys::fired_time(key);
            ControlFlow::Break(())
        })?;
        found.ok_or_else(|| corrupt("fired"))
    }
}

fn just_after(moment: Timestamp) -> Timestamp {
    moment.after(Delay::from_millis(1))
}
