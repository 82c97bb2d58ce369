//! A slow but obviously correct model of the state machine. Each trigger is one value in a map, and advancing time
//! visits all of them. Request ids and business commands are left to the scripts.

mod campaigns;
mod history;
mod lanes;

use std::collections::BTreeMap;

use scheduler::command::*;
use scheduler::lane::{Class, Generation, Position};
use scheduler::machine::retry;
use scheduler::record::campaign::Campaign;
use scheduler::reply::{FiringEntry, Receipt, Refusal, Reply, TriggerStatus};
use scheduler::time::Timestamp;

#[derive(Clone, Debug, PartialEq)]
pub enum State {
    Scheduled,
    Fired(FiringEntry),
    /// An attempt failed. `ready` is set once the retry may be delivered.
    Retrying {
        failure: Receipt,
        ready: bool,
    },
    Dead {
        failure: Receipt,
    },
    Ended {
        receipt: Receipt,
        visible_until: u64,
    },
}

#[derive(Clone, Debug)]
pub struct Trigger {
    pub topic: usize,
    pub class: Class,
    pub due: u64,
    pub generation: Generation,
    pub version_at: u64,
    pub first: Receipt,
    pub fingerprint: u64,
    /// The fingerprint and receipt of the latest replacement.
    pub replacement: Option<(u64, Receipt)>,
    pub skip: u64,
    /// The time from which `skip` counts.
    pub requested_due: u64,
    pub was_requeued: bool,
    pub campaign: Option<String>,
    /// The failures while its topic kept history.
    pub failures: Vec<Receipt>,
    /// The levels that its topic has had since it ended.
    pub levels_since_end: Vec<HistoryLevel>,
    pub state: State,
    /// The lane class and position of its row.
    pub place: (Class, Position),
}

#[derive(Clone, Debug)]
pub struct Topic {
    pub settings: TopicSettings,
    pub version: u64,
    pub deleted: bool,
    pub floors: [Position; Class::COUNT],
    /// The released mark of each lane, while the topic is paused or rate-limited.
    pub released: [Position; Class::COUNT],
}

#[derive(Clone, Debug, Default)]
pub struct Model {
    pub now: u64,
    pub index: u64,
    pub ids: BTreeMap<String, Trigger>,
    /// Names in order of first use.
    pub topics: Vec<(String, Topic)>,
    pub completed: BTreeMap<usize, u64>,
    campaigns: BTreeMap<(usize, String), Campaign>,
}

type Answer = Result<Reply, Refusal>;

fn ms(ms: u64) -> Timestamp {
    Timestamp::from_millis(ms)
}

fn default_settings() -> TopicSettings {
    let retry = RetryPolicy {
        max_attempts: 36,
        initial_backoff_ms: 1_000,
        max_backoff_ms: 3_600_000,
        multiplier_percent: 200,
        jitter_percent_plus_one: 21,
    };
    TopicSettings { lease_ms: 30_000, retry: Some(retry), retention_ms: 7 * 86_400_000, ..TopicSettings::default() }
}

fn invalid() -> Refusal {
    Refusal::Invalid { field: "", expected: "" }
}

/// Removes the texts from `Invalid` rejections, so that they are not compared.
pub fn plain(reply: Reply) -> Reply {
    match reply {
        Reply::Refused(Refusal::Invalid { .. }) => Reply::Refused(invalid()),
        Reply::Refused(Refusal::Operation { index, refusal }) if matches!(*refusal, Refusal::Invalid { .. }) => {
            Reply::Refused(Refusal::Operation { index, refusal: Box::new(invalid()) })
        }
        reply => reply,
    }
}

impl Topic {
    fn held(&self) -> bool {
        self.settings.paused || self.settings.rate_milli_per_second > 0
    }
}

impl Trigger {
    pub fn receipt(&self) -> Receipt {
        let scheduled = Receipt {
            log_index: self.generation.log_index(),
            generation: self.generation,
            due: ms(self.due),
            fired: None,
            outcome: TriggerStatus::Scheduled,
            decided_at: ms(self.version_at),
            executor: String::new(),
            attempt: 0,
            fencing_token: None,
            delivered_at: None,
        };
        match &self.state {
            State::Scheduled => scheduled,
            State::Fired(fired) => Receipt {
                log_index: fired.index,
                fired: Some(*fired),
                outcome: TriggerStatus::Fired,
                decided_at: fired.time,
                ..scheduled
            },
            State::Retrying { failure, .. } | State::Dead { failure } => failure.clone(),
            State::Ended { receipt, .. } => receipt.clone(),
        }
    }

    fn fired(&self) -> Option<FiringEntry> {
        match &self.state {
            State::Fired(fired) => Some(*fired),
            State::Retrying { failure, .. } | State::Dead { failure } => failure.fired,
            _ => None,
        }
    }

    pub fn failed(&self) -> u32 {
        match &self.state {
            State::Retrying { failure, .. } | State::Dead { failure } => failure.attempt,
            _ => 0,
        }
    }
}

impl Model {
    /// Applies an entry.
    pub fn entry(&mut self, time: u64, commands: &[CommandKind]) -> Vec<Reply> {
        self.now = time;
        self.index += 1;
        self.campaigns.retain(|_, campaign| campaign.visible_until.is_none_or(|until| until > time));
        self.settle();
        let mut replies = Vec::new();
        let mut place = 0;
        for command in commands {
            let generation = Generation::new(self.index, place);
            let reply = self.command(command, generation).unwrap_or_else(Reply::Refused);
            place += if let Reply::Transacted { replies, .. } = &reply { replies.len() } else { 1 };
            replies.push(plain(reply));
            self.record_history_levels();
            self.settle();
        }
        self.count_campaigns();
        replies
    }

    /// Fires everything that is due and not held.
    fn settle(&mut self) {
        let fired = FiringEntry { time: ms(self.now), index: self.index };
        for trigger in self.ids.values_mut() {
            let topic = &self.topics[trigger.topic].1;
            let (class, position) = trigger.place;
            let released = !topic.held() || position <= topic.released[class as usize];
            if position.due.as_millis() <= self.now && released {
                match &mut trigger.state {
                    State::Scheduled => trigger.state = State::Fired(fired),
                    State::Retrying { ready, .. } => *ready = true,
                    _ => {}
                }
            }
        }
    }

    /// Returns the trigger, unless its retention has passed.
    pub fn get(&self, id: &str) -> Option<&Trigger> {
        let trigger = self.ids.get(id)?;
        match trigger.state {
            State::Ended { visible_until, .. } if visible_until <= self.now => None,
            _ => Some(trigger),
        }
    }

    fn topic(&mut self, name: &str) -> usize {
        if let Some(number) = self.topics.iter().position(|(own, _)| own == name) {
            self.topics[number].1.deleted = false;
            return number;
        }
        let (settings, floors, released) = (default_settings(), Default::default(), Default::default());
        let topic = Topic { settings, version: 0, deleted: false, floors, released };
        self.topics.push((name.to_owned(), topic));
        self.topics.len() - 1
    }

    fn due(&self, when: Option<When>) -> Result<u64, Refusal> {
        let due = match when.ok_or(invalid())? {
            When::At(due) => due,
            When::After(delay) => self.now.saturating_add(delay),
        };
        let horizon = self.now + 3_653 * 86_400_000;
        if due > horizon {
            return Err(Refusal::BeyondHorizon { due: ms(due), horizon: ms(horizon) });
        }
        Ok(due.max(self.now))
    }

    fn requested_due(&self, when: Option<When>) -> u64 {
        match when.unwrap() {
            When::At(due) => due,
            When::After(delay) => self.now.saturating_add(delay),
        }
    }

    fn is_too_late(&self, trigger: &Trigger, time: u64) -> bool {
        let lateness = if trigger.skip > 0 { trigger.skip } else { self.topics[trigger.topic].1.settings.deadline_ms };
        lateness > 0 && time > trigger.requested_due + lateness
    }

    fn command(&mut self, command: &CommandKind, generation: Generation) -> Answer {
        match command {
            CommandKind::Schedule(command) => self.schedule(command, generation),
            CommandKind::Cancel(command) => {
                let trigger = self.unfired(&command.id, command.expected_generation)?;
                self.end(&command.id, trigger, TriggerStatus::Cancelled, None).map(Reply::Ended)
            }
            CommandKind::Reschedule(command) => {
                let trigger = self.unfired(&command.id, command.expected_generation)?;
                let due = self.due(command.when)?;
                let requested_due = self.requested_due(command.when);
                self.version(&command.id, Trigger { requested_due, ..trigger }, due, generation)
            }
            CommandKind::RunNow(command) => {
                let trigger = self.unfired(&command.id, command.expected_generation)?;
                self.version(&command.id, Trigger { requested_due: self.now, ..trigger }, self.now, generation)
            }
            CommandKind::Complete(command) => self.complete(command.delivery.as_ref().unwrap()),
            CommandKind::Retry(command) => {
                let report = command.delivery.as_ref().unwrap();
                let Some(trigger) = self.awaiting(report)? else { return self.not_awaited(report) };
                let policy = self.topics[trigger.topic].1.settings.retry.unwrap();
                let delay = retry::backoff(&policy, trigger.generation, report.attempt).as_millis();
                if report.attempt >= policy.max_attempts || self.is_too_late(&trigger, self.now + delay) {
                    return self.fail(report, trigger, Class::Dead, self.now).map(Reply::OutcomeDecided);
                }
                let class = trigger.class.retry_class();
                self.fail(report, trigger, class, self.now + delay).map(Reply::OutcomeDecided)
            }
            CommandKind::Fail(command) => {
                let report = command.delivery.as_ref().unwrap();
                let Some(trigger) = self.awaiting(report)? else { return self.not_awaited(report) };
                self.fail(report, trigger, Class::Dead, self.now).map(Reply::OutcomeDecided)
            }
            CommandKind::SkipLate(command) => {
                let trigger = self.get(&command.id).cloned().ok_or(Refusal::NotFound)?;
                expect(&trigger, command.generation)?;
                match trigger.state {
                    State::Scheduled => return Err(invalid()),
                    State::Fired(_) | State::Retrying { .. } => {}
                    _ => return Err(Refusal::AlreadyEnded(trigger.receipt())),
                }
                if !self.is_too_late(&trigger, self.now) {
                    return Err(invalid());
                }
                if trigger.failed() == 0 && !trigger.was_requeued {
                    let reply = self.abort(&Abort { id: command.id.clone(), ..Abort::default() })?;
                    return Ok(Reply::Ended(crate::machine::harness::receipt(&reply).clone()));
                }
                let report = DeliveryRef { id: command.id.clone(), ..DeliveryRef::default() };
                self.fail(&report, trigger, Class::Dead, self.now).map(Reply::Ended)
            }
            CommandKind::CompleteRun(command) => self.complete_run(command),
            CommandKind::RaiseFloor(command) => self.raise_floor(command, generation),
            CommandKind::ClearCompleted(command) => {
                let (_, class) = self.lane(command.lane)?;
                let to = Position { due: ms(command.due), generation: Generation::from_number(command.generation) };
                let here = Position { due: ms(self.now), generation };
                if class.is_first_attempt() && to <= here { Ok(Reply::Done) } else { Err(invalid()) }
            }
            CommandKind::Release(command) => self.release(command, generation),
            CommandKind::SetTopic(command) => self.set_topic(command, generation),
            CommandKind::DeleteTopic(command) => self.delete_topic(command),
            CommandKind::Requeue(command) => {
                let mut trigger = self.dead(&command.id, command.expected_generation)?;
                if command.keeps_deadline && self.is_too_late(&trigger, self.now) {
                    return Err(invalid());
                }
                if !command.keeps_deadline || !self.is_too_late(&trigger, u64::MAX) {
                    trigger.requested_due = self.now;
                }
                trigger.was_requeued = true;
                self.list_earlier_failure(&mut trigger);
                self.version(&command.id, trigger, self.now, generation)
            }
            CommandKind::Drop(command) => {
                let trigger = self.dead(&command.id, command.expected_generation)?;
                self.end(&command.id, trigger, TriggerStatus::DeadLettered, None).map(Reply::Ended)
            }
            CommandKind::Transact(command) => self.transact(command, generation),
            CommandKind::Business(_) => unreachable!("left to the scripts"),
            CommandKind::SetNamespace(_) | CommandKind::SetPause(_) | CommandKind::Skip(_) => {
                unreachable!("left to pause.rs")
            }
            CommandKind::CloseChildren(_) | CommandKind::PostponeRetry(_) => unreachable!("left to the tests of links"),
            CommandKind::SetShare(_) => unreachable!("left to the tests of the leader"),
            CommandKind::Abort(command) => self.abort(command),
            CommandKind::RetryNow(command) => self.retry_now(command),
        }
    }

    fn abort(&mut self, command: &Abort) -> Answer {
        let mut trigger = self.get(&command.id).cloned().ok_or(Refusal::NotFound)?;
        expect(&trigger, command.expected_generation)?;
        let before = trigger.receipt();
        let (outcome, attempt) = match before.outcome {
            TriggerStatus::Scheduled => (TriggerStatus::Cancelled, 0),
            TriggerStatus::Fired | TriggerStatus::Retrying => (TriggerStatus::Aborted, before.attempt.max(1)),
            TriggerStatus::Cancelled | TriggerStatus::Aborted => return Ok(Reply::AlreadyDecided(before)),
            TriggerStatus::Completed | TriggerStatus::DeadLettered => return Err(Refusal::AlreadyEnded(before)),
        };
        let (log_index, decided) = (self.index, ms(self.now));
        let receipt = Receipt {
            log_index,
            outcome,
            decided_at: decided,
            executor: String::new(),
            attempt,
            fencing_token: None,
            ..before
        };
        self.list_earlier_failure(&mut trigger);
        let visible_until = self.now + self.topics[trigger.topic].1.settings.retention_ms;
        let place = (trigger.class, Position { due: ms(trigger.due), generation: trigger.generation });
        let state = State::Ended { receipt: receipt.clone(), visible_until };
        self.end_in_campaign(&trigger, outcome);
        self.ids.insert(command.id.clone(), Trigger { state, place, ..trigger });
        Ok(Reply::OutcomeDecided(receipt))
    }

    fn retry_now(&mut self, command: &RetryNow) -> Answer {
        let mut trigger = self.get(&command.id).cloned().ok_or(Refusal::NotFound)?;
        expect(&trigger, command.expected_generation)?;
        let receipt = trigger.receipt();
        match trigger.state {
            State::Retrying { .. } => {
                let (class, position) = &mut trigger.place;
                let floor = self.topics[trigger.topic].1.floors[*class as usize];
                let is_below_floor = Position { due: ms(self.now), ..*position } < floor;
                position.due = position.due.min(ms(self.now + u64::from(is_below_floor)));
            }
            State::Scheduled | State::Fired(_) => return Err(Refusal::NotRetrying(receipt)),
            State::Dead { .. } | State::Ended { .. } => return Err(Refusal::AlreadyEnded(receipt)),
        }
        self.ids.insert(command.id.clone(), trigger);
        Ok(Reply::Moved(receipt))
    }

    /// Applies the operations to a copy, and keeps the copy if none is rejected.
    fn transact(&mut self, command: &Transact, generation: Generation) -> Answer {
        let refused = |index, refusal| Refusal::Operation { index, refusal: Box::new(refusal) };
        let named = command.operations.iter().map(|operation| match operation.change.clone().unwrap() {
            TransactChange::Schedule(command) => (command.id.clone(), CommandKind::Schedule(command)),
            TransactChange::Cancel(command) => (command.id.clone(), CommandKind::Cancel(command)),
            TransactChange::Reschedule(command) => (command.id.clone(), CommandKind::Reschedule(command)),
            TransactChange::RunNow(command) => (command.id.clone(), CommandKind::RunNow(command)),
        });
        let (ids, kinds): (Vec<String>, Vec<CommandKind>) = named.unzip();
        if ids.is_empty() {
            return Err(invalid());
        }
        if let Some(index) = (0..ids.len()).find(|&index| ids[..index].contains(&ids[index])) {
            return Err(refused(index, invalid()));
        }
        let (mut copy, mut replies) = (self.clone(), Vec::new());
        for (index, kind) in kinds.iter().enumerate() {
            let own = Generation::from_number(generation.number() + index as u64);
            replies.push(copy.command(kind, own).map_err(|refusal| refused(index, refusal))?);
        }
        *self = copy;
        Ok(Reply::Transacted { replies, replayed: false })
    }

    fn replace(&mut self, command: &Schedule, generation: Generation) -> Answer {
        let trigger = self.unfired(&command.id, 0)?;
        self.replace_with(trigger, command, generation)
    }

    fn restart(&mut self, command: &Schedule, generation: Generation) -> Answer {
        match self.get(&command.id).cloned() {
            Some(trigger) if matches!(trigger.state, State::Dead { .. } | State::Ended { .. }) => {
                self.replace_with(trigger, command, generation)
            }
            Some(trigger) if matches!(trigger.state, State::Retrying { ready: false, .. }) => {
                self.replace_with(trigger, command, generation)
            }
            _ => self.replace(command, generation),
        }
    }

    fn replace_with(&mut self, mut trigger: Trigger, command: &Schedule, generation: Generation) -> Answer {
        let due = self.due(command.when)?;
        match trigger.state {
            State::Dead { .. } => self.end_in_campaign(&trigger, TriggerStatus::DeadLettered),
            State::Retrying { .. } => self.end_in_campaign(&trigger, TriggerStatus::Aborted),
            _ => {}
        }
        trigger.topic = self.topic(&command.topic);
        trigger.campaign = campaigns::campaign_of(command);
        self.campaign(&trigger);
        trigger.class = Class::from_priority(command.priority).unwrap();
        trigger.failures.clear();
        trigger.levels_since_end.clear();
        trigger.skip = command.dead_letter_lateness_ms;
        trigger.requested_due = self.requested_due(command.when);
        trigger.was_requeued = false;
        self.version(&command.id, trigger, due, generation)?;
        let trigger = self.ids.get_mut(&command.id).unwrap();
        trigger.replacement = Some((command.fingerprint, trigger.receipt()));
        Ok(Reply::KeptOrReplaced { receipt: trigger.receipt(), replayed: false, local_time: None })
    }

    fn schedule(&mut self, command: &Schedule, generation: Generation) -> Answer {
        if let Some(trigger) = self.get(&command.id).cloned() {
            let is_first = trigger.fingerprint == command.fingerprint;
            let has_ended = matches!(trigger.state, State::Ended { .. });
            let is_in_other_topic = self.topics[trigger.topic].0 != command.topic;
            let outcome = trigger.receipt().outcome;
            let was_stopped = matches!(outcome, TriggerStatus::Cancelled | TriggerStatus::Aborted);
            let has_run = matches!(outcome, TriggerStatus::Completed | TriggerStatus::DeadLettered);
            let has_fired = matches!(outcome, TriggerStatus::Fired | TriggerStatus::Retrying);
            let asks_for_future = self.requested_due(command.when) > self.now;
            let is_a_minute_old = self.now >= trigger.first.decided_at.as_millis() + 60_000;
            let again = |receipt| Ok(Reply::Scheduled { receipt, replayed: true, local_time: None });
            return match (command.if_exists(), trigger.replacement.clone()) {
                (IfExists::Keep, _) if is_in_other_topic => Err(Refusal::IdInOtherTopic(trigger.receipt())),
                (IfExists::Keep, _) => {
                    Ok(Reply::KeptOrReplaced { receipt: trigger.receipt(), replayed: is_first, local_time: None })
                }
                (IfExists::Replace | IfExists::Restart, _) if !has_ended && is_in_other_topic => {
                    Err(Refusal::IdInOtherTopic(trigger.receipt()))
                }
                (IfExists::Same, _) if was_stopped || has_run && asks_for_future && is_a_minute_old => {
                    Err(Refusal::IdHasEnded(trigger.receipt()))
                }
                (IfExists::Same, _) if has_fired && asks_for_future && is_a_minute_old => {
                    Err(Refusal::IdHasFired(trigger.receipt()))
                }
                (IfExists::Replace, _) => self.replace(command, generation),
                (IfExists::Restart, _) => self.restart(command, generation),
                (IfExists::Same, _) if is_first => again(trigger.first),
                (IfExists::Same, Some((fingerprint, receipt))) if fingerprint == command.fingerprint => again(receipt),
                (IfExists::Same, _) => Err(Refusal::AlreadyExists(trigger.receipt())),
            };
        }
        let due = self.due(command.when)?;
        let class = Class::from_priority(command.priority).unwrap();
        let mut trigger = Trigger {
            topic: self.topic(&command.topic),
            class,
            due,
            generation,
            version_at: self.now,
            first: Receipt {
                log_index: 0,
                generation,
                due: ms(due),
                fired: None,
                outcome: TriggerStatus::Scheduled,
                decided_at: ms(0),
                executor: String::new(),
                attempt: 0,
                fencing_token: None,
                delivered_at: None,
            },
            fingerprint: command.fingerprint,
            replacement: None,
            skip: command.dead_letter_lateness_ms,
            requested_due: self.requested_due(command.when),
            was_requeued: false,
            campaign: campaigns::campaign_of(command),
            failures: Vec::new(),
            levels_since_end: Vec::new(),
            state: State::Scheduled,
            place: (class, Position { due: ms(due), generation }),
        };
        trigger.first = trigger.receipt();
        self.campaign(&trigger);
        let receipt = trigger.first.clone();
        self.ids.insert(command.id.clone(), trigger);
        Ok(Reply::Scheduled { receipt, replayed: false, local_time: None })
    }

    fn unfired(&self, id: &str, expected: u64) -> Result<Trigger, Refusal> {
        let trigger = self.get(id).cloned().ok_or(Refusal::NotFound)?;
        expect(&trigger, expected)?;
        match trigger.state {
            State::Scheduled => Ok(trigger),
            State::Fired(_) | State::Retrying { .. } => Err(Refusal::AlreadyFired(trigger.receipt())),
            _ => Err(Refusal::AlreadyEnded(trigger.receipt())),
        }
    }

    fn dead(&self, id: &str, expected: u64) -> Result<Trigger, Refusal> {
        let trigger = self.get(id).cloned().ok_or(Refusal::NotFound)?;
        expect(&trigger, expected)?;
        match trigger.state {
            State::Dead { .. } => Ok(trigger),
            _ => Err(Refusal::NotDeadLettered(trigger.receipt())),
        }
    }

    fn version(&mut self, id: &str, mut trigger: Trigger, due: u64, generation: Generation) -> Answer {
        trigger.due = due;
        trigger.generation = generation;
        trigger.version_at = self.now;
        trigger.state = State::Scheduled;
        trigger.place = (trigger.class, Position { due: ms(due), generation });
        let receipt = trigger.receipt();
        self.ids.insert(id.to_owned(), trigger);
        Ok(Reply::Moved(receipt))
    }

    /// Ends a trigger, by a report or by a command.
    fn end(
        &mut self,
        id: &str,
        mut trigger: Trigger,
        outcome: TriggerStatus,
        report: Option<&DeliveryRef>,
    ) -> Result<Receipt, Refusal> {
        let receipt = Receipt {
            log_index: self.index,
            fired: trigger.fired(),
            outcome,
            decided_at: ms(self.now),
            executor: report.map_or_else(|| trigger.receipt().executor, |report| report.executor.clone()),
            attempt: report.map_or(trigger.failed(), |report| report.attempt),
            fencing_token: report.map_or(trigger.receipt().fencing_token, |report| report.fencing_token),
            ..trigger.receipt()
        };
        self.list_earlier_failure(&mut trigger);
        let retention = self.topics[trigger.topic].1.settings.retention_ms;
        trigger.state = State::Ended { receipt: receipt.clone(), visible_until: self.now + retention };
        trigger.place = (trigger.class, Position { due: ms(trigger.due), generation: trigger.generation });
        self.end_in_campaign(&trigger, outcome);
        if outcome == TriggerStatus::Completed {
            *self.completed.entry(trigger.topic).or_default() += 1;
        }
        self.ids.insert(id.to_owned(), trigger);
        Ok(receipt)
    }

    fn complete(&mut self, report: &DeliveryRef) -> Answer {
        let trigger = self.get(&report.id).cloned().ok_or(Refusal::NotFound)?;
        if trigger.generation.number() != report.generation {
            return Ok(Reply::Superseded);
        }
        match trigger.state {
            State::Scheduled => Err(invalid()),
            State::Fired(_) | State::Retrying { .. } => {
                self.end(&report.id, trigger, TriggerStatus::Completed, Some(report)).map(Reply::OutcomeDecided)
            }
            _ => Ok(Reply::AlreadyDecided(trigger.receipt())),
        }
    }

    /// Returns the trigger if the report is about its current attempt.
    fn awaiting(&self, report: &DeliveryRef) -> Result<Option<Trigger>, Refusal> {
        let trigger = self.get(&report.id).cloned().ok_or(Refusal::NotFound)?;
        let waits = match trigger.state {
            State::Fired(_) => report.attempt == 1,
            State::Retrying { ready, .. } => ready && report.attempt == trigger.failed() + 1,
            _ => false,
        };
        Ok(Some(trigger).filter(|trigger| waits && trigger.generation.number() == report.generation))
    }

    fn not_awaited(&self, report: &DeliveryRef) -> Answer {
        let trigger = self.get(&report.id).ok_or(Refusal::NotFound)?;
        if trigger.generation.number() != report.generation {
            return Ok(Reply::Superseded);
        }
        match &trigger.state {
            State::Scheduled => Err(invalid()),
            State::Fired(_) => Ok(Reply::Superseded),
            State::Retrying { failure, .. }
                if failure.attempt == report.attempt && failure.fencing_token == report.fencing_token =>
            {
                Ok(Reply::AlreadyDecided(failure.clone()))
            }
            State::Retrying { .. } => Ok(Reply::Superseded),
            _ => Ok(Reply::AlreadyDecided(trigger.receipt())),
        }
    }

    fn fail(&mut self, report: &DeliveryRef, mut trigger: Trigger, class: Class, due: u64) -> Result<Receipt, Refusal> {
        let outcome = if class == Class::Dead { TriggerStatus::DeadLettered } else { TriggerStatus::Retrying };
        let failure = Receipt {
            log_index: self.index,
            generation: trigger.generation,
            due: ms(trigger.due),
            fired: trigger.fired(),
            outcome,
            decided_at: ms(self.now),
            executor: report.executor.clone(),
            attempt: report.attempt.max(trigger.failed()),
            fencing_token: report.fencing_token,
            delivered_at: None,
        };
        self.list_earlier_failure(&mut trigger);
        trigger.place = (class, Position { due: ms(due), generation: trigger.generation });
        if self.topics[trigger.topic].1.settings.history() != HistoryLevel::None {
            trigger.failures.push(Receipt { attempt: report.attempt, ..failure.clone() });
        }
        trigger.state = match class {
            Class::Dead => State::Dead { failure: failure.clone() },
            _ => State::Retrying { failure: failure.clone(), ready: false },
        };
        self.ids.insert(report.id.clone(), trigger);
        Ok(failure)
    }
}

fn expect(trigger: &Trigger, expected: u64) -> Result<(), Refusal> {
    let found = trigger.generation.number();
    if expected == 0 || expected == found { Ok(()) } else { Err(Refusal::VersionMismatch { expected, found }) }
}
