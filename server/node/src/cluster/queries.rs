//! Queries: typed reads of a partition that work on every node, whether or not it has a replica of that partition.
//!
//! A query is a request type, a response type, and a function of a [`Replica`]:
//!
//! ```ignore
//! #[derive(prost::Message)]
//! struct CountTopics {
//!     #[prost(string, tag = "1")]
//!     namespace: String,
//! }
//!
//! impl Query for CountTopics {
//!     const NAME: &'static str = "topics.count";
//!     type Response = u64;
//!
//!     async fn run(&self, replica: &Replica) -> Result<u64, Error> {
//!         let topics = replica.published_state().topics();
//!         Ok(topics.iter().filter(|topic| topic.namespace == self.namespace).count() as u64)
//!     }
//! }
//!
//! // Once, when the handlers are created:
//! node.queries().register::<CountTopics>();
//! // For one partition, and for all of them:
//! let count = node.query_partition(partition, &query, call).await?;
//! let total: u64 = node.query_all_partitions(&query, call).await?.into_iter().sum();
//! ```
//!
//! - **Node.** A query runs on this node's replica if that has received the group's data and is still a member. Nothing
//!   is encoded or copied then. Otherwise, and while this node is unfit to serve and a healthy majority serves without
//!   it, the query runs on the partition's leader.
//! - **Lists** with page tokens implement `rpc::pagination::PagedList` instead.
//! - **Freshness.** A leader answers with every write that it has acknowledged. A follower may be some milliseconds
//!   behind, so call `read_index::wait_for_acknowledged_writes` first if the caller must see its own writes.
//! - **Retries.** A query may run more than once. It is retried for two election timeouts while the partition has no
//!   reachable leader, and then fails with [`Error::NoQuorum`]. It never returns a partial or an empty result instead.
//! - **Errors** of another node arrive as [`Error::Remote`]. Test for one with `Reason::matches`.
//! - **Transport.** Queries use a connection of their own to the peer port, which API callers cannot use. A query may
//!   wait for a change: if its sender stops waiting, it is cancelled, [even within a read](crate::time::deadline).
//! - **Turns.** The query of a call that reads in [turns](crate::fairness::turns) also does so on the other node.
//! - **Compatibility.** Names and field numbers are a protocol between nodes. A leader whose release lacks a query
//!   causes [`Error::UpgradeUnfinished`].

use std::any::TypeId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message;
use tokio::runtime::Handle;
use tokio::time::Instant;
use tonic_types::pb;

use super::fitness::Fitness;
use crate::error::Error;
use crate::fairness::turns::Reader;
use crate::fairness::{Fairness, Owner, Pool};
use crate::partition::{Partition, Replica};
use crate::replica::machine::PartitionMachine;
use crate::time::deadline;
use crate::wire::{RetryHorizon, status};

/// The size limit of a response from another node.
pub const RESPONSE_BYTES_MAX: usize = 60 << 20;
/// The most queries of one kind that a node runs for other nodes at once.
const CONCURRENT_QUERIES_MAX: usize = 16_384;
const RETRY_EVERY: Duration = Duration::from_millis(25);

/// A request that a replica of a partition answers.
pub trait Query: Message + Default + 'static {
    /// The unique name of the query, such as `topics.count`.
    const NAME: &'static str;
    /// Whether only the leader may answer, for example because the query needs the dispatcher.
    const LEADER_ONLY: bool = false;

    type Response: Message + Default + 'static;

    /// Answers the query from a replica on this node.
    fn run(&self, replica: &Replica) -> impl Future<Output = Result<Self::Response, Error>> + Send;
}

/// A request that one particular node answers from a state of its own, such as the checkpoints of a backup. It is not
/// retried.
pub trait NodeQuery: Message + Default + 'static {
    /// The unique name of the query.
    const NAME: &'static str;

    type Response: Message + Default + 'static;
    type State: Send + Sync + 'static;

    /// Answers the query. This node may lack a replica of `partition`.
    fn run(
        self,
        state: Arc<Self::State>,
        partition: Partition,
    ) -> impl Future<Output = Result<Self::Response, Error>> + Send;
}

/// Answers the encoded [`NodeQuery`] of one type.
type NodeHandler = Arc<dyn Fn(Partition, Bytes) -> BoxFuture<'static, Result<Bytes, Error>> + Send + Sync>;

#[derive(Message)]
struct QueryRequest {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint32, tag = "2")]
    partition: u32,
    #[prost(bytes = "bytes", tag = "3")]
    query: Bytes,
    /// How long the sender waits. Unset for a [`NodeQuery`].
    #[prost(uint32, optional, tag = "4")]
    timeout_ms: Option<u32>,
    /// The namespace in whose turns the query reads. Unset for background work.
    #[prost(string, optional, tag = "5")]
    namespace: Option<String>,
    #[prost(bool, tag = "6")]
    is_operator: bool,
}

#[derive(Message)]
struct QueryResponse {
    #[prost(bytes = "bytes", tag = "1")]
    body: Bytes,
    #[prost(message, optional, tag = "2")]
    error: Option<pb::Status>,
}

/// One kind of query that this node answers.
struct PartitionHandler {
    query_type: TypeId,
    run: fn(Replica, Bytes) -> BoxFuture<'static, Result<Bytes, Error>>,
    running_queries: Pool,
}

/// Sends the queries of a node, and answers those of the other nodes.
pub struct QueryRouter {
    raft: raft::Node<PartitionMachine>,
    fitness: Fitness,
    fairness: Fairness,
    /// How long a query is retried after its first failure.
    retry_for: Duration,
    partition_handlers: Mutex<BTreeMap<&'static str, Arc<PartitionHandler>>>,
    node_handlers: Mutex<BTreeMap<&'static str, NodeHandler>>,
}

impl QueryRouter {
    pub(crate) fn new(
        raft: raft::Node<PartitionMachine>,
        fitness: Fitness,
        fairness: Fairness,
        election_timeout_max: Duration,
    ) -> QueryRouter {
        QueryRouter {
            raft,
            fitness,
            fairness,
            retry_for: election_timeout_max * 2,
            partition_handlers: Mutex::default(),
            node_handlers: Mutex::default(),
        }
    }

    /// Lets other nodes send queries of this type. Call it for each type before the node starts its tasks.
    pub fn register<Q: Query>(&self) {
        let handler = PartitionHandler {
            query_type: TypeId::of::<Q>(),
            run: run_encoded::<Q>,
            running_queries: Pool::new(&self.fairness, CONCURRENT_QUERIES_MAX),
        };
        let previous = self.partition_handlers.lock().insert(Q::NAME, Arc::new(handler));
        assert!(
            previous.is_none_or(|previous| previous.query_type == TypeId::of::<Q>()),
            "two queries are named {}",
            Q::NAME
        );
    }

    /// Runs a query on a replica of the partition. Waits for another node for at most `timeout`.
    pub(crate) async fn query_partition<Q: Query>(
        &self,
        partition: &Partition,
        query: &Q,
        timeout: Duration,
    ) -> Result<Q::Response, Error> {
        assert!(
            self.partition_handlers.lock().contains_key(Q::NAME),
            "QueryRouter::register was not called for {}",
            Q::NAME
        );
        let deadline = Instant::now() + timeout;
        let mut retry_deadline = None;
        loop {
            let local_replica = if Q::LEADER_ONLY || self.fitness.is_unfit_while_majority_serves() {
                partition.replica_if_leader()
            } else {
                partition.member_replica_with_data()
            };
            let answer = match local_replica {
                Some(replica) if Q::LEADER_ONLY => run_as_leader(query, &replica).await,
                Some(replica) => query.run(&replica).await,
                None => match self.ask_leader(partition, Q::NAME, query.encode_to_vec().into(), deadline).await {
                    Ok(body) => Q::Response::decode(body).map_err(|error| decode_error(Q::NAME, error)),
                    Err(error) => Err(error),
                },
            };
            let error = match answer {
                Err(error) if error.may_retry(RetryHorizon::UntilNewLeader) => error,
                answer => return answer,
            };
            let now = Instant::now();
            if now + RETRY_EVERY >= *retry_deadline.get_or_insert(deadline.min(now + self.retry_for)) {
                return Err(to_no_quorum_error(partition, error));
            }
            tokio::time::sleep(RETRY_EVERY).await;
        }
    }

    /// Sends an encoded query to the leader. Gives up when the leader changes, because the old one may never respond.
    fn ask_leader<'a>(
        &'a self,
        partition: &'a Partition,
        name: &'static str,
        query: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Bytes, Error>> {
        async move {
            let number = partition.number();
            let no_quorum = |reason: String| Error::NoQuorum { partition: number, reason };
            let mut leadership = partition.raft_group().watch_leadership();
            let leader = leadership.borrow_and_update().leader.as_ref().map(|leader| leader.node);
            let leader = leader.filter(|leader| *leader != self.raft.id());
            let leader = leader.ok_or_else(|| no_quorum("this node knows no leader of it".into()))?;
            let timeout_ms = deadline.saturating_duration_since(Instant::now()).as_millis().try_into().ok();
            let reader = Reader::current();
            let owner = reader.as_deref().map(Reader::owner);
            let request = QueryRequest {
                name: name.into(),
                partition: number,
                query,
                timeout_ms,
                namespace: owner.map(|owner| owner.namespace.to_owned()),
                is_operator: owner.is_some_and(|owner| owner.is_operator),
            };
            // A separate task receives the response. While this one waits for a turn, the response would stay unread,
            // and block the connection for all namespaces.
            let raft = self.raft.clone();
            let answer = deadline::spawn_cancellable(&Handle::current(), async move {
                Ok(raft.query(leader, request.encode_to_vec().into()).await)
            });
            let leader_changed =
                leadership.wait_for(|current| current.leader.as_ref().is_some_and(|current| current.node != leader));
            let answer = tokio::select! {
                biased;
                answer = answer => answer?,
                () = leader_changed.map(drop) => return Err(no_quorum("its leader has changed".into())),
                () = tokio::time::sleep_until(deadline) => {
                    return Err(no_quorum(format!("its leader, node {leader}, did not respond in time")));
                }
            };
            let answer =
                answer.map_err(|error| no_quorum(format!("its leader, node {leader}, cannot be reached: {error}")))?;
            response_body(name, answer)
        }
        .boxed()
    }

    /// Answers the queries of this type from `state`. The node owns this router, so a state that holds the node would
    /// be a reference cycle.
    pub fn register_node_query<Q: NodeQuery>(&self, state: Q::State) {
        let state = Arc::new(state);
        let handler: NodeHandler = Arc::new(move |partition, query| run_on_node::<Q>(state.clone(), partition, query));
        self.node_handlers.lock().insert(Q::NAME, handler);
    }

    /// Runs a query on a node, which may be this one. It has no timeout.
    pub async fn query_node<Q: NodeQuery>(
        &self,
        node: u64,
        partition: &Partition,
        query: Q,
    ) -> Result<Q::Response, Error> {
        let body = self.ask_node(node, partition, Q::NAME, query.encode_to_vec().into()).await?;
        Q::Response::decode(body).map_err(|error| decode_error(Q::NAME, error))
    }

    fn ask_node<'a>(
        &'a self,
        node: u64,
        partition: &Partition,
        name: &'static str,
        query: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, Error>> {
        let local_handler = self.node_handlers.lock().get(name).filter(|_| node == self.raft.id()).cloned();
        if let Some(handler) = local_handler {
            return handler(partition.clone(), query);
        }
        let partition = partition.number();
        let request = QueryRequest { name: name.into(), partition, query, ..Default::default() }.encode_to_vec().into();
        let no_quorum =
            move |error| Error::NoQuorum { partition, reason: format!("node {node} cannot be reached: {error}") };
        async move { response_body(name, self.raft.query(node, request).await.map_err(no_quorum)?) }.boxed()
    }

    /// Answers the encoded query of another node.
    pub(crate) async fn answer(&self, partitions: &[Partition], request: Bytes) -> Bytes {
        let response = match self.run(partitions, request).await {
            Ok(body) => QueryResponse { body, error: None },
            Err(error) => QueryResponse { body: Bytes::new(), error: Some(status::to_status_proto(error)) },
        };
        response.encode_to_vec().into()
    }

    async fn run(&self, partitions: &[Partition], request: Bytes) -> Result<Bytes, Error> {
        let QueryRequest { name, partition, query, timeout_ms, namespace, is_operator } =
            QueryRequest::decode(request).map_err(|error| decode_error("?", error))?;
        let target_partition = partitions.get(partition as usize);
        let target_partition = target_partition
            .ok_or_else(|| Error::Internal(format!("query {name} names the unknown partition {partition}")))?;
        let handler = self.node_handlers.lock().get(name.as_str()).cloned();
        if let Some(handler) = handler {
            return handler(target_partition.clone(), query).await;
        }
        let replica = target_partition.replica_if_leader().ok_or_else(|| target_partition.not_leader_error())?;
        let handler =
            self.partition_handlers.lock().get(name.as_str()).cloned().ok_or(Error::UpgradeUnfinished { partition })?;
        let owner = namespace.as_deref().map(|namespace| Owner { namespace, is_operator });
        let overloaded =
            Error::Overloaded { what: "the list of queries from other nodes", retry_after: RETRY_EVERY * 8 };
        let _running = handler.running_queries.try_take(owner.unwrap_or(Owner::SERVER), 1).ok_or(overloaded)?;
        let mut answer = (handler.run)(replica, query);
        if let Some(owner) = owner {
            answer = Reader::new(&self.fairness, owner).run(answer).boxed();
        }
        match timeout_ms {
            // A list ends its page early, so that the response arrives while the sender still waits.
            Some(ms) => deadline::with_page_deadline(Duration::from_millis(ms.into()), answer).await,
            None => answer.await,
        }
    }
}

async fn run_as_leader<Q: Query>(query: &Q, replica: &Replica) -> Result<Q::Response, Error> {
    // A new leader must first apply the entries of earlier terms.
    replica.wait_until_leader_ready().await?;
    query.run(replica).await
}

fn run_encoded<Q: Query>(replica: Replica, query: Bytes) -> BoxFuture<'static, Result<Bytes, Error>> {
    Box::pin(async move {
        let query = Q::decode(query).map_err(|error| decode_error(Q::NAME, error))?;
        let response = run_as_leader(&query, &replica).await?;
        match response.encoded_len() {
            ..=RESPONSE_BYTES_MAX => Ok(response.encode_to_vec().into()),
            bytes => Err(Error::Internal(format!(
                "the response to query {} has {bytes} bytes, and the limit is {RESPONSE_BYTES_MAX}",
                Q::NAME
            ))),
        }
    })
}

fn run_on_node<Q: NodeQuery>(
    state: Arc<Q::State>,
    partition: Partition,
    query: Bytes,
) -> BoxFuture<'static, Result<Bytes, Error>> {
    Box::pin(async move {
        let query = Q::decode(query).map_err(|error| decode_error(Q::NAME, error))?;
        Ok(query.run(state, partition).await?.encode_to_vec().into())
    })
}

/// Returns the encoded response in another node's answer, or its error.
fn response_body(name: &str, answer: Bytes) -> Result<Bytes, Error> {
    match QueryResponse::decode(answer).map_err(|error| decode_error(name, error))? {
        QueryResponse { body, error: None } => Ok(body),
        QueryResponse { error: Some(error), .. } => Err(Error::Remote(Box::new(status::from_status_proto(error)))),
    }
}

/// Converts the last retryable error to `NoQuorum`. A client would take a `NotLeader` for a redirection of its own
/// call.
fn to_no_quorum_error(partition: &Partition, error: Error) -> Error {
    match error {
        Error::NoQuorum { .. } => error,
        _ => Error::NoQuorum { partition: partition.number(), reason: "no leader of it has responded".into() },
    }
}

fn decode_error(name: &str, error: prost::DecodeError) -> Error {
    Error::Internal(format!("cannot decode a message of query {name}: {error}"))
}
