//! Stops handlers, and waits until they have ended.
//!
//! A handler may outlive its [`Action::Abort`]: it may block a thread, or its command may still be exiting. Until the
//! engine's caller confirms its end, it counts towards the concurrency limit, and no other delivery of its trigger
//! starts. After [`ABORTED_HANDLER_WAIT_MAX`] the engine abandons it, so that no capacity is lost for good.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use proto::v1::{Delivery, SnoozeCause, delivery_outcome};

use super::lease::Expiry;
use super::{AbortCause, Action, Engine, Incident, WorkId};
use crate::outcome::{INTERRUPTED_REASON, Outcome, SNOOZE_DELAY_MIN, snooze_report};

/// The longest wait for an aborted handler. It exceeds the time that a command has between SIGTERM and SIGKILL.
pub(crate) const ABORTED_HANDLER_WAIT_MAX: Duration = Duration::from_secs(10);
/// The delay of work whose lease could not be extended. It lets the aborted handler end first.
const UNEXTENDED_LEASE_SNOOZE: Duration = Duration::from_secs(1);

/// The handlers that were aborted and may still be running.
#[derive(Debug, Default)]
pub(super) struct StoppingHandlers {
    /// The delivery of each handler, and the time at which the handler is abandoned.
    handlers: HashMap<WorkId, (Arc<Delivery>, Duration)>,
    deadlines: BTreeSet<(Duration, WorkId)>,
    /// The number of handlers for each trigger id. The generation is ignored, because requeueing a dead letter changes
    /// it.
    count_by_trigger: HashMap<String, usize>,
}

impl StoppingHandlers {
    pub fn len(&self) -> usize {
        self.handlers.len()
    }

    pub fn is_empty(&self) -> bool {
        self.handlers.is_empty()
    }

    pub fn has_trigger(&self, id: &str) -> bool {
        self.count_by_trigger.contains_key(id)
    }

    /// Returns the time at which the next handler is abandoned.
    pub fn wake_at(&self) -> Option<Duration> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    fn insert(&mut self, work: WorkId, delivery: Arc<Delivery>, abandon_at: Duration) {
        *self.count_by_trigger.entry(delivery.id.clone()).or_default() += 1;
        self.deadlines.insert((abandon_at, work));
        self.handlers.insert(work, (delivery, abandon_at));
    }

    fn remove(&mut self, work: WorkId) -> Option<Arc<Delivery>> {
        let (delivery, abandon_at) = self.handlers.remove(&work)?;
        self.deadlines.remove(&(abandon_at, work));
        match self.count_by_trigger.get_mut(&delivery.id) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(self.count_by_trigger.remove(&delivery.id)),
        }
        Some(delivery)
    }
}

impl Engine {
    /// Makes the engine wait for [`Engine::stopped`] after each [`Action::Abort`], for at most 10 s. Meanwhile the
    /// handler counts towards the concurrency limit, and its trigger does not start again. By default, the engine
    /// assumes that an aborted handler ends at once.
    #[must_use]
    pub fn with_confirmed_aborts(self) -> Self {
        Engine { confirms_aborts: true, ..self }
    }

    /// Ends a drain (a graceful shutdown) early, or begins one that ends at once. All running handlers are aborted, and
    /// their work is reported as interrupted, which uses no attempt. A handler that returns before [`Engine::stopped`]
    /// keeps its own outcome.
    pub fn interrupt(&mut self, now: Duration, actions: &mut Vec<Action>) {
        self.begin_drain(now, actions);
        let running = self.held_work.running();
        for (work, delivery) in &running {
            self.abort_handler(now, *work, delivery, AbortCause::Shutdown, actions);
        }
        self.has_aborted_all_handlers = true;
        if !self.confirms_aborts {
            running.into_iter().for_each(|(work, _)| self.finish_work(now, work, interrupted_by_shutdown_outcome()));
        }
    }

    /// Records that a handler has ended after its [`Action::Abort`]. See [`Engine::with_confirmed_aborts`].
    pub fn stopped(&mut self, now: Duration, work: WorkId) {
        if self.stopping_handlers.remove(work).is_some() {
            // This reports only work that `interrupt` aborted. Other aborted work is no longer held, and is ignored:
            // its outcome was already reported, or its lease was lost.
            self.finish_work(now, work, interrupted_by_shutdown_outcome());
            self.held_work.requeue_work_awaiting_earlier_handler();
        }
    }

    /// Returns whether any handler runs or is being stopped.
    pub(crate) fn has_active_handlers(&self) -> bool {
        let (running, _) = self.held_work.running_and_waiting_counts();
        running > 0 || !self.stopping_handlers.is_empty()
    }

    /// Returns the time by which every running handler has reached its time limit. For a handler without one, its first
    /// lease counts instead.
    pub(crate) fn last_expected_end(&self) -> Option<Duration> {
        self.held_work.last_expected_end()
    }

    /// Aborts a running handler, unless an interruption has already done so.
    pub(super) fn abort_handler(
        &mut self,
        now: Duration,
        work: WorkId,
        delivery: &Arc<Delivery>,
        cause: AbortCause,
        actions: &mut Vec<Action>,
    ) {
        if self.has_aborted_all_handlers {
            return;
        }
        actions.push(Action::Abort { work, cause });
        if self.confirms_aborts {
            self.stopping_handlers.insert(work, delivery.clone(), now.saturating_add(ABORTED_HANDLER_WAIT_MAX));
        }
    }

    /// Returns the report of a handler whose time is up. A missing extension is not the job's fault, so it uses no
    /// attempt.
    pub(super) fn report_of_expiry(&mut self, delivery: &Arc<Delivery>, expiry: Expiry) -> delivery_outcome::Outcome {
        match expiry {
            Expiry::TimeLimit(time_limit) => Outcome::retry(time_limit.error()).into_proto(),
            Expiry::NotExtended { length } => {
                self.record_incident(delivery, || Incident::LeaseNotExtended);
                let reason = format!("its lease of {} s could not be extended in time", length.as_secs_f64());
                snooze_report(UNEXTENDED_LEASE_SNOOZE, reason, SnoozeCause::Unspecified)
            }
        }
    }

    /// Stops waiting for the handlers that have not ended in time.
    pub(super) fn abandon_overdue_handlers(&mut self, now: Duration) {
        while let Some(&(abandon_at, work)) = self.stopping_handlers.deadlines.first()
            && abandon_at <= now
        {
            let (delivery, _) = self.stopping_handlers.handlers[&work].clone();
            self.record_incident(&delivery, || Incident::Abandoned);
            self.stopped(now, work);
        }
    }
}

/// Returns the outcome of work that a shutdown has interrupted: a snooze, which asks for another delivery without using
/// an attempt.
pub(super) fn interrupted_by_shutdown_outcome() -> delivery_outcome::Outcome {
    snooze_report(SNOOZE_DELAY_MIN, INTERRUPTED_REASON.to_owned(), SnoozeCause::Interrupted)
}
