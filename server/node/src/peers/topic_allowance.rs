//! Limits the number of topics that an API key with a list of topics can create, so that it cannot use up those of its
//! namespace.
//!
//! No owner is stored: a key's topics are those that its patterns match, in all partitions. The leader of partition 0
//! grants each new name, and counts it until a partition has it. So concurrent calls cannot exceed the limits.
//!
//! Scheduling must not depend on other partitions. Without that leader each node grants names itself, and a partition
//! that does not respond counts with its last response.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use proto::v1::ScheduleRequest;
use scheduler::read;
use scheduler::record::{Topic, is_built_in};
use tokio::time::Instant;

use crate::call::Call;
use crate::cluster::at::{NodeQuery, Query};
use crate::error::Error;
use crate::node::{Node, WeakNode};
use crate::partition::{Partition, Replica};
use crate::security::api_keys::{Scope, or_default};
use crate::validate::Violations;

/// A key creates no topic while this many of its topics have triggers that have not ended.
pub const ACTIVE_MAX: usize = 128;
/// The same, including the topics that only retain ended triggers. They keep their place in the namespace too.
pub const RETAINED_MAX: usize = 256;

/// How long the names of a survey are accepted without a new one.
const SURVEY_LASTS: Duration = Duration::from_secs(5);
const SURVEY_WITHIN: Duration = Duration::from_millis(500);
const GRANT_WITHIN: Duration = Duration::from_secs(2);

/// Lets the other nodes send the queries of this module.
pub(crate) fn serve(node: &Node) {
    node.serve::<Patterns>();
    node.serve_node::<Claim>((node.downgrade(), Default::default()));
}

/// The topics of a call that its key may not create.
#[derive(Default)]
pub struct Denied {
    key_id: &'static str,
    verdict: Verdict,
}

impl Denied {
    /// Claims the topics of these requests for the key of the call, in order.
    pub async fn of(node: &Node, call: Call, requests: &[ScheduleRequest]) -> Result<Denied, Error> {
        let Some(scope) = node.keys().topic_scope(call.key_id()) else {
            return Ok(Denied::default());
        };
        // The future is large, and most keys have no list of topics.
        let verdict = Box::pin(claim(node, call, scope.into(), distinct_names(requests))).await?;
        Ok(Denied { key_id: call.key_id(), verdict })
    }

    /// Rejects a request whose topic was not granted.
    pub fn check(&self, partition: u32, request: &ScheduleRequest) -> Result<(), Error> {
        let Verdict { denied, max } = &self.verdict;
        if denied.is_empty() || denied.binary_search(&name(&request.namespace, &request.topic)).is_err() {
            return Ok(());
        }
        let (kind, remedy) = match *max as usize {
            ACTIVE_MAX => ("triggers that have not ended", "cancel the triggers of topics that you do not need"),
            _ => ("waiting or retained triggers", "ask an operator to run `bosingak topic delete`"),
        };
        let text = format!(
            "the key {} cannot create the topic {}: it has reached its limit of {max} topics with {kind}. Use an \
             existing topic, or {remedy}",
            self.key_id, request.topic
        );
        let refusal = domain::Refusal::named("TOO_MANY_TOPICS", text, [domain::Detail::text("max", max)]);
        Err(Error::Domain { partition, refusal })
    }
}

/// The topics that count against the limits of a key.
pub struct Usage {
    /// See [`ACTIVE_MAX`].
    pub active: usize,
    /// See [`RETAINED_MAX`].
    pub retained: usize,
    /// The namespace that has more than half of them, if there is one.
    pub namespace: Option<String>,
}

impl Usage {
    /// Counts the topics of a key, in the partitions that respond.
    pub async fn of(node: &Node, scope: Scope) -> Usage {
        let mut account = Account::default();
        account.update(Instant::now(), survey(node, &scope.into()).await);
        let mut sizes = BTreeMap::<&str, usize>::new();
        for (name, _) in account.states.iter().filter(|(_, state)| **state != State::Exempt) {
            *sizes.entry(name.split('/').next().unwrap_or_default()).or_default() += 1;
        }
        let (active, retained) = account.counts();
        let namespace = sizes.into_iter().find(|(_, size)| size * 2 > retained).map(|(name, _)| name.to_owned());
        Usage { active, retained, namespace }
    }
}

fn name(namespace: &str, topic: &str) -> String {
    format!("{}/{topic}", or_default(namespace))
}

/// Returns the topics of the requests in order. It leaves out invalid names, which cannot be created.
fn distinct_names(requests: &[ScheduleRequest]) -> Vec<String> {
    let (mut seen, mut names) = (BTreeSet::new(), Vec::new());
    for ScheduleRequest { namespace, topic, .. } in requests {
        let validate = |v: &mut Violations| {
            v.namespace("namespace", namespace.clone());
            v.topic("topic", topic);
        };
        if seen.insert((or_default(namespace), topic)) && Violations::check(validate).is_ok() {
            names.push(name(namespace, topic));
        }
    }
    names
}

async fn claim(node: &Node, call: Call, patterns: Patterns, names: Vec<String>) -> Result<Verdict, Error> {
    let (claim, first, me) = (Claim { patterns, names }, node.partition(0)?, node.raft().id());
    let leader = first.leader();
    if let Some(leader) = leader.filter(|leader| *leader != me) {
        let asked = tokio::time::timeout(GRANT_WITHIN.min(call.left() / 2), node.at_node(leader, first, claim.clone()));
        if let Ok(Ok(verdict)) = asked.await {
            return Ok(verdict);
        }
    }
    node.at_node(me, first, claim).await
}

/// Returns the matching topics of each partition, or `None` for one that does not respond.
async fn survey(node: &Node, patterns: &Patterns) -> Vec<Option<Matches>> {
    let mut asked = Vec::new();
    for partition in node.partitions() {
        asked.push(async move {
            if !partition.has_leader() {
                return None;
            }
            let answer = node.at(partition, patterns, Call::within(SURVEY_WITHIN));
            tokio::time::timeout(SURVEY_WITHIN, answer).await.ok()?.ok()
        });
    }
    join_all(asked).await
}

/// The topics of the keys that have the same patterns.
#[derive(Default)]
struct Account {
    /// When the latest survey began.
    surveyed: Option<Instant>,
    /// The latest response of each partition.
    partitions: BTreeMap<usize, Matches>,
    /// The highest state of each topic in any partition.
    states: BTreeMap<String, State>,
    /// The new names that no partition has reported, each with the time at which its call has ended.
    granted: BTreeMap<String, Instant>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum State {
    Retained,
    Active,
    Exempt,
}

impl Account {
    /// Returns whether the latest survey is recent enough for a claim that arrived at this time.
    fn can_decide(&self, names: &[String], arrived: Instant) -> bool {
        let is_known = |name: &String| self.states.contains_key(name) || self.granted.contains_key(name);
        self.surveyed.is_some_and(|at| at > arrived || at + SURVEY_LASTS > arrived && names.iter().all(is_known))
    }

    fn update(&mut self, began: Instant, responses: Vec<Option<Matches>>) {
        self.surveyed = Some(began);
        self.partitions.extend(responses.into_iter().enumerate().filter_map(|(number, part)| Some((number, part?))));
        self.states.clear();
        for Matches { retained, active, exempt } in self.partitions.values() {
            for (names, state) in [(retained, State::Retained), (active, State::Active), (exempt, State::Exempt)] {
                for name in names {
                    let highest = self.states.entry(name.clone()).or_insert(state);
                    *highest = state.max(*highest);
                }
            }
        }
        self.granted.retain(|name, until| *until > began && !self.states.contains_key(name));
    }

    /// Returns the counts for [`ACTIVE_MAX`] and [`RETAINED_MAX`].
    fn counts(&self) -> (usize, usize) {
        let count = |wanted| self.states.values().filter(|state| **state == wanted).count();
        let active = count(State::Active) + self.granted.len();
        (active, active + count(State::Retained))
    }

    /// Grants new names in order, until a limit is reached.
    fn grant(&mut self, names: Vec<String>, until: Instant) -> Verdict {
        let (active, retained) = self.counts();
        let [active_left, retained_left] = [ACTIVE_MAX.saturating_sub(active), RETAINED_MAX.saturating_sub(retained)];
        let (mut left, max) =
            if active_left < retained_left { (active_left, ACTIVE_MAX) } else { (retained_left, RETAINED_MAX) };
        let mut denied = Vec::new();
        for name in names.into_iter().filter(|name| !self.states.contains_key(name)) {
            if !self.granted.contains_key(&name) {
                if left == 0 {
                    denied.push(name);
                    continue;
                }
                left -= 1;
            }
            self.granted.insert(name, until);
        }
        denied.sort();
        Verdict { denied, max: max as u32 }
    }
}

/// Asks a partition for the topics that the scope of a key matches.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
struct Patterns {
    #[prost(string, repeated, tag = "1")]
    namespaces: Vec<String>,
    #[prost(string, repeated, tag = "2")]
    topics: Vec<String>,
}

/// The names of topics. Those that are deleted, or that only wait for the sweep, are left out.
#[derive(prost::Message)]
struct Matches {
    /// All their triggers have ended.
    #[prost(string, repeated, tag = "1")]
    retained: Vec<String>,
    #[prost(string, repeated, tag = "2")]
    active: Vec<String>,
    /// They are configured or built in, so they exist without the key.
    #[prost(string, repeated, tag = "3")]
    exempt: Vec<String>,
}

impl From<Scope> for Patterns {
    fn from(Scope { namespaces, topics }: Scope) -> Patterns {
        Patterns { namespaces, topics }
    }
}

impl Query for Patterns {
    const NAME: &'static str = "topics.matching";
    /// A follower may not have seen a cancellation that the caller has just made.
    const LEADER_ONLY: bool = true;
    type Response = Matches;

    async fn run(&self, replica: &Replica) -> Result<Matches, Error> {
        let scope = Scope { namespaces: self.namespaces.clone(), topics: self.topics.clone() };
        let is_wanted = |it: &&Topic| !it.deleted && scope.has_namespace(&it.namespace) && scope.has_topic(&it.name);
        let (topics, now) = (replica.feed().topics(), replica.present());
        replica.read_local(|rows| {
            let mut matches = Matches::default();
            for topic in topics.iter().filter(is_wanted) {
                let name = name(&topic.namespace, &topic.name);
                if topic.has_settings() || is_built_in(&topic.name) {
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
struct Claim {
    #[prost(message, required, tag = "1")]
    patterns: Patterns,
    #[prost(string, repeated, tag = "2")]
    names: Vec<String>,
}

#[derive(prost::Message)]
struct Verdict {
    /// Sorted.
    #[prost(string, repeated, tag = "1")]
    denied: Vec<String>,
    /// The limit that they would exceed.
    #[prost(uint32, tag = "2")]
    max: u32,
}

/// The lock is held during a survey, so that the claims that wait share the next one.
#[derive(Default)]
struct Accounts(tokio::sync::Mutex<BTreeMap<Patterns, Account>>);

impl NodeQuery for Claim {
    const NAME: &'static str = "topics.claim";
    type Response = Verdict;
    type State = (WeakNode, Accounts);

    async fn run(self, state: Arc<Self::State>, _: Partition) -> Result<Verdict, Error> {
        let (node, arrived) = (state.0.upgrade().ok_or(Error::ShuttingDown)?, Instant::now());
        let mut accounts = state.1.0.lock().await;
        let account = accounts.entry(self.patterns.clone()).or_default();
        if !account.can_decide(&self.names, arrived) {
            let began = Instant::now();
            account.update(began, survey(&node, &self.patterns).await);
        }
        Ok(account.grant(self.names, Instant::now() + node.config().call_timeout))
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

    fn part(retained: Range<usize>, active: Range<usize>, exempt: Range<usize>) -> Option<Matches> {
        Some(Matches { retained: names(retained), active: names(active), exempt: names(exempt) })
    }

    #[test]
    fn a_granted_name_counts_until_a_partition_has_it_or_its_call_has_ended() {
        let (mut account, now) = (Account::default(), Instant::now());
        assert!(account.grant(names(0..100), now + CALL).denied.is_empty());
        assert_eq!(account.grant(names(50..200), now + CALL).denied, names(128..200));
        account.update(now, vec![part(0..10, 10..20, 0..0)]);
        assert_eq!(account.counts(), (118, 128));
        account.update(now + CALL, vec![None]);
        assert_eq!(account.counts(), (10, 20), "a silent partition keeps its topics");
    }

    #[test]
    fn existing_topics_stay_usable_at_either_limit() {
        let (mut account, now) = (Account::default(), Instant::now());
        account.update(now, vec![part(0..10, 10..300, 0..0), part(0..0, 0..5, 128..300)]);
        assert_eq!(account.counts(), (123, 128));
        assert_eq!(account.grant(names(0..310), now).denied, names(305..310));
        account.update(now, vec![part(0..250, 0..0, 0..0), part(0..0, 0..0, 0..0)]);
        let verdict = account.grant(names(0..300), now);
        assert_eq!((verdict.denied, verdict.max as usize), (names(256..300), RETAINED_MAX));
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
