//! Cluster administration calls.

use proto::admin::v1::cluster_service_client::ClusterServiceClient;
use proto::admin::v1::{
    AcceptClockRequest, AcceptClockResponse, AddNodeRequest, AddNodeResponse, AdvanceClockRequest,
    AdvanceClockResponse, DrainNodeRequest, DrainNodeResponse, ListLateRequest, ListLateResponse, RemoveNodeRequest,
    RemoveNodeResponse, StatusRequest, StatusResponse, TransferLeaderRequest, TransferLeaderResponse,
};

use crate::call::{CallOptions, Client, MESSAGE_BYTES_MAX};
use crate::error::Error;
use crate::transport::connection::Connection;

fn service(channel: Connection) -> ClusterServiceClient<Connection> {
    ClusterServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

impl Client {
    /// Returns the state of the cluster, with the alarms of all nodes. It works without a quorum. A node that was
    /// removed, or not added yet, responds with `not_member`. That response is returned only if no member responds at
    /// any of the configured endpoints.
    pub async fn cluster_status(&self) -> Result<StatusResponse, Error> {
        let first_status = self.send(StatusRequest {}).await?;
        if first_status.not_member {
            for endpoint in self.endpoints() {
                if let Some(status) = self.cluster_status_of(endpoint).await.ok().filter(|status| !status.not_member) {
                    return Ok(status);
                }
            }
        }
        Ok(first_status)
    }

    /// Lists the most recent late triggers and their causes, from one node or all nodes.
    pub async fn list_late(&self, request: ListLateRequest) -> Result<ListLateResponse, Error> {
        self.send(request).await
    }

    /// Returns the status from the node at `endpoint`, in a single attempt.
    pub async fn cluster_status_of(&self, endpoint: &str) -> Result<StatusResponse, Error> {
        let send = |channel, request| async move { service(channel).status(request).await };
        // `policy.attempt` is the timeout of one attempt.
        self.attempt_call(endpoint, self.policy.attempt, StatusRequest {}, &send).await
    }

    /// Moves the leadership of a partition and pins it there. The call is retried only if it names the target.
    pub async fn transfer_leader(&self, request: TransferLeaderRequest) -> Result<TransferLeaderResponse, Error> {
        // With `to` = 0 the server picks the new leader, so a retry could move the leadership twice.
        let options = CallOptions {
            partition: Some(request.partition),
            is_idempotent: request.to != 0,
            ..CallOptions::default()
        };
        self.call_with_retries(options, request, |channel, request| async move {
            service(channel).transfer_leader(request).await
        })
        .await
    }

    /// Adds a running, empty node to every partition. In a cluster with a replica count, it gets only partition 0 and
    /// the replicas that are missing. Returns when it is a voter in these partitions, which may take longer than the
    /// default timeout.
    pub async fn add_node(&self, request: AddNodeRequest) -> Result<AddNodeResponse, Error> {
        self.call_with_retries(CallOptions::idempotent(), request, |channel, request| async move {
            service(channel).add_node(request).await
        })
        .await
    }

    /// Removes a node from every partition.
    pub async fn remove_node(&self, request: RemoveNodeRequest) -> Result<RemoveNodeResponse, Error> {
        self.call_with_retries(CallOptions::idempotent(), request, |channel, request| async move {
            service(channel).remove_node(request).await
        })
        .await
    }

    /// Moves leadership off a node. With `undo`, lets the node lead again.
    pub async fn drain_node(&self, request: DrainNodeRequest) -> Result<DrainNodeResponse, Error> {
        self.call_with_retries(CallOptions::idempotent(), request, |channel, request| async move {
            service(channel).drain_node(request).await
        })
        .await
    }

    /// Accepts the clock of a partition's leader after a jump that no majority confirmed. It is not retried after an
    /// unknown outcome, because the clock may have changed again.
    pub async fn accept_clock(&self, request: AcceptClockRequest) -> Result<AcceptClockResponse, Error> {
        let options = CallOptions { partition: Some(request.partition), ..CallOptions::not_idempotent() };
        self.call_with_retries(options, request, |channel, request| async move {
            service(channel).accept_clock(request).await
        })
        .await
    }

    /// Advances the virtual clock. It is not retried after an unknown outcome, because the clock would move twice. The
    /// call lasts until the work that becomes due is done; use [`Client::with_policy`] to allow more time.
    pub async fn advance_clock(&self, request: AdvanceClockRequest) -> Result<AdvanceClockResponse, Error> {
        self.call_with_retries(CallOptions::not_idempotent(), request, |channel, request| async move {
            service(channel).advance_clock(request).await
        })
        .await
    }
}
