//! The handlers of `ClusterService` for status, late triggers, membership and clocks.

use std::time::Duration;

use node::call::Call;
use node::cluster::wrong_state;
use node::error::Error;
use node::health::report::{self, Survey};
use node::health::{alarms, drain};
use node::leadership::dispatch::Standing;
use node::metrics::lateness;
use node::partition::Partition;
use node::partition::backlog::{self, Backlog};
use node::validate::Violations;
use node::{Node, wire};
use proto::admin::v1;
use proto::admin::v1::cluster_service_client::ClusterServiceClient;
use proto::admin::v1::cluster_service_server::ClusterService;
use rpc::calls::Anywhere;
use scheduler::read::TopicCounts;
use scheduler::time::{Delay, Timestamp};
use scheduler::upgrade::build_level;
use tonic::{Request, Response, Status};

use super::{AdminHandler, counts, executors, remote_status, scrub};

pub(super) const CHANGE_TIMEOUT: Duration = Duration::from_secs(600);

/// The number of late triggers in a response if the request sets no limit.
const LATE_DEFAULT: u32 = 100;
const LATE_MAX: u32 = 10_000;
/// How long to wait for another node's list of late triggers.
const LATE_WITHIN: Duration = Duration::from_secs(2);

/// The fields of a partition's status that need a running replica on this node.
const REPLICA_FIELDS: &[&str] = &[
    "term",
    "last_log_index",
    "committed_index",
    "applied_index",
    "snapshot_index",
    "purged_index",
    "watermark",
    "voters",
    "learners",
];
/// The fields that are read from its rows.
const COUNT_FIELDS: &[&str] = &["scheduled", "fired", "dead_lettered", "completed_total"];
/// The fields that only the leader's dispatcher knows.
const DISPATCHER_FIELDS: &[&str] = &["in_flight", "oldest_overdue", "lateness"];
/// The fields that the leader reports to other nodes.
const REPORTED_FIELDS: &[&str] = &["lag", "clock_hold"];

#[tonic::async_trait]
impl ClusterService for AdminHandler {
    async fn add_node(&self, request: Request<v1::AddNodeRequest>) -> Result<Response<v1::AddNodeResponse>, Status> {
        let message = request.into_inner();
        let mut v = Violations::new();
        v.require((1..=u64::from(u32::MAX >> 1)).contains(&message.node), "node", || {
            format!("expected a number from 1 to 2147483647, got {}", message.node)
        });
        for (field, address) in [("endpoint", &message.endpoint), ("peer_endpoint", &message.peer_endpoint)] {
            let valid = address.rsplit_once(':').is_some_and(|(host, port)| {
                !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok_and(|port| port != 0)
            });
            v.require(valid, field, || format!("expected HOST:PORT, got {address:?}"));
        }
        v.finish(())?;
        let member =
            raft::Member { node: message.node, endpoint: message.endpoint, peer_endpoint: message.peer_endpoint };
        self.prepare_member(&member).await?;
        if self.node.layout().replicas().is_some() {
            self.members_changed(move |node| async move { node.raft().join(member).await }).await?;
            self.node.layout().publish(self.node.raft()).await;
            // A missing replica is a greater risk than a copy before a peak.
            self.move_all(v1::RebalanceRequest { repair_only: true, force: true, ..Default::default() }).await?;
        } else {
            self.members_changed(move |node| async move { node.raft().add_node(member).await }).await?;
        }
        let warnings = node::health::founders::warning(&self.node).into_iter().collect();
        Ok(Response::new(v1::AddNodeResponse { partitions: self.partitions().await, warnings }))
    }

    async fn remove_node(
        &self,
        request: Request<v1::RemoveNodeRequest>,
    ) -> Result<Response<v1::RemoveNodeResponse>, Status> {
        let node = request.into_inner().node;
        self.known(node)?;
        let is_placed = self.node.layout().replicas().is_some();
        let is_last_voter = match is_placed {
            true => self.node.raft().members().len() == 1,
            false => self.node.raft().status().iter().any(|group| report::members(group, true) == [node]),
        };
        if is_last_voter {
            return Err(Error::invalid(
                "node",
                format!("expected a node other than the last voter: add a node before you remove node {node}"),
            )
            .into());
        }
        if is_placed {
            let survey = report::survey(&self.node, report::PATIENT).await;
            if !has_lost_data(&survey, node) {
                self.move_all(v1::RebalanceRequest { without: node, ..Default::default() }).await?;
            }
        }
        let checked = drain::check_removal(&self.node, node, drain::CATCH_UP_WITHIN).await;
        checked.map_err(|reason| wrong_state(0, reason))?;
        self.members_changed(move |this| async move { this.raft().remove_node(node).await }).await?;
        Ok(Response::new(v1::RemoveNodeResponse { partitions: self.partitions().await }))
    }

    async fn drain_node(
        &self,
        request: Request<v1::DrainNodeRequest>,
    ) -> Result<Response<v1::DrainNodeResponse>, Status> {
        let call = Call::of_item(request.metadata(), CHANGE_TIMEOUT);
        Ok(Response::new(self.drain(request.into_inner(), call).await?))
    }

    async fn advance_clock(
        &self,
        request: Request<v1::AdvanceClockRequest>,
    ) -> Result<Response<v1::AdvanceClockResponse>, Status> {
        let answer = self.advance(request.into_inner()).await.map_err(Status::from)?;
        Ok(Response::new(answer))
    }
}

impl Anywhere<v1::AcceptClockRequest> for AdminHandler {
    async fn anywhere(
        &self,
        _: &str,
        message: v1::AcceptClockRequest,
        call: Call,
    ) -> Result<v1::AcceptClockResponse, Error> {
        let partition = self.node.partition(message.partition)?;
        if let Some(answer) = self.node.forward_to_leader(partition, &message, call).await? {
            return Ok(answer);
        }
        let accepted = partition.accept_clock()?;
        tracing::warn!(partition = partition.number(), %accepted, "an operator accepted this node's clock");
        Ok(v1::AcceptClockResponse { accepted: Some(wire::moment(accepted)) })
    }
}

impl Anywhere<v1::StatusRequest> for AdminHandler {
    async fn anywhere(&self, _: &str, _: v1::StatusRequest, call: Call) -> Result<v1::StatusResponse, Error> {
        let me = self.node.raft().id();
        if call.is_forwarded() {
            // Another node needs the partitions that this one leads. It has its own survey.
            let partitions = self.local_status().await;
            return Ok(v1::StatusResponse { node: me, partitions, ..Default::default() });
        }
        let ((partitions, survey), (executors, executor_partitions), erased_data, ()) = tokio::join!(
            self.complete_status(call),
            executors::collect(&self.node),
            scrub::status(&self.node),
            self.node.raft().refresh_is_removed()
        );
        if !self.node.is_member() {
            return Ok(self.status_of_non_member());
        }
        let is_own = |executor: &v1::ExecutorStatus| self.node.partitions()[executor.partition as usize].leads();
        let (executors, remote_executors) = executors.into_iter().partition(is_own);
        let unreachable = report::unreachable(&self.node, &survey);
        let nodes = self.node.raft().members().into_iter().map(|member| v1::NodeStatus {
            node: member.node,
            endpoint: member.endpoint,
            peer_endpoint: member.peer_endpoint,
            reachable: !unreachable.contains(&member.node),
            draining: match survey.get(&member.node) {
                Some(Ok(report)) => report.drained,
                _ => self.node.drained().contains(member.node),
            },
            feature_level: match member.node == me {
                true => build_level(),
                false => self.node.levels().of(member.node).unwrap_or(0),
            },
            zone: self.node.layout().zone(member.node).unwrap_or_default(),
            lost_data: has_lost_data(&survey, member.node),
        });
        Ok(v1::StatusResponse {
            cluster: self.node.config().cluster.clone(),
            cluster_id: self.node.raft().cluster_id().map(|id| format!("{id:016x}")).unwrap_or_default(),
            node: me,
            version: env!("CARGO_PKG_VERSION").into(),
            nodes: nodes.collect(),
            partitions,
            warnings: [
                node::health::warnings::of_survey(&survey),
                node::health::placement::warnings(&self.node, &survey),
                scrub::warnings(&erased_data, self.node.present()),
                scheduling::topic_warnings(&self.node).await,
                node::health::warnings::of(&self.node, scheduling::series::warnings(&self.node).await),
            ]
            .concat(),
            alarms: alarms::of_cluster(&self.node, &survey),
            executors,
            remote_executors,
            executor_partitions,
            replicas: self.node.layout().replicas().unwrap_or(0),
            copies: survey.values().flatten().flat_map(|report| report.copies.clone()).collect(),
            not_member: false,
            erased_data,
        })
    }
}

impl AdminHandler {
    pub(super) async fn partitions(&self) -> Vec<v1::PartitionStatus> {
        match self.node.layout().replicas() {
            Some(_) => self.complete_status(Call::within(report::PATIENT)).await.0,
            None => self.local_status().await,
        }
    }

    /// Returns a status that has nothing about other nodes, because all that this node knows of them is outdated.
    fn status_of_non_member(&self) -> v1::StatusResponse {
        let unknown = [REPLICA_FIELDS, COUNT_FIELDS, DISPATCHER_FIELDS, REPORTED_FIELDS].concat();
        let partitions = self.node.partitions().iter().map(|partition| v1::PartitionStatus {
            partition: partition.number(),
            health: v1::ReplicaHealth::Vacant.into(),
            unknown: unknown.iter().map(|field| (*field).to_owned()).collect(),
            ..Default::default()
        });
        v1::StatusResponse {
            cluster: self.node.config().cluster.clone(),
            node: self.node.raft().id(),
            version: env!("CARGO_PKG_VERSION").into(),
            partitions: partitions.collect(),
            alarms: vec![Error::NotMember.to_string()],
            not_member: true,
            ..Default::default()
        }
    }

    /// Returns the status of the partitions with what the other nodes know, and the survey.
    async fn complete_status(&self, call: Call) -> (Vec<v1::PartitionStatus>, Survey) {
        let (mut partitions, survey, remote) = tokio::join!(
            self.local_status(),
            report::survey(&self.node, report::QUICK),
            remote_status::fetch(&self.node, call)
        );
        remote_status::fill(&self.node, &mut partitions, &remote, &survey);
        for partition in &mut partitions {
            add_leader_report(partition, &survey);
        }
        (partitions, survey)
    }

    async fn local_status(&self) -> Vec<v1::PartitionStatus> {
        let mut partitions = Vec::new();
        let asked =
            self.node.partitions().iter().map(|it| futures::future::join(backlog::standing(it), counts::of(it)));
        let found = futures::future::join_all(asked).await;
        for (partition, (dispatching, counts)) in self.node.partitions().iter().zip(found) {
            let mut status = partition_status(partition, dispatching.as_ref(), counts, self.node.clock().wall());
            // The balancer ignores a pin to a node that was removed.
            status.pinned_to =
                self.node.pins().of(status.partition).filter(|to| status.voters.contains(to)).unwrap_or(0);
            partitions.push(status);
        }
        partitions
    }

    async fn ask_late(
        &self,
        endpoint: &str,
        request: v1::ListLateRequest,
        call: Call,
    ) -> Result<Vec<v1::LateTrigger>, Error> {
        let mut client = ClusterServiceClient::new(self.node.forwarder().channel(endpoint)?)
            .max_decoding_message_size(node::cluster::forward::ANSWER_BYTES_MAX);
        match tokio::time::timeout(LATE_WITHIN, client.list_late(call.passed_on(request))).await {
            Ok(answer) => answer.map(|answer| answer.into_inner().triggers).map_err(node::cluster::forward::failed),
            Err(_) => Err(Error::OutcomeUnknown { reason: format!("no answer within {LATE_WITHIN:?}") }),
        }
    }

    pub(super) fn known(&self, node: u64) -> Result<raft::Member, Error> {
        let found = self.node.raft().members().into_iter().find(|member| member.node == node);
        found.ok_or(Error::UnknownNode { node })
    }

    /// Runs a membership change. It continues if the caller disconnects, so that it is not left half done.
    pub(super) async fn members_changed<F>(&self, change: impl FnOnce(Node) -> F) -> Result<(), Error>
    where
        F: Future<Output = Result<(), raft::ChangeError>> + Send + 'static,
    {
        let change = tokio::spawn(change(self.node.clone()));
        match tokio::time::timeout(CHANGE_TIMEOUT, change).await {
            Ok(Ok(result)) => result.map_err(|error| change_error(0, error)),
            Ok(Err(panic)) => Err(Error::Internal(panic.to_string())),
            Err(_) => Err(Error::MembershipBusy {
                reason: "the change is still in progress; see `bosingak cluster status`".into(),
            }),
        }
    }
}

/// Lists the late triggers of the given node, or of all nodes.
impl Anywhere<v1::ListLateRequest> for AdminHandler {
    async fn anywhere(&self, _: &str, message: v1::ListLateRequest, call: Call) -> Result<v1::ListLateResponse, Error> {
        let mut v = Violations::new();
        v.require(message.limit <= LATE_MAX, "limit", || {
            format!("expected 1 to {LATE_MAX}, or 0 for {LATE_DEFAULT}, got {}", message.limit)
        });
        v.finish(())?;
        let limit = if message.limit == 0 { LATE_DEFAULT } else { message.limit };
        let me = self.node.raft().id();
        let asked = match message.node {
            0 => self.node.raft().members(),
            node => vec![self.known(node)?],
        };
        let others = asked.iter().filter(|member| member.node != me).map(|member| async move {
            let request = v1::ListLateRequest { node: member.node, limit };
            (member.node, self.ask_late(&member.endpoint, request, call).await)
        });
        let mut answer = v1::ListLateResponse::default();
        for (node, found) in futures::future::join_all(others).await {
            match found {
                Ok(found) => answer.triggers.extend(found),
                Err(error) => {
                    tracing::debug!(node, %error, "cannot get a node's late triggers");
                    answer.missing.push(node);
                }
            }
        }
        if asked.iter().any(|member| member.node == me) {
            let own = self.node.late().newest(limit as usize).into_iter();
            answer.triggers.extend(own.map(|(partition, late)| wire::late_trigger(me, partition, &late)));
        }
        let until = |trigger: &v1::LateTrigger| trigger.until.map(|at| (at.seconds, at.nanos));
        answer.triggers.sort_by_key(|trigger| std::cmp::Reverse(until(trigger)));
        answer.triggers.truncate(limit as usize);
        Ok(answer)
    }
}

/// Returns whether a member runs with an empty data directory.
pub(super) fn has_lost_data(survey: &Survey, member: u64) -> bool {
    matches!(survey.get(&member), Some(Ok(report)) if report.is_empty())
}

/// Fills in the fields that only the leader knows, if another node leads and has reported them.
fn add_leader_report(partition: &mut v1::PartitionStatus, survey: &Survey) {
    let report = survey.get(&partition.leader).and_then(|report| report.as_ref().ok());
    if let Some(replica) = report.and_then(|report| report.replica(partition.partition))
        && partition.lag.is_empty()
        && !replica.lag.is_empty()
    {
        partition.lag.clone_from(&replica.lag);
        partition.clock_hold.clone_from(&replica.clock_hold);
        partition.unknown.retain(|field| !REPORTED_FIELDS.contains(&field.as_str()));
    }
}

fn partition_status(
    partition: &Partition,
    dispatching: Option<&Standing>,
    counts: Option<TopicCounts>,
    now: Timestamp,
) -> v1::PartitionStatus {
    let status = partition.group().status();
    let backlog =
        dispatching.map(|standing| Backlog::of_partition(partition, &standing.status, now)).unwrap_or_default();
    let is_running = status.health == raft::Health::Running;
    // A partition that is not open has no counts, but the rest of its status is still returned.
    let counts = counts.filter(|_| is_running);
    let watermark = if is_running { partition.watermark_here() } else { Timestamp::MIN };
    let of = |voter: bool| status.replicas.iter().filter(move |it| it.voter == voter).map(|it| it.node).collect();
    let known = [
        (REPLICA_FIELDS, is_running),
        (COUNT_FIELDS, counts.is_some()),
        (DISPATCHER_FIELDS, dispatching.is_some()),
        (REPORTED_FIELDS, status.leadership.we_lead),
    ];
    let unknown = known.into_iter().filter(|(_, is_known)| !is_known).flat_map(|(fields, _)| fields);
    let counts = counts.unwrap_or_default();
    v1::PartitionStatus {
        partition: status.partition,
        leader: status.leadership.leader.as_ref().filter(|_| status.led).map_or(0, |leader| leader.node),
        term: status.leadership.term,
        last_log_index: status.last_index,
        committed_index: status.committed_index,
        applied_index: status.applied_index,
        snapshot_index: status.checkpoint_index,
        purged_index: status.purged_index,
        watermark: Some(wire::moment(watermark)),
        voters: of(true),
        learners: of(false),
        scheduled: counts.scheduled,
        fired: counts.fired + counts.retrying,
        dead_lettered: counts.dead_lettered,
        in_flight: backlog.held as u64,
        lag: report::lag(&status),
        clock_hold: partition.clock_hold().unwrap_or_default(),
        canary_age: partition.canary_age().map(|age| wire::delay(Delay::from_millis(age.as_millis() as u64))),
        canary_overdue: partition.canary_overdue().is_some(),
        completed_total: counts.completed_total,
        oldest_overdue: backlog.oldest.map(wire::delay),
        lateness: dispatching.map(|standing| v1::LatenessCounts {
            bounds_ms: lateness::BOUNDS_MS.into(),
            counts: standing.lateness.counts().into(),
        }),
        health: health(&status.health).into(),
        feature_level: partition.level_here(),
        pinned_to: 0,
        unknown: unknown.map(|field| (*field).to_owned()).collect(),
    }
}

fn health(health: &raft::Health) -> v1::ReplicaHealth {
    match health {
        raft::Health::Vacant => v1::ReplicaHealth::Vacant,
        raft::Health::Running => v1::ReplicaHealth::Running,
        raft::Health::Rebuilding => v1::ReplicaHealth::Rebuilding,
        raft::Health::Halted(_) => v1::ReplicaHealth::Halted,
        raft::Health::Stopped => v1::ReplicaHealth::Stopped,
    }
}

pub(super) fn change_error(partition: u32, error: raft::ChangeError) -> Error {
    use raft::ChangeError;
    match error {
        ChangeError::NotLeader { leader } => {
            Error::NotLeader { partition, leader: leader.map(|leader| leader.endpoint) }
        }
        ChangeError::Busy => Error::MembershipBusy { reason: "another membership change is in progress".into() },
        ChangeError::UnknownNode(node) => Error::UnknownNode { node },
        ChangeError::Refused(reason) | ChangeError::TimedOut(reason) => Error::MembershipBusy { reason },
        ChangeError::Permanent(reason) => wrong_state(partition, reason),
        ChangeError::Unavailable(reason) => Error::NoQuorum { partition, reason },
    }
}
