//! The operator's calls that move leaders: transfer, unpin and drain.
//!
//! The balancer spreads leaders over the nodes. A transfer **pins** the leader to its new node, so that the balancer
//! does not move it back. A **drained** node gives up the partitions that it leads, usually before it is stopped.
//!
//! Errors that concern a whole node name partition 0. In responses, node 0 stands for no node.

use std::time::Duration;

use node::call::CallContext;
use node::cluster::fitness::UnfitCause;
use node::cluster::{format_partition_list, wrong_state_error};
use node::error::Error;
use node::health::drain;
use node::health::report::{self, MissingReport, Survey};
use proto::admin::v1;
use proto::admin::v1::cluster_service_client::ClusterServiceClient;
use rpc::calls::AnyNodeHandler;
use tonic::Status;

use super::AdminHandler;
use super::cluster::membership_change_error;

/// How long the undoing of a drain waits for its node, which has usually just been restarted.
const RESTART_TIMEOUT: Duration = Duration::from_secs(10);

impl AnyNodeHandler<v1::TransferLeaderRequest> for AdminHandler {
    async fn handle_on_any_node(
        &self,
        _: &str,
        message: v1::TransferLeaderRequest,
        call: CallContext,
    ) -> Result<v1::TransferLeaderResponse, Error> {
        let partition = self.node.partition(message.partition)?;
        if let Some(response) = self.node.forward_unless_leader(partition, &message, call).await? {
            return Ok(response);
        }
        let survey = report::survey_all_nodes(&self.node, report::SHORT_SURVEY_TIMEOUT).await;
        let status = partition.raft_group().status();
        let target = choose_new_leader(&status, self.node.raft().id(), message.to, &survey)?;
        // A leader that starts a transfer to a dead node accepts no writes until the next election.
        if matches!(survey.get(&target), Some(Err(MissingReport::Unreachable))) {
            self.check_reachable(partition.number(), target, "lead", report::LONG_SURVEY_TIMEOUT).await?;
        }
        // Transfer even if this node is the target: that confirms that it still leads.
        partition
            .raft_group()
            .transfer_leadership(target)
            .await
            .map_err(|error| membership_change_error(partition.number(), error))?;
        let leadership = partition.raft_group().watch_leadership().borrow().clone();
        self.node
            .cluster()
            .leader_pins
            .set_and_broadcast(self.node.raft(), partition.number(), status.leadership.term, Some(target))
            .await;
        let leader = leadership.leader.map_or(0, |leader| leader.node);
        Ok(v1::TransferLeaderResponse { leader, term: leadership.term, pinned: true })
    }
}

impl AnyNodeHandler<v1::UnpinLeaderRequest> for AdminHandler {
    async fn handle_on_any_node(
        &self,
        _: &str,
        message: v1::UnpinLeaderRequest,
        call: CallContext,
    ) -> Result<v1::UnpinLeaderResponse, Error> {
        let partition = self.node.partition(message.partition)?;
        if let Some(response) = self.node.forward_unless_leader(partition, &message, call).await? {
            return Ok(response);
        }
        let was_pinned_to = self.node.cluster().leader_pins.pinned_node(partition.number()).unwrap_or(0);
        self.node
            .cluster()
            .leader_pins
            .set_and_broadcast(
                self.node.raft(),
                partition.number(),
                partition.raft_group().status().leadership.term,
                // Pin it to no node.
                None,
            )
            .await;
        Ok(v1::UnpinLeaderResponse { was_pinned_to })
    }
}

impl AdminHandler {
    /// Drains a node or undoes that. The node itself does it, so the call is forwarded there.
    pub(super) async fn drain_or_undrain(
        &self,
        message: v1::DrainNodeRequest,
        call: CallContext,
    ) -> Result<v1::DrainNodeResponse, Status> {
        let member = self.find_member(message.node)?;
        let (action, timeout) =
            if message.undo { ("be undrained", RESTART_TIMEOUT) } else { ("be drained", report::LONG_SURVEY_TIMEOUT) };
        let unfit_cause = self.node.fitness().unfit_cause_of(message.node);
        let is_this_node = message.node == self.node.raft().id();
        // An unfit node cannot reliably tell whether it is safe to stop. So it relies on the check of the node that
        // forwarded the call.
        let was_checked_by_sender = call.is_forwarded() && unfit_cause.is_some();
        let needs_check = !message.undo && !message.force && !was_checked_by_sender;
        if let Some(UnfitCause::ConnectionToPeer(peer)) = unfit_cause
            && (peer == self.node.raft().id() || (is_this_node && needs_check))
        {
            // Clients retry this error at their next address.
            let reason = format!("the link between nodes {peer} and {} is bad, so ask a third node", message.node);
            return Err(Error::NoQuorum { partition: 0, reason }.into());
        }
        self.check_reachable(0, message.node, action, timeout).await?;
        if needs_check {
            self.check_safe_to_drain(message.node).await?;
        }
        if !is_this_node {
            return self.forward_drain(&member, message, call).await;
        }
        let drained = !message.undo;
        // The change takes effect even if the disk fails: that is a common reason for a drain.
        self.node.cluster().drained_nodes.set(message.node, drained);
        self.node.raft().set_draining_leadership(drained);
        let node = self.node.clone();
        let save_task = tokio::task::spawn_blocking(move || {
            node.cluster().drained_nodes.save_own_drain_state(message.node, &node.config().data_dir)
        });
        if drained {
            self.hand_over_to_unfit_voters().await?;
            // A drain changes no members, but like such a change it must continue if the caller disconnects.
            self.run_membership_change(|node| async move { node.raft().drain().await }).await?;
        }
        // A disk that hangs must not make the drain hang. The task saves the change when the disk responds again.
        if let Ok(save_result) = tokio::time::timeout(report::LONG_SURVEY_TIMEOUT, save_task).await
            && let Err(error) = save_result.unwrap_or_else(|panic| Err(panic.into()))
        {
            let node = message.node;
            let reason =
                format!("the change lasts only until node {node} restarts: its data directory failed: {error}");
            return Err(wrong_state_error(0, reason).into());
        }
        Ok(v1::DrainNodeResponse { partitions: self.partition_statuses().await })
    }

    async fn forward_drain(
        &self,
        member: &raft::Member,
        message: v1::DrainNodeRequest,
        call: CallContext,
    ) -> Result<v1::DrainNodeResponse, Status> {
        // `forwarding_address_after_error` reads the target from a `NotLeader` error, so build one that names the
        // member.
        let error = Error::NotLeader { partition: 0, leader: Some(member.client_endpoint.clone()) };
        let Some(endpoint) = call.forwarding_address_after_error(&error) else {
            return Err(Error::UnknownNode { node: message.node }.into());
        };
        let mut client = ClusterServiceClient::new(self.node.forwarder().channel(&endpoint)?);
        match client.drain_node(call.forwarded_request(message)).await {
            Ok(response) => Ok(response.into_inner()),
            Err(status) => Err(match node::cluster::forward::error_from_status(status) {
                Error::OutcomeUnknown { .. } => {
                    Error::OutcomeUnknown { reason: format!("node {} did not answer at {endpoint}", message.node) }
                }
                error => error,
            }
            .into()),
        }
    }

    /// Transfers the partitions that no other voter agrees to lead, as when all disks are nearly full. The drain would
    /// wait for them forever, and stopping the node would give them to such a voter anyway.
    async fn hand_over_to_unfit_voters(&self) -> Result<(), Error> {
        let own_id = self.node.raft().id();
        let survey = report::survey_all_nodes(&self.node, report::LONG_SURVEY_TIMEOUT).await;
        let mut sole_voter_partitions = Vec::new();
        for partition in self.node.partitions() {
            let status = partition.raft_group().status();
            if !status.leadership.we_lead {
                continue;
            }
            if !status.replicas.iter().any(|replica| replica.is_voter && replica.node != own_id) {
                sole_voter_partitions.push(status.partition);
            } else if let Some(to) = best_unfit_voter(&status, own_id, &survey)
                && let Err(error) = partition.raft_group().transfer_leadership(to).await
            {
                // The caller repeats the drain, which tries again.
                tracing::warn!(partition = status.partition, %error, "cannot transfer leadership");
            }
        }
        if sole_voter_partitions.is_empty() {
            return Ok(());
        }
        let list = format_partition_list(&sole_voter_partitions);
        Err(wrong_state_error(
            0,
            format!("node {own_id} is drained, but keeps leading {list}: there is no other voter"),
        ))
    }

    /// Rejects a request about a node that does not answer, with the message "so it cannot `action`". Clients do not
    /// retry this error.
    async fn check_reachable(&self, partition: u32, node: u64, action: &str, timeout: Duration) -> Result<(), Error> {
        if report::responds_within(&self.node, node, timeout).await {
            return Ok(());
        }
        let reason = format!("node {node} is unreachable, so it cannot {action}. Try again when it is up");
        Err(wrong_state_error(partition, reason))
    }

    async fn check_safe_to_drain(&self, node: u64) -> Result<(), Error> {
        let stop_check = drain::check_safe_to_stop(&self.node, node, drain::CATCH_UP_TIMEOUT).await;
        stop_check.map_err(|reason| wrong_state_error(0, format!("{reason}. Use --force to drain it anyway")))
    }
}

/// Returns the best of the other voters that respond, if none of them is fit to lead.
fn best_unfit_voter(status: &raft::GroupStatus, own_id: u64, survey: &Survey) -> Option<u64> {
    let other_voters = status.replicas.iter().filter(|replica| replica.is_voter && replica.node != own_id);
    let other_voters = other_voters.filter_map(|voter| Some((voter, survey.get(&voter.node)?.as_ref().ok()?)));
    let (voter, report) = other_voters
        .max_by_key(|(voter, report)| (report.reason_not_to_lead.is_empty(), !report.drained, voter.matched_index))?;
    (!report.reason_not_to_lead.is_empty()).then_some(voter.node)
}

/// Returns the new leader: `to`, or for 0 the most caught-up other voter, a healthy one if possible.
fn choose_new_leader(status: &raft::GroupStatus, own_id: u64, to: u64, survey: &Survey) -> Result<u64, Error> {
    // `None` if the node sent no report, and empty if it is fit to lead.
    let unfit_reason = |node: u64| Some(survey.get(&node)?.as_ref().ok()?.reason_not_to_lead.as_str());
    let is_fit = |node: u64| unfit_reason(node) == Some("");
    // `None` unless the node reports that its replica is catching up.
    let unapplied_entries =
        |node: u64| survey.get(&node)?.as_ref().ok()?.replica(status.partition)?.entries_behind_if_catching_up;
    let voters = || status.replicas.iter().filter(|replica| replica.is_voter);
    let target = match to {
        0 => voters()
            .filter(|replica| replica.node != own_id)
            .max_by_key(|replica| {
                (is_fit(replica.node), unapplied_entries(replica.node).is_none(), replica.matched_index)
            })
            .map(|replica| replica.node)
            .ok_or_else(|| wrong_state_error(status.partition, "there is no other voter".into()))?,
        to if voters().any(|replica| replica.node == to) => to,
        to if survey.contains_key(&to) => {
            let reason = format!("node {to} is not a voter of partition {}", status.partition);
            return Err(wrong_state_error(status.partition, reason));
        }
        to => return Err(Error::UnknownNode { node: to }),
    };
    match unfit_reason(target) {
        Some(reason) if !reason.is_empty() && voters().any(|voter| is_fit(voter.node)) => Err(wrong_state_error(
            status.partition,
            format!("node {target} would give up leadership at once: {reason}"),
        )),
        // It may have the whole log, but would serve nothing until it has applied it.
        _ => match unapplied_entries(target).filter(|entries| *entries > 0 && target != own_id) {
            Some(entries) => {
                Err(Error::MembershipBusy { reason: drain::lag_message(target, status.partition, entries) })
            }
            None => Ok(target),
        },
    }
}
