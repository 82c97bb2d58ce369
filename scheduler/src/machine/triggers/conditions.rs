//! Schedule with a condition: keep, replace or restart the trigger that has the id.
//!
//! A **replacement** takes the place of a trigger that has not fired. A **restart** also takes the id of one that has
//! ended, is a dead letter, or waits for a retry.

use std::mem::take;

use bytes::Bytes;

use crate::command::{IfExists, Schedule};
use crate::keys::IdHash;
use crate::lane::{LaneId, Position};
use crate::machine::campaigns::CampaignCounterKind;
use crate::machine::idempotency::RequestKind;
use crate::machine::links::links_if_failed_with_strict_slot;
use crate::machine::topics::limits::TopicCreationLimits;
use crate::machine::topics::numbers::find_or_create_topic;
use crate::machine::writer::{IdRecordWithState, remember_first_generation_and_due};
use crate::machine::{ApplyContext, CommandError, PartitionWriter, check, invalid};
use crate::record::{PastRequestAndReply, StoredReceipt};
use crate::reply::{Refusal, Reply};
use crate::state::trigger_state::{TriggerState, scheduled_receipt};
use crate::upgrade::ApplyRule;

use super::schedule::{build_trigger, resolve_due};
use super::successor::failures_to_inherit;
use super::taken_id::reject_if_in_other_topic;
use super::target::{require_generation, require_unfired};

impl ApplyContext<'_, '_> {
    /// Creates a trigger, or applies `if_exists` to the existing one.
    pub(crate) fn schedule_applying_if_exists(
        &mut self,
        lookup: Option<IdRecordWithState>,
        command: Schedule,
        hash: IdHash,
    ) -> Result<Reply, CommandError> {
        match (IfExists::try_from(command.if_exists), lookup) {
            (Ok(IfExists::Replace), lookup) => self.create_or_replace(lookup, command, hash),
            (Ok(IfExists::Restart), lookup) if self.partition.has(ApplyRule::Restart) => {
                self.create_or_replace(lookup, command, hash)
            }
            (Ok(IfExists::Keep), Some(lookup)) => keep_existing(self.partition, &lookup, &command),
            // `Same` is a plain Schedule: it replays a duplicate request, and rejects different content.
            (Ok(IfExists::Keep | IfExists::Same), lookup) => {
                self.create_or_replay(lookup, command, hash, TopicCreationLimits::Normal)
            }
            (Ok(IfExists::Restart) | Err(_), _) => Err(invalid("if_exists", "same, keep or replace")),
        }
    }

    /// Replaces a trigger that has not fired. It never creates one.
    pub(crate) fn replace(&mut self, command: Schedule) -> Result<Reply, CommandError> {
        let lookup = self.partition.require_trigger(&command.namespace, &command.id)?;
        self.replace_existing(lookup, command)
    }

    fn create_or_replace(
        &mut self,
        lookup: Option<IdRecordWithState>,
        mut command: Schedule,
        hash: IdHash,
    ) -> Result<Reply, CommandError> {
        let request_id = take(&mut command.request_id);
        let fingerprint = command.fingerprint;
        self.deduplication_window.reject_malformed_or_too_old(&request_id)?;
        let expected_generation =
            if self.partition.has(ApplyRule::ReplaceExpectsGeneration) { command.expected_generation } else { 0 };
        let reply = match lookup {
            Some(lookup) => {
                match self.deduplication_window.reply_if_duplicate(
                    &lookup.record,
                    &request_id,
                    RequestKind::Replace,
                    fingerprint,
                )? {
                    Some(original_reply) => return Ok(original_reply.into_schedule_reply(command.local_time)),
                    None => {
                        require_generation(&lookup.record, expected_generation)?;
                        self.replace_existing(lookup, command)?
                    }
                }
            }
            None if expected_generation != 0 => return Err(Refusal::NotFound.into()),
            None => self.create_or_replay(None, command, hash, TopicCreationLimits::Normal)?,
        };
        self.remember_reply(hash, &request_id, RequestKind::Replace, fingerprint, &reply)?;
        Ok(reply)
    }

    /// Writes the replacement. The id row keeps the fingerprint (content hash) and reply of its first request, because
    /// a duplicate of that request may still arrive.
    fn replace_existing(&mut self, lookup: IdRecordWithState, mut command: Schedule) -> Result<Reply, CommandError> {
        let (class, when) = check::schedule(&command, self.partition.feature_level)?;
        reject_if_in_other_topic(self.partition, &lookup, &command)?;
        let can_restart = lookup.state.has_ended_or_is_dead()
            || self.partition.has(ApplyRule::RestartAbortsWaitingRetry)
                && self.partition.waits_for_retry(&lookup.record);
        let is_restart =
            can_restart && command.if_exists() == IfExists::Restart && self.partition.has(ApplyRule::Restart);
        let hash = lookup.id_hash;
        // With a strict concurrency key, a failed trigger keeps its slot. The restarted trigger inherits it below.
        let strict_links = links_if_failed_with_strict_slot(self.partition, &lookup)?;
        let inherited_failures = failures_to_inherit(self.partition, &lookup)?;
        let mut record = if is_restart {
            self.free_id_for_restart(&command.id, lookup)?
        } else {
            require_unfired(self.partition, lookup)?.record
        };
        let due = resolve_due(self.partition.now, when)?;
        let topic =
            find_or_create_topic(self.partition, &command.namespace, &command.topic, TopicCreationLimits::Normal)?;
        let lane = LaneId::new(topic, class);
        let mut trigger = build_trigger(self.partition, &mut command, &due, record.first_scheduled_at);
        trigger.inherited_failures = inherited_failures;
        trigger.links = if is_restart {
            self.linker().link_new_trigger(&mut command, &trigger.payload)?
        } else {
            self.linker().links_for_replacement(&record, &mut command, &trigger.payload, due.time)?
        };
        if let (Some(old), Some(links)) = (strict_links, &mut trigger.links) {
            self.linker().inherit_concurrency_slot(&command, &old, links, due.time)?;
        }
        // The time is stored plus one, because 0 marks a trigger that has not changed since its first Schedule.
        trigger.changed_at_plus_one = self.partition.now.as_millis() + 1;
        let receipt =
            scheduled_receipt(Position { due: due.time, generation: self.partition.command_generation() }, &trigger);

        let old_position = record.position;
        remember_first_generation_and_due(&mut record, old_position.due);
        record.extras.latest_replacement = (command.fingerprint != record.fingerprint).then(|| {
            Box::new(PastRequestAndReply {
                fingerprint: command.fingerprint,
                receipt: Some(StoredReceipt::from(&receipt)),
                ..PastRequestAndReply::default()
            })
        });
        // In the counts of campaigns, `None` means "not counted": the old trigger leaves them, and the new one enters.
        if !is_restart {
            self.campaign_changes.move_stored_between_counts(self.partition, &record, None)?;
            self.partition.remove_trigger_row(record.lane, old_position);
        }
        self.campaign_changes.move_between_counts(
            self.partition.cache,
            lane,
            &trigger,
            None,
            CampaignCounterKind::Waiting,
        );
        // The request id is empty here, because `create_or_replace` stores it together with the fingerprint.
        self.write_new_generation(hash, &command.id, record, trigger, lane, due, &Bytes::new(), RequestKind::Replace)?;
        self.partition.notify_trigger_watchers(lane, &command.id);
        Ok(Reply::KeptOrReplaced { receipt, replayed: false, local_time: command.local_time })
    }
}

fn keep_existing(
    partition: &PartitionWriter<'_, '_>,
    lookup: &IdRecordWithState,
    command: &Schedule,
) -> Result<Reply, CommandError> {
    check::schedule(command, partition.feature_level)?;
    reject_if_in_other_topic(partition, lookup, command)?;
    let local_time = match lookup.state {
        TriggerState::CompletedInRun(_) | TriggerState::EndedIndividually => None,
        _ => partition.read_id_and_trigger(&lookup.record)?.1.local_time,
    };
    let replayed = lookup.record.fingerprint == command.fingerprint;
    Ok(Reply::KeptOrReplaced { receipt: partition.receipt_of_current_state(lookup)?, replayed, local_time })
}
