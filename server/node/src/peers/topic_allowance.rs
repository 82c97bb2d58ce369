//! Limits the number of topics that an API key can create if the key is restricted to topic patterns. Otherwise one key
//! could use up all the topics that its namespace may have.
//!
//! A topic does not record its creator: a key's topics are those that its patterns match, in all partitions. A call
//! **claims** its topic names from the leader of partition 0. That leader grants each new name, and counts it until a
//! partition reports it. So concurrent calls cannot exceed the limits.
//!
//! Scheduling must not depend on other partitions. Without that leader each node grants names itself, and for a
//! partition that does not respond, its last response is used.
//!
//! A **topic survey** asks every partition for the topics that a key's patterns match.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use proto::v1::ScheduleRequest;
use raft::concurrent::join_all;
use scheduler::read;
use scheduler::record::{Topic, is_built_in_topic};
use tokio::time::Instant;

use crate::call::CallContext;
use crate::cluster::queries::{NodeQuery, Query};
use crate::error::Error;
use crate::node::{Node, WeakNode};
use crate::partition::{Partition, Replica};
use crate::security::api_keys::{KeyScope, namespace_or_default};
use crate::validate::Violations;

/// A key creates no topic while this many of its topics have triggers that have not ended.
pub const ACTIVE_TOPICS_MAX: usize = 128;
/// The same, including the topics that only retain ended triggers. They count against the namespace's limit too.
pub const TOTAL_TOPICS_MAX: usize = 256;

/// How long a survey is reused for claims that name no new topic.
const SURVEY_AGE_MAX: Duration = Duration::from_secs(5);
const SURVEY_TIMEOUT: Duration = Duration::from_millis(500);
const CLAIM_TIMEOUT: Duration = Duration::from_secs(2);

/// Lets the other nodes send the queries of this module.
pub(crate) fn register_queries(node: &Node) {
    node.queries().register::<TopicPatternsQuery>();
    node.queries().register_node_query::<TopicClaim>((node.downgrade(), Default::default()));
}

/// The topics of a call that its key may not create.
#[derive(Default)]
pub struct DeniedTopics {
    api_key_id: &'static str,
    result: ClaimResult,
}

impl DeniedTopics {
    /// Claims the topics of these requests for the key of the call, in order.
    pub async fn claim_topics_for_api_key(
        node: &Node,
        call: CallContext,
        requests: &[ScheduleRequest],
    ) -> Result<DeniedTopics, Error> {
        let Some(scope) = node.api_keys().scope_if_topic_limited(call.api_key_id()) else {
            return Ok(DeniedTopics::default());
        };
        // The future is large, and most keys have no list of topics.
        let result = Box::pin(send_claim(node, call, scope.into(), distinct_names(requests))).await?;
        Ok(DeniedTopics { api_key_id: call.api_key_id(), result })
    }

    /// Rejects a request whose topic was not granted.
    pub fn reject_if_denied(&self, partition: u32, request: &ScheduleRequest) -> Result<(), Error> {
        let ClaimResult { denied, reached_limit: max } = &self.result;
        if denied.is_empty() || denied.binary_search(&qualified_name(&request.namespace, &request.topic)).is_err() {
            return Ok(());
        }
        let (kind, remedy) = match *max as usize {
            ACTIVE_TOPICS_MAX => ("triggers that have not ended", "cancel the triggers of topics that you do not need"),
            _ => ("waiting or retained triggers", "ask an operator to run `bosingak topic delete`"),
        };
        let text = format!(
            "the key {} cannot create the topic {}: it has reached its limit of {max} topics with {kind}. Use an \
             existing topic, or {remedy}",
            self.api_key_id, request.topic
        );
        let refusal =
            business::Refusal::from_public_reason("TOO_MANY_TOPICS", text, [business::Detail::text("max", max)]);
        Err(Error::BusinessRefused { partition, refusal })
    }
}

/// The topics that count against the limits of a key.
pub struct TopicUsage {
    /// See [`ACTIVE_TOPICS_MAX`].
    pub active: usize,
    /// See [`TOTAL_TOPICS_MAX`].
    pub total: usize,
    /// The namespace that has more than half of them, if there is one.
    pub namespace_with_most_topics: Option<String>,
}

impl TopicUsage {
    /// Counts the topics of a key, in the partitions that respond.
    pub async fn count(node: &Node, scope: KeyScope) -> TopicUsage {
        let mut key_topics = ApiKeyTopics::default();
        key_topics.apply_survey(Instant::now(), survey_matching_topics(node, &scope.into()).await);
        let mut count_by_namespace = BTreeMap::<&str, usize>::new();
        for (name, _) in key_topics.states.iter().filter(|(_, state)| **state != TopicState::Exempt) {
            *count_by_namespace.entry(name.split('/').next().unwrap_or_default()).or_default() += 1;
        }
        let (active, total) = key_topics.active_and_total_counts();
        let main_namespace =
            count_by_namespace.into_iter().find(|(_, size)| size * 2 > total).map(|(name, _)| name.to_owned());
        TopicUsage { active, total, namespace_with_most_topics: main_namespace }
    }
}

fn qualified_name(namespace: &str, topic: &str) -> String {
    format!("{}/{topic}", namespace_or_default(namespace))
}

/// Returns the topics of the requests in order. It leaves out invalid names, which cannot be created.
fn distinct_names(requests: &[ScheduleRequest]) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let mut names = Vec::new();
    for ScheduleRequest { namespace, topic, .. } in requests {
        let validate = |v: &mut Violations| {
            v.check_namespace_or_default("namespace", namespace.clone());
            v.check_topic("topic", topic);
        };
        if seen.insert((namespace_or_default(namespace), topic)) && Violations::run_checks(validate).is_ok() {
            names.push(qualified_name(namespace, topic));
        }
    }
    names
}

async fn send_claim(
    node: &Node,
    call: CallContext,
    patterns: TopicPatternsQuery,
    names: Vec<String>,
) -> Result<ClaimResult, Error> {
    let claim = TopicClaim { patterns, names };
    // A node query always names a partition, which this one ignores.
    let partition_zero = node.partition(0)?;
    let own_id = node.raft().id();
    let leader = partition_zero.leader_node_id();
    if let Some(leader) = leader.filter(|leader| *leader != own_id) {
        let leader_response = tokio::time::timeout(
            CLAIM_TIMEOUT.min(call.time_left() / 2),
            node.queries().query_node(leader, partition_zero, claim.clone()),
        );
        if let Ok(Ok(result)) = leader_response.await {
            return Ok(result);
        }
    }
    node.queries().query_node(own_id, partition_zero, claim).await
}

/// Returns the matching topics of each partition, or `None` for one that does not respond.
async fn survey_matching_topics(node: &Node, patterns: &TopicPatternsQuery) -> Vec<Option<MatchingTopics>> {
    let mut requests = Vec::new();
    for partition in node.partitions() {
        requests.push(async move {
            if !partition.has_confirmed_leader() {
                return None;
            }
            let answer = node.query_partition(partition, patterns, CallContext::with_timeout(SURVEY_TIMEOUT));
            tokio::time::timeout(SURVEY_TIMEOUT, answer).await.ok()?.ok()
        });
    }
    join_all(requests).await
}

/// The topics of the keys that have the same patterns.
#[derive(Default)]
struct ApiKeyTopics {
    /// When the latest survey began.
    surveyed_at: Option<Instant>,
    /// The latest response of each partition.
    responses_by_partition: BTreeMap<usize, MatchingTopics>,
    /// The highest state of each topic in any partition.
    states: BTreeMap<String, TopicState>,
    /// The granted names that no partition has reported yet, each with the time by which its call must have ended.
    granted_until: BTreeMap<String, Instant>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum TopicState {
    /// All its triggers have ended.
    Retained,
    /// It has triggers that have not ended.
    Active,
    /// It is configured or built in, and counts against no limit.
    Exempt,
}

impl ApiKeyTopics {
    /// Returns whether the latest survey is recent enough for a claim that arrived at this time.
    fn is_survey_fresh_for(&self, names: &[String], arrived_at: Instant) -> bool {
        let is_known = |name: &String| self.states.contains_key(name) || self.granted_until.contains_key(name);
        self.surveyed_at
            .is_some_and(|at| at > arrived_at || at + SURVEY_AGE_MAX > arrived_at && names.iter().all(is_known))
    }

    fn apply_survey(&mut self, started_at: Instant, responses: Vec<Option<MatchingTopics>>) {
        self.surveyed_at = Some(started_at);
        self.responses_by_partition
            .extend(responses.into_iter().enumerate().filter_map(|(number, response)| Some((number, response?))));
        self.states.clear();
        for MatchingTopics { retained, active, exempt } in self.responses_by_partition.values() {
            for (names, state) in
                [(retained, TopicState::Retained), (active, TopicState::Active), (exempt, TopicState::Exempt)]
            {
                for name in names {
                    let highest = self.states.entry(name.clone()).or_insert(state);
                    *highest = state.max(*highest);
                }
            }
        }
        self.granted_until.retain(|name, until| *until > started_at && !self.states.contains_key(name));
    }

    /// Returns the counts for [`ACTIVE_TOPICS_MAX`] and [`TOTAL_TOPICS_MAX`].
    fn active_and_total_counts(&self) -> (usize, usize) {
        let count = |wanted| self.states.values().filter(|state| **state == wanted).count();
        let active = count(TopicState::Active) + self.granted_until.len();
        (active, active + count(TopicState::Retained))
    }

    /// Grants new names in order, until a limit is reached.
    fn grant(&mut self, names: Vec<String>, until: Instant) -> ClaimResult {
        let (active, total) = self.active_and_total_counts();
        let active_left = ACTIVE_TOPICS_MAX.saturating_sub(active);
        let total_left = TOTAL_TOPICS_MAX.saturating_sub(total);
        let (mut grants_left, max) =
            if active_left < total_left { (active_left, ACTIVE_TOPICS_MAX) } else { (total_left, TOTAL_TOPICS_MAX) };
        let mut denied = Vec::new();
        for name in names.into_iter().filter(|name| !self.states.contains_key(name)) {
            if !self.granted_until.contains_key(&name) {
                if grants_left == 0 {
                    denied.push(name);
                    continue;
                }
                grants_left -= 1;
            }
            self.granted_until.insert(name, until);
        }
        denied.sort();
        ClaimResult { denied, reached_limit: max as u32 }
    }
}

/// Asks a partition for the topics that the scope of a key matches.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
struct TopicPatternsQuery {
    #[prost(string, repeated, tag = "1")]
    namespaces: Vec<String>,
    #[prost(string, repeated, tag = "2")]
    topics: Vec<String>,
}

/// The names of topics, as `NAMESPACE/TOPIC`. Deleted topics are left out, and so are empty ones that only wait for
/// their automatic removal.
#[derive(prost::Message)]
struct MatchingTopics {
    /// All their triggers have ended.
    #[prost(string, repeated, tag = "1")]
    retained: Vec<String>,
    #[prost(string, repeated, tag = "2")]
    active: Vec<String>,
    /// They are configured or built in, so they exist without the key.
    #[prost(string, repeated, tag = "3")]
    exempt: Vec<String>,
}

impl From<KeyScope> for TopicPatternsQuery {
    fn from(KeyScope { namespaces, topics }: KeyScope) -> TopicPatternsQuery {
        TopicPatternsQuery { namespaces, topics }
    }
}

impl Query for TopicPatternsQuery {
    const NAME: &'static str = "topics.matching";
    /// A follower may not have seen a cancellation that the caller has just made.
    const LEADER_ONLY: bool = true;
    type Response = MatchingTopics;

    async fn run(&self, replica: &Replica) -> Result<MatchingTopics, Error> {
        let scope = KeyScope { namespaces: self.namespaces.clone(), topics: self.topics.clone() };
        let is_wanted = |topic: &&Topic| {
            !topic.deleted && scope.allows_namespace(&topic.namespace) && scope.allows_topic(&topic.name)
        };
        let topics = replica.published_state().topics();
        let now = replica.current_time();
        replica.read_local(|rows| {
            let mut matches = MatchingTopics::default();
            for topic in topics.iter().filter(is_wanted) {
                let name = qualified_name(&topic.namespace, &topic.name);
                if topic.has_explicit_settings() || is_built_in_topic(&topic.name) {
                    matches.exempt.push(name);
                } else if read::unfinished_count(rows, topic.id)? > 0 {
                    matches.active.push(name);
                } else if !read::is_topic_empty(rows, topic.id, now)? {
                    matches.retained.push(name);
                }
            }
            Ok(matches)
        })
    }
}

/// Asks a node to grant the names that are new.
#[derive(Clone, prost::Message)]
struct TopicClaim {
    #[prost(message, required, tag = "1")]
    patterns: TopicPatternsQuery,
    #[prost(string, repeated, tag = "2")]
    names: Vec<String>,
}

#[derive(prost::Message)]
struct ClaimResult {
    /// The names that were not granted, sorted.
    #[prost(string, repeated, tag = "1")]
    denied: Vec<String>,
    /// The limit that they would exceed.
    #[prost(uint32, tag = "2")]
    reached_limit: u32,
}

/// The topics of all keys. The lock is held during a survey, so that the claims that wait share the next one.
#[derive(Default)]
struct TopicsByPatterns(tokio::sync::Mutex<BTreeMap<TopicPatternsQuery, ApiKeyTopics>>);

impl NodeQuery for TopicClaim {
    const NAME: &'static str = "topics.claim";
    type Response = ClaimResult;
    type State = (WeakNode, TopicsByPatterns);

    async fn run(self, state: Arc<Self::State>, _: Partition) -> Result<ClaimResult, Error> {
        let (node, TopicsByPatterns(by_patterns)) = &*state;
        let node = node.upgrade().ok_or(Error::ShuttingDown)?;
        let arrived_at = Instant::now();
        let mut by_patterns = by_patterns.lock().await;
        let key_topics = by_patterns.entry(self.patterns.clone()).or_default();
        if !key_topics.is_survey_fresh_for(&self.names, arrived_at) {
            let started_at = Instant::now();
            key_topics.apply_survey(started_at, survey_matching_topics(&node, &self.patterns).await);
        }
        Ok(key_topics.grant(self.names, Instant::now() + node.config().call_timeout))
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::security::api_keys::Role;

    const CALL: Duration = Duration::from_secs(10);

    fn names(numbers: Range<usize>) -> Vec<String> {
        numbers.map(|number| format!("shop/t{number:03}")).collect()
    }

    fn part(retained: Range<usize>, active: Range<usize>, exempt: Range<usize>) -> Option<MatchingTopics> {
        Some(MatchingTopics { retained: names(retained), active: names(active), exempt: names(exempt) })
    }

    #[test]
    fn a_granted_name_counts_until_a_partition_has_it_or_its_call_has_ended() {
        let mut account = ApiKeyTopics::default();
        let now = Instant::now();
        assert!(account.grant(names(0..100), now + CALL).denied.is_empty());
        assert_eq!(account.grant(names(50..200), now + CALL).denied, names(128..200));
        account.apply_survey(now, vec![part(0..10, 10..20, 0..0)]);
        assert_eq!(account.active_and_total_counts(), (118, 128));
        account.apply_survey(now + CALL, vec![None]);
        assert_eq!(account.active_and_total_counts(), (10, 20), "a silent partition keeps its topics");
    }

    #[test]
    fn existing_topics_stay_usable_at_either_limit() {
        let mut account = ApiKeyTopics::default();
        let now = Instant::now();
        account.apply_survey(now, vec![part(0..10, 10..300, 0..0), part(0..0, 0..5, 128..300)]);
        assert_eq!(account.active_and_total_counts(), (123, 128));
        assert_eq!(account.grant(names(0..310), now).denied, names(305..310));
        account.apply_survey(now, vec![part(0..250, 0..0, 0..0), part(0..0, 0..0, 0..0)]);
        let verdict = account.grant(names(0..300), now);
        assert_eq!((verdict.denied, verdict.reached_limit as usize), (names(256..300), TOTAL_TOPICS_MAX));
    }

    /// Only `Schedule` and `BatchSchedule` claim their topics.
    #[test]
    fn a_key_with_topics_has_no_other_call_that_creates_one() {
        let creating = ["Transact", "Debounce", "PutSeries", "UpdateTopic", "SetTopicTarget", "ResumeTopic"];
        let paths = creating.into_iter().chain(["PauseTopic", "PauseDelivery"]).map(|name| {
            proto::calls::CALLS.iter().find(|call| call.name == name).unwrap_or_else(|| panic!("{name}")).path
        });
        for path in paths.chain(["/bosingak.v1.SchedulerService/ScheduleStream"]) {
            assert!(Role::Service.may_call(path), "{path}");
            assert!(!Role::Marketer.may_call(path) && !Role::Executor.may_call(path), "{path}");
        }
    }
}
