//! Publishes a replica's applied entries to the rest of the node: the wheel, the leader's dispatcher and watches, which
//! are clients' streams of changes.
//!
//! The wheel counts distant triggers in coarse slots. When such a slot comes near, it is **split** into finer ones.
//! That needs a count of its rows, which `recount` makes on another thread.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};

use leader::due_times::{AppliedEntry, DueCounts, DueTracker, NextEntry, SplitTask};
use leader::failing::FailingTriggers;
use scheduler::Topics;
use scheduler::lane::{Class, LaneId, Position, TopicId};
use scheduler::machine::{ApplyOutput, Machine};
use scheduler::record::Topic;
use scheduler::reply::Effect;
use scheduler::store::StoreError;
use scheduler::time::Timestamp;
use scheduler::wheel::Wheel;
use tokio::sync::watch;

use super::canary_topic;
use super::change_buffer::{BufferedChange, ChangeBuffer, ChangeKind, ChangePin};
use super::change_waiters::{ChangeWaiter, ChangeWaiters, Scope, Wakeup};
use super::dispatcher_queue;
use super::machine::StoreReadAdapter;
use super::namespaces::NamespaceView;
use super::record_watchers::RecordWatchers;
use super::recount::{RecountRequest, Recounter};

/// The position of a replica in the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ApplyProgress {
    /// The index of the last entry that is applied and readable.
    pub index: u64,
    /// The timestamp of that entry.
    pub watermark: Timestamp,
    /// The feature level in force after that entry.
    pub feature_level: u32,
}

/// The changes in a [`Scope`] after a log index.
pub struct ChangesInScope {
    /// The topics in which triggers may have changed or fired.
    pub topics: Vec<TopicId>,
    /// The buffered changes of those topics, in order.
    pub changes: Vec<BufferedChange>,
}

/// The published state of one replica.
pub struct PublishedState {
    partition: u32,
    state: Mutex<LockedState>,
    progress: watch::Sender<ApplyProgress>,
    /// Notified when the list of topics may have a new name.
    topics_changed: watch::Sender<()>,
    business_record_watchers: RecordWatchers,
    trigger_watchers: RecordWatchers,
    change_waiters: ChangeWaiters,
    namespaces: NamespaceView,
    recounter: Recounter,
    /// The number of state machines that publish here. While a replica is rebuilt there may be two.
    machine_count: watch::Sender<usize>,
}

struct LockedState {
    due_tracker: DueTracker,
    failing_triggers: FailingTriggers,
    /// True between apply and publication. The store may then be ahead of the wheel, so no split may begin.
    is_applying: bool,
    dispatcher: Option<dispatcher_queue::Sender>,
    topics: Arc<Vec<Topic>>,
    changes: ChangeBuffer,
}

impl PublishedState {
    /// Creates an empty state for a partition. `recounter` counts the rows for splits of the wheel.
    pub fn new(partition: u32, recounter: Recounter) -> Arc<PublishedState> {
        Arc::new(PublishedState {
            partition,
            state: Mutex::new(LockedState {
                due_tracker: DueTracker::default(),
                failing_triggers: FailingTriggers::default(),
                is_applying: false,
                dispatcher: None,
                topics: Arc::default(),
                changes: ChangeBuffer::default(),
            }),
            progress: watch::Sender::default(),
            topics_changed: watch::Sender::default(),
            business_record_watchers: RecordWatchers::default(),
            trigger_watchers: RecordWatchers::default(),
            change_waiters: ChangeWaiters::default(),
            namespaces: NamespaceView::default(),
            recounter,
            machine_count: watch::Sender::default(),
        })
    }

    pub fn partition(&self) -> u32 {
        self.partition
    }

    /// Subscribes to the replica's progress. Subscribers are also notified, with an unchanged value, when the result of
    /// [`PublishedState::next_entry_needed`] may have changed.
    pub fn watch_apply_progress(&self) -> watch::Receiver<ApplyProgress> {
        self.progress.subscribe()
    }

    /// Returns the timestamp of the last entry that is applied and readable.
    pub fn watermark(&self) -> Timestamp {
        self.progress.borrow().watermark
    }

    /// Returns the watchers of business records.
    pub fn business_record_watchers(&self) -> &RecordWatchers {
        &self.business_record_watchers
    }

    /// Returns the watchers of triggers. They learn of every change by a command, but not of firing.
    pub fn trigger_watchers(&self) -> &RecordWatchers {
        &self.trigger_watchers
    }

    /// Returns the settings and trigger counts of namespaces.
    pub fn namespaces(&self) -> &NamespaceView {
        &self.namespaces
    }

    /// Marks the start of apply. Until `publish`, the store may be ahead of the published state.
    pub(crate) fn begin_apply(&self) {
        self.lock().is_applying = true;
    }

    /// Publishes entries that are now readable in `store`, and empties `applied`.
    pub(crate) fn publish(self: &Arc<Self>, store: &raft::Store, applied: &mut Vec<ApplyOutput>, topics: &Topics) {
        let Some(last) = applied.last() else {
            self.lock().is_applying = false;
            return;
        };
        let progress =
            ApplyProgress { index: last.index, watermark: last.watermark, feature_level: last.feature_level };
        let previous = *self.progress.borrow();
        let ApplyProgress { watermark: previous_watermark, feature_level: previous_level, .. } = previous;
        if previous_level != 0 && last.feature_level > previous_level {
            tracing::info!(
                partition = self.partition,
                from = previous_level,
                to = last.feature_level,
                "switched to a higher feature level"
            );
        }
        let mut state = self.lock();
        state.is_applying = false;
        let mut released_lanes = Vec::new();
        let changed_ids = changed_topic_ids(applied, state.topics.len(), topics);
        let changes_topics = !changed_ids.is_empty();
        for topic in changed_ids.into_iter().filter_map(|id| topics.topic(id)) {
            // This copies the list only while a reader holds it.
            let published = Arc::make_mut(&mut state.topics);
            let old = published.get_mut(topic.id.0 as usize);
            if old.as_ref().is_none_or(|old| old.namespace != topic.namespace || old.name != topic.name) {
                self.namespaces.add_topic(topic);
                self.topics_changed.send_replace(());
            }
            match old {
                Some(old) => {
                    released_lanes.extend(newly_released_lanes(old, topic, previous_watermark));
                    old.clone_from(topic);
                }
                None => published.push(topic.clone()),
            }
        }
        self.namespaces.apply_entries(applied);
        self.notify_watchers(applied, &state.topics);
        let entries: Vec<AppliedEntry> = applied.drain(..).map(|entry| state.record_entry(entry)).collect();
        for (lane, after) in released_lanes {
            state
                .changes
                .push(BufferedChange { index: progress.index, kind: ChangeKind::OverdueTriggersFired { lane, after } });
        }
        self.wake_concerned_waiters(&mut state, previous, progress.watermark);
        state.changes.drop_oldest_unneeded();
        self.begin_splits(&mut state, store);
        // A change of the topics or the feature level always wakes the dispatcher. `send` returns false if it has
        // ended.
        if let Some(dispatcher) = &mut state.dispatcher
            && !dispatcher.send(entries, changes_topics || progress.feature_level != previous_level)
        {
            state.dispatcher = None;
        }
        // Send under the lock, so that `subscribe_dispatcher` returns the exact position at which its entries start.
        self.progress.send_replace(progress);
    }

    /// Wakes the watchers of the changed records and triggers.
    fn notify_watchers(&self, applied: &[ApplyOutput], topics: &[Topic]) {
        // A watcher that starts after this check reads rows that already include these entries.
        let has_trigger_watchers = !self.trigger_watchers.is_empty();
        for entry in applied.iter() {
            for effect in &entry.effects {
                match effect {
                    Effect::NotifyWatchers { namespace, id } => {
                        self.business_record_watchers.notify(namespace, id, entry.index);
                    }
                    Effect::TriggerChanged { topic, id } if has_trigger_watchers => {
                        self.trigger_watchers.notify(&topics[topic.0 as usize].namespace, id, entry.index);
                    }
                    _ => {}
                }
            }
        }
    }

    /// Wakes the waiters that the entries after `previous` concern. `watermark` is that of the last entry.
    fn wake_concerned_waiters(&self, state: &mut LockedState, previous: ApplyProgress, watermark: Timestamp) {
        if self.change_waiters.is_empty() {
            return;
        }
        let wakeup = state.wakeup_after(previous);
        let topic_ids: Vec<TopicId> = state.changes.topics_changed_after(previous.index).collect();
        let changes = state.changes.changes_after(previous.index, &topic_ids).into_iter().flatten();
        let triggers = changes.filter_map(|change| match &change.kind {
            ChangeKind::TriggerChanged { topic, id } => Some((state.topic(*topic), id)),
            ChangeKind::OverdueTriggersFired { .. } => None,
        });
        self.change_waiters.wake(watermark, topic_ids.iter().map(|id| state.topic(*id)), triggers, &wakeup);
    }

    /// Empties the change buffer up to `index`, and wakes all its waiters.
    fn reset_changes_at(&self, state: &mut LockedState, index: u64) {
        let previous = *self.progress.borrow();
        self.change_waiters.wake_all(&state.wakeup_after(previous));
        state.changes.reset_at(index);
    }

    /// Reloads the published state after the store was replaced.
    pub fn reload<D>(self: &Arc<Self>, store: &raft::Store, machine: &Machine<D>) -> Result<(), StoreError>
    where
        D: scheduler::domain::Domain,
    {
        let progress = ApplyProgress {
            index: machine.applied_index(),
            watermark: machine.watermark(),
            feature_level: machine.feature_level(),
        };
        let topics: Arc<Vec<Topic>> = Arc::new(machine.topics().iter().cloned().collect());
        self.namespaces.load(&StoreReadAdapter(store), &topics)?;
        let failing_triggers = FailingTriggers::for_stored_rows(&StoreReadAdapter(store), &topics)?;
        let mut state = self.lock();
        state.due_tracker.rebuild_from_rows(&StoreReadAdapter(store))?;
        state.failing_triggers = failing_triggers;
        state.is_applying = false;
        // Readers of the previous store cannot continue: the dispatcher ends with its term, and watches restart.
        state.dispatcher = None;
        self.reset_changes_at(&mut state, progress.index);
        state.topics = topics;
        self.topics_changed.send_replace(());
        self.begin_splits(&mut state, store);
        self.progress.send_replace(progress);
        Ok(())
    }

    /// Counts a state machine that publishes here, until [`decrement_machine_count`](Self::decrement_machine_count).
    pub(super) fn increment_machine_count(&self) {
        self.machine_count.send_modify(|count| *count += 1);
    }

    pub(super) fn decrement_machine_count(&self) {
        self.machine_count.send_modify(|count| *count -= 1);
    }

    /// Watches the number of state machines that publish here.
    pub(crate) fn watch_state_machine_count(&self) -> watch::Receiver<usize> {
        self.machine_count.subscribe()
    }

    /// Forgets a replica that was removed, and wakes all watchers so that they notice. Does nothing while a state
    /// machine is attached, which may already be that of the next replica.
    pub(crate) fn clear(&self) {
        // The closure runs under the lock of `machine_count`, so none can attach meanwhile.
        self.machine_count.send_if_modified(|count| {
            if *count == 0 {
                self.namespaces.clear();
                let mut state = self.lock();
                state.due_tracker.clear();
                state.failing_triggers = FailingTriggers::default();
                // Marks every change as dropped, so that no watch can continue.
                self.reset_changes_at(&mut state, u64::MAX);
                state.is_applying = false;
                state.dispatcher = None;
                state.topics = Arc::default();
                self.progress.send_replace(ApplyProgress::default());
                self.business_record_watchers.wake_all();
            }
            // The count is unchanged.
            false
        });
    }

    /// Subscribes the leader's dispatcher to every entry that is published after the returned position.
    pub(crate) fn subscribe_dispatcher(&self) -> (ApplyProgress, dispatcher_queue::Receiver) {
        let (sender, receiver) = dispatcher_queue::channel();
        let mut state = self.lock();
        state.dispatcher = Some(sender);
        let progress = *self.progress.borrow();
        (progress, receiver)
    }

    /// Returns when the next entry is needed to advance time.
    pub fn next_entry_needed(&self) -> NextEntry {
        self.lock().due_tracker.next_entry_needed()
    }

    /// Returns the number of triggers that are due after the watermark, in all lanes, without canaries.
    pub fn future_trigger_count(&self) -> u64 {
        let state = self.lock();
        let canary_topic = state.canary_topic();
        let lanes = state.due_tracker.wheel().not_yet_due_by_lane();
        let canaries: u64 =
            lanes.iter().filter(|(lane, _)| Some(lane.topic()) == canary_topic).map(|(_, count)| count).sum();
        state.due_tracker.wheel().not_yet_due_count().saturating_sub(canaries)
    }

    /// Returns the number of triggers due in each of the 24 hours from `now`, without canaries. It is cheap, because it
    /// uses the wheel's counts.
    pub fn due_by_hour(&self, now: Timestamp) -> [u64; 24] {
        let state = self.lock();
        let canary_topic = state.canary_topic();
        state.due_tracker.wheel().count_by_hour(now, |lane| Some(lane.topic()) != canary_topic)
    }

    /// Calls `read` on the wheel. Returns its result, the topics indexed by their local ids, and the matching snapshot
    /// of the rows. Returns `None` during apply, when the rows may be ahead of the wheel.
    pub fn read_wheel_with_snapshot<T>(
        &self,
        store: &raft::Store,
        read: impl Fn(&Wheel) -> T,
    ) -> Option<(T, Arc<Vec<Topic>>, raft::Snapshot)> {
        let state = self.lock();
        (!state.is_applying).then(|| (read(state.due_tracker.wheel()), state.topics.clone(), store.snapshot()))
    }

    /// Calls `work` on the list of triggers that keep failing. Apply waits meanwhile, so `work` must read no rows.
    pub(crate) fn with_failing_triggers<T>(&self, work: impl FnOnce(&mut FailingTriggers) -> T) -> T {
        work(&mut self.lock().failing_triggers)
    }

    pub fn topics(&self) -> Arc<Vec<Topic>> {
        self.lock().topics.clone()
    }

    /// Subscribes to new names in [`PublishedState::topics`].
    pub(crate) fn watch_topics(&self) -> watch::Receiver<()> {
        self.topics_changed.subscribe()
    }

    /// Returns whether all changes after `index` are still buffered.
    pub fn buffers_all_changes_after(&self, index: u64) -> bool {
        self.lock().changes.has_all_changes_after(index)
    }

    /// Returns the changes after `index` in the topics that `scope` covers, or `None` if some of them were dropped.
    pub fn changes_after(&self, index: u64, scope: &Scope) -> Option<ChangesInScope> {
        let state = self.lock();
        let topics = state.topics_changed_after(index, scope);
        let changes = state.changes.changes_after(index, &topics)?.cloned().collect();
        Some(ChangesInScope { topics, changes })
    }

    /// Returns whether an entry after `index` may have changed something in `scope`. It reads no rows.
    pub fn may_have_changed_after(&self, index: u64, scope: &Scope) -> bool {
        let state = self.lock();
        state.may_have_changed_after(index, scope, *self.progress.borrow())
    }

    /// Returns a waiter for the first change in `scope` after `index`, which may have happened already.
    pub fn wait_for_change_after(&self, index: u64, scope: Scope) -> ChangeWaiter {
        // The lock keeps entries from being published between the check and the registration.
        let mut state = self.lock();
        let progress = *self.progress.borrow();
        let missed_wakeup = state
            .may_have_changed_after(index, &scope, progress)
            .then(|| Wakeup { unchanged_until: ApplyProgress::default(), _pin: state.changes.pin_after(index) });
        self.change_waiters.add(scope, self.progress.subscribe(), missed_wakeup)
    }

    /// Keeps the changes after `index` for a watch.
    pub fn pin_changes_after(&self, index: u64) -> ChangePin {
        self.lock().changes.pin_after(index)
    }

    /// Finishes a split of the wheel whose rows have been counted.
    pub(crate) fn finish_split(self: &Arc<Self>, split_task: SplitTask, counts: DueCounts, store: &raft::Store) {
        let mut state = self.lock();
        // `drift` lists the differences between the wheel and the rows. `None`: the wheel was rebuilt meanwhile.
        let Some(drift) = state.due_tracker.finish_split(split_task, counts) else { return };
        if !drift.0.is_empty() {
            tracing::error!(partition = self.partition, split = ?split_task.slot, ?drift, "the wheel's counts did not match the rows");
            crate::metrics::increment(crate::metrics::WHEEL_DRIFT);
        }
        // During apply the store may be ahead of the wheel. `publish` then begins the splits.
        if !state.is_applying {
            self.begin_splits(&mut state, store);
        }
        drop(state);
        // Nothing was applied, but the next entry may now be needed at a different time.
        self.progress.send_modify(|_| {});
    }

    fn begin_splits(self: &Arc<Self>, state: &mut LockedState, store: &raft::Store) {
        let mut snapshot = None;
        for split_task in state.due_tracker.begin_splits() {
            let snapshot = snapshot.get_or_insert_with(|| store.snapshot()).clone();
            self.recounter.request_count(RecountRequest {
                published_state: self.clone(),
                split_task,
                snapshot,
                store: store.clone(),
            });
        }
    }

    fn lock(&self) -> MutexGuard<'_, LockedState> {
        self.state.lock().expect("a panic while feeding has been reported, and the state is lost")
    }
}

impl LockedState {
    fn canary_topic(&self) -> Option<TopicId> {
        self.topics.iter().find(|topic| canary_topic::is_canary_topic(topic)).map(|topic| topic.id)
    }

    fn topic(&self, id: TopicId) -> &Topic {
        &self.topics[id.0 as usize]
    }

    fn record_entry(&mut self, applied: ApplyOutput) -> AppliedEntry {
        let index = applied.index;
        self.failing_triggers.handle_effects(&applied.effects);
        let entry = self.due_tracker.handle_entry(applied, |topic, id| {
            self.changes.push(BufferedChange { index, kind: ChangeKind::TriggerChanged { topic, id } });
        });
        // A retry that becomes due is no change for a watch.
        for lane in entry.newly_due_lanes.iter().filter(|lane| lane.class().is_first_attempt()) {
            self.changes.mark_changed(lane.topic(), index);
        }
        entry
    }

    fn wakeup_after(&mut self, unchanged_until: ApplyProgress) -> Wakeup {
        Wakeup { unchanged_until, _pin: self.changes.pin_after(unchanged_until.index) }
    }

    fn topics_changed_after(&self, index: u64, scope: &Scope) -> Vec<TopicId> {
        self.changes.topics_changed_after(index).filter(|id| scope.covers(self.topic(*id))).collect()
    }

    fn may_have_changed_after(&self, index: u64, scope: &Scope, progress: ApplyProgress) -> bool {
        if progress.index <= index {
            return false;
        }
        let topics = self.topics_changed_after(index, scope);
        let Some(mut changes) = self.changes.changes_after(index, &topics) else { return true };
        match scope {
            Scope::Time(time) => progress.watermark >= *time,
            Scope::Topics { .. } => !topics.is_empty(),
            Scope::Trigger { id: wanted, .. } => {
                changes.any(|change| matches!(&change.kind, ChangeKind::TriggerChanged { id, .. } if id == wanted))
            }
        }
    }
}

/// Returns the topics that are new, or whose settings, share or lane marks have changed.
fn changed_topic_ids(applied: &[ApplyOutput], published_count: usize, topics: &Topics) -> BTreeSet<TopicId> {
    let changed = applied.iter().flat_map(|entry| &entry.effects).filter_map(|effect| match effect {
        Effect::LaneOrTopicChanged { lane } => Some(lane.topic()),
        _ => None,
    });
    changed.chain(topics.iter().skip(published_count).map(|topic| topic.id)).collect()
}

/// Returns the lanes in which a resume or a rate limit has let overdue triggers fire, each with the position up to
/// which it had fired before.
fn newly_released_lanes(old: &Topic, new: &Topic, watermark: Timestamp) -> Vec<(LaneId, Position)> {
    let mut released = Vec::new();
    // If a topic's id was reused, the new topic has no triggers that were held back.
    for class in [Class::High, Class::Normal, Class::Low] {
        let fired_before = old.lane_marks[class as usize].fired_up_to(watermark);
        if new.lane_marks[class as usize].fired_up_to(watermark) > fired_before {
            released.push((new.lane(class), fired_before));
        }
    }
    released
}
