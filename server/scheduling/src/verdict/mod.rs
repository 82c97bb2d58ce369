//! GetVerdict: judges whether the work of the next 24 hours will be dispatched within its targets.
//!
//! A problem is certain if nothing changes, so it must show under the most favourable assumptions. "Ready" must hold
//! under the least favourable ones. Everything in between is a doubt.
//!
//! - `part`: the evidence of one partition. `follow_on` adds the work that gifts and sales will create.
//! - `load`: adds up the parts by namespace and topic, with the occurrences of series.
//! - `model`: turns loads into findings and peaks, with the arithmetic of `queue`. Both are pure.
//! - `text`, `metrics`: the English sentences, and the gauges.

mod follow_on;
mod load;
mod metrics;
mod model;
#[cfg(test)]
mod nights;
mod part;
mod queue;
mod text;

use std::time::Duration;

use node::Node;
use node::call::Call;
use node::error::Error;
use proto::v1;
use rpc::calls::AnyNodeHandler;
use scheduler::store::Read;

pub(crate) use metrics::{refresh_metrics, write_metrics};

use crate::topics::{TopicHandler, activity};
use load::Evidence;
use part::{Part, PartQuery};

/// How far ahead the verdict looks.
const AHEAD_MS: u64 = 86_400_000;
/// The work of a partition that takes longer to respond is unknown.
const WITHIN: Duration = Duration::from_secs(2);

/// Lets the other nodes send the queries of this module.
pub(crate) fn serve(node: &Node) {
    node.serve::<PartQuery>();
}

impl AnyNodeHandler<v1::GetVerdictRequest> for TopicHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        _: v1::GetVerdictRequest,
        call: Call,
    ) -> Result<v1::GetVerdictResponse, Error> {
        of(&self.node, namespace, call).await
    }
}

/// Returns the verdict on one namespace, or on all.
async fn of(node: &Node, namespace: &str, call: Call) -> Result<v1::GetVerdictResponse, Error> {
    let call = Call::within(WITHIN.min(call.left() / 2));
    let (query, now) = (PartQuery { namespace: namespace.to_owned() }, node.present().as_millis());
    let asked: Vec<_> = node.partitions().iter().map(|partition| node.at(partition, &query, call)).collect();
    let (parts, recents) = tokio::join!(futures::future::join_all(asked), activity::recent(node, namespace, call));
    // A new leader's grace period does not end while a virtual clock stands still.
    let settled = |part: Part| Part { is_new: part.is_new && !node.clock().is_virtual(), ..part };
    let parts = parts.into_iter().map(|part| part.ok().map(settled)).collect();
    let evidence = Evidence { now, parts, recent: recents.topics, is_partial: recents.partial };
    let node = node.clone();
    let judge = move || {
        // Every node has the calendars, in its replica of partition 0.
        let calendars = node.partitions()[0].local();
        let dates = |namespace: &str, series: &_| {
            let span = (now, now + AHEAD_MS);
            let read =
                |rows: &dyn Read| Ok(crate::series::coming::dates(rows, node.zones(), (namespace, series), span));
            calendars.as_ref()?.read_local(read).ok()?
        };
        model::judge(&load::night(evidence, node.config().default_target, dates))
    };
    tokio::task::spawn_blocking(judge).await.map_err(|error| Error::Internal(error.to_string()))
}
