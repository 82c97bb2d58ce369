//! The status of the cluster and of its partitions.
//!
//! A node may not know every field of a partition's status. It lists the missing ones in `unknown`, so that a caller
//! does not take them for zeros.

use commerce::health::manual_review;
use node::call::CallContext;
use node::cluster::fitness::UnfitCause;
use node::concurrent::join_all;
use node::error::Error;
use node::health::report::{self, Survey};
use node::health::sentences::with_texts_and_runbooks;
use node::health::{alarms, overload, warnings};
use node::leadership::dispatch::DispatchStatus;
use node::metrics::lateness;
use node::partition::backlog::{self, Backlog};
use node::partition::{Partition, counts};
use node::wire;
use proto::admin::v1;
use rpc::calls::AnyNodeHandler;
use scheduler::read::TopicCounts;
use scheduler::time::{Delay, Timestamp};
use scheduler::upgrade::max_supported_level;

use super::{remote_status, runs_with_empty_data_dir};
use crate::admin::{AdminHandler, executors, scrub};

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
/// The fields that are read from the replica's rows.
const COUNT_FIELDS: &[&str] = &["scheduled", "fired", "dead_lettered", "completed_total"];
/// The fields that only the leader's dispatcher knows.
const DISPATCHER_FIELDS: &[&str] = &["in_flight", "oldest_overdue", "lateness"];
/// The fields that the leader reports to other nodes.
const LEADER_REPORT_FIELDS: &[&str] = &["lag", "clock_hold"];

impl AnyNodeHandler<v1::StatusRequest> for AdminHandler {
    async fn handle_on_any_node(
        &self,
        _: &str,
        _: v1::StatusRequest,
        call: CallContext,
    ) -> Result<v1::StatusResponse, Error> {
        let own_id = self.node.raft().id();
        if call.is_forwarded() {
            // Another node needs the partitions that this one leads. It has its own survey.
            let partitions = self.local_status().await;
            return Ok(v1::StatusResponse { node: own_id, partitions, ..Default::default() });
        }
        let ((partitions, survey), executor_list, unscrubbed_nodes, ()) = tokio::join!(
            self.status_with_survey(call),
            executors::collect_from_leaders(&self.node),
            scrub::query_nodes_with_erased_data(&self.node),
            self.node.raft().refresh_is_removed()
        );
        if !self.node.is_cluster_member() {
            return Ok(self.status_of_non_member());
        }
        let is_led_here =
            |executor: &v1::ExecutorStatus| self.node.partitions()[executor.partition as usize].is_leader();
        let (executors, remote_executors) = executor_list.executors.into_iter().partition(is_led_here);
        let unreachable = report::unreachable_members(&self.node, &survey);
        let nodes = self.node.raft().members().into_iter().map(|member| v1::NodeStatus {
            node: member.node,
            endpoint: member.client_endpoint,
            peer_endpoint: member.peer_endpoint,
            reachable: !unreachable.contains(&member.node),
            // A drained node keeps running, but avoids leadership.
            draining: match survey.get(&member.node) {
                Some(Ok(report)) => report.drained,
                _ => self.node.cluster().drained_nodes.contains(member.node),
            },
            feature_level: match member.node == own_id {
                true => max_supported_level(),
                false => self.node.cluster().feature_levels.reported_by(member.node).unwrap_or(0),
            },
            zone: self.node.cluster().layout.zone(member.node).unwrap_or_default(),
            lost_data: runs_with_empty_data_dir(&survey, member.node),
            unfit: match self.node.fitness().unfit_cause_of(member.node) {
                // A bad connection between two nodes does not show which of them is at fault.
                None | Some(UnfitCause::ConnectionToPeer(_)) => String::new(),
                Some(cause) => cause.to_string(),
            },
        });
        let alarm_details = with_texts_and_runbooks(alarms::from_survey(&self.node, &survey));
        let review_alarm_details =
            with_texts_and_runbooks([overload::alarms(&survey), manual_review::alarms(&survey)].concat());
        Ok(v1::StatusResponse {
            cluster: self.node.config().cluster_name.clone(),
            cluster_id: self.node.raft().cluster_id().map(|id| format!("{id:016x}")).unwrap_or_default(),
            node: own_id,
            version: env!("CARGO_PKG_VERSION").into(),
            nodes: nodes.collect(),
            partitions,
            warnings: [
                warnings::about_drained_nodes(&survey),
                warnings::texts(&node::health::placement::warnings(&self.node, &survey)),
                scrub::overdue_warnings(&unscrubbed_nodes, self.node.current_time()),
                services::topic_warnings(&self.node).await,
                warnings::for_cluster(&self.node),
            ]
            .concat(),
            alarms: texts(&alarm_details),
            alarm_details,
            review_alarms: texts(&review_alarm_details),
            review_alarm_details,
            executors,
            remote_executors,
            executor_partitions: executor_list.complete_partitions,
            has_unlisted_executors: executor_list.has_unlisted.then_some(true),
            // 0 means that every node has every partition.
            replicas: self.node.cluster().layout.replicas_per_partition().unwrap_or(0),
            // The replicas that are being filled from a snapshot.
            copies: survey.values().flatten().flat_map(|report| report.snapshot_copies.clone()).collect(),
            not_member: false,
            erased_data: unscrubbed_nodes,
        })
    }
}

impl AdminHandler {
    pub(in crate::admin) async fn partition_statuses(&self) -> Vec<v1::PartitionStatus> {
        match self.node.cluster().layout.replicas_per_partition() {
            Some(_) => self.status_with_survey(CallContext::with_timeout(report::LONG_SURVEY_TIMEOUT)).await.0,
            // Every node has every partition.
            None => self.local_status().await,
        }
    }

    /// Returns a status that has nothing about other nodes, because all that this node knows of them is outdated.
    fn status_of_non_member(&self) -> v1::StatusResponse {
        let unknown = [REPLICA_FIELDS, COUNT_FIELDS, DISPATCHER_FIELDS, LEADER_REPORT_FIELDS].concat();
        let partitions = self.node.partitions().iter().map(|partition| v1::PartitionStatus {
            partition: partition.number(),
            // This node has no replica.
            health: v1::ReplicaHealth::Vacant.into(),
            unknown: unknown.iter().map(|field| (*field).to_owned()).collect(),
            ..Default::default()
        });
        let alarm = v1::Alarm { node: self.node.raft().id(), ..v1::Alarm::new(v1::AlarmKind::NotMember) };
        let alarm_details = with_texts_and_runbooks(vec![alarm]);
        v1::StatusResponse {
            cluster: self.node.config().cluster_name.clone(),
            node: self.node.raft().id(),
            version: env!("CARGO_PKG_VERSION").into(),
            partitions: partitions.collect(),
            alarms: texts(&alarm_details),
            alarm_details,
            not_member: true,
            ..Default::default()
        }
    }

    /// Returns the status of the partitions with what the other nodes know, and the survey.
    async fn status_with_survey(&self, call: CallContext) -> (Vec<v1::PartitionStatus>, Survey) {
        // A node that misses the survey counts as unreachable, which one that is merely busy must not.
        let is_busy = overload::is_cluster_busy(&self.node);
        let timeout = if is_busy { report::LONG_SURVEY_TIMEOUT } else { report::SHORT_SURVEY_TIMEOUT };
        let (mut partitions, survey, remote) = tokio::join!(
            self.local_status(),
            report::survey_all_nodes(&self.node, timeout),
            remote_status::fetch_from_leaders(&self.node, call)
        );
        remote_status::fill_remote_partitions(&self.node, &mut partitions, &remote, &survey);
        for partition in &mut partitions {
            add_leader_report(partition, &survey);
        }
        (partitions, survey)
    }

    async fn local_status(&self) -> Vec<v1::PartitionStatus> {
        let mut partitions = Vec::new();
        let queries = self.node.partitions().iter().map(|partition| {
            futures::future::join(backlog::dispatch_status(partition), counts::count_triggers(partition))
        });
        let results = join_all(queries).await;
        for (partition, (mut dispatcher_state, counts)) in self.node.partitions().iter().zip(results) {
            if let Some(state) = &mut dispatcher_state {
                backlog::read_unread_lanes(partition, &mut state.dispatcher_snapshot.lanes);
            }
            let mut status =
                partition_status(partition, dispatcher_state.as_ref(), counts, self.node.clock().wall_time());
            // An operator can pin a partition's leadership to a node. A pin to a node that is no longer a voter has no
            // effect, so it is reported as none (0).
            status.pinned_to = self
                .node
                .cluster()
                .leader_pins
                .pinned_node(status.partition)
                .filter(|pinned_node| status.voters.contains(pinned_node))
                .unwrap_or(0);
            partitions.push(status);
        }
        partitions
    }
}

fn texts(alarms: &[v1::Alarm]) -> Vec<String> {
    alarms.iter().map(|alarm| alarm.text.clone()).collect()
}

/// Fills in the fields that only the leader knows, if another node leads and has reported them.
fn add_leader_report(partition: &mut v1::PartitionStatus, survey: &Survey) {
    let report = survey.get(&partition.leader).and_then(|report| report.as_ref().ok());
    if let Some(replica) = report.and_then(|report| report.replica(partition.partition))
        && partition.lag.is_empty()
        && !replica.entries_behind_by_node.is_empty()
    {
        partition.lag.clone_from(&replica.entries_behind_by_node);
        partition.clock_hold.clone_from(&replica.clock_alarm);
        partition.unknown.retain(|field| !LEADER_REPORT_FIELDS.contains(&field.as_str()));
    }
}

fn partition_status(
    partition: &Partition,
    dispatcher_state: Option<&DispatchStatus>,
    counts: Option<TopicCounts>,
    now: Timestamp,
) -> v1::PartitionStatus {
    let status = partition.raft_group().status();
    let backlog =
        dispatcher_state.map(|state| Backlog::from_status(&state.dispatcher_snapshot, now)).unwrap_or_default();
    let is_running = status.health == raft::Health::Running;
    // A partition that is not open has no counts, but the rest of its status is still returned.
    let counts = counts.filter(|_| is_running);
    let watermark = if is_running { partition.local_watermark() } else { Timestamp::MIN };
    let field_groups = [
        (REPLICA_FIELDS, is_running),
        (COUNT_FIELDS, counts.is_some()),
        (DISPATCHER_FIELDS, dispatcher_state.is_some()),
        (LEADER_REPORT_FIELDS, status.leadership.we_lead),
    ];
    let unknown = field_groups.into_iter().filter(|(_, is_known)| !is_known).flat_map(|(fields, _)| fields);
    let counts = counts.unwrap_or_default();
    v1::PartitionStatus {
        partition: status.partition,
        leader: status.leadership.leader.as_ref().filter(|_| status.has_live_leader).map_or(0, |leader| leader.node),
        term: status.leadership.term,
        last_log_index: status.last_index,
        committed_index: status.committed_index,
        applied_index: status.applied_index,
        snapshot_index: status.checkpoint_index,
        purged_index: status.purged_index,
        watermark: Some(wire::timestamp_to_proto(watermark)),
        voters: report::voters(&status),
        learners: report::learners(&status),
        scheduled: counts.scheduled,
        fired: counts.fired + counts.retrying,
        dead_lettered: counts.dead_lettered,
        in_flight: backlog.in_flight as u64,
        lag: report::entries_behind_by_node(&status),
        // The reason why the partition's time does not advance, or empty.
        clock_hold: partition.clock_alarm().unwrap_or_default(),
        // The time since the newest completed canary was due.
        canary_age: partition.canary_age().map(|age| wire::delay_to_proto(Delay::from_millis(age.as_millis() as u64))),
        canary_overdue: partition.canary_age_if_overdue().is_some(),
        completed_total: counts.completed_total,
        oldest_overdue: backlog.oldest_overdue_age.map(wire::delay_to_proto),
        lateness: dispatcher_state.map(|state| v1::LatenessCounts {
            bounds_ms: lateness::BUCKET_BOUNDS_MS.into(),
            counts: state.lateness.counts().into(),
        }),
        health: health_to_proto(&status.health).into(),
        feature_level: partition.local_replica_feature_level(),
        // `local_status` fills this in.
        pinned_to: 0,
        unknown: unknown.map(|field| (*field).to_owned()).collect(),
    }
}

fn health_to_proto(health: &raft::Health) -> v1::ReplicaHealth {
    match health {
        raft::Health::NoReplica => v1::ReplicaHealth::Vacant,
        raft::Health::Running => v1::ReplicaHealth::Running,
        raft::Health::Rebuilding => v1::ReplicaHealth::Rebuilding,
        raft::Health::Halted(_) => v1::ReplicaHealth::Halted,
        raft::Health::Stopped => v1::ReplicaHealth::Stopped,
    }
}
