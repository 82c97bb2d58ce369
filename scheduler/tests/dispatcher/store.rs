//! A fake store and log for the dispatcher, simple enough to be obviously correct.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use scheduler::command::run_codec;
use scheduler::command::{CommandKind, DeliveryRef};
use scheduler::dispatcher::{FiredRow, Marks, RowLocation, RowSource, ScanProgress, Topic};
use scheduler::lane::{Generation, LaneId, Position, TopicId};
use scheduler::record::DeadlineTerms;
use scheduler::reply::{self, Effect, FiringEntry, Receipt, Refusal, Reply};
use scheduler::store::StoreError;
use scheduler::time::{Delay, Timestamp};

/// Number of attempts before a trigger becomes a dead letter.
pub const ATTEMPTS_MAX: u32 = 3;
/// Delay before a retry.
pub const BACKOFF: Delay = Delay::from_millis(100);
/// Maximum number of rows that one command removes.
pub const REMOVED_MAX: usize = 10_000;
/// A business command, or the error text of a retry, that the fake log rejects.
pub const REFUSED: &[u8] = b"refused";

/// The start of the id of a trigger with a concurrency key.
pub const KEYED: &str = "keyed";
/// The start of the id of a trigger that must run alone.
pub const SUSPECT: &str = "suspect";

/// A trigger that has not ended.
#[derive(Clone, Debug)]
pub struct Live {
    pub namespace: Arc<str>,
    pub id: Arc<str>,
    pub shard: u16,
    /// The due time of the first attempt.
    pub due: Timestamp,
    /// Number of failed attempts.
    pub attempt: u32,
    pub skip_when_later: Delay,
    pub blocked: Delay,
    pub bytes: usize,
}

/// The replicated state.
#[derive(Debug, Default)]
pub struct Store {
    /// Whether all rows have links.
    pub has_links: bool,
    pub index: u64,
    pub watermark: Timestamp,
    pub topics: Vec<Topic>,
    pub rows: BTreeMap<(LaneId, Position), Live>,
    /// Rows completed in runs. They stay until the floor passes them or they are cleared.
    pub ended: BTreeSet<(LaneId, Position)>,
    pub marks: BTreeMap<LaneId, Marks>,
    pub completed: Vec<Generation>,
    pub dead: Vec<Generation>,
    /// The fire records: each watermark, and the entry that set it.
    pub fired: BTreeMap<Timestamp, u64>,
    /// Released positions, and the entries that released them.
    pub released: BTreeMap<(LaneId, Position), u64>,
    /// Number of rows released under a rate limit, by topic.
    pub paced: BTreeMap<TopicId, usize>,
    pub reads: Cell<usize>,
    /// Number of rows scanned, including ended ones.
    pub passed: Cell<usize>,
    /// Number of upcoming reads that fail.
    pub failures: Cell<usize>,
}

impl Store {
    /// Returns the position of this point in the log.
    pub fn here(&self) -> Position {
        Position { due: self.watermark, generation: Generation::new(self.index, 0) }
    }

    fn fired(&self, lane: LaneId, position: Position) -> FiringEntry {
        if let Some((_, &index)) = self.released.range((lane, position)..=(lane, end())).next() {
            return FiringEntry { time: self.watermark, index };
        }
        let (&time, &index) = self.fired.range(position.due..).next().expect("fired");
        FiringEntry { time, index }
    }

    fn fired_to(&self, lane: LaneId) -> Position {
        self.marks[&lane].released.unwrap_or(end()).min(Position::last_possible_at(self.watermark))
    }

    fn find(&self, report: &DeliveryRef) -> Option<(LaneId, Position)> {
        let same = |live: &Live| *live.namespace == *report.namespace && *live.id == *report.id;
        let mut found = self.rows.iter().filter(|((_, p), l)| p.generation.number() == report.generation && same(l));
        found.next().map(|(&key, _)| key)
    }

    /// Returns false and does nothing if the range has more rows than one command removes.
    fn remove_ended(&mut self, from: (LaneId, Position), to: (LaneId, Position)) -> bool {
        let removed: Vec<_> = self.ended.range(from..to).take(REMOVED_MAX + 1).copied().collect();
        let few = removed.len() <= REMOVED_MAX;
        if few {
            for row in removed {
                self.ended.remove(&row);
            }
        }
        few
    }

    fn receipt(&self, position: Position, outcome: reply::TriggerStatus, report: &DeliveryRef) -> Receipt {
        Receipt {
            log_index: self.index,
            generation: position.generation,
            due: position.due,
            fired: None,
            outcome,
            decided_at: self.watermark,
            executor: report.executor.clone(),
            attempt: report.attempt,
            fencing_token: report.fencing_token,
            delivered_at: None,
        }
    }

    fn ended(&self, report: &DeliveryRef) -> Reply {
        let generation = Generation::from_number(report.generation);
        let outcome = match () {
            () if self.completed.contains(&generation) => reply::TriggerStatus::Completed,
            () if self.dead.contains(&generation) => reply::TriggerStatus::DeadLettered,
            () => return Reply::Refused(Refusal::NotFound),
        };
        Reply::AlreadyDecided(self.receipt(Position::last_possible_at(self.watermark), outcome, report))
    }

    fn failed(&mut self, report: &DeliveryRef, last: bool, effects: &mut Vec<Effect>) -> Reply {
        let Some((lane, position)) = self.find(report) else {
            return self.ended(report);
        };
        let mut live = self.rows[&(lane, position)].clone();
        if report.attempt != live.attempt + 1 || position > self.fired_to(lane) {
            return Reply::Superseded;
        }
        self.rows.remove(&(lane, position));
        effects.push(Effect::FiredRowEndedOrMoved { lane, position });
        live.attempt += 1;
        if last || live.attempt == ATTEMPTS_MAX {
            self.dead.push(position.generation);
            return Reply::OutcomeDecided(self.receipt(position, reply::TriggerStatus::DeadLettered, report));
        }
        let lane =
            LaneId::new(lane.topic(), if lane.class().is_retry() { lane.class() } else { lane.class().retry_class() });
        let position = Position { due: self.watermark.after(BACKOFF), generation: position.generation };
        self.rows.insert((lane, position), live);
        effects.push(Effect::RowInserted { lane, position });
        Reply::OutcomeDecided(self.receipt(position, reply::TriggerStatus::Retrying, report))
    }

    pub fn apply(&mut self, kind: &CommandKind, effects: &mut Vec<Effect>) -> Reply {
        match kind {
            CommandKind::Complete(complete) => {
                let report = complete.delivery.as_ref().unwrap();
                if *complete.business_command == *REFUSED {
                    return Reply::Refused(Refusal::Business(Bytes::new()));
                }
                let Some((lane, position)) = self.find(report) else {
                    return self.ended(report);
                };
                let due = self.rows.remove(&(lane, position)).map_or(position.due, |live| live.due);
                self.completed.push(position.generation);
                effects.push(Effect::FiredRowEndedOrMoved { lane, position });
                Reply::OutcomeDecided(Receipt {
                    due,
                    ..self.receipt(position, reply::TriggerStatus::Completed, report)
                })
            }
            CommandKind::Retry(retry) if retry.error.as_bytes() == REFUSED => Reply::Superseded,
            CommandKind::Retry(retry) => self.failed(retry.delivery.as_ref().unwrap(), false, effects),
            CommandKind::Fail(fail) => self.failed(fail.delivery.as_ref().unwrap(), true, effects),
            CommandKind::CompleteRun(run) if run.business_commands.iter().any(|command| command == REFUSED) => {
                Reply::Refused(Refusal::Business(Bytes::new()))
            }
            CommandKind::CompleteRun(run) => {
                let items = run_codec::decode(run).expect("a run of ours");
                let lane = items.lane();
                let mut rejected = Vec::new();
                for item in items {
                    match self.rows.remove(&(lane, item.position)) {
                        Some(_) => {
                            self.completed.push(item.position.generation);
                            self.ended.insert((lane, item.position));
                            effects.push(Effect::FiredRowEndedOrMoved { lane, position: item.position });
                        }
                        None => rejected.push(item.position),
                    }
                }
                Reply::RunDecided { rejected }
            }
            CommandKind::Release(release) => {
                let lane = LaneId::from_number(release.lane).unwrap();
                let to = position(release.due, release.generation);
                let settings = &self.topics[lane.topic().0 as usize].settings;
                if settings.paused || settings.rate_milli_per_second == 0 {
                    return Reply::Refused(Refusal::Invalid { field: "lane", expected: "rate-limited and not paused" });
                }
                assert!(to <= Position::last_possible_at(self.watermark), "released early");
                let to = to.min(self.here());
                let released = self.marks.get_mut(&lane).unwrap().released.as_mut().unwrap();
                if to > *released {
                    let paced = self.rows.range((lane, *released)..=(lane, to)).filter(|((_, p), _)| *p > *released);
                    *self.paced.entry(lane.topic()).or_default() += paced.count();
                    *released = to;
                    self.released.insert((lane, to), self.index);
                    effects.push(Effect::LaneOrTopicChanged { lane });
                }
                Reply::Done
            }
            CommandKind::RaiseFloor(raise) => {
                let lane = LaneId::from_number(raise.lane).unwrap();
                let to = position(raise.due, raise.generation);
                let live = self.rows.range((lane, Position::MIN)..(lane, to)).next();
                assert!(live.is_none(), "floor raised to {to:?} over {live:?}");
                if !self.remove_ended((lane, Position::MIN), (lane, to)) {
                    return Reply::Refused(Refusal::Invalid { field: "due", expected: "behind few rows" });
                }
                self.marks.get_mut(&lane).unwrap().floor = to;
                effects.push(Effect::LaneOrTopicChanged { lane });
                Reply::Done
            }
            CommandKind::ClearCompleted(clear) => {
                let lane = LaneId::from_number(clear.lane).unwrap();
                let (from, to) =
                    (position(clear.from_due, clear.from_generation), position(clear.due, clear.generation));
                assert!(self.remove_ended((lane, from), (lane, to)), "asked to clear too many rows");
                Reply::Done
            }
            CommandKind::SkipLate(skip) => {
                let report = DeliveryRef {
                    namespace: skip.namespace.clone(),
                    id: skip.id.clone(),
                    generation: skip.generation,
                    ..DeliveryRef::default()
                };
                let Some((lane, position)) = self.find(&report) else {
                    return self.ended(&report);
                };
                self.rows.remove(&(lane, position));
                self.dead.push(position.generation);
                effects.push(Effect::FiredRowEndedOrMoved { lane, position });
                Reply::Ended(self.receipt(position, reply::TriggerStatus::DeadLettered, &report))
            }
            CommandKind::Abort(abort) => {
                let found = self.rows.iter().find(|(_, live)| *live.id == *abort.id).map(|(&key, _)| key);
                let Some((lane, position)) = found else { return Reply::Refused(Refusal::NotFound) };
                self.rows.remove(&(lane, position));
                effects.extend([Effect::Aborted { lane, position }, Effect::FiredRowEndedOrMoved { lane, position }]);
                let attempt = u32::from(abort.undelivered_generation != position.generation.number());
                Reply::OutcomeDecided(self.receipt(
                    position,
                    reply::TriggerStatus::Aborted,
                    &DeliveryRef { attempt, ..DeliveryRef::default() },
                ))
            }
            // The business leaves the trigger as it is.
            CommandKind::Business(_) => Reply::Business(Bytes::new()),
            // As if the command named another position.
            CommandKind::PostponeRetry(_) => Reply::Done,
            other => panic!("the dispatcher proposed {other:?}"),
        }
    }
}

/// Returns the last possible position.
fn end() -> Position {
    Position::last_possible_at(Timestamp::MAX)
}

fn position(due: u64, generation: u64) -> Position {
    Position { due: Timestamp::from_millis(due), generation: Generation::from_number(generation) }
}

impl RowSource for Store {
    fn read_unended_rows(
        &self,
        lane: LaneId,
        from: Position,
        to: Position,
        rows_max: usize,
        bytes_max: usize,
        rows: &mut Vec<FiredRow>,
    ) -> Result<ScanProgress, StoreError> {
        self.reads.set(self.reads.get() + 1);
        if self.failures.get() > 0 {
            self.failures.set(self.failures.get() - 1);
            return Err(StoreError("broken".into()));
        }
        assert!(to <= self.fired_to(lane), "read ahead of what has fired");
        let (mut last, mut bytes, mut passed) = (None, 0, 0);
        let mut ended = self.ended.range((lane, from)..=(lane, to)).peekable();
        let mut live = self.rows.range((lane, from)..=(lane, to)).peekable();
        loop {
            let first = ended.next_if(|row| live.peek().is_none_or(|(live, _)| row < live));
            let Some(&(_, position)) = first.or_else(|| live.peek().map(|(row, _)| *row)) else { break };
            if passed == rows_max || bytes >= bytes_max {
                return Ok(ScanProgress { last_scanned_position: last, has_more: true });
            }
            passed += 1;
            self.passed.set(self.passed.get() + 1);
            last = Some(position);
            let Some((_, live)) = live.next_if(|_| first.is_none()) else { continue };
            bytes += live.bytes;
            rows.push(FiredRow {
                position,
                id: live.id.clone(),
                shard: live.shard,
                attempt: live.attempt + 1,
                max_attempts: 0,
                expired_leases: if live.id.starts_with(SUSPECT) { 2 } else { 0 },
                snoozes: 0,
                firing_entry: self.fired(lane, position),
                deadline_terms: DeadlineTerms {
                    requested_due: Timestamp::from_millis(live.due.as_millis() - live.blocked.as_millis()),
                    own_lateness: live.skip_when_later,
                    ignores_topic_default: false,
                },
                delay_by_links: live.blocked,
                has_links: self.has_links,
                has_concurrency_key: live.id.starts_with(KEYED),
                encoded_trigger: Bytes::from(vec![0; live.bytes]),
            });
        }
        Ok(ScanProgress { last_scanned_position: last, has_more: false })
    }

    fn last_position_and_count(
        &self,
        lane: LaneId,
        from: Position,
        to: Position,
        count_max: usize,
    ) -> Result<Option<(Position, usize)>, StoreError> {
        let live = self.rows.range((lane, from)..=(lane, to)).take(count_max).map(|(&(_, position), _)| position);
        let ended = self.ended.range((lane, from)..=(lane, to)).take(count_max).map(|&(_, position)| position);
        let found: BTreeSet<Position> = live.chain(ended).collect();
        let count = found.len().min(count_max);
        Ok(found.into_iter().take(count_max).next_back().map(|last| (last, count)))
    }

    fn locate_fired(
        &self,
        namespace: &str,
        held: &[(&str, Generation)],
    ) -> Result<Vec<Option<RowLocation>>, StoreError> {
        let one = |&(id, generation): &(&str, Generation)| {
            let report = DeliveryRef {
                namespace: namespace.to_owned(),
                id: id.to_owned(),
                generation: generation.number(),
                ..DeliveryRef::default()
            };
            let (lane, position) = self.find(&report).filter(|&(lane, position)| position <= self.fired_to(lane))?;
            let live = &self.rows[&(lane, position)];
            let (shard, attempt) = (live.shard, live.attempt + 1);
            Some(RowLocation {
                lane,
                position,
                shard,
                attempt,
                last_ended_lease_token: None,
                firing_entry: self.fired(lane, position),
            })
        };
        Ok(held.iter().map(one).collect())
    }
}
