//! The health of one node as it reports it to another, and the survey that collects the reports of all members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft::concurrent::join_all;
use raft::fitness::{UnfitCause, WillingnessToLead};

use super::alarms;
use super::sentences::sentence;
use crate::cluster::protocol;
pub use crate::cluster::protocol::{HealthReport, ProviderError, ReplicaReport};
use crate::node::Node;

/// How long a survey for a status waits for a node.
pub const SHORT_SURVEY_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a survey waits for a node before a change is accepted or rejected.
pub const LONG_SURVEY_TIMEOUT: Duration = Duration::from_secs(2);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// The limit on a report's alarms, and on its snapshot copies. Reports share a connection with heartbeats, so they must
/// stay small.
const REPORT_LIST_ITEMS_MAX: usize = 64;

/// The report of each member, or the reason why there is none.
pub type Survey = BTreeMap<u64, Result<HealthReport, MissingReport>>;

/// The reason why a member has no report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MissingReport {
    /// It did not answer in time, or has been silent for so long that it was not asked.
    Unreachable,
    /// It answered, but not with a report.
    BadResponse(String),
}

impl HealthReport {
    /// Returns the report of this node. Does not block.
    pub fn collect(node: &Node) -> HealthReport {
        let own_id = node.raft().id();
        let groups = node.raft().group_statuses();
        let unreachable = node.unreachable_members();
        let replicas = groups.iter().zip(node.partitions()).map(|(group, partition)| ReplicaReport {
            has_no_replica: group.health == raft::Health::NoReplica,
            is_running_voter: group.health == raft::Health::Running
                && group.replicas.iter().any(|replica| replica.node == own_id && replica.is_voter),
            has_live_leader: group.has_live_leader,
            entries_behind_by_node: entries_behind_by_node(group),
            clock_alarm: partition.clock_alarm().unwrap_or_default(),
            term: group.leadership.term,
            voters: voters(group),
            learners: learners(group),
            entries_behind_if_catching_up: group.entries_behind_if_catching_up,
        });
        let drained = node.cluster().drained_nodes.contains(own_id);
        let mut alarms = alarms::local_alarms(node, &groups, &unreachable);
        alarms.truncate(REPORT_LIST_ITEMS_MAX);
        let mut key_alarms = super::warnings::key_alarms(node);
        key_alarms.truncate(REPORT_LIST_ITEMS_MAX);
        // The numbers that need manual review, by namespace.
        let gifts_in_review = node.cluster().warning_reports.lock().gifts_in_review.clone();
        let orders_in_review = node.cluster().warning_reports.lock().orders_in_review.clone();
        let (template_errors, provider_errors) =
            node.cluster().warning_reports.provider_errors().into_iter().partition(|error| error.is_about_template);
        HealthReport {
            alarms: alarms.iter().map(sentence).collect(),
            alarm_details: alarms,
            gifts_in_review,
            orders_in_review,
            provider_errors,
            template_errors,
            replicas_by_partition: replicas.collect(),
            unreachable_nodes: unreachable,
            drained,
            reason_not_to_lead: reason_not_to_lead(node),
            key_alarms: key_alarms.iter().map(sentence).collect(),
            key_alarm_details: key_alarms,
            node: own_id,
            zone: node.config().zone.clone(),
            replication_factor: node.cluster().layout.versioned_replication_factor(),
            snapshot_copies: outgoing_snapshot_copies(node),
            spare_disk_bytes: node.disk().free_bytes_above_minimum(),
            replica_bytes_by_partition: node
                .raft()
                .groups()
                .iter()
                .map(|group| group.store_if_open().map_or(0, |store| store.disk_bytes()))
                .collect(),
            halted_partitions: groups
                .iter()
                .filter(|group| matches!(group.health, raft::Health::Halted(_)))
                .map(|group| group.partition)
                .collect(),
            overload: Some(super::overload::collect(node)),
        }
    }

    pub fn replica(&self, partition: u32) -> Option<&ReplicaReport> {
        self.replicas_by_partition.get(partition as usize)
    }

    /// Returns whether the node has no data at all. Every member has partition 0.
    pub fn has_no_data(&self) -> bool {
        self.replica(0).is_some_and(|replica| replica.has_no_replica)
    }
}

/// Returns why this node hands leadership to others, or an empty text if it does not.
fn reason_not_to_lead(node: &Node) -> String {
    let candidacy = node.fitness().lock_monitor().willingness_to_lead();
    match node.fitness().own_unfit_cause() {
        _ if node.cluster().drained_nodes.contains(node.raft().id()) => "it is drained".into(),
        _ if node.disk().require_free_space().is_err() => "its disk is nearly full".into(),
        _ if super::missing_keys::alarm(node).is_some() => "it lacks a key that other nodes have".into(),
        // The alarm about the clock is raised a few measurements before the node counts as unfit.
        _ if node.compare_clocks().nodes_with_wrong_clock.contains(&node.raft().id()) => UnfitCause::Clock.to_string(),
        Some(cause) => cause.to_string(),
        None if candidacy != WillingnessToLead::Willing => "it has had a fault in the last seconds".into(),
        None => String::new(),
    }
}

/// Returns the snapshots that this node is sending to new replicas, as a leader.
fn outgoing_snapshot_copies(node: &Node) -> Vec<proto::admin::v1::ReplicaCopy> {
    let copies_of_group = |group: &raft::Group<_>| {
        let partition = group.partition();
        group.snapshot_copies().into_iter().map(move |copy| proto::admin::v1::ReplicaCopy {
            partition,
            from: node.raft().id(),
            to: copy.node,
            sent_bytes: copy.sent_bytes,
            total_bytes: copy.total_bytes,
            time_left: copy.time_left.and_then(|left| left.try_into().ok()),
            failure: copy.failure.unwrap_or_default(),
        })
    };
    node.raft().groups().iter().flat_map(copies_of_group).take(REPORT_LIST_ITEMS_MAX).collect()
}

/// Returns the ids of the nodes that vote in a group.
pub fn voters(group: &raft::GroupStatus) -> Vec<u64> {
    group.replicas.iter().filter(|replica| replica.is_voter).map(|replica| replica.node).collect()
}

/// Returns the ids of the nodes that have a replica in a group, and do not vote.
pub fn learners(group: &raft::GroupStatus) -> Vec<u64> {
    group.replicas.iter().filter(|replica| !replica.is_voter).map(|replica| replica.node).collect()
}

/// Returns the status of every group. If nodes have only some partitions, the members of each group are taken from the
/// report that knows them best.
pub fn group_statuses(node: &Node, survey: &Survey) -> Vec<raft::GroupStatus> {
    let mut groups = node.raft().group_statuses();
    // `None` means that every node has every partition.
    if node.cluster().layout.replicas_per_partition().is_none() {
        return groups;
    }
    for group in groups.iter_mut().filter(|group| !group.leadership.we_lead) {
        let views = survey.values().flatten().filter_map(|report| report.replica(group.partition));
        // Prefer the leader of the newest term. Only a leader reports how far the replicas are behind.
        let best_view = views
            .filter(|replica| !replica.voters.is_empty())
            .max_by_key(|replica| (replica.term, !replica.entries_behind_by_node.is_empty(), replica.has_live_leader));
        let Some(best_view) = best_view else { continue };
        let replica = |node: &u64| raft::ReplicaStatus {
            node: *node,
            client_endpoint: String::new(),
            peer_endpoint: String::new(),
            is_voter: best_view.voters.contains(node),
            matched_index: None,
            time_since_last_reply: None,
        };
        group.replicas = best_view.voters.iter().chain(&best_view.learners).map(replica).collect();
    }
    groups
}

/// Returns the number of entries that each node's replica lacks. It is empty unless this node leads the group.
pub fn entries_behind_by_node(group: &raft::GroupStatus) -> BTreeMap<u64, u64> {
    let replicas = group.replicas.iter().filter(|_| group.leadership.we_lead);
    replicas
        .map(|replica| (replica.node, group.last_index.saturating_sub(replica.matched_index.unwrap_or(0))))
        .collect()
}

/// Asks all reachable members at the same time, and waits at most `timeout`. This node's report is always included.
pub async fn survey_all_nodes(node: &Node, timeout: Duration) -> Survey {
    let own_id = node.raft().id();
    let members = node.raft().members();
    let unreachable = &node.unreachable_members();
    let requests = members.iter().filter(|member| member.node != own_id).map(|member| async move {
        match unreachable.contains(&member.node) {
            true => (member.node, Err(MissingReport::Unreachable)),
            false => (member.node, fetch_report(node, member, timeout).await),
        }
    });
    let mut survey: Survey = join_all(requests).await.into_iter().collect();
    survey.insert(own_id, Ok(HealthReport::collect(node)));
    for (member, report) in &survey {
        if let Ok(report) = report {
            node.cluster().layout.record_zone_and_replication_factor(*member, &report.zone, report.replication_factor);
        }
    }
    survey
}

async fn fetch_report(node: &Node, member: &raft::Member, timeout: Duration) -> Result<HealthReport, MissingReport> {
    match protocol::GET_HEALTH.ask(node.raft(), member.node, &(), timeout).await {
        // Another node has taken over the member's address.
        Ok(report) if report.node != member.node => Err(MissingReport::Unreachable),
        Ok(report) => Ok(report),
        Err(raft::PeerCallError::Unreachable(_)) => Err(MissingReport::Unreachable),
        Err(error) => Err(MissingReport::BadResponse(error.to_string())),
    }
}

/// Returns the members that have been silent for a while, or did not answer this survey.
pub fn unreachable_members(node: &Node, survey: &Survey) -> Vec<u64> {
    let missed =
        survey.iter().filter(|(_, report)| matches!(report, Err(MissingReport::Unreachable))).map(|(id, _)| *id);
    missed.chain(node.unreachable_members()).collect::<BTreeSet<u64>>().into_iter().collect()
}

/// Returns whether a member answers in time. Unlike a survey, it also finds a node that has just restarted.
pub async fn responds_within(node: &Node, member: u64, timeout: Duration) -> bool {
    let answered = async {
        // Any small request would do as a ping.
        while let Err(raft::PeerCallError::Unreachable(_)) =
            protocol::GET_FEATURE_LEVEL.ask(node.raft(), member, &(), timeout).await
        {
            tokio::time::sleep(ASK_AGAIN_AFTER).await;
        }
    };
    tokio::time::timeout(timeout, answered).await.is_ok()
}

/// Returns one error for each namespace and provider, however many nodes have one.
pub fn provider_errors(survey: &Survey) -> impl Iterator<Item = &ProviderError> {
    one_per_provider(survey.values().flatten().flat_map(|report| &report.provider_errors))
}

/// Like [`provider_errors`], for rejected templates.
pub fn template_errors(survey: &Survey) -> impl Iterator<Item = &ProviderError> {
    one_per_provider(survey.values().flatten().flat_map(|report| &report.template_errors))
}

fn one_per_provider<'a>(errors: impl Iterator<Item = &'a ProviderError>) -> impl Iterator<Item = &'a ProviderError> {
    BTreeMap::from_iter(errors.map(|error| ((&error.namespace, &error.provider), error))).into_values()
}
