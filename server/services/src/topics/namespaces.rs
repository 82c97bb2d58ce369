//! NamespaceService: pauses, quotas and payload encryption of namespaces. Partition 0 decides each change, as it does
//! for topics.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use node::call::CallContext;
use node::cluster::queries::Query;
use node::concurrent::join_all;
use node::error::Error;
use node::partition::{Partition, Replica};
use node::peers::settings_sync::SettingsChange;
use node::validate::{SERVER_INTERNAL_NAMESPACE, Violations};
use proto::v1;
use rpc::calls::{LeaderContext, LeaderHandler};
use scheduler::command::NamespaceSettings;
use scheduler::read;
use scheduler::record::{EVERY_NAMESPACE, Namespace};

use super::usage::ClusterUsage;
use super::{TopicHandler, pause, payload_keys};

const SCHEDULES_PER_SECOND_MAX: u32 = 1_000_000;
/// The retry interval for confirming a change with a partition that has no leader.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl LeaderHandler<v1::UpdateNamespaceRequest> for TopicHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::UpdateNamespaceRequest,
    ) -> Result<v1::UpdateNamespaceResponse, Error> {
        let mut v = Violations::new();
        v.require(leader.namespace != EVERY_NAMESPACE, "namespace", || {
            "expected the name of one namespace, got *".into()
        });
        check_schedules_per_second(&mut v, "schedules_per_second", message.schedules_per_second.unwrap_or_default());
        v.into_result(())?;
        // `sealed` turns payload encryption on or off. An empty hash means that it is off.
        let key_hash = match message.sealed {
            Some(true) => Some(payload_keys::select_newest(&self.node, leader.namespace).await?),
            Some(false) => Some(Vec::new()),
            None => None,
        };
        let update = |stored: &Namespace| {
            let before = stored.settings.clone().unwrap_or_default();
            let after = NamespaceSettings {
                pending_max: message.pending_max.unwrap_or(before.pending_max),
                schedules_per_second: message.schedules_per_second.unwrap_or(before.schedules_per_second),
                encryption_key_hash: key_hash.clone().unwrap_or(before.encryption_key_hash),
            };
            let settings = Some(after).filter(|after| *after != NamespaceSettings::default());
            Ok(Namespace { settings, ..stored.clone() })
        };
        let change = self.change_namespace_in_partition_0(leader, update).await?;
        let confirm = |partition| self.await_applied_on_leader(partition, leader.namespace, &change);
        join_all(self.node.partitions().iter().map(confirm)).await;
        Ok(v1::UpdateNamespaceResponse { namespace: Some(self.read_namespace_with_usage(leader).await?) })
    }
}

pub(crate) fn check_schedules_per_second(v: &mut Violations, field: &str, rate: u32) {
    v.require(rate <= SCHEDULES_PER_SECOND_MAX, field, || {
        format!("expected at most {SCHEDULES_PER_SECOND_MAX}, or 0 for unlimited, got {rate}")
    });
}

impl LeaderHandler<v1::ListNamespacesRequest> for TopicHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::ListNamespacesRequest,
    ) -> Result<v1::ListNamespacesResponse, Error> {
        let stored = leader.replica.read_linearizable(read::namespaces).await?;
        let usage = sum_usage(
            self.node.query_all_partitions(&NamespaceUsageQuery::for_namespace(EVERY_NAMESPACE), leader.call).await?,
        );
        let configured =
            stored.iter().filter(|row| row.pause.is_some() || row.settings.is_some()).map(|row| &row.namespace);
        let resources = match message.with_usage {
            true => Some(ClusterUsage::query(&self.node, leader.call).await),
            false => None,
        };
        let called = resources.iter().flat_map(ClusterUsage::namespaces_with_calls);
        let names: BTreeSet<_> = usage.keys().chain(configured).chain(called).collect();
        let namespaces = names.into_iter().map(|name| {
            let namespace = self.namespace_to_proto(name, &usage)?;
            Ok(v1::Namespace { usage: resources.as_ref().map(|resources| resources.to_proto(name)), ..namespace })
        });
        Ok(v1::ListNamespacesResponse { namespaces: namespaces.collect::<Result<_, Error>>()? })
    }
}

/// Asks for the topics and the pending triggers of a namespace, or of all for [`EVERY_NAMESPACE`].
#[derive(prost::Message)]
pub(super) struct NamespaceUsageQuery {
    #[prost(string, tag = "1")]
    namespace: String,
}

#[derive(prost::Message)]
pub(super) struct UsageByNamespace {
    #[prost(btree_map = "string, message", tag = "1")]
    namespaces: BTreeMap<String, NamespaceUsage>,
}

#[derive(PartialEq, prost::Message)]
struct NamespaceUsage {
    /// Each name occurs once.
    #[prost(string, repeated, tag = "1")]
    topics: Vec<String>,
    /// The triggers that have not ended, without dead letters.
    #[prost(uint64, tag = "2")]
    pending_triggers: u64,
}

impl NamespaceUsageQuery {
    fn for_namespace(namespace: &str) -> NamespaceUsageQuery {
        NamespaceUsageQuery { namespace: namespace.to_owned() }
    }
}

impl Query for NamespaceUsageQuery {
    const NAME: &'static str = "namespaces.usage";
    type Response = UsageByNamespace;

    async fn run(&self, replica: &Replica) -> Result<UsageByNamespace, Error> {
        let mut namespaces = BTreeMap::<String, NamespaceUsage>::new();
        for topic in replica
            .published_state()
            .topics()
            .iter()
            .filter(|stored| !stored.deleted && stored.namespace != SERVER_INTERNAL_NAMESPACE)
        {
            if self.namespace == EVERY_NAMESPACE || self.namespace == topic.namespace {
                namespaces.entry(topic.namespace.clone()).or_default().topics.push(topic.name.clone());
            }
        }
        for (name, usage) in &mut namespaces {
            usage.pending_triggers = replica.published_state().namespaces().pending_trigger_count(name).unwrap_or(0);
        }
        // A replica that was removed meanwhile reports no topics. Fail instead of returning that as its usage.
        replica.check_open()?;
        Ok(UsageByNamespace { namespaces })
    }
}

/// Adds up the usage of partitions, by namespace.
fn sum_usage(parts: impl IntoIterator<Item = UsageByNamespace>) -> BTreeMap<String, NamespaceUsage> {
    let mut totals = BTreeMap::<String, NamespaceUsage>::new();
    for (name, part) in parts.into_iter().flat_map(|part| part.namespaces) {
        let sum = totals.entry(name).or_default();
        sum.pending_triggers += part.pending_triggers;
        sum.topics.extend(part.topics);
        sum.topics.sort();
        sum.topics.dedup();
    }
    totals
}

impl TopicHandler {
    /// Changes the row of a namespace in partition 0.
    pub(super) async fn change_namespace_in_partition_0(
        &self,
        leader: LeaderContext<'_>,
        change: impl Fn(&Namespace) -> Result<Namespace, Error>,
    ) -> Result<SettingsChange, Error> {
        Violations::run_checks(|v| v.reject_reserved_namespace("namespace", leader.namespace))?;
        // If a concurrent change is stored with the same version first, this one has no effect. It is then applied
        // again on top of that change.
        loop {
            let stored = leader.replica.read_linearizable(|rows| read::namespace(rows, leader.namespace)).await?;
            let changed = change(&stored)?;
            if changed == stored {
                return Ok(stored.into());
            }
            let proposed = Namespace { version: stored.version + 1, ..changed };
            // 0 is the partition that an error names.
            SettingsChange::from(proposed.clone()).propose(leader.replica)?.wait().await?.into_result(0)?;
            if leader.replica.read_linearizable(|rows| read::namespace(rows, leader.namespace)).await? == proposed {
                return Ok(proposed.into());
            }
        }
    }

    /// Waits until the leader of a partition has applied a change. The leader may apply it later than this node's
    /// replica, so this makes a call that the leader answers after a read barrier.
    async fn await_applied_on_leader(&self, partition: &Partition, namespace: &str, change: &SettingsChange) {
        change.send_until_applied(&self.node, partition).await;
        // The backlog (of all topics, `""`) is not used. The call serves only as the read barrier.
        while self.backlog_at_leader(partition, namespace, "").await.is_err() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn read_namespace_with_usage(&self, leader: LeaderContext<'_>) -> Result<v1::Namespace, Error> {
        let usage = sum_usage(
            self.node.query_all_partitions(&NamespaceUsageQuery::for_namespace(leader.namespace), leader.call).await?,
        );
        self.namespace_to_proto(leader.namespace, &usage)
    }

    /// Returns a namespace after a pause or a resume, which the `unresponsive` partitions have not confirmed. It needs
    /// no leader of partition 0.
    pub(super) async fn namespace_after_pause_change(
        &self,
        name: &str,
        unresponsive: &[u32],
        call: CallContext,
    ) -> Result<v1::Namespace, Error> {
        let parts = self
            .query_partitions_allowing_failures(&NamespaceUsageQuery::for_namespace(name), unresponsive, call)
            .await;
        let unconfirmed = super::unconfirmed_partitions(&parts, unresponsive);
        Ok(v1::Namespace { unconfirmed, ..self.namespace_to_proto(name, &sum_usage(parts.into_iter().flatten()))? })
    }

    /// Returns a row of this node's replica of partition 0, with the newest pause or resume that this node knows of.
    pub(super) fn namespace_with_newest_pause(&self, name: &str) -> Result<Namespace, Error> {
        let mut row = self.node.settings_replica()?.read_few_rows_local(|rows| read::namespace(rows, name))?;
        self.node.cluster().known_pauses.apply_newer_to_namespace(&mut row);
        Ok(row)
    }

    /// Returns the namespace whose pause applies to this one: itself, or else `*`.
    pub(super) fn namespace_whose_pause_applies(&self, name: &str) -> Result<Option<Namespace>, Error> {
        let rows = [self.namespace_with_newest_pause(name)?, self.namespace_with_newest_pause(EVERY_NAMESPACE)?];
        Ok(rows.into_iter().find(|row| row.pause.is_some()))
    }

    fn namespace_to_proto(&self, name: &str, usage: &BTreeMap<String, NamespaceUsage>) -> Result<v1::Namespace, Error> {
        let matching = usage.iter().filter(|(namespace, _)| name == EVERY_NAMESPACE || *namespace == name);
        let settings = self.namespace_with_newest_pause(name)?.settings.unwrap_or_default();
        Ok(v1::Namespace {
            name: name.to_owned(),
            pause: self.namespace_whose_pause_applies(name)?.and_then(pause::namespace_pause_to_proto),
            topics: matching.clone().map(|(_, usage)| usage.topics.len() as u32).sum(),
            pending: matching.map(|(_, usage)| usage.pending_triggers).sum(),
            pending_max: settings.pending_max,
            schedules_per_second: settings.schedules_per_second,
            schedules_per_second_used: self.node.cluster().quotas.measured_schedules_per_second(name),
            sealed: !settings.encryption_key_hash.is_empty(),
            usage: None,
            unconfirmed: Vec::new(),
        })
    }
}
