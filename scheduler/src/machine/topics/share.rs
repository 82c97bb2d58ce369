//! Stores this partition's share of a topic's concurrency and rate limits. [`crate::shares`] explains how shares move.

use crate::command::{SetShare, Share, ShareOfLimit, TopicSettings};
use crate::keys;
use crate::lane::{Class, LaneId, TopicId};
use crate::machine::{CommandError, PartitionWriter};
use crate::record::Topic;
use crate::reply::{Effect, Refusal, Reply};
use crate::time::Timestamp;

pub(crate) fn set_share(
    partition: &mut PartitionWriter<'_, '_>,
    SetShare { topic_id: topic, share }: SetShare,
) -> Result<Reply, CommandError> {
    // Version 0 means that the topic was never configured.
    let id = TopicId(topic);
    let configured = partition.topics.topic(id).filter(|topic| topic.settings_version > 0);
    let topic = configured.ok_or(Refusal::Invalid { field: "topic", expected: "a topic with settings" })?;
    let stored_revision = topic.share.as_ref().map_or(0, |stored| stored.revision);
    if share.revision.checked_sub(1) != Some(stored_revision) {
        return Err(
            Refusal::VersionMismatch { expected: share.revision.saturating_sub(1), found: stored_revision }.into()
        );
    }
    partition.topics.change(id, |topic| topic.share = Some(Box::new(share)));
    if let Some(topic) = partition.topics.topic(id) {
        partition.buffered_store.put(&keys::topic(id), topic.encode());
    }
    // This effect also reports a change of the lane's topic, so the dispatcher gets the new share.
    partition.push_effect(Effect::LaneOrTopicChanged { lane: LaneId::new(id, Class::Normal) });
    Ok(Reply::Done)
}

/// Adapts a topic's share to the settings that are about to replace its own.
///
/// A limit that is new or lower takes effect at once: the partition may use none of it until the leader of partition 0
/// has divided it again.
pub(crate) fn adapt_to_settings(topic: &mut Topic, new: &TopicSettings, now: Timestamp) {
    if topic.share.is_none() && new.concurrency_total == 0 && new.rate_per_second_total == 0 {
        return;
    }
    let old = &topic.settings;
    let share: &mut Share = topic.share.get_or_insert_default();
    share.revision = share.revision.saturating_add(1);
    if new.concurrency_total == 0 {
        share.concurrency = ShareOfLimit::default();
    } else if new.concurrency_total < old.concurrency_total {
        share.concurrency.granted = 0;
    }
    if new.rate_per_second_total < old.rate_per_second_total {
        share.rate = ShareOfLimit::default();
    }
    // The new settings may shorten leases, also through the maximum run time. Record until when a lease that was
    // granted under the old settings may last.
    if new.lease_ms < old.lease_ms || new.max_run_ms != old.max_run_ms {
        share.old_longer_leases_until_ms =
            share.old_longer_leases_until_ms.max(now.as_millis().saturating_add(old.lease_ms));
    }
}
