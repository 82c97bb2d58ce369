//! The rows and triggers that a command can use while it is applied: the scheduler's context, limited to one namespace.

use std::ops::ControlFlow;

use bytes::Bytes;
use prost::Message;
use scheduler::command::{Abort, Cancel, Drop, Reschedule, Schedule, When};
use scheduler::domain::{DomainContext, DomainError};
use scheduler::lane::{Generation, Position};
use scheduler::reply::{Receipt, Refusal as SchedulerRefusal, Reply};
use scheduler::store::{Read, StoreError};
use scheduler::time::{Delay, Timestamp};
use scheduler::upgrade::LevelGated;

use crate::base::apply_rules::ApplyRule;
use crate::base::refusal::Refusal;
use crate::base::{stored, text};

/// The context of one command.
pub struct Context<'a, 'c, 's, 'o> {
    cx: &'a mut DomainContext<'c, 's, 'o>,
    namespace: &'a str,
    /// The number of calls of [`Context::next_row_number`].
    numbered_rows: u32,
    /// Set while a dead letter is handled, which cannot be rejected. A trigger that cannot be scheduled then leads to
    /// manual review.
    cannot_reject: bool,
    /// The number of triggers that could not be scheduled.
    skipped_triggers: u32,
}

impl<'a, 'c, 's, 'o> Context<'a, 'c, 's, 'o> {
    /// Creates the context of a command in `namespace`.
    pub fn new(cx: &'a mut DomainContext<'c, 's, 'o>, namespace: &'a str) -> Self {
        Context { cx, namespace, numbered_rows: 0, cannot_reject: false, skipped_triggers: 0 }
    }

    /// Creates the context for handling a dead letter. That cannot be rejected, so a trigger that cannot be scheduled
    /// is skipped. [`Context::take_skipped_trigger_flag`] reports this.
    pub fn for_dead_letter(cx: &'a mut DomainContext<'c, 's, 'o>, namespace: &'a str) -> Self {
        Context { cannot_reject: true, ..Context::new(cx, namespace) }
    }

    /// Returns the context of the same command in another namespace.
    pub fn in_namespace<'n>(&'n mut self, namespace: &'n str) -> Context<'n, 'c, 's, 'o> {
        Context::new(self.cx, namespace)
    }

    /// Returns whether a trigger was skipped since the last call.
    pub fn take_skipped_trigger_flag(&mut self) -> bool {
        std::mem::take(&mut self.skipped_triggers) > 0
    }

    /// Returns the number of triggers skipped since the last [`Context::take_skipped_trigger_flag`].
    pub fn skipped_trigger_count(&self) -> u32 {
        self.skipped_triggers
    }

    pub fn namespace(&self) -> &'a str {
        self.namespace
    }

    /// Returns the replicated time.
    pub fn now(&self) -> Timestamp {
        self.cx.now()
    }

    /// Returns the index of the current log entry.
    pub fn log_index(&self) -> u64 {
        self.cx.log_index()
    }

    /// Returns the feature level in force.
    pub fn feature_level(&self) -> u32 {
        self.cx.feature_level()
    }

    /// Returns whether a rule is in force. It may be from the table of any crate.
    #[inline(always)]
    pub fn has(&self, rule: impl LevelGated) -> bool {
        self.feature_level() >= rule.first_level()
    }

    /// Cuts a name or note to its stored length. The server's limit `chars_max` counts visible characters, which can
    /// have several code points.
    pub fn truncate_text(&self, text: String, chars_max: usize) -> String {
        let code_points_per_char =
            if self.has(ApplyRule::KeepMultiCodePointTexts) { text::CODE_POINTS_PER_CHAR_MAX } else { 1 };
        text::truncate(text, chars_max * code_points_per_char)
    }

    /// Returns the generation of the current command, which is unique in the partition.
    pub fn generation(&self) -> Generation {
        self.cx.generation()
    }

    /// Returns 0, 1, 2 and so on, to tell apart the rows of this command that have its generation in their keys.
    pub fn next_row_number(&mut self) -> u32 {
        self.numbered_rows += 1;
        self.numbered_rows - 1
    }

    /// Reads and decodes a record. `row_name` names its kind in the error for a damaged row.
    pub fn get<M: Message + Default>(&self, row_name: &'static str, key: &[u8]) -> Result<Option<M>, DomainError> {
        stored::decode_optional(row_name, self.cx.get(key)?)
    }

    pub fn get_raw(&self, key: &[u8]) -> Result<Option<Bytes>, DomainError> {
        self.cx.get(key)
    }

    /// Returns the first `max` keys of a range.
    pub fn first_keys(&self, (from, to): (Vec<u8>, Vec<u8>), max: usize) -> Result<Vec<Vec<u8>>, DomainError> {
        let mut keys = Vec::new();
        self.scan(&from, &to, &mut |key, _| {
            keys.push(key.to_vec());
            stored::continue_if(keys.len() < max)
        })?;
        Ok(keys)
    }

    pub fn put(&mut self, key: &[u8], record: &impl Message) -> Result<(), DomainError> {
        self.cx.put(key, stored::encode(record))
    }

    pub fn put_raw(&mut self, key: &[u8], value: &[u8]) -> Result<(), DomainError> {
        self.cx.put(key, value.to_vec())
    }

    pub fn delete(&mut self, key: &[u8]) -> Result<(), DomainError> {
        self.cx.delete(key)
    }

    /// Adds `delta` to the counter at `key`.
    pub fn add_to_counter(&mut self, key: &[u8], delta: i64) -> Result<(), DomainError> {
        self.cx.add_to_counter(key, delta)
    }

    /// Records that this command has removed personal data, so that the nodes remove it from their files too.
    pub fn request_scrub(&mut self) -> Result<(), DomainError> {
        self.cx.request_scrub();
        Ok(())
    }

    /// Notifies the streams that watch a record. `id` is the *watch id* under which they have subscribed.
    pub fn notify_watchers(&mut self, id: &str) {
        self.cx.notify_watchers(self.namespace, id);
    }

    /// Notifies the watchers of a record that does not belong to the command's namespace.
    pub fn notify_watchers_in_namespace(&mut self, namespace: &str, id: &str) {
        self.cx.notify_watchers(namespace, id);
    }

    /// Schedules a trigger of a business. Its id must contain the generation of the command ([`Context::generation`]).
    /// Such triggers are always valid, but are rejected if they need a new topic and the limit of topics is reached.
    pub fn schedule(&mut self, schedule: Schedule) -> Result<(), DomainError> {
        match self.cx.schedule_with_unique_id(schedule)? {
            Ok(_) => Ok(()),
            Err(_) if self.cannot_reject => {
                self.skipped_triggers += 1;
                Ok(())
            }
            Err(refusal) => Err(scheduling_error(&refusal)),
        }
    }

    /// Schedules a trigger in a caller's topic, with the limits that apply to callers.
    pub fn schedule_with_caller_limits(&mut self, schedule: Schedule) -> Result<Receipt, DomainError> {
        match self.cx.schedule(schedule)? {
            Ok(Reply::Scheduled { receipt, .. }) => Ok(receipt),
            Ok(other) => Err(DomainError::Halt(format!("a trigger of a domain was answered {other:?}"))),
            Err(refusal) => Err(caller_scheduling_error(&refusal)),
        }
    }

    /// Replaces a trigger in a caller's topic. Returns `None` if it has fired or ended.
    pub fn replace_unfired_in_caller_topic(&mut self, schedule: Schedule) -> Result<Option<Receipt>, DomainError> {
        match self.cx.replace_unfired_trigger(schedule)? {
            Ok(Reply::KeptOrReplaced { receipt, .. }) => Ok(Some(receipt)),
            Ok(other) => Err(DomainError::Halt(format!("a trigger of a domain was answered {other:?}"))),
            Err(SchedulerRefusal::NotFound | SchedulerRefusal::AlreadyFired(_) | SchedulerRefusal::AlreadyEnded(_)) => {
                Ok(None)
            }
            Err(refusal) => Err(caller_scheduling_error(&refusal)),
        }
    }

    /// Schedules a trigger in a caller's topic, with the limits that apply to callers. Returns false, and changes
    /// nothing, if the trigger is rejected.
    pub fn try_schedule_with_caller_limits(&mut self, schedule: Schedule) -> Result<bool, DomainError> {
        Ok(self.cx.schedule(schedule)?.is_ok())
    }

    /// Returns whether a trigger has ended or is a dead letter, or `None` if it does not exist or is past its
    /// retention.
    pub fn has_trigger_ended_or_is_dead(&self, id: &str) -> Result<Option<bool>, DomainError> {
        self.cx.has_ended_or_is_dead(self.namespace, id)
    }

    /// Returns the time from a trigger's creation to its completion, if it has completed and is still retained.
    pub fn time_to_completion(&self, id: &str) -> Result<Option<Delay>, DomainError> {
        self.cx.time_to_completion(self.namespace, id)
    }

    /// Returns whether a trigger has failed or was snoozed, and its next attempt has not fired, so no worker has it.
    pub fn waits_for_retry(&self, id: &str) -> Result<bool, DomainError> {
        self.cx.waits_for_retry(self.namespace, id)
    }

    /// Returns whether a trigger is a dead letter that can still be requeued.
    pub fn is_dead_letter(&self, id: &str) -> Result<bool, DomainError> {
        self.cx.is_dead_letter(self.namespace, id)
    }

    /// Returns the position of a trigger whose current attempt has fired, so that an executor may hold it.
    pub fn deliverable_position(&self, id: &str) -> Result<Option<Position>, DomainError> {
        self.cx.deliverable_position(self.namespace, id)
    }

    /// Makes a dead letter of a trigger that is due or waits for a retry, and leaves any other as it is. Needs feature
    /// level 8.
    pub fn move_to_dead_letters(&mut self, id: &str, reason: &str) -> Result<(), DomainError> {
        let _ = self.cx.move_to_dead_letters(self.namespace, id, reason)?;
        Ok(())
    }

    /// Drops a trigger from the dead letters, if it is there.
    pub fn drop_dead_letter(&mut self, id: &str) -> Result<(), DomainError> {
        let command = Drop { namespace: self.namespace.to_owned(), id: id.to_owned(), ..Drop::default() };
        let _ = self.cx.drop_dead_letter(command)?;
        Ok(())
    }

    /// Cancels a trigger and returns its receipt: the outcome, and the log entry that decided it. If the trigger has
    /// fired or ended, the inner error holds the receipt of that.
    pub fn cancel_trigger(&mut self, id: &str) -> Result<Result<Receipt, Box<Receipt>>, DomainError> {
        let cancel = Cancel { namespace: self.namespace.to_owned(), id: id.to_owned(), ..Cancel::default() };
        receipt_or_too_late(self.cx.cancel(cancel)?)
    }

    /// Cancels a trigger if that is still possible.
    pub fn cancel_trigger_if_possible(&mut self, id: &str) -> Result<(), DomainError> {
        let cancel = Cancel { namespace: self.namespace.to_owned(), id: id.to_owned(), ..Cancel::default() };
        // It does not matter whether the trigger has fired, has ended or is past its retention.
        let _ = self.cx.cancel(cancel)?;
        Ok(())
    }

    /// Stops a trigger that has not ended, even if it has fired. Needs feature level 3.
    pub fn abort_trigger(&mut self, id: &str) -> Result<(), DomainError> {
        let _ = self.cx.abort(Abort { namespace: self.namespace.to_owned(), id: id.to_owned(), ..Abort::default() })?;
        Ok(())
    }

    /// Aborts a trigger that a successor replaces. It then shows `reason` and its last error. Needs feature level 8.
    pub fn abort_replaced_trigger(&mut self, id: &str, reason: &str) -> Result<(), DomainError> {
        let _ = self.cx.abort_replaced(self.namespace, id, reason)?;
        Ok(())
    }

    /// Lets a successor inherit the failures of a trigger that it is about to replace, so that work which keeps failing
    /// is still reported. Neither may have ended. Needs feature level 8.
    pub fn pass_failures_on(&mut self, id: &str, successor_id: &str) -> Result<(), DomainError> {
        let _ = self.cx.pass_failures_on(self.namespace, id, successor_id)?;
        Ok(())
    }

    /// Returns the payload of a trigger, for as long as it is stored.
    pub fn trigger_payload(&self, id: &str) -> Result<Option<Bytes>, DomainError> {
        self.cx.payload(self.namespace, id)
    }

    /// Replaces the stored payload of a trigger and clears its last error. Returns whether that changed anything. Needs
    /// feature level 4.
    pub fn redact_trigger_payload(&mut self, id: &str, payload: Bytes) -> Result<bool, DomainError> {
        self.cx.redact(self.namespace, id, payload)
    }

    /// Makes a trigger due now, unless it has fired or the log entry has no generation left.
    pub fn make_due_now_if_possible(&mut self, id: &str) -> Result<(), DomainError> {
        let namespace = self.namespace.to_owned();
        let when = Some(When::After(0));
        let _ = self.cx.reschedule(Reschedule { namespace, id: id.to_owned(), when, ..Reschedule::default() })?;
        Ok(())
    }

    /// Moves a trigger and returns its receipt. If it is too late, the inner error holds the receipt that shows why.
    pub fn reschedule_trigger(&mut self, reschedule: Reschedule) -> Result<Result<Receipt, Box<Receipt>>, DomainError> {
        receipt_or_too_late(self.cx.reschedule(reschedule)?)
    }
}

/// Lets commands use the same read functions as queries.
impl Read for Context<'_, '_, '_, '_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.cx.get(key).map_err(to_store_error)
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        self.cx.scan(from, to, visit).map_err(to_store_error)
    }
}

/// Converts an error of a read. Reads are never rejected.
fn to_store_error(error: DomainError) -> StoreError {
    match error {
        DomainError::Halt(reason) => StoreError(reason),
        DomainError::Refused(_) => StoreError("a row was refused".to_owned()),
    }
}

/// Converts the scheduler's reply to a cancellation (`Ended`) or a change of the due time (`Moved`). The inner error
/// means that the command came too late.
fn receipt_or_too_late(answer: Result<Reply, SchedulerRefusal>) -> Result<Result<Receipt, Box<Receipt>>, DomainError> {
    match answer {
        Ok(Reply::Ended(receipt) | Reply::Moved(receipt)) => Ok(Ok(receipt)),
        Err(SchedulerRefusal::AlreadyFired(receipt) | SchedulerRefusal::AlreadyEnded(receipt)) => {
            Ok(Err(Box::new(receipt)))
        }
        Ok(other) => Err(DomainError::Halt(format!("a trigger of a domain was answered {other:?}"))),
        Err(refusal) => Err(scheduling_error(&refusal)),
    }
}

/// Converts the rejection of a caller's trigger. Too many topics is a permanent error here, because a retry frees none.
fn caller_scheduling_error(refusal: &SchedulerRefusal) -> DomainError {
    match refusal {
        SchedulerRefusal::TooManyTopics { max } | SchedulerRefusal::TooManyNamespaces { max } => {
            Refusal::from_public_reason("TOO_MANY_TOPICS", refusal.to_string(), [crate::Detail::text("max", max)])
                .into()
        }
        _ => scheduling_error(refusal),
    }
}

/// Converts the rejection of a trigger. A business's own trigger is always valid, so it can only exceed a limit: the
/// triggers of one log entry, or the number of topics or namespaces.
fn scheduling_error(refusal: &SchedulerRefusal) -> DomainError {
    let lacks_topic =
        matches!(refusal, SchedulerRefusal::TooManyTopics { .. } | SchedulerRefusal::TooManyNamespaces { .. });
    if lacks_topic || matches!(refusal, SchedulerRefusal::Invalid { field: "entry", .. }) {
        return Refusal::no_room_for_triggers(refusal.to_string()).into();
    }
    Refusal::invalid("trigger", refusal.to_string()).into()
}
