//! Long polls, for executors without streams. One poll covers all partitions.
//!
//! A poll takes the waiting work of the partitions that `selection` chooses. If there is none, it joins the queues of
//! its topics. There a dispatcher of this node hands the poll work, or a topic's *watch* wakes it to ask a partition.
//! The watch keeps a *hint* for each partition: whether it has work.
//!
//! A *lost poll* is one whose response never reached the worker. The worker lists its id in a later poll, and the
//! leaders take its deliveries back.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use node::concurrent::{join_all, spawn};
use node::error::Error;
use node::leadership::dispatch::{PolledWorkGuard, Wakeup};
use node::validate::Violations;
use node::wire::{self, DurationBoundsMs};
use prost::Message;
use proto::v1;
use rpc::response_size::RESPONSE_ITEMS_BYTES_MAX;
use scheduler::dispatcher::{Hello, Occupancy};
use tokio::time::Instant;

use super::poll_failures::{PollFailure, PollFailures};
use super::poller::{DELIVERY_BYTES_MAX, Poller, ResponsePart};
use super::selection::{PartitionSelection, ReadinessHint};
use super::topic_watches::{PolledTopics, TopicWatches};
use super::{ExecutorHandler, subscription};
use crate::convert;

const WAIT_MS_MAX: u64 = 60_000;
/// The longest time that an empty poll stays open. Proxies and load balancers time out after 60 s.
const OPEN_TIME_MAX: Duration = Duration::from_secs(55);
/// The longest time after its `wait` in which a poll asks further partitions.
const OVERTIME_MAX: Duration = Duration::from_secs(2);
const DELIVERIES_MAX: u32 = 1_000;
const LOST_POLLS_MAX: usize = 16;
/// The most partitions that a poll asks at once. The response fits even if each returns its largest delivery.
const FAN_OUT_MAX: usize = 32;
/// The longest time after its first delivery in which a poll asks further partitions.
const GATHER_TIME_MAX: Duration = Duration::from_millis(250);
/// A poll with a shorter `wait` may end before the watch reports work that was already due at its start.
const WATCH_DELAY_MAX: Duration = Duration::from_millis(100);
/// The longest wait of a poll whose response asks the worker to report its occupancy.
const IDLE_WANTED_WAIT_MAX: Duration = Duration::from_secs(1);

impl ExecutorHandler {
    pub(crate) async fn long_poll(&self, message: v1::PollRequest) -> Result<v1::PollResponse, Error> {
        self.node.fairness().count_direct_call(&message.namespace);
        let mut violations = Violations::new();
        violations.check_executor_name("executor", &message.executor);
        let namespace: Arc<str> = violations.check_namespace_or_default("namespace", message.namespace).into();
        violations.reject_reserved_namespace("namespace", &namespace);
        violations.check_executor_topics("topics", &message.topics);
        violations.require((1..=DELIVERIES_MAX).contains(&message.max), "max", || {
            format!("expected 1 to {DELIVERIES_MAX}, got {}", message.max)
        });
        let wait = message
            .wait
            .map(|wait| wire::delay_from_proto(&mut violations, "wait", &wait, DurationBoundsMs(0, WAIT_MS_MAX)));
        check_lost_poll_count(&mut violations, "lost_poll_ids", &message.lost_poll_ids);
        let lists_itself = message.poll_id != 0 && message.lost_poll_ids.contains(&message.poll_id);
        violations.require(!lists_itself, "poll_id", || {
            "expected a new number for each poll, got one of lost_poll_ids".into()
        });
        violations.into_result(())?;
        let occupancy = convert::parse_occupancy("occupancy", message.occupancy)?;
        // A node is cut off if it cannot reach the leaders.
        self.poll_rejector.reject_alternately_if_cut_off(&self.node)?;
        let wait = capped_wait(wait.map_or(0, |wait| wait.as_millis()));
        // The worker's description of itself, with which a dispatcher opens a session.
        let hello = Hello {
            executor: message.executor.into(),
            namespace,
            topics: message.topics.into_iter().map(Arc::from).collect(),
            in_flight_max: message.max,
            bytes_max: RESPONSE_ITEMS_BYTES_MAX - DELIVERY_BYTES_MAX,
            is_poll: true,
            process_or_poll_id: message.poll_id,
            lost_poll_ids: message.lost_poll_ids,
            accepts_offers: message.accepts_offers,
            handler_count: message.handlers.min(DELIVERIES_MAX),
            reports_occupancy: message.reports_occupancy || occupancy.is_some(),
            occupancy,
            ..Hello::default()
        };
        let open_poll = self.polling_workers.begin_poll(&hello);
        if open_poll.is_first_of_node {
            spawn(subscription::run(self.node.clone(), self.polling_workers.clone()));
        }
        let mut poll = LongPoll {
            poller: Poller {
                handler: self.clone(),
                hello,
                failures: PollFailures::default(),
                busy_wait_deadline: Instant::now() + OPEN_TIME_MAX + OVERTIME_MAX,
            },
            topics: open_poll.topics(),
            watches: &self.polling_workers.watches,
            selection: PartitionSelection::new(self.node.partitions().len()),
            deliveries_max: message.max,
            deliveries: Vec::new(),
            deliveries_bytes: 0,
            local_leases: Vec::new(),
        };
        let idle_demand = if let Some(occupancy) = occupancy {
            poll.report_occupancy(occupancy).boxed().await?
        } else {
            poll.run(wait).boxed().await?;
            poll.is_idle_wanted().then_some(v1::IdleDemand::Wanted)
        };
        // A full response may have left work for the next poll.
        if poll.fan_out_max() == 0
            && let Some((topic, partition)) = poll.topics.find_work()
        {
            poll.watches.waiting_polls.wake_one_for_partition(topic, partition);
        }
        // Dropping a `PolledWorkGuard` without this call would return its triggers to the dispatcher.
        poll.local_leases.into_iter().for_each(PolledWorkGuard::keep_leases);
        Ok(v1::PollResponse { deliveries: poll.deliveries, idle_demand: idle_demand.map(Into::into) })
    }
}

fn capped_wait(wait_ms: u64) -> Duration {
    Duration::from_millis(wait_ms).min(OPEN_TIME_MAX)
}

pub(super) fn check_lost_poll_count(violations: &mut Violations, field: &str, ids: &[u64]) {
    violations.require(ids.len() <= LOST_POLLS_MAX, field, || {
        format!("expected at most {LOST_POLLS_MAX}, got {}", ids.len())
    });
}

/// One poll in progress.
struct LongPoll<'a> {
    poller: Poller,
    topics: &'a PolledTopics,
    watches: &'a TopicWatches,
    selection: PartitionSelection,
    deliveries_max: u32,
    deliveries: Vec<v1::Delivery>,
    /// The encoded size of `deliveries`.
    deliveries_bytes: usize,
    /// The leases of `deliveries` that this node has granted.
    local_leases: Vec<PolledWorkGuard>,
}

impl LongPoll<'_> {
    /// Passes a worker's report to the lowest partition that wants it, so that only one partition drains a worker. An
    /// idle worker goes on to further partitions until it has a job, but their demands do not count.
    async fn report_occupancy(&mut self, occupancy: Occupancy) -> Result<Option<v1::IdleDemand>, Error> {
        let mut demand = v1::IdleDemand::Unspecified;
        let blind_asks = self.watches.permit_blind_asks();
        for partition in self.topics.partitions_for_report(blind_asks.is_some()) {
            let part = self.poller.take_work(partition, 1, DELIVERY_BYTES_MAX).await;
            if demand == v1::IdleDemand::Unspecified {
                demand = part.idle_demand;
            }
            self.add_part(part);
            self.check_failures()?;
            if !self.deliveries.is_empty() || (occupancy == Occupancy::Busy && demand != v1::IdleDemand::Unspecified) {
                // Partitions that were not asked may want reports too.
                return Ok(Some(demand.max(v1::IdleDemand::Wanted)));
            }
        }
        Ok((demand != v1::IdleDemand::Unspecified).then_some(demand))
    }

    fn is_idle_wanted(&self) -> bool {
        self.poller.hello.reports_occupancy && self.topics.wants_idle_executor()
    }

    fn hints(&self) -> Vec<ReadinessHint> {
        self.topics.hints(self.poller.hello.reports_occupancy)
    }

    /// Collects deliveries until there are some or `wait` is over. Fails if no partition has a leader, or if
    /// the poll may have missed work.
    async fn run(&mut self, wait: Duration) -> Result<(), Error> {
        let node = self.poller.handler.node.clone();
        let started_at = Instant::now();
        loop {
            let deadline = started_at + if self.is_idle_wanted() { wait.min(IDLE_WANTED_WAIT_MAX) } else { wait };
            if !(0..node.partitions().len()).any(|partition| self.poller.has_leader(partition)) {
                return Err(Error::LeaderUnreachable { partition: 0 });
            }
            self.gather_waiting_work(deadline).await;
            if self.deliveries.is_empty() && wait < WATCH_DELAY_MAX && !self.selection.asks_all_partitions {
                self.selection.asks_all_partitions = true;
                continue;
            }
            if self.deliveries.is_empty() && Instant::now() < deadline {
                self.check_failures()?;
                self.wait_for_wakeup(deadline).await;
                self.gather_waiting_work(deadline).await;
            }
            self.check_failures()?;
            if !self.deliveries.is_empty() || node.lifecycle().wait_until_stopping().now_or_never().is_some() {
                return Ok(());
            }
            if Instant::now() >= deadline {
                let missed = self.poller.failures.find_failed_partition(&node, PollFailure::StreamNotOpened);
                return missed.map_or(Ok(()), |partition| Err(Error::LeaderUnreachable { partition }));
            }
        }
    }

    /// Fails if the worker should poll again at once, at another node.
    ///
    /// Work that was lost between two nodes comes back when the worker lists this poll as lost. If the worker can do
    /// that, the poll therefore fails even with other deliveries, which come back in the same way.
    fn check_failures(&self) -> Result<(), Error> {
        let Poller { handler, hello, failures, .. } = &self.poller;
        // The id of the poll is 0 if the worker gave none.
        let can_be_listed_as_lost = hello.process_or_poll_id != 0 && hello.lost_poll_ids.len() < LOST_POLLS_MAX;
        match failures.find_failed_partition(&handler.node, PollFailure::StreamInterrupted) {
            Some(partition) if can_be_listed_as_lost || self.deliveries.is_empty() => {
                Err(Error::OutcomeUnknown { reason: format!("the leader of partition {partition} did not respond") })
            }
            _ if self.deliveries.is_empty() => handler.node.check_leaders_reachable(),
            _ => Ok(()),
        }
    }

    /// Takes the work that is waiting now. It begins with one partition, which may fill the whole response, and asks
    /// more of them in each further round.
    async fn gather_waiting_work(&mut self, deadline: Instant) {
        let blind_asks = self.watches.permit_blind_asks();
        self.selection.skips_unknown = blind_asks.is_none();
        // Any partition may have the work of a lost poll. Usually this node's report of workers reaches them all.
        self.selection.asks_all_partitions |= blind_asks.is_some() && !self.poller.hello.lost_poll_ids.is_empty();
        let mut fan_out = 1;
        let mut until = deadline + OVERTIME_MAX;
        loop {
            let now = Instant::now();
            if !self.deliveries.is_empty() {
                until = until.min(now + GATHER_TIME_MAX);
            }
            self.selection.is_about_to_respond = !self.deliveries.is_empty() || now >= deadline;
            let hints = self.hints();
            let count = fan_out.min(self.fan_out_max());
            let partitions =
                self.selection.select_next(&hints, count, |partition| self.topics.last_asked_sequence(partition));
            if partitions.is_empty() || now >= until {
                return;
            }
            let limits = self.divide_response(&partitions);
            let mut requests = Vec::new();
            for &(partition, max, bytes_max) in &limits {
                requests.push(self.poller.take_work(partition, max, bytes_max));
            }
            for ((partition, max, _), part) in limits.into_iter().zip(join_all(requests).await) {
                if part.deliveries.len() < max as usize {
                    self.selection.mark_exhausted(partition, hints[partition]);
                }
                self.add_part(part);
            }
            fan_out = (fan_out * 4).min(FAN_OUT_MAX);
        }
    }

    /// Waits in the queues of its topics.
    async fn wait_for_wakeup(&mut self, deadline: Instant) {
        let stop = async {
            // A hint that changed just before the poll joined the queue has not woken it.
            if !self.hints().into_iter().enumerate().any(|(index, hint)| self.selection.should_ask(index, hint)) {
                let _ =
                    tokio::time::timeout_at(deadline, self.poller.handler.node.lifecycle().wait_until_stopping()).await;
            }
        };
        let wakeup = self.watches.waiting_polls.wait(self.poller.hello.clone(), stop).await;
        match wakeup {
            Some(Wakeup::GotLocalWork(work)) => self.add_part(work.into()),
            Some(Wakeup::AskPartition(partition)) => self.selection.woken_for_partition = Some(partition),
            // The wait ended without a wakeup, so the selection starts over.
            None => self.selection = PartitionSelection::new(self.poller.handler.node.partitions().len()),
        }
    }

    /// Returns the number of partitions among which the rest of the response can be divided.
    fn fan_out_max(&self) -> usize {
        let by_bytes = RESPONSE_ITEMS_BYTES_MAX.saturating_sub(self.deliveries_bytes) / (DELIVERY_BYTES_MAX + 1);
        FAN_OUT_MAX.min(by_bytes).min((self.deliveries_max as usize).saturating_sub(self.deliveries.len()))
    }

    /// Records that these partitions are asked, and divides the rest of the response among them. Returns each partition
    /// with its limits of deliveries and of bytes.
    fn divide_response(&self, partitions: &[usize]) -> Vec<(usize, u32, usize)> {
        let count = partitions.len();
        let deliveries_left = self.deliveries_max as usize - self.deliveries.len();
        let limits = partitions.iter().enumerate().map(|(index, &partition)| {
            self.topics.record_ask(partition);
            let max = deliveries_left / count + usize::from(index < deliveries_left % count);
            // A partition stops after the first delivery that exceeds its limit, so leave room for that delivery.
            (partition, max as u32, (RESPONSE_ITEMS_BYTES_MAX - self.deliveries_bytes) / count - DELIVERY_BYTES_MAX)
        });
        limits.collect()
    }

    fn add_part(&mut self, part: ResponsePart) {
        if !part.deliveries.is_empty() {
            self.deliveries_bytes += part.deliveries.iter().map(Message::encoded_len).sum::<usize>();
            self.deliveries.extend(part.deliveries);
            self.local_leases.extend(part.local_leases);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::poll_remote::REMOTE_POLL_TIMEOUT;
    use super::*;

    #[test]
    fn the_protocol_declares_the_limit_on_lost_polls() {
        for (message, field) in [("bosingak.v1.PollRequest", 7), ("bosingak.v1.Polled", 3)] {
            assert_eq!(proto::limits::max_items(message, field), Some(LOST_POLLS_MAX));
        }
    }

    #[test]
    fn the_longest_poll_ends_before_a_proxy_gives_up() {
        assert_eq!(capped_wait(30_000), Duration::from_secs(30));
        assert!(capped_wait(WAIT_MS_MAX) + OVERTIME_MAX + REMOTE_POLL_TIMEOUT * 2 < Duration::from_secs(60));
    }
}
