//! Checks that nothing is delivered after its deadline, and tells the other checkers of the triggers that expire.

use std::collections::BTreeSet;

use bytes::Bytes;
use checkers::history::{Event, Key, Operation, Outcome, Request};
use prost::Message;
use scheduler::command::{CommandKind, Entry};
use scheduler::dispatcher::Delivery;
use scheduler::record::Trigger;
use scheduler::time::Timestamp;
use scheduler::upgrade::LEVEL_0_8;

use crate::world::World;
use crate::world::workloads::links;

/// The promise that [`World::check_deadline`] checks.
pub const PROMISE: &str = "nothing is delivered after its deadline";

/// What a run has seen of deadlines.
#[derive(Debug, Default)]
pub struct Deadlines {
    /// The generations that have expired.
    expired: BTreeSet<u64>,
    /// The first delivery that came too late.
    pub broken: Option<String>,
}

impl World {
    /// Checks a delivery that a node makes at the time `now` of its clock.
    pub fn check_deadline(&mut self, number: usize, delivery: &Delivery, now: Timestamp) {
        let row = &delivery.row;
        let trigger = Trigger::decode(row.encoded_trigger.clone()).unwrap_or_default();
        let lateness_ms = match trigger.dead_letter_lateness_ms {
            0 if !row.id.starts_with("bosingak.") => delivery.topic.settings.deadline_ms,
            own => own,
        };
        if lateness_ms == 0 || self.nodes[number].machine.feature_level() < LEVEL_0_8 {
            return;
        }
        self.coverage.deliveries_before_deadline += 1;
        let first_due_ms = trigger.attempt_history.map_or(row.position.due.as_millis(), |history| history.first_due_ms);
        let requested_ms = trigger.requested_due_plus_one.checked_sub(1).unwrap_or(first_due_ms - trigger.blocked_ms);
        if now.as_millis() > requested_ms + lateness_ms {
            let what = format!("attempt {} of {} was due at {requested_ms} and sent at {now}", row.attempt, row.id);
            self.deadlines.broken.get_or_insert(what);
        }
    }

    /// Records the abort of a generation by a command of an entry, unless a caller asked for it. To the checkers, an
    /// expiry is an abort whose response nobody saw.
    pub fn record_if_expired(&mut self, entry: &Bytes, place: usize, generation: u64) {
        let mut entry = Entry::decode(entry.clone()).unwrap_or_default();
        let trigger = match entry.commands.swap_remove(place).kind {
            Some(CommandKind::SkipLate(skip)) => Key::new(skip.namespace, skip.id),
            Some(CommandKind::Retry(retry)) if retry.snooze => {
                let delivery = retry.delivery.unwrap_or_default();
                Key::new(delivery.namespace, delivery.id)
            }
            _ => return,
        };
        if !self.deadlines.expired.insert(generation) {
            return;
        }
        self.coverage.expired += 1;
        // The history has no calls about linked triggers. Their own model sees this abort.
        if trigger.id.starts_with(links::PREFIX) {
            return;
        }
        self.record(Event::Operation(Operation {
            client: u64::MAX - generation,
            trigger,
            request: Request::Abort { expected_generation: generation },
            invoked_us: self.recorded_us(),
            returned_us: None,
            outcome: Outcome::Info { reason: "its deadline has passed".to_owned() },
        }));
    }
}
