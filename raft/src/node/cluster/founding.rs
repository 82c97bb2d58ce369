//! Cluster bootstrap. Every initial member creates its replicas, and one voter per group initializes that group.
//!
//! A node creates partition 0 last. Once that exists, the bootstrap arguments never create a replica again: they may be
//! outdated, and a second group could form for a partition that has moved.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use openraft::EntryPayload;
use openraft::errors::{InitializeError, RaftError};
use openraft::raft::AppendEntriesRequest;

use crate::error::{Error, GroupChangeError};
use crate::group::GroupInner;
use crate::node::cluster::cluster_id;
use crate::node::host::NodeInner;
use crate::node::leaders::spread;
use crate::replica::RunningReplica;
use crate::runtime::concurrent::{spawn, try_join_all};
use crate::status::Health;
use crate::types::{BOOTSTRAP_REPLICA_SEQUENCE, Entry, Member, Membership, TypeConfig, Vote, log_id, replica_id};
use crate::wire::admin_reply::Result as AdminResult;
use crate::wire::admin_request::Action;
use crate::wire::{self, AdminReply};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// How long the initializing node waits for the other replicas. Without them, the group starts one or two election
/// timeouts later.
const VOTERS_TIMEOUT: Duration = Duration::from_secs(5);

/// The initial members and each partition's voters, all sorted by id.
struct BootstrapLayout {
    members: Vec<Member>,
    voter_nodes_by_partition: Vec<Vec<u64>>,
}

impl BootstrapLayout {
    fn has_replica(&self, partition: u32, node: u64) -> bool {
        partition == 0 || self.voter_nodes_by_partition[partition as usize].contains(&node)
    }

    /// Returns the node that initializes each group, which becomes its first leader.
    fn first_leaders(&self) -> Vec<u64> {
        // Voter sets are nested if, of any two, one contains the other, as when every node has every partition.
        if spread::are_voter_sets_nested(&self.voter_nodes_by_partition) {
            self.voter_nodes_by_partition
                .iter()
                .enumerate()
                .map(|(partition, voters)| voters[partition % voters.len()])
                .collect()
        } else {
            // The zeros mean that no operator has pinned a leader.
            spread::preferred_leaders(&self.voter_nodes_by_partition, &vec![0; self.voter_nodes_by_partition.len()])
        }
    }

    fn digest(&self) -> u32 {
        let ids: Vec<u64> = self.members.iter().map(|member| member.node).collect();
        let numbers =
            [&ids].into_iter().chain(&self.voter_nodes_by_partition).flat_map(|nodes| nodes.iter().chain(&[0]));
        crc32fast::hash(&numbers.flat_map(|node| node.to_be_bytes()).collect::<Vec<u8>>())
    }
}

/// Creates and initializes the groups that do not exist yet. Without `voters`, every member votes in every partition.
pub(crate) async fn bootstrap(
    node: &Arc<NodeInner>,
    members: &[Member],
    voters: Option<Vec<Vec<u64>>>,
) -> Result<(), Error> {
    node.check_not_in_other_cluster()?;
    let remember_initial_members = || *node.initial_members.write() = members.to_vec();
    let layout = match check_members(node, members).and_then(|members| check_voters(node, members, voters)) {
        Ok(layout) => layout,
        // For an existing cluster the list may be outdated. It then serves only to find the other nodes.
        Err(_) if is_bootstrapped(node).await => {
            remember_initial_members();
            return Ok(());
        }
        Err(refused) => return Err(refused),
    };
    remember_initial_members();
    *node.bootstrap_layout_digest.lock() = Some(layout.digest());
    let me = node.id();
    let mut missing = groups_never_created(node)?;
    if missing.len() == node.groups.len() {
        node.store_resources
            .check_open_file_limit(missing.iter().filter(|group| layout.has_replica(group.partition, me)).count())?;
        let wait_until = tokio::time::Instant::now() + node.config.wait_before_bootstrap;
        let reported_ids = check_no_earlier_contact(node, &layout.members).await?;
        ask_members_to_confirm_layout(node, &layout).await?;
        // A cluster may already exist on nodes that are not among the initial members. This node cannot ask those, so
        // it waits in case one of them calls it.
        node.shutdown_token
            .run_until_cancelled(tokio::time::sleep_until(wait_until))
            .await
            .ok_or_else(shutting_down)?;
        let id = choose_cluster_id(node, &layout.members[0], &reported_ids).await?;
        node.check_not_in_other_cluster()?;
        // `true`: this node is an initial member.
        node.cluster_id.store_durably(id, true)?;
    }
    if missing.first().is_some_and(|group| group.partition == 0) {
        missing.rotate_left(1);
        for group in missing {
            if layout.has_replica(group.partition, me) && group.health() == Health::NoReplica {
                // The term is 0, because no leader asks for this replica.
                node.create_replica(group, replica_id(me, BOOTSTRAP_REPLICA_SEQUENCE), 0).await?;
            }
        }
    }
    node.cluster_id.is_bootstrapping.store(false, Ordering::SeqCst);
    for (group, first_leader) in node.groups.iter().zip(layout.first_leaders()) {
        if first_leader == me {
            initialize_group(node, group, &layout).await?;
        }
    }
    Ok(())
}

/// Fails if this initial member has lost its data: it never had a replica, but another member knows one of it.
pub(crate) fn fail_if_own_data_lost(
    node: Arc<NodeInner>,
    members: Vec<Member>,
) -> BoxFuture<'static, Result<(), Error>> {
    Box::pin(async move {
        node.check_not_in_other_cluster()?;
        if groups_never_created(&node)?.len() == node.groups.len() {
            check_no_earlier_contact(&node, &check_members(&node, &members)?).await?;
        }
        Ok(())
    })
}

/// Returns the groups that never had a replica here. A deleted replica leaves its `CURRENT` file.
fn groups_never_created(node: &NodeInner) -> Result<Vec<&Arc<GroupInner>>, Error> {
    let mut missing = Vec::new();
    for group in &node.groups {
        if node.group_dir(group.partition).read_current_file()?.is_none() {
            missing.push(group);
        }
    }
    Ok(missing)
}

/// Returns whether partition 0 has a replica here that knows its members or has halted. Waits briefly for a replica
/// that has just started.
async fn is_bootstrapped(node: &NodeInner) -> bool {
    let first = &node.groups[0];
    let until = Instant::now() + REQUEST_TIMEOUT;
    while first.health() != Health::NoReplica && Instant::now() < until {
        if first.running_replica().is_err() || first.best_known_membership().is_some() {
            return true;
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    false
}

fn check_voters(
    node: &NodeInner,
    members: Vec<Member>,
    voters: Option<Vec<Vec<u64>>>,
) -> Result<BootstrapLayout, Error> {
    let refuse = |reason: String| Err(Error::Config { field: "voters", reason });
    let ids: Vec<u64> = members.iter().map(|member| member.node).collect();
    let mut voters = voters.unwrap_or_else(|| vec![ids.clone(); node.groups.len()]);
    if voters.len() != node.groups.len() {
        return refuse(format!("there are {} lists for {} partitions", voters.len(), node.groups.len()));
    }
    for (partition, nodes) in voters.iter_mut().enumerate() {
        nodes.sort_unstable();
        let has_duplicate = nodes.windows(2).any(|pair| pair[0] == pair[1]);
        if nodes.is_empty() || has_duplicate || nodes.iter().any(|node| !ids.contains(node)) {
            return refuse(format!("partition {partition} has {nodes:?}, but needs different members of {ids:?}"));
        }
    }
    Ok(BootstrapLayout { members, voter_nodes_by_partition: voters })
}

/// Validates the list of initial members, and returns it sorted by id.
fn check_members(node: &NodeInner, members: &[Member]) -> Result<Vec<Member>, Error> {
    let refuse = |reason: String| Err(Error::Config { field: "members", reason });
    let ids: BTreeSet<u64> = members.iter().map(|member| member.node).collect();
    let addresses: BTreeSet<&str> = members.iter().map(|member| member.peer_endpoint.as_str()).collect();
    if ids.len() != members.len() || addresses.len() != members.len() {
        return refuse("two of the members have the same id or the same peer address".into());
    }
    if !members.contains(&node.config.member) {
        return refuse(format!("this node ({}) is not in the list with the same id and addresses", node.config.member));
    }
    let mut members = members.to_vec();
    members.sort_by_key(|member| member.node);
    Ok(members)
}

/// Asks all other members whether they know a replica of this node, and fails as soon as one does: the empty disk then
/// means that the node lost its data and its votes. Returns the cluster id that each member has reported.
///
/// From this check on, this node also stops if it gets a call from an unknown node that counts it as a member.
async fn check_no_earlier_contact(node: &Arc<NodeInner>, members: &[Member]) -> Result<Vec<Option<u64>>, Error> {
    let me = node.id();
    *node.initial_members.write() = members.to_vec();
    node.cluster_id.is_bootstrapping.store(true, Ordering::SeqCst);
    let asked = members.iter().filter(|member| member.node != me).map(|member| async move {
        // `Heard` asks whether the member ever got a message from a replica of this node.
        let reply = ask_until_answered(node, member, Action::Heard(replica_id(me, BOOTSTRAP_REPLICA_SEQUENCE))).await?;
        match reply.has_result(AdminResult::No) {
            true => Ok(reply.cluster_id),
            false => Err(Error::DataLost { node: me, peer: member.node }),
        }
    });
    try_join_all(asked).await
}

/// Returns the id of the cluster. The `first` member, which has the lowest node id, chooses it, and the others copy it.
///
/// `reported_ids` are the ids that the other members have reported: 0 if one has no id, and `None` if it is choosing
/// one already. Returns 0 if a member is choosing and none has an id; the nodes then agree on an id later.
async fn choose_cluster_id(node: &Arc<NodeInner>, first: &Member, reported_ids: &[Option<u64>]) -> Result<u64, Error> {
    if let Some(id) = reported_ids.iter().flatten().find(|id| **id != 0) {
        return Ok(*id);
    }
    if first.node == node.id() {
        return Ok(match node.cluster_id.get() {
            0 if !reported_ids.contains(&None) => cluster_id::random_nonzero_id(),
            // An interrupted bootstrap may have told this id to another member.
            stored => stored,
        });
    }
    loop {
        let reply =
            ask_until_answered(node, first, Action::HasReplica(replica_id(first.node, BOOTSTRAP_REPLICA_SEQUENCE)))
                .await?;
        let id = reply.cluster_id.unwrap_or(0);
        if id != 0 || reply.has_result(AdminResult::Ok) {
            return Ok(id);
        }
        node.shutdown_token.run_until_cancelled(tokio::time::sleep(RETRY_DELAY / 5)).await.ok_or_else(shutting_down)?;
    }
}

fn shutting_down() -> Error {
    Error::Raft("shutting down".into())
}

/// Checks that every other member bootstraps the same layout. Nodes that disagree, or new nodes that take themselves
/// for initial members of an existing cluster, could form two groups for one partition.
async fn ask_members_to_confirm_layout(node: &Arc<NodeInner>, layout: &BootstrapLayout) -> Result<(), Error> {
    let ours = wire::Bootstrap { replica: replica_id(node.id(), BOOTSTRAP_REPLICA_SEQUENCE), layout: layout.digest() };
    for member in layout.members.iter().filter(|member| member.node != node.id()) {
        let reply = ask_until_answered(node, member, Action::Bootstrap(ours)).await?;
        if !reply.has_result(AdminResult::Ok) {
            return Err(Error::Config { field: "members", reason: format!("node {} {}", member.node, reply.reason) });
        }
    }
    Ok(())
}

/// Checks the layout that another node wants to bootstrap against that of this node. Returns `Busy` if this node has
/// none yet.
pub(crate) fn check_peer_bootstrap_layout(node: &NodeInner, theirs: wire::Bootstrap) -> Result<(), GroupChangeError> {
    let is_peer_initial_member =
        node.groups[0].best_known_membership().map(|membership| membership.get_node(&theirs.replica).is_some());
    let ours = *node.bootstrap_layout_digest.lock();
    let reason = match (is_peer_initial_member, ours) {
        (Some(false), _) => "belongs to a cluster that was bootstrapped without this node, which must join it instead",
        (_, Some(ours)) if ours != theirs.layout => {
            "was started with other members, partitions or replicas; all initial members need the same settings"
        }
        (None, None) => return Err(GroupChangeError::Busy),
        _ => return Ok(()),
    };
    Err(GroupChangeError::Refused(reason.to_owned()))
}

/// Repeats a request about partition 0 until the member can answer it.
async fn ask_until_answered(node: &Arc<NodeInner>, member: &Member, action: Action) -> Result<AdminReply, Error> {
    let mut warned = false;
    loop {
        let error = match node.send_admin_request(member, 0, action.clone(), REQUEST_TIMEOUT).await {
            Ok(reply) if reply.has_result(AdminResult::Busy) => "it has not begun to bootstrap".to_owned(),
            Ok(reply) => return Ok(reply),
            Err(error) => error.to_string(),
        };
        if !std::mem::replace(&mut warned, true) {
            tracing::info!(peer = member.node, %error, "bootstrap is waiting until every initial member is reachable");
        }
        node.shutdown_token.run_until_cancelled(tokio::time::sleep(RETRY_DELAY)).await.ok_or_else(shutting_down)?;
    }
}

/// Writes a group's first membership, after waiting a while for its other voters. Does nothing if it has one.
async fn initialize_group(node: &Arc<NodeInner>, group: &GroupInner, layout: &BootstrapLayout) -> Result<(), Error> {
    let initial_replica_id = |node: u64| replica_id(node, BOOTSTRAP_REPLICA_SEQUENCE);
    let Some(replica) = group.running_replica().ok().filter(|replica| replica.id == initial_replica_id(node.id()))
    else {
        // The replica is halted, removed or replaced, so there is nothing to start.
        return Ok(());
    };
    let voters = &layout.voter_nodes_by_partition[group.partition as usize];
    let fatal = |e: &dyn std::fmt::Display| Error::Raft(e.to_string());
    // A signal cancels the bootstrap, and openraft logs an error if this call is cancelled. So it gets its own task.
    let task_replica = replica.clone();
    let is_initialized = spawn(async move {
        // Every call to openraft passes this gate, which closes before the replica stops.
        let _entered = task_replica.core_shutdown_gate.enter()?;
        task_replica.raft.is_initialized().await
    });
    if is_initialized.await.map_err(|e| fatal(&e))?.map_err(|e| fatal(&e))? {
        return Ok(());
    }
    let deadline = Instant::now() + VOTERS_TIMEOUT;
    for member in layout.members.iter().filter(|member| voters.contains(&member.node)) {
        while Instant::now() < deadline {
            // A member that is willing to lead has its replica running. The value in `MayLead` is ignored.
            let ready = node.send_admin_request(member, group.partition, Action::MayLead(true), REQUEST_TIMEOUT).await;
            if ready.is_ok_and(|reply| reply.has_result(AdminResult::Ok)) {
                break;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
    let members = layout.members.iter().filter(|member| layout.has_replica(group.partition, member.node));
    let members: BTreeMap<u64, Member> =
        members.map(|member| (initial_replica_id(member.node), member.clone())).collect();
    if members.len() > voters.len() {
        let voters = voters.iter().copied().map(initial_replica_id).collect();
        let membership = Membership::new(vec![voters], members).map_err(|e| fatal(&e))?;
        return replica
            .core_shutdown_gate
            .run_unless_closed(initialize_with_learners(&replica, membership))
            .await
            .map_err(|e| fatal(&e));
    }
    match replica.core_shutdown_gate.run_unless_closed(replica.raft.initialize(members)).await {
        Ok(()) => {
            tracing::info!(partition = group.partition, members = voters.len(), "bootstrapped a partition");
            Ok(())
        }
        // An earlier run of this node, or another member, initialized the group first.
        Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
        Err(e) => Err(fatal(&e)),
    }
}

/// Does what openraft's `initialize` does, which accepts only voters: it writes the first entry, and starts an
/// election.
///
/// The entry comes from a leader of term 0 that does not exist, so a replica that has met a real one rejects it.
async fn initialize_with_learners(
    replica: &RunningReplica,
    membership: Membership,
) -> Result<(), RaftError<TypeConfig>> {
    let entries = vec![Entry { log_id: log_id(0, 0), payload: EntryPayload::Membership(membership) }];
    let first =
        AppendEntriesRequest { vote: Vote::new_committed(0, 0), prev_log_id: None, entries, leader_commit: None };
    if replica.raft.append_entries(first).await?.is_ok() {
        // `false`: without a pre-vote.
        replica.raft.trigger().elect(false).await?;
        tracing::info!(partition = replica.rows.partition, "bootstrapped a partition");
    }
    Ok(())
}
