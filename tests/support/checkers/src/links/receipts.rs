//! Checks links by the receipts and deliveries of a run that has settled.
//!
//! Linked triggers are in one partition, so their log indexes and fencing tokens can be compared. The workload must not
//! requeue, reschedule or cancel a linked trigger, or let one wait for a dead letter. The triggers of a key must have
//! one limit, and no other obstacle or due time.

use std::collections::BTreeMap;

use proto::v1::{self, TriggerState};

use super::{GOES_ON, LIMIT, WAITS, counts, output, result};
use crate::convert::token;
use crate::history::Key;
use crate::promise::Violation;

/// The records of one trigger.
#[derive(Clone, Debug, Default)]
pub struct Life {
    pub request: v1::ScheduleRequest,
    pub deliveries: Vec<v1::Delivery>,
    /// The response to a Get at the end of the run.
    pub end: v1::Trigger,
}

impl Life {
    /// Returns the index of the entry that fired it, or 0.
    fn fired(&self) -> u64 {
        self.end.receipt.as_ref().map_or(0, |receipt| receipt.fired_index)
    }

    fn has_ended(&self) -> bool {
        !matches!(self.end.state(), TriggerState::Scheduled | TriggerState::Fired)
    }

    /// Returns whether it ended before the other fired, and with a lower token than any delivery of the other.
    fn precedes(&self, other: &Life) -> bool {
        self.end.receipt.as_ref().is_some_and(|receipt| {
            let is_later = |delivery: &v1::Delivery| token(delivery.token.as_ref()) > token(receipt.token.as_ref());
            self.has_ended() && receipt.log_index <= other.fired() && other.deliveries.iter().all(is_later)
        })
    }

    /// Returns whether its first attempt may have failed, or been snoozed, before the other fired. The records do not
    /// have the index of that entry, but a first attempt that was delivered after the other had not ended by then.
    fn may_have_failed_before(&self, other: &Life) -> bool {
        let is_first_attempt = |delivery: &v1::Delivery| delivery.attempt <= 1 && delivery.snoozes() == 0;
        let follows_other = |delivery: &v1::Delivery| {
            other.deliveries.iter().any(|sent| token(sent.token.as_ref()) < token(delivery.token.as_ref()))
        };
        let was_retried = self.end.receipt.as_ref().is_some_and(|receipt| receipt.attempt > 1)
            || !self.deliveries.iter().all(is_first_attempt);
        was_retried && !self.deliveries.iter().any(|delivery| is_first_attempt(delivery) && follows_other(delivery))
    }
}

/// Checks the triggers, which must be in the order of their arrival.
#[must_use]
pub fn check(lives: &[Life]) -> Vec<Violation> {
    let by_id: BTreeMap<&str, &Life> = lives.iter().map(|life| (life.request.id.as_str(), life)).collect();
    let (mut children, mut keys) = (BTreeMap::<&str, Vec<&Life>>::new(), BTreeMap::<&str, Vec<&Life>>::new());
    lives.iter().for_each(|life| children.entry(&life.request.parent).or_default().push(life));
    let mut violations = Vec::new();
    for life in lives {
        let Life { request, deliveries, end } = life;
        let mut require = |holds: bool, promise, problem: &str| {
            if !holds {
                let trigger = Key::new(&request.namespace, &request.id);
                violations.push(Violation { promise, trigger, detail: format!("{problem}: {life:?}") });
            }
        };
        require(life.has_ended(), GOES_ON, "it has not ended");
        let decided = end.receipt.as_ref().filter(|_| end.state() == TriggerState::Completed);
        let expected = decided.map(|receipt| output(&request.id, token(receipt.token.as_ref())));
        require(end.output == expected.unwrap_or_default(), WAITS, "its output is not that of the accepted success");

        let dependencies: Vec<&Life> = request.depends_on.iter().map(|id| by_id[id.as_str()]).collect();
        let has_failed = |other: &&Life| other.has_ended() && other.end.state() != TriggerState::Completed;
        let is_doomed = !request.ignore_failed_dependencies && dependencies.iter().any(has_failed);
        let is_cancelled = end.state() == TriggerState::Cancelled;
        require(dependencies.is_empty() || is_doomed == is_cancelled, WAITS, "its state contradicts its dependencies");
        if life.fired() == 0 && deliveries.is_empty() {
            continue;
        }
        let children = children.get(request.id.as_str()).map_or(&[][..], Vec::as_slice);
        require(dependencies.iter().chain(children).all(|other| other.precedes(life)), WAITS, "it fired too early");
        let results = dependencies.iter().map(|on| result(&on.request.id, on.end.state(), on.end.output.to_vec()));
        let child_counts = request.children.map(|_| counts(true, children.iter().map(|child| child.end.state())));
        let results: Vec<_> = results.collect();
        let is_true = |sent: &v1::Delivery| sent.dependencies == results && sent.child_counts == child_counts;
        require(deliveries.iter().all(is_true), WAITS, "it received wrong results");

        if let Some(concurrency) = &request.concurrency {
            let earlier = keys.entry(&concurrency.key).or_default();
            // In a key with several slots, a failure frees the slot. The model checks the slots of the retries.
            let failure_frees_slot = concurrency.limit > 1 && !concurrency.strict;
            let has_left =
                |other: &Life| other.precedes(life) || failure_frees_slot && other.may_have_failed_before(life);
            let holders = earlier.iter().filter(|other| !has_left(other)).count();
            require(holders < concurrency.limit.max(1) as usize, LIMIT, "it fired without a free slot");
            require(earlier.iter().all(|other| other.fired() <= life.fired()), LIMIT, "it passed an earlier trigger");
            earlier.push(life);
        }
    }
    violations
}
