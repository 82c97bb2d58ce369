//! Quotas of namespaces: how many triggers may be pending, and how many may be scheduled per second.
//!
//! A leader checks both before it proposes. It counts pending triggers in this node's replicas of all partitions. For the rate, every node
//! keeps a token bucket for the whole cluster and tells the others what it took.

mod meter;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use scheduler::command::NamespaceSettings;
use scheduler::store::{Read, StoreError};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::protocol::TELL_SCHEDULED;
use crate::error::{Error, Exceeded};
use crate::partition::Partition;
use crate::replica::machine::Adapter;
use crate::time::clock::Clock;
use meter::{Meter, REPORT_EVERY};

/// How long a call at the limit waits to learn whether the calls before it leave room.
const DECIDED_WITHIN: Duration = Duration::from_secs(2);

/// What the namespaces use of their quotas, as this node knows it. Clones share it.
#[derive(Clone, Default)]
pub struct Quotas(Arc<Mutex<BTreeMap<String, Arc<Usage>>>>);

/// Of one namespace.
#[derive(Default)]
struct Usage {
    meter: Mutex<Meter>,
    /// An admitted call has been answered.
    answered: Notify,
    /// Calls that wait for that stand in line, so that an answer wakes only the first.
    line: tokio::sync::Mutex<()>,
}

/// Room for the triggers of one call, until they are counted as pending or turn out not to be new.
#[derive(Default)]
#[must_use = "the room is given back when this is dropped"]
pub struct Admission(Option<(Arc<Usage>, u64)>);

/// Where a call asks for room.
pub struct Asked<'a> {
    pub quotas: &'a Quotas,
    pub clock: &'a Clock,
    pub partitions: &'a [Partition],
    pub partition: &'a Partition,
    pub namespace: &'a str,
    pub settings: &'a NamespaceSettings,
}

/// What a node admitted since its last report.
#[derive(Clone, PartialEq, Message)]
struct Report {
    #[prost(message, repeated, tag = "1")]
    namespaces: Vec<Taken>,
}

#[derive(Clone, PartialEq, Message)]
struct Taken {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(uint32, tag = "2")]
    schedules_per_second: u32,
    #[prost(uint64, tag = "3")]
    count: u64,
}

impl Quotas {
    /// Schedules per second of a namespace with such a quota, in the last four seconds and on all nodes.
    pub fn schedules_per_second(&self, namespace: &str) -> u32 {
        let usage = lock(&self.0).get(namespace).cloned();
        usage.map_or(0, |usage| lock(&usage.meter).per_second())
    }

    /// Takes in the report of another node.
    pub(crate) fn hear(&self, report: &[u8], now: Duration) -> Result<(), String> {
        for taken in Report::decode(report).map_err(|error| error.to_string())?.namespaces {
            lock(&self.usage(&taken.namespace).meter).taken_elsewhere(taken.schedules_per_second, taken.count, now);
        }
        Ok(())
    }

    fn report(&self) -> Report {
        let mut report = Report::default();
        for (namespace, usage) in lock(&self.0).iter() {
            let (schedules_per_second, count) = lock(&usage.meter).end_period();
            if count > 0 {
                report.namespaces.push(Taken { namespace: namespace.clone(), schedules_per_second, count });
            }
        }
        report
    }

    fn usage(&self, namespace: &str) -> Arc<Usage> {
        let mut all = lock(&self.0);
        let known = all.get(namespace).cloned();
        known.unwrap_or_else(|| all.entry(namespace.to_owned()).or_default().clone())
    }
}

/// Triggers of a namespace that have not ended, without dead letters, in this node's replicas.
pub fn pending(partitions: &[Partition], namespace: &str) -> u64 {
    partitions.iter().map(|partition| partition.feed().namespaces().pending(namespace)).sum()
}

impl Asked<'_> {
    /// Takes room for as many triggers as `count_new` finds to be new.
    pub async fn admit(
        &self,
        count_new: &(impl Fn(&dyn Read) -> Result<u64, StoreError> + Sync),
    ) -> Result<Admission, Error> {
        if self.settings.pending_max == 0 && self.settings.schedules_per_second == 0 {
            return Ok(Admission::default());
        }
        let usage = self.quotas.usage(self.namespace);
        let deadline = Instant::now() + DECIDED_WITHIN;
        let (mut count, mut place_in_line) = (self.partition.find_local(count_new)?, None);
        while count > 0 {
            let answered = usage.answered.notified();
            let Err(exceeded) = self.take(&usage, count) else { return Ok(Admission(Some((usage.clone(), count)))) };
            let may_wait = matches!(exceeded, Exceeded::Undecided { .. }) && Instant::now() < deadline;
            // After the refusal, so that a first request that filled the quota is seen.
            let new = match may_wait {
                true => self.partition.find_local(count_new)?,
                false => self.partition.find(count_new).await?,
            };
            if new < count {
                count = new;
            } else if !may_wait {
                return Err(Error::QuotaExceeded { namespace: self.namespace.to_owned(), exceeded });
            } else if place_in_line.is_none() {
                place_in_line = timeout_at(deadline, usage.line.lock()).await.ok();
            } else {
                let _ = timeout_at(deadline, answered).await;
            }
        }
        Ok(Admission::default())
    }

    fn take(&self, usage: &Usage, count: u64) -> Result<(), Exceeded> {
        // Counted under the lock: a trigger is pending before its admission ends, so it is in one of the two numbers at least.
        let mut meter = lock(&usage.meter);
        let pending = if self.settings.pending_max == 0 { 0 } else { pending(self.partitions, self.namespace) };
        meter.take(self.settings, pending, count, self.clock.mono())
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        if let Some((usage, count)) = &self.0 {
            lock(&usage.meter).answered(*count);
            usage.answered.notify_waiters();
        }
    }
}

/// Tells the other nodes what this one admitted, until dropped. Sends nothing while no namespace uses a rate.
pub async fn report(quotas: Quotas, raft: raft::Node<Adapter>) {
    loop {
        tokio::time::sleep(REPORT_EVERY).await;
        let report = quotas.report();
        if report.namespaces.is_empty() {
            continue;
        }
        let message = Bytes::from([&[TELL_SCHEDULED][..], &report.encode_to_vec()].concat());
        for member in raft.members().into_iter().filter(|member| member.node != raft.id()) {
            let (raft, message) = (raft.clone(), message.clone());
            // A node that misses a report admits that much too many, once.
            tokio::spawn(async move { raft.call(member.node, message, REPORT_EVERY * 2).await.is_ok() });
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
