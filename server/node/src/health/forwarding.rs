//! Probes the client ports of the other nodes.
//!
//! Raft and health reports use the peer port, but forwarded calls use the client port. A probe takes the same
//! connection as those calls and has the same credential, so it fails when they would.

use std::time::{Duration, Instant};

use bytes::Bytes;
use proto::admin::v1::{Alarm, AlarmKind};
use raft::fitness::Port;
use tonic::{Code, Status};

use crate::cluster::forward;
use crate::error::Error;
use crate::node::{Node, PEER_SILENCE_MAX};

/// The method that returns the [`NodeIdentity`] of a node. It is not a part of the public API.
pub const IDENTIFY_PATH: &str = "/bosingak.admin.internal.NodeService/Identify";

/// The response to a probe.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NodeIdentity {
    #[prost(uint64, tag = "1")]
    node: u64,
    #[prost(string, tag = "2")]
    cluster_name: String,
}

impl NodeIdentity {
    pub fn of(node: &Node) -> NodeIdentity {
        NodeIdentity { node: node.raft().id(), cluster_name: node.config().cluster_name.clone() }
    }
}

/// Returns the alarms for the reachable members to which this node cannot forward calls.
pub(super) fn alarms(node: &Node, unreachable: &[u64]) -> Vec<Alarm> {
    let mut failures = node.cluster().warning_reports.lock().forwarding_alarms.clone();
    failures.retain(|id, _| !unreachable.contains(id) && node.fitness().lock_monitor().is_only_client_port_silent(*id));
    failures.into_values().collect()
}

/// Probes a member, and records the result. `round` is the number of the current round of probes.
pub(crate) async fn probe_client_port(node: Node, member: raft::Member, round: u64, timeout: Duration) {
    let sent_at = Instant::now();
    match probe(&node, &member, timeout).await {
        Ok(()) => {
            node.fitness().lock_monitor().record_answer(member.node, Port::Client, round, sent_at.elapsed());
            node.cluster().warning_reports.lock().forwarding_alarms.remove(&member.node)
        }
        Err(failure) => {
            node.cluster().warning_reports.lock().forwarding_alarms.insert(member.node, alarm(&member, &failure))
        }
    };
}

/// Describes the node that responds at a member's client address, if that is certainly not this member.
pub async fn describe_client_address_mismatch(node: &Node, member: &raft::Member) -> Option<String> {
    let failure = probe(node, member, PEER_SILENCE_MAX / 2).await.err()?;
    (failure.code() == Code::NotFound).then(|| failure.message().to_owned())
}

/// Asks the node at a member's client address for its identity. Fails with `NotFound` if it is not that member.
async fn probe(node: &Node, member: &raft::Member, timeout: Duration) -> Result<(), Status> {
    let identity = tokio::time::timeout(timeout, identify(node, member)).await;
    let identity = identity.map_err(|_| Status::deadline_exceeded("it does not respond"))??;
    if identity.cluster_name != node.config().cluster_name {
        return Err(Status::not_found(format!("a node of the cluster {:?} responds there", identity.cluster_name)));
    }
    if identity.node != member.node {
        return Err(Status::not_found(format!("node {} responds there", identity.node)));
    }
    Ok(())
}

async fn identify(node: &Node, member: &raft::Member) -> Result<NodeIdentity, Status> {
    let channel = node.forwarder().channel(&member.client_endpoint)?;
    let answer = forward::send_once(channel, IDENTIFY_PATH, forward::mark_as_forwarded(Bytes::new())).await?;
    prost::Message::decode(answer)
        .map_err(|error| Error::Internal(format!("cannot decode its response: {error}")).into())
}

fn alarm(member: &raft::Member, failure: &Status) -> Alarm {
    // The outer errors of a failed connection only say "transport error".
    let causes = std::iter::successors(std::error::Error::source(failure), |error| error.source());
    let detail = causes.last().map_or_else(|| failure.message().to_owned(), ToString::to_string);
    let kind = match failure.code() {
        Code::Unauthenticated | Code::PermissionDenied => AlarmKind::ForwardingDenied,
        _ => AlarmKind::CannotForward,
    };
    Alarm { other_node: member.node, subject: member.client_endpoint.clone(), detail, ..Alarm::new(kind) }
}
