//! Selects the partitions that one poll asks for work. A poll is a single call by a worker that keeps no stream open.
//!
//! A *hint* is the last report of a partition's leader on whether it has work. Hints only save requests: a partition
//! whose hint is unknown, or has proved too optimistic, is still asked in rotation.

use scheduler::dispatcher::Readiness;

/// The rank of a partition without a hint. `Ready` holds the priority of the work, where a lower number is more urgent
/// and 1 is normal. So such a partition takes turns with those that have work of normal priority.
const UNKNOWN_RANK: Readiness = Readiness::Ready(1);

/// A job of high priority that snoozes (postpones itself) in a loop would make its partition win every choice. So one
/// in this many choices ignores priority.
const IGNORE_PRIORITY_EVERY: u64 = 9;

/// The last readiness that a partition's leader has reported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ReadinessHint {
    /// `None` before the first report, and without a leader.
    pub readiness: Option<Readiness>,
    /// Grows with every change.
    pub version: u64,
}

impl ReadinessHint {
    /// Returns whether the partition is known to have work.
    pub fn is_known_to_have_work(self) -> bool {
        matches!(self.readiness, Some(Readiness::Ready(_)))
    }
}

/// The progress of one poll through the partitions.
pub(super) struct PartitionSelection {
    /// For each partition, the version of its hint when it had no more work for this poll.
    exhausted_at_version: Vec<Option<u64>>,
    /// Whether every partition is asked once, whatever its hint.
    pub asks_all_partitions: bool,
    /// Whether partitions without a hint are left to other polls.
    pub skips_unknown: bool,
    /// Whether the poll is about to respond, so that it no longer returns to a partition whose hint changes.
    pub is_about_to_respond: bool,
    /// The partition for which the poll was woken. It is asked unless it is known to be empty.
    pub woken_for_partition: Option<usize>,
    has_selected_before: bool,
}

impl PartitionSelection {
    pub fn new(partitions: usize) -> PartitionSelection {
        PartitionSelection {
            exhausted_at_version: vec![None; partitions],
            asks_all_partitions: false,
            skips_unknown: false,
            is_about_to_respond: false,
            woken_for_partition: None,
            has_selected_before: false,
        }
    }

    /// Returns whether a partition should be asked now.
    pub fn should_ask(&self, partition: usize, hint: ReadinessHint) -> bool {
        match self.exhausted_at_version[partition] {
            _ if self.woken_for_partition == Some(partition) => hint.readiness != Some(Readiness::Empty),
            Some(version) => !self.is_about_to_respond && hint.is_known_to_have_work() && hint.version != version,
            None => {
                self.asks_all_partitions
                    || hint.is_known_to_have_work()
                    || (hint.readiness.is_none() && !self.skips_unknown)
            }
        }
    }

    /// Returns up to `count` partitions to ask now: by priority, and then the least recently asked. `last_asked`
    /// returns the sequence number of the last request to a partition, counted over all polls for these topics.
    pub fn select_next(
        &mut self,
        hints: &[ReadinessHint],
        count: usize,
        last_asked: impl Fn(usize) -> u64,
    ) -> Vec<usize> {
        let mut wanted: Vec<usize> =
            (0..hints.len()).filter(|&partition| self.should_ask(partition, hints[partition])).collect();
        // Partitions that are not known to have work get their turn only at the start of a poll. So they do not starve,
        // and many of them do not delay known work.
        let has_selected_before = std::mem::replace(&mut self.has_selected_before, true);
        let ignores_priority = (0..hints.len())
            .map(&last_asked)
            .max()
            .is_some_and(|last| (last + 1).is_multiple_of(IGNORE_PRIORITY_EVERY));
        // The sort key: whether the partition goes last, its priority, and its last request.
        wanted.sort_by_cached_key(|&partition| match hints[partition].readiness {
            Some(Readiness::Ready(_)) if ignores_priority => (false, UNKNOWN_RANK, last_asked(partition)),
            Some(ready @ Readiness::Ready(_)) => (false, ready, last_asked(partition)),
            _ => (has_selected_before, UNKNOWN_RANK, last_asked(partition)),
        });
        wanted.truncate(count);
        wanted
    }

    /// Records that a partition had less work than it was asked for.
    pub fn mark_exhausted(&mut self, partition: usize, hint: ReadinessHint) {
        self.exhausted_at_version[partition] = Some(hint.version);
        self.woken_for_partition.take_if(|woken_for| *woken_for == partition);
    }
}

#[cfg(test)]
mod tests {
    use Readiness::{Empty, Limited, Ready};

    use super::*;

    fn hints<const N: usize>(all: [Option<Readiness>; N]) -> [ReadinessHint; N] {
        all.map(|readiness| ReadinessHint { readiness, version: 1 })
    }

    #[test]
    fn partitions_with_work_are_asked_by_priority_and_then_in_turn() {
        let hints = hints([Empty, Ready(2), Ready(1), Limited, Ready(1), Ready(0)].map(Some));
        assert_eq!(PartitionSelection::new(6).select_next(&hints, 9, |place| place as u64), [5, 2, 4, 1]);
        assert_eq!(PartitionSelection::new(6).select_next(&hints, 2, |place| 9 - place as u64), [5, 4]);
    }

    #[test]
    fn a_partition_that_always_has_urgent_work_starves_no_other() {
        let hints = hints([Ready(0), Ready(1), Ready(2)].map(Some));
        let mut asked = [0; 3];
        let mut order = String::new();
        for choice in 1..=27 {
            let place = PartitionSelection::new(3).select_next(&hints, 1, |place| asked[place])[0];
            asked[place] = choice;
            order += &place.to_string();
        }
        assert_eq!(order, "000000001000000002000000001");
    }

    #[test]
    fn a_partition_without_a_hint_neither_starves_nor_delays_known_work() {
        let hints = hints([None, None, Some(Ready(1))]);
        let mut selection = PartitionSelection::new(3);
        assert_eq!(selection.select_next(&hints, 1, |place| place as u64), [0]);
        selection.mark_exhausted(0, hints[0]);
        assert_eq!(selection.select_next(&hints, 9, |place| place as u64), [2, 1]);
        selection.skips_unknown = true;
        assert_eq!(selection.select_next(&hints, 9, |place| place as u64), [2]);
    }

    #[test]
    fn an_exhausted_partition_is_asked_again_only_for_new_work_or_after_a_wakeup() {
        let [hint] = hints([Some(Ready(1))]);
        let mut selection = PartitionSelection::new(1);
        selection.mark_exhausted(0, hint);
        assert!(!selection.should_ask(0, hint));
        selection.woken_for_partition = Some(0);
        assert!(selection.should_ask(0, hint));
        selection.mark_exhausted(0, hint);
        assert!(!selection.should_ask(0, hint));
        assert!(!selection.should_ask(0, ReadinessHint { readiness: Some(Empty), version: 2 }));
        let hint = ReadinessHint { version: 3, ..hint };
        assert!(selection.should_ask(0, hint));
        selection.is_about_to_respond = true;
        assert!(!selection.should_ask(0, hint));
    }

    #[test]
    fn a_poll_can_ask_every_partition_once() {
        let hints = hints([Empty, Limited, Empty].map(Some));
        let mut selection = PartitionSelection::new(3);
        selection.asks_all_partitions = true;
        selection.mark_exhausted(2, hints[2]);
        assert_eq!(selection.select_next(&hints, 9, |place| place as u64), [0, 1]);
    }
}
