//! Cluster bootstrap. Every initial member creates its replicas, and one member per group initializes that group. The
//! members take turns by partition number.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use openraft::errors::{InitializeError, RaftError};

use crate::error::Error;
use crate::group::GroupInner;
use crate::host::NodeInner;
use crate::status::Health;
use crate::types::{Member, replica_id};
use crate::wire::order::Order;
use crate::wire::order_reply::Result as Kind;

const ASK: Duration = Duration::from_secs(1);
const AGAIN: Duration = Duration::from_millis(50);

/// How long the initializing node waits for the other replicas. Without them, the group starts one or two election
/// timeouts later.
const GATHER: Duration = Duration::from_secs(5);

/// Sequence number of the initial replicas. Later replicas use log indexes, which are higher.
const FOUNDING: u32 = 1;

/// Creates and initializes the groups that do not exist yet.
pub(crate) async fn found(node: &Arc<NodeInner>, members: &[Member]) -> Result<(), Error> {
    let members = match check(node, members) {
        Ok(members) => members,
        // For an existing cluster the list may be outdated. It then serves only to find the other nodes.
        Err(_) if is_founded(node).await => members.to_vec(),
        Err(refused) => return Err(refused),
    };
    {
        let mut founders = node.founders.write().unwrap_or_else(PoisonError::into_inner);
        *founders = members.clone();
    }
    let me = node.me();
    let mut missing = Vec::new();
    let mut empty = true;
    for group in &node.groups {
        if group.health() != Health::Vacant {
            empty = false;
        } else if node.place(group.partition).open()?.is_none() {
            missing.push(group.clone());
        } else {
            // This node was removed from the group. Only adding it again brings it back.
            empty = false;
        }
    }
    if empty {
        remember(node, &members).await?;
    }
    for group in &missing {
        node.create(group, replica_id(me, FOUNDING)).await?;
    }
    for group in &node.groups {
        let starter = &members[group.partition as usize % members.len()];
        if starter.node == me {
            start(node, group, &members).await?;
        }
    }
    Ok(())
}

/// Returns whether every group has a replica here, and every running one knows its members. Waits briefly for cores
/// that have just started.
async fn is_founded(node: &NodeInner) -> bool {
    let until = Instant::now() + ASK;
    let is_vacant = |group: &Arc<GroupInner>| group.health() == Health::Vacant;
    let knows_members = |group: &Arc<GroupInner>| {
        group.metrics().is_none_or(|raft_metrics| raft_metrics.membership_config.membership().nodes().next().is_some())
    };
    while !node.groups.iter().any(is_vacant) && Instant::now() < until {
        if node.groups.iter().all(knows_members) {
            return true;
        }
        tokio::time::sleep(AGAIN).await;
    }
    false
}

fn check(node: &NodeInner, members: &[Member]) -> Result<Vec<Member>, Error> {
    let refuse = |reason: String| Err(Error::Config { field: "members", reason });
    let ids: BTreeSet<u64> = members.iter().map(|m| m.node).collect();
    let addresses: BTreeSet<&str> = members.iter().map(|m| m.peer_endpoint.as_str()).collect();
    if ids.len() != members.len() || addresses.len() != members.len() {
        return refuse("two of the members have the same id or the same peer address".into());
    }
    if !members.contains(&node.config.member) {
        return refuse(format!("this node ({}) is not in the list with the same id and addresses", node.config.member));
    }
    let mut members = members.to_vec();
    members.sort_by_key(|m| m.node);
    Ok(members)
}

/// Asks every other member whether it knows this node's replica, and fails if one does: the empty disk then means that
/// the node lost its data and its votes.
async fn remember(node: &Arc<NodeInner>, members: &[Member]) -> Result<(), Error> {
    let me = node.me();
    for member in members.iter().filter(|m| m.node != me) {
        let mut warned = false;
        loop {
            let heard = Order::Heard(replica_id(me, FOUNDING));
            match node.send_order(member, 0, heard, ASK).await {
                Ok(reply) if reply.result == i32::from(Kind::No) => break,
                Ok(_) => return Err(Error::Amnesia { node: me, peer: member.node }),
                Err(error) if !warned => {
                    tracing::info!(peer = member.node, %error, "bootstrap is waiting until every initial member is reachable");
                    warned = true;
                }
                Err(_) => {}
            }
            tokio::select! {
                () = tokio::time::sleep(AGAIN) => {}
                () = node.stop.cancelled() => return Err(Error::Raft("shutting down".into())),
            }
        }
    }
    Ok(())
}

async fn start(node: &Arc<NodeInner>, group: &GroupInner, members: &[Member]) -> Result<(), Error> {
    let Ok(replica) = group.replica() else {
        // The replica is halted or removed, so there is nothing to start.
        return Ok(());
    };
    let fatal = |e: &dyn std::fmt::Display| Error::Raft(e.to_string());
    if replica.raft.is_initialized().await.map_err(|e| fatal(&e))? {
        return Ok(());
    }
    let gathered = Instant::now() + GATHER;
    for member in members {
        while Instant::now() < gathered {
            let ready = node.send_order(member, group.partition, Order::MayLead(true), ASK).await;
            if ready.is_ok_and(|reply| reply.result == i32::from(Kind::Ok)) {
                break;
            }
            tokio::time::sleep(AGAIN).await;
        }
    }
    let nodes: BTreeMap<u64, Member> = members.iter().map(|m| (replica_id(m.node, FOUNDING), m.clone())).collect();
    match replica.raft.initialize(nodes).await {
        Ok(()) => {
            tracing::info!(partition = group.partition, members = members.len(), "bootstrapped a partition");
            Ok(())
        }
        // An earlier run of this node, or another member, initialized the group first.
        Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
        Err(e) => Err(fatal(&e)),
    }
}
