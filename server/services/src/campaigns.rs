//! ListCampaigns: adds up the counts of campaigns that the partitions keep.

use std::collections::BTreeMap;

use business::expectation::RangeUnit;
use node::Node;
use node::call::CallContext;
use node::cluster::queries::Query;
use node::error::Error;
use node::partition::{Replica, backlog};
use node::security::api_keys::KeyScope;
use node::validate::{INTERNAL_NAME_PREFIX, LABEL_VALUE_CHARS_MAX, Violations};
use proto::v1;
use rpc::calls::AnyNodeHandler;
use scheduler::read::{self, CampaignQuery};
use scheduler::record::campaign::Campaign;

use crate::convert::timestamp_field_from_ms;
use crate::topics::{TopicHandler, delivery};

/// Lets the other nodes send the query of this module.
pub(crate) fn register_queries(node: &Node) {
    node.queries().register::<PartitionCampaignsQuery>();
}

impl AnyNodeHandler<v1::ListCampaignsRequest> for TopicHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::ListCampaignsRequest,
        call: CallContext,
    ) -> Result<v1::ListCampaignsResponse, Error> {
        let mut v = Violations::new();
        // The other calls of this service accept `*` for all namespaces, so this one has to reject it itself.
        let namespace = v.check_namespace_or_default("namespace", namespace.into());
        if !message.topic.is_empty() {
            v.check_topic("topic", &message.topic);
        }
        v.check_count("name", message.name.chars().count(), 0..=LABEL_VALUE_CHARS_MAX, RangeUnit::Chars);
        let size = v.check_page_size("page_size", message.page_size);
        let after = parse_page_token(&message.page_token);
        v.require(after.is_some(), "page_token", || "expected the next_page_token of the previous page".into());
        let (after_topic, after_name) = v.into_result(after.unwrap_or_default())?;
        // Authorization has already checked that the API key may use the request's topic. Without a topic, list only
        // the key's topics. An empty list means all topics.
        let topics = match message.topic.is_empty() {
            true => self.node.api_keys().scope_if_topic_limited(call.api_key_id()).unwrap_or_default().topics,
            false => vec![message.topic],
        };
        let limit = size as u64 + 1;
        let query =
            PartitionCampaignsQuery { namespace, topics, campaign_name: message.name, after_topic, after_name, limit };
        Ok(merge_page(self.node.query_all_partitions(&query, call).await?, size))
    }
}

/// Returns the topic and the name after which a page begins.
fn parse_page_token(token: &str) -> Option<(String, String)> {
    if token.is_empty() {
        return Some(Default::default());
    }
    let text = String::from_utf8(hex::decode(token).ok()?).ok()?;
    text.split_once('\0').map(|(topic, name)| (topic.into(), name.into()))
}

/// Merges the partitions' responses. Each has its first `size + 1` campaigns, so the sums of the first `size` are
/// complete.
fn merge_page(parts: Vec<PartitionCampaigns>, size: usize) -> v1::ListCampaignsResponse {
    let mut sums = BTreeMap::<(String, String), Campaign>::new();
    let mut topics = BTreeMap::<String, v1::CampaignTopic>::new();
    for part in parts {
        for CampaignRow { topic, name, counts } in part.rows {
            add_counts(sums.entry((topic, name)).or_default(), &counts);
        }
        for topic in part.topics {
            let sum = topics.entry(topic.name.clone()).or_insert_with(|| topic.clone());
            sum.paused |= topic.paused;
            sum.has_executor |= topic.has_executor;
        }
    }
    let last = sums.keys().nth(size - 1).filter(|_| sums.len() > size);
    let next_page_token = last.map(|(topic, name)| hex::encode(format!("{topic}\0{name}"))).unwrap_or_default();
    let campaigns = sums.into_iter().take(size).filter(|(_, sum)| !sum.is_empty());
    let campaigns = campaigns.map(|((topic, name), sum)| v1::Campaign {
        name,
        topic,
        // All triggers that have not ended, except dead letters.
        waiting: sum.waiting,
        completed: sum.completed,
        failed: sum.dead + sum.dropped_dead_letters,
        cancelled: sum.cancelled,
        created: timestamp_field_from_ms(sum.created_ms),
        dead_lettered: sum.dead,
    });
    v1::ListCampaignsResponse {
        campaigns: campaigns.collect(),
        next_page_token,
        topics: topics.into_values().collect(),
    }
}

fn add_counts(sum: &mut Campaign, part: &Campaign) {
    if sum.is_empty() || !part.is_empty() && part.created_ms < sum.created_ms {
        sum.created_ms = part.created_ms;
    }
    sum.waiting += part.waiting;
    sum.dead += part.dead;
    sum.completed += part.completed;
    sum.dropped_dead_letters += part.dropped_dead_letters;
    sum.cancelled += part.cancelled;
}

/// Asks a leader for its first campaigns after a topic and a name, and for the state of their topics.
#[derive(prost::Message)]
struct PartitionCampaignsQuery {
    #[prost(string, tag = "1")]
    namespace: String,
    /// The topics to list: names, or prefixes followed by `*`. Empty for all topics.
    #[prost(string, repeated, tag = "2")]
    topics: Vec<String>,
    /// Empty for all campaigns.
    #[prost(string, tag = "3")]
    campaign_name: String,
    #[prost(string, tag = "4")]
    after_topic: String,
    #[prost(string, tag = "5")]
    after_name: String,
    #[prost(uint64, tag = "6")]
    limit: u64,
}

#[derive(prost::Message)]
struct PartitionCampaigns {
    #[prost(message, repeated, tag = "1")]
    rows: Vec<CampaignRow>,
    #[prost(message, repeated, tag = "2")]
    topics: Vec<v1::CampaignTopic>,
}

#[derive(prost::Message)]
struct CampaignRow {
    #[prost(string, tag = "1")]
    topic: String,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(message, required, tag = "3")]
    counts: Campaign,
}

impl Query for PartitionCampaignsQuery {
    const NAME: &'static str = "campaigns.list";
    const LEADER_ONLY: bool = true;
    type Response = PartitionCampaigns;

    async fn run(&self, replica: &Replica) -> Result<PartitionCampaigns, Error> {
        let dispatch_state = backlog::dispatch_status(replica).await.ok_or_else(|| replica.not_leader_error())?;
        let namespace = self.namespace.as_str();
        let scope = KeyScope { topics: self.topics.clone(), ..KeyScope::default() };
        let is_listed_topic = |topic: &str| scope.allows_topic(topic) && !topic.starts_with(INTERNAL_NAME_PREFIX);
        let topics_with_executor = delivery::topics_with_executor(&dispatch_state);
        let stored = replica.published_state().topics();
        let stored = stored.iter().filter(|topic| topic.namespace == namespace && !topic.deleted);
        let mut is_paused_by_topic: BTreeMap<&str, bool> =
            stored.map(|topic| (topic.name.as_str(), topic.is_paused())).collect();
        replica.read_local(|rows| {
            // A topic may have executors but no row in this partition. The pause of its namespace still applies.
            for (_, name) in topics_with_executor.iter().filter(|(served_namespace, _)| *served_namespace == namespace)
            {
                *is_paused_by_topic.entry(name).or_default() |=
                    read::namespace_whose_pause_applies(rows, namespace, name)?.is_some();
            }
            let topics = is_paused_by_topic.iter().filter(|(name, _)| is_listed_topic(name)).map(|(name, paused)| {
                v1::CampaignTopic {
                    name: (*name).into(),
                    paused: *paused,
                    has_executor: topics_with_executor.contains(&(namespace, *name))
                        || dispatch_state.unlisted_workers.may_serve(namespace, name),
                }
            });
            let after = (&*self.after_topic, &*self.after_name);
            let limit = self.limit as usize;
            let query =
                CampaignQuery { namespace, includes_topic: &is_listed_topic, name: &self.campaign_name, after, limit };
            let campaigns = read::campaigns(rows, &query)?.into_iter();
            let rows = campaigns.map(|((topic, name), counts)| CampaignRow { topic, name, counts });
            Ok(PartitionCampaigns { rows: rows.collect(), topics: topics.collect() })
        })
    }
}
