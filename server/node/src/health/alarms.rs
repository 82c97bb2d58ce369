//! Finds the alarms of the nodes and partitions. Status, metrics and health checks use the same functions to decide
//! whether a partition has a leader and whether a node is reachable.
//!
//! `has_partial_placement` means that the cluster has a configured number of replicas per partition, so a node stores
//! only some partitions. Otherwise every node should store all of them. `groups` has the status of each partition's
//! Raft group, and `unreachable` has node ids.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::admin::v1::{Alarm, AlarmKind};

use super::report::{HealthReport, MissingReport, Survey, group_statuses, unreachable_members};
use super::sentences::sentence;
use crate::cluster::fitness::UnfitCause;
use crate::cluster::{add_node_cli_command, replace_node_cli_command};
use crate::error::Error;
use crate::node::{Node, PEER_SILENCE_MAX};

/// Returns the alarm for a partition whose canary has not completed in time.
pub fn overdue_canary_alarm(partition: u32, age: Duration) -> Alarm {
    // In whole seconds, the alarms of partitions that have stopped together are equal, and the CLI merges them.
    let duration = Duration::from_secs(age.as_secs()).try_into().ok();
    Alarm { partitions: vec![partition], duration, ..Alarm::new(AlarmKind::CanaryOverdue) }
}

/// Returns the sentences of the alarms that this node knows without asking another, worst first.
pub fn without_asking_peers(node: &Node) -> Vec<String> {
    let survey = Survey::from([(node.raft().id(), Ok(HealthReport::collect(node)))]);
    from_survey(node, &survey).iter().map(sentence).collect()
}

/// Returns the alarms of all nodes in a survey, worst first.
pub fn from_survey(node: &Node, survey: &Survey) -> Vec<Alarm> {
    if !node.is_cluster_member() {
        return vec![Alarm { node: node.raft().id(), ..Alarm::new(AlarmKind::NotMember) }];
    }
    let mut alarms = Vec::new();
    let mut groups = group_statuses(node, survey);
    if node.fitness().is_unfit_while_majority_serves() {
        // This node may lack contact with leaders and canaries that work for all the others.
        for group in &mut groups {
            group.has_live_leader |= survey
                .values()
                .flatten()
                .filter_map(|report| report.replica(group.partition))
                .any(|replica| replica.has_live_leader);
        }
    } else {
        // A partition without a leader has an alarm of its own.
        let overdue =
            node.overdue_canaries().into_iter().filter(|(partition, _)| groups[*partition as usize].has_live_leader);
        alarms.extend(overdue.map(|(partition, age)| overdue_canary_alarm(partition, age)));
    }
    let members = node.raft().members();
    let unreachable = unreachable_members(node, survey);
    // A node that lacks partition 0 is not a member, and knows nothing about the other partitions.
    let has_partial_placement =
        node.cluster().layout.replicas_per_partition().is_some() && groups[0].health != raft::Health::NoReplica;
    alarms.extend(groups.iter().filter_map(|status| no_leader_alarm(status, &unreachable, has_partial_placement)));
    // The shares of a topic's rate or concurrency limit can be stuck while a partition has no leader.
    alarms.extend(super::topic_limits::stalled_by_limits_alarm(node, &groups));
    if !has_partial_placement {
        alarms.extend(missing_replicas_alarm(node.raft().id(), &groups));
    }
    alarms.extend(members.iter().filter_map(|member| unfit_alarm(node, member.node, &unreachable)));
    alarms.extend(unreachable.iter().map(|id| unreachable_alarm(node, *id)));
    for member in &members {
        let report = survey.get(&member.node).and_then(|report| report.as_ref().ok());
        alarms.extend(cannot_vote_alarm(&groups, member, report, has_partial_placement));
    }
    for (id, report) in survey.iter().filter(|(id, _)| !unreachable.contains(id)) {
        match report {
            Ok(report) => alarms.extend(reported_alarms(&groups, &unreachable, *id, report)),
            Err(MissingReport::BadResponse(reason)) => {
                alarms.push(Alarm { node: *id, detail: reason.clone(), ..Alarm::new(AlarmKind::NoReport) })
            }
            Err(MissingReport::Unreachable) => {}
        }
    }
    alarms.extend(node.compare_clocks().alarms);
    // When the keys of two nodes differ, both report it, so one node's list is enough. The list of a node without
    // keys is empty.
    let mut own_first = survey.get(&node.raft().id()).into_iter().chain(survey.values()).flatten();
    if let Some(report) = own_first.find(|report| !report.key_alarms.is_empty()) {
        alarms.extend(Alarm::from_texts_and_details(&report.key_alarms, &report.key_alarm_details));
    }
    let is_drained = |member: &raft::Member| matches!(survey.get(&member.node), Some(Ok(report)) if report.drained);
    if !members.is_empty() && members.iter().all(is_drained) {
        alarms.push(Alarm::new(AlarmKind::AllDrained));
    }
    alarms
}

/// Returns the alarm for a member that is unfit to serve, unless another alarm names the cause.
fn unfit_alarm(node: &Node, id: u64, unreachable: &[u64]) -> Option<Alarm> {
    let alarm = match node.fitness().unfit_cause_of(id)? {
        UnfitCause::Network if unreachable.contains(&id) => return None,
        UnfitCause::Network => Alarm::new(AlarmKind::UnfitNetwork),
        UnfitCause::ConnectionToPeer(other_node) => Alarm { other_node, ..Alarm::new(AlarmKind::BadLink) },
        UnfitCause::CutOff => Alarm::new(AlarmKind::UnfitCutOff),
        UnfitCause::Disk => Alarm::new(AlarmKind::UnfitDisk),
        UnfitCause::Clock => Alarm::new(AlarmKind::UnfitClock),
    };
    Some(Alarm { node: id, ..alarm })
}

/// Returns the alarm for an unreachable member, with the reason if it runs but cannot work with this node.
fn unreachable_alarm(node: &Node, id: u64) -> Alarm {
    if let Some(level) = node.cluster().feature_levels.level_if_outdated(id) {
        return Alarm { node: id, count: level.into(), ..Alarm::new(AlarmKind::OutdatedBuild) };
    }
    let other_node = match node.fitness().unfit_cause_of(id) {
        Some(UnfitCause::Network) => 0,
        // Until the other nodes confirm it, the fault may be that of this node or of the connection between the two.
        _ => node.raft().id(),
    };
    let detail = node.raft().connection_rejection_reason(id).unwrap_or_default();
    Alarm { node: id, other_node, detail, ..Alarm::new(AlarmKind::Unreachable) }
}

/// Returns the alarms that only this node can know: about its replicas, disk and clock, and the partitions it leads.
pub fn local_alarms(node: &Node, groups: &[raft::GroupStatus], unreachable: &[u64]) -> Vec<Alarm> {
    let mut alarms: Vec<Alarm> = groups.iter().filter_map(replica_alarm).collect();
    if let Err(Error::DiskLow { free_bytes, min_bytes }) = node.disk().require_free_space() {
        alarms.push(Alarm { count: free_bytes, total: min_bytes, ..Alarm::new(AlarmKind::DiskLow) });
    }
    alarms.extend(super::missing_keys::alarm(node));
    if node.cluster().warning_reports.lock().has_gifts_without_link_base {
        alarms.push(Alarm::new(AlarmKind::NoLinkBase));
    }
    // The alarm about an unfit disk also explains a hung disk, and the lag.
    let has_unfit_disk = node.fitness().own_unfit_cause() == Some(UnfitCause::Disk);
    if node.has_hung_disk() && !has_unfit_disk {
        alarms.push(Alarm::new(AlarmKind::DiskHangs));
    }
    for partition in node.partitions() {
        if let Some(detail) = partition.clock_alarm() {
            alarms.push(Alarm { partitions: vec![partition.number()], detail, ..Alarm::new(AlarmKind::ClockHeld) });
        }
    }
    if !has_unfit_disk {
        alarms.extend(catching_up_alarm(groups));
    }
    alarms.extend(super::forwarding::alarms(node, unreachable));
    // All alarms so far are about this node.
    for alarm in &mut alarms {
        alarm.node = node.raft().id();
    }

    // The alarm about an unfit node also explains the silence between it and the others.
    let is_explained =
        |id: &u64| unreachable.contains(id) || !node.fitness().is_fit() || node.fitness().unfit_cause_of(*id).is_some();
    let nodes_with_alarm: Vec<u64> =
        node.raft().members().iter().map(|member| member.node).filter(is_explained).collect();
    alarms.extend(silent_replica_alarms(groups, &nodes_with_alarm));
    alarms
}

/// Returns the alarm for a node whose replicas are behind their leaders.
fn catching_up_alarm(groups: &[raft::GroupStatus]) -> Option<Alarm> {
    let (partitions, entries): (Vec<u32>, Vec<u64>) = groups
        .iter()
        .filter(|group| group.has_live_leader)
        .filter_map(|group| Some((group.partition, group.entries_behind_if_catching_up?)))
        .unzip();
    let count = entries.iter().sum();
    (!partitions.is_empty()).then(|| Alarm { partitions, count, ..Alarm::new(AlarmKind::CatchingUp) })
}

/// Returns the alarms in a node's report, and alarms about the nodes and leaders that it cannot reach although this
/// node can.
fn reported_alarms(groups: &[raft::GroupStatus], unreachable: &[u64], node: u64, report: &HealthReport) -> Vec<Alarm> {
    let mut alarms = Alarm::from_texts_and_details(&report.alarms, &report.alarm_details);
    let cut_off = report.unreachable_nodes.iter().filter(|other| !unreachable.contains(other));
    alarms.extend(cut_off.map(|&other_node| Alarm { node, other_node, ..Alarm::new(AlarmKind::CannotReach) }));
    let lacks_leader = |partition: &u32| {
        report.replica(*partition).is_some_and(|replica| replica.is_running_voter && !replica.has_live_leader)
    };
    let partitions: Vec<u32> =
        groups.iter().filter(|group| group.has_live_leader).map(|group| group.partition).filter(lacks_leader).collect();
    if !partitions.is_empty() {
        alarms.push(Alarm { node, partitions, ..Alarm::new(AlarmKind::NoLeaderContact) });
    }
    alarms
}

/// Returns the partitions that list a node as a member although it has no data of them.
pub fn partitions_with_lost_replica(groups: &[raft::GroupStatus], node: u64, report: &HealthReport) -> Vec<u32> {
    let listed = groups.iter().filter(|group| group.replicas.iter().any(|replica| replica.node == node));
    listed
        .map(|group| group.partition)
        .filter(|partition| report.replica(*partition).is_some_and(|replica| replica.has_no_replica))
        .collect()
}

/// Returns the alarm for a member that has lost its data, or that was not completely added or removed. With
/// `has_partial_placement`, a member votes only in some partitions.
fn cannot_vote_alarm(
    groups: &[raft::GroupStatus],
    member: &raft::Member,
    report: Option<&HealthReport>,
    has_partial_placement: bool,
) -> Option<Alarm> {
    let node = member.node;
    let mut lost = report.map(|report| partitions_with_lost_replica(groups, node, report)).unwrap_or_default();
    if has_partial_placement && !report.is_some_and(HealthReport::has_no_data) {
        // The reports are not of the same instant, so a replica that is moving would seem lost. Its leader raises an
        // alarm if it stays silent.
        lost.clear();
    }
    if !lost.is_empty() {
        let detail = replace_node_cli_command(member);
        return Some(Alarm { node, partitions: lost, detail, ..Alarm::new(AlarmKind::DataLost) });
    }
    let known_groups = groups.iter().filter(|group| !group.replicas.is_empty());
    let groups_without_vote =
        known_groups.filter(|group| !group.replicas.iter().any(|replica| replica.node == node && replica.is_voter));
    let partitions: Vec<u32> = groups_without_vote.map(|group| group.partition).collect();
    (!has_partial_placement && !partitions.is_empty()).then(|| Alarm {
        node,
        partitions,
        detail: add_node_cli_command(member),
        ..Alarm::new(AlarmKind::NoVote)
    })
}

/// Returns the alarm for a partition without a leader. It mentions a lost majority. With `has_partial_placement`, it
/// also covers the partitions of other nodes.
fn no_leader_alarm(status: &raft::GroupStatus, unreachable: &[u64], has_partial_placement: bool) -> Option<Alarm> {
    let is_elsewhere = has_partial_placement && status.health == raft::Health::NoReplica;
    if status.has_live_leader || !(is_elsewhere || status.health == raft::Health::Running) {
        return None;
    }
    let mut alarm = Alarm { partitions: vec![status.partition], ..Alarm::new(AlarmKind::NoLeader) };
    let voters = super::report::voters(status);
    let unreachable_voters = voters.iter().filter(|voter| unreachable.contains(voter)).count();
    if unreachable_voters * 2 >= voters.len() {
        alarm.count = unreachable_voters as u64;
        alarm.total = voters.len() as u64;
    }
    Some(alarm)
}

/// Returns the alarm for a replica on this node that is halted, or is being *rebuilt*: reopened after its Raft task
/// died.
fn replica_alarm(status: &raft::GroupStatus) -> Option<Alarm> {
    let partitions = vec![status.partition];
    match &status.health {
        raft::Health::Halted(reason) => {
            Some(Alarm { partitions, detail: reason.clone(), ..Alarm::new(AlarmKind::Halted) })
        }
        raft::Health::Rebuilding => Some(Alarm { partitions, ..Alarm::new(AlarmKind::Rebuilding) }),
        _ => None,
    }
}

/// Returns the alarm for partitions that have no replica on this node.
fn missing_replicas_alarm(node: u64, groups: &[raft::GroupStatus]) -> Option<Alarm> {
    let missing = groups.iter().filter(|status| status.health == raft::Health::NoReplica);
    let partitions: Vec<u32> = missing.map(|status| status.partition).collect();
    match partitions.len() {
        0 => None,
        all if all == groups.len() => Some(Alarm { node, ..Alarm::new(AlarmKind::NoReplicas) }),
        _ => Some(Alarm { node, partitions, ..Alarm::new(AlarmKind::MissingReplicas) }),
    }
}

/// Returns the alarms for replicas that do not respond to this leader although their nodes are reachable.
///
/// Only an established leader may blame a follower. One without a majority may be cut off itself, and one that is just
/// taking over has not asked its followers yet.
fn silent_replica_alarms(groups: &[raft::GroupStatus], excluded_nodes: &[u64]) -> Vec<Alarm> {
    let mut by_node: BTreeMap<u64, (Duration, Vec<u32>)> = BTreeMap::new();
    for group in groups.iter().filter(|group| group.leadership.we_lead && group.has_live_leader) {
        for replica in group.replicas.iter().filter(|replica| !excluded_nodes.contains(&replica.node)) {
            let Some(silence) = replica.time_since_last_reply.filter(|silence| *silence > PEER_SILENCE_MAX) else {
                continue;
            };
            let (longest, partitions) = by_node.entry(replica.node).or_default();
            *longest = silence.max(*longest);
            partitions.push(group.partition);
        }
    }
    let mut alarms = Vec::new();
    for (node, (silence, partitions)) in by_node {
        let duration = Duration::from_secs(silence.as_secs()).try_into().ok();
        alarms.push(Alarm { node, partitions, duration, ..Alarm::new(AlarmKind::Silent) });
    }
    alarms
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::report::ReplicaReport;

    fn text(alarm: Option<Alarm>) -> Option<String> {
        alarm.as_ref().map(sentence)
    }

    fn texts(alarms: Vec<Alarm>) -> Vec<String> {
        alarms.iter().map(sentence).collect()
    }

    fn group(partition: u32, health: raft::Health, led: bool) -> raft::GroupStatus {
        let replica = |node| raft::ReplicaStatus {
            node,
            client_endpoint: String::new(),
            peer_endpoint: String::new(),
            is_voter: node <= 3,
            matched_index: None,
            time_since_last_reply: (node > 1).then(|| Duration::from_secs(2 * node)),
        };
        raft::GroupStatus {
            partition,
            health,
            leadership: raft::Leadership::default(),
            has_live_leader: led,
            last_index: 0,
            committed_index: 0,
            applied_index: 0,
            entries_behind_if_catching_up: None,
            checkpoint_index: 0,
            checkpoint_age: None,
            purged_index: 0,
            replicas: (1..=4).map(replica).collect(),
            replica_restart_count: 0,
        }
    }

    /// Fails if a partition without a leader raises no alarm, or if learners count as voters.
    #[test]
    fn no_leader() {
        use raft::Health::{Halted, Running};
        let said = |health, led, unreachable: &[u64]| text(no_leader_alarm(&group(7, health, led), unreachable, false));
        assert_eq!(said(Running, true, &[2, 3]), None);
        assert_eq!(said(Running, false, &[]).unwrap(), "partition 7 has no leader");
        assert_eq!(said(Running, false, &[2, 4]).unwrap(), "partition 7 has no leader");
        let lost = said(Running, false, &[2, 3, 4]).unwrap();
        assert_eq!(lost, "partition 7 has no leader: 2 of its 3 voters are unreachable");
        assert_eq!(said(Halted("odd".into()), false, &[]), None, "said by the replica's own alarm");
        let elsewhere =
            |is_placed| text(no_leader_alarm(&group(7, raft::Health::NoReplica, false), &[2, 3], is_placed));
        assert_eq!((elsewhere(false), elsewhere(true)), (None, Some(lost)));
    }

    /// Fails if a node that lacks all or some of its replicas raises no alarm.
    #[test]
    fn a_node_without_replicas_reports_that() {
        use raft::Health::{NoReplica, Running};
        let of = |groups: [raft::Health; 2]| {
            let groups: Vec<_> = (0..).zip(groups).map(|(number, health)| group(number, health, true)).collect();
            text(missing_replicas_alarm(1, &groups))
        };
        assert_eq!(of([Running, Running]), None);
        assert_eq!(of([Running, NoReplica]).unwrap(), "this node is not a member of partitions 1");
        assert!(of([NoReplica, NoReplica]).unwrap().contains("waiting to be added"));
    }

    #[test]
    fn a_member_that_cannot_vote_is_an_alarm_with_a_remedy() {
        let groups = [0, 1].map(|partition| group(partition, raft::Health::Running, true));
        let member = |node| raft::Member { node, client_endpoint: "a:1".into(), peer_endpoint: "a:2".into() };
        let replicas = [false, true].map(|vacant| ReplicaReport { has_no_replica: vacant, ..ReplicaReport::default() });
        let report = HealthReport { replicas_by_partition: replicas.into(), ..HealthReport::default() };
        assert_eq!(cannot_vote_alarm(&groups, &member(3), None, false), None);
        assert_eq!(cannot_vote_alarm(&groups, &member(4), None, true), None);
        let lost = text(cannot_vote_alarm(&groups, &member(3), Some(&report), false)).unwrap();
        assert!(lost.contains("no data of partition 1") && lost.contains("replace-node 3"), "{lost}");
        let learner = text(cannot_vote_alarm(&groups, &member(4), None, false)).unwrap();
        assert!(learner.contains("in partitions 0, 1") && learner.contains("add-node 4 --endpoint a:1"), "{learner}");
    }

    #[test]
    fn a_broken_link_between_two_other_nodes_is_an_alarm() {
        let groups = [group(0, raft::Health::Running, true)];
        let replicas = vec![ReplicaReport { is_running_voter: true, ..ReplicaReport::default() }];
        let report =
            HealthReport { replicas_by_partition: replicas, unreachable_nodes: vec![3, 4], ..HealthReport::default() };
        let expected = ["node 2 cannot reach node 3", "node 2 has no contact with the leader of partition 0"];
        assert_eq!(texts(reported_alarms(&groups, &[4], 2, &report)), expected);
    }

    #[test]
    fn a_node_of_the_last_release_reports_only_sentences() {
        let text = "node 2: partition 1 is being rebuilt on this node".to_owned();
        let report = HealthReport { alarms: vec![text.clone()], ..HealthReport::default() };
        assert_eq!(reported_alarms(&[], &[], 2, &report), [Alarm { text, ..Alarm::default() }]);
    }

    fn led_group(partition: u32) -> raft::GroupStatus {
        let mut group = group(partition, raft::Health::Running, true);
        group.leadership.we_lead = true;
        group
    }

    #[test]
    fn only_an_established_leader_blames_its_followers() {
        let taking_over = group(7, raft::Health::Running, true);
        let cut_off = raft::GroupStatus { has_live_leader: false, ..led_group(8) };
        let alarms = texts(silent_replica_alarms(&[taking_over, cut_off, led_group(9)], &[3, 4]));
        assert_eq!(alarms, ["node 2 is silent for 4 s in partition 9"]);
    }

    #[test]
    fn a_replica_may_be_silent_where_its_node_answers() {
        let groups = [7, 8].map(led_group);
        let said = texts(silent_replica_alarms(&groups[..1], &[3]));
        assert_eq!(said, ["node 2 is silent for 4 s in partition 7", "node 4 is silent for 8 s in partition 7"]);
        assert_eq!(texts(silent_replica_alarms(&groups, &[3, 4])), ["node 2 is silent for 4 s in partitions 7, 8"]);
    }
}
