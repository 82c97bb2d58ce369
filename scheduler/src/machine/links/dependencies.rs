//! Dependencies: registers a dependent in the row of each dependency, and passes results on when they end.

use bytes::Bytes;

use crate::command::{Links, sealed};
use crate::keys::{self, IdHash};
use crate::lane::LaneId;
use crate::machine::context::Found;
use crate::machine::{ApplyContext, Stop};
use crate::planted::{self, Bug};
use crate::record::links::{Dependency, Dependent, Ending, Moves, Parent, TriggerLinks};
use crate::record::{History, corrupt, encode_trigger};
use crate::reply::{LinkProblem, Outcome, Refusal};
use crate::state::trigger_state::{self, TriggerState};
use crate::store::StoreError;

use super::blocked::Blocked;
use super::children::refused;
use super::follow_up::Work;

/// Maximum size of a dependent's payload and outputs together. It keeps a delivery as small as one without outputs.
const CONTENT_BYTES_MAX: usize = 64 << 10;

impl ApplyContext<'_, '_> {
    /// Makes a new trigger depend on the trigger `on`, and returns the result if there already is one.
    pub(super) fn depend(
        &mut self,
        namespace: &str,
        id: &str,
        links: &TriggerLinks,
        parent: Option<&Parent>,
        on: String,
    ) -> Result<Dependency, Stop> {
        let Some(found) = self.lookup(IdHash::of(namespace, &on))? else {
            return Err(refused(&on, LinkProblem::UnknownDependency));
        };
        let (outcome, output) = match found.state {
            TriggerState::Completed(_) => (Outcome::Completed, Bytes::new()),
            TriggerState::Ended => {
                (self.receipt(&found)?.outcome, trigger_state::history(self.overlay, &found.record)?.output)
            }
            TriggerState::Dead if links.ignore_failed_dependencies => (Outcome::DeadLettered, Bytes::new()),
            _ => {
                self.add_dependent(namespace, &found, links.as_dependent(id), parent)?;
                return Ok(Dependency::awaited(on));
            }
        };
        if outcome != Outcome::Completed && !links.ignore_failed_dependencies {
            return Err(refused(&on, LinkProblem::FailedDependency));
        }
        Ok(Dependency::ended(on, outcome, output))
    }

    fn add_dependent(
        &mut self,
        namespace: &str,
        found: &Found,
        dependent: Dependent,
        parent: Option<&Parent>,
    ) -> Result<(), Stop> {
        let (id, mut trigger) = self.row(&found.record)?;
        if trigger.links.is_none() {
            self.count_linked(found.record.lane.topic(), 1);
        }
        let links = trigger.links.get_or_insert_default();
        // Any other trigger might wait for the parent, which waits for this child.
        if parent.is_some_and(|parent| !parent.has_child(links)) {
            let expected = "expected children of the same parent or triggers that have ended, because this is a child";
            return Err(Refusal::Invalid { field: "depends_on", expected }.into());
        }
        if dependent.relinked_generation > 0 {
            links.dependents.retain(|earlier| earlier.id != dependent.id);
        }
        if links.dependents.len() >= Links::DEPENDENTS_MAX {
            for earlier in std::mem::take(&mut links.dependents) {
                if self.waiting_for(namespace, &id, &earlier)?.is_some() {
                    links.dependents.push(earlier);
                }
            }
        }
        if links.dependents.len() >= Links::DEPENDENTS_MAX {
            return Err(refused(&id, LinkProblem::TooManyDependents));
        }
        links.dependents.push(dependent);
        self.overlay.put(&keys::due(found.record.lane, found.record.position), encode_trigger(&id, &trigger));
        Ok(())
    }

    /// Returns a dependent that still waits for the trigger `on`, with the index of that dependency.
    pub(super) fn waiting_for(
        &self,
        namespace: &str,
        on: &str,
        dependent: &Dependent,
    ) -> Result<Option<(Blocked, usize)>, StoreError> {
        Ok(self.blocked(namespace, &dependent.id, dependent.first_generation)?.and_then(|blocked| {
            let at = blocked.links.awaited(on)?;
            (blocked.links.relinked_generation == dependent.relinked_generation).then_some((blocked, at))
        }))
    }

    /// Passes a result to these dependents, after the entry's commands.
    pub(super) fn pass_on(&mut self, namespace: &str, result: Dependency, may_return: bool, to: Vec<Dependent>) {
        if !to.is_empty() {
            let ending = Ending { dependency: result, may_return, dependents: to };
            self.defer(namespace, Moves::Dependents(Box::new(ending)));
        }
    }

    /// Gives each dependent the result, cancels it, or leaves it waiting for a requeue.
    pub(super) fn move_dependents(
        &mut self,
        namespace: &str,
        ending: &Ending,
        work: &mut Work,
    ) -> Result<(), StoreError> {
        let result = &ending.dependency;
        let outcome = result.outcome().ok_or_else(|| corrupt("follow-up"))?;
        for dependent in &ending.dependents {
            let waiting = self.waiting_for(namespace, &result.id, dependent)?;
            work.add(waiting.as_ref().map_or(0, |(blocked, _)| blocked.bytes() + result.output.len()));
            let Some((mut blocked, at)) = waiting else { continue };
            if outcome == Outcome::Completed || blocked.links.ignore_failed_dependencies {
                receive(&mut blocked, at, result);
                self.go_on(namespace, blocked)?;
            } else if !ending.may_return {
                self.cancel_dependent(namespace, blocked, &result.id, outcome)?;
            }
        }
        Ok(())
    }

    fn cancel_dependent(
        &mut self,
        namespace: &str,
        blocked: Blocked,
        on: &str,
        its: Outcome,
    ) -> Result<(), StoreError> {
        let Blocked { hash, id, record, links, .. } = blocked;
        let ending = match its {
            Outcome::Aborted => "aborted",
            Outcome::DeadLettered => "dropped",
            _ => "cancelled",
        };
        let history = History { error: format!("the dependency {on} was {ending}"), ..History::default() };
        let (lane, receipt) = (LaneId::new(record.lane.topic(), links.first_class()?), self.cancellation(&record));
        self.end(hash, &id, record, lane, &receipt, history)?;
        self.changed(namespace, &id);
        Ok(())
    }
}

/// Stores a result in a dependent. The outputs that it already has stay.
fn receive(blocked: &mut Blocked, at: usize, result: &Dependency) {
    let dependencies = &mut blocked.links.dependencies;
    let outputs: usize = dependencies.iter().map(|dependency| sealed::plain_len(&dependency.output)).sum();
    dependencies[at] = result.clone();
    fit(&mut dependencies[at], &mut (sealed::plain_len(&blocked.trigger.payload) + outputs));
    if planted::is(Bug::WaitsForOneDependency) {
        dependencies.iter_mut().for_each(|dependency| dependency.outcome_number = result.outcome_number);
    }
}

/// Omits the outputs that do not fit beside the payload, in order.
pub(super) fn fit_outputs(payload: &[u8], dependencies: &mut [Dependency]) {
    let mut used = sealed::plain_len(payload);
    dependencies.iter_mut().for_each(|dependency| fit(dependency, &mut used));
}

fn fit(dependency: &mut Dependency, used: &mut usize) {
    let bytes = sealed::plain_len(&dependency.output);
    if *used + bytes <= CONTENT_BYTES_MAX {
        *used += bytes;
    } else {
        (dependency.output, dependency.output_omitted) = (Bytes::new(), true);
    }
}
