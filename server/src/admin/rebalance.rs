//! The calls that move replicas.
//!
//! No plan is stored. Each call plans from the groups' members and the nodes' zones, and makes at most one move. The
//! leader of partition 0 answers all such calls, so that callers share one move instead of starting several.
//!
//! Two things can stop a plan. An **objection** is a peak of load (many triggers that are due soon, or a large
//! backlog), and `force` overrides it. An **obstacle** is a target node that is unhealthy or lacks room.
//!
//! In requests, `without` is the node that is being removed, or 0, and `repair_only` creates only the missing replicas.
//! Errors that concern the whole cluster name partition 0.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use node::Node;
use node::call::CallContext;
use node::cluster::{format_partition_list, wrong_state_error};
use node::concurrent::spawn;
use node::config::REPLICAS_MAX;
use node::error::Error;
use node::health::drain;
use node::health::report;
use proto::admin::v1;
use rpc::calls::{AnyNodeHandler, CallHandler, LeaderContext, LeaderHandler};
use tokio::sync::Mutex;

use super::cluster::{MEMBERSHIP_CHANGE_TIMEOUT, membership_change_error, runs_with_empty_data_dir};
use super::move_targets::MoveTargets;
use super::{AdminHandler, peak};
use crate::placement::planner::{self, Goal, Host};

/// How long after the last call of a removal other plans are rejected. They would move replicas back to the node.
const REMOVAL_GUARD_PERIOD: Duration = Duration::from_secs(15);
/// How long a move waits before it reports that its partition is busy with another change.
const BUSY_PAUSE: Duration = Duration::from_secs(1);

/// The moves that this node has started.
pub(crate) struct ReplicaMover {
    forecast_handler: Arc<CallHandler>,
    state: Mutex<MoverState>,
}

#[derive(Default)]
struct MoverState {
    /// The latest move. If it has failed, it stays until a caller has received the error.
    latest_move: Option<(v1::ReplicaMove, MoveTask)>,
    /// The node whose replicas are moving away, and the time of the last call for that.
    node_being_removed: Option<(u64, Instant)>,
}

/// A started move, for which several calls can wait.
type MoveTask = Shared<BoxFuture<'static, Result<MoveProgress, Error>>>;

#[derive(Clone)]
enum MoveProgress {
    Finished,
    /// The move is still running, or its partition is busy with another change.
    Unfinished,
}

struct RebalancePlan {
    replica_count: u32,
    moves: Vec<v1::ReplicaMove>,
    replaces_lost_node: bool,
    /// The reason why a target cannot take its replica.
    obstacle: Option<String>,
}

impl ReplicaMover {
    /// Creates the mover. `calls` must include `Forecast`.
    pub(crate) fn new(node: &Node, calls: &[Arc<CallHandler>]) -> Arc<ReplicaMover> {
        Arc::new(ReplicaMover {
            // This also registers the query with which other nodes read this node's backlog.
            forecast_handler: peak::register_and_find_forecast_handler(node, calls),
            state: Mutex::default(),
        })
    }
}

impl MoverState {
    /// Removes the latest move if it has failed, and returns it with its error.
    fn take_failure(&mut self) -> Option<(v1::ReplicaMove, Error)> {
        let error = self.latest_move.as_ref()?.1.peek()?.clone().err()?;
        self.latest_move.take().map(|(failed_move, _)| (failed_move, error))
    }
}

impl AnyNodeHandler<v1::PlanRebalanceRequest> for AdminHandler {
    async fn handle_on_any_node(
        &self,
        _: &str,
        message: v1::PlanRebalanceRequest,
        call: CallContext,
    ) -> Result<v1::PlanRebalanceResponse, Error> {
        let plan = self.plan_rebalance(message, call).await?;
        let objection = self.find_objection(&plan, call).await?.unwrap_or_default();
        let obstacle = plan.obstacle.unwrap_or_default();
        Ok(v1::PlanRebalanceResponse { replicas: plan.replica_count, moves: plan.moves, objection, obstacle })
    }
}

impl LeaderHandler<v1::RebalanceRequest> for AdminHandler {
    async fn handle_on_leader(
        &self,
        context: LeaderContext<'_>,
        message: v1::RebalanceRequest,
    ) -> Result<v1::RebalanceResponse, Error> {
        let v1::RebalanceRequest { replicas, without, repair_only, force } = message;
        let mut state = self.replica_mover.state.lock().await;
        // During a removal, only that removal and plain repairs are allowed.
        if let Some((node, last_call_at)) = state.node_being_removed
            && (node != without && (without != 0 || !repair_only))
            && last_call_at.elapsed() < REMOVAL_GUARD_PERIOD
            && self.find_member(node).is_ok()
        {
            return Err(Error::MembershipBusy { reason: format!("node {node} is being removed") });
        }
        // Check for a running move before planning. If a move ends during the planning, the plan may still contain it,
        // and it must not be started again.
        let running_move =
            state.latest_move.clone().filter(|(_, move_task)| move_task.clone().now_or_never().is_none());
        let plan =
            self.plan_rebalance(v1::PlanRebalanceRequest { replicas, without, repair_only }, context.call).await?;
        let changes_replica_count = self.node.cluster().layout.replicas_per_partition() != Some(plan.replica_count);
        if running_move.is_none() || changes_replica_count {
            // A move that failed between two calls must not start again unnoticed, if no amount of retrying can make it
            // succeed.
            if let Some((failed_move, error)) = state.take_failure()
                && !error.may_retry(node::wire::RetryHorizon::Indefinitely)
                && plan.moves.first() == Some(&failed_move)
            {
                return Err(error);
            }
            if let Some(obstacle) = &plan.obstacle {
                return Err(wrong_state_error(0, obstacle.clone()));
            }
            if !force && let Some(objection) = self.find_objection(&plan, context.call).await? {
                return Err(wrong_state_error(0, format!("{objection}. Wait until it has passed, or use --force")));
            }
        }
        if changes_replica_count {
            let term = context.replica.raft_group().status().leadership.term;
            tracing::info!(replicas = plan.replica_count, "an operator changed the number of replicas");
            self.node.cluster().layout.change_replica_count(self.node.raft(), term, plan.replica_count).await;
        }
        if without != 0 {
            state.node_being_removed = Some((without, Instant::now()));
        }
        let current_move = running_move
            .or_else(|| plan.moves.first().map(|next_move| (next_move.clone(), self.start_move(next_move.clone()))));
        state.latest_move.clone_from(&current_move);
        drop(state);

        let mut response = v1::RebalanceResponse { replicas: plan.replica_count, moves: plan.moves, finished: None };
        let Some((current_move, move_task)) = current_move else { return Ok(response) };
        response.moves.retain(|planned| *planned != current_move);
        match tokio::time::timeout(context.call.time_left() / 2, move_task)
            .await
            .unwrap_or(Ok(MoveProgress::Unfinished))
        {
            Ok(MoveProgress::Finished) => response.finished = Some(current_move),
            Ok(MoveProgress::Unfinished) => response.moves.insert(0, current_move),
            Err(error) => {
                self.replica_mover.state.lock().await.take_failure();
                return Err(error);
            }
        }
        Ok(response)
    }
}

impl AdminHandler {
    /// Makes moves until none is left.
    pub(super) async fn rebalance_until_done(&self, request: v1::RebalanceRequest) -> Result<(), Error> {
        let started_at = Instant::now();
        while started_at.elapsed() < MEMBERSHIP_CHANGE_TIMEOUT {
            // Boxing keeps the future of the caller small.
            let rebalance = Box::pin(
                self.handle_or_forward_to_leader(request, CallContext::with_timeout(self.node.config().call_timeout)),
            );
            if rebalance.await?.moves.is_empty() {
                return Ok(());
            }
        }
        Err(Error::MembershipBusy { reason: "replicas are still moving; repeat the call to continue".into() })
    }

    /// Starts a move. It continues if the caller disconnects.
    fn start_move(&self, next_move: v1::ReplicaMove) -> MoveTask {
        let task = spawn(move_replica(self.node.clone(), next_move));
        task.map(|result| result.unwrap_or_else(|panic| Err(Error::Internal(panic.to_string())))).boxed().shared()
    }

    /// Returns the reason why the moves of a plan should wait.
    async fn find_objection(&self, plan: &RebalancePlan, call: CallContext) -> Result<Option<String>, Error> {
        if plan.replaces_lost_node || plan.moves.is_empty() {
            return Ok(None);
        }
        peak::describe_current_or_upcoming(&self.node, &self.replica_mover.forecast_handler, call).await
    }

    async fn plan_rebalance(
        &self,
        request: v1::PlanRebalanceRequest,
        call: CallContext,
    ) -> Result<RebalancePlan, Error> {
        let v1::PlanRebalanceRequest { replicas, without, repair_only } = request;
        if replicas > REPLICAS_MAX {
            return Err(Error::invalid("replicas", format!("expected 1 to {REPLICAS_MAX}, got {replicas}")));
        }
        if without != 0 {
            self.find_member(without)?;
        }
        let goal = if repair_only || without != 0 { Goal::Repair } else { Goal::Balance };
        // Collecting the nodes' health reports also updates this node's copy of the cluster's replica count.
        let survey = report::survey_all_nodes(&self.node, report::LONG_SURVEY_TIMEOUT.min(call.time_left() / 2)).await;
        let current_count = self.node.cluster().layout.replicas_per_partition();
        let replicas =
            Some(replicas).filter(|count| *count > 0).or(current_count).or(self.node.config().initial_replica_count);
        let replicas = replicas.ok_or_else(|| {
            Error::invalid("replicas", "expected a number such as 3, because this cluster has no replica count yet")
        })?;
        // The first rebalance needs the zone of every member.
        let needs_all_members = goal == Goal::Balance || current_count.is_none();
        let mut hosts = Vec::new();
        for (node, report) in survey.iter().filter(|(node, _)| **node != without) {
            let available = report.as_ref().is_ok_and(|report| !report.has_no_data());
            if needs_all_members && !available {
                let remedy = format!("Start it, or run `bosingak cluster replace-node {node}`");
                return Err(wrong_state_error(
                    0,
                    format!("node {node} does not respond, or has lost its data. {remedy}"),
                ));
            }
            hosts.push(Host {
                node: *node,
                zone: self.node.cluster().layout.zone(*node).unwrap_or_default(),
                accepts_new_replicas: available,
            });
        }

        let placement = (0..).zip(self.node.raft().fetch_placements().await);
        let placement =
            placement.map(|(partition, result)| result.map_err(|error| membership_change_error(partition, error)));
        let placement: Vec<raft::Placement> = placement.collect::<Result<_, _>>()?;
        // With `false`, drained nodes count as unsuitable too.
        let unsuitable = MoveTargets::from_survey(&survey, false).unsuitable_nodes();
        let planning = tokio::task::spawn_blocking(move || {
            let current: Vec<Vec<u64>> = placement.iter().map(|members| members.voters.clone()).collect();
            let wanted = match goal {
                Goal::Balance => planner::best_layout(&hosts, &current, replicas, goal),
                Goal::Repair => planner::repair_avoiding(&hosts, &current, replicas, &unsuitable),
            };
            // These partitions would span more zones if every node could take replicas.
            let short_of_zones = planner::partitions_short_of_zones(&hosts, &current, replicas, &wanted);
            (planner::moves_between(&hosts, &current, &wanted), wanted, short_of_zones, placement)
        });
        let (moves, wanted, short_of_zones, placement) =
            planning.await.map_err(|panic| Error::Internal(panic.to_string()))?;

        let removed_node_is_empty = runs_with_empty_data_dir(&survey, without);
        let loses_replicas = |partition: &u32| {
            let before = placement[*partition as usize].voters.len();
            let after = wanted[*partition as usize].len();
            // A node that has lost its data may be removed even below the replica count, because its replicas are lost
            // already.
            after == 0 || (after < before.min(replicas as usize) && !removed_node_is_empty)
        };
        let short_of_replicas: Vec<u32> = (0..wanted.len() as u32).filter(loses_replicas).collect();
        if !short_of_replicas.is_empty() {
            return Err(wrong_state_error(
                0,
                format!(
                    "without node {without}, fewer than {replicas} nodes could store {}. Start or add a node first, \
                     use `bosingak cluster replace-node`, or lower the count with --replicas",
                    format_partition_list(&short_of_replicas)
                ),
            ));
        }
        let mut moves: Vec<_> = moves.into_iter().map(move_to_proto).collect();
        plan_stray_learner_removals(&mut moves, placement);
        let replaces_lost_node = removed_node_is_empty || matches!(survey.get(&without), Some(Err(_)));
        if without != 0 && !replaces_lost_node && !short_of_zones.is_empty() {
            let reason = format!(
                "{} would lose a zone, because a node that could take the replica does not respond. Start that node, \
                 or remove it first",
                format_partition_list(&short_of_zones)
            );
            return Err(wrong_state_error(0, reason));
        }
        // A replica on a drained node is better than a missing one.
        let targets = MoveTargets::from_survey(&survey, replaces_lost_node || (repair_only && without == 0));
        // Each move of a repair is worth making, even if a later one is impossible.
        let obstacle = targets.first_obstacle(moves.iter().take(if goal == Goal::Repair { 1 } else { moves.len() }));
        Ok(RebalancePlan { replica_count: replicas, moves, replaces_lost_node, obstacle })
    }
}

/// Converts a move. `from` is 0 if it only adds a replica, and `to` is 0 if it only removes one.
fn move_to_proto(planned: planner::Move) -> v1::ReplicaMove {
    let planner::Move { partition, add, remove, voters } = planned;
    v1::ReplicaMove { partition, from: remove.unwrap_or(0), to: add.unwrap_or(0), voters }
}

async fn move_replica(node: Node, next_move: v1::ReplicaMove) -> Result<MoveProgress, Error> {
    let v1::ReplicaMove { partition, from, to, voters } = next_move;
    if from != 0 {
        let voters_check =
            drain::require_future_majority_caught_up(&node, &[(partition, voters.clone())], drain::CATCH_UP_TIMEOUT)
                .await;
        voters_check.map_err(|reason| wrong_state_error(partition, reason))?;
    }
    tracing::info!(partition, from, to, "moving a replica");
    match node.raft().move_partition(partition, &voters).await {
        Ok(()) => Ok(MoveProgress::Finished),
        // An earlier leader of partition 0 may have started the same move.
        Err(raft::GroupChangeError::Busy) => {
            tokio::time::sleep(BUSY_PAUSE).await;
            Ok(MoveProgress::Unfinished)
        }
        Err(error) => {
            tracing::warn!(partition, from, to, %error, "cannot move a replica");
            Err(membership_change_error(partition, error))
        }
    }
}

/// Adds a move that removes a learner, for each partition without a planned move. An interrupted move may have left
/// such a learner. Partition 0 is skipped, because every node keeps a replica of it.
fn plan_stray_learner_removals(moves: &mut Vec<v1::ReplicaMove>, placement: Vec<raft::Placement>) {
    for (partition, members) in (0..).zip(placement).skip(1) {
        if let Some(from) = members.learners.first().copied()
            && !moves.iter().any(|planned| planned.partition == partition)
        {
            moves.push(v1::ReplicaMove { partition, from, to: 0, voters: members.voters });
        }
    }
}
