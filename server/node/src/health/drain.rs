//! The checks that a partition keeps committing without a node. They run before a **drain**, which moves leadership off
//! a node so that it can be stopped, and before a change of the partition's voters.
//!
//! An **objection** is the reason why such a request is rejected, as a text for the operator. A partition **stalls** if
//! its remaining majority includes a replica that must catch up first.

use std::time::Duration;

use tokio::time::Instant;

use super::replica_progress::ReplicaProgress;
use super::report::{self, HealthReport, ReplicaReport, Survey};
use crate::cluster::format_partition_list;
use crate::node::Node;

/// How long an operator's request waits for a replica that is catching up. Such a request often comes right after the
/// restart of another node.
pub const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
const CHECK_EVERY: Duration = Duration::from_millis(100);

/// The voters of some partitions.
type VotersByPartition = [(u32, Vec<u64>)];

/// Fails with the reason why the node `id` must not be drained and stopped now. Waits at most `wait_max` for a reason
/// that may pass by itself.
pub async fn check_safe_to_stop(node: &Node, id: u64, wait_max: Duration) -> Result<(), String> {
    let started_at = Instant::now();
    loop {
        let survey = report::survey_all_nodes(node, report::LONG_SURVEY_TIMEOUT).await;
        let voters = voter_sets_containing(node, id, &survey);
        let (reason, wait_max) = match lasting_objection(id, &voters, &survey) {
            // This node may still be reconnecting to one that has just restarted.
            Some(reason) => (reason, wait_max.min(report::LONG_SURVEY_TIMEOUT)),
            None => match objection_after_catch_up(node, &survey, |progress| {
                stall_after_stop(id, &voters, &survey, progress)
            })
            .await
            {
                Some(reason) => (reason, wait_max),
                None => return Ok(()),
            },
        };
        if started_at.elapsed() >= wait_max {
            return Err(reason);
        }
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

/// Like [`check_safe_to_stop`], for the removal of a node from all partitions.
pub async fn check_safe_to_remove(node: &Node, id: u64, wait_max: Duration) -> Result<(), String> {
    let mut voters =
        voter_sets_containing(node, id, &report::survey_all_nodes(node, report::LONG_SURVEY_TIMEOUT).await);
    voters.iter_mut().for_each(|(_, voters)| voters.retain(|voter| *voter != id));
    require_future_majority_caught_up(node, &voters, wait_max).await
}

/// Fails if the majority of these future voters depends on a replica that is behind. The change itself waits for new
/// replicas, and rejects a majority that does not respond.
pub async fn require_future_majority_caught_up(
    node: &Node,
    voters: &VotersByPartition,
    wait_max: Duration,
) -> Result<(), String> {
    let deadline = Instant::now() + wait_max;
    loop {
        let survey = report::survey_all_nodes(node, report::LONG_SURVEY_TIMEOUT).await;
        match objection_after_catch_up(node, &survey, |progress| stall_after_change(voters, &survey, progress)).await {
            None => return Ok(()),
            Some(reason) if Instant::now() >= deadline => return Err(reason),
            Some(_) => tokio::time::sleep(CHECK_EVERY).await,
        }
    }
}

/// Measures the replicas' progress until `objection` returns `None`, but only for as long as a replica that keeps up
/// may need. Returns the objection that remains.
async fn objection_after_catch_up(
    node: &Node,
    survey: &Survey,
    objection: impl Fn(&ReplicaProgress) -> Option<String>,
) -> Option<String> {
    let ids: Vec<u64> = survey.values().flatten().map(|report| report.node).collect();
    objection(&ReplicaProgress::measure_until(node, &ids, |progress| objection(progress).is_none()).await)
}

/// Returns the voters of the partitions in which the node `id` votes.
fn voter_sets_containing(node: &Node, id: u64, survey: &Survey) -> Vec<(u32, Vec<u64>)> {
    let voters = |group: raft::GroupStatus| match group.replicas.is_empty() {
        // No replica that responds knows the voters. Any member may be one.
        true => (group.partition, survey.keys().copied().collect()),
        false => (group.partition, report::voters(&group)),
    };
    report::group_statuses(node, survey).into_iter().map(voters).filter(|(_, voters)| voters.contains(&id)).collect()
}

fn report_of(survey: &Survey, node: u64) -> Option<&HealthReport> {
    survey.get(&node)?.as_ref().ok()
}

/// Returns a node's replica if it is a running voter. One that has just started may not know that yet, so a replica
/// that is catching up counts too. Only such a replica has `entries_behind_if_catching_up`.
fn voting_replica(survey: &Survey, node: u64, partition: u32) -> Option<&ReplicaReport> {
    report_of(survey, node)?
        .replica(partition)
        .filter(|replica| replica.is_running_voter || replica.entries_behind_if_catching_up.is_some())
}

/// Returns an objection to stopping `node` that does not pass by waiting, so that an operator must act.
fn lasting_objection(node: u64, voters: &VotersByPartition, survey: &Survey) -> Option<String> {
    let mut partitions_losing_majority = Vec::new();
    let mut unavailable_voters = Vec::new();
    for (partition, voters) in voters {
        let others = voters.iter().copied().filter(|voter| *voter != node);
        let (usable_voters, unusable_voters): (Vec<u64>, Vec<u64>) =
            others.partition(|voter| voting_replica(survey, *voter, *partition).is_some());
        if usable_voters.len() * 2 <= voters.len() {
            partitions_losing_majority.push(*partition);
            unavailable_voters.extend(unusable_voters);
        }
    }
    if !partitions_losing_majority.is_empty() {
        let cause = match unavailable_voters.first() {
            Some(other) => format!("node {other} cannot vote; repair it first"),
            None => "there are too few other voters".to_owned(),
        };
        return Some(format!(
            "stopping node {node} would lose the majority of {}: {cause}",
            format_partition_list(&partitions_losing_majority)
        ));
    }
    let mut others = survey.iter().filter(|(other, _)| **other != node).peekable();
    let first = *others.peek()?.0;
    if others.all(|(_, report)| report.as_ref().is_ok_and(|report| report.drained)) {
        return Some(format!("all other nodes are drained; run `bosingak cluster undrain {first}` first"));
    }
    // If the node must not lead anyway, stopping it removes no possible leader.
    report_of(survey, node).filter(|report| report.reason_not_to_lead.is_empty())?;
    voters.iter().find_map(|(partition, voters)| {
        let usable_voters =
            voters.iter().filter(|voter| **voter != node && voting_replica(survey, **voter, *partition).is_some());
        let usable_voters: Vec<&HealthReport> = usable_voters.filter_map(|voter| report_of(survey, *voter)).collect();
        let HealthReport { node: other, reason_not_to_lead: unfit, .. } = usable_voters
            .first()
            .filter(|_| usable_voters.iter().all(|report| !report.reason_not_to_lead.is_empty()))?;
        Some(format!("no other voter is fit to lead partition {partition}. Node {other} is not, because {unfit}"))
    })
}

/// Returns the reason why the other voters could not commit at once if `node` stopped.
fn stall_after_stop(
    node: u64,
    voters: &VotersByPartition,
    survey: &Survey,
    progress: &ReplicaProgress,
) -> Option<String> {
    let cause = |partition, voters: &[u64]| stall_cause(node, partition, voters, survey, progress);
    Some(format!("stopping node {node} would stall {}", describe_stalled(voters, cause)?))
}

/// Returns why one partition would have no connected majority that keeps up, if `node` stopped.
fn stall_cause(
    node: u64,
    partition: u32,
    voters: &[u64],
    survey: &Survey,
    progress: &ReplicaProgress,
) -> Option<String> {
    let cannot_reach =
        |from: u64, to: u64| report_of(survey, from).is_some_and(|report| report.unreachable_nodes.contains(&to));
    let mut usable_voters = Vec::new();
    let mut causes = Vec::new();
    for voter in voters.iter().copied().filter(|voter| *voter != node) {
        let Some(replica) = voting_replica(survey, voter, partition) else { continue };
        match describe_lag(voter, partition, replica, progress) {
            Some(cause) => causes.push(cause),
            None if !replica.has_live_leader => causes.push(format!("node {voter} has no contact with a leader")),
            None => usable_voters.push(voter),
        }
    }
    // The partition does not stall if one possible leader is connected to a majority.
    for leader in &usable_voters {
        let is_cut_off = |other: &&u64| cannot_reach(*leader, **other) || cannot_reach(**other, *leader);
        let cut_off: Vec<&u64> = usable_voters.iter().filter(is_cut_off).collect();
        if (usable_voters.len() - cut_off.len()) * 2 > voters.len() {
            return None;
        }
        causes.extend(cut_off.first().map(|other| format!("nodes {leader} and {other} cannot reach each other")));
    }
    causes.into_iter().next()
}

/// Returns the reason why these future voters could not commit at once.
fn stall_after_change(voters: &VotersByPartition, survey: &Survey, progress: &ReplicaProgress) -> Option<String> {
    let cause = |partition: u32, voters: &[u64]| {
        let responding = voters.iter().filter(|voter| report_of(survey, **voter).is_some()).count();
        let lag_of =
            |voter: &u64| describe_lag(*voter, partition, voting_replica(survey, *voter, partition)?, progress);
        let causes: Vec<String> = voters.iter().filter_map(lag_of).collect();
        let lag_breaks_majority = responding * 2 > voters.len() && (responding - causes.len()) * 2 <= voters.len();
        causes.into_iter().next().filter(|_| lag_breaks_majority)
    };
    Some(format!("the change would stall {}", describe_stalled(voters, cause)?))
}

/// Lists the partitions for which `cause` returns a reason to stall, followed by the first of those reasons.
fn describe_stalled(voters: &VotersByPartition, cause: impl Fn(u32, &[u64]) -> Option<String>) -> Option<String> {
    let (stalled, causes): (Vec<u32>, Vec<String>) =
        voters.iter().filter_map(|(partition, voters)| Some((*partition, cause(*partition, voters)?))).unzip();
    Some(format!("{}: {}", format_partition_list(&stalled), causes.first()?))
}

/// Describes the lag of a replica, if it has any.
fn describe_lag(node: u64, partition: u32, replica: &ReplicaReport, progress: &ReplicaProgress) -> Option<String> {
    let missing_entries = progress.missing_entries(node, partition);
    (missing_entries > 0 || replica.entries_behind_if_catching_up.is_some())
        .then(|| lag_message(node, partition, missing_entries.max(replica.entries_behind_if_catching_up.unwrap_or(0))))
}

/// Describes a replica that lacks this many entries, or an unknown number for 0.
pub fn lag_message(node: u64, partition: u32, entries: u64) -> String {
    let state = match entries {
        0 => "is catching up".to_owned(),
        1 => "is 1 entry behind".to_owned(),
        _ => format!("is {entries} entries behind"),
    };
    format!("node {node} {state} in partition {partition}; try again when it has caught up")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::report::MissingReport;

    /// Returns the survey of healthy nodes with one partition, after `change` has edited their reports.
    fn survey(nodes: u64, change: impl Fn(&mut [HealthReport])) -> Survey {
        let replicas =
            vec![ReplicaReport { is_running_voter: true, has_live_leader: true, ..ReplicaReport::default() }];
        let report = |node| HealthReport { node, replicas_by_partition: replicas.clone(), ..HealthReport::default() };
        let mut reports: Vec<HealthReport> = (1..=nodes).map(report).collect();
        change(&mut reports);
        reports.into_iter().map(|report| (report.node, Ok(report))).collect()
    }

    fn applied(indexes: &[u64]) -> ReplicaProgress {
        ReplicaProgress {
            target_indexes: vec![100],
            indexes_by_node: (1..).zip(indexes.iter().map(|index| vec![*index])).collect(),
        }
    }

    #[test]
    fn a_drain_needs_a_majority_without_the_node() {
        let of = |survey: &Survey| lasting_objection(1, &[(0, vec![1, 2, 3])], survey);
        assert_eq!(of(&survey(3, |all| all[1].drained = true)), None);
        let mut halted = survey(3, |all| all[2].replicas_by_partition[0].is_running_voter = false);
        let expected = "stopping node 1 would lose the majority of partition 0: node 3 cannot vote; repair it first";
        assert_eq!(of(&halted).unwrap(), expected);
        for missing in [MissingReport::Unreachable, MissingReport::BadResponse("slow".into())] {
            halted.insert(3, Err(missing));
            assert_eq!(of(&halted).unwrap(), expected);
        }
        let drained = survey(3, |all| all[1..].iter_mut().for_each(|it| it.drained = true));
        assert!(of(&drained).unwrap().starts_with("all other nodes are drained"));
        assert!(lasting_objection(1, &[(0, vec![1])], &survey(1, |_| ())).unwrap().ends_with("too few other voters"));
    }

    #[test]
    fn the_last_voter_with_disk_space_cannot_be_drained() {
        let with_full = |first: usize| {
            let survey =
                survey(3, |all| all[first..].iter_mut().for_each(|it| it.reason_not_to_lead = "it is full".into()));
            lasting_objection(1, &[(0, vec![1, 2, 3])], &survey)
        };
        assert_eq!((with_full(0), with_full(2)), (None, None));
        assert!(with_full(1).unwrap().ends_with("lead partition 0. Node 2 is not, because it is full"));
    }

    #[test]
    fn a_drain_needs_a_majority_that_keeps_up_and_is_connected() {
        let of = |indexes: &[u64], change: fn(&mut [HealthReport])| {
            let nodes = indexes.len() as u64;
            let survey = survey(nodes, change);
            let mut applied = applied(indexes);
            applied.cap_at_durable_indexes(&survey);
            let found = stall_after_stop(1, &[(0, (1..=nodes).collect())], &survey, &applied);
            found.map(|text| text.replace("stopping node 1 would stall partition 0: ", "")).unwrap_or_default()
        };
        assert_eq!(of(&[5, 100, 120], |_| ()), "", "the drained node itself may lag");
        assert_eq!(of(&[100, 100, 100, 100, 5], |_| ()), "", "three of five remain");
        assert!(of(&[100, 100, 97], |_| ()).starts_with("node 3 is 3 entries behind"));
        let stalled_disk =
            of(&[100; 3], |all| all[0].replicas_by_partition[0].entries_behind_by_node = [(2, 0), (3, 8)].into());
        assert!(stalled_disk.starts_with("node 3 is 8 entries behind"), "{stalled_disk}");
        assert!(
            of(&[100; 3], |all| all[2].replicas_by_partition[0].entries_behind_if_catching_up = Some(0))
                .starts_with("node 3 is catching up")
        );
        assert_eq!(
            of(&[100; 3], |all| all[2].replicas_by_partition[0].has_live_leader = false),
            "node 3 has no contact with a leader"
        );
        assert_eq!(of(&[100; 3], |all| all[2].unreachable_nodes = vec![2]), "nodes 2 and 3 cannot reach each other");
        assert_eq!(of(&[100; 5], |all| all[2].unreachable_nodes = vec![2]), "", "node 4 reaches all");
    }

    #[test]
    fn a_change_of_voters_must_not_make_a_lagging_replica_decisive() {
        let survey = survey(4, |all| {
            all[3].replicas_by_partition[0] = ReplicaReport { has_no_replica: true, ..ReplicaReport::default() }
        });
        let of = |voters: &[u64]| stall_after_change(&[(0, voters.to_vec())], &survey, &applied(&[100, 100, 40, 0]));
        assert!(of(&[2, 3]).unwrap().contains("node 3 is 60 entries behind in partition 0"));
        assert_eq!((of(&[1, 2]), of(&[2, 3, 4]), of(&[3, 9])), (None, None, None));
    }
}
