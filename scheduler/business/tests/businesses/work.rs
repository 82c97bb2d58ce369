//! The fired triggers of a partition in memory. The tests of `commerce/rules` use this file too.

use bytes::Bytes;
use scheduler::command::{DeliveryRef, FencingToken};
use scheduler::lane::{Class, LaneId, Position};
use scheduler::memory::MemoryStore;
use scheduler::read;
use scheduler::time::Timestamp;

pub const SHOP: &str = "shop";

/// A fired trigger, as an executor gets it.
#[derive(Clone, Debug, PartialEq)]
pub struct Work {
    pub id: String,
    pub topic: String,
    pub payload: Bytes,
    pub generation: u64,
    /// Counted from 1.
    pub attempt: u32,
}

impl Work {
    pub fn report(&self) -> Option<DeliveryRef> {
        Some(DeliveryRef {
            namespace: SHOP.into(),
            id: self.id.clone(),
            generation: self.generation,
            fencing_token: Some(FencingToken { epoch: 1, term: 1, counter: self.generation + u64::from(self.attempt) }),
            attempt: self.attempt,
            executor: "e-1".into(),
            delivered_ms: None,
        })
    }
}

/// Returns the triggers that have fired, are due at `until` or earlier, and are not completed.
pub fn fired(store: &MemoryStore, until: Timestamp) -> Vec<Work> {
    let mut found = Vec::new();
    for topic in read::topics(store).expect("read") {
        for class in Class::DELIVERABLE {
            let (lane, end) = (LaneId::new(topic.id, class), Position::last_possible_at(until));
            let rows = read::fired_unfinished_rows(store, lane, Position::MIN, end, 10_000, 1 << 26).expect("read");
            found.extend(rows.rows.into_iter().map(|row| Work {
                id: row.id,
                topic: topic.name.clone(),
                payload: row.trigger.payload,
                generation: row.position.generation.number(),
                attempt: row.failed_attempts + 1,
            }));
        }
    }
    found
}
