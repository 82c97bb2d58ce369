//! Wakes a watch only when an entry concerns it, so that a watch without events costs nothing.
//!
//! A sleeping watch keeps no changes in the buffer, and its position follows the replica's. The first entry that
//! concerns it stops its position before that entry, and keeps the changes from there.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use scheduler::record::Topic;
use scheduler::time::Timestamp;
use tokio::sync::watch;

use super::change_buffer::ChangePin;
use super::feed::ApplyProgress;

/// The changes that concern a waiter. The order of the variants matters: times sort first, and triggers last.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// The watermark reaches this time.
    Time(Timestamp),
    /// A trigger of this topic changes or fires. Without a name, all topics of the namespace count. A topic need not
    /// exist yet.
    Topics { namespace: String, name: Option<String> },
    /// A command changes this trigger.
    Trigger { namespace: String, id: String },
}

impl Scope {
    /// Returns whether a trigger of `topic` can be in this scope.
    pub(super) fn covers(&self, topic: &Topic) -> bool {
        match self {
            Scope::Time(_) => false,
            Scope::Topics { namespace, name } => {
                *namespace == topic.namespace && name.as_ref().is_none_or(|name| *name == topic.name)
            }
            Scope::Trigger { namespace, .. } => *namespace == topic.namespace,
        }
    }
}

/// The message that wakes a waiter.
#[derive(Clone)]
pub(super) struct Wakeup {
    /// The position before the entries that concern the waiter.
    pub unchanged_until: ApplyProgress,
    pub _pin: ChangePin,
}

/// The sleeping waiters of one replica.
#[derive(Clone, Default)]
pub(super) struct ChangeWaiters(Arc<Mutex<BTreeMap<Scope, SleepingWaiters>>>);

#[derive(Default)]
struct SleepingWaiters {
    wakeup: watch::Sender<Option<Wakeup>>,
    count: usize,
}

/// Waits for the first change in a scope. Dropping it unregisters it.
pub struct ChangeWaiter {
    registry: ChangeWaiters,
    scope: Scope,
    wakeup: watch::Receiver<Option<Wakeup>>,
    progress: watch::Receiver<ApplyProgress>,
}

impl ChangeWaiters {
    /// Returns a new waiter. It has `missed_wakeup` if its scope has changed already, and otherwise sleeps.
    pub fn add(
        &self,
        scope: Scope,
        progress: watch::Receiver<ApplyProgress>,
        missed_wakeup: Option<Wakeup>,
    ) -> ChangeWaiter {
        let wakeup = if missed_wakeup.is_some() {
            watch::channel(missed_wakeup).1
        } else {
            let mut by_scope = self.0.lock();
            let waiters = by_scope.entry(scope.clone()).or_default();
            waiters.count += 1;
            waiters.wakeup.subscribe()
        };
        ChangeWaiter { registry: self.clone(), scope, wakeup, progress }
    }

    pub fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Wakes the waiters of the times up to `watermark`, and those of the changed topics and triggers.
    pub fn wake<'a>(
        &self,
        watermark: Timestamp,
        topics: impl Iterator<Item = &'a Topic>,
        triggers: impl Iterator<Item = (&'a Topic, &'a String)>,
        wakeup: &Wakeup,
    ) {
        let mut by_scope = self.0.lock();
        let mut scopes: Vec<Scope> = by_scope.range(..=Scope::Time(watermark)).map(|(time, _)| time.clone()).collect();
        for topic in topics {
            let names = [None, Some(topic.name.clone())];
            scopes.extend(names.map(|name| Scope::Topics { namespace: topic.namespace.clone(), name }));
        }
        if matches!(by_scope.last_key_value(), Some((Scope::Trigger { .. }, _))) {
            scopes.extend(
                triggers.map(|(topic, id)| Scope::Trigger { namespace: topic.namespace.clone(), id: id.clone() }),
            );
        }
        for waiters in scopes.iter().filter_map(|scope| by_scope.remove(scope)) {
            waiters.wakeup.send_replace(Some(wakeup.clone()));
        }
    }

    pub fn wake_all(&self, wakeup: &Wakeup) {
        let mut by_scope = self.0.lock();
        while let Some((_, waiters)) = by_scope.pop_first() {
            waiters.wakeup.send_replace(Some(wakeup.clone()));
        }
    }
}

impl ChangeWaiter {
    /// Waits until the scope has changed, or the replica was replaced or removed.
    pub async fn changed(&mut self) {
        // The sender exists until it has sent a wakeup.
        let _ = self.wakeup.wait_for(Option::is_some).await;
    }

    /// Returns a position up to which the scope has not changed. It may be before the one that the waiter began at.
    pub fn unchanged_until(&self) -> ApplyProgress {
        // Read the progress first, because the replica wakes its waiters before it publishes a new position.
        let progress = *self.progress.borrow();
        self.wakeup.borrow().as_ref().map_or(progress, |wakeup| wakeup.unchanged_until)
    }
}

impl Drop for ChangeWaiter {
    fn drop(&mut self) {
        let mut by_scope = self.registry.0.lock();
        // After a wakeup, the scope's entry belongs to later waiters.
        let is_sleeping = self.wakeup.borrow().is_none();
        if is_sleeping && let Some(waiters) = by_scope.get_mut(&self.scope) {
            waiters.count -= 1;
            if waiters.count == 0 {
                by_scope.remove(&self.scope);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::iter::empty;

    use futures::FutureExt;

    use super::*;
    use crate::replica::change_buffer::ChangeBuffer;

    #[test]
    fn a_waiter_follows_the_replica_until_it_is_woken_and_none_leaks() {
        let at = |index| ApplyProgress { index, ..ApplyProgress::default() };
        let (waiters, progress) = (ChangeWaiters::default(), watch::Sender::new(at(1)));
        let add = |ms| waiters.add(Scope::Time(Timestamp::from_millis(ms)), progress.subscribe(), None);
        let (mut early, mut late) = (add(10), add(11));

        let wakeup = Wakeup { unchanged_until: at(1), _pin: ChangeBuffer::default().pin_after(1) };
        waiters.wake(Timestamp::from_millis(10), empty(), empty(), &wakeup);
        progress.send_replace(at(2));
        assert!(early.changed().now_or_never().is_some() && late.changed().now_or_never().is_none());
        assert_eq!((early.unchanged_until(), late.unchanged_until()), (at(1), at(2)));

        let (successor, twin) = (add(10), add(11));
        drop((early, late));
        assert_eq!(waiters.0.lock().len(), 2, "the successor and the twin still wait");
        drop((successor, twin));
        assert!(waiters.is_empty());
    }
}
