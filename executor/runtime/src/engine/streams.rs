//! Keeps one stream open to the leader of each partition, in the newest cluster epoch.
//!
//! A restore raises the *cluster epoch*, so a lower epoch identifies a node of the cluster that was replaced. The
//! *hello* is the first message of a stream, and lists the leases that the executor still holds. The server responds
//! with a *welcome*.

use std::time::Duration;

use prost::Message;
use proto::v1::{Hello, work_request};

use super::credit_window::CreditWindow;
use super::held_work::Work;
use super::outbox::MESSAGE_BYTES_MAX;
use super::partition::work_request_of;
use super::{Action, Engine, StreamId};

/// The interval at which leaders are requested while a partition has no stream.
const LOOKUP_INTERVAL_WHEN_DOWN: Duration = Duration::from_millis(100);
/// The most leases in one hello, which is the protocol's limit of a stream's `max_in_flight`. The server accepts a
/// report even if the hello has omitted its lease.
pub(super) const HELLO_LEASES_MAX: usize = 65_536;

impl Engine {
    /// Sets the addresses to use when a leader's advertised address cannot be reached, for example from behind a load
    /// balancer. The node at such an address forwards the stream to the leader.
    #[must_use]
    pub fn with_fallback_addresses(self, addresses: Vec<String>) -> Self {
        Engine { fallback_addresses: addresses, ..self }
    }

    /// Checks the cluster epoch of a response to [`Action::AskLeaders`]. If this returns false, the response comes from
    /// a cluster that a restore has replaced: pass on [`super::Event::LeadersFailed`] instead of its leaders.
    pub fn accept_leaders_epoch(&mut self, now: Duration, epoch: u64, actions: &mut Vec<Action>) -> bool {
        let accepted = self.accept_epoch_unless_older(now, epoch, None, actions);
        if !accepted && !self.fallback_addresses.is_empty() {
            // The same node may answer every time, so look for the current cluster at the fallback addresses.
            self.partitions.values_mut().for_each(|partition| partition.connection.allow_fallback_without_leader());
        }
        accepted
    }

    /// Returns the last cluster epoch that was rejected since the previous call, and the current epoch.
    pub fn take_rejected_epoch(&mut self) -> Option<(u64, u64)> {
        self.rejected_epoch.take().zip(self.epoch)
    }

    /// Adopts a higher epoch, and returns false for a lower one. `source` is the partition whose stream reported it, or
    /// `None` for a leader lookup.
    pub(super) fn accept_epoch_unless_older(
        &mut self,
        now: Duration,
        epoch: u64,
        source: Option<u32>,
        actions: &mut Vec<Action>,
    ) -> bool {
        let known_epoch = *self.epoch.get_or_insert(epoch);
        if epoch < known_epoch {
            self.rejected_epoch = Some(epoch);
            if let Some(partition_id) = source {
                self.partitions.entry(partition_id).or_default().connection.on_stale_epoch();
                // `None`: there is no hint at the leader's address.
                self.close_stream(now, partition_id, None, actions);
            }
        } else if epoch > known_epoch {
            self.epoch = Some(epoch);
            for partition_id in self.partitions.keys().copied().collect::<Vec<_>>() {
                if Some(partition_id) != source {
                    self.close_stream(now, partition_id, None, actions);
                }
                // The terms of a restored cluster may be lower than those of the cluster that it replaces.
                let partition = self.partitions.entry(partition_id).or_default();
                partition.connection.forget_terms();
                // A built-in handler succeeds without a business result if the cluster responds that its work is no
                // longer needed. The restored cluster may still need that work, so it must be delivered again.
                // `run_alone_exempt_topics` serves here as the set of the built-in handlers' topics.
                partition
                    .outbox
                    .retract_non_business_successes(|delivery| self.run_alone_exempt_topics.contains(&delivery.topic));
            }
        }
        epoch >= known_epoch
    }

    /// Handles the response to a leader lookup: the partition, endpoint and term of each leader.
    pub(super) fn on_leaders(&mut self, now: Duration, leaders: Vec<(u32, String, u64)>, actions: &mut Vec<Action>) {
        self.is_leader_lookup_in_flight = false;
        for (partition_id, endpoint, term) in leaders {
            // `true` means that the current stream goes to an earlier leader.
            if self.partitions.entry(partition_id).or_default().connection.learn_leader(&endpoint, term) {
                self.close_stream(now, partition_id, Some(&endpoint), actions);
                // Closing the stream counted as a failure. Recording the new leader again cancels the backoff.
                self.partitions.entry(partition_id).or_default().connection.learn_leader(&endpoint, term);
            }
        }
    }

    /// Handles a stream that has ended or could not be opened.
    pub(super) fn on_stream_closed(&mut self, now: Duration, stream: StreamId, leader_hint: Option<&str>) {
        let Some(partition_id) = self.partition_of(stream) else {
            return;
        };
        self.partition_by_stream.remove(&stream);
        let random = self.next_random();
        let partition = self.partitions.entry(partition_id).or_default();
        if leader_hint.is_none() {
            partition.connection.on_no_response(now);
        }
        partition.on_stream_lost(now, leader_hint, random);
        // An offer must be claimed on its stream before it starts, which is no longer possible.
        self.release_offers(partition_id);
    }

    /// Closes the stream of a partition, if it has one.
    pub(super) fn close_stream(
        &mut self,
        now: Duration,
        partition_id: u32,
        leader_hint: Option<&str>,
        actions: &mut Vec<Action>,
    ) {
        let random = self.next_random();
        if let Some(partition) = self.partitions.get_mut(&partition_id)
            && let Some(stream) = partition.connection.opening_or_established_stream()
        {
            self.partition_by_stream.remove(&stream);
            actions.push(Action::HangUp { stream });
            partition.on_stream_lost(now, leader_hint, random);
            self.release_offers(partition_id);
        }
    }

    /// Opens the streams that are missing, and asks for leaders when that is due.
    pub(super) fn open_missing_streams(&mut self, now: Duration, actions: &mut Vec<Action>) {
        self.has_unknown_leader = self.partitions.is_empty();
        let disconnected =
            self.partitions.iter().filter(|(_, partition)| partition.connection.established_stream().is_none());
        for partition_id in disconnected.map(|(partition_id, _)| *partition_id).collect::<Vec<_>>() {
            let connection = &mut self.partitions.entry(partition_id).or_default().connection;
            if connection.is_welcome_overdue(now) {
                connection.on_no_response(now);
                self.close_stream(now, partition_id, None, actions);
            }
            if self.wants_stream(partition_id) {
                self.dial(now, partition_id, actions);
            }
        }
        if self.next_leader_lookup_at().is_some_and(|at| at <= now) {
            self.is_leader_lookup_in_flight = true;
            self.last_leader_lookup_at = Some(now);
            actions.push(Action::AskLeaders);
        }
    }

    fn dial(&mut self, now: Duration, partition_id: u32, actions: &mut Vec<Action>) {
        let stream = self.last_stream_id + 1;
        let base_credit = self.base_credit_per_stream();
        let partition = self.partitions.entry(partition_id).or_default();
        let Some(endpoint) = partition.connection.start_dialing_if_due(now, stream, &self.fallback_addresses) else {
            self.has_unknown_leader |= partition.connection.needs_leader_lookup();
            return;
        };
        partition.credit_window = CreditWindow::new(base_credit);
        self.last_stream_id = stream;
        self.partition_by_stream.insert(stream, partition_id);
        let hello = work_request_of(work_request::Message::Hello(self.build_hello(partition_id)));
        actions.push(Action::Dial { stream, endpoint, hello });
    }

    /// Returns the time of the next request for leaders.
    pub(super) fn next_leader_lookup_at(&self) -> Option<Duration> {
        if self.is_leader_lookup_in_flight || self.is_drained {
            return None;
        }
        let pause = if self.has_unknown_leader { LOOKUP_INTERVAL_WHEN_DOWN } else { timeouts::LEADER_LOOKUP_INTERVAL };
        Some(self.last_leader_lookup_at.map_or(Duration::ZERO, |asked_at| asked_at.saturating_add(pause)))
    }

    pub(super) fn build_hello(&self, partition_id: u32) -> Hello {
        let partition = &self.partitions[&partition_id];
        let unfinished =
            self.held_work.ids_in_partition(partition_id).into_iter().filter_map(|id| self.held_work.get(id));
        let mut held: Vec<_> = unfinished.map(Work::to_held_lease).chain(partition.outbox.held_leases()).collect();
        // The jobs' progress reports must not make the hello too large. They can be omitted, because the lease
        // extensions after the welcome repeat them.
        if held.iter().map(Message::encoded_len).sum::<usize>() > MESSAGE_BYTES_MAX {
            held.iter_mut().for_each(|lease| lease.progress = None);
        }
        // `instance` identifies this process. If it is unchanged, the server concludes that work which is missing from
        // `held` has never run. A delivery that was dropped without a report may have run, so each one changes the
        // instance. The multiplier avoids the instance of a process with a neighbouring seed.
        let instance = self.settings.seed ^ partition.dropped_without_report_count.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        // 0 identifies no process, so the server concludes nothing from an incomplete list.
        let instance = if held.len() <= HELLO_LEASES_MAX { instance } else { 0 };
        held.truncate(HELLO_LEASES_MAX);
        let exempt_topics = self.settings.topics.iter().filter(|topic| self.run_alone_exempt_topics.contains(*topic));
        Hello {
            executor: self.settings.name.clone(),
            namespace: self.settings.namespace.clone(),
            topics: self.settings.topics.clone(),
            partition: partition_id,
            held,
            client: concat!("bosingak-rust/", env!("CARGO_PKG_VERSION")).to_owned(),
            max_in_flight: partition.credit_window.max_in_flight(),
            // The stream goes to the leader's advertised address, and not to a fallback address.
            direct: partition.connection.is_direct(),
            // Only a node that forwards a poll sets this.
            polled: None,
            // 0 makes the initial credit equal to `max_in_flight`.
            credit: 0,
            instance,
            accepts_offers: true,
            handlers: self.settings.concurrency as u32,
            reports_occupancy: true,
            run_alone_exempt_topics: exempt_topics.cloned().collect(),
        }
    }

    /// Returns the number of deliveries that one partition may have here without borrowing the credit of other
    /// partitions.
    pub(super) fn base_credit_per_stream(&self) -> u32 {
        let partitions = u32::try_from(self.partitions.len()).unwrap_or(1).max(1);
        self.settings.max_in_flight.div_ceil(partitions).max(1)
    }

    pub(super) fn partition_of(&self, stream: StreamId) -> Option<u32> {
        let partition_id = *self.partition_by_stream.get(&stream)?;
        let partition = self.partitions.get(&partition_id)?;
        (partition.connection.opening_or_established_stream() == Some(stream)).then_some(partition_id)
    }

    /// Returns whether the partition should have a stream. A draining executor connects only to partitions where it has
    /// work or reports.
    pub(super) fn wants_stream(&self, partition_id: u32) -> bool {
        let has_reports = self.partitions.get(&partition_id).is_some_and(|partition| !partition.outbox.is_empty());
        !self.is_draining || has_reports || self.held_work.has_work_in_partition(partition_id)
    }
}
