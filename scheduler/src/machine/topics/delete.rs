//! DeleteTopic: resets the settings of a topic, and frees its place.
//!
//! The row stays, with the version and the stamp of the deletion, so that older settings and pauses cannot bring the
//! topic back. Its ended triggers stay readable and keep their ids, so that a retried request schedules nothing twice.

use crate::command::{DeleteTopic, SetPause, TopicSettings};
use crate::keys;
use crate::read;
use crate::record::{Topic, default_settings, encode_deleted_version};
use crate::reply::{Refusal, Reply};

use super::share;
use crate::machine::{ApplyContext, Stop, check};

impl ApplyContext<'_, '_> {
    pub(crate) fn delete_topic(&mut self, command: &DeleteTopic) -> Result<Reply, Stop> {
        let &DeleteTopic { ref namespace, topic: ref name, version, pause_stamp } = command;
        check::namespace(namespace)?;
        check::topic_name(name)?;
        if version > read::deleted_version(self.overlay)? {
            self.overlay.put(&keys::deleted_version(), encode_deleted_version(version));
        }
        let Some(mut topic) = self.topics.find(namespace, name).cloned() else { return Ok(Reply::Done) };
        if topic.version > 0 && version <= topic.version {
            return Err(Refusal::StaleTopicVersion { given: version, found: topic.version }.into());
        }
        let mut settings = TopicSettings { pause_stamp, ..default_settings() };
        SetPause::of_topic(namespace, name, &topic.settings).update_topic(&mut settings);
        share::adapt(&mut topic, &settings, self.now);
        topic.former_leases.record(topic.settings.lease_ms, settings.lease_ms, self.now);
        let id = topic.id;
        let deleted = !settings.paused && read::unfinished_count(self.overlay, id)? == 0;
        self.topics.replace(Topic { settings, version, deleted, idle: false, ..topic });
        self.store_topic(id, self.here());
        Ok(Reply::Done)
    }
}
