//! Reports whether the process is idle, so that it receives the jobs that must run alone: see [`Occupancy`].

use std::time::Duration;

use proto::v1::work_request::Message;
use proto::v1::{IdleDemand, IdleWanted, Occupancy};

use super::partition::work_request_of;
use super::{Action, Engine};

const IDLE_INTERVAL: Duration = Duration::from_millis(250);
/// The interval of a busy executor's reports, and the longest wait for a response.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);

/// The state that an engine shares with the other engines of its process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Activity {
    /// A crash now could cost a job an attempt.
    pub is_busy: bool,
    pub mode: Mode,
}

/// How far jobs that must run alone restrict ordinary work. The strictest mode of any engine applies to all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mode {
    #[default]
    Normal,
    /// Such jobs wait at the server.
    Reporting,
    /// The response to a report may bring one, so ordinary work waits.
    Paused,
    /// One is here, or the server drains the executor for one. Ordinary work is released.
    Reserved,
}

impl Activity {
    pub fn merge(self, other: Activity) -> Activity {
        Activity { is_busy: self.is_busy || other.is_busy, mode: self.mode.max(other.mode) }
    }
}

#[derive(Debug, Default)]
pub(super) struct OccupancyReports {
    /// The partition and the content of the report that has no response yet.
    unanswered: Option<(u32, Occupancy)>,
    last_sent_at: Duration,
    last_demand: IdleDemand,
    /// The partitions from this one on have not been told that the process is idle.
    next_partition: u32,
    /// `None` while no partition wants reports.
    pub wake_at: Option<Duration>,
}

impl Engine {
    pub(crate) fn activity(&self, now: Duration) -> Activity {
        let awaits_results =
            now < self.results_awaited_until && self.partitions.values().any(|partition| !partition.outbox.is_empty());
        let is_busy = self.held_work.has_busy_handler(now)
            || !self.stopping_handlers.is_empty()
            || self.next_release_at().is_some()
            || awaits_results;
        Activity { is_busy, mode: self.own_mode() }
    }

    fn own_mode(&self) -> Mode {
        if self.held_work.exclusive_work().is_some() || self.occupancy.last_demand == IdleDemand::Drain {
            Mode::Reserved
        } else if matches!(self.occupancy.unanswered, Some((_, Occupancy::Idle))) {
            Mode::Paused
        } else if self.occupancy.wake_at.is_some() {
            Mode::Reporting
        } else {
            Mode::Normal
        }
    }

    pub(super) fn process_mode(&self) -> Mode {
        self.own_mode().max(self.other_engines.mode)
    }

    pub(super) fn can_run_job_alone(&self, now: Duration) -> bool {
        let (running, _) = self.held_work.running_and_waiting_counts();
        running < self.settings.concurrency && !self.other_engines.is_busy && !self.activity(now).is_busy
    }

    /// Returns the partitions that want reports, in order. If any of them have overdue jobs, returns only those.
    fn partitions_for_report(&self) -> Vec<u32> {
        let wanting = self.partitions.iter().filter(|(_, partition)| partition.wants_occupancy);
        let is_any_overdue = wanting.clone().any(|(_, partition)| partition.has_overdue_jobs);
        wanting.filter(|(_, partition)| partition.has_overdue_jobs == is_any_overdue).map(|(id, _)| *id).collect()
    }

    pub(super) fn on_idle_wanted(&mut self, partition: u32, wanted: IdleWanted) {
        let partition = self.partitions.entry(partition).or_default();
        partition.wants_occupancy = true;
        partition.has_overdue_jobs = wanted.overdue;
    }

    pub(super) fn on_idle_demand(&mut self, partition: u32, demand: IdleDemand) {
        self.partitions.entry(partition).or_default().wants_occupancy = demand != IdleDemand::Unspecified;
        // Each partition may choose another executor for a drain, so only the lowest one counts.
        let is_lowest = self.partitions_for_report().iter().all(|&other| partition <= other);
        if self.occupancy.unanswered.take_if(|(asked, _)| *asked == partition).is_some() && is_lowest {
            self.occupancy.last_demand = demand;
        }
    }

    /// Gives up on a response that is overdue. The partition gets no further report until it does respond.
    pub(super) fn expire_occupancy_report(&mut self, now: Duration) {
        if let Some((partition, _)) = self.occupancy.unanswered
            && (self.occupancy.wake_at <= Some(now) || !self.partitions[&partition].wants_occupancy)
        {
            self.on_idle_demand(partition, IdleDemand::Unspecified);
        }
    }

    pub(super) fn report_occupancy_if_due(&mut self, now: Duration, actions: &mut Vec<Action>) {
        let wanting = self.partitions_for_report();
        let first_stream_from = |start: u32| {
            let id = wanting.iter().find(|&&id| id >= start)?;
            Some((*id, self.partitions[id].connection.established_stream()?))
        };
        let Some(lowest) = first_stream_from(0) else {
            self.occupancy = OccupancyReports::default();
            return;
        };
        let is_idle = self.can_run_job_alone(now);
        let reports = &mut self.occupancy;
        if !is_idle {
            reports.next_partition = 0;
        }
        if reports.unanswered.is_some() {
            return;
        }
        reports.wake_at = Some(now + BUSY_INTERVAL);
        if self.other_engines.mode == Mode::Paused {
            return;
        }

        let (occupancy, interval) =
            if is_idle { (Occupancy::Idle, IDLE_INTERVAL) } else { (Occupancy::Busy, BUSY_INTERVAL) };
        let repeat_at = reports.last_sent_at + interval;
        let untold = first_stream_from(reports.next_partition).filter(|_| is_idle);
        let Some((partition, stream)) = untold.or((repeat_at <= now).then_some(lowest)) else {
            reports.wake_at = Some(repeat_at);
            return;
        };
        if is_idle {
            reports.next_partition = partition + 1;
        }
        reports.unanswered = Some((partition, occupancy));
        reports.last_sent_at = now;
        actions.push(Action::Send { stream, request: work_request_of(Message::Occupancy(occupancy.into())) });
    }
}
