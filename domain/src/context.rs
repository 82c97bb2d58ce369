//! What a domain sees and does while it applies a command: the scheduler's context, in one namespace.

use std::ops::ControlFlow;

use bytes::Bytes;
use prost::Message;
use scheduler::command::{Abort, Cancel, Drop, Reschedule, Schedule};
use scheduler::domain::{DomainContext, DomainError};
use scheduler::lane::Generation;
use scheduler::reply::{Receipt, Refusal as Refused, Reply};
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;
use scheduler::upgrade::{LEVEL_CONTROL, LEVEL_CORRECTED};

use crate::refusal::Refusal;
use crate::stored;

/// One command being applied in a namespace.
pub struct Context<'a, 'c, 's, 'o> {
    cx: &'a mut DomainContext<'c, 's, 'o>,
    namespace: &'a str,
    /// Movements of money so far.
    pub(crate) movements: u32,
    /// A dead letter is a fact that no rule can refuse: what cannot be scheduled then is left to a human.
    cannot_reject: bool,
    /// How much could not be scheduled.
    unscheduled: u32,
}

impl<'a, 'c, 's, 'o> Context<'a, 'c, 's, 'o> {
    /// Of this namespace.
    pub fn new(cx: &'a mut DomainContext<'c, 's, 'o>, namespace: &'a str) -> Self {
        Context { cx, namespace, movements: 0, cannot_reject: false, unscheduled: 0 }
    }

    /// To note a fact: where there is no room for a trigger, it is left out, and [`Context::take_unscheduled`] says so.
    pub(crate) fn for_dead_letter(cx: &'a mut DomainContext<'c, 's, 'o>, namespace: &'a str) -> Self {
        Context { cannot_reject: true, ..Context::new(cx, namespace) }
    }

    /// Whether a trigger was left out, since this was last asked.
    pub(crate) fn take_unscheduled(&mut self) -> bool {
        std::mem::take(&mut self.unscheduled) > 0
    }

    /// How many triggers were left out, since that was last taken.
    pub(crate) fn left_out(&self) -> u32 {
        self.unscheduled
    }

    /// The tenant.
    pub fn namespace(&self) -> &'a str {
        self.namespace
    }

    /// Replicated time.
    pub fn now(&self) -> Timestamp {
        self.cx.now()
    }

    /// Index of the entry.
    pub fn index(&self) -> u64 {
        self.cx.index()
    }

    /// The feature level in force.
    pub fn level(&self) -> u32 {
        self.cx.level()
    }

    /// Whether what was corrected after the first release is in force.
    pub(crate) fn is_corrected(&self) -> bool {
        self.level() >= LEVEL_CORRECTED
    }

    /// Returns whether feature level 3 is in force.
    pub(crate) fn has_control_level(&self) -> bool {
        self.level() >= LEVEL_CONTROL
    }

    /// A name or note of so many characters, as it is kept: whole if the edge has let it pass.
    pub(crate) fn truncate(&self, text: String, chars_max: usize) -> String {
        crate::text::cut(text, chars_max * if self.is_corrected() { crate::text::CODE_POINTS_PER_CHAR } else { 1 })
    }

    /// Number of what is made now, unique in the partition.
    pub fn generation(&self) -> Generation {
        self.cx.generation()
    }

    pub(crate) fn get<M: Message + Default>(&self, row: &'static str, key: &[u8]) -> Result<Option<M>, DomainError> {
        stored::of_value(row, self.cx.get(key)?)
    }

    pub(crate) fn raw(&self, key: &[u8]) -> Result<Option<Bytes>, DomainError> {
        self.cx.get(key)
    }

    pub(crate) fn put(&mut self, key: &[u8], record: &impl Message) -> Result<(), DomainError> {
        self.cx.put(key, stored::encode(record))
    }

    pub(crate) fn put_raw(&mut self, key: &[u8], value: &[u8]) -> Result<(), DomainError> {
        self.cx.put(key, value.to_vec())
    }

    pub(crate) fn delete(&mut self, key: &[u8]) -> Result<(), DomainError> {
        self.cx.delete(key)
    }

    pub(crate) fn add(&mut self, key: &[u8], delta: i64) -> Result<(), DomainError> {
        self.cx.add(key, delta)
    }

    pub(crate) fn changed(&mut self, id: &str) {
        self.cx.changed(self.namespace, id);
    }

    /// Schedules a trigger. The domains' own triggers are within every bound but one: a topic more than there is room for.
    /// Their ids hold the number of the command ([`Context::generation`]).
    pub(crate) fn schedule(&mut self, schedule: Schedule) -> Result<(), DomainError> {
        match self.cx.schedule_numbered(schedule)? {
            Ok(_) => Ok(()),
            Err(_) if self.cannot_reject => {
                self.unscheduled += 1;
                Ok(())
            }
            Err(refusal) => Err(scheduling_error(&refusal)),
        }
    }

    /// Schedules a trigger in a topic of the caller's, within the bounds that callers have.
    pub(crate) fn schedule_for_caller(&mut self, schedule: Schedule) -> Result<Receipt, DomainError> {
        match self.cx.schedule(schedule)? {
            Ok(Reply::Scheduled { receipt, .. }) => Ok(receipt),
            Ok(other) => Err(DomainError::Halt(format!("a trigger of a domain was answered {other:?}"))),
            Err(refusal) => Err(of_caller(&refusal)),
        }
    }

    /// Replaces such a trigger. `None`: it has fired or ended.
    pub(crate) fn replace_for_caller(&mut self, schedule: Schedule) -> Result<Option<Receipt>, DomainError> {
        match self.cx.replace(schedule)? {
            Ok(Reply::Existed { receipt, .. }) => Ok(Some(receipt)),
            Ok(other) => Err(DomainError::Halt(format!("a trigger of a domain was answered {other:?}"))),
            Err(Refused::NotFound | Refused::AlreadyFired(_) | Refused::AlreadyEnded(_)) => Ok(None),
            Err(refusal) => Err(of_caller(&refusal)),
        }
    }

    /// Schedules a trigger in a caller's topic, by the rules for callers. False: it was refused, and nothing happened.
    pub(crate) fn try_schedule(&mut self, schedule: Schedule) -> Result<bool, DomainError> {
        Ok(self.cx.schedule(schedule)?.is_ok())
    }

    /// As [`DomainContext::has_ended`].
    pub(crate) fn has_ended(&self, id: &str) -> Result<Option<bool>, DomainError> {
        self.cx.has_ended(self.namespace, id)
    }

    /// As [`DomainContext::is_dead_letter`].
    pub(crate) fn is_dead_letter(&self, id: &str) -> Result<bool, DomainError> {
        self.cx.is_dead_letter(self.namespace, id)
    }

    /// Drops a trigger from the dead letters, if it is there.
    pub(crate) fn drop_dead_letter(&mut self, id: &str) -> Result<(), DomainError> {
        let command = Drop { namespace: self.namespace.to_owned(), id: id.to_owned(), ..Drop::default() };
        let _ = self.cx.drop_dead_letter(command)?;
        Ok(())
    }

    /// Cancels a trigger: its receipt, or the one that says why it was too late.
    pub(crate) fn cancel(&mut self, id: &str) -> Result<Result<Receipt, Box<Receipt>>, DomainError> {
        let cancel = Cancel { namespace: self.namespace.to_owned(), id: id.to_owned(), ..Cancel::default() };
        decided(self.cx.cancel(cancel)?)
    }

    /// Cancels a trigger if it is still there to be cancelled.
    pub(crate) fn drop_trigger(&mut self, id: &str) -> Result<(), DomainError> {
        let cancel = Cancel { namespace: self.namespace.to_owned(), id: id.to_owned(), ..Cancel::default() };
        // Fired, ended, or past its retention: all the same.
        let _ = self.cx.cancel(cancel)?;
        Ok(())
    }

    /// Stops a trigger that has not ended, even if it has fired. Needs feature level 3.
    pub(crate) fn abort_trigger(&mut self, id: &str) -> Result<(), DomainError> {
        let _ = self.cx.abort(Abort { namespace: self.namespace.to_owned(), id: id.to_owned(), ..Abort::default() })?;
        Ok(())
    }

    /// Moves a trigger.
    pub(crate) fn reschedule(&mut self, reschedule: Reschedule) -> Result<Result<Receipt, Box<Receipt>>, DomainError> {
        decided(self.cx.reschedule(reschedule)?)
    }
}

/// So that what reads rows can be used in a command too.
impl Read for Context<'_, '_, '_, '_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.cx.get(key).map_err(unreadable)
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        self.cx.scan(from, to, visit).map_err(unreadable)
    }
}

/// Rows are never refused.
fn unreadable(error: DomainError) -> StoreError {
    match error {
        DomainError::Halt(reason) => StoreError(reason),
        DomainError::Refused(_) => StoreError("a row was refused".to_owned()),
    }
}

fn decided(answer: Result<Reply, Refused>) -> Result<Result<Receipt, Box<Receipt>>, DomainError> {
    match answer {
        Ok(Reply::Ended(receipt) | Reply::Moved(receipt)) => Ok(Ok(receipt)),
        Err(Refused::AlreadyFired(receipt) | Refused::AlreadyEnded(receipt)) => Ok(Err(Box::new(receipt))),
        Ok(other) => Err(DomainError::Halt(format!("a trigger of a domain was answered {other:?}"))),
        Err(refusal) => Err(scheduling_error(&refusal)),
    }
}

/// What the trigger of a caller is refused for. Trying again makes no room for its topic.
fn of_caller(refusal: &Refused) -> DomainError {
    match refusal {
        Refused::TooManyTopics { max } => {
            Refusal::named("TOO_MANY_TOPICS", refusal.to_string(), [crate::Detail::text("max", max)]).into()
        }
        _ => scheduling_error(refusal),
    }
}

/// What a trigger is refused for. The domains' own are within every bound but those of room: places in the entry, topics.
fn scheduling_error(refusal: &Refused) -> DomainError {
    if matches!(refusal, Refused::Invalid { field: "entry", .. } | Refused::TooManyTopics { .. }) {
        return Refusal::no_room(refusal.to_string()).into();
    }
    Refusal::invalid("trigger", refusal.to_string()).into()
}
