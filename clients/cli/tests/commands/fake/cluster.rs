//! A cluster of three nodes, of which one is down.

use std::time::Duration;

use proto::admin::v1::cluster_service_server::ClusterService;
use proto::admin::v1::*;
use tonic::Request;

use super::{Answer, Fake, ok, timestamp};

fn partition(leader: u64, voters: &[u64]) -> PartitionStatus {
    PartitionStatus { leader, voters: voters.into(), ..PartitionStatus::default() }
}

#[tonic::async_trait]
impl ClusterService for Fake {
    async fn status(&self, _: Request<StatusRequest>) -> Answer<StatusResponse> {
        let node = |node, reachable| NodeStatus {
            node,
            // `top` calls every endpoint.
            endpoint: format!("http://{}", self.address),
            peer_endpoint: format!("http://node-{node}:7301"),
            reachable,
            draining: false,
            feature_level: if reachable { 1 } else { 0 },
            ..NodeStatus::default()
        };
        ok(StatusResponse {
            cluster: "demo".into(),
            cluster_id: String::new(),
            erased_data: Vec::new(),
            review_alarms: vec!["orders need manual review".into()],
            // Like a node of 0.7.0, it has only the text of this alarm.
            review_alarm_details: Vec::new(),
            node: 1,
            version: "0.1.0".into(),
            nodes: vec![node(1, true), node(2, true), node(3, false)],
            partitions: vec![PartitionStatus {
                partition: 0,
                leader: 1,
                term: 4,
                applied_index: 99,
                committed_index: 100,
                watermark: timestamp(1_802_530_800),
                voters: vec![1, 2, 3],
                lag: [(3, 12)].into(),
                canary_age: Some(prost_types::Duration { seconds: 41, nanos: 0 }),
                canary_overdue: true,
                ..PartitionStatus::default()
            }],
            replicas: 0,
            not_member: false,
            remote_executors: Vec::new(),
            executor_partitions: vec![0],
            has_unlisted_executors: None,
            warnings: Vec::new(),
            alarms: vec!["node 3 is unreachable".into()],
            alarm_details: vec![Alarm {
                node: 3,
                runbook: "docs/runbooks/BosingakMembersDown.md#what-to-do".into(),
                ..Alarm::new(AlarmKind::Unreachable)
            }],
            copies: vec![ReplicaCopy {
                from: 1,
                to: 2,
                sent_bytes: 1 << 20,
                total_bytes: 4 << 20,
                time_left: Some(prost_types::Duration { seconds: 9, nanos: 0 }),
                ..ReplicaCopy::default()
            }],
            executors: vec![ExecutorStatus {
                executor: "e-1".into(),
                topics: vec!["gift".into()],
                subscribed: vec!["gift".into()],
                polls: true,
                ..ExecutorStatus::default()
            }],
        })
    }

    async fn list_late(&self, request: Request<ListLateRequest>) -> Answer<ListLateResponse> {
        let request = request.into_inner();
        let late = |id: &str, cause: LateCause, detail: &str| LateTrigger {
            node: request.node.max(1),
            namespace: "default".into(),
            topic: "gift".into(),
            id: id.into(),
            due: timestamp(1_802_530_800),
            until: timestamp(1_802_530_802),
            late: Some(prost_types::Duration { seconds: 2, nanos: 500_000_000 }),
            cause: cause as i32,
            detail: detail.into(),
            within_target: cause == LateCause::RateLimit,
            ..LateTrigger::default()
        };
        let mut triggers =
            vec![late("g-2", LateCause::NoLeader, "no leader"), late("g-1", LateCause::RateLimit, "paused")];
        triggers.retain(|trigger| !(request.only_past_target && trigger.within_target));
        triggers.truncate(request.limit as usize);
        ok(ListLateResponse { triggers, missing: vec![3] })
    }

    async fn transfer_leader(&self, request: Request<TransferLeaderRequest>) -> Answer<TransferLeaderResponse> {
        ok(TransferLeaderResponse { leader: request.into_inner().to, term: 5, pinned: true })
    }

    /// Node 2 finishes during the second call, and node 3 is down.
    async fn scrub(&self, request: Request<ScrubRequest>) -> Answer<ScrubResponse> {
        let mut remaining = vec![ErasedData { node: 3, unknown: "it does not respond".into(), ..Default::default() }];
        if request.into_inner().erased_until.is_none() {
            remaining.push(ErasedData { node: 2, erased_at: timestamp(1_802_530_000), ..Default::default() });
        }
        ok(ScrubResponse { erased_until: timestamp(1_802_530_800), remaining })
    }

    async fn unpin_leader(&self, _: Request<UnpinLeaderRequest>) -> Answer<UnpinLeaderResponse> {
        ok(UnpinLeaderResponse { was_pinned_to: 2 })
    }

    async fn add_node(&self, _: Request<AddNodeRequest>) -> Answer<AddNodeResponse> {
        ok(AddNodeResponse {
            partitions: vec![partition(1, &[1, 2, 4]), partition(1, &[1, 2, 3])],
            warnings: Vec::new(),
        })
    }

    async fn remove_node(&self, _: Request<RemoveNodeRequest>) -> Answer<RemoveNodeResponse> {
        ok(RemoveNodeResponse { partitions: vec![partition(1, &[1, 2, 4])] })
    }

    async fn plan_rebalance(&self, _: Request<PlanRebalanceRequest>) -> Answer<PlanRebalanceResponse> {
        let moves = vec![ReplicaMove { partition: 0, from: 3, to: 4, voters: vec![1, 2, 4] }];
        ok(PlanRebalanceResponse { replicas: 3, moves, ..Default::default() })
    }

    async fn drain_node(&self, _: Request<DrainNodeRequest>) -> Answer<DrainNodeResponse> {
        ok(DrainNodeResponse { partitions: vec![partition(1, &[1, 2, 3])] })
    }

    async fn accept_clock(&self, _: Request<AcceptClockRequest>) -> Answer<AcceptClockResponse> {
        ok(AcceptClockResponse { accepted: timestamp(1_802_530_800) })
    }

    async fn advance_clock(&self, request: Request<AdvanceClockRequest>) -> Answer<AdvanceClockResponse> {
        let by = match request.into_inner().target {
            Some(advance_clock_request::Target::By(by)) => Duration::try_from(by).unwrap_or_default(),
            _ => Duration::ZERO,
        };
        ok(AdvanceClockResponse { now: timestamp(1_802_530_800 + by.as_secs() as i64), fired: 7 })
    }
}
