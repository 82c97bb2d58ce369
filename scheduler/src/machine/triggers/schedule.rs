//! Schedule: creates a trigger.
//!
//! A caller may send the same request twice. So the id row, by which a trigger is looked up, keeps the request's
//! **fingerprint**: a hash of its content, which tells a duplicate from a different trigger with the same id.

use std::mem::take;

use crate::command::{IfExists, LocalTime, Schedule, When};
use crate::injected_bugs;
use crate::keys::IdHash;
use crate::lane::{LaneId, Position};
use crate::machine::campaigns::CampaignCounterKind;
use crate::machine::idempotency::OriginalReply;
use crate::machine::topics::limits::TopicCreationLimits;
use crate::machine::topics::numbers::find_or_create_topic;
use crate::machine::writer::IdRecordWithState;
use crate::machine::{ApplyContext, CommandError, PartitionWriter, SCHEDULING_HORIZON, check, history};
use crate::record::{IdExtras, IdRecord, Stage, Trigger, campaign};
use crate::reply::{Refusal, Reply};
use crate::state::trigger_state::{creation_receipt, scheduled_receipt};
use crate::time::{Delay, Timestamp};
use crate::upgrade::ApplyRule;

use super::taken_id::reject_if_no_run_follows;

/// A resolved due time.
pub(crate) struct ResolvedDue {
    /// Never before the entry's time.
    pub time: Timestamp,
    /// If the requested time was in the past, that time in milliseconds plus one, so that 0 can mean that it was not.
    pub requested_due_plus_one: u64,
}

impl ApplyContext<'_, '_> {
    /// Creates a trigger. A duplicate request gets the reply of the first one.
    pub(crate) fn schedule(&mut self, command: Schedule, hash: IdHash) -> Result<Reply, CommandError> {
        if self.partition.has(ApplyRule::UpdateDependentsBeforeSchedule)
            && (command.links.is_some() || command.if_exists() == IfExists::Restart)
        {
            // Earlier commands of this entry may have ended triggers. Update their dependents now, so that this command
            // sees them as it would in a later entry.
            self.update_dependents_early()?;
        }
        let lookup = self.partition.look_up_id(hash)?;
        // `Same` is the default: it accepts a duplicate request, and rejects other content.
        if command.if_exists != IfExists::Same as i32 && self.partition.has(ApplyRule::IfExists) {
            return self.schedule_applying_if_exists(lookup, command, hash);
        }
        self.create_or_replay(lookup, command, hash, TopicCreationLimits::Normal)
    }

    /// Like [`schedule`](Self::schedule), for an id that contains a generation of this entry, so that no older trigger
    /// can have it. The lookup therefore reads only the writes that are not stored yet, the overlay.
    pub(crate) fn schedule_with_unique_id(&mut self, command: Schedule, hash: IdHash) -> Result<Reply, CommandError> {
        let lookup = self.partition.look_up_id_in_overlay(hash)?;
        // The relaxed limits let a business create its topic even if callers have used up theirs.
        self.create_or_replay(lookup, command, hash, TopicCreationLimits::Relaxed)
    }

    /// Creates the trigger if its id is free. Otherwise repeats the reply to the request with the same content, or
    /// rejects the command if there was none, or if the caller expects a run that will not come.
    pub(crate) fn create_or_replay(
        &mut self,
        lookup: Option<IdRecordWithState>,
        mut command: Schedule,
        hash: IdHash,
        limits: TopicCreationLimits,
    ) -> Result<Reply, CommandError> {
        let (class, when) = check::schedule(&command, self.partition.feature_level)?;
        if let Some(lookup) = lookup {
            reject_if_no_run_follows(self.partition, &lookup, &command, when)?;
            if lookup.record.fingerprint != command.fingerprint {
                // The request may be a duplicate of the one that last replaced the trigger's content.
                return match &lookup.record.extras.latest_replacement {
                    Some(replacement) if replacement.fingerprint == command.fingerprint => {
                        Ok(OriginalReply::from_past_request(replacement)?.into_schedule_reply(command.local_time))
                    }
                    _ => Err(Refusal::AlreadyExists(self.partition.receipt_of_current_state(&lookup)?).into()),
                };
            }
            let receipt = creation_receipt(&lookup.record);
            return Ok(Reply::Scheduled { receipt, replayed: true, local_time: lookup.record.extras.first_local_time });
        }
        let due = resolve_due(self.partition.now, when)?;
        let topic = find_or_create_topic(self.partition, &command.namespace, &command.topic, limits)?;
        let lane = LaneId::new(topic, class);
        history::record_business_labels(self.partition, lane, &command.id, &command.labels)?;
        let position = Position { due: due.time, generation: self.partition.command_generation() };
        let mut trigger = build_trigger(self.partition, &mut command, &due, self.partition.now);
        trigger.links = self.linker().link_new_trigger(&mut command, &trigger.payload)?;
        let mut record = new_id_record(self.partition.now, lane, position, command.fingerprint, command.local_time);
        self.linker().insert_or_block(&command.id, &mut record, &mut trigger)?;
        // `None`: the trigger was in none of its campaign's counts before.
        self.campaign_changes.move_between_counts(
            self.partition.cache,
            lane,
            &trigger,
            None,
            CampaignCounterKind::Waiting,
        );
        self.partition.put_id_record(hash, &record);
        self.partition.notify_trigger_watchers(lane, &command.id);
        let receipt = scheduled_receipt(position, &trigger);
        Ok(Reply::Scheduled { receipt, replayed: false, local_time: record.extras.first_local_time })
    }
}

/// Returns the id row of a trigger that is created now.
pub(crate) fn new_id_record(
    now: Timestamp,
    lane: LaneId,
    position: Position,
    fingerprint: u64,
    local_time: Option<LocalTime>,
) -> IdRecord {
    let extras = IdExtras { first_local_time: local_time, ..IdExtras::default() };
    // `visible_until` is set only when the trigger ends.
    IdRecord {
        stage: Stage::Live,
        lane,
        position,
        fingerprint,
        first_scheduled_at: now,
        visible_until: Timestamp::MIN,
        extras,
    }
}

/// Builds a trigger's row, moving the content out of the command.
pub(crate) fn build_trigger(
    partition: &PartitionWriter<'_, '_>,
    command: &mut Schedule,
    due: &ResolvedDue,
    created: Timestamp,
) -> Trigger {
    let mut trigger = Trigger {
        failures: Vec::new(),
        inherited_failures: None,
        is_reduced: false,
        is_counted_in_campaign: partition.has(ApplyRule::CountCampaigns)
            && campaign::name_from_labels(&command.labels).is_some(),
        shard_key: take(&mut command.shard_key),
        payload: take(&mut command.payload),
        labels: take(&mut command.labels),
        retry: command.retry,
        dead_letter_lateness_ms: command.dead_letter_lateness_ms,
        is_dead_letter_when_late: command.is_dead_letter_when_late && partition.has(ApplyRule::Deadlines),
        ignores_default_deadline: command.ignores_default_deadline && partition.has(ApplyRule::Deadlines),
        local_time: command.local_time.clone(),
        requested_due_plus_one: due.requested_due_plus_one,
        created_ms: created.as_millis(),
        // 0: the trigger has not changed since it was first scheduled.
        changed_at_plus_one: 0,
        attempt_history: None,
        // 0: the idempotency key contains the current generation.
        idempotency_generation: 0,
        links: None,
        blocked_ms: 0,
        traceparent: if partition.has(ApplyRule::Traceparent) { take(&mut command.traceparent) } else { String::new() },
    };
    injected_bugs::maybe_shuffle(&mut trigger.labels);
    trigger
}

/// Resolves a due time, and rejects one that is more than `SCHEDULING_HORIZON` ahead. A time in the past becomes the
/// entry's time. The trigger then sorts after everything that has fired, so it fires at once and is never skipped.
pub(crate) fn resolve_due(now: Timestamp, when: When) -> Result<ResolvedDue, Refusal> {
    let requested_due = match when {
        When::At(ms) => injected_bugs::maybe_truncate_to_seconds(Timestamp::from_millis(ms)),
        When::After(ms) => now.after(Delay::from_millis(ms)),
    };
    let horizon = now.after(SCHEDULING_HORIZON);
    if requested_due > horizon {
        return Err(Refusal::BeyondHorizon { due: requested_due, horizon });
    }
    let is_past = requested_due < now;
    Ok(ResolvedDue {
        time: requested_due.max(now),
        requested_due_plus_one: if is_past { requested_due.as_millis() + 1 } else { 0 },
    })
}
