//! Finds the parent triggers that have been open for long. A parent accepts children until its creator closes it, and
//! cannot fire before that. One that stays open usually means that its creator has failed.

use std::collections::BTreeMap;

use scheduler::read;
use scheduler::time::{Delay, Timestamp};

use crate::call::CallContext;
use crate::cluster::queries::Query;
use crate::error::Error;
use crate::node::Node;
use crate::partition::Replica;

/// A parent is listed when it has been open for this long.
const LISTED_AFTER: Delay = Delay::from_secs(3_600);
/// The most parents that are listed.
pub const LISTED_MAX: usize = 50;

/// Returns the ids of a namespace's oldest parents that have been open for an hour, oldest first.
pub async fn find_long_unclosed(node: &Node, namespace: &str, call: CallContext) -> Result<Vec<String>, Error> {
    let query = ParentsAcceptingChildrenQuery { namespace: namespace.to_owned() };
    let now = node.current_time();
    let mut parents = Vec::new();
    for response in node.query_all_partitions(&query, call).await? {
        parents.extend(response.created_ms_by_id.into_iter().map(|(id, ms)| (Timestamp::from_millis(ms), id)));
    }
    parents.retain(|(created, _)| now.saturating_since(*created) >= LISTED_AFTER);
    parents.sort();
    Ok(parents.into_iter().take(LISTED_MAX).map(|(_, id)| id).collect())
}

/// Asks for the oldest open parents of a namespace in a partition.
#[derive(prost::Message)]
pub struct ParentsAcceptingChildrenQuery {
    #[prost(string, tag = "1")]
    namespace: String,
}

#[derive(prost::Message)]
pub struct ParentsAcceptingChildren {
    /// The creation time of each parent.
    #[prost(btree_map = "string, uint64", tag = "1")]
    created_ms_by_id: BTreeMap<String, u64>,
}

impl Query for ParentsAcceptingChildrenQuery {
    const NAME: &'static str = "links.open_parents";
    type Response = ParentsAcceptingChildren;

    async fn run(&self, replica: &Replica) -> Result<ParentsAcceptingChildren, Error> {
        let parents = replica.read_local(|rows| read::oldest_unclosed_parents(rows, &self.namespace, LISTED_MAX))?;
        Ok(ParentsAcceptingChildren {
            created_ms_by_id: parents.into_iter().map(|(id, created)| (id, created.as_millis())).collect(),
        })
    }
}
