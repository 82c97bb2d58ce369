//! The interface for business domains. Their commands are applied in the same entries and over the same store as the
//! scheduler's, so they can schedule and cancel triggers atomically with their own changes.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::command::{Abort, Cancel, Drop, Reschedule, Schedule};
use crate::keys;
use crate::lane::{Generation, Position};
use crate::record::{SERIES_WORK_ID_PREFIX, encode_erasure_time};
use crate::reply::{Effect, Refusal, Reply, TriggerStatus};
use crate::state::trigger_state::TriggerState;
use crate::store::{Read, StoreError};
use crate::time::{Delay, Timestamp};
use crate::upgrade::ApplyRule;

use super::triggers::redact::{redact, stored_payload};
use super::{ApplyContext, CommandError};

/// A business domain, or several composed into one.
///
/// Like all code in apply, it must depend only on its arguments and the rows, and must not panic on any input.
pub trait Domain: Send + Sync + 'static {
    /// Applies a command, and returns the reply in the domain's own schema. On an error, all its changes are rolled
    /// back.
    fn apply(&self, cx: &mut DomainContext<'_, '_, '_>, namespace: &str, body: &Bytes) -> Result<Bytes, DomainError>;

    /// Like [`apply`](Self::apply), for a command that came with an executor's report. The reply is unused, so it need
    /// not be encoded.
    fn apply_without_reply(
        &self,
        cx: &mut DomainContext<'_, '_, '_>,
        namespace: &str,
        body: &Bytes,
    ) -> Result<(), DomainError> {
        self.apply(cx, namespace, body).map(|_| ())
    }

    /// Calls `visit_key` with each domain key that the command is expected to read, so that the rows can be prefetched
    /// in one batch. This affects only performance.
    fn visit_keys_to_prefetch(&self, namespace: &str, body: &Bytes, visit_key: &mut dyn FnMut(Vec<u8>)) {
        let _ = (namespace, body, visit_key);
    }

    /// Called atomically when any trigger becomes a dead letter, including triggers that the domain did not schedule.
    /// The trigger's work will not be done unless the domain reacts.
    ///
    /// A domain cannot reject a dead letter, so any error halts the replica.
    fn on_dead_letter(&self, cx: &mut DomainContext<'_, '_, '_>, namespace: &str, id: &str) -> Result<(), DomainError> {
        let _ = (cx, namespace, id);
        Ok(())
    }

    /// Called after the commands of an entry, for each trigger of a series that they have created, moved or ended. Any
    /// error halts the replica.
    fn on_series_work_changed(
        &self,
        cx: &mut DomainContext<'_, '_, '_>,
        namespace: &str,
        id: &str,
    ) -> Result<(), DomainError> {
        let _ = (cx, namespace, id);
        Ok(())
    }
}

/// Lets a program choose its domain at startup.
impl Domain for &'static dyn Domain {
    fn apply(&self, cx: &mut DomainContext<'_, '_, '_>, namespace: &str, body: &Bytes) -> Result<Bytes, DomainError> {
        (**self).apply(cx, namespace, body)
    }

    fn apply_without_reply(
        &self,
        cx: &mut DomainContext<'_, '_, '_>,
        namespace: &str,
        body: &Bytes,
    ) -> Result<(), DomainError> {
        (**self).apply_without_reply(cx, namespace, body)
    }

    fn visit_keys_to_prefetch(&self, namespace: &str, body: &Bytes, visit_key: &mut dyn FnMut(Vec<u8>)) {
        (**self).visit_keys_to_prefetch(namespace, body, visit_key);
    }

    fn on_dead_letter(&self, cx: &mut DomainContext<'_, '_, '_>, namespace: &str, id: &str) -> Result<(), DomainError> {
        (**self).on_dead_letter(cx, namespace, id)
    }

    fn on_series_work_changed(
        &self,
        cx: &mut DomainContext<'_, '_, '_>,
        namespace: &str,
        id: &str,
    ) -> Result<(), DomainError> {
        (**self).on_series_work_changed(cx, namespace, id)
    }
}

/// Calls [`Domain::on_series_work_changed`] for the changes of the current entry. An error is the reason for a halt.
pub(super) fn report_series_work(domain: &dyn Domain, context: &mut ApplyContext<'_, '_>) -> Result<(), String> {
    if !context.partition.has(ApplyRule::ReportSeriesWork) {
        return Ok(());
    }
    let mut changed_work = Vec::new();
    for effect in context.partition.effects() {
        if let Effect::TriggerChanged { topic, id } = effect
            && id.starts_with(SERIES_WORK_ID_PREFIX)
            && let Some(topic) = context.partition.topics.topic(*topic)
        {
            changed_work.push((topic.namespace.clone(), id.clone()));
        }
    }
    for (namespace, id) in changed_work {
        match domain.on_series_work_changed(&mut DomainContext::new(context), &namespace, &id) {
            Ok(()) => {}
            Err(DomainError::Refused(_)) => return Err(format!("a business domain rejected the change of {id}")),
            Err(DomainError::Halt(reason)) => return Err(reason),
        }
    }
    Ok(())
}

/// The reason why a domain did not apply a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DomainError {
    /// A business rejection, in the domain's own schema. It is the command's reply, and is the same on every replica.
    Refused(Bytes),
    /// A command or row that this build cannot interpret. The replica halts.
    Halt(String),
}

impl From<StoreError> for DomainError {
    fn from(error: StoreError) -> Self {
        DomainError::Halt(error.to_string())
    }
}

/// The empty domain. Any business command halts the replica.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoDomain;

impl Domain for NoDomain {
    fn apply(&self, _: &mut DomainContext<'_, '_, '_>, _: &str, _: &Bytes) -> Result<Bytes, DomainError> {
        Err(DomainError::Halt("business command, but no domain is built in".to_owned()))
    }
}

/// The result of a scheduler command that a domain has issued. The outer error halts the replica. The inner one is a
/// rejection, which the domain may handle.
pub type CommandResult = Result<Result<Reply, Refusal>, DomainError>;

/// A domain's access to rows and triggers while it applies one command.
pub struct DomainContext<'c, 's, 'o> {
    context: &'c mut ApplyContext<'s, 'o>,
}

impl<'c, 's, 'o> DomainContext<'c, 's, 'o> {
    pub(crate) fn new(context: &'c mut ApplyContext<'s, 'o>) -> Self {
        DomainContext { context }
    }

    /// Returns the replicated time, which is the time of the entry.
    pub fn now(&self) -> Timestamp {
        self.context.partition.now
    }

    /// Returns the log index of the entry.
    pub fn log_index(&self) -> u64 {
        self.context.partition.log_index
    }

    /// Returns the feature level in force. Changes of behaviour must depend on this, never on the build
    /// ([`crate::upgrade`]).
    pub fn feature_level(&self) -> u32 {
        self.context.partition.feature_level
    }

    /// Returns the command's current generation number, which is unique in the partition.
    pub fn generation(&self) -> Generation {
        self.context.partition.command_generation()
    }

    /// Reads a domain row, including the writes of earlier commands.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, DomainError> {
        require_domain_key(key)?;
        Ok(self.context.partition.buffered_store.get(key)?)
    }

    /// Visits the domain rows with `from <= key < to`, in order, until the visitor breaks.
    #[expect(clippy::type_complexity, reason = "a name for the visitor would hide the lifetime it is borrowed for")]
    pub fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), DomainError> {
        require_domain_key(from)?;
        Ok(self.context.partition.buffered_store.scan(from, to, visit)?)
    }

    /// Writes a domain row.
    pub fn put(&mut self, key: &[u8], value: Vec<u8>) -> Result<(), DomainError> {
        require_domain_key(key)?;
        self.context.partition.buffered_store.put(key, value);
        Ok(())
    }

    /// Deletes a domain row.
    pub fn delete(&mut self, key: &[u8]) -> Result<(), DomainError> {
        require_domain_key(key)?;
        self.context.partition.buffered_store.delete(key);
        Ok(())
    }

    /// Adds to a domain counter: a little-endian `i64` that is zero when absent
    /// ([`crate::overlay::decode_counter`]).
    pub fn add_to_counter(&mut self, key: &[u8], delta: i64) -> Result<(), DomainError> {
        require_domain_key(key)?;
        self.context.partition.buffered_store.add_to_counter(key, delta);
        Ok(())
    }

    /// Records that this entry has removed personal data, so that nodes remove it from their files too
    /// ([`crate::read::erasure`]). Does nothing below feature level 4.
    pub fn request_scrub(&mut self) {
        if ApplyRule::RecordErasures.applies_at(self.feature_level()) {
            let key = keys::erasure(self.log_index());
            let value = encode_erasure_time(self.now());
            self.context.partition.buffered_store.put(&key, value);
        }
    }

    /// Notifies watchers that a domain record changed. The domain chooses `id`.
    pub fn notify_watchers(&mut self, namespace: &str, id: &str) {
        self.context.partition.push_effect(Effect::NotifyWatchers { namespace: namespace.into(), id: id.to_owned() });
    }

    /// Returns whether a trigger has ended or is a dead letter. Returns `None` if it does not exist or its retention
    /// has passed.
    pub fn has_ended_or_is_dead(&self, namespace: &str, id: &str) -> Result<Option<bool>, DomainError> {
        Ok(self.context.partition.has_ended_or_is_dead(namespace, id)?)
    }

    /// Returns the time from a trigger's creation to its completion, if it has completed and is still retained.
    pub fn time_to_completion(&self, namespace: &str, id: &str) -> Result<Option<Delay>, DomainError> {
        let Some(lookup) = self.context.partition.look_up_id(keys::IdHash::of(namespace, id))? else { return Ok(None) };
        let receipt = self.context.partition.receipt_of_current_state(&lookup)?;
        let elapsed = receipt.decided_at.saturating_since(lookup.record.first_scheduled_at);
        Ok((receipt.outcome == TriggerStatus::Completed).then_some(elapsed))
    }

    /// Returns the position of a trigger whose current attempt has fired, so that an executor may hold it.
    pub fn deliverable_position(&self, namespace: &str, id: &str) -> Result<Option<Position>, DomainError> {
        let partition = &self.context.partition;
        let Some(lookup) = partition.look_up_id(keys::IdHash::of(namespace, id))? else { return Ok(None) };
        let position = lookup.record.position;
        let is_deliverable = matches!(lookup.state, TriggerState::Fired(_) | TriggerState::Retrying)
            && partition.topics.lane_marks(lookup.record.lane).has_fired(position, partition.now);
        Ok(is_deliverable.then_some(position))
    }

    /// Schedules a trigger, as the Schedule command does.
    pub fn schedule(&mut self, command: Schedule) -> CommandResult {
        let hash = keys::IdHash::of(&command.namespace, &command.id);
        self.with_next_generation(|context| context.schedule(command, hash))
    }

    /// Like [`schedule`](Self::schedule), for an id that contains a [`generation`](Self::generation) of the current
    /// command. No older trigger can have such an id, so the store lookup is skipped.
    pub fn schedule_with_unique_id(&mut self, command: Schedule) -> CommandResult {
        let hash = keys::IdHash::of(&command.namespace, &command.id);
        self.with_next_generation(|context| context.schedule_with_unique_id(command, hash))
    }

    /// Replaces a trigger that has not fired. It never creates one.
    pub fn replace_unfired_trigger(&mut self, command: Schedule) -> CommandResult {
        self.with_next_generation(|context| context.replace(command))
    }

    /// Cancels a trigger, as the Cancel command does.
    pub fn cancel(&mut self, command: Cancel) -> CommandResult {
        into_command_result(self.context.cancel(command))
    }

    /// Stops a trigger even if it has fired, as the Abort command does.
    pub fn abort(&mut self, command: Abort) -> CommandResult {
        into_command_result(self.context.abort(command))
    }

    /// Aborts a trigger that a successor replaces. It then shows `reason` and its last error.
    pub fn abort_replaced(&mut self, namespace: &str, id: &str, reason: &str) -> CommandResult {
        into_command_result(self.context.abort_replaced(namespace, id, reason))
    }

    /// Lets a successor inherit the failures of a trigger that it is about to replace. Neither may have ended.
    pub fn pass_failures_on(&mut self, namespace: &str, id: &str, successor_id: &str) -> CommandResult {
        into_command_result(self.context.pass_failures_on(namespace, id, successor_id))
    }

    /// Returns whether a trigger has failed or was snoozed, and its next attempt has not fired, so no worker has it.
    pub fn waits_for_retry(&self, namespace: &str, id: &str) -> Result<bool, DomainError> {
        let lookup = self.context.partition.look_up_id(keys::IdHash::of(namespace, id))?;
        Ok(lookup.is_some_and(|lookup| self.context.partition.waits_for_retry(&lookup.record)))
    }

    /// Returns whether a trigger is a dead letter that can still be requeued.
    pub fn is_dead_letter(&self, namespace: &str, id: &str) -> Result<bool, DomainError> {
        Ok(self.context.partition.is_dead_letter(namespace, id)?)
    }

    /// Makes a dead letter of a trigger that is due or waits for a retry. [`Domain::on_dead_letter`] is not called.
    pub fn move_to_dead_letters(&mut self, namespace: &str, id: &str, reason: &str) -> CommandResult {
        into_command_result(self.context.dead_letter_without_attempt(namespace, id, reason))
    }

    /// Drops a dead letter, as the Drop command does.
    pub fn drop_dead_letter(&mut self, command: Drop) -> CommandResult {
        into_command_result(self.context.drop_dead_letter(command))
    }

    /// Returns the payload of a trigger, for as long as it is stored.
    pub fn payload(&self, namespace: &str, id: &str) -> Result<Option<Bytes>, DomainError> {
        Ok(stored_payload(self.context.partition, namespace, id)?)
    }

    /// Replaces the stored payload of a trigger and clears its last error, and returns whether that changed anything.
    /// A delivery that the leader has read already keeps the old payload.
    pub fn redact(&mut self, namespace: &str, id: &str, payload: Bytes) -> Result<bool, DomainError> {
        Ok(redact(self.context.partition, namespace, id, payload)?)
    }

    /// Changes the due time of a trigger, as the Reschedule command does.
    pub fn reschedule(&mut self, command: Reschedule) -> CommandResult {
        self.with_next_generation(|context| context.reschedule(command))
    }

    /// Runs a command that needs a generation of its own. Rejects it if the entry has none left.
    fn with_next_generation(
        &mut self,
        command: impl FnOnce(&mut ApplyContext<'s, 'o>) -> Result<Reply, CommandError>,
    ) -> CommandResult {
        if !self.context.partition.try_advance_generation() {
            return Ok(Err(Refusal::Invalid {
                field: "entry",
                expected: "fewer triggers scheduled by business commands",
            }));
        }
        into_command_result(command(self.context))
    }
}

/// Checks that a key belongs to the domains and not to the scheduler's tables.
fn require_domain_key(key: &[u8]) -> Result<(), DomainError> {
    match key.first() {
        Some(&tag) if tag >= keys::FIRST_DOMAIN_TABLE_TAG => Ok(()),
        tag => Err(DomainError::Halt(format!("a business domain used the reserved table tag {tag:?}"))),
    }
}

fn into_command_result(result: Result<Reply, CommandError>) -> CommandResult {
    match result {
        Ok(reply) => Ok(Ok(reply)),
        Err(CommandError::Refused(refusal)) => Ok(Err(*refusal)),
        Err(CommandError::Halt(reason)) => Err(DomainError::Halt(reason)),
    }
}
