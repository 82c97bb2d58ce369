//! Sends the leases of an ended term to the partition's next leader, so that it does not deliver running jobs again.

use std::time::Duration;

use scheduler::dispatcher::Handover;

use crate::call::CallContext;
use crate::cluster::queries::Query;
use crate::error::Error;
use crate::leadership::dispatch::DispatchEvent;
use crate::node::Node;
use crate::partition::{Partition, Replica};

/// Limits the size of a query, and the time for which the new leader's dispatcher reads its rows.
const LEASES_PER_QUERY: usize = 8_192;
/// The longest wait for the responses to one query. It allows for an election after a failed transfer.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends leases to the next leader, which may be this node. If that fails, executors must report their leases
/// themselves, as after a crash.
pub(crate) async fn send(node: Node, partition: Partition, handover: Handover) {
    let number = partition.number();
    for part in handover.into_parts(LEASES_PER_QUERY) {
        match node.query_partition(&partition, &part, CallContext::with_timeout(QUERY_TIMEOUT)).await {
            Ok(adopted) => {
                tracing::info!(partition = number, leases = part.leases.len(), adopted, "handed over leases");
            }
            Err(error) => {
                tracing::info!(partition = number, %error, "cannot hand over leases");
                return;
            }
        }
    }
}

/// Asks a leader to adopt the leases of an earlier one. The response is the number that it adopted.
impl Query for Handover {
    const NAME: &'static str = "leases.adopt";
    const LEADER_ONLY: bool = true;
    type Response = u64;

    async fn run(&self, replica: &Replica) -> Result<u64, Error> {
        let dispatcher = replica.wait_for_dispatcher().await?;
        let event = |reply| DispatchEvent::AcceptHandover(self.clone(), reply);
        let adopted = dispatcher.send_and_await_reply(replica.number(), event).await;
        Ok(adopted.ok_or_else(|| replica.not_leader_error())? as u64)
    }
}
