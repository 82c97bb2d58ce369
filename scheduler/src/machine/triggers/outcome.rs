//! Outcomes of single triggers: Complete, Retry and Fail from executors, and Skip, which dead-letters a trigger without
//! an attempt.
//!
//! A [`DeliveryRef`] identifies the delivery that an outcome is about. A **snooze** is a Retry by which a handler
//! postpones its work without using an attempt. A **throttle** is a snooze whose delay is only a minimum, so that the
//! backoff grows while a receiver stays overloaded.

use bytes::Bytes;

use crate::command::{Complete, DeliveryRef, Fail, FencingToken, Retry, SkipToDeadLetters};
use crate::injected_bugs::{self, Bug};
use crate::keys::{self, IdHash};
use crate::lane::{Class, LaneId, Position};
use crate::machine::campaigns::CampaignCounterKind;
use crate::machine::topics::settings::init_released_mark_if_needed;
use crate::machine::writer::{IdRecordWithState, remember_first_generation_and_due};
use crate::machine::{ApplyContext, CommandError, PartitionWriter, SNOOZES_MAX, check, history, invalid, retry};
use crate::record::history::FailedAttempt;
use crate::record::{AttemptHistory, EndedTriggerDetails, IdRecord, Stage, Trigger, corrupt_row_error};
use crate::reply::{FiringEntry, Receipt, Refusal, Reply, TriggerStatus};
use crate::state::trigger_state::{self, TriggerState, first_firing_entry};
use crate::time::{Delay, Timestamp};
use crate::upgrade::ApplyRule;

use super::deadline::Execution;
use super::retry_now::earliest_retry_time;
use super::successor::with_last_error;
use super::target::{Precheck, require_generation};

/// The details of a failed attempt.
pub(super) struct AttemptFailure {
    error: String,
    executor: String,
    token: Option<FencingToken>,
    delivered_ms: Option<u64>,
    /// Number of failed attempts, including this one.
    failed_attempts: u32,
    /// Whether it is known that neither this delivery nor an earlier one had a side effect.
    no_effect: bool,
}

impl AttemptFailure {
    /// Describes a trigger that is dead-lettered without an attempt.
    pub(super) fn without_attempt(error: &str) -> AttemptFailure {
        AttemptFailure {
            error: error.to_owned(),
            executor: String::new(),
            token: None,
            delivered_ms: None,
            failed_attempts: 0,
            no_effect: false,
        }
    }
}

/// A fired trigger as stored, before its outcome is written.
pub(super) struct FiredTrigger {
    pub id: String,
    pub trigger: Trigger,
    pub first_attempt: FirstAttempt,
    pub failed_attempts: u32,
    snoozes: u32,
    expired_leases: u32,
}

/// The lane, due time and firing of a trigger's first attempt. Receipts show these, however many attempts follow.
#[derive(Clone, Copy)]
pub(super) struct FirstAttempt {
    pub lane: LaneId,
    pub due: Timestamp,
    fired: FiringEntry,
}

impl FirstAttempt {
    /// Describes the first attempt of a trigger that is still in that attempt's lane.
    fn new(record: &IdRecord, fired: FiringEntry) -> FirstAttempt {
        FirstAttempt { lane: record.lane, due: record.position.due, fired }
    }
}

impl ApplyContext<'_, '_> {
    /// Completes one trigger. The first success of a generation wins, regardless of its fencing token. `hash` is the
    /// hash of the trigger's id, if the caller has already calculated it.
    pub(crate) fn complete(&mut self, command: Complete, hash: Option<IdHash>) -> Result<Reply, CommandError> {
        let delivery = self.checked_delivery(command.delivery)?;
        let output = if self.partition.has(ApplyRule::Outputs) { command.output } else { Bytes::new() };
        check::output(&output)?;
        let hash = hash.unwrap_or_else(|| IdHash::of(&delivery.namespace, &delivery.id));
        let lookup = self.partition.look_up_id(hash)?.ok_or(Refusal::NotFound)?;
        if lookup.record.position.generation.number() != delivery.generation {
            return Ok(Reply::Superseded);
        }
        match lookup.state {
            TriggerState::Scheduled => return Err(not_fired_error()),
            TriggerState::CompletedInRun(_) | TriggerState::Dead | TriggerState::EndedIndividually => {
                return Ok(Reply::AlreadyDecided(self.partition.receipt_of_current_state(&lookup)?));
            }
            TriggerState::Fired(_) | TriggerState::Retrying => {}
        }
        let first_attempt = match lookup.state {
            TriggerState::Fired(fired) => FirstAttempt::new(&lookup.record, fired),
            _ => load_fired(self.partition, &lookup)?.first_attempt,
        };
        let receipt = Receipt {
            log_index: self.partition.log_index,
            generation: lookup.record.position.generation,
            due: first_attempt.due,
            fired: Some(first_attempt.fired),
            outcome: TriggerStatus::Completed,
            decided_at: self.partition.now,
            executor: delivery.executor,
            attempt: delivery.attempt,
            fencing_token: delivery.fencing_token,
            delivered_at: delivery.delivered_ms.map(Timestamp::from_millis),
        };
        self.partition.buffered_store.add_to_counter(&keys::completions_counter(first_attempt.lane), 1);
        self.end_individually(
            lookup.id_hash,
            &delivery.id,
            lookup.record,
            first_attempt.lane,
            &receipt,
            EndedTriggerDetails { output, ..EndedTriggerDetails::default() },
        )?;
        self.partition.notify_trigger_watchers(first_attempt.lane, &delivery.id);
        Ok(Reply::OutcomeDecided(receipt))
    }

    /// Records a failed attempt. The trigger moves to a retry lane, or to the dead letters after its last attempt. A
    /// snooze moves it to a retry lane without using an attempt.
    pub(crate) fn retry(&mut self, command: Retry) -> Result<Reply, CommandError> {
        let delivery = self.checked_delivery(command.delivery)?;
        check::retry_after(command.retry_after_ms, self.partition.feature_level)?;
        let lookup = match find_current_attempt(self.partition, &delivery)? {
            Precheck::Proceed(lookup) => lookup,
            Precheck::ReplyEarly(reply) => return Ok(reply),
        };
        let mut fired_trigger = load_fired(self.partition, &lookup)?;
        let is_snooze = command.snooze && self.partition.has(ApplyRule::Snooze) && fired_trigger.snoozes < SNOOZES_MAX;
        fired_trigger.snoozes += u32::from(is_snooze);
        fired_trigger.expired_leases +=
            u32::from(command.lease_expired && self.partition.has(ApplyRule::CountExpiredLeases));
        let topic = self.partition.topic_of(fired_trigger.first_attempt.lane)?;
        let policy = topic.settings.retry.as_ref().ok_or_else(|| corrupt_row_error("topic"))?;
        let policy =
            retry::effective_policy(fired_trigger.trigger.retry.as_ref(), policy, self.partition.feature_level);
        let error = match (command.error.is_empty(), command.lease_expired) {
            (true, true) => "lease expired".to_owned(),
            _ => check::truncate_error(command.error),
        };
        let no_effect = command.no_effect && self.partition.has(ApplyRule::RetryHints);
        let failed_attempts = if is_snooze && !injected_bugs::is_enabled(Bug::SnoozeUsesAttempt) {
            fired_trigger.failed_attempts
        } else {
            delivery.attempt
        };
        let failure = AttemptFailure {
            error,
            executor: delivery.executor,
            token: delivery.fencing_token,
            delivered_ms: delivery.delivered_ms,
            failed_attempts,
            no_effect,
        };
        let has_crashed_too_often = command.lease_expired
            && self.partition.has(ApplyRule::LimitExpiredLeases)
            && retry::has_too_many_expired_leases(fired_trigger.trigger.retry.as_ref(), fired_trigger.expired_leases);
        if !is_snooze && (delivery.attempt >= policy.max_attempts || has_crashed_too_often) {
            return self
                .move_to_dead_lane(&delivery.namespace, lookup, fired_trigger, failure)
                .map(Reply::OutcomeDecided);
        }
        let generation = lookup.record.position.generation;
        let requested_delay = Delay::from_millis(command.retry_after_ms);
        let delay = match command.retry_after_ms {
            _ if command.retry_after_is_minimum && self.partition.has(ApplyRule::RetryHints) => {
                let throttle_count = if is_snooze { fired_trigger.snoozes } else { 0 };
                retry::backoff(
                    &policy,
                    generation,
                    retry::backoff_attempt_after_throttles(delivery.attempt, throttle_count),
                )
                .max(requested_delay)
            }
            // The executor has requested no delay of its own.
            0 => retry::backoff(&policy, generation, delivery.attempt),
            _ => requested_delay,
        };
        let not_before = if command.retry_immediately && is_snooze && self.partition.has(ApplyRule::RetryHints) {
            let lane = fired_trigger.first_attempt.lane;
            earliest_retry_time(self.partition, LaneId::new(lane.topic(), lane.class().retry_class()), generation)
        } else {
            self.partition.now.after(delay)
        };
        let is_too_late =
            self.partition.has(ApplyRule::Deadlines) && self.is_past_deadline(&fired_trigger, not_before)?;
        let namespace = &delivery.namespace;
        let receipt = if !is_too_late {
            self.move_after_failure(namespace, lookup, fired_trigger, failure, Stage::Retry, not_before)?
        } else if is_snooze {
            self.expire(namespace, lookup, fired_trigger, Execution::MayHaveRun)?
        } else {
            // The dead letter has the handler's error, so that a deadline hides no defect.
            self.move_to_dead_lane(namespace, lookup, fired_trigger, failure)?
        };
        Ok(Reply::OutcomeDecided(receipt))
    }

    /// Dead-letters a trigger after a permanent failure.
    pub(crate) fn fail(&mut self, command: Fail) -> Result<Reply, CommandError> {
        let delivery = self.checked_delivery(command.delivery)?;
        let lookup = match find_current_attempt(self.partition, &delivery)? {
            Precheck::Proceed(lookup) => lookup,
            Precheck::ReplyEarly(reply) => return Ok(reply),
        };
        let fired_trigger = load_fired(self.partition, &lookup)?;
        let error = check::truncate_error(command.error);
        let failure = AttemptFailure {
            error,
            executor: delivery.executor,
            token: delivery.fencing_token,
            delivered_ms: delivery.delivered_ms,
            failed_attempts: delivery.attempt,
            no_effect: false,
        };
        self.move_to_dead_lane(&delivery.namespace, lookup, fired_trigger, failure).map(Reply::OutcomeDecided)
    }

    /// Dead-letters a trigger that is due in a paused topic. If the pause held it back, it counts as fired by this
    /// entry.
    pub(crate) fn skip_to_dead_letters(&mut self, command: SkipToDeadLetters) -> Result<Reply, CommandError> {
        let mut lookup = self.partition.require_trigger(&command.namespace, &command.id)?;
        require_generation(&lookup.record, command.generation)?;
        self.treat_as_fired_if_due(&mut lookup)?;
        if !self.partition.topic_of(lookup.record.lane)?.is_paused() {
            // The second argument is what was expected.
            return Err(invalid("topic", "paused"));
        }
        let fired_trigger = load_fired(self.partition, &lookup)?;
        let failure = AttemptFailure::without_attempt("skipped by an operator");
        self.move_to_dead_lane(&command.namespace, lookup, fired_trigger, failure).map(Reply::Ended)
    }

    /// Dead-letters a trigger that is due or waits for a retry, for a business.
    pub(crate) fn dead_letter_without_attempt(
        &mut self,
        namespace: &str,
        id: &str,
        reason: &str,
    ) -> Result<Reply, CommandError> {
        let mut lookup = self.partition.require_trigger(namespace, id)?;
        self.treat_as_fired_if_due(&mut lookup)?;
        let fired_trigger = load_fired(self.partition, &lookup)?;
        let failure = AttemptFailure::without_attempt(&with_last_error(reason, &fired_trigger.trigger));
        self.move_to_dead_lane(namespace, lookup, fired_trigger, failure).map(Reply::Ended)
    }

    /// Lets a due trigger that its lane holds back count as fired by this entry. Rejects the command if the trigger is
    /// not due, or has ended.
    fn treat_as_fired_if_due(&self, lookup: &mut IdRecordWithState) -> Result<(), CommandError> {
        match lookup.state {
            TriggerState::Fired(_) | TriggerState::Retrying => {}
            TriggerState::Scheduled
                if lookup.record.position.due > self.partition.now || lookup.record.stage == Stage::Blocked =>
            {
                return Err(not_fired_error());
            }
            TriggerState::Scheduled => {
                lookup.state =
                    TriggerState::Fired(FiringEntry { time: self.partition.now, index: self.partition.log_index })
            }
            _ => return Err(Refusal::AlreadyEnded(self.partition.receipt_of_current_state(lookup)?).into()),
        }
        Ok(())
    }

    /// Validates the delivery of an outcome, and removes what the feature level does not keep.
    fn checked_delivery(&self, delivery: Option<DeliveryRef>) -> Result<DeliveryRef, CommandError> {
        let mut delivery = check::delivery_ref(delivery)?;
        delivery.delivered_ms.take_if(|_| !self.partition.has(ApplyRule::KeepAttemptTimes));
        Ok(delivery)
    }

    pub(super) fn move_to_dead_lane(
        &mut self,
        namespace: &str,
        lookup: IdRecordWithState,
        fired_trigger: FiredTrigger,
        failure: AttemptFailure,
    ) -> Result<Receipt, CommandError> {
        self.move_after_failure(namespace, lookup, fired_trigger, failure, Stage::Dead, self.partition.now)
    }

    /// Moves a trigger to its topic's retry or dead lane.
    fn move_after_failure(
        &mut self,
        namespace: &str,
        lookup: IdRecordWithState,
        fired_trigger: FiredTrigger,
        failure: AttemptFailure,
        stage: Stage,
        due: Timestamp,
    ) -> Result<Receipt, CommandError> {
        let FiredTrigger { id, mut trigger, first_attempt, failed_attempts, snoozes, expired_leases } = fired_trigger;
        let FirstAttempt { lane, due: first_due, fired } = first_attempt;
        let mut record = lookup.record;
        history::list_earlier_failure(self.partition, &id, &record, &mut trigger)?;
        remember_first_generation_and_due(&mut record, first_due);
        let mut row_due = due;
        match &mut trigger.links {
            Some(links) if stage == Stage::Dead => self.linker().record_dead_letter(namespace, &id, &record, links)?,
            Some(links) => row_due = self.linker().record_retry(namespace, &id, links, due)?,
            None => {}
        }
        if stage == Stage::Dead {
            self.campaign_changes.move_between_counts(
                self.partition.cache,
                lane,
                &trigger,
                Some(CampaignCounterKind::Waiting),
                CampaignCounterKind::Dead,
            );
        }
        self.partition.remove_trigger_row(record.lane, record.position);
        let history = AttemptHistory {
            first_attempt_class_number: lane.class() as u32,
            first_due_ms: first_due.as_millis(),
            fired_time: fired.time.as_millis(),
            fired_index: fired.index,
            failed_attempts: failure.failed_attempts.max(failed_attempts),
            error: failure.error,
            executor: failure.executor,
            fencing_token: failure.token,
            failure_recorded_ms: self.partition.now.as_millis(),
            failure_log_index: self.partition.log_index,
            snoozes,
            expired_leases,
            no_effect: failure.no_effect,
            delivered_ms: failure.delivered_ms,
        };
        let (class, outcome) = match stage {
            Stage::Dead => (Class::Dead, TriggerStatus::DeadLettered),
            _ if self.partition.has(ApplyRule::RetryLanesByPriority) => {
                (lane.class().retry_class(), TriggerStatus::Retrying)
            }
            _ => (Class::Retry, TriggerStatus::Retrying),
        };
        record.stage = stage;
        record.extras.has_no_labels_or_failures = false;
        record.lane = LaneId::new(lane.topic(), class);
        record.position = Position { due: row_due, generation: record.position.generation };
        let receipt = trigger_state::failed_attempt_receipt(record.position, &history, outcome);
        let is_snooze = stage == Stage::Retry && history.failed_attempts == failed_attempts;
        if !is_snooze && history::is_kept(self.partition, lane, &id)? {
            let latest = FailedAttempt::latest_of(&history, stage == Stage::Dead);
            FailedAttempt { attempt: failure.failed_attempts, ..latest }
                .append_to(&mut trigger.failures, self.partition.feature_level);
        }
        trigger.attempt_history = Some(history);
        // A retry lane that feature level 4 added has no released mark yet if its topic was paused or rate-limited
        // earlier.
        init_released_mark_if_needed(self.partition, record.lane)?;
        self.partition.insert_trigger_row(record.lane, record.position, &id, &trigger);
        self.partition.put_id_record(lookup.id_hash, &record);
        self.partition.notify_trigger_watchers(lane, &id);
        Ok(receipt)
    }
}

/// Finds the trigger if `delivery` is its current attempt. For a duplicate or outdated outcome, returns the reply
/// instead.
fn find_current_attempt(
    partition: &PartitionWriter<'_, '_>,
    delivery: &DeliveryRef,
) -> Result<Precheck<IdRecordWithState, Reply>, CommandError> {
    let lookup = partition.require_trigger(&delivery.namespace, &delivery.id)?;
    let position = lookup.record.position;
    if position.generation.number() != delivery.generation {
        return Ok(Precheck::ReplyEarly(Reply::Superseded));
    }
    let failed_attempts = match &lookup.state {
        TriggerState::Scheduled => return Err(not_fired_error()),
        TriggerState::CompletedInRun(_) | TriggerState::Dead | TriggerState::EndedIndividually => {
            return Ok(Precheck::ReplyEarly(Reply::AlreadyDecided(partition.receipt_of_current_state(&lookup)?)));
        }
        TriggerState::Fired(_) => 0,
        TriggerState::Retrying => {
            let (_, trigger) = partition.read_id_and_trigger(&lookup.record)?;
            let history = trigger_state::require_attempt_history(&trigger)?;
            // After a snooze, several deliveries have the same attempt number, and only the token distinguishes
            // them.
            let is_snoozed = history.snoozes > 0;
            if (is_snoozed || history.failed_attempts == delivery.attempt)
                && history.fencing_token == delivery.fencing_token
            {
                return Ok(Precheck::ReplyEarly(Reply::AlreadyDecided(partition.receipt_of_current_state(&lookup)?)));
            }
            if is_snoozed && delivery.fencing_token < history.fencing_token {
                return Ok(Precheck::ReplyEarly(Reply::Superseded));
            }
            if !partition.topics.lane_marks(lookup.record.lane).has_fired(position, partition.now) {
                return Ok(Precheck::ReplyEarly(Reply::Superseded));
            }
            history.failed_attempts
        }
    };
    let is_current =
        delivery.attempt == failed_attempts.saturating_add(1) || injected_bugs::is_enabled(Bug::AcceptsOldAttempts);
    Ok(if is_current { Precheck::Proceed(lookup) } else { Precheck::ReplyEarly(Reply::Superseded) })
}

/// Returns the lane in which a fired trigger had its first attempt.
pub(crate) fn first_attempt_lane(
    partition: &PartitionWriter<'_, '_>,
    lookup: &IdRecordWithState,
) -> Result<LaneId, CommandError> {
    Ok(load_fired(partition, lookup)?.first_attempt.lane)
}

pub(super) fn load_fired(
    partition: &PartitionWriter<'_, '_>,
    lookup: &IdRecordWithState,
) -> Result<FiredTrigger, CommandError> {
    let record = &lookup.record;
    let (id, trigger) = partition.read_id_and_trigger(record)?;
    if let TriggerState::Fired(fired) = lookup.state {
        return Ok(FiredTrigger {
            id,
            trigger,
            first_attempt: FirstAttempt::new(record, fired),
            failed_attempts: 0,
            snoozes: 0,
            expired_leases: 0,
        });
    }
    let history = trigger_state::require_attempt_history(&trigger)?;
    let class = Class::from_priority(history.first_attempt_class_number).ok_or_else(|| corrupt_row_error("trigger"))?;
    let first_attempt = FirstAttempt {
        lane: LaneId::new(record.lane.topic(), class),
        due: Timestamp::from_millis(history.first_due_ms),
        fired: first_firing_entry(history),
    };
    let AttemptHistory { failed_attempts, snoozes, expired_leases, .. } = *history;
    Ok(FiredTrigger { id, trigger, first_attempt, failed_attempts, snoozes, expired_leases })
}

pub(super) fn not_fired_error() -> CommandError {
    invalid("generation", "of a trigger that has fired")
}
