//! The leader's commands for whole lanes: CompleteRun, RaiseFloor, Clear and Release.

use std::borrow::Cow;
use std::sync::Arc;

use crate::command::run_codec::{self, Item};
use crate::command::{Clear, Complete, CompleteRun, RaiseFloor, Release, Report};
use crate::keys;
use crate::lane::{Class, Generation, LaneId, Position};
use crate::planted::{self, Bug};
use crate::read;
use crate::read::sparse;
use crate::record::{Lane, Run, RunGroup, encode_release, trigger_id};
use crate::reply::{Effect, Fired, Refusal, Reply};
use crate::state::trigger_state::{self, FireRecords};
use crate::store::StoreError;
use crate::time::Timestamp;
use crate::upgrade::{LEVEL_0_3, LEVEL_0_4, LEVEL_0_5};

use super::{ApplyContext, Stop, check};

/// Maximum number of positions that one command may complete.
const POSITIONS_MAX: usize = 65_536;

/// Maximum number of rows that one RaiseFloor or Clear may cover.
const FLOOR_ROWS_MAX: usize = 100_000;

/// The places that are already completed, sorted, and the run that the current entry has already written, if any.
type Completed = (Vec<u32>, Option<Run>);

fn invalid(field: &'static str, expected: &'static str) -> Stop {
    Refusal::Invalid { field, expected }.into()
}

impl ApplyContext<'_, '_> {
    /// Returns the lane with this number and its marks. Rejects the command if the topic does not exist.
    fn known_lane(&self, number: u32) -> Result<(LaneId, Lane), Stop> {
        let lane = LaneId::from_number(number).filter(|lane| self.topics.topic(lane.topic()).is_some());
        let lane = lane.filter(|lane| self.level >= LEVEL_0_4 || !lane.class().needs_level_0_4());
        let lane = lane.filter(|lane| lane.class() != Class::Blocked);
        let lane = lane.ok_or_else(|| invalid("lane", "of a topic of this partition"))?;
        Ok((lane, self.topics.lane(lane)))
    }

    /// Completes first attempts. Positions that have not fired, no longer exist or are already completed are returned
    /// as rejected.
    pub(super) fn complete_run(&mut self, command: &CompleteRun) -> Result<Reply, Stop> {
        let (lane, marks) = self.known_lane(command.lane)?;
        if !(1..=POSITIONS_MAX).contains(&command.due_deltas.len()) {
            return Err(invalid("due_deltas", "1..65,536 positions"));
        }
        for executor in &command.executors {
            check::executor(executor)?;
        }
        let items: Vec<_> = run_codec::decode(command).map_err(malformed)?.collect();
        let given =
            if self.level >= LEVEL_0_3 { run_codec::decode_ids(command).map_err(malformed)? } else { Vec::new() };
        // The items are in order, so those between the floor and the last fired position are adjacent.
        let from = items.partition_point(|success| success.position < marks.floor);
        let to = items.partition_point(|success| marks.has_fired(success.position, self.now)).max(from);
        let candidates = &items[from..to];
        let mut rejected: Vec<_> = items[..from].iter().chain(&items[to..]).map(|success| success.position).collect();
        let ids = self.ids_of(lane, candidates, given.get(from..to).unwrap_or_default())?;
        let topic = self.topic_of(lane)?;
        let visible_until = trigger_state::visible_until(self.now, topic.settings.retention_ms);
        let namespace: Arc<str> = topic.namespace.as_str().into();
        self.reserve_effects(2 * candidates.len());

        let mut fire_records = FireRecords::new(lane);
        let mut merged = Vec::with_capacity(candidates.len());
        let mut linked = self.links_at(lane, candidates.iter().map(|success| success.position))?;
        let entries: Vec<_> = candidates.chunk_by(|one, next| origin(one) == origin(next)).collect();
        let completed = self.completed_at(lane, &entries)?;
        let mut ids = ids.into_iter();
        for (successes, (places, own)) in entries.into_iter().zip(completed) {
            let (due, scheduling) = origin(&successes[0]);
            let mut run = own.unwrap_or(Run { visible_until, decided: self.now, groups: Vec::new() });
            let groups_before = run.groups.len();
            let mut last: Option<(Fired, u64)> = None;
            for (success, id) in successes.iter().zip(&mut ids) {
                let position = success.position;
                let place = u32::from(position.generation.place());
                let Some(id) = id.filter(|_| places.binary_search(&place).is_err()) else {
                    rejected.push(position);
                    continue;
                };
                if let Some(links) = linked.remove(&position) {
                    // Lists match children with their parent by history rows, which a run does not have.
                    if (!links.parent.is_empty() || links.children.is_some()) && self.level >= LEVEL_0_5 {
                        self.complete(single_success(&namespace, &id, success), None)?;
                        continue;
                    }
                    self.end_links_in_run(lane, &id, *links)?;
                }
                let fired = fire_records.at(self.overlay, position)?;
                if last.is_none_or(|(before, _)| before != fired) {
                    // Only a rate-limited lane has further groups.
                    let expected = if last.is_none() { successes.len() } else { 0 };
                    run.groups.push(RunGroup {
                        fired_time: fired.time.as_millis(),
                        fired_index: fired.index,
                        places: Vec::with_capacity(expected),
                        ids: Vec::with_capacity(expected),
                        counter_deltas: Vec::with_capacity(expected),
                        epoch: success.token.epoch,
                        term: success.token.term,
                        ..RunGroup::default()
                    });
                    last = Some((fired, 0));
                }
                if let (Some(group), Some((_, counter_before))) = (run.groups.last_mut(), last.as_mut()) {
                    let counter = success.token.counter;
                    group.push(position.generation, &id, success.executor, counter, *counter_before);
                    *counter_before = counter;
                }
                merged.push(position);
            }
            if run.groups.len() > groups_before {
                self.overlay.put(&keys::run(lane, due, scheduling, self.index), run.encode());
                self.cache.record_run(lane);
            }
            for RunGroup { places, ids, .. } in run.groups.drain(groups_before..) {
                for (place, id) in places.into_iter().zip(ids) {
                    let position = Position { due, generation: Generation::new(scheduling, place as usize) };
                    self.effect(Effect::Ended { lane, position });
                    self.effect(Effect::Changed { namespace: namespace.clone(), id });
                }
            }
        }
        let accepted = merged.len() as i64;
        if accepted > 0 {
            self.overlay.add(&keys::live(lane), -accepted);
            self.overlay.add(&keys::done(lane), accepted);
        }
        rejected.sort_unstable();
        if !self.cache.without_campaigns(lane.topic()) {
            self.recount_run(lane, merged.into_iter())?;
        }
        Ok(Reply::RunDecided { rejected })
    }

    /// Returns the id of the row at each position, or `None` if there is no row.
    ///
    /// The leader has read these rows, and `given` has their ids or is empty. Only a row that may have been removed
    /// since is read again. The result is the same either way, so replicas agree whatever their caches hold.
    fn ids_of<'a>(
        &self,
        lane: LaneId,
        successes: &[Item<'_>],
        given: &[&'a str],
    ) -> Result<Vec<Option<Cow<'a, str>>>, Stop> {
        if given.is_empty() {
            return Ok(self.read_ids(lane, successes)?);
        }
        let intact_from = self.cache.intact_from(lane);
        let doubtful = successes.partition_point(|success| success.position < intact_from);
        let mut ids = self.read_ids(lane, &successes[..doubtful])?;
        ids.extend(given[doubtful..].iter().map(|id| Some(Cow::Borrowed(*id))));
        // Tests, the simulation and the fuzzers check the shortcut against the rows.
        let is_checked = planted::AVAILABLE || cfg!(feature = "fuzzing");
        if is_checked && ids != self.read_ids(lane, successes)? {
            return Err(Stop::Halt("the ids of a run differ from its rows".into()));
        }
        Ok(ids)
    }

    fn read_ids<'a>(&self, lane: LaneId, successes: &[Item<'_>]) -> Result<Vec<Option<Cow<'a, str>>>, StoreError> {
        let one = |success: &Item<'_>| (keys::due(lane, success.position), keys::due(lane, success.position.next()));
        let ranges: Vec<_> = successes.iter().map(one).collect();
        let mut ids = vec![None; successes.len()];
        sparse::visit(self.overlay, &ranges, |number, _, value| {
            ids[number] = Some(Cow::Owned(trigger_id(value)?.to_owned()));
            Ok(())
        })?;
        Ok(ids)
    }

    /// Reads the existing runs of each group of successes. A group shares one due time and one scheduling entry.
    fn completed_at(&self, lane: LaneId, entries: &[&[Item<'_>]]) -> Result<Vec<Completed>, StoreError> {
        let range = |successes: &&[Item<'_>]| {
            let (due, scheduling) = origin(&successes[0]);
            (keys::run(lane, due, scheduling, 0), keys::run(lane, due, scheduling, u64::MAX))
        };
        let ranges: Vec<_> = entries.iter().map(range).collect();
        let mut completed: Vec<Completed> = vec![(Vec::new(), None); entries.len()];
        let index = self.index;
        sparse::visit(self.overlay, &ranges, |number, key, value| {
            let run = Run::decode(value)?;
            let (places, own) = &mut completed[number];
            places.extend(run.places());
            if keys::run_fields(key).is_some_and(|(_, _, completing)| completing == index) {
                *own = Some(run);
            }
            Ok(())
        })?;
        for (places, _) in &mut completed {
            places.sort_unstable();
        }
        Ok(completed)
    }

    /// Raises a lane's floor, after checking that every row before the new floor has ended.
    pub(super) fn raise_floor(&mut self, command: RaiseFloor) -> Result<Reply, Stop> {
        let (lane, marks) = self.known_lane(command.lane)?;
        if lane.class() == Class::Dead {
            return Err(invalid("lane", "one that is delivered"));
        }
        let floor = position(command.due, command.generation);
        if floor <= marks.floor {
            return Ok(Reply::Done);
        }
        // Later commands must be able to insert rows at or after the floor.
        if floor > self.here() {
            return Err(invalid("due", "not after the watermark"));
        }
        let checked = !planted::is(Bug::RaisesFloorTooFar);
        if checked && !read::all_ended(self.overlay, lane, marks.floor, floor, FLOOR_ROWS_MAX)? {
            return Err(invalid("due", "behind at most 100,000 rows, all of them ended"));
        }
        self.overlay.delete_range(&keys::due(lane, marks.floor), &keys::due(lane, floor));
        if read::any_between(self.overlay, &keys::released(lane, Position::MIN), &keys::released(lane, floor))? {
            self.overlay.delete_range(&keys::released(lane, Position::MIN), &keys::released(lane, floor));
        }
        self.set_lane(lane, Lane { floor, ..marks });
        Ok(Reply::Done)
    }

    /// Removes completed rows that lie between unfinished ones. Their outcomes stay in their runs.
    pub(super) fn clear(&mut self, command: Clear) -> Result<Reply, Stop> {
        let (lane, marks) = self.known_lane(command.lane)?;
        if !lane.class().is_first_attempt() {
            return Err(invalid("lane", "of first attempts"));
        }
        let from = position(command.from_due, command.from_generation).max(marks.floor);
        let to = position(command.due, command.generation);
        if to > self.here() {
            return Err(invalid("due", "not after the watermark"));
        }
        let rows = read::rows_between(self.overlay, lane, from, to, FLOOR_ROWS_MAX)?;
        let rows = rows.ok_or_else(|| invalid("due", "behind at most 100,000 rows"))?;
        let ended = read::completed(self.overlay, lane, &rows)?;
        let rows: Vec<_> = rows.into_iter().zip(ended).collect();
        for stretch in rows.chunk_by(|(_, ended), (_, next)| ended == next) {
            if let ([(first, true), ..], [.., (last, _)]) = (stretch, stretch)
                && stretch.len() >= command.together_min as usize
            {
                self.overlay.delete_range(&keys::due(lane, *first), &keys::due(lane, last.next()));
                self.cache.record_removal(lane, last.next());
            }
        }
        Ok(Reply::Done)
    }

    /// Lets a rate-limited lane fire up to a position.
    pub(super) fn release_lane(&mut self, command: Release) -> Result<Reply, Stop> {
        let (lane, marks) = self.known_lane(command.lane)?;
        let topic = self.topic_of(lane)?;
        let lower = marks.released.filter(|_| topic.settings.rate_milli_per_second > 0 && !topic.is_paused());
        let lower = lower.ok_or_else(|| invalid("lane", "rate-limited and not paused"))?;
        if command.due > self.now.as_millis() {
            return Err(invalid("due", "not after the watermark"));
        }
        // Stop at this point of the log, so that triggers created later in this millisecond are not released.
        let upper = position(command.due, command.generation).min(self.here());
        if upper > lower {
            self.fire_held(lane, lower, upper);
            self.set_lane(lane, Lane { released: Some(upper), ..marks });
        }
        Ok(Reply::Done)
    }

    /// Records that this entry fired the held-back positions after `lower`, up to and including `upper`.
    pub(super) fn fire_held(&mut self, lane: LaneId, lower: Position, upper: Position) {
        // Rows in a retry lane store their first firing themselves.
        if !lane.class().is_retry() {
            let fired = Fired { time: self.now, index: self.index };
            self.overlay.put(&keys::released(lane, upper), encode_release(lower, fired));
            self.cache.record_release(lane);
        }
    }
}

fn single_success(namespace: &str, id: &str, success: &Item<'_>) -> Complete {
    let report = Report {
        namespace: namespace.to_owned(),
        id: id.to_owned(),
        generation: success.position.generation.number(),
        token: Some(success.token),
        attempt: 1,
        executor: success.executor.to_owned(),
    };
    Complete { report: Some(report), ..Complete::default() }
}

fn position(due: u64, generation: u64) -> Position {
    Position { due: Timestamp::from_millis(due), generation: Generation::from_number(generation) }
}

/// Returns the due time and scheduling index, which determine the run that a success belongs to.
fn origin(success: &Item<'_>) -> (Timestamp, u64) {
    (success.position.due, success.position.generation.index())
}

/// Converts a decoding error into a rejection.
fn malformed(error: run_codec::Malformed) -> Stop {
    match error {
        run_codec::Malformed::Lane(_) => invalid("lane", "of first attempts"),
        run_codec::Malformed::Length { field, .. } => invalid(field, "as many as positions ask for"),
        run_codec::Malformed::Ids => invalid("ids", "none, or one for each position"),
        run_codec::Malformed::Token => invalid("token", "present"),
        run_codec::Malformed::OutOfOrder(_) => invalid("due_deltas", "positions in order, each once"),
    }
}
