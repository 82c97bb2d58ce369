//! The dispatcher's report on its state, for status calls, metrics and the virtual clock of test servers. `pollers`
//! tracks the executors that poll for work instead of holding a stream.
//!
//! In the *grace period* at the start of a term, a new leader waits for executors to report their leases.

use std::time::Instant;

use scheduler::dispatcher::{LaneStatus, Status, TopicName, WaitCause};
use scheduler::lane::{LaneId, Position, TopicId};
use scheduler::time::{Now, Timestamp};

use super::pollers::{CONNECTED_FOR, UnlistedWorkers};
use super::{ActivityRequest, DeliveryState, DispatchLoop, ShareReports};
use crate::leadership::targets::LatenessTargets;
use crate::metrics::lateness::LatenessHistogram;
use crate::wire::progress_to_proto;

/// The state of a dispatcher after it has dispatched all that it could.
pub struct DispatchStatus {
    /// The dispatcher's executor sessions and lanes. Each connected polling worker has one session.
    pub dispatcher_snapshot: Status,
    /// The topics that a worker has polled in the last ten minutes.
    pub recently_polled_topics: Vec<TopicName>,
    pub unlisted_workers: UnlistedWorkers,
    /// Whether executors of the previous leader may still be unknown to this one.
    pub awaits_executors: bool,
    /// The lateness of its deliveries.
    pub lateness: LatenessHistogram,
    /// The lateness target of each topic.
    pub lateness_targets: LatenessTargets,
    /// The last log index that it has seen.
    pub applied_index: u64,
    /// Whether it waits for the result of a proposal.
    pub is_proposing: bool,
    /// The number of calls in this term that renewed a lease without a stream.
    pub unary_renewal_count: u64,
    /// The next time at which it may have something to do without an event.
    pub next_wake: Option<Timestamp>,
}

impl DispatchStatus {
    /// Returns a topic's lanes that have rows waiting or in flight.
    pub fn lanes_of(&self, topic: TopicId) -> impl Iterator<Item = &LaneStatus> {
        let lanes = &self.dispatcher_snapshot.lanes;
        let first = lanes.partition_point(|lane| lane.lane.topic() < topic);
        lanes[first..].iter().take_while(move |lane| lane.lane.topic() == topic)
    }
}

impl DispatchLoop {
    pub(super) fn status(&mut self, is_proposing: bool) -> DispatchStatus {
        let now = self.now();
        let mut status = self.driver.dispatcher.status(now);
        let mut wake = self.driver.dispatcher.next_wake();
        self.lanes_in_grace.retain(|_, until| *until > now.uptime);
        for lane in status.lanes.iter_mut().filter(|lane| lane.wait_cause == Some(WaitCause::NoExecutor)) {
            if let Some(&until) = self.lanes_in_grace.get(&lane.lane) {
                lane.wait_cause = Some(WaitCause::Grace);
                wake = wake.into_iter().chain([until]).min();
            }
        }
        self.pollers.forget_ended_deliveries(|lane, position| self.driver.dispatcher.has_lease(lane, position));
        let unlisted_workers = self.pollers.add_workers_to_status(&mut status, Instant::now());
        // Between two polls, a worker has no credit. If a rate or concurrency limit would hold the work back anyway,
        // report that limit as the cause.
        for lane in status.lanes.iter_mut().filter(|lane| lane.wait_cause == Some(WaitCause::NoCredit)) {
            if let Some((cause, until)) = self.driver.dispatcher.reached_limit(now.uptime, lane.lane.topic()) {
                lane.wait_cause = Some(cause);
                wake = wake.into_iter().chain(until).min();
            }
        }
        DispatchStatus {
            dispatcher_snapshot: status,
            recently_polled_topics: self.pollers.recently_polled_topics(Instant::now()),
            unlisted_workers,
            awaits_executors: self.awaits_executors(),
            lateness: self.lateness_histogram.clone(),
            lateness_targets: self.lateness_targets.clone(),
            applied_index: self.applied_index,
            is_proposing,
            unary_renewal_count: self.unary_renewal_count,
            next_wake: wake.map(|at| now.time.after(at.saturating_since(now.uptime))),
        }
    }

    /// Always false on a virtual clock, whose users expect no answer to depend on real time.
    fn awaits_executors(&self) -> bool {
        let had_previous_leader = self.context.term.watermark_at_start != Timestamp::MIN;
        had_previous_leader
            && self.started_at.elapsed() < CONNECTED_FOR
            && !self.context.clock.node_clock().is_virtual()
    }

    /// Answers the requests for reports on the topics' shares. A request for all reports is answered at once. Any other
    /// waits until a report has changed.
    pub(super) fn report_shares(&mut self) {
        let dispatcher = &mut self.driver.dispatcher;
        for (wants_all_reports, reply) in std::mem::take(&mut self.share_report_requests) {
            if reply.is_closed() {
                continue;
            }
            let reports = dispatcher.take_share_reports(wants_all_reports);
            if wants_all_reports || !reports.is_empty() {
                let _ = reply.send(ShareReports { reports, next_change: dispatcher.next_share_change() });
            } else {
                self.share_report_requests.push((wants_all_reports, reply));
            }
        }
    }

    pub(super) fn answer_activity(&mut self, request: ActivityRequest) {
        let now = self.now();
        let dispatcher = &mut self.driver.dispatcher;
        match request {
            // The caller adds the per-minute figures to the activity history, so that this thread does not wait for the
            // history's lock.
            ActivityRequest::TakePerMinuteCounts(reply) => {
                let mut activity = dispatcher.take_activity();
                for (topic, minutes) in &mut activity {
                    minutes
                        .iter_mut()
                        .for_each(|minute| minute.peak_handler_count += self.pollers.handler_count(topic));
                }
                if let Err(unsent) = reply.send(activity) {
                    self.context.activity.record(unsent);
                }
            }
            ActivityRequest::TakeDueOrLeasedTopics(reply) if reply.is_closed() => {}
            ActivityRequest::TakeDueOrLeasedTopics(reply) => _ = reply.send(dispatcher.take_due_or_leased_topics()),
            ActivityRequest::RunningTriggers { namespace, topic, reply } => {
                let _ = reply.send(dispatcher.running_triggers(now, &namespace, topic.as_deref()));
            }
            ActivityRequest::InFlightByExecutor { namespace, topic, reply } => {
                let _ = reply.send(dispatcher.in_flight_by_executor(&namespace, &topic));
            }
        }
    }

    pub(super) fn delivery_state(&self, now: Now, lane: LaneId, position: Position) -> DeliveryState {
        let dispatcher = &self.driver.dispatcher;
        DeliveryState {
            is_in_flight: dispatcher.has_lease(lane, position),
            running: dispatcher.running_attempt(now, lane, position),
            progress: dispatcher.progress(lane, position).map(progress_to_proto),
        }
    }

    /// Remembers the lanes that the grace period holds back, before a poll ends and the dispatcher forgets that cause.
    ///
    /// A virtual clock would otherwise wait for a poll to take this work, while the work waits for the clock.
    pub(super) fn remember_lanes_in_grace(&mut self) {
        if !self.context.clock.node_clock().is_virtual() {
            return;
        }
        let Some(until) = self.driver.dispatcher.next_wake() else { return };
        for lane in self.driver.dispatcher.status(self.now()).lanes {
            match lane.wait_cause {
                Some(WaitCause::NoExecutor) => {}
                Some(WaitCause::Grace) if lane.ready_rows_in_memory > 0 || lane.may_have_unread_rows => {
                    _ = self.lanes_in_grace.insert(lane.lane, until)
                }
                _ => _ = self.lanes_in_grace.remove(&lane.lane),
            }
        }
    }
}
