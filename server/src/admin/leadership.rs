//! The operator's calls that move leaders: transfer, unpin and drain.

use std::time::Duration;

use node::call::Call;
use node::cluster::fitness::Cause;
use node::cluster::{partition_list, wrong_state};
use node::error::Error;
use node::health::drain;
use node::health::report::{self, Missing, Survey};
use proto::admin::v1;
use proto::admin::v1::cluster_service_client::ClusterServiceClient;
use rpc::calls::AnyNodeHandler;
use tonic::Status;

use super::AdminHandler;
use super::cluster::change_error;

/// How long an undrain waits for its node. It usually follows the node's restart at once.
const RESTART_WITHIN: Duration = Duration::from_secs(10);

impl AnyNodeHandler<v1::TransferLeaderRequest> for AdminHandler {
    async fn handle_on_any_node(
        &self,
        _: &str,
        message: v1::TransferLeaderRequest,
        call: Call,
    ) -> Result<v1::TransferLeaderResponse, Error> {
        let partition = self.node.partition(message.partition)?;
        if let Some(answer) = self.node.forward_to_leader(partition, &message, call).await? {
            return Ok(answer);
        }
        let survey = report::survey(&self.node, report::QUICK).await;
        let status = partition.group().status();
        let target = target(&status, self.node.raft().id(), message.to, &survey)?;
        // A leader that starts a transfer to a dead node accepts no writes until the next election.
        if matches!(survey.get(&target), Some(Err(Missing::Unreachable))) {
            self.check_reachable(partition.number(), target, "lead", report::PATIENT).await?;
        }
        // Transfer even if this node is the target: that confirms that it still leads.
        partition.group().transfer(target).await.map_err(|error| change_error(partition.number(), error))?;
        let leadership = partition.group().leadership().borrow().clone();
        self.node.pins().change(self.node.raft(), partition.number(), status.leadership.term, Some(target)).await;
        let leader = leadership.leader.map_or(0, |leader| leader.node);
        Ok(v1::TransferLeaderResponse { leader, term: leadership.term, pinned: true })
    }
}

impl AnyNodeHandler<v1::UnpinLeaderRequest> for AdminHandler {
    async fn handle_on_any_node(
        &self,
        _: &str,
        message: v1::UnpinLeaderRequest,
        call: Call,
    ) -> Result<v1::UnpinLeaderResponse, Error> {
        let partition = self.node.partition(message.partition)?;
        if let Some(answer) = self.node.forward_to_leader(partition, &message, call).await? {
            return Ok(answer);
        }
        let was_pinned_to = self.node.pins().of(partition.number()).unwrap_or(0);
        self.node
            .pins()
            .change(self.node.raft(), partition.number(), partition.group().status().leadership.term, None)
            .await;
        Ok(v1::UnpinLeaderResponse { was_pinned_to })
    }
}

impl AdminHandler {
    /// Drains a node or undoes that. The node itself does it, so the call is forwarded there.
    pub(super) async fn drain(
        &self,
        message: v1::DrainNodeRequest,
        call: Call,
    ) -> Result<v1::DrainNodeResponse, Status> {
        let member = self.known(message.node)?;
        let (action, within) =
            if message.undo { ("be undrained", RESTART_WITHIN) } else { ("be drained", report::PATIENT) };
        let cause = self.node.fitness().cause_of(message.node);
        let is_own = message.node == self.node.raft().id();
        // An unfit node sees the cluster badly, so it trusts the check of the node that has forwarded the call.
        let is_checked = call.is_forwarded() && cause.is_some();
        let needs_check = !message.undo && !message.force && !is_checked;
        if let Some(Cause::Link(other)) = cause
            && (other == self.node.raft().id() || (is_own && needs_check))
        {
            // Clients retry this error at their next address.
            let reason = format!("the link between nodes {other} and {} is bad, so ask a third node", message.node);
            return Err(Error::NoQuorum { partition: 0, reason }.into());
        }
        self.check_reachable(0, message.node, action, within).await?;
        if needs_check {
            self.check_drain(message.node).await?;
        }
        if !is_own {
            let error = Error::NotLeader { partition: 0, leader: Some(member.endpoint.clone()) };
            let Some(endpoint) = call.pass_on_to(&error) else {
                return Err(Error::UnknownNode { node: message.node }.into());
            };
            let mut client = ClusterServiceClient::new(self.node.forwarder().channel(&endpoint)?);
            return match client.drain_node(call.passed_on(message)).await {
                Ok(answer) => Ok(answer.into_inner()),
                Err(status) => Err(match node::cluster::forward::failed(status) {
                    Error::OutcomeUnknown { .. } => {
                        Error::OutcomeUnknown { reason: format!("node {} did not answer at {endpoint}", message.node) }
                    }
                    error => error,
                }
                .into()),
            };
        }
        let drained = !message.undo;
        // The change takes effect even if the disk fails: that is a common reason for a drain.
        self.node.drained().set(message.node, drained);
        self.node.raft().set_draining(drained);
        let node = self.node.clone();
        let marking = tokio::task::spawn_blocking(move || node.drained().save(message.node, &node.config().data));
        if drained {
            self.hand_over_to_unfit_voters().await?;
            self.members_changed(|node| async move { node.raft().drain().await }).await?;
        }
        // A disk that hangs must not make the drain hang. The mark is written when the disk responds again.
        if let Ok(marked) = tokio::time::timeout(report::PATIENT, marking).await
            && let Err(error) = marked.unwrap_or_else(|panic| Err(panic.into()))
        {
            let node = message.node;
            let reason =
                format!("the change lasts only until node {node} restarts: its data directory failed: {error}");
            return Err(wrong_state(0, reason).into());
        }
        Ok(v1::DrainNodeResponse { partitions: self.partitions().await })
    }

    /// Transfers the partitions that no other voter agrees to lead, as when all disks are nearly full. The drain would
    /// wait for them forever, and stopping the node would give them to such a voter anyway.
    async fn hand_over_to_unfit_voters(&self) -> Result<(), Error> {
        let (me, survey) = (self.node.raft().id(), report::survey(&self.node, report::PATIENT).await);
        let mut alone = Vec::new();
        for partition in self.node.partitions() {
            let status = partition.group().status();
            if !status.leadership.we_lead {
                continue;
            }
            if !status.replicas.iter().any(|replica| replica.voter && replica.node != me) {
                alone.push(status.partition);
            } else if let Some(to) = last_resort(&status, me, &survey)
                && let Err(error) = partition.group().transfer(to).await
            {
                // The caller repeats the drain, which tries again.
                tracing::warn!(partition = status.partition, %error, "cannot transfer leadership");
            }
        }
        if alone.is_empty() {
            return Ok(());
        }
        let list = partition_list(&alone);
        Err(wrong_state(0, format!("node {me} is drained, but keeps leading {list}: there is no other voter")))
    }

    /// Rejects a request about a node that does not answer. Clients do not retry this error.
    async fn check_reachable(&self, partition: u32, node: u64, action: &str, within: Duration) -> Result<(), Error> {
        if report::answers(&self.node, node, within).await {
            return Ok(());
        }
        let reason = format!("node {node} is unreachable, so it cannot {action}. Try again when it is up");
        Err(wrong_state(partition, reason))
    }

    async fn check_drain(&self, node: u64) -> Result<(), Error> {
        let checked = drain::check_stop(&self.node, node, drain::CATCH_UP_WITHIN).await;
        checked.map_err(|reason| wrong_state(0, format!("{reason}. Use --force to drain it anyway")))
    }
}

/// Returns the best of the other voters that respond, if none of them is fit to lead.
fn last_resort(status: &raft::GroupStatus, me: u64, survey: &Survey) -> Option<u64> {
    let others = status.replicas.iter().filter(|replica| replica.voter && replica.node != me);
    let others = others.filter_map(|voter| Some((voter, survey.get(&voter.node)?.as_ref().ok()?)));
    let (voter, report) = others.max_by_key(|(voter, it)| (it.unfit.is_empty(), !it.drained, voter.matched))?;
    (!report.unfit.is_empty()).then_some(voter.node)
}

/// Returns the new leader: `to`, or for 0 the most caught-up other voter, a healthy one if possible.
fn target(status: &raft::GroupStatus, me: u64, to: u64, survey: &Survey) -> Result<u64, Error> {
    let unfit = |node: u64| Some(survey.get(&node)?.as_ref().ok()?.unfit.as_str());
    let is_fit = |node: u64| unfit(node) == Some("");
    let behind = |node: u64| survey.get(&node)?.as_ref().ok()?.replica(status.partition)?.behind;
    let voters = || status.replicas.iter().filter(|replica| replica.voter);
    let target = match to {
        0 => voters()
            .filter(|replica| replica.node != me)
            .max_by_key(|replica| (is_fit(replica.node), behind(replica.node).is_none(), replica.matched))
            .map(|replica| replica.node)
            .ok_or_else(|| wrong_state(status.partition, "there is no other voter".into()))?,
        to if voters().any(|replica| replica.node == to) => to,
        to if survey.contains_key(&to) => {
            let reason = format!("node {to} is not a voter of partition {}", status.partition);
            return Err(wrong_state(status.partition, reason));
        }
        to => return Err(Error::UnknownNode { node: to }),
    };
    match unfit(target) {
        Some(reason) if !reason.is_empty() && voters().any(|voter| is_fit(voter.node)) => {
            Err(wrong_state(status.partition, format!("node {target} would give up leadership at once: {reason}")))
        }
        // It may have the whole log, but would serve nothing until it has applied it.
        _ => match behind(target).filter(|entries| *entries > 0 && target != me) {
            Some(entries) => Err(Error::MembershipBusy { reason: drain::behind(target, status.partition, entries) }),
            None => Ok(target),
        },
    }
}
