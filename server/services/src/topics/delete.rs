//! DeleteTopic: checks in every partition that a topic is unused, and then deletes it.
//!
//! Partition 0 stores the deletion first, as the next version of the settings. `node::peers::settings_sync` later
//! applies it to partitions that missed it. A trigger or a series that arrives after the check is not lost: the result
//! is the same as if it had arrived after the deletion.

use business::{Detail, series};
use node::cluster::format_partition_list;
use node::cluster::queries::Query;
use node::concurrent::join_all;
use node::error::Error;
use node::partition::Replica;
use node::peers::settings_sync::{DeleteTopicQuery, SettingsChange};
use proto::v1;
use rpc::calls::{LeaderContext, LeaderHandler};
use scheduler::command::{DeleteTopic, SetPause};
use scheduler::read;
use scheduler::store::{Read, StoreError};

use super::{TopicHandler, settings};

const SERIES_PER_READ: usize = 1_000;

impl LeaderHandler<v1::DeleteTopicRequest> for TopicHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::DeleteTopicRequest,
    ) -> Result<v1::DeleteTopicResponse, Error> {
        settings::check_topic_name(leader.namespace, &message.name)?;
        let query = TopicReferencesQuery { namespace: leader.namespace.to_owned(), topic: message.name };
        let uses = self
            .node
            .query_all_partitions(&query, leader.call)
            .await?
            .into_iter()
            .fold(TopicReferences::default(), TopicReferences::merge);
        if !uses.exists {
            return Ok(v1::DeleteTopicResponse { deleted: false });
        }
        let TopicReferencesQuery { namespace, topic } = query;
        uses.check_unused(&topic)?;
        // The automatic deletion of unused topics spares those with a version of their settings or a pause stamp. So a
        // topic that had neither gets none, and can still be deleted automatically after its next use.
        let version = if uses.settings_version > 0 { uses.settings_version + 1 } else { 0 };
        let now = leader.replica.current_time();
        // `false`: the deletion counts as a resume, not as a pause.
        let pause_stamp = if uses.pause_stamp > 0 { SetPause::stamp_after(uses.pause_stamp, now, false) } else { 0 };
        let command = DeleteTopic { namespace: namespace.clone(), topic: topic.clone(), version, pause_stamp };
        {
            let _guard = self.topic_change_lock.lock().await;
            // 0 is the partition, for the error.
            SettingsChange::Deletion(command.clone()).propose(leader.replica)?.wait().await?.into_result(0)?;
        }
        if pause_stamp > 0 {
            self.node.cluster().known_pauses.merge([SetPause { namespace, topic, stamp: pause_stamp, pause: None }]);
        }
        let deletion = DeleteTopicQuery { command };
        let mut queries = Vec::new();
        for partition in &self.node.partitions()[1..] {
            queries.push(self.node.query_partition(partition, &deletion, leader.call));
        }
        // `failed_partitions` returns indexes into the responses, which begin with partition 1 here.
        let missing: Vec<u32> =
            super::failed_partitions(&join_all(queries).await).into_iter().map(|index| index + 1).collect();
        if !missing.is_empty() {
            let reason = format!("the deletion has yet to reach {}; repeat the call", format_partition_list(&missing));
            return Err(Error::OutcomeUnknown { reason });
        }
        Ok(v1::DeleteTopicResponse { deleted: true })
    }
}

/// Asks the leader of a partition what uses a topic.
#[derive(prost::Message)]
pub(super) struct TopicReferencesQuery {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    topic: String,
}

#[derive(prost::Message)]
pub(super) struct TopicReferences {
    /// Whether the topic or a series for it exists.
    #[prost(bool, tag = "1")]
    exists: bool,
    /// The version of the topic's settings. It and `pause_stamp` are also reported for a deleted topic.
    #[prost(uint64, tag = "2")]
    settings_version: u64,
    #[prost(uint64, tag = "3")]
    pause_stamp: u64,
    #[prost(uint64, tag = "4")]
    scheduled: u64,
    #[prost(uint64, tag = "5")]
    fired: u64,
    #[prost(uint64, tag = "6")]
    retrying: u64,
    #[prost(uint64, tag = "7")]
    dead_lettered: u64,
    /// The number of series that have not ended.
    #[prost(uint64, tag = "8")]
    series_count: u64,
    /// The id of one of them.
    #[prost(string, tag = "9")]
    example_series_id: String,
}

impl TopicReferences {
    fn merge(self, other: TopicReferences) -> TopicReferences {
        TopicReferences {
            exists: self.exists || other.exists,
            settings_version: self.settings_version.max(other.settings_version),
            pause_stamp: self.pause_stamp.max(other.pause_stamp),
            scheduled: self.scheduled + other.scheduled,
            fired: self.fired + other.fired,
            retrying: self.retrying + other.retrying,
            dead_lettered: self.dead_lettered + other.dead_lettered,
            series_count: self.series_count + other.series_count,
            example_series_id: self.example_series_id.max(other.example_series_id),
        }
    }

    /// Rejects the deletion of a topic that is in use.
    fn check_unused(&self, topic: &str) -> Result<(), Error> {
        let delete_series = format!("`bosingak series delete {}`", self.example_series_id);
        let uses = [
            ("scheduled", self.scheduled, "`bosingak bulk cancel` or `bosingak trigger cancel`"),
            ("fired", self.fired, "`bosingak trigger abort`"),
            ("retrying", self.retrying, "`bosingak trigger abort`"),
            ("dead_lettered", self.dead_lettered, "`bosingak dead-letter drop`"),
            ("series", self.series_count, delete_series.as_str()),
        ];
        let nonzero = || uses.iter().filter(|(_, count, _)| *count > 0);
        let counts: Vec<_> = nonzero().map(|(name, count, _)| format!("{count} {}", name.replace('_', "-"))).collect();
        if counts.is_empty() {
            return Ok(());
        }
        let mut remedies: Vec<&str> = nonzero().map(|(.., remedy)| *remedy).collect();
        remedies.dedup();
        let text = format!("topic {topic} is in use ({}): first use {}", counts.join(", "), remedies.join(", "));
        let details = uses.map(|(name, count, _)| Detail::text(name, count));
        Err(Error::BusinessRefused {
            partition: 0,
            refusal: business::Refusal::from_public_reason("WRONG_STATE", text, details),
        })
    }
}

impl Query for TopicReferencesQuery {
    const NAME: &'static str = "topics.uses";
    const LEADER_ONLY: bool = true;
    type Response = TopicReferences;

    async fn run(&self, replica: &Replica) -> Result<TopicReferences, Error> {
        replica.read_linearizable(|rows| Ok(self.uses_by_triggers(rows)?.merge(self.uses_by_series(rows)?))).await
    }
}

impl TopicReferencesQuery {
    fn uses_by_triggers(&self, rows: &dyn Read) -> Result<TopicReferences, StoreError> {
        let Some(topic) = read::topic_by_name(rows, &self.namespace, &self.topic)? else {
            return Ok(TopicReferences::default());
        };
        let read::TopicCounts { scheduled, fired, retrying, dead_lettered, .. } = read::topic_counts(rows, topic.id)?;
        let exists = !topic.deleted;
        let settings_version = topic.settings_version;
        let pause_stamp = topic.settings.pause_stamp;
        Ok(TopicReferences {
            exists,
            settings_version,
            pause_stamp,
            scheduled,
            fired,
            retrying,
            dead_lettered,
            ..TopicReferences::default()
        })
    }

    fn uses_by_series(&self, rows: &dyn Read) -> Result<TopicReferences, StoreError> {
        let mut uses = TopicReferences::default();
        let mut after = String::new();
        loop {
            let page = series::list(rows, &self.namespace, &after, SERIES_PER_READ)?;
            let Some(last) = page.last() else { return Ok(uses) };
            after.clone_from(&last.id);
            for stored in page {
                if stored.settings.template.topic == self.topic && stored.state() != series::State::Ended {
                    uses.exists = true;
                    uses.series_count += 1;
                    uses.example_series_id = stored.id;
                }
            }
        }
    }
}
