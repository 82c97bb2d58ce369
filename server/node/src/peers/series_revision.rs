//! Reads the revision of a series. Unlike the version in the API, it also changes with each pause and resume.

use business::series::{self, State};

use crate::call::CallContext;
use crate::cluster::queries::Query;
use crate::error::Error;
use crate::node::Node;
use crate::partition::Replica;

/// Returns the revision of a series, or `None` if it does not exist.
pub async fn find(node: &Node, namespace: &str, id: &str, call: CallContext) -> Result<Option<SeriesRevision>, Error> {
    let query = SeriesRevisionQuery { namespace: namespace.to_owned(), id: id.to_owned() };
    Ok(node.query_partition(node.partition_of(namespace, id), &query, call).await?.revision)
}

#[derive(Clone, Copy, prost::Message)]
pub struct SeriesRevision {
    #[prost(uint64, tag = "1")]
    pub number: u64,
    #[prost(bool, tag = "2")]
    pub is_paused: bool,
}

/// Asks for the revision of a series.
#[derive(prost::Message)]
pub struct SeriesRevisionQuery {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    id: String,
}

#[derive(prost::Message)]
pub struct RevisionResponse {
    #[prost(message, optional, tag = "1")]
    revision: Option<SeriesRevision>,
}

impl Query for SeriesRevisionQuery {
    const NAME: &'static str = "series.revision";
    const LEADER_ONLY: bool = true;
    type Response = RevisionResponse;

    async fn run(&self, replica: &Replica) -> Result<RevisionResponse, Error> {
        let stored = replica.read_local(|rows| series::get(rows, &self.namespace, &self.id))?;
        Ok(RevisionResponse {
            revision: stored.map(|series| SeriesRevision {
                number: series.dates_revision,
                is_paused: series.state() == State::Paused,
            }),
        })
    }
}
