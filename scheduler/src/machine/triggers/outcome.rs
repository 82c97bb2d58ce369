//! Outcomes of single triggers: Complete, Retry and Fail from executors, and SkipLate and Skip, which dead-letter a
//! trigger without an attempt.

use bytes::Bytes;

use crate::command::{Complete, Fail, Report, Retry, Skip, SkipLate, Token};
use crate::keys::{self, IdHash};
use crate::lane::{Class, LaneId, Position};
use crate::machine::retry;
use crate::planted::{self, Bug};
use crate::record::{History, IdRecord, Progress, Stage, Trigger, corrupt};
use crate::reply::{Fired, Outcome, Receipt, Refusal, Reply};
use crate::state::trigger_state::{self, TriggerState, first_fired};
use crate::time::{Delay, Timestamp};
use crate::upgrade::{LEVEL_0_3, LEVEL_0_4};

use crate::machine::campaigns::Count;
use crate::machine::context::{Found, keep_origin};
use crate::machine::{ApplyContext, SNOOZES_MAX, Stop, check};

/// The details of a failed attempt.
struct Failure {
    error: String,
    executor: String,
    token: Option<Token>,
    /// Number of failed attempts, including this one.
    attempt: u32,
    /// See [`Progress::no_effect`].
    no_effect: bool,
}

impl Failure {
    /// Describes a trigger that is dead-lettered without an attempt.
    fn without_attempt(error: &str) -> Failure {
        Failure { error: error.to_owned(), executor: String::new(), token: None, attempt: 0, no_effect: false }
    }
}

/// A fired trigger as stored, before its outcome is written.
struct Attempted {
    id: String,
    trigger: Trigger,
    first: First,
    /// Number of failed attempts so far.
    failed: u32,
    snoozes: u32,
    expired_leases: u32,
}

/// The lane, due time and firing of a trigger's first attempt. Receipts show these, however many attempts follow.
#[derive(Clone, Copy)]
struct First {
    lane: LaneId,
    due: Timestamp,
    fired: Fired,
}

impl First {
    /// Reads them from a trigger that has had no outcome yet.
    fn of(record: &IdRecord, fired: Fired) -> First {
        First { lane: record.lane, due: record.position.due, fired }
    }
}

impl ApplyContext<'_, '_> {
    /// Completes one trigger. The first success of a generation wins, regardless of its token.
    pub(crate) fn complete(&mut self, command: Complete, hash: Option<IdHash>) -> Result<Reply, Stop> {
        let report = check::report(command.report)?;
        let output = if self.level >= LEVEL_0_4 { command.output } else { Bytes::new() };
        check::output(&output)?;
        let hash = hash.unwrap_or_else(|| IdHash::of(&report.namespace, &report.id));
        let found = self.lookup(hash)?.ok_or(Refusal::NotFound)?;
        if found.record.position.generation.number() != report.generation {
            return Ok(Reply::Superseded);
        }
        match found.state {
            TriggerState::Scheduled => return Err(not_fired()),
            TriggerState::Completed(_) | TriggerState::Dead | TriggerState::Ended => {
                return Ok(Reply::AlreadyDecided(self.receipt(&found)?));
            }
            TriggerState::Fired(_) | TriggerState::Retrying => {}
        }
        let first = match found.state {
            // The trigger's row is not needed. Skipping the read matters, because this is the most common command under
            // load.
            TriggerState::Fired(fired) => First::of(&found.record, fired),
            _ => self.attempted(&found)?.first,
        };
        let receipt = Receipt {
            log_index: self.index,
            generation: found.record.position.generation,
            due: first.due,
            fired: Some(first.fired),
            outcome: Outcome::Completed,
            decided: self.now,
            executor: report.executor,
            attempt: report.attempt,
            token: report.token,
        };
        self.overlay.add(&keys::done(first.lane), 1);
        self.end(found.hash, &report.id, found.record, first.lane, &receipt, History { output, ..History::default() })?;
        self.changed(&report.namespace, &report.id);
        Ok(Reply::Decided(receipt))
    }

    /// Records a failed attempt. The trigger moves to a retry lane, or to the dead letters after its last attempt. A
    /// snooze moves it to a retry lane without using an attempt.
    pub(crate) fn retry(&mut self, command: Retry) -> Result<Reply, Stop> {
        let report = check::report(command.report)?;
        check::retry_after(command.retry_after_ms)?;
        let found = match self.awaited(&report)? {
            Ok(found) => found,
            Err(reply) => return Ok(reply),
        };
        let mut attempted = self.attempted(&found)?;
        let snoozes = command.snooze && self.level >= LEVEL_0_3 && attempted.snoozes < SNOOZES_MAX;
        attempted.snoozes += u32::from(snoozes);
        attempted.expired_leases += u32::from(command.lease_expired && self.level >= LEVEL_0_3);
        let topic = self.topic_of(attempted.first.lane)?;
        let policy = topic.settings.retry.as_ref().ok_or_else(|| corrupt("topic"))?;
        let policy = retry::effective(attempted.trigger.retry.as_ref(), policy, self.level);
        let error = match (command.error.is_empty(), command.lease_expired) {
            (true, true) => "lease expired".to_owned(),
            _ => check::kept_error(command.error),
        };
        let no_effect = command.no_effect && self.level >= LEVEL_0_4;
        let attempt = if snoozes && !planted::is(Bug::SnoozeUsesAttempt) { attempted.failed } else { report.attempt };
        let failure = Failure { error, executor: report.executor, token: report.token, attempt, no_effect };
        if !snoozes && report.attempt >= policy.max_attempts {
            return self.move_to_dead_lane(&report.namespace, found, attempted, failure).map(Reply::Decided);
        }
        let (generation, asked) = (found.record.position.generation, Delay::from_millis(command.retry_after_ms));
        let delay = match command.retry_after_ms {
            _ if command.at_least && self.level >= LEVEL_0_4 => {
                let throttles = if snoozes { attempted.snoozes } else { 0 };
                retry::backoff(&policy, generation, retry::step(report.attempt, throttles)).max(asked)
            }
            0 => retry::backoff(&policy, generation, report.attempt),
            _ => asked,
        };
        let not_before = if command.at_once && snoozes && self.level >= LEVEL_0_4 {
            let lane = attempted.first.lane;
            self.earliest_retry(LaneId::new(lane.topic(), lane.class().of_retries()), generation)
        } else {
            self.now.after(delay)
        };
        self.move_after_failure(&report.namespace, found, attempted, failure, Stage::Retry, not_before)
            .map(Reply::Decided)
    }

    /// Dead-letters a trigger after a permanent failure.
    pub(crate) fn fail(&mut self, command: Fail) -> Result<Reply, Stop> {
        let report = check::report(command.report)?;
        let found = match self.awaited(&report)? {
            Ok(found) => found,
            Err(reply) => return Ok(reply),
        };
        let attempted = self.attempted(&found)?;
        let error = check::kept_error(command.error);
        let (executor, token, attempt) = (report.executor, report.token, report.attempt);
        let failure = Failure { error, executor, token, attempt, no_effect: false };
        self.move_to_dead_lane(&report.namespace, found, attempted, failure).map(Reply::Decided)
    }

    /// Dead-letters a fired trigger that was not delivered within its late policy.
    pub(crate) fn skip_late(&mut self, command: SkipLate) -> Result<Reply, Stop> {
        let found = self.find(&command.namespace, &command.id)?;
        super::cancel::expect(&found.record, command.generation)?;
        match found.state {
            TriggerState::Fired(_) => {}
            TriggerState::Scheduled => return Err(not_fired()),
            TriggerState::Retrying => return Err(Refusal::AlreadyFired(self.receipt(&found)?).into()),
            _ => return Err(Refusal::AlreadyEnded(self.receipt(&found)?).into()),
        }
        let attempted = self.attempted(&found)?;
        let skip = attempted.trigger.skip_when_later_ms;
        let late_ms = self.now.since(attempted.first.due).as_millis().saturating_add(attempted.trigger.blocked_ms);
        if skip == 0 || late_ms <= skip {
            let expected = "of a trigger that is later than its policy allows";
            return Err(Refusal::Invalid { field: "generation", expected }.into());
        }
        let failure = Failure::without_attempt("too late");
        self.move_to_dead_lane(&command.namespace, found, attempted, failure).map(Reply::Ended)
    }

    /// Dead-letters a trigger that is due in a paused topic. If the pause held it back, it counts as fired by this
    /// entry.
    pub(crate) fn skip(&mut self, command: Skip) -> Result<Reply, Stop> {
        let mut found = self.find(&command.namespace, &command.id)?;
        super::cancel::expect(&found.record, command.generation)?;
        match found.state {
            TriggerState::Fired(_) | TriggerState::Retrying => {}
            TriggerState::Scheduled if found.record.position.due > self.now || found.record.stage == Stage::Blocked => {
                return Err(not_fired());
            }
            TriggerState::Scheduled => found.state = TriggerState::Fired(Fired { time: self.now, index: self.index }),
            _ => return Err(Refusal::AlreadyEnded(self.receipt(&found)?).into()),
        }
        if !self.topic_of(found.record.lane)?.is_paused() {
            return Err(Refusal::Invalid { field: "topic", expected: "paused" }.into());
        }
        let attempted = self.attempted(&found)?;
        let failure = Failure::without_attempt("skipped by an operator");
        self.move_to_dead_lane(&command.namespace, found, attempted, failure).map(Reply::Ended)
    }

    /// Finds the trigger if the report is about its current attempt. Otherwise returns the reply as the inner `Err`.
    fn awaited(&self, report: &Report) -> Result<Result<Found, Reply>, Stop> {
        let found = self.find(&report.namespace, &report.id)?;
        let position = found.record.position;
        if position.generation.number() != report.generation {
            return Ok(Err(Reply::Superseded));
        }
        let failed = match &found.state {
            TriggerState::Scheduled => return Err(not_fired()),
            TriggerState::Completed(_) | TriggerState::Dead | TriggerState::Ended => {
                return Ok(Err(Reply::AlreadyDecided(self.receipt(&found)?)));
            }
            TriggerState::Fired(_) => 0,
            TriggerState::Retrying => {
                let (_, trigger) = self.row(&found.record)?;
                let progress = trigger_state::progress(&trigger)?;
                // After a snooze, several deliveries have the same attempt number, and only the token distinguishes
                // them.
                let is_snoozed = progress.snoozes > 0;
                if (is_snoozed || progress.attempt == report.attempt) && progress.token == report.token {
                    return Ok(Err(Reply::AlreadyDecided(self.receipt(&found)?)));
                }
                if is_snoozed && report.token < progress.token {
                    return Ok(Err(Reply::Superseded));
                }
                if !self.topics.lane(found.record.lane).has_fired(position, self.now) {
                    return Ok(Err(Reply::Superseded));
                }
                progress.attempt
            }
        };
        let awaited = report.attempt == failed.saturating_add(1) || planted::is(Bug::AcceptsOldAttempts);
        Ok(if awaited { Ok(found) } else { Err(Reply::Superseded) })
    }

    /// Returns the lane in which a fired trigger had its first attempt.
    pub(crate) fn first_lane(&self, found: &Found) -> Result<LaneId, Stop> {
        Ok(self.attempted(found)?.first.lane)
    }

    fn attempted(&self, found: &Found) -> Result<Attempted, Stop> {
        let record = &found.record;
        let (id, trigger) = self.row(record)?;
        if let TriggerState::Fired(fired) = found.state {
            return Ok(Attempted {
                id,
                trigger,
                first: First::of(record, fired),
                failed: 0,
                snoozes: 0,
                expired_leases: 0,
            });
        }
        let progress = trigger_state::progress(&trigger)?;
        let class = Class::first_attempt(progress.class).ok_or_else(|| corrupt("trigger"))?;
        let first = First {
            lane: LaneId::new(record.lane.topic(), class),
            due: Timestamp::from_millis(progress.due),
            fired: first_fired(progress),
        };
        let (failed, snoozes, expired_leases) = (progress.attempt, progress.snoozes, progress.expired_leases);
        Ok(Attempted { id, trigger, first, failed, snoozes, expired_leases })
    }

    fn move_to_dead_lane(
        &mut self,
        namespace: &str,
        found: Found,
        attempted: Attempted,
        failure: Failure,
    ) -> Result<Receipt, Stop> {
        let now = self.now;
        self.move_after_failure(namespace, found, attempted, failure, Stage::Dead, now)
    }

    /// Moves a trigger to its topic's retry or dead lane.
    fn move_after_failure(
        &mut self,
        namespace: &str,
        found: Found,
        attempted: Attempted,
        failure: Failure,
        stage: Stage,
        due: Timestamp,
    ) -> Result<Receipt, Stop> {
        let Attempted { id, mut trigger, first, failed, snoozes, expired_leases } = attempted;
        let First { lane, due: first_due, fired } = first;
        let mut record = found.record;
        keep_origin(&mut record, first_due);
        if let Some(links) = &trigger.links {
            self.fail_links(namespace, &id, links, stage)?;
        }
        if stage == Stage::Dead {
            self.recount(lane, &trigger, Some(Count::Waiting), Count::Dead);
        }
        self.remove_row(record.lane, record.position);
        let progress = Progress {
            class: lane.class() as u32,
            due: first_due.as_millis(),
            fired_time: fired.time.as_millis(),
            fired_index: fired.index,
            attempt: failure.attempt.max(failed),
            error: failure.error,
            executor: failure.executor,
            token: failure.token,
            decided: self.now.as_millis(),
            log_index: self.index,
            snoozes,
            expired_leases,
            no_effect: failure.no_effect,
        };
        let (class, outcome) = match stage {
            Stage::Dead => (Class::Dead, Outcome::DeadLettered),
            _ if self.level >= LEVEL_0_4 => (lane.class().of_retries(), Outcome::Retrying),
            _ => (Class::Retry, Outcome::Retrying),
        };
        record.stage = stage;
        record.lane = LaneId::new(lane.topic(), class);
        record.position = Position { due, generation: record.position.generation };
        let receipt = trigger_state::progress_receipt(record.position, &progress, outcome);
        trigger.progress = Some(progress);
        self.hold_with_topic(record.lane)?;
        self.insert_row(record.lane, record.position, &id, &trigger);
        self.put_id(found.hash, &record);
        self.changed(namespace, &id);
        Ok(receipt)
    }
}

fn not_fired() -> Stop {
    Refusal::Invalid { field: "generation", expected: "of a trigger that has fired" }.into()
}
