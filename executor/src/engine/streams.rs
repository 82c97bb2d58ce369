//! Keeps one stream open to the leader of each partition, in the newest cluster epoch.

use std::time::Duration;

use prost::Message;
use proto::v1::{Hello, work_request};

use super::outbox::MESSAGE_BYTES;
use super::partition::request;
use super::window::Window;
use super::works::Work;
use super::{Action, Engine, StreamId};

/// The interval at which leaders are requested while a partition has no stream.
const ASK_WHEN_DOWN: Duration = Duration::from_millis(100);
/// The most leases in one hello: servers of release 0.1.0 reject more. A report counts even without its lease.
pub(super) const HELD_MAX: usize = 65_536;

impl Engine {
    /// Sets the addresses to use when a leader's advertised address cannot be reached, for example from behind a load
    /// balancer. The node at such an address forwards the stream to the leader.
    #[must_use]
    pub fn with_fallback_addresses(self, addresses: Vec<String>) -> Self {
        Engine { fallback: addresses, ..self }
    }

    /// Checks the cluster epoch of a response to [`Action::AskLeaders`]. If this returns false, the response comes from
    /// a cluster that a restore has replaced: pass on [`super::Event::LeadersFailed`] instead of its leaders.
    pub fn accept_leaders_epoch(&mut self, now: Duration, epoch: u64, actions: &mut Vec<Action>) -> bool {
        let accepted = self.accept_epoch(now, epoch, None, actions);
        if !accepted && !self.fallback.is_empty() {
            // The same node may answer every time, so look for the current cluster at the fallback addresses.
            self.partitions.values_mut().for_each(|partition| partition.link.search());
        }
        accepted
    }

    /// Returns the last cluster epoch that was rejected since the previous call, and the current epoch.
    pub fn take_rejected_epoch(&mut self) -> Option<(u64, u64)> {
        self.rejected_epoch.take().zip(self.epoch)
    }

    /// Rejects a lower epoch and adopts a higher one. `source` is the partition whose stream reported it.
    pub(super) fn accept_epoch(
        &mut self,
        now: Duration,
        epoch: u64,
        source: Option<u32>,
        actions: &mut Vec<Action>,
    ) -> bool {
        let known = *self.epoch.get_or_insert(epoch);
        if epoch < known {
            self.rejected_epoch = Some(epoch);
            if let Some(number) = source {
                self.partitions.entry(number).or_default().link.rejected();
                self.hang_up(now, number, None, actions);
            }
        } else if epoch > known {
            self.epoch = Some(epoch);
            for number in self.partitions.keys().copied().collect::<Vec<_>>() {
                if Some(number) != source {
                    self.hang_up(now, number, None, actions);
                }
                // The terms of a restored cluster may be lower than those of the cluster that it replaces.
                let partition = self.partitions.entry(number).or_default();
                partition.link.forget_terms();
                // A built-in handler succeeds without a result if the cluster has told it that the work is over. The
                // restored cluster may not know that.
                partition.outbox.retract_plain_successes(|delivery| self.never_alone.contains(&delivery.topic));
            }
        }
        epoch >= known
    }

    pub(super) fn leaders(&mut self, now: Duration, leaders: Vec<(u32, String, u64)>, actions: &mut Vec<Action>) {
        self.asking = false;
        for (number, endpoint, term) in leaders {
            if self.partitions.entry(number).or_default().link.learned(&endpoint, term) {
                self.hang_up(now, number, Some(&endpoint), actions);
                // The stream did not fail, so the next one opens at once.
                self.partitions.entry(number).or_default().link.learned(&endpoint, term);
            }
        }
    }

    /// Handles a stream that has ended or could not be opened.
    pub(super) fn closed(&mut self, now: Duration, stream: StreamId, hint: Option<&str>) {
        let Some(number) = self.partition_of(stream) else {
            return;
        };
        self.streams.remove(&stream);
        let random = self.random();
        let partition = self.partitions.entry(number).or_default();
        if hint.is_none() {
            partition.link.no_response(now);
        }
        partition.lost(now, hint, random);
        self.release_offers(number);
    }

    /// Closes the stream of a partition, if it has one.
    pub(super) fn hang_up(&mut self, now: Duration, number: u32, hint: Option<&str>, actions: &mut Vec<Action>) {
        let random = self.random();
        if let Some(partition) = self.partitions.get_mut(&number)
            && let Some(stream) = partition.link.stream()
        {
            self.streams.remove(&stream);
            actions.push(Action::HangUp { stream });
            partition.lost(now, hint, random);
            self.release_offers(number);
        }
    }

    /// Opens the streams that are missing, and asks for leaders when that is due.
    pub(super) fn connect(&mut self, now: Duration, actions: &mut Vec<Action>) {
        self.wants_leader = self.partitions.is_empty();
        let down = self.partitions.iter().filter(|(_, partition)| partition.link.up().is_none());
        for number in down.map(|(number, _)| *number).collect::<Vec<_>>() {
            let link = &mut self.partitions.entry(number).or_default().link;
            if link.is_overdue(now) {
                link.no_response(now);
                self.hang_up(now, number, None, actions);
            }
            if self.wants_stream(number) {
                self.dial(now, number, self.share(), actions);
            }
        }
        if self.ask_at().is_some_and(|at| at <= now) {
            self.asking = true;
            self.asked_at = Some(now);
            actions.push(Action::AskLeaders);
        }
    }

    /// Replaces the open stream of a partition by one that may hold `size` deliveries.
    pub(super) fn reopen(&mut self, now: Duration, number: u32, size: u32, actions: &mut Vec<Action>) {
        let partition = self.partitions.entry(number).or_default();
        let Some(stream) = partition.link.up() else { return };
        partition.replace_stream();
        self.streams.remove(&stream);
        actions.push(Action::HangUp { stream });
        self.dial(now, number, size, actions);
    }

    fn dial(&mut self, now: Duration, number: u32, size: u32, actions: &mut Vec<Action>) {
        let (stream, share) = (self.next_stream + 1, self.share());
        let partition = self.partitions.entry(number).or_default();
        let Some(endpoint) = partition.link.dial(now, stream, &self.fallback) else {
            self.wants_leader |= partition.link.wants_leader();
            return;
        };
        partition.window = Window::new(share, size);
        self.next_stream = stream;
        self.streams.insert(stream, number);
        let hello = request(work_request::Message::Hello(self.hello(number)));
        actions.push(Action::Dial { stream, endpoint, hello });
    }

    /// Returns the time of the next request for leaders.
    pub(super) fn ask_at(&self) -> Option<Duration> {
        if self.asking || self.drained {
            return None;
        }
        let pause = if self.wants_leader { ASK_WHEN_DOWN } else { timeouts::LEADER_LOOKUP_INTERVAL };
        Some(self.asked_at.map_or(Duration::ZERO, |asked| asked.saturating_add(pause)))
    }

    pub(super) fn hello(&self, number: u32) -> Hello {
        let partition = &self.partitions[&number];
        let unfinished = self.works.of_partition(number).into_iter().filter_map(|id| self.works.get(id));
        let mut held: Vec<_> = unfinished.map(Work::held).chain(partition.outbox.held()).collect();
        // Progress must not make the hello too large. The extensions after the welcome repeat it.
        if held.iter().map(Message::encoded_len).sum::<usize>() > MESSAGE_BYTES {
            held.iter_mut().for_each(|lease| lease.progress = None);
        }
        // The server concludes that work of the same instance has never run if it is missing from `held`. Forgotten
        // work may have run, so it changes the instance. The multiplier keeps the new instance different from that of a
        // process with a neighbouring seed.
        let instance = self.settings.seed ^ partition.forgotten.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let instance = if held.len() <= HELD_MAX { instance } else { 0 };
        held.truncate(HELD_MAX);
        Hello {
            executor: self.settings.name.clone(),
            namespace: self.settings.namespace.clone(),
            topics: self.settings.topics.clone(),
            partition: number,
            held,
            client: concat!("bosingak-rust/", env!("CARGO_PKG_VERSION")).to_owned(),
            max_in_flight: partition.window.size(),
            direct: partition.link.is_direct(),
            polled: None,
            credit: 0,
            instance,
            accepts_offers: true,
            handlers: self.settings.concurrency as u32,
        }
    }

    /// Returns the number of deliveries that one partition may have here without a loan.
    pub(super) fn share(&self) -> u32 {
        let partitions = u32::try_from(self.partitions.len()).unwrap_or(1).max(1);
        self.settings.max_in_flight.div_ceil(partitions).max(1)
    }

    pub(super) fn partition_of(&self, stream: StreamId) -> Option<u32> {
        let number = *self.streams.get(&stream)?;
        let partition = self.partitions.get(&number)?;
        (partition.link.stream() == Some(stream)).then_some(number)
    }

    /// A draining executor connects only to partitions where it has work or reports.
    pub(super) fn wants_stream(&self, number: u32) -> bool {
        let has_reports = self.partitions.get(&number).is_some_and(|partition| !partition.outbox.is_empty());
        !self.draining || has_reports || self.works.has_partition(number)
    }
}
