//! The calls that schedule, change, read and watch triggers and dead letters.
//!
//! `service` has the basic calls, such as Schedule, Cancel and Get. `schedule_in_order` handles batches with links, and
//! `transact` changes several triggers atomically. `total` counts the triggers that match a list's filter, and
//! `forecast` counts triggers by due time. `wait` returns a trigger when it has ended, and `watch_reads` has a watch's
//! queries of one partition.

pub(crate) mod abort_and_retry;
mod coverage;
pub mod dead_letters;
mod debounce;
mod forecast;
pub(crate) mod http_batch;
pub(crate) mod http_list;
pub(crate) mod http_watch;
pub mod list;
mod list_by_time;
mod propose;
mod running;
mod schedule_batch;
mod schedule_in_order;
mod schedule_stream;
mod service;
mod total;
mod transact;
mod wait;
pub mod watch;
mod watch_reads;

use node::Node;
use node::fairness::Pool;

/// Lets the other nodes send the queries of this module.
pub(crate) fn register_queries(node: &Node) {
    node.queries().register::<list::IsParentQuery>();
    node.queries().register::<list_by_time::PageByTimeQuery>();
    node.queries().register::<coverage::CoverageQuery>();
    node.queries().register::<total::MatchingTriggerCountQuery>();
    node.queries().register::<total::DeadLettersByErrorQuery>();
    node.queries().register::<forecast::NextDueQuery>();
    node.queries().register::<forecast::PartitionForecastQuery>();
    node.queries().register::<watch_reads::CheckAndRetainChangesQuery>();
    node.queries().register::<watch_reads::ListPageQuery>();
    node.queries().register::<watch_reads::WaitForChangesQuery>();
    node.queries().register::<watch_reads::TriggersByIdQuery>();
}

/// Answers the calls about triggers.
#[derive(Clone)]
pub(crate) struct TriggerHandler {
    pub node: Node,
    /// A permit for each further Wait call that may be open.
    pub wait_permits: Pool,
}

rpc::handler!(TriggerHandler: SchedulerService, DeadLetterService);
