//! Schedule: creates a trigger.
//!
//! A caller may send the same request twice. So the id row keeps its **fingerprint**, a hash of its content, which
//! tells a duplicate from a different trigger with the same id.

use std::mem::take;

use crate::command::{IfExists, LocalTime, Schedule, When};
use crate::keys::IdHash;
use crate::lane::{LaneId, Position};
use crate::machine::campaigns::CampaignCount;
use crate::machine::idempotency::FirstReply;
use crate::machine::topics::limits::TopicLimits;
use crate::machine::topics::numbers::find_or_create_topic;
use crate::machine::writer::IdLookup;
use crate::machine::{ApplyContext, CommandError, HORIZON, PartitionWriter, check};
use crate::planted;
use crate::record::{IdExtras, IdRecord, Stage, Trigger, campaign};
use crate::reply::{Refusal, Reply};
use crate::state::trigger_state::{first_receipt, scheduled_receipt};
use crate::time::{Delay, Timestamp};
use crate::upgrade::{LEVEL_0_2, LEVEL_0_4, LEVEL_0_5};

/// A resolved due time.
pub(crate) struct ResolvedDue {
    /// Never before the entry's time.
    pub time: Timestamp,
    /// The requested time plus one if it was in the past, otherwise 0.
    pub requested_plus_one: u64,
}

impl ApplyContext<'_, '_> {
    /// Creates a trigger. A duplicate request gets the reply of the first one.
    pub(crate) fn schedule(&mut self, command: Schedule, hash: IdHash) -> Result<Reply, CommandError> {
        if self.partition.level >= LEVEL_0_5 && (command.links.is_some() || command.if_exists() == IfExists::Restart) {
            self.pass_results_early()?;
        }
        let lookup = self.partition.look_up(hash)?;
        if command.if_exists != IfExists::Same as i32 && self.partition.level >= LEVEL_0_2 {
            return self.schedule_with_condition(lookup, command, hash);
        }
        self.create_or_replay(lookup, command, hash, TopicLimits::Normal)
    }

    /// Like [`schedule`](Self::schedule), for an id that contains a generation of this entry, so that no older trigger
    /// can have it.
    pub(crate) fn schedule_numbered(&mut self, command: Schedule, hash: IdHash) -> Result<Reply, CommandError> {
        let lookup = self.partition.look_up_in_overlay(hash)?;
        self.create_or_replay(lookup, command, hash, TopicLimits::Wide)
    }

    /// Creates the trigger if its id is free. Otherwise repeats the reply to the request with the same content, or
    /// rejects the command if there was none.
    pub(crate) fn create_or_replay(
        &mut self,
        lookup: Option<IdLookup>,
        mut command: Schedule,
        hash: IdHash,
        limits: TopicLimits,
    ) -> Result<Reply, CommandError> {
        let (class, when) = check::schedule(&command, self.partition.level)?;
        if let Some(lookup) = lookup {
            if lookup.record.fingerprint != command.fingerprint {
                return match &lookup.record.extras.replacement {
                    Some(replacement) if replacement.fingerprint == command.fingerprint => {
                        Ok(FirstReply::from_request(replacement)?.into_schedule_reply(command.local))
                    }
                    _ => Err(Refusal::AlreadyExists(self.partition.receipt(&lookup)?).into()),
                };
            }
            let receipt = first_receipt(&lookup.record);
            return Ok(Reply::Scheduled { receipt, replayed: true, local: lookup.record.extras.local });
        }
        let due = resolve_due(self.partition.now, when)?;
        let topic = find_or_create_topic(self.partition, &command.namespace, &command.topic, limits)?;
        let lane = LaneId::new(topic, class);
        let position = Position { due: due.time, generation: self.partition.generation() };
        let mut trigger = build_trigger(self.partition, &mut command, &due, self.partition.now);
        trigger.links = self.linker().link(&mut command, &trigger.payload)?;
        let mut record = new_id_record(self.partition.now, lane, position, command.fingerprint, command.local);
        self.linker().insert_or_block(&command.id, &mut record, &mut trigger)?;
        self.campaigns.move_trigger(self.partition.cache, lane, &trigger, None, CampaignCount::Waiting);
        self.partition.put_id(hash, &record);
        self.partition.notify_watchers(&command.namespace, &command.id);
        let receipt = scheduled_receipt(position, &trigger);
        Ok(Reply::Scheduled { receipt, replayed: false, local: record.extras.local })
    }
}

/// Returns the id row of a trigger that is created now.
pub(crate) fn new_id_record(
    now: Timestamp,
    lane: LaneId,
    position: Position,
    fingerprint: u64,
    local: Option<LocalTime>,
) -> IdRecord {
    let extras = IdExtras { local, ..IdExtras::default() };
    IdRecord { stage: Stage::Live, lane, position, fingerprint, created: now, visible_until: Timestamp::MIN, extras }
}

/// Builds a trigger's row, moving the content out of the command.
pub(crate) fn build_trigger(
    partition: &PartitionWriter<'_, '_>,
    command: &mut Schedule,
    due: &ResolvedDue,
    created: Timestamp,
) -> Trigger {
    let mut trigger = Trigger {
        in_campaign: partition.level >= LEVEL_0_4 && campaign::named_by(&command.labels).is_some(),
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
        traceparent: if partition.level >= LEVEL_0_2 { take(&mut command.traceparent) } else { String::new() },
    };
    planted::shuffle(&mut trigger.labels);
    trigger
}

/// Resolves a due time, and rejects one that is more than `HORIZON` ahead. A time in the past becomes the entry's time.
/// The trigger then sorts after everything that has fired, so it fires at once and is never skipped.
pub(crate) fn resolve_due(now: Timestamp, when: When) -> Result<ResolvedDue, Refusal> {
    let requested_due = match when {
        When::At(ms) => planted::requested_due(Timestamp::from_millis(ms)),
        When::After(ms) => now.after(Delay::from_millis(ms)),
    };
    let horizon = now.after(HORIZON);
    if requested_due > horizon {
        return Err(Refusal::BeyondHorizon { due: requested_due, horizon });
    }
    let is_past = requested_due < now;
    Ok(ResolvedDue {
        time: requested_due.max(now),
        requested_plus_one: if is_past { requested_due.as_millis() + 1 } else { 0 },
    })
}
