//! Finds the longest waits on links, for operators. Links have no timeout, so such a wait may never end.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use crate::keys::{self, IdHash};
use crate::lane::{Class, LaneId, Position, TopicId};
use crate::record::links::{self, Parent};
use crate::record::{IdRecord, corrupt, trigger_id};
use crate::store::{Read, StoreError};
use crate::time::Timestamp;

/// Returns the due time and the id of a topic's first blocked trigger with `from <= due < to`. The scan passes the
/// tombstones of the triggers in that range that were unblocked.
pub fn first_blocked(
    store: &dyn Read,
    topic: TopicId,
    from: Timestamp,
    to: Timestamp,
) -> Result<Option<(Timestamp, String)>, StoreError> {
    let key = |due| keys::due(LaneId::new(topic, Class::Blocked), Position { due, ..Position::MIN });
    let mut first = None;
    store.scan(&key(from.min(to)), &key(to), &mut |key, value| {
        let position = keys::position_of(key).ok_or_else(|| corrupt("trigger"));
        first = Some(position.and_then(|position| Ok((position.due, trigger_id(value)?.to_owned()))));
        ControlFlow::Break(())
    })?;
    first.transpose()
}

/// Returns the ids and creation times of the `max` oldest parents of a namespace that are not closed. It reads one
/// small row for each parent whose counts are not final, and no other trigger.
pub fn open_parents(store: &dyn Read, namespace: &str, max: usize) -> Result<Vec<(String, Timestamp)>, StoreError> {
    let (mut oldest, mut failed) = (BTreeSet::new(), None);
    store.scan(&[keys::CHILDREN], &[keys::CHILDREN + 1], &mut |_, value| {
        match links::decode::<Parent>(value) {
            Ok(parent) if parent.namespace == namespace && !parent.counts.closed => {
                oldest.insert((parent.first_generation, parent.id));
            }
            Ok(_) => {}
            Err(error) => failed = Some(error),
        }
        if oldest.len() > max {
            oldest.pop_last();
        }
        if failed.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    let with_time = |(_, id): (u64, String)| {
        let row = store.get(&keys::id(IdHash::of(namespace, &id)))?.ok_or_else(|| corrupt("link"))?;
        Ok((id, IdRecord::decode(&row)?.created))
    };
    failed.map_or_else(|| oldest.into_iter().map(with_time).collect(), Err)
}
