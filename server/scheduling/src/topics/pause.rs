//! Builds the record of a pause, and confirms that every leader has stopped delivering.

use std::time::Duration;

use node::error::Error;
use node::partition::Partition;
use node::peers::settings_sync::Change;
use node::validate::Violations;
use node::wire;
use proto::v1;
use rpc::calls::At;
use scheduler::command::{Pause, TopicSettings};
use scheduler::read;
use scheduler::record::{Namespace, pauses_with_namespace};
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;

use super::TopicHandler;

const REASON_CHARS_MAX: usize = 200;
/// The time that a partition has to confirm a pause. It is long enough for an election.
const CONFIRM_WITHIN: Duration = Duration::from_secs(5);
const ASK_EVERY: Duration = Duration::from_millis(20);

/// Returns the record for a pause request. Pausing again keeps the start time, and keeps the reason unless a new one is
/// given.
pub(crate) fn noted(at: At<'_>, reason: &str, before: Option<Pause>) -> Result<Pause, Error> {
    let mut v = Violations::new();
    let reason = v.name("reason", reason, 0..=REASON_CHARS_MAX);
    let key = at.call.key_id().to_owned();
    v.finish(match before {
        Some(before) if reason.is_empty() => before,
        Some(before) => Pause { reason, key, ..before },
        None => Pause { reason, key, since: at.partition.present().as_millis() },
    })
}

/// Returns the pause that applies to a topic: its own, else its namespace's, else that of all namespaces.
pub(crate) fn of_topic(
    rows: &dyn Read,
    namespace: &str,
    topic: &str,
    settings: &TopicSettings,
) -> Result<Option<v1::Pause>, StoreError> {
    if settings.paused {
        return Ok(Some(settings.pause.clone().map(|pause| shown(pause, String::new())).unwrap_or_default()));
    }
    Ok(read::paused_namespace(rows, namespace, topic)?.and_then(of_namespace))
}

pub(crate) fn of_namespace(stored: Namespace) -> Option<v1::Pause> {
    Some(shown(stored.pause?, stored.namespace))
}

fn shown(Pause { reason, since, key }: Pause, namespace: String) -> v1::Pause {
    v1::Pause { reason, since: Some(wire::moment(Timestamp::from_millis(since))), key_id: key, namespace }
}

impl TopicHandler {
    /// Applies a pause in every partition and waits until each leader has stopped. An empty `topic` means the whole
    /// namespace.
    ///
    /// Returns the number of triggers that executors still hold, and the partitions that did not confirm.
    pub(crate) async fn confirm_pause(&self, at: At<'_>, topic: &str, change: &Change) -> (u64, Vec<u32>) {
        let within = CONFIRM_WITHIN.min(at.call.left() * 2 / 3);
        let confirm = |partition| tokio::time::timeout(within, self.stopped(partition, at.namespace, topic, change));
        let answers = futures::future::join_all(self.node.partitions().iter().map(confirm)).await;
        let answers: Vec<Option<u64>> = answers.into_iter().map(Result::ok).collect();
        let unconfirmed = (0..).zip(&answers).filter(|(_, answer)| answer.is_none()).map(|(number, _)| number);
        (answers.iter().flatten().sum(), unconfirmed.collect())
    }

    /// Waits until the leader has stopped, and returns the number of triggers that executors hold.
    async fn stopped(&self, partition: &Partition, namespace: &str, topic: &str, change: &Change) -> u64 {
        change.bring(&self.node, partition).await;
        loop {
            if let Ok(mut answer) = self.backlog_at_leader(partition, namespace, topic).await
                && answer.unconfirmed.is_empty()
            {
                answer.topics.retain(|one| one.topic == topic || pauses_with_namespace(&one.topic));
                if answer.topics.iter().all(|one| one.stopped) {
                    return answer.topics.iter().map(|one| one.outstanding).sum();
                }
            }
            tokio::time::sleep(ASK_EVERY).await;
        }
    }
}
