//! The topics of the partition, by number and by name.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{LaneState, Lease, TopicState, WaitCause, priority};
use crate::command::DeliveryRef;
use crate::lane::{LaneId, TopicId};
use crate::time::Uptime;

#[derive(Debug, Default)]
pub(super) struct Topics {
    by_id: BTreeMap<TopicId, TopicState>,
    /// The key is the namespace and the name.
    ids_by_name: BTreeMap<(Arc<str>, Arc<str>), TopicId>,
}

impl Topics {
    pub fn get(&self, id: &TopicId) -> Option<&TopicState> {
        self.by_id.get(id)
    }

    pub fn get_mut(&mut self, id: &TopicId) -> Option<&mut TopicState> {
        self.by_id.get_mut(id)
    }

    pub fn values(&self) -> impl Iterator<Item = &TopicState> {
        self.by_id.values()
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut TopicState> {
        self.by_id.values_mut()
    }

    pub fn find_by_name(&self, namespace: &Arc<str>, name: &Arc<str>) -> Option<&TopicState> {
        self.get(self.ids_by_name.get(&(namespace.clone(), name.clone()))?)
    }

    pub fn find_by_name_mut(&mut self, namespace: &Arc<str>, name: &Arc<str>) -> Option<&mut TopicState> {
        self.by_id.get_mut(self.ids_by_name.get(&(namespace.clone(), name.clone()))?)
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
        }
    }
}
