//! Reads the triggers that executors hold. Only the dispatcher of a partition's leader knows them.

use node::error::Error;
use node::leadership::dispatch::{ActivityRequest, DispatchEvent};
use node::partition::Replica;
use scheduler::dispatcher::RunningTriggers;
use scheduler::lane::Position;
use scheduler::read::{self, ListQuery, TimePage};

/// Returns the running triggers of a query's namespace and topic.
pub(super) async fn running_triggers(replica: &Replica, query: &ListQuery) -> Result<RunningTriggers, Error> {
    let namespace = query.namespace.clone();
    let topic = query.topic.clone();
    let request = |reply| DispatchEvent::Activity(ActivityRequest::RunningTriggers { namespace, topic, reply });
    let dispatcher = replica.wait_for_dispatcher().await?;
    dispatcher.send_and_await_reply(replica.number(), request).await.ok_or_else(|| replica.not_leader_error())
}

/// Returns a page of the running triggers that match a query.
pub(super) async fn read_running(
    replica: &Replica,
    query: &ListQuery,
    after: Option<Position>,
    rows_max: usize,
) -> Result<TimePage, Error> {
    let running = running_triggers(replica, query).await?.positions_and_ids;
    replica.read_linearizable(|rows| read::list_running(rows, query, running, after, rows_max)).await
}
