//! Waiting triggers that were scheduled for a local time.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::command::LocalTime;
use crate::keys;
use crate::lane::{Class, Generation, Position};
use crate::record::{corrupt, decode_trigger};
use crate::state::topics::Topics;
use crate::store::{Read, StoreError};
use crate::time::Timestamp;

use super::{Cursor, status};

/// A trigger that has not fired, and has a local time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalTrigger {
    pub namespace: String,
    pub id: String,
    pub generation: Generation,
    /// The timestamp that the local time was resolved to. If that was in the past, the trigger is due later.
    pub resolved: Timestamp,
    pub local: LocalTime,
}

/// Scans the next `rows_max` waiting triggers of all namespaces. Returns those with a local time, and a cursor if there
/// may be more.
pub fn local_triggers(
    store: &dyn Read,
    after: Option<Cursor>,
    rows_max: usize,
) -> Result<(Vec<LocalTrigger>, Option<Cursor>), StoreError> {
    let (topics, watermark) = (Topics::load(store)?, status(store)?.watermark());
    let (mut found, mut rows, mut end) = (Vec::new(), 0, Ok(None));
    for topic in topics.iter() {
        for class in Class::ALL.into_iter().filter(|class| class.is_first_attempt() || *class == Class::Blocked) {
            let (lane, marks) = (topic.lane(class), topic.lanes[class as usize]);
            let fired = if class == Class::Blocked { Position::MIN } else { marks.fired_up_to(watermark) };
            let last = match after {
                Some(cursor) if lane < cursor.lane => continue,
                Some(cursor) if lane == cursor.lane => cursor.position.max(fired),
                _ => fired,
            };
            let mut take = |key: &[u8], value: &[u8]| {
                let position = keys::position_of(key).ok_or_else(|| corrupt("trigger"))?;
                let (id, trigger) = decode_trigger(&Bytes::copy_from_slice(value))?;
                let resolved = trigger.requested_due(position.due).unwrap_or(position.due);
                if let Some(local) = trigger.local {
                    let (namespace, generation) = (topic.namespace.clone(), position.generation);
                    found.push(LocalTrigger { namespace, id, generation, resolved, local });
                }
                rows += 1;
                Ok::<_, StoreError>((rows >= rows_max).then_some(Cursor { lane, position }))
            };
            store.scan(&keys::due(lane, last.next()), &keys::lane_end(keys::DUE, lane), &mut |key, value| {
                end = take(key, value);
                if matches!(end, Ok(None)) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            if let Some(cursor) = end.clone()? {
                return Ok((found, Some(cursor)));
            }
        }
    }
    Ok((found, None))
}
