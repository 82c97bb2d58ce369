//! The health of one node as it reports it to another, and the survey that collects the reports of all members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft::fitness::{Candidacy, Cause};

use super::alarms;
use crate::cluster::protocol;
pub use crate::cluster::protocol::{ReplicaReport, Report};
use crate::node::Node;

/// How long a survey for a status waits for a node.
pub const QUICK: Duration = Duration::from_millis(500);
/// How long a survey waits for a node before a change is accepted or rejected.
pub const PATIENT: Duration = Duration::from_secs(2);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// Reports share a connection with heartbeats, so they must stay small.
const ALARMS_MAX: usize = 64;

/// The report of each member, or the reason why there is none.
pub type Survey = BTreeMap<u64, Result<Report, Missing>>;

/// The reason why a member has no report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Missing {
    /// It did not answer in time, or has been silent for so long that it was not asked.
    Unreachable,
    /// It answered, but not with a report.
    NoAnswer(String),
}

impl Report {
    /// Returns the report of this node. Does not block.
    pub fn of(node: &Node) -> Report {
        let me = node.raft().id();
        let (groups, unreachable) = (node.raft().status(), node.unreachable());
        let replicas = groups.iter().zip(node.partitions()).map(|(group, partition)| ReplicaReport {
            vacant: group.health == raft::Health::Vacant,
            votes: group.health == raft::Health::Running && group.replicas.iter().any(|it| it.node == me && it.voter),
            led: group.led,
            lag: lag(group),
            clock_hold: partition.clock_hold().unwrap_or_default(),
            term: group.leadership.term,
            voters: members(group, true),
            learners: members(group, false),
            behind: group.behind,
        });
        let drained = node.drained().contains(me);
        let mut alarms = alarms::own(node, &groups, &unreachable);
        alarms.truncate(ALARMS_MAX);
        let gifts_in_review = node.reports().lock().gifts_in_review.clone();
        let orders_in_review = node.reports().lock().orders_in_review.clone();
        Report {
            alarms,
            gifts_in_review,
            orders_in_review,
            replicas: replicas.collect(),
            unreachable,
            drained,
            unfit: reason_not_to_lead(node),
            gift_key_alarms: super::warnings::gift_key_alarms(node),
            node: me,
            zone: node.config().zone.clone(),
            replica_count: node.layout().count(),
            copies: own_copies(node),
            spare_bytes: Some(node.disk().spare_bytes()),
            replica_bytes: node.raft().groups().iter().map(|it| it.store().map_or(0, |it| it.disk_bytes())).collect(),
            halted: groups
                .iter()
                .filter(|it| matches!(it.health, raft::Health::Halted(_)))
                .map(|it| it.partition)
                .collect(),
        }
    }

    pub fn replica(&self, partition: u32) -> Option<&ReplicaReport> {
        self.replicas.get(partition as usize)
    }

    /// Returns whether the node has no data at all. Every member has partition 0.
    pub fn is_empty(&self) -> bool {
        self.replica(0).is_some_and(|replica| replica.vacant)
    }
}

/// Returns why this node hands leadership to others, or an empty text if it does not.
fn reason_not_to_lead(node: &Node) -> String {
    let candidacy = node.fitness().monitor().candidacy();
    match node.fitness().cause() {
        _ if node.drained().contains(node.raft().id()) => "it is drained".into(),
        _ if node.disk().check().is_err() => "its disk is nearly full".into(),
        // The alarm about the clock is raised some rounds before the node counts as unfit.
        _ if node.clock_verdict().wrong.contains(&node.raft().id()) => Cause::Clock.to_string(),
        Some(cause) => cause.to_string(),
        None if candidacy != Candidacy::Willing => "it has had a fault in the last seconds".into(),
        None => String::new(),
    }
}

/// Returns the copies that this node makes as a leader.
fn own_copies(node: &Node) -> Vec<proto::admin::v1::ReplicaCopy> {
    let of_group = |group: &raft::Group<_>| {
        let partition = group.partition();
        group.copies().into_iter().map(move |copy| proto::admin::v1::ReplicaCopy {
            partition,
            from: node.raft().id(),
            to: copy.node,
            sent_bytes: copy.sent_bytes,
            total_bytes: copy.total_bytes,
            time_left: copy.time_left.and_then(|left| left.try_into().ok()),
            failure: copy.failure.unwrap_or_default(),
        })
    };
    node.raft().groups().iter().flat_map(of_group).take(ALARMS_MAX).collect()
}

/// Returns the voters of a group, or its learners.
pub fn members(group: &raft::GroupStatus, voters: bool) -> Vec<u64> {
    group.replicas.iter().filter(|replica| replica.voter == voters).map(|replica| replica.node).collect()
}

/// Returns the status of every group. If nodes have only some partitions, the members of each group are taken from the
/// report that knows them best.
pub fn groups(node: &Node, survey: &Survey) -> Vec<raft::GroupStatus> {
    let mut groups = node.raft().status();
    if node.layout().replicas().is_none() {
        return groups;
    }
    for group in groups.iter_mut().filter(|group| !group.leadership.we_lead) {
        let views = survey.values().flatten().filter_map(|report| report.replica(group.partition));
        // Only a leader reports the lag.
        let best = views.filter(|it| !it.voters.is_empty()).max_by_key(|it| (it.term, !it.lag.is_empty(), it.led));
        let Some(best) = best else { continue };
        let replica = |node: &u64| raft::ReplicaStatus {
            node: *node,
            endpoint: String::new(),
            peer_endpoint: String::new(),
            voter: best.voters.contains(node),
            matched: None,
            silent: None,
        };
        group.replicas = best.voters.iter().chain(&best.learners).map(replica).collect();
    }
    groups
}

/// Returns the entries that each replica lacks. Only a leader knows them.
pub fn lag(group: &raft::GroupStatus) -> BTreeMap<u64, u64> {
    let replicas = group.replicas.iter().filter(|_| group.leadership.we_lead);
    replicas.map(|it| (it.node, group.last_index.saturating_sub(it.matched.unwrap_or(0)))).collect()
}

/// Asks all reachable members at the same time, and waits at most `within`. This node's report is always included.
pub async fn survey(node: &Node, within: Duration) -> Survey {
    let (me, members, unreachable) = (node.raft().id(), node.raft().members(), &node.unreachable());
    let asked = members.iter().filter(|member| member.node != me).map(|member| async move {
        match unreachable.contains(&member.node) {
            true => (member.node, Err(Missing::Unreachable)),
            false => (member.node, ask(node, member, within).await),
        }
    });
    let mut survey: Survey = futures::future::join_all(asked).await.into_iter().collect();
    survey.insert(me, Ok(Report::of(node)));
    for (member, report) in &survey {
        if let Ok(report) = report {
            node.layout().learn(*member, &report.zone, report.replica_count);
        }
    }
    survey
}

async fn ask(node: &Node, member: &raft::Member, within: Duration) -> Result<Report, Missing> {
    match protocol::HEALTH.ask(node.raft(), member.node, &(), within).await {
        Ok(report) if report.node != member.node => Err(Missing::Unreachable),
        Ok(report) => Ok(report),
        Err(raft::CallError::Unreachable(_)) => Err(Missing::Unreachable),
        Err(error) => Err(Missing::NoAnswer(error.to_string())),
    }
}

/// Returns the members that have been silent for a while, or did not answer this survey.
pub fn unreachable(node: &Node, survey: &Survey) -> Vec<u64> {
    let missed = survey.iter().filter(|(_, report)| matches!(report, Err(Missing::Unreachable))).map(|(id, _)| *id);
    missed.chain(node.unreachable()).collect::<BTreeSet<u64>>().into_iter().collect()
}

/// Returns whether a member answers in time. Unlike a survey, it also finds a node that has just restarted.
pub async fn answers(node: &Node, member: u64, within: Duration) -> bool {
    let answered = async {
        while let Err(raft::CallError::Unreachable(_)) = protocol::LEVEL.ask(node.raft(), member, &(), within).await {
            tokio::time::sleep(ASK_AGAIN_AFTER).await;
        }
    };
    tokio::time::timeout(within, answered).await.is_ok()
}
