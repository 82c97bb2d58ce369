//! Measures how far a replica is behind its leader.
//!
//! The measure is time: the age of the oldest committed entry that is not applied here. A count of entries would not
//! do: a healthy follower under load lacks many small ones, and a stuck one may lack only a few.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;

use crate::types::TypeConfig;

/// A replica falls behind above this lag.
const BEHIND_THRESHOLD: Duration = Duration::from_secs(10);
/// A replica that is behind has caught up at this lag. The gap between the two limits prevents flapping.
const CAUGHT_UP_THRESHOLD: Duration = Duration::from_secs(2);
/// Indexes that arrive within this time share a sample.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// This many samples span more than `BEHIND_THRESHOLD`, so dropping older ones changes no result.
const SAMPLES_MAX: usize = 128;

/// The lag of one replica.
#[derive(Debug)]
pub(crate) struct ReplicaLag(Mutex<LagState>);

#[derive(Debug, Default)]
struct LagState {
    is_behind: bool,
    /// The newest term whose leader has reported an up-to-date commit index, or 0 before the first.
    term: u64,
    /// The highest index that this replica is known to have to apply.
    newest_target_index: u64,
    /// When such an index was last reported, even an unchanged one.
    last_report_at: Option<Instant>,
    /// The last index that the leader knows to be stored here, and when it said so.
    confirmed_by_leader: Option<(u64, Instant)>,
    /// The indexes that may not be applied yet, oldest first.
    samples: VecDeque<Sample>,
}

#[derive(Debug)]
struct Sample {
    index: u64,
    /// The time of the previous report, which did not include this index. `None` if there was none, so the entries may
    /// be of any age.
    previous_report_at: Option<Instant>,
}

impl ReplicaLag {
    pub(crate) fn new(is_behind: bool) -> ReplicaLag {
        ReplicaLag(Mutex::new(LagState { is_behind, ..LagState::default() }))
    }

    /// Records the commit index in a leader's request. It may be outdated until the leader commits in its own term.
    pub(crate) fn record_leader_commit_index(&self, request: &AppendEntriesRequest<TypeConfig>) {
        let term = request.vote.leader_id.term;
        if let Some(commit) = &request.leader_commit {
            self.record_target_index(term, commit.index, commit.leader_id.term == term, Instant::now());
        }
    }

    /// Records a heartbeat, whose `prev_log_id` is the last entry that the leader knows to be stored here.
    pub(crate) fn record_heartbeat(&self, request: &AppendEntriesRequest<TypeConfig>) {
        self.record_leader_commit_index(request);
        self.0.lock().confirmed_by_leader = Some((request.prev_log_id.map_or(0, |id| id.index), Instant::now()));
    }

    /// Returns the last index that the leader knows to be stored here, if a recent heartbeat reported one. It can be
    /// below the end of this log: a leader whose appends have timed out learns only later what arrived, and until then
    /// those entries do not count towards a majority.
    pub(crate) fn index_confirmed_by_leader(&self, now: Instant) -> Option<u64> {
        let recent = self
            .0
            .lock()
            .confirmed_by_leader
            .filter(|(_, at)| now.saturating_duration_since(*at) < CAUGHT_UP_THRESHOLD);
        recent.map(|(index, _)| index)
    }

    /// Records that the replica has to apply `index`. `is_current` means that no later entry was committed.
    pub(crate) fn record_target_index(&self, term: u64, index: u64, is_current: bool, now: Instant) {
        let state = &mut *self.0.lock();
        if term < state.term {
            return;
        }
        if is_current && term > state.term {
            // The last entries of a former leader may have been discarded.
            state.samples.iter_mut().for_each(|sample| sample.index = sample.index.min(index));
            state.term = term;
            state.newest_target_index = state.newest_target_index.min(index);
        }
        let previous_report_at = state.last_report_at.replace(now);
        if index <= state.newest_target_index {
            return;
        }
        state.newest_target_index = index;
        let is_close = |last: &Sample| {
            last.previous_report_at
                .zip(previous_report_at)
                .is_some_and(|(last, previous_report_at)| previous_report_at < last + SAMPLE_INTERVAL)
        };
        match state.samples.back_mut() {
            Some(last) if is_close(last) => last.index = index,
            _ => state.samples.push_back(Sample { index, previous_report_at }),
        }
        if state.samples.len() > SAMPLES_MAX {
            state.samples.pop_front();
        }
    }

    /// Returns the number of entries that are known to be missing, if the replica is behind. It counts as behind until
    /// a leader has reported a current index.
    pub(crate) fn entries_behind_if_catching_up(&self, applied: u64, now: Instant) -> Option<u64> {
        let state = &mut *self.0.lock();
        while state.samples.front().is_some_and(|sample| sample.index <= applied) {
            state.samples.pop_front();
        }
        let limit = if state.is_behind { CAUGHT_UP_THRESHOLD } else { BEHIND_THRESHOLD };
        let is_old = |sample: &Sample| {
            sample
                .previous_report_at
                .is_none_or(|previous_report_at| now.saturating_duration_since(previous_report_at) > limit)
        };
        state.is_behind = state.term == 0 || state.samples.front().is_some_and(is_old);
        state.is_behind.then(|| state.newest_target_index.saturating_sub(applied))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_restarted_replica_is_behind_until_it_has_applied_a_current_index() {
        let lag = ReplicaLag::new(true);
        let now = Instant::now();
        assert_eq!(lag.entries_behind_if_catching_up(5, now), Some(0), "no leader has reported");
        lag.record_target_index(2, 7, false, now);
        assert_eq!(
            (lag.entries_behind_if_catching_up(5, now), lag.entries_behind_if_catching_up(7, now)),
            (Some(2), Some(0)),
            "the index may be outdated"
        );
        let lag = ReplicaLag::new(true);
        lag.record_target_index(2, 9, true, now);
        assert_eq!(
            (lag.entries_behind_if_catching_up(8, now), lag.entries_behind_if_catching_up(9, now)),
            (Some(1), None)
        );
    }

    /// Commits ten entries each millisecond, and returns the seconds at which the replica falls behind or catches up.
    fn changes(delay_ms_at: impl Fn(u32) -> u32) -> Vec<u32> {
        let lag = ReplicaLag::new(true);
        let begin = Instant::now();
        let mut was_behind = true;
        let mut changes = Vec::new();
        for ms in (10..60_000).step_by(10) {
            lag.record_target_index(1, u64::from(ms) * 10, true, begin + ms * MS);
            let applied = u64::from(ms.saturating_sub(delay_ms_at(ms))) * 10;
            let is_behind = lag.entries_behind_if_catching_up(applied, begin + ms * MS).is_some();
            if is_behind != was_behind {
                changes.push((ms + 500) / 1_000);
            }
            was_behind = is_behind;
            assert!(lag.0.lock().samples.len() <= SAMPLES_MAX);
        }
        changes
    }

    #[test]
    fn only_a_long_delay_counts_and_it_does_not_flap() {
        assert_eq!(changes(|_| 1_000), [1], "always 10,000 entries short, but in step");
        assert_eq!(changes(|ms| ms % 8_000), [8], "stalls of 8 s");
        // It stops at 5 s, and from 30 s on applies at twice the leader's rate.
        let stall = |ms: u32| if ms < 30_000 { ms.saturating_sub(5_000) } else { 55_000_u32.saturating_sub(ms) };
        assert_eq!(changes(stall), [0, 15, 53]);
    }

    #[test]
    fn entries_that_were_committed_during_a_long_silence_are_old() {
        let lag = ReplicaLag::new(true);
        let begin = Instant::now();
        lag.record_target_index(1, 5, true, begin);
        assert_eq!(lag.entries_behind_if_catching_up(5, begin), None);
        lag.record_target_index(1, 8, true, begin + 60_000 * MS);
        assert_eq!(lag.entries_behind_if_catching_up(5, begin + 60_000 * MS), Some(3));
    }

    #[test]
    fn only_a_recent_heartbeat_confirms_the_matched_index() {
        let lag = ReplicaLag::new(true);
        let log_id = crate::types::log_id;
        let vote = crate::types::Vote::new(1, 1);
        let prev_log_id = Some(log_id(1, 4));
        let leader_commit = Some(log_id(1, 9));
        let before = Instant::now();
        lag.record_heartbeat(&AppendEntriesRequest { vote, prev_log_id, leader_commit, entries: Vec::new() });
        assert_eq!(
            (lag.index_confirmed_by_leader(before), lag.entries_behind_if_catching_up(4, before)),
            (Some(4), Some(5))
        );
        assert_eq!(lag.index_confirmed_by_leader(Instant::now() + CAUGHT_UP_THRESHOLD), None);
    }

    #[test]
    fn the_discarded_entries_of_a_former_leader_are_not_awaited() {
        let lag = ReplicaLag::new(true);
        let now = Instant::now();
        lag.record_target_index(1, 20, true, now);
        lag.record_target_index(2, 12, true, now);
        lag.record_target_index(1, 21, true, now);
        assert_eq!(
            (lag.entries_behind_if_catching_up(11, now), lag.entries_behind_if_catching_up(12, now)),
            (Some(1), None)
        );
    }
}
