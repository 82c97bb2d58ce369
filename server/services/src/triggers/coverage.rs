//! Reports how far a list has come, and which triggers it could not search, so that an empty page is not taken for
//! proof that nothing matches.

use std::cmp::Reverse;

use node::call::CallContext;
use node::cluster::queries::Query;
use node::error::Error;
use node::partition::Replica;
use node::wire::timestamp_to_proto;
use proto::v1;
use scheduler::read::{self, HistoryUse, ListQuery};

use super::TriggerHandler;
use super::list_by_time::{ListSelection, time_of_page_token};
use super::running::running_triggers;

impl TriggerHandler {
    /// Returns the coverage of a page, or `None` if its list does not use history.
    pub(super) async fn coverage(
        &self,
        selection: &ListSelection,
        next_page_token: &str,
        call: CallContext,
    ) -> Result<Option<v1::ListCoverage>, Error> {
        let may_be_incomplete = selection.only_running || selection.to_query().may_search_history();
        if !may_be_incomplete && selection.history() != HistoryUse::Returned {
            return Ok(None);
        }
        let reached = time_of_page_token(next_page_token).map(timestamp_to_proto);
        let mut coverage = v1::ListCoverage { reached, ..v1::ListCoverage::default() };
        if !may_be_incomplete || !next_page_token.is_empty() {
            return Ok(Some(coverage));
        }
        for part in self.node.query_all_partitions(&CoverageQuery { selection: selection.clone() }, call).await? {
            coverage.new_leader |= part.new_leader;
            coverage.gaps.extend(part.gaps);
        }
        // Keep the widest gap of each topic.
        coverage.gaps.sort_by_cached_key(|gap| {
            (gap.topic.clone(), gap.ended_before.map(|end| Reverse((end.seconds, end.nanos))))
        });
        coverage.gaps.dedup_by(|gap, wider| gap.topic == wider.topic);
        Ok(Some(coverage))
    }
}

/// Asks for the triggers of a partition that a list cannot find.
#[derive(prost::Message)]
pub(super) struct CoverageQuery {
    #[prost(message, required, tag = "1")]
    selection: ListSelection,
}

impl Query for CoverageQuery {
    const NAME: &'static str = "triggers.coverage";
    const LEADER_ONLY: bool = true;
    type Response = v1::ListCoverage;

    async fn run(&self, replica: &Replica) -> Result<v1::ListCoverage, Error> {
        let query = ListQuery { current_time: replica.current_time(), ..self.selection.to_query() };
        if self.selection.only_running {
            let new_leader = running_triggers(replica, &query).await?.in_failover_grace;
            return Ok(v1::ListCoverage { new_leader, ..v1::ListCoverage::default() });
        }
        let gaps = replica.read_local(|rows| read::search_gaps(rows, &query))?.into_iter();
        let gaps =
            gaps.map(|gap| v1::HistoryGap { topic: gap.topic, ended_before: gap.ended_before.map(timestamp_to_proto) });
        Ok(v1::ListCoverage { gaps: gaps.collect(), ..v1::ListCoverage::default() })
    }
}
