//! DeleteTopic: resets the settings of a topic, so that it no longer counts against the limits on topics.
//!
//! The row stays, with the version and the stamp of the deletion, so that older settings and pauses cannot bring the
//! topic back. Its ended triggers stay readable and keep their ids, so that a retried request schedules nothing twice.

use crate::command::{DeleteTopic, SetPause, TopicSettings};
use crate::keys;
use crate::machine::{CommandError, PartitionWriter, check, history};
use crate::read;
use crate::record::{Topic, default_topic_settings_at, encode_highest_deleted_topic_version};
use crate::reply::{Refusal, Reply};

use super::settings::store_topic_and_update_marks;
use super::share;

pub(crate) fn delete_topic(
    partition: &mut PartitionWriter<'_, '_>,
    command: &DeleteTopic,
) -> Result<Reply, CommandError> {
    let &DeleteTopic { ref namespace, topic: ref name, version, pause_stamp } = command;
    check::namespace(namespace)?;
    check::topic_name(name)?;
    // New topics start above this version, so that a partition that still has the deleted row accepts their settings.
    if version > read::highest_deleted_topic_version(partition.buffered_store)? {
        partition
            .buffered_store
            .put(&keys::highest_deleted_topic_version(), encode_highest_deleted_topic_version(version));
    }
    history::record_outgoing_settings(partition, namespace, name)?;
    let Some(mut topic) = partition.topics.find(namespace, name).cloned() else { return Ok(Reply::Done) };
    if topic.settings_version > 0 && version <= topic.settings_version {
        return Err(Refusal::StaleTopicVersion { given: version, found: topic.settings_version }.into());
    }
    let mut settings = TopicSettings { pause_stamp, ..default_topic_settings_at(partition.feature_level) };
    // A stored pause that is newer than the deletion stays in force.
    SetPause::from_topic_settings(namespace, name, &topic.settings).apply_if_newer(&mut settings);
    share::adapt_to_settings(&mut topic, &settings, partition.now);
    topic.former_lease_durations.record_if_shortened(topic.settings.lease_ms, settings.lease_ms, partition.now);
    let id = topic.id;
    // A topic that is paused or has unfinished triggers only has its settings reset.
    let deleted = !settings.paused && read::unfinished_count(partition.buffered_store, id)? == 0;
    // `empty_at_last_sweep` means that a sweep has found the topic empty, so that its number may be reused.
    partition.topics.replace(Topic {
        settings,
        settings_version: version,
        deleted,
        empty_at_last_sweep: false,
        ..topic
    });
    store_topic_and_update_marks(partition, id, partition.position_if_due_now());
    Ok(Reply::Done)
}
