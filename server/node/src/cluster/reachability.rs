//! Decides when a caller should stop waiting at this node, and try another one. That depends on the node's [`Fitness`]:
//! it is *unfit* while it has a fault, for example of its disk, clock or network.

use std::time::Duration;

use tokio::time::sleep;
use tonic_types::pb;

use super::fitness::Fitness;
use super::forward;
use crate::error::Error;
use crate::partition::Partition;
use crate::wire::status::{self, Reason};

/// The time for a response that is still on its way, such as from a leader that has transferred its partition.
const RESPONSE_GRACE: Duration = Duration::from_secs(1);
const CHECK_EVERY: Duration = Duration::from_millis(100);

impl Fitness {
    /// Returns whether this node is unfit, and has no good contact with the partition's leader. Another node then
    /// serves the partition better.
    pub fn is_cut_off_from(&self, partition: &Partition) -> bool {
        let has_bad_connection = |leader| self.has_bad_connection_to(leader);
        !self.is_fit()
            && (!partition.has_confirmed_leader() || partition.leader_node_id().is_some_and(has_bad_connection))
    }

    /// Resolves when [`is_cut_off_from`](Self::is_cut_off_from) holds.
    pub async fn wait_until_cut_off_from(&self, partition: &Partition) {
        loop {
            self.wait_until_unfit().await;
            sleep(CHECK_EVERY).await;
            if self.is_cut_off_from(partition) {
                return;
            }
        }
    }

    /// Awaits a call or a stream that was forwarded to the partition's leader. Fails soon after the leader changes or
    /// this node is cut off from it, because a response may then never come.
    pub async fn await_unless_leader_lost<T>(
        &self,
        partition: &Partition,
        response: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let leader = partition.leader_node_id();
        let lost = async {
            // Most calls end earlier, and need not subscribe to anything.
            sleep(CHECK_EVERY).await;
            Box::pin(self.wait_until_leader_lost(partition, leader)).await
        };
        tokio::select! {
            biased;
            response = response => response,
            reason = lost => Err(forward::no_response_error(reason)),
        }
    }

    async fn wait_until_leader_lost(&self, partition: &Partition, leader: Option<u64>) -> &'static str {
        let mut leadership = partition.raft_group().watch_leadership();
        let reason = tokio::select! {
            _ = leadership.wait_for(|current| current.leader.as_ref().map(|member| member.node) != leader) => "it no longer leads",
            () = self.wait_until_cut_off_from(partition) => "this node is cut off from it",
        };
        sleep(RESPONSE_GRACE).await;
        reason
    }

    /// Fails a whole batch if this node is unfit and all items have failed with UNAVAILABLE. In `item_errors`, `None`
    /// is an item that has succeeded. A client retries failed items at the same node, but it retries a failed call at
    /// another one.
    pub fn fail_batch_if_unfit<'a>(
        &self,
        item_errors: impl Iterator<Item = Option<&'a pb::Status>>,
    ) -> Result<(), Error> {
        let unavailable = item_errors.map(|error| error.filter(|error| error.code == tonic::Code::Unavailable as i32));
        let errors: Vec<_> = unavailable.collect::<Option<_>>().unwrap_or_default();
        // The call must not report that it had no effect if one item may have had one.
        let is_unknown = |error: &&pb::Status| {
            status::reason_of_status_proto(error).as_deref() == Some(Reason::OutcomeUnknown.api_name())
        };
        match errors.into_iter().max_by_key(is_unknown) {
            Some(error) if !self.is_fit() => Err(Error::Remote(Box::new(status::from_status_proto(error.clone())))),
            _ => Ok(()),
        }
    }
}
