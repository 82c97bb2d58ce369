//! The handlers of `ClusterService` for membership and clocks. Those for the status and late triggers are submodules.
//!
//! A cluster either has a configured number of replicas per partition, or keeps every partition on every node. Errors
//! that concern the whole cluster name partition 0.

mod late;
mod remote_status;
mod status;

use std::time::Duration;

use node::call::CallContext;
use node::cluster::wrong_state_error;
use node::concurrent::spawn;
use node::error::Error;
use node::health::drain;
use node::health::report::{self, Survey};
use node::validate::Violations;
use node::{Node, wire};
use proto::admin::v1;
use proto::admin::v1::cluster_service_server::ClusterService;
use rpc::calls::AnyNodeHandler;
use tonic::{Request, Response, Status};

use super::AdminHandler;

/// How long a call waits for a change of members or replicas.
pub(super) const MEMBERSHIP_CHANGE_TIMEOUT: Duration = Duration::from_secs(600);

#[tonic::async_trait]
impl ClusterService for AdminHandler {
    async fn add_node(&self, request: Request<v1::AddNodeRequest>) -> Result<Response<v1::AddNodeResponse>, Status> {
        let message = request.into_inner();
        let mut violations = Violations::new();
        violations.require((1..=u64::from(u32::MAX >> 1)).contains(&message.node), "node", || {
            format!("expected a number from 1 to 2147483647, got {}", message.node)
        });
        for (field, address) in [("endpoint", &message.endpoint), ("peer_endpoint", &message.peer_endpoint)] {
            violations.require(is_host_and_port(address), field, || format!("expected HOST:PORT, got {address:?}"));
        }
        violations.into_result(())?;
        let member = raft::Member {
            node: message.node,
            client_endpoint: message.endpoint,
            peer_endpoint: message.peer_endpoint,
        };
        // If the node is a member already, this updates its addresses.
        self.check_candidate_and_update_addresses(&member).await?;
        if self.node.cluster().layout.replicas_per_partition().is_some() {
            self.run_membership_change(move |node| async move { node.raft().add_node_as_learner(member).await })
                .await?;
            self.node.cluster().layout.save_and_broadcast_replica_count(self.node.raft()).await;
            // Create the missing replicas even if many triggers are due soon: lacking replicas is the greater risk.
            self.rebalance_until_done(v1::RebalanceRequest { repair_only: true, force: true, ..Default::default() })
                .await?;
        } else {
            self.run_membership_change(move |node| async move { node.raft().add_node(member).await }).await?;
        }
        let warnings = node::health::initial_members::outdated_member_config_warning(&self.node).into_iter().collect();
        Ok(Response::new(v1::AddNodeResponse { partitions: self.partition_statuses().await, warnings }))
    }

    async fn remove_node(
        &self,
        request: Request<v1::RemoveNodeRequest>,
    ) -> Result<Response<v1::RemoveNodeResponse>, Status> {
        let node = request.into_inner().node;
        self.find_member(node)?;
        let has_replica_count = self.node.cluster().layout.replicas_per_partition().is_some();
        let is_last_voter = match has_replica_count {
            true => self.node.raft().members().len() == 1,
            false => self.node.raft().group_statuses().iter().any(|group| report::voters(group) == [node]),
        };
        if is_last_voter {
            return Err(Error::invalid(
                "node",
                format!("expected a node other than the last voter: add a node before you remove node {node}"),
            )
            .into());
        }
        if has_replica_count {
            let survey = report::survey_all_nodes(&self.node, report::LONG_SURVEY_TIMEOUT).await;
            // Move the node's replicas to the other nodes first.
            if !runs_with_empty_data_dir(&survey, node) {
                self.rebalance_until_done(v1::RebalanceRequest { without: node, ..Default::default() }).await?;
            }
        }
        let removal_check = drain::check_safe_to_remove(&self.node, node, drain::CATCH_UP_TIMEOUT).await;
        removal_check.map_err(|reason| wrong_state_error(0, reason))?;
        self.run_membership_change(move |local_node| async move { local_node.raft().remove_node(node).await }).await?;
        Ok(Response::new(v1::RemoveNodeResponse { partitions: self.partition_statuses().await }))
    }

    async fn drain_node(
        &self,
        request: Request<v1::DrainNodeRequest>,
    ) -> Result<Response<v1::DrainNodeResponse>, Status> {
        // A drain can be slow, so it gets the whole timeout of a membership change.
        let call = CallContext::ignoring_caller_deadline(request.metadata(), MEMBERSHIP_CHANGE_TIMEOUT);
        Ok(Response::new(self.drain_or_undrain(request.into_inner(), call).await?))
    }

    async fn advance_clock(
        &self,
        request: Request<v1::AdvanceClockRequest>,
    ) -> Result<Response<v1::AdvanceClockResponse>, Status> {
        let response = self.advance_test_clock(request.into_inner()).await.map_err(Status::from)?;
        Ok(Response::new(response))
    }
}

impl AnyNodeHandler<v1::AcceptClockRequest> for AdminHandler {
    async fn handle_on_any_node(
        &self,
        _: &str,
        message: v1::AcceptClockRequest,
        call: CallContext,
    ) -> Result<v1::AcceptClockResponse, Error> {
        let partition = self.node.partition(message.partition)?;
        if let Some(response) = self.node.forward_unless_leader(partition, &message, call).await? {
            return Ok(response);
        }
        // The partition's time follows this node's clock from now on, even if no majority of clocks agrees with it.
        let accepted_time = partition.accept_own_clock()?;
        tracing::warn!(partition = partition.number(), accepted = %accepted_time, "an operator accepted this node's clock");
        Ok(v1::AcceptClockResponse { accepted: Some(wire::timestamp_to_proto(accepted_time)) })
    }
}

impl AdminHandler {
    pub(super) fn find_member(&self, node: u64) -> Result<raft::Member, Error> {
        self.node.raft().members().into_iter().find(|member| member.node == node).ok_or(Error::UnknownNode { node })
    }

    /// Runs a membership change. It continues if the caller disconnects, so that it is not left half done.
    pub(super) async fn run_membership_change<F>(&self, change: impl FnOnce(Node) -> F) -> Result<(), Error>
    where
        F: Future<Output = Result<(), raft::GroupChangeError>> + Send + 'static,
    {
        let change = spawn(change(self.node.clone()));
        match tokio::time::timeout(MEMBERSHIP_CHANGE_TIMEOUT, change).await {
            Ok(Ok(result)) => result.map_err(|error| membership_change_error(0, error)),
            Ok(Err(panic)) => Err(Error::Internal(panic.to_string())),
            Err(_) => Err(Error::MembershipBusy {
                reason: "the change is still in progress; see `bosingak cluster status`".into(),
            }),
        }
    }
}

fn is_host_and_port(address: &str) -> bool {
    let Some((host, port)) = address.rsplit_once(':') else { return false };
    !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok_and(|port| port != 0)
}

/// Returns whether a member runs with an empty data directory.
pub(super) fn runs_with_empty_data_dir(survey: &Survey, member: u64) -> bool {
    matches!(survey.get(&member), Some(Ok(report)) if report.has_no_data())
}

pub(super) fn membership_change_error(partition: u32, error: raft::GroupChangeError) -> Error {
    use raft::GroupChangeError;
    match error {
        GroupChangeError::NotLeader { leader } => {
            Error::NotLeader { partition, leader: leader.map(|leader| leader.client_endpoint) }
        }
        GroupChangeError::Busy => Error::MembershipBusy { reason: "another membership change is in progress".into() },
        GroupChangeError::UnknownNode(node) => Error::UnknownNode { node },
        GroupChangeError::Refused(reason) | GroupChangeError::TimedOut(reason) => Error::MembershipBusy { reason },
        GroupChangeError::Permanent(reason) => wrong_state_error(partition, reason),
        GroupChangeError::Unavailable(reason) => Error::NoQuorum { partition, reason },
    }
}
