//! The arithmetic of a queue: how late work is dispatched if it must go through a bottleneck, where it also waits for
//! earlier work.
//!
//! A *cell* ([`DueCell`]) counts the triggers that are due in the span of time `from..=to`: the *certain* ones, and the
//! *possible* ones that may come in addition. All times are in milliseconds. A *slot* is the bottleneck's capacity for
//! one trigger at a time. Each trigger keeps the bottleneck busy for `ms_per_trigger`. With 10 ms per trigger:
//!
//! ```text
//! due at   triggers   busy until   the last one waits about
//!  0 s     3,000      30 s         30 s
//! 10 s     1,000      40 s         30 s, of which 20 s are for the backlog
//! 60 s       100      61 s          1 s
//! ```

use std::collections::{BTreeMap, VecDeque};

use super::evidence::DueCell;

/// Stands for an unknown duration, which the worst case takes as very long. It is finite, so that sums stay comparable.
pub(super) const UNKNOWN_AS_VERY_LONG_MS: f64 = 1e12;

/// Work may overtake other work that was due this much earlier, because the partitions dispatch independently.
const OVERTAKING_WINDOW_MS: f64 = 100.0;

/// A rate limit, a concurrency limit, or executors.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bottleneck {
    /// The number of triggers that pass at once.
    pub parallel_triggers: f64,
    /// The interval at which further triggers pass.
    pub ms_per_trigger: f64,
    /// How long a trigger keeps its slot.
    pub run_ms: f64,
}

/// Work that misses its target, the lateness that its topic allows.
#[derive(Clone, Copy, Debug)]
pub(super) struct MissedTarget {
    /// The due time of the first such work.
    pub first_due: u64,
    pub count: u64,
    pub worst_lateness_ms: f64,
}

impl MissedTarget {
    fn add(sum: &mut Option<MissedTarget>, at: u64, count: u64, late_ms: f64) {
        let sum = sum.get_or_insert(MissedTarget { first_due: at, count: 0, worst_lateness_ms: late_ms });
        sum.count += count;
        sum.worst_lateness_ms = sum.worst_lateness_ms.max(late_ms);
    }
}

/// Returns the work that misses the target even if only the certain work comes, at the most favourable times.
pub(super) fn best_case_missed_target(
    cells: &[DueCell],
    bottleneck: Bottleneck,
    now: u64,
    target_ms: u64,
) -> Option<MissedTarget> {
    let mut missed = None;
    let mut busy_until = now as f64;
    let mut last_due = 0;
    for cell in cells.iter().filter(|cell| cell.certain_count > 0) {
        busy_until = backlog_end(busy_until).max(cell.from.max(now) as f64)
            + cell.certain_count as f64 * bottleneck.ms_per_trigger;
        last_due = cell.to.max(last_due);
        let late_ms = busy_until - bottleneck.parallel_triggers * bottleneck.ms_per_trigger - last_due as f64;
        if late_ms > target_ms as f64 {
            let count = ((late_ms - target_ms as f64) / bottleneck.ms_per_trigger).ceil() as u64;
            MissedTarget::add(&mut missed, cell.from, count.min(cell.certain_count), late_ms);
        }
    }
    missed
}

/// One of the topics that pass a bottleneck together.
pub(super) struct TopicFlow<'a> {
    pub cells: &'a [DueCell],
    pub bottleneck: Bottleneck,
    pub target_ms: u64,
    /// The triggers that have a slot now.
    pub running: u64,
    /// The most triggers that can be unfinished at once.
    pub unfinished_max: u64,
}

/// Returns, for each flow, the work that misses its target if all possible work comes at the least favourable times.
/// Unless `is_in_order`, any trigger may be the last to leave the queue.
pub(super) fn worst_case_missed_targets(
    flows: &[TopicFlow<'_>],
    is_in_order: bool,
    now: u64,
) -> Vec<Option<MissedTarget>> {
    let mut missed = vec![None; flows.len()];
    let slots = flows.iter().map(|flow| flow.bottleneck.parallel_triggers).fold(f64::MAX, f64::min);
    if flows.iter().map(|flow| flow.unfinished_max).sum::<u64>() as f64 <= slots {
        return missed;
    }
    let work_max_ms: f64 = flows.iter().map(|flow| flow.unfinished_max as f64 * flow.bottleneck.ms_per_trigger).sum();
    let mut cells: Vec<_> = flows
        .iter()
        .enumerate()
        .flat_map(|(flow_index, flow)| flow.cells.iter().map(move |cell| (flow_index, cell)))
        .collect();
    cells.sort_by_key(|(_, cell)| cell.from);
    let mut queue = UnfinishedWork { busy_until: now as f64, ..UnfinishedWork::default() };
    for flow in flows.iter().filter(|flow| flow.running > 0) {
        // Running triggers occupy slots, but have passed the bottleneck, so their `work_ms` is 0.
        queue.push(now as f64 + flow.bottleneck.run_ms, flow.running, 0.0, flow.bottleneck.run_ms);
    }
    // The flows that have waited since the queue was last certain to be empty, each with the first due time and the
    // number of its waiting triggers. `busy_ms` is the work since then.
    let mut waited = BTreeMap::new();
    let mut busy_ms = 0.0;
    let mut longest_wait_ms = 0.0;
    // The earlier cells that may not have been dispatched yet.
    let mut undispatched = Vec::<(usize, &DueCell)>::new();
    let record_misses =
        |missed: &mut [Option<MissedTarget>], waited: &mut BTreeMap<usize, (u64, u64)>, wait_ms: f64| {
            for (flow_index, (at, count)) in std::mem::take(waited) {
                let late_ms = wait_ms + now.saturating_sub(at) as f64;
                if late_ms > flows[flow_index].target_ms as f64 {
                    MissedTarget::add(&mut missed[flow_index], at, count, late_ms);
                }
            }
        };
    for (flow_index, cell) in cells {
        let bottleneck = flows[flow_index].bottleneck;
        let from = cell.from.max(now) as f64;
        let to = cell.to.max(now) as f64;
        queue.remove_ended(from);
        let work_ms = cell.worst_case_count() as f64 * bottleneck.ms_per_trigger;
        let backlog_ms = (backlog_end(queue.busy_until) - from).clamp(0.0, queue.work_ms.max(0.0));
        if is_in_order || backlog_ms == 0.0 {
            record_misses(&mut missed, &mut waited, std::mem::take(&mut longest_wait_ms));
            busy_ms = backlog_ms;
        }
        busy_ms += work_ms;
        queue.busy_until = backlog_end(queue.busy_until).max(to) + work_ms;
        queue.push(queue.busy_until + bottleneck.run_ms, cell.worst_case_count(), work_ms, bottleneck.run_ms);
        undispatched.retain(|(_, earlier)| earlier.to.max(now) as f64 + OVERTAKING_WINDOW_MS >= from);
        if queue.count as f64 > slots {
            // Other flows wait too if this cell takes their slots. A cell that has missed before is not counted again.
            for &(other, earlier) in undispatched.iter().filter(|(other, _)| *other != flow_index) {
                let count = if missed[other].is_some() { 0 } else { earlier.worst_case_count() };
                waited.entry(other).or_insert((earlier.from, count));
            }
            waited.entry(flow_index).or_insert((cell.from, 0)).1 += cell.worst_case_count();
            let wait_ms =
                (busy_ms.min(work_max_ms) - slots * bottleneck.ms_per_trigger).max(0.0) + queue.longest_run_ms;
            longest_wait_ms = wait_ms.max(longest_wait_ms);
        }
        undispatched.push((flow_index, cell));
        if backlog_ms + work_ms < to - from {
            // The queue is empty at some time within this cell.
            record_misses(&mut missed, &mut waited, std::mem::take(&mut longest_wait_ms));
            busy_ms = work_ms;
        }
    }
    record_misses(&mut missed, &mut waited, longest_wait_ms);
    missed
}

/// The work that may be unfinished.
#[derive(Default)]
struct UnfinishedWork {
    /// The latest time at which the bottleneck has let all of it pass.
    busy_until: f64,
    /// For each cell: the latest time at which it ends, its number of triggers, and its part of `work_ms`.
    cells: VecDeque<(f64, u64, f64)>,
    count: u64,
    /// The time for which all of it keeps the bottleneck busy.
    work_ms: f64,
    /// The longest run time since it was empty.
    longest_run_ms: f64,
}

impl UnfinishedWork {
    fn push(&mut self, end: f64, count: u64, work_ms: f64, run_ms: f64) {
        self.cells.push_back((end, count, work_ms));
        self.count += count;
        self.work_ms += work_ms;
        self.longest_run_ms = self.longest_run_ms.max(run_ms);
    }

    /// Removes the work that has ended at this time.
    fn remove_ended(&mut self, time: f64) {
        while let Some(&(_, count, work_ms)) = self.cells.front().filter(|(end, ..)| backlog_end(*end) <= time) {
            self.count -= count;
            self.work_ms -= work_ms;
            self.cells.pop_front();
        }
        if self.cells.is_empty() {
            self.work_ms = 0.0;
            self.longest_run_ms = 0.0;
        }
    }
}

/// Returns the time until which earlier work delays later work. This is a function only so that a test can inject the
/// bug of forgetting the backlog.
fn backlog_end(busy_until: f64) -> f64 {
    #[cfg(test)]
    if super::nights::FORGETS_BACKLOG.get() {
        return 0.0;
    }
    busy_until
}
