//! CompleteRun: records many successful first attempts with few writes.
//!
//! Ending one trigger individually changes four rows, and a burst has very many triggers. So the leader merges their
//! successes into one command. Apply groups them by **origin**, the due time and the entry that scheduled them, and
//! writes one row for each origin: a **run**. It names each trigger by its **place** in that entry.
//!
//! ```text
//! trigger rows    (09:00, entry 7, place 0)   (09:00, entry 7, place 1)   (09:00, entry 7, place 2)
//! run             (09:00, entry 7), completed by entry 12: places 0 and 2
//! ```
//!
//! The trigger rows and id rows stay as they are, so a reader must look for a run to learn that a trigger has
//! completed. The trigger rows are deleted later, many at once, when the lane's floor rises.

use std::borrow::Cow;

use bytes::Bytes;

use crate::command::run_codec::{self, DecodedSuccess};
use crate::command::{Complete, CompleteRun, DeliveryRef};
use crate::injected_bugs;
use crate::keys;
use crate::lane::{Generation, LaneId, Position};
use crate::read::sparse;
use crate::record::{Run, RunGroup, decode_trigger_id};
use crate::reply::{Effect, FiringEntry, Reply};
use crate::state::trigger_state::{self, FiringEntryFinder};
use crate::store::StoreError;
use crate::time::Timestamp;
use crate::upgrade::ApplyRule;

use super::domain::{Domain, DomainContext};
use super::lanes::require_lane;
use super::links::links_at;
use super::{ApplyContext, CommandError, PartitionWriter, check, from_domain_error, invalid};

/// Maximum number of positions that one command may complete.
const POSITIONS_MAX: usize = 65_536;

/// The stored runs of one origin.
#[derive(Clone, Default)]
struct ExistingRuns {
    /// The places that they have completed, sorted.
    places: Vec<u32>,
    /// The run that an earlier command of the current entry has written. New successes are appended to it.
    current_entry_run: Option<Run>,
}

/// Appends the successes of one command to a run.
struct RunBuilder {
    run: Run,
    /// The number of groups that the run had before this command. A group has successes that one log entry has fired.
    groups_before: usize,
    /// The entry that fired the last success, and the counter of that success's fencing token.
    last_fired: Option<FiringEntry>,
    last_counter: u64,
}

impl RunBuilder {
    /// Appends a success. `expected_count` is the number of successes for which the first group reserves memory.
    fn push(&mut self, success: &DecodedSuccess<'_>, id: &str, fired: FiringEntry, expected_count: usize) {
        if self.last_fired != Some(fired) {
            // Only a rate-limited lane has further groups.
            let capacity = if self.last_fired.is_none() { expected_count } else { 0 };
            self.run.groups_by_firing_entry.push(RunGroup {
                fired_time: fired.time.as_millis(),
                fired_index: fired.index,
                places_in_entry: Vec::with_capacity(capacity),
                ids: Vec::with_capacity(capacity),
                token_counter_deltas: Vec::with_capacity(capacity),
                epoch: success.token.epoch,
                term: success.token.term,
                ..RunGroup::default()
            });
            self.last_fired = Some(fired);
            self.last_counter = 0;
        }
        if let Some(group) = self.run.groups_by_firing_entry.last_mut() {
            group.push(success.position.generation, id, success.executor, success.token.counter, self.last_counter);
            group.record_last_delivery(success.position.due, success.delivered_at);
            self.last_counter = success.token.counter;
        }
    }

    /// Writes the run if it has new successes, and reports each of them as ended.
    fn write(self, partition: &mut PartitionWriter<'_, '_>, lane: LaneId, (due, scheduling_index): (Timestamp, u64)) {
        let RunBuilder { mut run, groups_before, .. } = self;
        if run.groups_by_firing_entry.len() > groups_before {
            partition.buffered_store.put(&keys::run(lane, due, scheduling_index, partition.log_index), run.encode());
            partition.cache.mark_may_have_runs(lane);
        }
        for RunGroup { places_in_entry: places, ids, .. } in run.groups_by_firing_entry.drain(groups_before..) {
            for (place, id) in places.into_iter().zip(ids) {
                let position = Position { due, generation: Generation::new(scheduling_index, place as usize) };
                partition.push_effect(Effect::FiredRowEndedOrMoved { lane, position });
                partition.push_effect(Effect::TriggerChanged { topic: lane.topic(), id });
            }
        }
    }
}

impl ApplyContext<'_, '_> {
    /// Completes first attempts. Positions that have not fired, no longer exist or are already completed are returned
    /// as rejected.
    pub(super) fn complete_run(&mut self, domain: &dyn Domain, command: &CompleteRun) -> Result<Reply, CommandError> {
        let (lane, marks) = require_lane(self.partition, command.lane)?;
        if !(1..=POSITIONS_MAX).contains(&command.due_deltas.len()) {
            return Err(invalid("due_deltas", "1..65,536 positions"));
        }
        for executor in &command.executors {
            check::executor_name(executor)?;
        }
        let mut items: Vec<_> = run_codec::decode(command).map_err(malformed_run_error)?.collect();
        if !self.partition.has(ApplyRule::KeepAttemptTimes) {
            items.iter_mut().for_each(|success| success.delivered_at = None);
        }
        let ids_from_leader = if self.partition.has(ApplyRule::RunsCarryIds) {
            run_codec::decode_ids(command).map_err(malformed_run_error)?
        } else {
            Vec::new()
        };
        // The items are in order, so those between the floor and the last fired position are adjacent.
        let from = items.partition_point(|success| success.position < marks.floor);
        let to = items.partition_point(|success| marks.has_fired(success.position, self.partition.now)).max(from);
        let candidates = &items[from..to];
        let mut rejected: Vec<_> = items[..from].iter().chain(&items[to..]).map(|success| success.position).collect();
        let ids =
            ids_of_successes(self.partition, lane, candidates, ids_from_leader.get(from..to).unwrap_or_default())?;
        let merged_positions = self.merge_into_runs(lane, candidates, ids, &mut rejected)?;
        let merged_count = merged_positions.len() as i64;
        if merged_count > 0 {
            self.partition.buffered_store.add_to_counter(&keys::unfinished_counter(lane), -merged_count);
            self.partition.buffered_store.add_to_counter(&keys::completions_counter(lane), merged_count);
        }
        rejected.sort_unstable();
        if self.partition.cache.may_have_campaigns(lane.topic()) {
            self.campaign_changes.count_run_as_completed(
                self.partition.buffered_store,
                lane,
                merged_positions.into_iter(),
            )?;
        }
        if self.partition.has(ApplyRule::RunsCarryBusinessCommands) && !command.business_commands.is_empty() {
            self.apply_business_commands(domain, lane, &items, &command.business_commands, &rejected)?;
        }
        Ok(Reply::RunDecided { rejected })
    }

    /// Applies the business command of each success that has counted. Each gets a generation of its own.
    fn apply_business_commands(
        &mut self,
        domain: &dyn Domain,
        lane: LaneId,
        successes: &[DecodedSuccess<'_>],
        commands: &[Bytes],
        rejected: &[Position],
    ) -> Result<(), CommandError> {
        if commands.len() != successes.len() {
            return Err(invalid("business_commands", "none, or one for each position"));
        }
        let namespace = self.partition.topic_of(lane)?.namespace.clone();
        for (success, command) in successes.iter().zip(commands) {
            if command.is_empty() || rejected.binary_search(&success.position).is_ok() {
                continue;
            }
            if !self.partition.try_advance_generation() {
                return Err(invalid("entry", "fewer business commands"));
            }
            domain
                .apply_without_reply(&mut DomainContext::new(self), &namespace, command)
                .map_err(from_domain_error)?;
        }
        Ok(())
    }

    /// Writes the runs of fired positions, and returns the positions that they have gained. A position that has no id,
    /// or that is already completed, is appended to `rejected`.
    fn merge_into_runs(
        &mut self,
        lane: LaneId,
        candidates: &[DecodedSuccess<'_>],
        ids: Vec<Option<Cow<'_, str>>>,
        rejected: &mut Vec<Position>,
    ) -> Result<Vec<Position>, CommandError> {
        let topic = self.partition.topic_of(lane)?;
        let visible_until = trigger_state::visible_until(self.partition.now, topic.settings.retention_ms);
        let namespace = topic.namespace.clone();
        self.partition.reserve_effects(2 * candidates.len());

        let mut fire_records = FiringEntryFinder::new(lane);
        let mut merged_positions = Vec::with_capacity(candidates.len());
        let mut links_by_position = links_at(self.partition, lane, candidates.iter().map(|success| success.position))?;
        let origins: Vec<_> = candidates.chunk_by(|one, next| origin(one) == origin(next)).collect();
        let existing_runs = read_existing_runs(self.partition, lane, &origins)?;
        let mut ids = ids.into_iter();
        for (successes, ExistingRuns { places, current_entry_run }) in origins.into_iter().zip(existing_runs) {
            let run = current_entry_run.unwrap_or(Run {
                visible_until,
                decided_at: self.partition.now,
                groups_by_firing_entry: Vec::new(),
            });
            let mut builder =
                RunBuilder { groups_before: run.groups_by_firing_entry.len(), run, last_fired: None, last_counter: 0 };
            for (success, id) in successes.iter().zip(&mut ids) {
                let position = success.position;
                let place = u32::from(position.generation.place_in_entry());
                let Some(id) = id.filter(|_| places.binary_search(&place).is_err()) else {
                    rejected.push(position);
                    continue;
                };
                if let Some(links) = links_by_position.remove(&position) {
                    // A trigger with `parent_id` is a child, and one with `options_as_parent` is a parent. Lists find
                    // the children of a parent by their history rows, which a run does not write. So these triggers end
                    // individually.
                    if (!links.parent_id.is_empty() || links.options_as_parent.is_some())
                        && self.partition.has(ApplyRule::HistoryLinksChildren)
                    {
                        // `None`: the hash of the id has not been computed yet.
                        self.complete(individual_completion(&namespace, &id, success), None)?;
                        continue;
                    }
                    self.linker().record_end_in_run(lane, &id, *links)?;
                }
                let fired = fire_records.entry_that_fired_using(
                    Some(self.partition.cache),
                    self.partition.buffered_store,
                    position,
                )?;
                builder.push(success, &id, fired, successes.len());
                merged_positions.push(position);
            }
            builder.write(self.partition, lane, origin(&successes[0]));
        }
        Ok(merged_positions)
    }
}

/// Returns the id of the row at each position, or `None` if there is no row.
///
/// The leader has read these rows, and `ids_from_leader` has their ids or is empty. Only a row that may have been
/// removed since is read again. The result is the same either way, so replicas agree whatever their caches hold.
fn ids_of_successes<'a>(
    partition: &PartitionWriter<'_, '_>,
    lane: LaneId,
    successes: &[DecodedSuccess<'_>],
    ids_from_leader: &[&'a str],
) -> Result<Vec<Option<Cow<'a, str>>>, CommandError> {
    if ids_from_leader.is_empty() {
        return Ok(read_ids(partition, lane, successes)?);
    }
    let intact_from = partition.cache.fired_rows_intact_from(lane);
    let reread_count = successes.partition_point(|success| success.position < intact_from);
    let mut ids = read_ids(partition, lane, &successes[..reread_count])?;
    ids.extend(ids_from_leader[reread_count..].iter().map(|id| Some(Cow::Borrowed(*id))));
    // Tests, the simulation and the fuzzers check the shortcut against the rows.
    let is_checked = injected_bugs::ARE_COMPILED_IN || cfg!(feature = "fuzzing");
    if is_checked && ids != read_ids(partition, lane, successes)? {
        return Err(CommandError::Halt("the ids of a run differ from its rows".into()));
    }
    Ok(ids)
}

fn read_ids<'a>(
    partition: &PartitionWriter<'_, '_>,
    lane: LaneId,
    successes: &[DecodedSuccess<'_>],
) -> Result<Vec<Option<Cow<'a, str>>>, StoreError> {
    let mut ids = vec![None; successes.len()];
    sparse::visit_triggers_at_positions(
        partition.buffered_store,
        lane,
        successes.iter().map(|success| success.position),
        |index, _, value| {
            ids[index] = Some(Cow::Owned(decode_trigger_id(value)?.to_owned()));
            Ok(())
        },
    )?;
    Ok(ids)
}

/// Reads the existing runs of each origin.
fn read_existing_runs(
    partition: &PartitionWriter<'_, '_>,
    lane: LaneId,
    origins: &[&[DecodedSuccess<'_>]],
) -> Result<Vec<ExistingRuns>, StoreError> {
    let ranges: Vec<_> = origins.iter().map(|successes| keys::run_range(lane, successes[0].position)).collect();
    let mut existing_runs = vec![ExistingRuns::default(); origins.len()];
    sparse::visit_ranges(partition.buffered_store, &ranges, |index, key, value| {
        let run = Run::decode(value)?;
        existing_runs[index].places.extend(run.places_in_entry());
        if keys::decode_run_key(key).is_some_and(|(_, _, completing_index)| completing_index == partition.log_index) {
            existing_runs[index].current_entry_run = Some(run);
        }
        Ok(())
    })?;
    for runs in &mut existing_runs {
        runs.places.sort_unstable();
    }
    Ok(existing_runs)
}

fn individual_completion(namespace: &str, id: &str, success: &DecodedSuccess<'_>) -> Complete {
    let report = DeliveryRef {
        namespace: namespace.to_owned(),
        id: id.to_owned(),
        generation: success.position.generation.number(),
        fencing_token: Some(success.token),
        attempt: 1,
        executor: success.executor.to_owned(),
        delivered_ms: success.delivered_at.map(Timestamp::as_millis),
    };
    Complete { delivery: Some(report), ..Complete::default() }
}

/// Returns the due time and scheduling index, which determine the run that a success belongs to.
fn origin(success: &DecodedSuccess<'_>) -> (Timestamp, u64) {
    (success.position.due, success.position.generation.log_index())
}

/// Converts a decoding error into a rejection.
fn malformed_run_error(error: run_codec::MalformedRun) -> CommandError {
    match error {
        run_codec::MalformedRun::Lane(_) => invalid("lane", "of first attempts"),
        run_codec::MalformedRun::Length { field, .. } => invalid(field, "as many as positions ask for"),
        run_codec::MalformedRun::Ids => invalid("ids", "none, or one for each position"),
        run_codec::MalformedRun::Token => invalid("token", "present"),
        run_codec::MalformedRun::OutOfOrder(_) => invalid("due_deltas", "positions in order, each once"),
    }
}
