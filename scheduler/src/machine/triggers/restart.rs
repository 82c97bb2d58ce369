//! Restart: frees an id whose trigger has ended, so that a new trigger can take it before the retention is over.

use crate::keys;
use crate::record::{History, IdRecord, corrupt, encode_history};
use crate::reply::Outcome;
use crate::state::trigger_state::{self, TriggerState};
use crate::time::Timestamp;

use crate::machine::campaigns::Count;
use crate::machine::context::Found;
use crate::machine::{ApplyContext, Stop};

impl ApplyContext<'_, '_> {
    /// Removes the ended trigger of an id from reads and lists. Returns the id's row, which keeps its request ids.
    pub(crate) fn retire(&mut self, id: &str, found: Found) -> Result<IdRecord, Stop> {
        let Found { hash, mut record, state } = found;
        let (lane, position) = (record.lane, record.position);
        match state {
            TriggerState::Dead => {
                self.end_links(id, &record, Outcome::DeadLettered, &mut History::default())?;
                self.recount_stored(&record, Some(Count::Dropped))?;
                self.remove_row(lane, position);
            }
            TriggerState::Ended => {
                self.overlay.delete(&keys::history(lane, position));
                self.overlay.delete(&keys::ended(record.visible_until, hash));
            }
            // A run is shared with other triggers and stays as it is. A history row at the same position hides this
            // item for as long as the run is visible.
            TriggerState::Completed(_) => {
                let (_, run) = trigger_state::find_run(self.overlay, lane, position)?.ok_or_else(|| corrupt("run"))?;
                let until = self.free_sweep_time(run.visible_until, hash)?;
                self.put_history(hash, encode_history(id, &History::default()), lane, position, until);
            }
            TriggerState::Scheduled | TriggerState::Fired(_) | TriggerState::Retrying => {
                return Err(Stop::Halt(format!("{id} was restarted before its end")));
            }
        }
        record.visible_until = Timestamp::MIN;
        record.tail.ended = None;
        record.tail.restarted = true;
        Ok(record)
    }
}
