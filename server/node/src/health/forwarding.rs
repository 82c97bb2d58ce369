//! Probes the client ports of the other nodes.
//!
//! Raft and health reports use the peer port, but forwarded calls use the client port. A probe takes the same
//! connection as those calls and has the same credential, so it fails when they would.

use std::time::Duration;

use bytes::Bytes;
use tonic::{Code, Status};

use super::report;
use crate::cluster::forward;
use crate::error::Error;
use crate::node::{Node, SILENT_MAX};

/// The method that returns the [`Identity`] of a node. It is not a part of the public API.
pub const PATH: &str = "/bosingak.admin.internal.NodeService/Identify";

const PROBE_EVERY: Duration = Duration::from_secs(1);
/// The pause after a failure. It is short, so that the alarm ends soon after its cause.
const RETRY_EVERY: Duration = Duration::from_millis(200);

/// The response to a probe.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Identity {
    #[prost(uint64, tag = "1")]
    node: u64,
    #[prost(string, tag = "2")]
    cluster: String,
}

impl Identity {
    pub fn of(node: &Node) -> Identity {
        Identity { node: node.raft().id(), cluster: node.config().cluster.clone() }
    }
}

/// Returns the alarms for the reachable members to which this node cannot forward calls.
pub(super) fn alarms(node: &Node, unreachable: &[u64]) -> Vec<String> {
    let known = node.reports().lock();
    known.forwarding.iter().filter(|(id, _)| !unreachable.contains(id)).map(|(_, alarm)| alarm.clone()).collect()
}

/// Probes all other members until dropped.
pub async fn run(node: Node) {
    loop {
        // The loops start anew when a member or an address changes.
        let members = node.raft().members();
        node.reports().lock().forwarding.retain(|id, _| members.iter().any(|member| member.node == *id));
        let others = members.iter().filter(|member| member.node != node.raft().id());
        let probes = futures::future::join_all(others.map(|member| watch(&node, member)));
        let changed = async {
            while node.raft().members() == members {
                tokio::time::sleep(RETRY_EVERY).await;
            }
        };
        tokio::select! {
            _ = futures::future::join(probes, std::future::pending::<()>()) => {}
            () = changed => {}
        }
    }
}

async fn watch(node: &Node, member: &raft::Member) {
    loop {
        let mut outcome = probe(node, member).await;
        let pause = if outcome.is_ok() { PROBE_EVERY } else { RETRY_EVERY };
        if outcome.is_err() {
            // A node that is down has another alarm. One failure may be a connection that was being closed.
            outcome = if report::answers(node, member.node, RETRY_EVERY * 5).await {
                probe(node, member).await
            } else {
                Ok(())
            };
        }
        match outcome {
            Ok(()) => node.reports().lock().forwarding.remove(&member.node),
            Err(failure) => {
                node.reports().lock().forwarding.insert(member.node, alarm(node.raft().id(), member, &failure))
            }
        };
        tokio::time::sleep(pause).await;
    }
}

/// Returns who responds at a member's client address, if that is certainly another node.
pub async fn stranger_at(node: &Node, member: &raft::Member) -> Option<String> {
    probe(node, member).await.err().filter(|it| it.code() == Code::NotFound).map(|it| it.message().to_owned())
}

/// Returns the alarm of this node, if it cannot forward calls to this member.
pub fn failure(node: &Node, member: u64) -> Option<String> {
    node.reports().lock().forwarding.get(&member).cloned()
}

async fn probe(node: &Node, member: &raft::Member) -> Result<(), Status> {
    // Two probes in a row must fail.
    let within = SILENT_MAX / 2;
    let found = tokio::time::timeout(within, identify(node, member)).await;
    let found = found.map_err(|_| Status::deadline_exceeded("it does not respond"))??;
    if found.cluster != node.config().cluster {
        return Err(Status::not_found(format!("a node of the cluster {:?} responds there", found.cluster)));
    }
    if found.node != member.node {
        return Err(Status::not_found(format!("node {} responds there", found.node)));
    }
    Ok(())
}

async fn identify(node: &Node, member: &raft::Member) -> Result<Identity, Status> {
    let channel = node.forwarder().channel(&member.endpoint)?;
    let answer = forward::send(channel, PATH, forward::marked(Bytes::new())).await?;
    prost::Message::decode(answer)
        .map_err(|error| Error::Internal(format!("cannot decode its response: {error}")).into())
}

fn alarm(me: u64, member: &raft::Member, failure: &Status) -> String {
    let raft::Member { node, endpoint, .. } = member;
    // The outer errors of a failed connection only say "transport error".
    let causes = std::iter::successors(std::error::Error::source(failure), |error| error.source());
    let reason = causes.last().map_or_else(|| failure.message().to_owned(), ToString::to_string);
    let remedy = match failure.code() {
        Code::Unauthenticated | Code::PermissionDenied => {
            "Give both nodes the same api.keys_file and tls.mode".to_owned()
        }
        _ => format!(
            "Check the firewall and the certificates. If the address is wrong, correct listen.advertise_client of node \
             {node}, or repeat `bosingak cluster add-node {node}` with the right one"
        ),
    };
    format!("node {me} cannot forward calls to node {node} at {endpoint}: {reason}. {remedy}")
}
