//! NamespaceService: pauses, quotas and payload encryption of namespaces. Partition 0 decides each change, as it does
//! for topics.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use node::call::Call;
use node::cluster::at::Query;
use node::error::Error;
use node::partition::{Partition, Replica};
use node::peers::settings_sync::Change;
use node::validate::{RESERVED_NAMESPACE, Violations};
use proto::v1;
use rpc::calls::{LeaderContext, LeaderHandler};
use scheduler::command::NamespaceSettings;
use scheduler::read;
use scheduler::record::{EVERY_NAMESPACE, Namespace};

use super::{TopicHandler, pause};

const SCHEDULES_PER_SECOND_MAX: u32 = 1_000_000;
/// The retry interval for confirming a change with a partition that has no leader.
const ASK_EVERY: Duration = Duration::from_millis(20);

impl LeaderHandler<v1::UpdateNamespaceRequest> for TopicHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::UpdateNamespaceRequest,
    ) -> Result<v1::UpdateNamespaceResponse, Error> {
        let mut v = Violations::new();
        v.require(at.namespace != EVERY_NAMESPACE, "namespace", || "expected the name of one namespace, got *".into());
        let rate = message.schedules_per_second.unwrap_or_default();
        v.require(rate <= SCHEDULES_PER_SECOND_MAX, "schedules_per_second", || {
            format!("expected at most {SCHEDULES_PER_SECOND_MAX}, or 0 for unlimited, got {rate}")
        });
        v.finish(())?;
        let key_hash =
            message.sealed.map(|sealed| if sealed { self.key_hash(at) } else { Ok(Vec::new()) }).transpose()?;
        let update = |stored: &Namespace| {
            let before = stored.settings.clone().unwrap_or_default();
            let after = NamespaceSettings {
                pending_max: message.pending_max.unwrap_or(before.pending_max),
                schedules_per_second: message.schedules_per_second.unwrap_or(before.schedules_per_second),
                key_hash: key_hash.clone().unwrap_or(before.key_hash),
            };
            let settings = Some(after).filter(|after| *after != NamespaceSettings::default());
            Ok(Namespace { settings, ..stored.clone() })
        };
        let change = self.change_namespace(at, update).await?;
        let confirm = |partition| self.bring_to_leader(partition, at.namespace, &change);
        futures::future::join_all(self.node.partitions().iter().map(confirm)).await;
        Ok(v1::UpdateNamespaceResponse { namespace: Some(self.namespace(at).await?) })
    }
}

impl LeaderHandler<v1::ListNamespacesRequest> for TopicHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        _: v1::ListNamespacesRequest,
    ) -> Result<v1::ListNamespacesResponse, Error> {
        let stored = at.partition.read(read::namespaces).await?;
        let usage = total(self.node.at_all(&UsageQuery::of(EVERY_NAMESPACE), at.call).await?);
        let set = stored.iter().filter(|one| one.pause.is_some() || one.settings.is_some()).map(|one| &one.namespace);
        let names: BTreeSet<_> = usage.keys().chain(set).collect();
        let namespaces = names.into_iter().map(|name| self.shown_namespace(name, &usage));
        Ok(v1::ListNamespacesResponse { namespaces: namespaces.collect::<Result<_, _>>()? })
    }
}

/// Asks for the topics and the pending triggers of a namespace, or of all for [`EVERY_NAMESPACE`].
#[derive(prost::Message)]
pub(super) struct UsageQuery {
    #[prost(string, tag = "1")]
    namespace: String,
}

#[derive(prost::Message)]
pub(super) struct Usages {
    #[prost(btree_map = "string, message", tag = "1")]
    namespaces: BTreeMap<String, Usage>,
}

#[derive(PartialEq, prost::Message)]
struct Usage {
    /// Each name occurs once.
    #[prost(string, repeated, tag = "1")]
    topics: Vec<String>,
    #[prost(uint64, tag = "2")]
    pending: u64,
}

impl UsageQuery {
    fn of(namespace: &str) -> UsageQuery {
        UsageQuery { namespace: namespace.to_owned() }
    }
}

impl Query for UsageQuery {
    const NAME: &'static str = "namespaces.usage";
    type Response = Usages;

    async fn run(&self, replica: &Replica) -> Result<Usages, Error> {
        let mut namespaces = BTreeMap::<String, Usage>::new();
        for topic in replica.feed().topics().iter().filter(|it| !it.deleted && it.namespace != RESERVED_NAMESPACE) {
            if self.namespace == EVERY_NAMESPACE || self.namespace == topic.namespace {
                namespaces.entry(topic.namespace.clone()).or_default().topics.push(topic.name.clone());
            }
        }
        for (name, usage) in &mut namespaces {
            usage.pending = replica.feed().namespaces().pending(name).unwrap_or(0);
        }
        // The feed of a replica that was removed meanwhile is empty.
        replica.check_open()?;
        Ok(Usages { namespaces })
    }
}

/// Adds up the usage of partitions, by namespace.
fn total(parts: impl IntoIterator<Item = Usages>) -> BTreeMap<String, Usage> {
    let mut all = BTreeMap::<String, Usage>::new();
    for (name, part) in parts.into_iter().flat_map(|part| part.namespaces) {
        let sum = all.entry(name).or_default();
        sum.pending += part.pending;
        sum.topics.extend(part.topics);
        sum.topics.sort();
        sum.topics.dedup();
    }
    all
}

impl TopicHandler {
    /// Changes the row of a namespace in partition 0.
    pub(super) async fn change_namespace(
        &self,
        at: LeaderContext<'_>,
        change: impl Fn(&Namespace) -> Result<Namespace, Error>,
    ) -> Result<Change, Error> {
        Violations::check(|v| v.not_reserved_namespace("namespace", at.namespace))?;
        // If a concurrent change takes the version, apply this one again on top of it.
        loop {
            let stored = at.partition.read(|rows| read::namespace(rows, at.namespace)).await?;
            let changed = change(&stored)?;
            if changed == stored {
                return Ok(stored.into());
            }
            let wanted = Namespace { version: stored.version + 1, ..changed };
            Change::from(wanted.clone()).propose(at.partition)?.answer().await?.accepted(0)?;
            if at.partition.read(|rows| read::namespace(rows, at.namespace)).await? == wanted {
                return Ok(wanted.into());
            }
        }
    }

    /// Returns the hash of this node's payload key for the namespace.
    fn key_hash(&self, at: LeaderContext<'_>) -> Result<Vec<u8>, Error> {
        let key = at.partition.keyring().read(at.namespace);
        Ok(key.map_err(|why| Error::NoPayloadKey { node: self.node.raft().id(), why })?.hash().to_vec())
    }

    /// Waits until the leader of a partition has applied a change. The leader may apply it later than this node's
    /// replica, so this makes a call that the leader answers after a read barrier.
    async fn bring_to_leader(&self, partition: &Partition, namespace: &str, change: &Change) {
        change.bring(&self.node, partition).await;
        while self.backlog_at_leader(partition, namespace, "").await.is_err() {
            tokio::time::sleep(ASK_EVERY).await;
        }
    }

    async fn namespace(&self, at: LeaderContext<'_>) -> Result<v1::Namespace, Error> {
        let usage = total(self.node.at_all(&UsageQuery::of(at.namespace), at.call).await?);
        self.shown_namespace(at.namespace, &usage)
    }

    /// Returns a namespace after a pause or a resume, which the `silent` partitions have not confirmed. It needs no
    /// leader of partition 0.
    pub(super) async fn namespace_despite(
        &self,
        name: &str,
        silent: &[u32],
        call: Call,
    ) -> Result<v1::Namespace, Error> {
        let parts = self.ask_each(&UsageQuery::of(name), silent, call).await;
        let unconfirmed = super::unconfirmed(&parts, silent);
        Ok(v1::Namespace { unconfirmed, ..self.shown_namespace(name, &total(parts.into_iter().flatten()))? })
    }

    /// Returns a row of this node's replica of partition 0, with the newest pause or resume that this node knows of.
    pub(super) fn newest_namespace(&self, name: &str) -> Result<Namespace, Error> {
        let mut row = self.node.settings_replica()?.find_local(|rows| read::namespace(rows, name))?;
        self.node.pauses().update_namespace(&mut row);
        Ok(row)
    }

    /// Returns the namespace whose pause applies to this one: itself, or else `*`.
    pub(super) fn paused_namespace(&self, name: &str) -> Result<Option<Namespace>, Error> {
        let rows = [self.newest_namespace(name)?, self.newest_namespace(EVERY_NAMESPACE)?];
        Ok(rows.into_iter().find(|row| row.pause.is_some()))
    }

    fn shown_namespace(&self, name: &str, usage: &BTreeMap<String, Usage>) -> Result<v1::Namespace, Error> {
        let own = usage.iter().filter(|(namespace, _)| name == EVERY_NAMESPACE || *namespace == name);
        let settings = self.newest_namespace(name)?.settings.unwrap_or_default();
        Ok(v1::Namespace {
            name: name.to_owned(),
            pause: self.paused_namespace(name)?.and_then(pause::of_namespace),
            topics: own.clone().map(|(_, usage)| usage.topics.len() as u32).sum(),
            pending: own.map(|(_, usage)| usage.pending).sum(),
            pending_max: settings.pending_max,
            schedules_per_second: settings.schedules_per_second,
            schedules_per_second_used: self.node.quotas().schedules_per_second(name),
            sealed: !settings.key_hash.is_empty(),
            unconfirmed: Vec::new(),
        })
    }
}
