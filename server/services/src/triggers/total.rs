//! Counts the triggers of a list, and the dead letters of each topic and error.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use node::call::CallContext;
use node::cluster::queries::Query;
use node::error::Error;
use node::partition::Replica;
use node::wire;
use prost::Message;
use proto::v1;
use scheduler::read::{self, ListQuery, Total, TriggerView};
use scheduler::record::error_group;

use super::TriggerHandler;
use super::list_by_time::{ListSelection, SCANNED_ROWS_MAX};
use super::running::{read_running, running_triggers};

/// The most groups in a summary.
const GROUPS_MAX: usize = 100;

impl TriggerHandler {
    pub(super) async fn count_matches(
        &self,
        selection: ListSelection,
        call: CallContext,
    ) -> Result<v1::ListTotal, Error> {
        Ok(sum_totals(
            self.node
                .query_all_partitions(
                    &MatchingTriggerCountQuery { selection, scanned_rows_max: self.scan_limit_per_partition() },
                    call,
                )
                .await?,
        ))
    }

    pub(super) async fn summarize_dead_letters(
        &self,
        selection: ListSelection,
        call: CallContext,
    ) -> Result<v1::SummarizeDeadLettersResponse, Error> {
        let parts = self
            .node
            .query_all_partitions(
                &DeadLettersByErrorQuery { selection, scanned_rows_max: self.scan_limit_per_partition() },
                call,
            )
            .await?;
        let total = Some(sum_totals(parts.iter().filter_map(|part| part.total)));
        let mut merged = ErrorGroups::new();
        parts.into_iter().flat_map(|part| part.groups).for_each(|group| merge_group(&mut merged, group));
        let mut groups: Vec<_> = merged.into_values().collect();
        groups.sort_by_key(|group| Reverse(group.count));
        groups.truncate(GROUPS_MAX);
        Ok(v1::SummarizeDeadLettersResponse { groups, total })
    }

    /// Returns the most rows that a count reads in one partition.
    fn scan_limit_per_partition(&self) -> u64 {
        SCANNED_ROWS_MAX.div_ceil(self.node.partitions().len()) as u64
    }
}

fn sum_totals(parts: impl IntoIterator<Item = v1::ListTotal>) -> v1::ListTotal {
    parts.into_iter().fold(v1::ListTotal::default(), |sum, part| v1::ListTotal {
        count: sum.count + part.count,
        at_least: sum.at_least || part.at_least,
    })
}

fn total_to_proto(Total { count, is_lower_bound: at_least }: Total) -> v1::ListTotal {
    v1::ListTotal { count, at_least }
}

/// Groups by topic and error.
type ErrorGroups = BTreeMap<(String, String), v1::ErrorGroup>;

/// Adds a group to the one with the same topic and error. `first` and `last` are the earliest and the latest time at
/// which one of its triggers became a dead letter.
fn merge_group(groups: &mut ErrorGroups, addition: v1::ErrorGroup) {
    let sort_key = |time: Option<prost_types::Timestamp>| time.map(|time| (time.seconds, time.nanos));
    let key = (addition.topic.clone(), addition.error.clone());
    let Some(group) = groups.get_mut(&key) else { return drop(groups.insert(key, addition)) };
    group.count += addition.count;
    if sort_key(addition.first) < sort_key(group.first) {
        group.first = addition.first;
    }
    if sort_key(addition.last) >= sort_key(group.last) {
        group.last = addition.last;
        group.example_id = addition.example_id;
    }
}

/// Asks for the number of a partition's triggers that match.
#[derive(Message)]
pub(super) struct MatchingTriggerCountQuery {
    #[prost(message, required, tag = "1")]
    selection: ListSelection,
    #[prost(uint64, tag = "2")]
    scanned_rows_max: u64,
}

impl Query for MatchingTriggerCountQuery {
    const NAME: &'static str = "triggers.total";
    // The pages of the list are read on the leader, and a lagging follower's count could disagree with them.
    const LEADER_ONLY: bool = true;
    type Response = v1::ListTotal;

    async fn run(&self, replica: &Replica) -> Result<v1::ListTotal, Error> {
        let query = ListQuery { current_time: replica.current_time(), ..self.selection.to_query() };
        if self.selection.only_running {
            let only_topic = v1::TriggerFilter { topic: self.selection.filter.topic.clone(), ..Default::default() };
            if self.selection.filter == only_topic && !self.selection.only_retrying {
                // The dispatcher knows the answer, so no row is read.
                let count = running_triggers(replica, &query).await?.positions_and_ids.len() as u64;
                return Ok(v1::ListTotal { count, at_least: false });
            }
            let query = ListQuery { limit: usize::MAX, ..query };
            let page = read_running(replica, &query, None, self.scanned_rows_max as usize).await?;
            return Ok(v1::ListTotal { count: page.items.len() as u64, at_least: page.next.is_some() });
        }
        // The wheel has already counted each lane's triggers that are not due yet. The snapshot has the rows at the
        // same log index. The second result, the list of topics, is not needed.
        let (not_due, _, snapshot) = replica.read_wheel_with_snapshot(|wheel| wheel.not_yet_due_by_lane()).await?;
        let not_due = |lane| not_due.of_lane(lane);
        replica
            .read_snapshot(&snapshot, |rows| read::count_matches(rows, &query, not_due, self.scanned_rows_max as usize))
            .map(total_to_proto)
    }
}

/// Asks for a partition's matching dead letters, counted by topic and error.
#[derive(Message)]
pub(super) struct DeadLettersByErrorQuery {
    #[prost(message, required, tag = "1")]
    selection: ListSelection,
    #[prost(uint64, tag = "2")]
    scanned_rows_max: u64,
}

impl Query for DeadLettersByErrorQuery {
    const NAME: &'static str = "dead-letters.errors";
    const LEADER_ONLY: bool = true;
    type Response = v1::SummarizeDeadLettersResponse;

    async fn run(&self, replica: &Replica) -> Result<Self::Response, Error> {
        let mut groups = ErrorGroups::new();
        let visit = |view: TriggerView| {
            // Masks ids, addresses and times in the text, so that similar errors fall into one group.
            let error = error_group(&view.last_error);
            // In the dead lane, the due time of a position is the time at which the trigger became a dead letter.
            let dead_lettered_at = Some(wire::timestamp_to_proto(view.position.due));
            let group = v1::ErrorGroup {
                topic: view.topic,
                error,
                count: 1,
                first: dead_lettered_at,
                last: dead_lettered_at,
                example_id: view.id,
            };
            merge_group(&mut groups, group);
        };
        let query = self.selection.to_query();
        let total =
            replica.read_local(|rows| read::visit_matches(rows, &query, self.scanned_rows_max as usize, visit))?;
        Ok(v1::SummarizeDeadLettersResponse {
            groups: groups.into_values().collect(),
            total: Some(total_to_proto(total)),
        })
    }
}
