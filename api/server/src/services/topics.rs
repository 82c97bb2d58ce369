//! TopicService: settings of topics, the same in every partition.
//!
//! Partition 0 decides about a change and gives it a version; then every partition applies it, and only then is it
//! acknowledged. [`reconcile`] brings a change to partitions that did not hear of it when it was made.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::v1;
use scheduler::command::{Kind, SetTopic, TopicSettings};
use scheduler::read;
use scheduler::record::{self, Topic};
use scheduler::reply::{Refusal, Reply};

use super::Services;
use crate::calls::{At, Lead};
use crate::convert;
use crate::error::Error;
use crate::node::Node;
use crate::partition::Partition;
use crate::validate::Violations;

/// How often a change is offered again to a partition that has not applied it.
const OFFER_EVERY: Duration = Duration::from_millis(100);
/// How often the leader of partition 0 looks for partitions that missed a change.
const RECONCILE_EVERY: Duration = Duration::from_secs(2);

impl Lead<v1::GetTopicRequest> for Services {
    async fn lead(&self, at: At<'_>, message: v1::GetTopicRequest) -> Result<v1::GetTopicResponse, Error> {
        check(at.namespace, &message.name)?;
        let stored = self.stored(at.namespace, &message.name).await?;
        Ok(v1::GetTopicResponse { topic: Some(self.shown(at.namespace, &message.name, stored)?) })
    }
}

impl Lead<v1::ListTopicsRequest> for Services {
    async fn lead(&self, at: At<'_>, _: v1::ListTopicsRequest) -> Result<v1::ListTopicsResponse, Error> {
        let mut found: BTreeMap<String, Option<Topic>> = BTreeMap::new();
        for topic in at.partition.read(|rows| read::topics(rows)).await? {
            if topic.namespace == at.namespace {
                found.insert(topic.name.clone(), Some(topic));
            }
        }
        for partition in self.node.partitions() {
            for topic in partition.feed().topics().iter().filter(|topic| topic.namespace == at.namespace) {
                found.entry(topic.name.clone()).or_insert(None);
            }
        }
        let topics = found.into_iter().map(|(name, stored)| self.shown(at.namespace, &name, stored));
        Ok(v1::ListTopicsResponse { topics: topics.collect::<Result<_, _>>()? })
    }
}

impl Lead<v1::UpdateTopicRequest> for Services {
    async fn lead(&self, at: At<'_>, message: v1::UpdateTopicRequest) -> Result<v1::UpdateTopicResponse, Error> {
        let limits = message.limits.unwrap_or_default();
        let change = |before: &TopicSettings| convert::topic_settings(before, &limits);
        let topic = self.change(at, &message.name, message.expected_version, change).await?;
        Ok(v1::UpdateTopicResponse { topic: Some(topic) })
    }
}

impl Lead<v1::PauseTopicRequest> for Services {
    async fn lead(&self, at: At<'_>, message: v1::PauseTopicRequest) -> Result<v1::PauseTopicResponse, Error> {
        let pause = |before: &TopicSettings| Ok(TopicSettings { paused: true, ..before.clone() });
        Ok(v1::PauseTopicResponse { topic: Some(self.change(at, &message.name, 0, pause).await?) })
    }
}

impl Lead<v1::ResumeTopicRequest> for Services {
    async fn lead(&self, at: At<'_>, message: v1::ResumeTopicRequest) -> Result<v1::ResumeTopicResponse, Error> {
        let resume = |before: &TopicSettings| Ok(TopicSettings { paused: false, ..before.clone() });
        Ok(v1::ResumeTopicResponse { topic: Some(self.change(at, &message.name, 0, resume).await?) })
    }
}

impl Services {
    /// What partition 0 has stored of a topic. Linearizable.
    async fn stored(&self, namespace: &str, name: &str) -> Result<Option<Topic>, Error> {
        self.node.partition(0)?.read(|rows| read::find_topic(rows, namespace, name)).await
    }

    /// Changes a topic in partition 0, then everywhere; answers when every partition has applied it.
    async fn change(
        &self,
        at: At<'_>,
        name: &str,
        expected_version: u64,
        change: impl Fn(&TopicSettings) -> Result<TopicSettings, Error>,
    ) -> Result<v1::Topic, Error> {
        let At { partition: meta, namespace, call } = at;
        check(namespace, name)?;
        // The loop is still needed: the change of a call that was given up may be under way.
        let turn = self.topic_change.lock().await;
        let (version, settings) = loop {
            let stored = self.stored(namespace, name).await?;
            let found = stored.as_ref().map_or(0, |topic| topic.version);
            if expected_version != 0 && expected_version != found {
                let refusal = Refusal::VersionMismatch { expected: expected_version, found };
                return Err(Error::Refused { partition: 0, refusal });
            }
            let settings = change(&stored.map_or_else(record::default_settings, |topic| topic.settings))?;
            let command = set_topic(namespace, name, found + 1, &settings, meta, &self.node);
            match self.decide(meta, Kind::SetTopic(command.clone())).await {
                // An equal version is answered as done: whether it is ours shows in what is stored.
                Ok(Reply::Done) => match self.stored(namespace, name).await? {
                    Some(topic) if topic.version == found + 1 && Some(&topic.settings) == command.settings.as_ref() => {
                        break (found + 1, settings);
                    }
                    Some(topic) if topic.version > found + 1 && expected_version != 0 => {
                        return Err(Error::OutcomeUnknown {
                            reason: "another leader changed the topic meanwhile".into(),
                        });
                    }
                    _ => {}
                },
                Ok(other) => return Err(super::scheduler::unexpected("SetTopic", other)),
                // Somebody else's change came in between: what was asked for is applied on top of it.
                Err(Error::Refused { refusal: Refusal::StaleTopicVersion { .. }, .. }) if expected_version == 0 => {}
                Err(error) => return Err(error),
            }
            if call.left().is_zero() {
                return Err(Error::OutcomeUnknown { reason: "other changes kept coming in between".into() });
            }
        };
        drop(turn);
        let everywhere = self.node.partitions().iter().skip(1).map(|partition| {
            bring(&self.node, partition, set_topic(namespace, name, version, &settings, partition, &self.node))
        });
        futures::future::join_all(everywhere).await;
        let stored = self.stored(namespace, name).await?;
        self.shown(namespace, name, stored)
    }

    /// A topic with its counts over all partitions, from this node's replicas.
    fn shown(&self, namespace: &str, name: &str, stored: Option<Topic>) -> Result<v1::Topic, Error> {
        let mut counts = v1::TopicCounts::default();
        let mut exists = stored.is_some();
        for partition in self.node.partitions() {
            let found = partition.read_local(|rows| {
                let Some(topic) = read::find_topic(rows, namespace, name)? else { return Ok(None) };
                read::topic_counts(rows, topic.id).map(Some)
            })?;
            let Some(found) = found else { continue };
            exists = true;
            counts.scheduled += found.scheduled;
            counts.fired += found.fired;
            counts.retrying += found.retrying;
            counts.dead_lettered += found.dead_lettered;
            counts.completed_total += found.completed_total;
        }
        if !exists {
            return Err(Error::NoSuchTopic { namespace: namespace.into(), topic: name.into() });
        }
        let (settings, version) =
            stored.map_or_else(|| (record::default_settings(), 0), |topic| (topic.settings, topic.version));
        let partitions = self.node.config().partitions;
        let mut topic = convert::topic(namespace.into(), name.into(), &settings, version, partitions);
        topic.counts = Some(counts);
        Ok(topic)
    }
}

/// Offers a change to a partition until this node's replica of it shows that it was applied.
async fn bring(node: &Node, partition: &Partition, command: SetTopic) {
    let mut progress = partition.feed().progress();
    loop {
        progress.mark_unchanged();
        if applied_version(partition, &command.namespace, &command.topic) >= command.version {
            return;
        }
        offer(node, partition, &command).await;
        let applied = async {
            while applied_version(partition, &command.namespace, &command.topic) < command.version {
                if progress.changed().await.is_err() {
                    return;
                }
            }
        };
        let _ = tokio::time::timeout(OFFER_EVERY, applied).await;
    }
}

/// Has the leader of a partition propose a change; whether it did shows in what is applied.
async fn offer(node: &Node, partition: &Partition, command: &SetTopic) {
    if partition.proposer().is_leading() {
        if let Ok(awaited) = partition.proposer().propose_internal(Kind::SetTopic(command.clone())) {
            let _ = awaited.answer().await;
        }
        return;
    }
    let leader = partition.group().leadership().borrow().leader.clone();
    if let Some(leader) = leader {
        let request = crate::peers::set_topic(partition.number(), command);
        if let Err(error) = node.raft().call(leader.node, request, OFFER_EVERY * 5).await {
            tracing::debug!(partition = partition.number(), %error, "the leader did not take a topic's settings");
        }
    }
}

fn applied_version(partition: &Partition, namespace: &str, name: &str) -> u64 {
    let topics = partition.feed().topics();
    topics.iter().find(|topic| topic.namespace == namespace && topic.name == name).map_or(0, |topic| topic.version)
}

fn set_topic(
    namespace: &str,
    name: &str,
    version: u64,
    settings: &TopicSettings,
    partition: &Partition,
    node: &Node,
) -> SetTopic {
    SetTopic {
        namespace: namespace.into(),
        topic: name.into(),
        version,
        settings: Some(convert::share_of(settings, partition.number(), node.config().partitions)),
    }
}

/// While this node leads partition 0: brings settings to partitions that have older ones.
pub async fn reconcile(node: Node) {
    let mut turn = tokio::time::interval(RECONCILE_EVERY);
    turn.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        turn.tick().await;
        let Some(meta) = node.partitions().first().filter(|meta| meta.proposer().is_leading()) else { continue };
        for topic in meta.feed().topics().iter().filter(|topic| topic.version > 0) {
            for partition in node.partitions().iter().skip(1) {
                if applied_version(partition, &topic.namespace, &topic.name) < topic.version {
                    let settings = &topic.settings;
                    let command = set_topic(&topic.namespace, &topic.name, topic.version, settings, partition, &node);
                    offer(&node, partition, &command).await;
                }
            }
        }
    }
}

fn check(namespace: &str, name: &str) -> Result<(), Error> {
    let mut v = Violations::new();
    v.not_reserved_namespace("namespace", namespace);
    v.topic("name", name);
    v.not_reserved("name", name);
    v.finish(())
}
