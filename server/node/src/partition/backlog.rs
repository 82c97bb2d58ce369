//! Measures the triggers of a partition that wait for delivery: why they wait, and for how long. Canaries are left out.
//!
//! The dispatcher does not read topics that have no executor. For those, this module reads the rows itself.

use std::time::Duration;

use scheduler::dispatcher::{self, LaneStatus, WaitCause};
use scheduler::lane::Position;
use scheduler::read;
use scheduler::time::{Delay, Timestamp};

use super::Partition;
use crate::leadership::canary;
use crate::leadership::dispatch::{DispatchEvent, DispatchStatus};
use crate::time::deadline::run_blocking;

/// How long a caller waits for the dispatcher's status before it continues without it.
const STATUS_TIMEOUT: Duration = Duration::from_millis(500);
/// The most rows that are scanned for a waiting one. Rows of ended triggers may briefly precede it.
const SCANNED_ROWS_MAX: usize = 64;

/// Returns the status of a partition's dispatcher, or `None` if this node does not lead or the dispatcher does not
/// respond.
pub async fn dispatch_status(partition: &Partition) -> Option<DispatchStatus> {
    let dispatcher = partition.dispatcher()?;
    tokio::time::timeout(STATUS_TIMEOUT, dispatcher.send_and_await_reply(partition.number(), DispatchEvent::Status))
        .await
        .ok()
        .flatten()
}

/// The backlog of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    /// The number of triggers in flight.
    pub in_flight: usize,
    /// The time since the oldest fired trigger that has not ended was due.
    pub oldest_overdue_age: Option<Delay>,
    /// Like `oldest_overdue_age`, but only for undelivered triggers that no pause, rate limit or concurrency limit
    /// holds back.
    pub oldest_waiting_age: Option<Delay>,
}

impl Backlog {
    /// Computes the backlog from a dispatcher's status, after [`read_unread_lanes`].
    pub fn from_status(status: &dispatcher::Status, now: Timestamp) -> Backlog {
        let mut backlog = Backlog::default();
        for lane in status.lanes.iter().filter(|lane| *lane.namespace != *canary::NAMESPACE) {
            backlog.in_flight += lane.unfinished_delivery_count;
            let first = lane.oldest_ready.map(|position| now.saturating_since(position.due));
            backlog.oldest_overdue_age = backlog.oldest_overdue_age.max(lane.oldest_overdue_age(now)).max(first);
            let Some(cause) = lane.wait_cause else { continue };
            if !matches!(cause, WaitCause::Paused | WaitCause::RateLimit | WaitCause::Concurrency) {
                backlog.oldest_waiting_age = backlog.oldest_waiting_age.max(first);
            }
        }
        backlog
    }
}

/// Sets `oldest_ready` from the partition's rows, for each lane of which the dispatcher has no row in memory.
pub fn read_unread_lanes<'a>(partition: &Partition, lanes: impl IntoIterator<Item = &'a mut LaneStatus>) {
    // Otherwise the read of each lane would move this thread's tasks to another thread.
    run_blocking(|| {
        for lane in lanes {
            if lane.oldest_ready.is_none() && lane.may_have_unread_rows && lane.unfinished_delivery_count == 0 {
                lane.oldest_ready = first_waiting_in_store(partition, lane);
            }
        }
    });
}

/// Returns by how much the oldest waiting trigger of a lane has missed the lateness target of its topic. Call
/// [`read_unread_lanes`] first.
pub fn lateness_beyond_target(status: &DispatchStatus, lane: &LaneStatus, now: Timestamp) -> Delay {
    let first = lane.oldest_ready.filter(|_| *lane.namespace != *canary::NAMESPACE);
    first.map_or(Delay::ZERO, |first| status.lateness_targets.missed_by(lane.lane.topic(), first.due, now))
}

fn first_waiting_in_store(partition: &Partition, lane: &LaneStatus) -> Option<Position> {
    let end = Position { due: Timestamp::MAX, ..Position::MIN };
    let due_rows = partition.local_replica()?.read_local(|rows| {
        // `usize::MAX`: the scan has no limit in bytes.
        let scan = |rows_max| read::fired_unfinished_rows(rows, lane.lane, Position::MIN, end, rows_max, usize::MAX);
        // Each row may cost a seek, and the first one is usually waiting.
        let first = scan(1)?;
        if first.rows.is_empty() && first.next_after.is_some() { scan(SCANNED_ROWS_MAX) } else { Ok(first) }
    });
    // A partition that is being opened reports nothing.
    Some(due_rows.ok()?.rows.first()?.position)
}

#[cfg(test)]
mod tests {
    use scheduler::lane::{Class, Generation, LaneId, TopicId};

    use super::*;

    fn at(ms: u64) -> Position {
        Position { due: Timestamp::from_millis(ms), generation: Generation::new(1, 0) }
    }

    fn lane(cause: WaitCause) -> LaneStatus {
        LaneStatus {
            lane: LaneId::new(TopicId(1), Class::Normal),
            namespace: "shop".into(),
            topic: "mail".into(),
            ready_rows_in_memory: 0,
            may_have_unread_rows: true,
            unfinished_delivery_count: 0,
            oldest_ready_or_dispatched: None,
            oldest_ready: None,
            wait_cause: Some(cause),
            floor: Position::MIN,
        }
    }

    fn backlog(lanes: Vec<LaneStatus>) -> Backlog {
        let status = dispatcher::Status { lanes, ..crate::leadership::dispatch::pollers::idle_status() };
        Backlog::from_status(&status, Timestamp::from_millis(10_000))
    }

    /// Fails if an unread lane counts without a check of its rows: a topic with no executor and nothing due would raise
    /// an alarm.
    #[test]
    fn a_topic_without_executors_waits_only_with_due_triggers() {
        let idle = backlog(vec![lane(WaitCause::NoExecutor)]);
        assert_eq!((idle.oldest_overdue_age, idle.oldest_waiting_age), (None, None));
        let due = backlog(vec![LaneStatus { oldest_ready: Some(at(4_000)), ..lane(WaitCause::NoExecutor) }]);
        let late = Some(Delay::from_millis(6_000));
        assert_eq!((due.oldest_overdue_age, due.oldest_waiting_age), (late, late));
    }

    #[test]
    fn long_jobs_and_held_back_triggers_do_not_count_as_waiting() {
        let works = LaneStatus {
            may_have_unread_rows: false,
            unfinished_delivery_count: 1,
            oldest_ready_or_dispatched: Some(at(1_000)),
            wait_cause: None,
            ..lane(WaitCause::Queued)
        };
        let limited = LaneStatus {
            may_have_unread_rows: false,
            ready_rows_in_memory: 3,
            oldest_ready: Some(at(2_000)),
            oldest_ready_or_dispatched: Some(at(2_000)),
            ..lane(WaitCause::RateLimit)
        };
        let found = backlog(vec![works, limited]);
        assert_eq!(found.in_flight, 1);
        assert_eq!((found.oldest_overdue_age, found.oldest_waiting_age), (Some(Delay::from_millis(9_000)), None));
    }

    #[test]
    fn canaries_are_left_out() {
        let own = LaneStatus {
            namespace: canary::NAMESPACE.into(),
            unfinished_delivery_count: 2,
            ready_rows_in_memory: 2,
            oldest_ready_or_dispatched: Some(at(1)),
            ..lane(WaitCause::NoCredit)
        };
        assert_eq!(backlog(vec![own]), Backlog::default());
    }
}
