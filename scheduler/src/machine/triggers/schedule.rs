//! Schedule: creates a trigger.

use std::mem::take;

use crate::command::{IfExists, LocalTime, Schedule, When};
use crate::keys::IdHash;
use crate::lane::{LaneId, Position};
use crate::planted;
use crate::record::{IdRecord, Stage, Tail, Trigger, campaign};
use crate::reply::{Refusal, Reply};
use crate::state::trigger_state::{first_receipt, scheduled_receipt};
use crate::time::{Delay, Timestamp};
use crate::upgrade::{LEVEL_0_2, LEVEL_0_4, LEVEL_0_5};

use crate::machine::campaigns::Count;
use crate::machine::context::Found;
use crate::machine::idempotency::FirstReply;
use crate::machine::{ApplyContext, HORIZON, Stop, check};

/// A resolved due time.
pub(crate) struct Due {
    /// Never before the entry's time.
    pub due: Timestamp,
    /// The requested time plus one if it was in the past, otherwise 0.
    pub requested_plus_one: u64,
}

impl ApplyContext<'_, '_> {
    /// Creates a trigger. A duplicate request gets the reply of the first one.
    pub(crate) fn schedule(&mut self, command: Schedule, hash: IdHash) -> Result<Reply, Stop> {
        if self.level >= LEVEL_0_5 && (command.links.is_some() || command.if_exists() == IfExists::Restart) {
            self.pass_results_on_early()?;
        }
        let found = self.lookup(hash)?;
        if command.if_exists != IfExists::Same as i32 && self.level >= LEVEL_0_2 {
            return self.schedule_if(found, command, hash);
        }
        self.create_or_replay(found, command, hash, false)
    }

    /// Like [`schedule`](Self::schedule), for an id that contains a generation of this entry, so that no older trigger
    /// can have it.
    pub(crate) fn schedule_numbered(&mut self, command: Schedule, hash: IdHash) -> Result<Reply, Stop> {
        let found = self.lookup_written(hash)?;
        self.create_or_replay(found, command, hash, true)
    }

    pub(crate) fn create_or_replay(
        &mut self,
        found: Option<Found>,
        mut command: Schedule,
        hash: IdHash,
        of_domain: bool,
    ) -> Result<Reply, Stop> {
        let (class, when) = check::schedule(&command, self.level)?;
        if let Some(found) = found {
            if found.record.fingerprint != command.fingerprint {
                return match &found.record.tail.replacement {
                    Some(newest) if newest.fingerprint == command.fingerprint => {
                        Ok(FirstReply::of(newest)?.scheduled_again(command.local))
                    }
                    _ => Err(Refusal::AlreadyExists(self.receipt(&found)?).into()),
                };
            }
            let receipt = first_receipt(&found.record);
            return Ok(Reply::Scheduled { receipt, replayed: true, local: found.record.tail.local });
        }
        let due = self.resolve(when)?;
        let topic = self.topic_named(&command.namespace, &command.topic, of_domain)?;
        let lane = LaneId::new(topic, class);
        let position = Position { due: due.due, generation: self.generation() };
        let mut trigger = self.content(&mut command, &due, self.now);
        trigger.links = self.link(&mut command, &trigger.payload)?;
        let mut record = self.new_id(lane, position, command.fingerprint, command.local);
        self.insert_version(&command.id, &mut record, &mut trigger)?;
        self.recount(lane, &trigger, None, Count::Waiting);
        self.put_id(hash, &record);
        self.changed(&command.namespace, &command.id);
        let receipt = scheduled_receipt(position, &trigger);
        Ok(Reply::Scheduled { receipt, replayed: false, local: record.tail.local })
    }

    /// Returns the id row of a trigger that is created now.
    pub(crate) fn new_id(
        &self,
        lane: LaneId,
        position: Position,
        fingerprint: u64,
        local: Option<LocalTime>,
    ) -> IdRecord {
        let tail = Tail { local, ..Tail::default() };
        IdRecord {
            stage: Stage::Live,
            lane,
            position,
            fingerprint,
            created: self.now,
            visible_until: Timestamp::MIN,
            tail,
        }
    }

    /// Builds a trigger's row, moving the content out of the command.
    pub(crate) fn content(&self, command: &mut Schedule, due: &Due, created: Timestamp) -> Trigger {
        let mut trigger = Trigger {
            in_campaign: self.level >= LEVEL_0_4 && campaign::named_by(&command.labels).is_some(),
            shard_key: take(&mut command.shard_key),
            payload: take(&mut command.payload),
            labels: take(&mut command.labels),
            retry: command.retry,
            skip_when_later_ms: command.skip_when_later_ms,
            local: command.local.clone(),
            requested_due_plus_one: due.requested_plus_one,
            created: created.as_millis(),
            moved_plus_one: 0,
            progress: None,
            key_generation: 0,
            links: None,
            blocked_ms: 0,
            traceparent: if self.level >= LEVEL_0_2 { take(&mut command.traceparent) } else { String::new() },
        };
        planted::shuffle(&mut trigger.labels);
        trigger
    }

    /// Resolves a due time, and checks it against the horizon. A time in the past becomes the entry's time. The trigger
    /// then sorts after everything that has fired, so it fires at once and is never skipped.
    pub(crate) fn resolve(&self, when: When) -> Result<Due, Refusal> {
        let asked = match when {
            When::At(ms) => planted::asked(Timestamp::from_millis(ms)),
            When::After(ms) => self.now.after(Delay::from_millis(ms)),
        };
        let horizon = self.now.after(HORIZON);
        if asked > horizon {
            return Err(Refusal::BeyondHorizon { due: asked, horizon });
        }
        let behind = asked < self.now;
        Ok(Due { due: asked.max(self.now), requested_plus_one: if behind { asked.as_millis() + 1 } else { 0 } })
    }
}
