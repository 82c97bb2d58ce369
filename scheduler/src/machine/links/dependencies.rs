//! Dependencies: a **dependent** is blocked until the triggers that it depends on have ended.
//!
//! The row of each dependency lists its dependents. When it ends, a follow-up copies its **result**, the outcome and
//! the output, into their rows.

use bytes::Bytes;

use crate::command::{Links, encrypted_payload};
use crate::injected_bugs::{self, Bug};
use crate::keys::{self, IdHash};
use crate::lane::LaneId;
use crate::machine::triggers::cancel::cancellation_receipt;
use crate::machine::writer::IdRecordWithState;
use crate::machine::{ApplyContext, CommandError, PartitionWriter, invalid};
use crate::record::links::{Dependency, Dependent, ParentRow, ResultForDependents, TriggerLinks};
use crate::record::{EndedTriggerDetails, corrupt_row_error, encode_trigger};
use crate::reply::{LinkProblem, TriggerStatus};
use crate::state::trigger_state::{self, TriggerState};
use crate::store::StoreError;

use super::add_to_linked_trigger_count;
use super::blocked::{BlockedTrigger, load_blocked};
use super::children::link_refusal;
use super::follow_up::FollowUpWorkDone;

/// Maximum size of a dependent's payload and outputs together. It keeps a delivery as small as one without outputs.
const CONTENT_BYTES_MAX: usize = 64 << 10;

impl ApplyContext<'_, '_> {
    /// Gives each dependent the result, or cancels it if the dependency has failed. If the dependency is a dead letter
    /// that may still be requeued, the dependent keeps waiting instead of being cancelled.
    pub(super) fn pass_result_to_dependents(
        &mut self,
        namespace: &str,
        follow_up: &ResultForDependents,
        work_done: &mut FollowUpWorkDone,
    ) -> Result<(), StoreError> {
        let result = &follow_up.dependency;
        let outcome = result.outcome().ok_or_else(|| corrupt_row_error("follow-up"))?;
        for dependent in &follow_up.dependents {
            let waiting = load_dependent_if_waiting(self.partition, namespace, &result.id, dependent)?;
            // An entry may do only a limited amount of follow-up work.
            work_done.count_move(waiting.as_ref().map_or(0, |(blocked, _)| blocked.row_bytes() + result.output.len()));
            let Some((mut blocked, index)) = waiting else { continue };
            if outcome == TriggerStatus::Completed || blocked.links.ignore_failed_dependencies {
                store_result(&mut blocked, index, result);
                self.linker().store_and_unblock_if_ready(namespace, blocked)?;
            } else if !follow_up.may_be_requeued {
                self.cancel_dependent(blocked, &result.id, outcome)?;
            }
        }
        Ok(())
    }

    fn cancel_dependent(
        &mut self,
        blocked: BlockedTrigger,
        dependency_id: &str,
        dependency_outcome: TriggerStatus,
    ) -> Result<(), StoreError> {
        let BlockedTrigger { hash, id, record, links, .. } = blocked;
        let cause = match dependency_outcome {
            TriggerStatus::Aborted => "aborted",
            TriggerStatus::DeadLettered => "dropped",
            _ => "cancelled",
        };
        let details = EndedTriggerDetails {
            error: format!("the dependency {dependency_id} was {cause}"),
            ..EndedTriggerDetails::default()
        };
        let lane = LaneId::new(record.lane.topic(), links.first_attempt_class()?);
        let receipt = cancellation_receipt(self.partition, &record);
        self.end_individually(hash, &id, record, lane, &receipt, details)?;
        self.partition.notify_trigger_watchers(lane, &id);
        Ok(())
    }
}

/// Makes a new trigger depend on the trigger `dependency_id`, and returns the result if there already is one.
pub(super) fn add_dependency(
    partition: &mut PartitionWriter<'_, '_>,
    namespace: &str,
    id: &str,
    links: &TriggerLinks,
    parent: Option<&ParentRow>,
    dependency_id: String,
) -> Result<Dependency, CommandError> {
    let Some(lookup) = partition.look_up_id(IdHash::of(namespace, &dependency_id))? else {
        return Err(link_refusal(&dependency_id, LinkProblem::UnknownDependency));
    };
    let (outcome, output) = match lookup.state {
        // A run stores no output. Other ended triggers have a row with their details, including the output.
        TriggerState::CompletedInRun(_) => (TriggerStatus::Completed, Bytes::new()),
        TriggerState::EndedIndividually => (
            partition.receipt_of_current_state(&lookup)?.outcome,
            trigger_state::read_ended_details(partition.buffered_store, &lookup.record)?.output,
        ),
        TriggerState::Dead if links.ignore_failed_dependencies => (TriggerStatus::DeadLettered, Bytes::new()),
        _ => {
            add_dependent(partition, namespace, &lookup, links.to_dependent_entry(id), parent)?;
            return Ok(Dependency::awaited(dependency_id));
        }
    };
    if outcome != TriggerStatus::Completed && !links.ignore_failed_dependencies {
        return Err(link_refusal(&dependency_id, LinkProblem::FailedDependency));
    }
    Ok(Dependency::ended(dependency_id, outcome, output))
}

fn add_dependent(
    partition: &mut PartitionWriter<'_, '_>,
    namespace: &str,
    lookup: &IdRecordWithState,
    dependent: Dependent,
    parent: Option<&ParentRow>,
) -> Result<(), CommandError> {
    let (id, mut trigger) = partition.read_id_and_trigger(&lookup.record)?;
    if trigger.links.is_none() {
        add_to_linked_trigger_count(partition, lookup.record.lane.topic(), 1);
    }
    let links = trigger.links.get_or_insert_default();
    // A child may wait only for its siblings. Any other trigger might wait for the parent, which would be a cycle.
    if parent.is_some_and(|parent| !parent.has_child(links)) {
        let expected = "expected children of the same parent or triggers that have ended, because this is a child";
        return Err(invalid("depends_on", expected));
    }
    // `relinked_generation` is set when a dependent was replaced and has looked up its dependencies again. Its earlier
    // registration is then removed.
    if dependent.relinked_generation > 0 {
        links.dependents.retain(|earlier| earlier.id != dependent.id);
    }
    // The list may name triggers that no longer wait. They are removed only when it is full.
    if links.dependents.len() >= Links::DEPENDENTS_MAX {
        for earlier in std::mem::take(&mut links.dependents) {
            if load_dependent_if_waiting(partition, namespace, &id, &earlier)?.is_some() {
                links.dependents.push(earlier);
            }
        }
    }
    if links.dependents.len() >= Links::DEPENDENTS_MAX {
        return Err(link_refusal(&id, LinkProblem::TooManyDependents));
    }
    links.dependents.push(dependent);
    partition
        .buffered_store
        .put(&keys::trigger(lookup.record.lane, lookup.record.position), encode_trigger(&id, &trigger));
    Ok(())
}

/// Returns a dependent that still waits for the trigger `dependency_id`, with the index of that dependency. Its
/// `first_generation` never changes, and tells it from a later trigger with the same id.
pub(super) fn load_dependent_if_waiting(
    partition: &PartitionWriter<'_, '_>,
    namespace: &str,
    dependency_id: &str,
    dependent: &Dependent,
) -> Result<Option<(BlockedTrigger, usize)>, StoreError> {
    Ok(load_blocked(partition, namespace, &dependent.id, dependent.first_generation)?.and_then(|blocked| {
        let index = blocked.links.awaited_dependency_index(dependency_id)?;
        (blocked.links.relinked_generation == dependent.relinked_generation).then_some((blocked, index))
    }))
}

/// Stores the result of the dependency at `index`. Its output is omitted if it does not fit beside the earlier ones.
fn store_result(blocked: &mut BlockedTrigger, index: usize, result: &Dependency) {
    let dependencies = &mut blocked.links.dependencies;
    let output_bytes: usize =
        dependencies.iter().map(|dependency| encrypted_payload::plaintext_len(&dependency.output)).sum();
    dependencies[index] = result.clone();
    omit_output_if_oversized(
        &mut dependencies[index],
        &mut (encrypted_payload::plaintext_len(&blocked.trigger.payload) + output_bytes),
    );
    if injected_bugs::is_enabled(Bug::WaitsForOneDependency) {
        dependencies.iter_mut().for_each(|dependency| dependency.outcome_number = result.outcome_number);
    }
}

/// Omits the outputs that do not fit beside the payload, in order.
pub(super) fn omit_oversized_outputs(payload: &[u8], dependencies: &mut [Dependency]) {
    let mut used_bytes = encrypted_payload::plaintext_len(payload);
    dependencies.iter_mut().for_each(|dependency| omit_output_if_oversized(dependency, &mut used_bytes));
}

fn omit_output_if_oversized(dependency: &mut Dependency, used_bytes: &mut usize) {
    let bytes = encrypted_payload::plaintext_len(&dependency.output);
    if *used_bytes + bytes <= CONTENT_BYTES_MAX {
        *used_bytes += bytes;
    } else {
        dependency.output = Bytes::new();
        dependency.output_omitted = true;
    }
}
