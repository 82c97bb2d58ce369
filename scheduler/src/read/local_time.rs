//! Waiting triggers that were scheduled for a local time.

use bytes::Bytes;

use crate::command::LocalTime;
use crate::keys;
use crate::lane::{Class, Generation, Position};
use crate::record::{corrupt_row_error, decode_id_and_trigger};
use crate::state::topics::Topics;
use crate::store::{Read, StoreError, break_if, try_scan};
use crate::time::Timestamp;

use super::{Cursor, meta};

/// A trigger that has not fired, and has a local time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalTimeTrigger {
    pub namespace: String,
    pub id: String,
    pub generation: Generation,
    /// The timestamp that the local time was resolved to. If that was in the past, the trigger is due later.
    pub resolved_due: Timestamp,
    pub local_time: LocalTime,
}

/// Scans the next `rows_max` waiting triggers of all namespaces. Returns those with a local time, and a cursor if there
/// may be more.
pub fn local_time_triggers(
    store: &dyn Read,
    after: Option<Cursor>,
    rows_max: usize,
) -> Result<(Vec<LocalTimeTrigger>, Option<Cursor>), StoreError> {
    let topics = Topics::load(store)?;
    let watermark = meta(store)?.watermark();
    let mut triggers = Vec::new();
    let mut rows_read = 0;
    let mut cursor = None;
    for topic in topics.iter() {
        for class in Class::ALL.into_iter().filter(|class| class.is_first_attempt() || *class == Class::Blocked) {
            let lane = topic.lane(class);
            let marks = topic.lane_marks[class as usize];
            let last_fired = if class == Class::Blocked { Position::MIN } else { marks.fired_up_to(watermark) };
            let start_after = match after {
                Some(cursor) if lane < cursor.lane => continue,
                Some(cursor) if lane == cursor.lane => cursor.position.max(last_fired),
                _ => last_fired,
            };
            let from = keys::trigger(lane, start_after.next_possible());
            try_scan(store, &from, &keys::first_key_after_lane(keys::TRIGGER, lane), |key, value| {
                // The argument of `corrupt_row_error` names the kind of row.
                let position = keys::position_of(key).ok_or_else(|| corrupt_row_error("trigger"))?;
                let (id, trigger) = decode_id_and_trigger(&Bytes::copy_from_slice(value))?;
                let resolved_due = trigger.requested_due_if_earlier(position.due).unwrap_or(position.due);
                if let Some(local_time) = trigger.local_time {
                    let namespace = topic.namespace.clone();
                    let generation = position.generation;
                    triggers.push(LocalTimeTrigger { namespace, id, generation, resolved_due, local_time });
                }
                rows_read += 1;
                cursor = (rows_read >= rows_max).then_some(Cursor { lane, position });
                Ok(break_if(cursor.is_some()))
            })?;
            if cursor.is_some() {
                return Ok((triggers, cursor));
            }
        }
    }
    Ok((triggers, None))
}
