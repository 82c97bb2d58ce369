//! The dispatcher's report on its state, for status calls, metrics and the virtual clock.

use std::cell::LazyCell;
use std::collections::HashSet;
use std::time::Instant;

use scheduler::dispatcher::{Status, WaitCause};
use scheduler::lane::{LaneId, Position};
use scheduler::time::Timestamp;

use super::pollers::TopicName;
use super::{ActivityRequest, Holding, Runner};
use crate::leadership::targets::Targets;
use crate::metrics::lateness::Lateness;
use crate::wire::progress;

/// The state of a dispatcher after it has dispatched all that it could.
pub struct Standing {
    /// The dispatcher's executor sessions and lanes. Each connected polling worker has one session.
    pub status: Status,
    /// The topics that a worker has polled in the last ten minutes.
    pub polled: Vec<TopicName>,
    /// The lateness of its deliveries.
    pub lateness: Lateness,
    /// The lateness target of each topic.
    pub targets: Targets,
    /// The last log index that it has seen.
    pub index: u64,
    /// Whether it waits for the result of a proposal.
    pub is_proposing: bool,
    /// The number of calls in this term that renewed a lease without a stream.
    pub renewals: u64,
    /// The next time at which it may have something to do without an event.
    pub wake: Option<Timestamp>,
}

impl Runner {
    pub(super) fn standing(&mut self, is_proposing: bool) -> Standing {
        let now = self.now();
        let mut status = self.driver.dispatcher.status(now);
        let mut wake = self.driver.dispatcher.next_wake();
        self.held_back.retain(|_, until| *until > now.up);
        for lane in status.lanes.iter_mut().filter(|lane| lane.cause == Some(WaitCause::NoExecutor)) {
            if let Some(&until) = self.held_back.get(&lane.lane) {
                lane.cause = Some(WaitCause::Grace);
                wake = wake.into_iter().chain([until]).min();
            }
        }
        let topics = self.context.feed.topics();
        let names: LazyCell<HashSet<(&str, &str)>, _> =
            LazyCell::new(|| topics.iter().map(|topic| (&*topic.namespace, &*topic.name)).collect());
        self.pollers.prune(|lane, position| self.driver.dispatcher.holds(lane, position));
        self.pollers.add_to(&mut status, Instant::now(), |namespace, topic| names.contains(&(namespace, topic)));
        // Between two polls, the dispatcher does not know that work would wait for a limit anyway.
        for lane in status.lanes.iter_mut().filter(|lane| lane.cause == Some(WaitCause::NoCredit)) {
            if let Some((cause, until)) = self.driver.dispatcher.reached_limit(now.up, lane.lane.topic()) {
                lane.cause = Some(cause);
                wake = wake.into_iter().chain(until).min();
            }
        }
        Standing {
            status,
            polled: self.pollers.served(Instant::now()),
            lateness: self.lateness.clone(),
            targets: self.targets.clone(),
            index: self.index,
            is_proposing,
            renewals: self.renewals,
            wake: wake.map(|at| now.time.after(at.since(now.up))),
        }
    }

    pub(super) fn answer_activity(&mut self, request: ActivityRequest) {
        let dispatcher = &mut self.driver.dispatcher;
        match request {
            // The caller records the minutes, so that this thread does not wait for the history's lock.
            ActivityRequest::TakeActivity(reply) => {
                let mut activity = dispatcher.take_activity();
                for (topic, minutes) in &mut activity {
                    minutes.iter_mut().for_each(|minute| minute.handlers += self.pollers.handlers(topic));
                }
                if let Err(abandoned) = reply.send(activity) {
                    self.context.activity.record(abandoned);
                }
            }
            ActivityRequest::TakeDueTopics(reply) if reply.is_closed() => {}
            ActivityRequest::TakeDueTopics(reply) => _ = reply.send(dispatcher.take_due_topics()),
            ActivityRequest::Holders { namespace, topic, reply } => {
                let _ = reply.send(dispatcher.holders(&namespace, &topic));
            }
        }
    }

    pub(super) fn holding(&self, lane: LaneId, position: Position) -> Holding {
        let dispatcher = &self.driver.dispatcher;
        Holding {
            is_held: dispatcher.holds(lane, position),
            progress: dispatcher.progress(lane, position).map(progress),
        }
    }

    /// Remembers the lanes that the grace period holds back, before a poll ends and the dispatcher forgets that cause.
    ///
    /// A virtual clock would otherwise wait for a poll to take this work, while the work waits for the clock.
    pub(super) fn remember_grace(&mut self) {
        if !self.context.clock.clock().is_virtual() {
            return;
        }
        let Some(until) = self.driver.dispatcher.next_wake() else { return };
        for lane in self.driver.dispatcher.status(self.now()).lanes {
            match lane.cause {
                Some(WaitCause::NoExecutor) => {}
                Some(WaitCause::Grace) if lane.ready > 0 || lane.unread => _ = self.held_back.insert(lane.lane, until),
                _ => _ = self.held_back.remove(&lane.lane),
            }
        }
    }
}
