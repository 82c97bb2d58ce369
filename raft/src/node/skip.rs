//! The protocol by which the members of a Raft group agree to skip a log entry that halts them. The group has no leader
//! then, so each member is asked directly.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::error::GroupChangeError;
use crate::group::GroupInner;
use crate::group::placement::KnownLeaderAndMembers;
use crate::node::admin;
use crate::node::host::NodeInner;
use crate::runtime::concurrent::join_all;
use crate::status::Health;
use crate::types::{Member, node_of_replica};
use crate::wire::EntryName;
use crate::wire::admin_reply::Result as AdminResult;
use crate::wire::admin_request::Action;

const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a halted replica checks whether its entry was skipped.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Makes every member skip `entry`, which is named by its index and digest, and returns the ids of those members. Only
/// the `lost_nodes`, which the operator has declared as lost, may fail to respond.
pub(crate) async fn skip_on_all_members(
    node: &Arc<NodeInner>,
    partition: u32,
    entry: EntryName,
    lost_nodes: &[u64],
) -> Result<Vec<u64>, GroupChangeError> {
    let group = node.group(partition).map_err(GroupChangeError::Refused)?;
    let (members, voters) = replica_nodes_and_voters(node, group).await;
    let nodes = self::cluster_members(node, group);
    if let Some(unknown) = lost_nodes.iter().find(|id| !members.contains_key(id) && !nodes.contains_key(id)) {
        return Err(GroupChangeError::UnknownNode(*unknown));
    }
    let mut halted = Vec::new();
    let mut not_halted = Vec::new();
    for member in members.values() {
        // "Yes" and "no" both allow the skip, and tell whether the member has halted at this entry. A member that
        // cannot skip it returns an error.
        match ask_yes_or_no(node, member, partition, Action::MaySkip(entry)).await {
            Ok(true) => halted.push(member),
            Ok(false) => not_halted.push(member),
            // A member that responds counts, even if the operator listed it as lost.
            Err(GroupChangeError::Unavailable(_)) if lost_nodes.contains(&member.node) => {}
            Err(error) => return Err(error),
        }
    }
    // A majority that is still running may apply the entry at any time.
    let running = not_halted.iter().filter(|member| voters.contains(&member.node)).count();
    if halted.is_empty() || running * 2 > voters.len() {
        let halted = halted.len();
        let all = members.len();
        let index = entry.index;
        let reason = format!("{halted} of {all} members have halted at entry {index}; the others may still apply it");
        return Err(GroupChangeError::Refused(reason));
    }
    // Start with the running members, because only they can still reject the skip.
    let mut skipped = Vec::new();
    for member in not_halted.into_iter().chain(halted) {
        ask_yes_or_no(node, member, partition, Action::Skip(entry)).await?;
        skipped.push(member.node);
    }
    skipped.sort_unstable();
    Ok(skipped)
}

/// Records a skip on this node.
pub(crate) fn record_local_skip(node: &NodeInner, group: &GroupInner, entry: EntryName) -> Result<(), String> {
    group.skipped_entries.record_skip(
        &node.data_directory.partition_dir(group.partition),
        entry.index,
        entry.digest,
    )?;
    tracing::warn!(partition = group.partition, index = entry.index, "skipping an entry at an operator's request");
    Ok(())
}

/// Opens a halted replica again once its entry is skipped, here or on another member.
pub(crate) fn reopen_when_skipped(node: &Arc<NodeInner>, group: &Arc<GroupInner>) {
    let Some(halting_entry) = group.skipped_entries.halting_entry() else { return };
    let entry = EntryName { index: halting_entry.index, digest: halting_entry.digest };
    let node = node.clone();
    let group = group.clone();
    node.clone().spawn(async move {
        while matches!(group.health(), Health::Halted(_)) {
            let check = async {
                tokio::time::sleep(CHECK_INTERVAL).await;
                is_skipped(&node, &group, entry).await
            };
            let Some(is_skipped) = node.shutdown_token.run_until_cancelled(check).await else { return };
            if is_skipped {
                // This fails while a reader still holds the old store.
                let Err(error) = reopen(&node, &group, entry).await else { return };
                tracing::warn!(partition = group.partition, error, "cannot restart the replica yet");
            }
        }
    });
}

async fn is_skipped(node: &Arc<NodeInner>, group: &GroupInner, entry: EntryName) -> bool {
    if group.skipped_entries.contains(entry.index, entry.digest) {
        return true;
    }
    for member in cluster_members(node, group).values() {
        if let Ok(true) = ask_yes_or_no(node, member, group.partition, Action::HasSkipped(entry)).await {
            return true;
        }
    }
    false
}

async fn reopen(node: &Arc<NodeInner>, group: &Arc<GroupInner>, entry: EntryName) -> Result<(), String> {
    let _guard = node.replica_open_close_lock.lock().await;
    if node.shutdown_token.is_cancelled() || !matches!(group.health(), Health::Halted(_)) {
        return Ok(());
    }
    if !group.skipped_entries.contains(entry.index, entry.digest) {
        record_local_skip(node, group, entry)?;
    }
    let group_dir = node.group_dir(group.partition);
    match group_dir.read_current_file().map_err(|error| error.to_string())? {
        // The file `CURRENT` identifies this node's replica. Replica id 0 means that the replica was deleted.
        Some(current) if current.replica_id != 0 => {
            node.open_replica(group, group_dir, current).await.map_err(|error| error.to_string())
        }
        _ => Ok(()),
    }
}

/// Returns all nodes of the cluster.
fn cluster_members(node: &NodeInner, group: &GroupInner) -> BTreeMap<u64, Member> {
    let halting_entry = group.skipped_entries.halting_entry();
    let known = halting_entry.iter().flat_map(|entry| entry.membership.nodes()).map(|(_, member)| member.clone());
    known.chain(node.members()).map(|member| (member.node, member)).collect()
}

/// Returns the nodes that have a replica of the group, and those of them that vote.
async fn replica_nodes_and_voters(node: &Arc<NodeInner>, group: &GroupInner) -> (BTreeMap<u64, Member>, BTreeSet<u64>) {
    let mut members = cluster_members(node, group);
    if node.not_all_members_vote_everywhere() {
        // Not every node has a replica. There is no leader to ask, so the newest membership that any node has is used.
        // The value in `Describe` is ignored.
        let all: Vec<Member> = members.values().cloned().collect();
        let requests =
            all.iter().map(|to| node.send_admin_request(to, group.partition, Action::Describe(true), REPLY_TIMEOUT));
        let replies = join_all(requests).await;
        let views = replies.into_iter().filter_map(|reply| KnownLeaderAndMembers::try_from(reply.ok()?.group?).ok());
        if let Some(newest) = views.map(|view| view.membership).max_by_key(|membership| *membership.log_id()) {
            members.retain(|id, _| newest.nodes().any(|(_, member)| member.node == *id));
            return (members, newest.voter_ids().map(node_of_replica).collect());
        }
    }
    let voters = members.keys().copied().collect();
    (members, voters)
}

async fn ask_yes_or_no(
    node: &Arc<NodeInner>,
    member: &Member,
    partition: u32,
    action: Action,
) -> Result<bool, GroupChangeError> {
    match node.send_admin_request(member, partition, action, REPLY_TIMEOUT).await {
        Ok(reply) if reply.has_result(AdminResult::No) => Ok(false),
        Ok(reply) => {
            let refused = |error| GroupChangeError::Refused(format!("node {} {error}", member.node));
            admin::reply_to_result(Ok(reply)).map(|()| true).map_err(refused)
        }
        Err(error) => Err(GroupChangeError::Unavailable(format!("node {} does not answer ({error})", member.node))),
    }
}
