//! DeleteTopic: checks in every partition that a topic is unused, and then deletes it.
//!
//! Partition 0 stores the deletion first, as the next version of the settings. `node::peers::settings_sync` later
//! applies it to partitions that missed it. A trigger or a series that arrives after the check is not lost: the result
//! is the same as if it had arrived after the deletion.

use domain::{Detail, series};
use futures::future::join_all;
use node::cluster::at::Query;
use node::cluster::partition_list;
use node::error::Error;
use node::partition::Replica;
use node::peers::settings_sync::{Change, Deletion};
use proto::v1;
use rpc::calls::{LeaderContext, LeaderHandler};
use scheduler::command::{DeleteTopic, SetPause};
use scheduler::read;
use scheduler::store::{Read, StoreError};

use super::{TopicHandler, settings};

const SERIES_AT_ONCE: usize = 1_000;

impl LeaderHandler<v1::DeleteTopicRequest> for TopicHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::DeleteTopicRequest,
    ) -> Result<v1::DeleteTopicResponse, Error> {
        settings::check(at.namespace, &message.name)?;
        let query = UsesQuery { namespace: at.namespace.to_owned(), topic: message.name };
        let uses = self.node.at_all(&query, at.call).await?.into_iter().fold(Uses::default(), Uses::merge);
        if !uses.exists {
            return Ok(v1::DeleteTopicResponse { deleted: false });
        }
        let UsesQuery { namespace, topic } = query;
        uses.check(&topic)?;
        // A topic that had no version or stamp gets none, so that the sweep may delete it after its next use.
        let version = if uses.version > 0 { uses.version + 1 } else { 0 };
        let now = at.partition.present();
        let pause_stamp = if uses.pause_stamp > 0 { SetPause::stamp_after(uses.pause_stamp, now, false) } else { 0 };
        let command = DeleteTopic { namespace: namespace.clone(), topic: topic.clone(), version, pause_stamp };
        {
            let _turn = self.topic_change.lock().await;
            Change::Deletion(command.clone()).propose(at.partition)?.answer().await?.accepted(0)?;
        }
        if pause_stamp > 0 {
            self.node.pauses().merge([SetPause { namespace, topic, stamp: pause_stamp, pause: None }]);
        }
        let (deletion, mut asked) = (Deletion { command }, Vec::new());
        for partition in &self.node.partitions()[1..] {
            asked.push(self.node.at(partition, &deletion, at.call));
        }
        let missing: Vec<u32> = super::failed(&join_all(asked).await).into_iter().map(|place| place + 1).collect();
        if !missing.is_empty() {
            let reason = format!("the deletion has yet to reach {}; repeat the call", partition_list(&missing));
            return Err(Error::OutcomeUnknown { reason });
        }
        Ok(v1::DeleteTopicResponse { deleted: true })
    }
}

/// Asks the leader of a partition what uses a topic.
#[derive(prost::Message)]
pub(super) struct UsesQuery {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    topic: String,
}

#[derive(prost::Message)]
pub(super) struct Uses {
    /// Whether the topic or a series for it exists.
    #[prost(bool, tag = "1")]
    exists: bool,
    /// The version and the stamp of the stored topic, also if it is deleted.
    #[prost(uint64, tag = "2")]
    version: u64,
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
    series: u64,
    /// The id of one of them.
    #[prost(string, tag = "9")]
    series_id: String,
}

impl Uses {
    fn merge(self, other: Uses) -> Uses {
        Uses {
            exists: self.exists || other.exists,
            version: self.version.max(other.version),
            pause_stamp: self.pause_stamp.max(other.pause_stamp),
            scheduled: self.scheduled + other.scheduled,
            fired: self.fired + other.fired,
            retrying: self.retrying + other.retrying,
            dead_lettered: self.dead_lettered + other.dead_lettered,
            series: self.series + other.series,
            series_id: self.series_id.max(other.series_id),
        }
    }

    /// Rejects the deletion of a topic that is in use.
    fn check(&self, topic: &str) -> Result<(), Error> {
        let delete_series = format!("`bosingak series delete {}`", self.series_id);
        let uses = [
            ("scheduled", self.scheduled, "`bosingak bulk cancel` or `bosingak trigger cancel`"),
            ("fired", self.fired, "`bosingak trigger abort`"),
            ("retrying", self.retrying, "`bosingak trigger abort`"),
            ("dead_lettered", self.dead_lettered, "`bosingak dead-letter drop`"),
            ("series", self.series, delete_series.as_str()),
        ];
        let present = || uses.iter().filter(|(_, count, _)| *count > 0);
        let counts: Vec<_> = present().map(|(name, count, _)| format!("{count} {}", name.replace('_', "-"))).collect();
        if counts.is_empty() {
            return Ok(());
        }
        let mut remedies: Vec<&str> = present().map(|(.., remedy)| *remedy).collect();
        remedies.dedup();
        let text = format!("topic {topic} is in use ({}): first use {}", counts.join(", "), remedies.join(", "));
        let details = uses.map(|(name, count, _)| Detail::text(name, count));
        Err(Error::Domain { partition: 0, refusal: domain::Refusal::named("WRONG_STATE", text, details) })
    }
}

impl Query for UsesQuery {
    const NAME: &'static str = "topics.uses";
    const LEADER_ONLY: bool = true;
    type Response = Uses;

    async fn run(&self, replica: &Replica) -> Result<Uses, Error> {
        replica.read(|rows| Ok(self.triggers(rows)?.merge(self.series(rows)?))).await
    }
}

impl UsesQuery {
    fn triggers(&self, rows: &dyn Read) -> Result<Uses, StoreError> {
        let Some(topic) = read::find_topic(rows, &self.namespace, &self.topic)? else { return Ok(Uses::default()) };
        let read::TopicCounts { scheduled, fired, retrying, dead_lettered, .. } = read::topic_counts(rows, topic.id)?;
        let (exists, version, pause_stamp) = (!topic.deleted, topic.version, topic.settings.pause_stamp);
        Ok(Uses { exists, version, pause_stamp, scheduled, fired, retrying, dead_lettered, ..Uses::default() })
    }

    fn series(&self, rows: &dyn Read) -> Result<Uses, StoreError> {
        let (mut uses, mut after) = (Uses::default(), String::new());
        loop {
            let page = series::list(rows, &self.namespace, &after, SERIES_AT_ONCE)?;
            let Some(last) = page.last() else { return Ok(uses) };
            after.clone_from(&last.id);
            for one in page {
                if one.settings.template.topic == self.topic && one.state() != series::State::Ended {
                    (uses.exists, uses.series, uses.series_id) = (true, uses.series + 1, one.id);
                }
            }
        }
    }
}
