//! BulkService: cancels, aborts, shifts or skips all triggers that match a filter, and requeues or drops dead letters.
//! An *abort* also cancels triggers that have fired, and a *skip* dead-letters the due triggers of paused topics. It
//! also ends the backoffs of failed triggers.
//!
//! A caller first counts the triggers with PreviewBulk, and then changes them with ApplyBulk. Both calls go through the
//! partitions in order, a page at a time, and each page runs on the partition's leader. The preview records each
//! partition's log index and time, the *preview mark*. The change affects only triggers that are older than those
//! marks. It uses ordinary commands with an expected generation.
//!
//! A trigger keeps its generation when it becomes a dead letter. So requeue and drop also check that it was
//! dead-lettered before the preview.
//!
//! - `plan`: the validated filter and change.
//! - `preview`, `apply`: the two calls. `token` is the format of their preview and page tokens.
//! - `consequences`: the running triggers and the dependents in a preview.
//! - `passes`, `concurrency_queues`: the order in which linked triggers are changed.
//! - `shifts`: the record of recent *shifts*, which move due times by a duration.
//! - `total`: the number of changed triggers, including pages whose response was lost.

mod apply;
mod concurrency_queues;
mod consequences;
mod passes;
mod plan;
mod preview;
mod shifts;
mod token;
mod total;

use std::time::Duration;

use node::Node;
use node::call::CallContext;
use node::error::Error;
use node::fairness::{Permit, Pool};

pub(crate) use passes::has_blocked_trigger_in_topics;

/// Answers the calls about bulk changes.
#[derive(Clone)]
pub(crate) struct BulkHandler {
    pub(crate) node: Node,
    /// Bounds the work that bulk calls put on a node.
    page_permits: Pool,
}

rpc::handler!(BulkHandler: BulkService);

/// The number of pages that a node processes concurrently.
const CONCURRENT_PAGES_MAX: usize = 4;

impl BulkHandler {
    pub(crate) fn new(node: Node) -> BulkHandler {
        node.queries().register::<shifts::RecentShiftsQuery>();
        BulkHandler { page_permits: Pool::new(node.fairness(), CONCURRENT_PAGES_MAX), node }
    }

    fn try_acquire_page_permit(&self, plan: &plan::BulkPlan, call: CallContext) -> Result<Permit, Error> {
        let overloaded = Error::Overloaded { what: "the list of bulk calls", retry_after: Duration::from_millis(200) };
        self.page_permits.try_take(self.node.owner(&plan.trigger_filter.namespace, call), 1).ok_or(overloaded)
    }
}
