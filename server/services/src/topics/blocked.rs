//! Warnings about triggers that their links still block a day after their due time.

use std::collections::BTreeMap;

use node::cluster::queries::Query;
use node::error::Error;
use node::partition::Replica;
use scheduler::lane::Class;
use scheduler::read;
use scheduler::store::Read;
use scheduler::time::Delay;

/// How far past its due time a blocked trigger causes a warning, as in the alert BosingakBlockedTooLong.
const WARN_AFTER: Delay = Delay::from_days(1);
/// The most topics that get a warning of their own.
const NAMED_TOPICS_MAX: usize = 5;

/// Returns one warning for each topic, with the longest wait first.
pub(super) fn warnings(partitions: impl Iterator<Item = BlockedWaits>) -> Vec<String> {
    let mut longest = BTreeMap::<(String, String), (u64, String)>::new();
    for BlockedWait { namespace, topic, trigger_id: id, past_due_ms } in partitions.flat_map(|part| part.waits) {
        let topic_longest = longest.entry((namespace, topic)).or_default();
        *topic_longest = std::mem::take(topic_longest).max((past_due_ms, id));
    }
    let mut longest = Vec::from_iter(longest);
    longest.sort_by_key(|(_, (past_due_ms, _))| std::cmp::Reverse(*past_due_ms));
    let unnamed_count = longest.len().saturating_sub(NAMED_TOPICS_MAX);
    let named = longest.into_iter().take(NAMED_TOPICS_MAX).map(|((namespace, topic), (past_due_ms, id))| {
        // The id is quoted for a shell.
        let hours = past_due_ms / 3_600_000;
        let id = id.replace('\'', r"'\''");
        format!(
            "blocked work: a trigger of topic {namespace}/{topic} is {hours} hours past its due time; see \
             `bosingak trigger explain -n {namespace} '{id}'`"
        )
    });
    named
        .chain((unnamed_count > 0).then(|| format!("blocked work: {unnamed_count} more topics have such a trigger")))
        .collect()
}

/// Asks for the longest wait of each topic in a partition, if it is long enough for a warning.
#[derive(prost::Message)]
pub(super) struct LongestBlockedQuery {}

#[derive(prost::Message)]
pub(super) struct BlockedWaits {
    #[prost(message, repeated, tag = "1")]
    waits: Vec<BlockedWait>,
}

#[derive(prost::Message)]
struct BlockedWait {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    topic: String,
    #[prost(string, tag = "3")]
    trigger_id: String,
    #[prost(uint64, tag = "4")]
    past_due_ms: u64,
}

impl Query for LongestBlockedQuery {
    const NAME: &'static str = "topics.blocked";
    type Response = BlockedWaits;

    async fn run(&self, replica: &Replica) -> Result<BlockedWaits, Error> {
        let topics = replica.published_state().topics();
        let mut waits = Vec::new();
        let counts = |rows: &dyn Read| -> Result<Vec<_>, _> {
            topics.iter().map(|topic| read::unfinished_and_completed_counts(rows, topic.lane(Class::Blocked))).collect()
        };
        for (topic, _) in topics.iter().zip(replica.read_local(counts)?).filter(|(_, (blocked, _))| *blocked > 0) {
            if let Some((past_due, id)) =
                replica.most_overdue_blocked_trigger(topic.id)?.filter(|(delay, _)| *delay >= WARN_AFTER)
            {
                let namespace = topic.namespace.clone();
                let topic = topic.name.clone();
                waits.push(BlockedWait { namespace, topic, trigger_id: id, past_due_ms: past_due.as_millis() });
            }
        }
        Ok(BlockedWaits { waits })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_topic_is_named_once_with_its_longest_wait() {
        let wait = |topic: u64, hours: u64| BlockedWait {
            namespace: "shop".into(),
            topic: format!("t{topic}"),
            trigger_id: format!("it's-{hours}"),
            past_due_ms: hours * 3_600_000,
        };
        let partitions = [(0..7).map(|topic| wait(topic, 24 + topic)).collect(), vec![wait(0, 100), wait(6, 25)]];
        let found = warnings(partitions.into_iter().map(|waits| BlockedWaits { waits }));
        assert!(
            found[0].contains("shop/t0 is 100 hours") && found[0].ends_with(r"-n shop 'it'\''s-100'`"),
            "{found:?}"
        );
        assert!(found[1].contains("shop/t6 is 30 hours"), "{found:?}");
        assert_eq!(found[NAMED_TOPICS_MAX..], ["blocked work: 2 more topics have such a trigger"]);
    }
}
