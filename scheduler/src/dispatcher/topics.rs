//! The topics of the partition, by number and by name.
//!
//! A partition has many topics, and few of them have work at any moment. So the dispatcher visits only the *active*
//! ones. Every mutable access by number or name activates a topic, and it stays active while it
//! [needs visits](TopicState::needs_visits).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{LaneState, Lease, TopicName, TopicState, WaitCause, priority};
use crate::command::DeliveryRef;
use crate::lane::{LaneId, TopicId};
use crate::time::{Timestamp, Uptime};

#[derive(Debug, Default)]
pub(super) struct Topics {
    by_id: BTreeMap<TopicId, TopicState>,
    ids_by_name: BTreeMap<TopicName, TopicId>,
    active_ids: BTreeSet<TopicId>,
    /// The topics that were visited or removed since this set was last taken.
    pub visited: BTreeSet<TopicName>,
}

impl TopicState {
    /// Returns whether the passing of time or an executor's credit may give the dispatcher something to do here.
    pub(super) fn needs_visits(&self) -> bool {
        let has_rate_limit = self.partition_rate_limit_milli().is_some();
        let can_act_on_backlog = !self.info.settings.paused
            && (!self.shards.members().is_empty() || has_rate_limit || self.free_concurrency_slots().is_some());
        let lane_waits = |lane: &LaneState| {
            (can_act_on_backlog && lane.has_backlog())
                || (has_rate_limit && lane.may_have_unreleased_due_rows)
                || !lane.first_deferred_by_shard.is_empty()
        };
        self.lanes.iter().any(lane_waits)
            || self.limit_share.as_ref().is_some_and(|limit_share| limit_share.needs_visits)
            || self.wants_idle_executor()
    }
}

impl Topics {
    pub fn get(&self, id: &TopicId) -> Option<&TopicState> {
        self.by_id.get(id)
    }

    pub fn get_mut(&mut self, id: &TopicId) -> Option<&mut TopicState> {
        let topic = self.by_id.get_mut(id)?;
        if !std::mem::replace(&mut topic.is_active, true) {
            self.active_ids.insert(*id);
        }
        Some(topic)
    }

    pub fn active(&self) -> impl Iterator<Item = &TopicState> {
        self.active_ids.iter().filter_map(|id| self.by_id.get(id))
    }

    pub fn active_ids_where(&self, predicate: impl Fn(&TopicState) -> bool) -> Vec<TopicId> {
        self.active().filter(|topic| predicate(topic)).map(|topic| topic.info.id).collect()
    }

    /// Records that the active topics were visited, and deactivates those that need no further visit.
    pub fn finish_visits(&mut self) {
        self.active_ids.retain(|id| {
            let Some(topic) = self.by_id.get_mut(id) else { return false };
            self.visited.insert((topic.info.namespace.clone(), topic.info.name.clone()));
            topic.is_active = topic.needs_visits();
            topic.is_active
        });
    }

    pub fn values(&self) -> impl Iterator<Item = &TopicState> {
        self.by_id.values()
    }

    /// Activates no topic.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut TopicState> {
        self.by_id.values_mut()
    }

    pub fn find_by_name(&self, namespace: &Arc<str>, name: &Arc<str>) -> Option<&TopicState> {
        self.get(self.ids_by_name.get(&(namespace.clone(), name.clone()))?)
    }

    pub fn find_by_name_mut(&mut self, namespace: &Arc<str>, name: &Arc<str>) -> Option<&mut TopicState> {
        let id = self.find_by_name(namespace, name)?.info.id;
        self.get_mut(&id)
    }

    pub fn find_without_activating(&mut self, name: &TopicName) -> Option<&mut TopicState> {
        self.by_id.get_mut(self.ids_by_name.get(name)?)
    }

    pub fn first_in_namespace(&self, namespace: &Arc<str>) -> Option<&TopicState> {
        let (_, id) = self.ids_by_name.range((namespace.clone(), Arc::from(""))..).next()?;
        self.get(id).filter(|topic| topic.info.namespace == *namespace)
    }

    pub fn insert(&mut self, topic: TopicState) {
        self.ids_by_name.insert((topic.info.namespace.clone(), topic.info.name.clone()), topic.info.id);
        self.by_id.insert(topic.info.id, topic);
    }

    pub fn remove(&mut self, id: TopicId) -> Option<TopicState> {
        let topic = self.by_id.remove(&id)?;
        let name = (topic.info.namespace.clone(), topic.info.name.clone());
        if self.ids_by_name.get(&name) == Some(&id) {
            self.ids_by_name.remove(&name);
        }
        self.visited.insert(name);
        Some(topic)
    }

    pub fn lane(&self, id: LaneId) -> Option<&LaneState> {
        self.get(&id.topic())?.lanes.get(priority::lane_index_of(id.class())?)
    }

    pub fn lane_mut(&mut self, id: LaneId) -> Option<&mut LaneState> {
        self.get_mut(&id.topic())?.lane_mut(id)
    }

    pub fn namespace_of(&self, lane: LaneId) -> Option<&Arc<str>> {
        self.get(&lane.topic()).map(|topic| &topic.info.namespace)
    }

    /// Records that triggers of a lane may have become due, so that the dispatcher reads the lane again.
    pub fn mark_newly_due(&mut self, id: LaneId) {
        let Some(topic) = self.get_mut(&id.topic()) else {
            return;
        };
        topic.may_have_newly_due_rows = true;
        // The members are the executors among which the topic's shards are divided.
        let has_no_executor = topic.shards.members().is_empty();
        if let Some(lane) = topic.lane_mut(id) {
            // Due rows may now exist that the dispatcher has not read, or that are after the lane's released mark.
            lane.may_have_unread_rows = true;
            lane.may_have_unreleased_due_rows = true;
            lane.cached_due_row_count = None;
            if has_no_executor {
                lane.delivery_wait_cause = Some(WaitCause::NoExecutor);
            }
        }
    }

    /// Records why nothing was delivered on every lane that has waiting rows, and clears the cause on the others.
    pub fn set_all_wait_causes(&mut self, cause: WaitCause) {
        for topic in self.values_mut() {
            for lane_index in 0..topic.lanes.len() {
                topic.set_or_clear_wait_cause(lane_index, cause);
            }
        }
    }

    /// Returns when, on the monotonic clock, a job that began at `started` reaches its topic's maximum run time.
    /// Returns `Uptime::MAX` if the topic has none.
    pub fn max_run_deadline(&self, lane: LaneId, started: Uptime) -> Uptime {
        let max_run = self.get(&lane.topic()).and_then(|topic| topic.max_run_time());
        max_run.map_or(Uptime::MAX, |max_run| started.after(max_run))
    }

    /// Returns the fields by which the command for an outcome identifies this lease's delivery.
    pub fn delivery_ref_for(&self, lease: &Lease) -> DeliveryRef {
        DeliveryRef {
            namespace: self.namespace_of(lease.lane).map(ToString::to_string).unwrap_or_default(),
            id: lease.id.to_string(),
            generation: lease.position.generation.number(),
            fencing_token: Some(lease.token),
            attempt: lease.attempt,
            executor: lease.executor.to_string(),
            delivered_ms: lease.delivered_at.map(Timestamp::as_millis),
        }
    }
}
