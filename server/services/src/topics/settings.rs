//! TopicService: the settings of topics, which are the same in every partition.
//!
//! Partition 0 decides a change and gives it a version. The change is acknowledged only after every partition has
//! applied it. `node::peers::settings_sync` later applies it to partitions that missed it.

use std::collections::BTreeMap;
use std::time::Duration;

use node::call::CallContext;
use node::cluster::queries::Query;
use node::error::Error;
use node::leadership::targets;
use node::partition::Replica;
use node::partition::commands::require_feature_level;
use node::partition::counts::count_by_topic;
use node::peers::settings_sync::SettingsChange;
use node::validate::Violations;
use node::wire;
use proto::v1;
use rpc::calls::{LeaderContext, LeaderHandler};
use scheduler::Topics;
use scheduler::command::{SetTopic, TopicSettings};
use scheduler::machine::check_limits_for_new_topic;
use scheduler::read;
use scheduler::record::{self, Topic};
use scheduler::reply::{Refusal, Reply};
use scheduler::upgrade::{LEVEL_0_8, PREVIOUS_RELEASE_LEVEL};

use super::{TopicHandler, pause, retry_origin};
use crate::convert;

/// The longest lateness target, which is how late a topic's triggers may be delivered: a day.
const LATENESS_TARGET_MS_MAX: u64 = 86_400_000;
/// The time that a partition has to report whether it has a topic. Other changes of topics wait meanwhile.
const TOPIC_SEARCH_TIMEOUT: Duration = Duration::from_millis(500);

impl LeaderHandler<v1::GetTopicRequest> for TopicHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::GetTopicRequest,
    ) -> Result<v1::GetTopicResponse, Error> {
        check_topic_name(leader.namespace, &message.name)?;
        node::peers::read_index::wait_for_acknowledged_writes(&self.node, leader.call).await;
        Ok(v1::GetTopicResponse { topic: Some(self.read_topic_with_counts(leader, &message.name).await?) })
    }
}

impl LeaderHandler<v1::ListTopicsRequest> for TopicHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        _: v1::ListTopicsRequest,
    ) -> Result<v1::ListTopicsResponse, Error> {
        let mut stored_topics: BTreeMap<String, Option<Topic>> = BTreeMap::new();
        for topic in leader.replica.read_linearizable(|rows| read::topics(rows)).await? {
            if topic.namespace == leader.namespace && !topic.deleted {
                stored_topics.insert(topic.name.clone(), Some(topic));
            }
        }
        node::peers::read_index::wait_for_acknowledged_writes(&self.node, leader.call).await;
        // The empty name counts all topics. Some may exist only in other partitions, without stored settings.
        let counts = self.count_triggers_in_all_partitions(leader.namespace, "", &[], leader.call).await;
        for name in counts.topics.keys() {
            stored_topics.entry(name.clone()).or_insert(None);
        }
        if let Some(error) = counts.partition_error.clone().filter(|_| stored_topics.is_empty()) {
            return Err(error);
        }
        let topics = stored_topics
            .into_iter()
            .map(|(name, stored)| self.existing_topic_to_proto(leader.namespace, &name, stored, &counts));
        Ok(v1::ListTopicsResponse { topics: topics.collect::<Result<_, _>>()? })
    }
}

impl LeaderHandler<v1::UpdateTopicRequest> for TopicHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::UpdateTopicRequest,
    ) -> Result<v1::UpdateTopicResponse, Error> {
        let level_needed = <Self as LeaderHandler<v1::UpdateTopicRequest>>::feature_level_needed(&message);
        require_feature_level(leader.replica, level_needed)?;
        let change = |before: &TopicSettings| {
            let settings = retry_origin::apply_update(before, &message, leader.replica.feature_level_for_writes())?;
            check_deadline_allowed(&message.name, &settings)?;
            Ok(settings)
        };
        let topic = self.change_topic_everywhere(leader, &message.name, message.expected_version, change).await?;
        Ok(v1::UpdateTopicResponse { topic: Some(topic) })
    }

    /// `retry_source` needs no new level, so that files and applications can set policies during an upgrade.
    fn feature_level_needed(message: &v1::UpdateTopicRequest) -> u32 {
        if message.reset_retry { LEVEL_0_8 } else { level_needed_for_limits(message.limits) }
    }
}

impl LeaderHandler<v1::SetTopicTargetRequest> for TopicHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::SetTopicTargetRequest,
    ) -> Result<v1::SetTopicTargetResponse, Error> {
        let target_ms = parse_lateness_target_ms(message.target)?;
        let change = |before: &TopicSettings| Ok(TopicSettings { lateness_target_ms: target_ms, ..before.clone() });
        Ok(v1::SetTopicTargetResponse {
            // 0 accepts any version.
            topic: Some(self.change_topic_everywhere(leader, &message.name, 0, change).await?),
        })
    }
}

impl TopicHandler {
    /// Returns a topic from partition 0, with a linearizable read.
    async fn read_topic(&self, namespace: &str, name: &str) -> Result<Option<Topic>, Error> {
        let found =
            self.node.partition(0)?.read_linearizable(|rows| read::topic_by_name(rows, namespace, name)).await?;
        Ok(found.filter(|topic| !topic.deleted))
    }

    async fn read_topic_with_counts(&self, leader: LeaderContext<'_>, name: &str) -> Result<v1::Topic, Error> {
        let stored = self.read_topic(leader.namespace, name).await?;
        self.existing_topic_to_proto(
            leader.namespace,
            name,
            stored,
            &self.count_triggers_in_all_partitions(leader.namespace, name, &[], leader.call).await,
        )
    }

    /// Returns a topic after a pause or a resume, which the `unresponsive` partitions have not confirmed. It needs no
    /// leader of partition 0.
    pub(super) async fn topic_after_pause_change(
        &self,
        namespace: &str,
        name: &str,
        unresponsive: &[u32],
        call: CallContext,
    ) -> Result<v1::Topic, Error> {
        let totals = self.count_triggers_in_all_partitions(namespace, name, unresponsive, call).await;
        let stored =
            self.node.settings_replica()?.read_few_rows_local(|rows| read::topic_by_name(rows, namespace, name))?;
        self.topic_to_proto(namespace, name, stored, &totals)
    }

    /// Changes a topic in partition 0, and waits until every partition has applied the change. An `expected_version` of
    /// 0 accepts any version.
    async fn change_topic_everywhere(
        &self,
        leader: LeaderContext<'_>,
        name: &str,
        expected_version: u64,
        change: impl Fn(&TopicSettings) -> Result<TopicSettings, Error>,
    ) -> Result<v1::Topic, Error> {
        self.change_topic_in_partition_0(leader, name, expected_version, change)
            .await?
            .copy_to_all_partitions(&self.node)
            .await;
        self.read_topic_with_counts(leader, name).await
    }

    /// Stores the next version of a topic's settings, and returns the change for the other partitions. An
    /// `expected_version` of 0 accepts any version.
    pub(super) async fn change_topic_in_partition_0(
        &self,
        leader: LeaderContext<'_>,
        name: &str,
        expected_version: u64,
        change: impl Fn(&TopicSettings) -> Result<TopicSettings, Error>,
    ) -> Result<SettingsChange, Error> {
        let LeaderContext { replica: settings_replica, namespace, call } = leader;
        check_topic_name(namespace, name)?;
        // The lock does not replace the loop: the change of a cancelled call may still be in flight.
        let _guard = self.topic_change_lock.lock().await;
        loop {
            let read = settings_replica.read_linearizable(|rows| {
                let stored = read::topic_by_name(rows, namespace, name)?;
                Ok((read::next_topic_version(rows, stored.as_ref())?, stored))
            });
            let (version, stored) = read.await?;
            let current_version = stored.as_ref().filter(|topic| !topic.deleted).map(|topic| topic.settings_version);
            if current_version.is_none() {
                self.check_topic_limit(leader, name).await?;
            }
            let current_version = current_version.unwrap_or(0);
            if expected_version != 0 && expected_version != current_version {
                let refusal = Refusal::VersionMismatch { expected: expected_version, found: current_version };
                return Err(Error::Refused { partition: 0, refusal });
            }
            let settings = change(&settings_before_change(stored))?;
            // Partition 0 stores its own part of the topic's limits.
            let settings =
                Some(node::cluster::shares::settings_with_even_share(&settings, 0, self.node.config().partition_count));
            let command = SetTopic { namespace: namespace.into(), topic: name.into(), version, settings };
            // The 0 is the partition that an error names.
            match SettingsChange::Topic(command.clone()).propose(settings_replica)?.wait().await?.into_result(0) {
                // Apply also returns Done for an equal version. Only the stored settings show whether this change won.
                Ok(Reply::Done) => match self.read_topic(namespace, name).await? {
                    Some(topic)
                        if topic.settings_version == version && Some(&topic.settings) == command.settings.as_ref() =>
                    {
                        return Ok(SettingsChange::Topic(command));
                    }
                    Some(topic) if topic.settings_version > version && expected_version != 0 => {
                        return Err(Error::OutcomeUnknown {
                            reason: "another leader changed the topic meanwhile".into(),
                        });
                    }
                    _ => {}
                },
                Ok(other) => return Err(node::error::unexpected_reply("SetTopic", other)),
                // A concurrent change came first. Apply this one again on top of it.
                Err(Error::Refused { refusal: Refusal::StaleTopicVersion { .. }, .. }) if expected_version == 0 => {}
                Err(error) => return Err(error),
            }
            if call.time_left().is_zero() {
                return Err(Error::OutcomeUnknown {
                    reason: "concurrent changes of the topic kept conflicting with this one".into(),
                });
            }
        }
    }

    /// Rejects a topic that would exceed the limit on topics in partition 0, unless another partition has it or may
    /// have it. An operator must be able to pause or limit the topics of a full namespace.
    async fn check_topic_limit(&self, leader: LeaderContext<'_>, name: &str) -> Result<(), Error> {
        let topics = leader.replica.read_local(Topics::load)?;
        let Err(refusal) = check_limits_for_new_topic(&topics, leader.namespace, name) else { return Ok(()) };
        let totals = self
            .count_triggers_in_all_partitions(
                leader.namespace,
                name,
                &[],
                CallContext::with_timeout(TOPIC_SEARCH_TIMEOUT),
            )
            .await;
        let is_new = totals.topics.is_empty() && totals.partition_error.is_none();
        if is_new { Err(Error::Refused { partition: 0, refusal }) } else { Ok(()) }
    }

    /// Counts the triggers of a topic in all partitions. An empty `name` means every topic of the namespace.
    /// `unresponsive` lists the partitions that have already failed to respond in this call, whose leaders are not
    /// awaited again.
    async fn count_triggers_in_all_partitions(
        &self,
        namespace: &str,
        name: &str,
        unresponsive: &[u32],
        call: CallContext,
    ) -> ClusterCounts {
        let query = TopicCountsQuery { namespace: namespace.to_owned(), topic: name.to_owned() };
        let parts = self.query_partitions_allowing_failures(&query, unresponsive, call).await;
        let mut totals = ClusterCounts {
            unconfirmed_partitions: super::unconfirmed_partitions(&parts, unresponsive),
            ..ClusterCounts::default()
        };
        for part in parts {
            let part = part.unwrap_or_else(|error| {
                totals.partition_error = Some(error);
                PartitionCounts::default()
            });
            for (name, partial) in part.topics {
                let counts = totals.topics.entry(name).or_default();
                counts.scheduled += partial.scheduled;
                counts.blocked += partial.blocked;
                counts.fired += partial.fired;
                counts.retrying += partial.retrying;
                counts.dead_lettered += partial.dead_lettered;
                counts.completed_total += partial.completed_total;
            }
        }
        totals
    }

    /// Returns a topic that exists. Only a paused topic may have partial counts.
    fn existing_topic_to_proto(
        &self,
        namespace: &str,
        name: &str,
        stored: Option<Topic>,
        totals: &ClusterCounts,
    ) -> Result<v1::Topic, Error> {
        let exists = stored.is_some() || totals.topics.contains_key(name);
        let topic = self.topic_to_proto(namespace, name, stored, totals)?;
        match &totals.partition_error {
            // An unavailable partition must not hide that a pause has worked elsewhere.
            Some(error) if !exists || topic.pause.is_none() => Err(error.clone()),
            _ if !exists => Err(Error::NoSuchTopic { namespace: namespace.into(), topic: name.into() }),
            _ => Ok(topic),
        }
    }

    /// Returns a topic with its counts, and with the newest pauses that this node knows of.
    fn topic_to_proto(
        &self,
        namespace: &str,
        name: &str,
        stored: Option<Topic>,
        totals: &ClusterCounts,
    ) -> Result<v1::Topic, Error> {
        let (mut settings, version) = stored
            .map_or_else(|| (record::default_topic_settings(), 0), |topic| (topic.settings, topic.settings_version));
        self.node.cluster().known_pauses.apply_newer_to_topic(namespace, name, &mut settings);
        let mut topic = convert::topic_to_proto(namespace.into(), name.into(), &settings, version);
        topic.retry_source = retry_origin::source_name(&settings, self.node.partitions()[0].feature_level_for_writes());
        topic.counts = Some(totals.topics.get(name).copied().unwrap_or_default());
        topic.unconfirmed.clone_from(&totals.unconfirmed_partitions);
        // A pause of all namespaces counts too. Internal topics and alerts are exempt from both kinds of pause.
        let namespace_pause =
            self.namespace_whose_pause_applies(namespace)?.filter(|_| record::namespace_pause_applies_to(name));
        topic.pause = pause::effective_pause(&settings, namespace_pause);
        topic.target =
            Some(wire::delay_to_proto(targets::lateness_target(name, &settings, self.node.default_lateness_targets())));
        Ok(topic)
    }
}

/// The counts of topics over all partitions.
#[derive(Default)]
struct ClusterCounts {
    topics: BTreeMap<String, v1::TopicCounts>,
    /// The error of a partition that the counts lack.
    partition_error: Option<Error>,
    /// The partitions that the counts may lack.
    unconfirmed_partitions: Vec<u32>,
}

/// Asks for the counts of a topic, or of all topics of the namespace if `topic` is empty.
#[derive(prost::Message)]
pub(super) struct TopicCountsQuery {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    topic: String,
}

#[derive(prost::Message)]
pub(super) struct PartitionCounts {
    #[prost(btree_map = "string, message", tag = "1")]
    topics: BTreeMap<String, v1::TopicCounts>,
}

impl Query for TopicCountsQuery {
    const NAME: &'static str = "topics.counts";
    type Response = PartitionCounts;

    async fn run(&self, replica: &Replica) -> Result<PartitionCounts, Error> {
        let is_wanted = |topic: &Topic| {
            topic.namespace == self.namespace && !topic.deleted && ["", &topic.name].contains(&&*self.topic)
        };
        let mut topics = BTreeMap::new();
        for (name, counts) in count_by_topic(replica, is_wanted).await? {
            let counts = v1::TopicCounts {
                scheduled: counts.scheduled,
                blocked: counts.blocked,
                fired: counts.fired,
                retrying: counts.retrying,
                dead_lettered: counts.dead_lettered,
                completed_total: counts.completed_total,
            };
            topics.insert(name, counts);
        }
        Ok(PartitionCounts { topics })
    }
}

pub(crate) fn check_topic_name(namespace: &str, name: &str) -> Result<(), Error> {
    let mut v = Violations::new();
    v.reject_reserved_namespace("namespace", namespace);
    v.check_topic("name", name);
    v.reject_reserved_name("name", name);
    v.into_result(())
}

/// Returns the settings from which a change starts. A topic keeps its retry policy from its first change on. So that
/// change stores today's default, even if an unfinished upgrade still gives unchanged topics the former one.
fn settings_before_change(stored: Option<Topic>) -> TopicSettings {
    let defaults = record::default_topic_settings();
    match stored {
        Some(topic) if topic.has_explicit_settings() => topic.settings,
        Some(topic) => TopicSettings { retry: defaults.retry, ..topic.settings },
        None => defaults,
    }
}

/// Rejects a default deadline for a built-in topic, whose jobs the server needs however late they are.
pub(crate) fn check_deadline_allowed(name: &str, settings: &TopicSettings) -> Result<(), Error> {
    if settings.deadline_ms > 0 && record::is_built_in_topic(name) {
        return Err(Error::invalid(
            "limits.skip_when_later_than",
            format!("expected none, because {name} is built in"),
        ));
    }
    Ok(())
}

/// Returns the feature level at which a topic can store these limits.
pub(crate) fn level_needed_for_limits(limits: Option<v1::TopicLimits>) -> u32 {
    let deadline = limits.unwrap_or_default().skip_when_later_than.unwrap_or_default();
    if deadline == prost_types::Duration::default() { PREVIOUS_RELEASE_LEVEL } else { LEVEL_0_8 }
}

/// Validates the field `target`. 0 selects the default.
pub(crate) fn parse_lateness_target_ms(target: Option<prost_types::Duration>) -> Result<u64, Error> {
    let bounds = wire::DurationBoundsMs(0, LATENESS_TARGET_MS_MAX);
    Violations::run_checks(|v| wire::delay_from_proto(v, "target", &target.unwrap_or_default(), bounds).as_millis())
}
