//! Publishes a replica's applied entries to the rest of the node: the wheel, the leader's dispatcher and watches.

use std::sync::{Arc, Mutex, MutexGuard};

use leader::dues::{AppliedEntry, DueCounts, DueTracker, NextEntry, SplitTask};
use scheduler::Topics;
use scheduler::lane::{Class, LaneId, Position};
use scheduler::machine::{Applied, Machine};
use scheduler::record::Topic;
use scheduler::reply::Effect;
use scheduler::store::StoreError;
use scheduler::time::Timestamp;
use scheduler::wheel::Wheel;
use tokio::sync::watch;

use super::canary_topic;
use super::change_buffer::{Change, Changed, Changes, Hold};
use super::dispatcher_queue;
use super::machine::Rows;
use super::namespaces::Namespaces;
use super::record_watchers::Records;
use super::recount::{Recount, Recounter};

/// The position of a replica in the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The index of the last entry that is applied and readable.
    pub index: u64,
    /// The timestamp of that entry.
    pub watermark: Timestamp,
    /// The feature level in force after that entry.
    pub level: u32,
}

/// The published state of one replica.
pub struct Feed {
    partition: u32,
    inner: Mutex<Inner>,
    progress: watch::Sender<Progress>,
    /// Notified when the list of topics is replaced.
    topics_changed: watch::Sender<()>,
    records: Records,
    triggers: Records,
    namespaces: Namespaces,
    recounter: Recounter,
    /// The number of state machines that publish here. While a replica is rebuilt there may be two.
    machines: watch::Sender<usize>,
}

struct Inner {
    dues: DueTracker,
    /// True between apply and publication. The store may then be ahead of the wheel, so no split may begin.
    applying: bool,
    dispatcher: Option<dispatcher_queue::Sender>,
    topics: Arc<Vec<Topic>>,
    changes: Changes,
}

impl Feed {
    /// Creates the feed of a partition. `recounter` counts the rows for splits of the wheel.
    pub fn new(partition: u32, recounter: Recounter) -> Arc<Feed> {
        Arc::new(Feed {
            partition,
            inner: Mutex::new(Inner {
                dues: DueTracker::default(),
                applying: false,
                dispatcher: None,
                topics: Arc::default(),
                changes: Changes::default(),
            }),
            progress: watch::Sender::default(),
            topics_changed: watch::Sender::default(),
            records: Records::default(),
            triggers: Records::default(),
            namespaces: Namespaces::default(),
            recounter,
            machines: watch::Sender::default(),
        })
    }

    pub fn partition(&self) -> u32 {
        self.partition
    }

    /// Subscribes to the replica's progress. Subscribers are also notified, with an unchanged value, when the result of
    /// [`Feed::next_entry`] may have changed.
    pub fn progress(&self) -> watch::Receiver<Progress> {
        self.progress.subscribe()
    }

    /// Returns the timestamp of the last entry that is applied and readable.
    pub fn watermark(&self) -> Timestamp {
        self.progress.borrow().watermark
    }

    /// Returns the watchers of business records.
    pub fn records(&self) -> &Records {
        &self.records
    }

    /// Returns the watchers of triggers. They learn of every change by a command, but not of firing.
    pub fn triggers(&self) -> &Records {
        &self.triggers
    }

    /// Returns the settings and trigger counts of namespaces.
    pub fn namespaces(&self) -> &Namespaces {
        &self.namespaces
    }

    /// Marks the start of apply. Until `publish`, the store may be ahead of the feed.
    pub(crate) fn applying(&self) {
        self.lock().applying = true;
    }

    /// Publishes entries that are now readable in `store`, and empties `applied`.
    pub(crate) fn publish(self: &Arc<Self>, store: &raft::Store, applied: &mut Vec<Applied>, topics: &Topics) {
        let Some(last) = applied.last() else {
            self.lock().applying = false;
            return;
        };
        let progress = Progress { index: last.index, watermark: last.watermark, level: last.level };
        let Progress { watermark: before, level, .. } = *self.progress.borrow();
        if level != 0 && last.level > level {
            tracing::info!(
                partition = self.partition,
                from = level,
                to = last.level,
                "switched to a higher feature level"
            );
        }
        let mut inner = self.lock();
        inner.applying = false;
        let mut released = Vec::new();
        let changes_topics = topics.len() != inner.topics.len()
            || applied.iter().any(|one| one.effects.iter().any(|effect| matches!(effect, Effect::LaneChanged { .. })));
        if changes_topics {
            let topics: Vec<Topic> = topics.iter().cloned().collect();
            released = released_since(&inner.topics, &topics, before);
            inner.topics = Arc::new(topics);
            self.topics_changed.send_replace(());
        }
        self.namespaces.follow(applied, &inner.topics);
        // A watcher that starts after this check reads rows that already include these entries.
        let has_trigger_watchers = !self.triggers.is_empty();
        for one in applied.iter() {
            for effect in &one.effects {
                let Effect::Changed { namespace, id } = effect else { continue };
                if id.contains(' ') {
                    self.records.changed(namespace, id, one.index);
                } else if has_trigger_watchers {
                    self.triggers.changed(namespace, id, one.index);
                }
            }
        }
        let fed: Vec<AppliedEntry> = applied.drain(..).map(|one| inner.take_in(one)).collect();
        for (lane, after) in released {
            inner.changes.push(Change { index: progress.index, what: Changed::Released { lane, after } });
        }
        inner.changes.trim();
        self.begin_splits(&mut inner, store);
        if let Some(dispatcher) = &mut inner.dispatcher
            && !dispatcher.send(fed, changes_topics || progress.level != level)
        {
            inner.dispatcher = None;
        }
        // Send under the lock, so that `follow` returns the exact position at which its entries start.
        self.progress.send_replace(progress);
    }

    /// Reloads the feed after the store was replaced.
    pub fn restored<D>(self: &Arc<Self>, store: &raft::Store, machine: &Machine<D>) -> Result<(), StoreError>
    where
        D: scheduler::domain::Domain,
    {
        let progress = Progress { index: machine.applied(), watermark: machine.watermark(), level: machine.level() };
        let topics = Arc::new(machine.topics().iter().cloned().collect());
        self.namespaces.load(&Rows(store), &topics)?;
        let mut inner = self.lock();
        inner.dues.restore(&Rows(store))?;
        inner.applying = false;
        // Readers of the previous store cannot continue: the dispatcher ends with its term, and watches restart.
        inner.dispatcher = None;
        inner.changes.restart(progress.index);
        inner.topics = topics;
        self.topics_changed.send_replace(());
        self.begin_splits(&mut inner, store);
        self.progress.send_replace(progress);
        Ok(())
    }

    /// Counts a state machine that publishes here, until [`detach`](Self::detach).
    pub(super) fn attach(&self) {
        self.machines.send_modify(|count| *count += 1);
    }

    pub(super) fn detach(&self) {
        self.machines.send_modify(|count| *count -= 1);
    }

    /// Watches the number of state machines that publish here.
    pub(crate) fn machines(&self) -> watch::Receiver<usize> {
        self.machines.subscribe()
    }

    /// Forgets a replica that was removed, and wakes all watchers so that they notice. Does nothing while a state
    /// machine is attached, which may already be that of the next replica.
    pub(crate) fn clear(&self) {
        // The closure runs under the lock of `machines`, so none can attach meanwhile.
        self.machines.send_if_modified(|count| {
            if *count == 0 {
                self.namespaces.clear();
                let mut inner = self.lock();
                inner.dues.clear();
                inner.changes.restart(u64::MAX);
                (inner.applying, inner.dispatcher, inner.topics) = (false, None, Arc::default());
                self.progress.send_replace(Progress::default());
                self.records.wake_all();
            }
            false
        });
    }

    /// Subscribes the leader's dispatcher to every entry that is published after the returned position.
    pub(crate) fn follow(&self) -> (Progress, dispatcher_queue::Receiver) {
        let (sender, receiver) = dispatcher_queue::channel();
        let mut inner = self.lock();
        inner.dispatcher = Some(sender);
        let progress = *self.progress.borrow();
        (progress, receiver)
    }

    /// Returns when the next entry is needed to advance time.
    pub fn next_entry(&self) -> NextEntry {
        self.lock().dues.next_entry()
    }

    /// Returns the number of triggers that are due after the watermark, in all lanes, without canaries.
    pub fn pending(&self) -> u64 {
        let inner = self.lock();
        let own = inner.topics.iter().find(|topic| canary_topic::is_own(topic)).map(|topic| topic.id);
        let lanes = inner.dues.wheel().pending_by_lane();
        let own: u64 = lanes.iter().filter(|(lane, _)| Some(lane.topic()) == own).map(|(_, count)| count).sum();
        inner.dues.wheel().pending().saturating_sub(own)
    }

    /// Returns the number of triggers due in each of the 24 hours from `now`, without canaries. It is cheap, because it
    /// uses the wheel's counts.
    pub fn due_by_hour(&self, now: Timestamp) -> [u64; 24] {
        let inner = self.lock();
        let own = inner.topics.iter().find(|topic| canary_topic::is_own(topic)).map(|topic| topic.id);
        inner.dues.wheel().by_hour(now, |lane| Some(lane.topic()) != own)
    }

    /// Calls `read` on the wheel. Returns its result, the topics indexed by their local ids, and the matching snapshot
    /// of the rows. Returns `None` during apply, when the rows may be ahead of the wheel.
    pub fn with_wheel<T>(
        &self,
        store: &raft::Store,
        read: impl Fn(&Wheel) -> T,
    ) -> Option<(T, Arc<Vec<Topic>>, raft::Snapshot)> {
        let inner = self.lock();
        (!inner.applying).then(|| (read(inner.dues.wheel()), inner.topics.clone(), store.snapshot()))
    }

    pub fn topics(&self) -> Arc<Vec<Topic>> {
        self.lock().topics.clone()
    }

    /// Subscribes to changes of [`Feed::topics`].
    pub(crate) fn topics_changed(&self) -> watch::Receiver<()> {
        self.topics_changed.subscribe()
    }

    /// Returns whether all changes after `index` are still buffered.
    pub fn is_kept(&self, index: u64) -> bool {
        self.lock().changes.after(index).is_some()
    }

    /// Returns the wanted changes after `index` in order, or `None` if some changes were dropped.
    pub fn changes_after(&self, index: u64, is_wanted: impl Fn(&Changed) -> bool) -> Option<Vec<Change>> {
        let inner = self.lock();
        Some(inner.changes.after(index)?.filter(|change| is_wanted(&change.what)).cloned().collect())
    }

    /// Keeps the changes after `index` for a watch.
    pub fn hold(&self, index: u64) -> Hold {
        self.lock().changes.hold(index)
    }

    /// Finishes a split of the wheel whose rows have been counted.
    pub(crate) fn finish_split(self: &Arc<Self>, counting: SplitTask, counts: DueCounts, store: &raft::Store) {
        let mut inner = self.lock();
        let Some(drift) = inner.dues.finish_split(counting, counts) else { return };
        if !drift.0.is_empty() {
            tracing::error!(partition = self.partition, split = ?counting.split, ?drift, "the wheel's counts did not match the rows");
            crate::metrics::count(crate::metrics::WHEEL_DRIFT);
        }
        // During apply the store may be ahead of the wheel. `publish` then begins the splits.
        if !inner.applying {
            self.begin_splits(&mut inner, store);
        }
        drop(inner);
        // Nothing was applied, but the next entry may now be needed at a different time.
        self.progress.send_modify(|_| {});
    }

    fn begin_splits(self: &Arc<Self>, inner: &mut Inner, store: &raft::Store) {
        let mut snapshot = None;
        for counting in inner.dues.begin_splits() {
            let snapshot = snapshot.get_or_insert_with(|| store.snapshot()).clone();
            self.recounter.count(Recount { feed: self.clone(), counting, snapshot, store: store.clone() });
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().expect("a panic while feeding has been reported, and the state is lost")
    }
}

impl Inner {
    fn take_in(&mut self, applied: Applied) -> AppliedEntry {
        let index = applied.index;
        self.dues.handle_entry(applied, |namespace, id| {
            // Ids with a space belong to business records, which have their own watchers.
            if !id.contains(' ') {
                self.changes.push(Change { index, what: Changed::Trigger { namespace, id } });
            }
        })
    }
}

/// Returns the lanes that have now fired further at `watermark` than before, each with its previous position.
fn released_since(before: &[Topic], now: &[Topic], watermark: Timestamp) -> Vec<(LaneId, Position)> {
    let mut released = Vec::new();
    // If a topic's id was reused, the new topic has no triggers that were held back.
    for (old, new) in before.iter().zip(now) {
        for class in [Class::High, Class::Normal, Class::Low] {
            let passed = old.lanes[class as usize].fired_up_to(watermark);
            if new.lanes[class as usize].fired_up_to(watermark) > passed {
                released.push((new.lane(class), passed));
            }
        }
    }
    released
}
