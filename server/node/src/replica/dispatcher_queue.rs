//! The queue of applied entries for the leader's dispatcher. Entries that give it nothing to do do not wake it.

use leader::due_times::AppliedEntry;
use tokio::sync::{mpsc, watch};

/// The number of entries and *effects*, the changes that apply reports for an entry, that may wait for the dispatcher's
/// next wake-up.
const QUEUED_WITHOUT_WAKE_MAX: usize = 1_024;

/// The end of the queue that publishes applied entries.
pub(crate) struct Sender {
    entries: mpsc::UnboundedSender<Vec<AppliedEntry>>,
    wake: watch::Sender<()>,
    /// The number of entries and effects that were sent since the last wake-up.
    queued_since_wake: usize,
}

/// The dispatcher's end of the queue.
pub(crate) struct Receiver {
    entries: mpsc::UnboundedReceiver<Vec<AppliedEntry>>,
    wake: watch::Receiver<()>,
}

pub(crate) fn channel() -> (Sender, Receiver) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let (wake, woken) = watch::channel(());
    (Sender { entries: sender, wake, queued_since_wake: 0 }, Receiver { entries: receiver, wake: woken })
}

impl Sender {
    /// Queues entries, and wakes the dispatcher if they need it or `is_urgent`. Returns false if it has ended.
    pub fn send(&mut self, entries: Vec<AppliedEntry>, is_urgent: bool) -> bool {
        self.queued_since_wake += entries.iter().map(|entry| 1 + entry.effects.len()).sum::<usize>();
        let must_wake = is_urgent
            || self.queued_since_wake > QUEUED_WITHOUT_WAKE_MAX
            || !entries.iter().all(AppliedEntry::only_stores_future_triggers);
        let is_open = self.entries.send(entries).is_ok();
        if must_wake {
            self.queued_since_wake = 0;
            self.wake.send_replace(());
        }
        is_open
    }
}

impl Receiver {
    /// Waits until an entry needs the dispatcher. Fails if the sender was dropped.
    pub async fn wait_for_entry_needing_dispatcher(&mut self) -> Result<(), watch::error::RecvError> {
        self.wake.changed().await
    }

    /// Takes all queued entries. Call it before handling any other input, which may depend on them.
    pub fn take_all(&mut self) -> Vec<AppliedEntry> {
        self.wake.mark_unchanged();
        std::iter::from_fn(|| self.entries.try_recv().ok()).flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use scheduler::lane::{Class, LaneId, Position, TopicId};
    use scheduler::reply::Effect;
    use scheduler::time::Timestamp;

    use super::*;

    /// Returns an entry with the time 1,000 that inserts a row.
    fn inserting(class: Class, due_ms: u64) -> AppliedEntry {
        let position = Position { due: Timestamp::from_millis(due_ms), ..Position::default() };
        let effects = vec![Effect::RowInserted { lane: LaneId::new(TopicId(0), class), position }];
        AppliedEntry { index: 1, watermark: Timestamp::from_millis(1_000), newly_due_lanes: Vec::new(), effects }
    }

    #[test]
    fn only_work_or_a_full_queue_wakes_the_dispatcher() {
        let (mut sender, mut receiver) = channel();
        let mut wakes = |fed: AppliedEntry, is_urgent: bool| {
            assert!(sender.send(vec![fed], is_urgent));
            receiver.wait_for_entry_needing_dispatcher().now_or_never().map(|_| receiver.take_all().len())
        };
        let later = || inserting(Class::Normal, 1_001);
        assert_eq!(wakes(later(), false), None);
        assert_eq!(wakes(inserting(Class::Normal, 1_000), false), Some(2));
        assert_eq!(wakes(inserting(Class::Dead, 1_001), false), Some(1));
        assert_eq!(wakes(AppliedEntry { newly_due_lanes: vec![LaneId::default()], ..later() }, false), Some(1));
        assert_eq!(wakes(later(), true), Some(1));
        assert_eq!(
            (0..QUEUED_WITHOUT_WAKE_MAX).find_map(|_| wakes(later(), false)),
            Some(QUEUED_WITHOUT_WAKE_MAX / 2 + 1)
        );
        drop(sender);
        assert!(matches!(receiver.wait_for_entry_needing_dispatcher().now_or_never(), Some(Err(_))));
    }
}
