//! Admin requests between nodes (`AdminRequest` in `peer.proto`), and the conversion between their replies and errors.

use std::sync::Arc;

use crate::error::{GroupChangeError, PeerCallError};
use crate::group::transfer::transfer_leadership;
use crate::node::cluster::{addresses, founding, membership, moves, placement, stale};
use crate::node::host::NodeInner;
use crate::node::leaders::hints;
use crate::status::Health;
use crate::types::{Leader, Member};
use crate::wire::admin_reply::Result as AdminResult;
use crate::wire::admin_request::Action;
use crate::wire::{self, AdminReply};

fn reply(kind: AdminResult, reason: impl ToString) -> AdminReply {
    AdminReply { result: kind.into(), reason: reason.to_string(), ..AdminReply::default() }
}

/// Handles an admin request.
pub(crate) async fn handle(node: Arc<NodeInner>, partition: u32, request: wire::AdminRequest) -> AdminReply {
    // Read the cluster id before handling the request. A reply that confirms leadership then carries an id from before
    // that confirmation, which `cluster_id::agreement` relies on.
    let cluster_id = node.reported_cluster_id();
    AdminReply { cluster_id, ..execute(node, partition, request).await }
}

async fn execute(node: Arc<NodeInner>, partition: u32, request: wire::AdminRequest) -> AdminReply {
    let Some(action) = request.action else { return reply(AdminResult::Refused, "unknown request") };
    let Some(group) = node.groups.get(partition as usize).cloned() else {
        return reply(AdminResult::Refused, format!("there is no partition {partition} here"));
    };
    let yes_no = |yes: bool| reply(if yes { AdminResult::Ok } else { AdminResult::No }, "");
    match action {
        // Asks whether this node has ever received a message from the node that has `replica`.
        Action::Heard(replica) => {
            yes_no(node.data_directory.has_heard_from_node(crate::types::node_of_replica(replica)))
        }
        // Asks whether this node is willing to lead the group.
        Action::MayLead(_) => {
            // A leader serves nothing until it has applied its backlog.
            let is_fit =
                !node.avoids_leadership() && group.entries_behind_if_catching_up().is_none_or(|entries| entries == 0);
            yes_no(
                is_fit
                    && group
                        .running_replica()
                        .is_ok_and(|replica| replica.leader_contact.has_pre_restart_lease_expired()),
            )
        }
        Action::Create(replica) => {
            match node.create_replica_for_cluster(request.cluster_id, &group, replica, request.term).await {
                Ok(()) => reply(AdminResult::Ok, ""),
                Err(error) => reply(AdminResult::Refused, error),
            }
        }
        Action::Destroy(replica) => match node.delete_replica(&group, replica).await {
            Ok(()) => reply(AdminResult::Ok, ""),
            Err(error) => reply(AdminResult::Refused, error),
        },
        Action::Add(member) => into_reply(membership::add_voter(&node, &group, member.into()).await),
        Action::Remove(id) => into_reply(membership::remove_node(&node, &group, id).await),
        // The sender announces its addresses. The reply carries those of this node in its `leader` field.
        Action::Here(member) => {
            node.record_announced_address(member.into());
            let own_member = node.config.announce_addresses.then(|| node.config.member.clone().into());
            AdminReply { leader: own_member, ..reply(AdminResult::Ok, "") }
        }
        // An operator corrects the addresses of a member.
        Action::Readdress(member) => into_reply(addresses::handle_readdress(&node, &group, member.into()).await),
        // These three check, record and look up an operator's decision to skip a log entry that halts replicas.
        // `MaySkip` gets `No` if the replica has not reached the entry.
        Action::MaySkip(entry) => group
            .skipped_entries
            .check_skippable(entry.index, entry.digest)
            .map_or_else(|reason| reply(AdminResult::Refused, reason), yes_no),
        Action::Skip(entry) => {
            into_reply(crate::node::skip::record_local_skip(&node, &group, entry).map_err(GroupChangeError::Refused))
        }
        Action::HasSkipped(entry) => yes_no(group.skipped_entries.contains(entry.index, entry.digest)),
        Action::Transfer(to) => into_reply(transfer_leadership(&group, to).await),
        // The sender announces the groups that it leads, and their members.
        Action::Hints(hints) => into_reply(hints::receive(&node, hints).map_err(GroupChangeError::Refused)),
        // Moves the partition to these voters.
        Action::Place(voters) => {
            let voters: Vec<Member> = voters.members.into_iter().map(Member::from).collect();
            into_reply(moves::set_voters(&node, &group, &voters).await)
        }
        Action::Join(member) => into_reply(moves::join_as_learner(&node, &group, member.into()).await),
        // Asks for the group's leader and members. The result is `Ok` only if a majority confirms this node as the
        // leader.
        Action::Describe(_) => {
            let (view, confirmed) = placement::describe(&group).await;
            AdminReply { group: view.map(|view| view.to_wire(partition)), ..into_reply(confirmed) }
        }
        // A replica that is being reopened (`Rebuilding`) counts, but a halted one does not.
        Action::HasReplica(id) => yes_no(
            group.running_replica().map_or_else(|_| group.health() == Health::Rebuilding, |replica| replica.id == id),
        ),
        // Asks the leader whether a replica still belongs to the group. After `No`, the stale replica may be deleted.
        Action::IsMember(id) => stale::is_member(&group, id).await.map_or_else(|error| into_reply(Err(error)), yes_no),
        // The counters with which nodes detect a data directory that was replaced with an older copy.
        Action::Counters(theirs) => {
            node.directory_counters.merge(theirs);
            reply(AdminResult::Ok, "")
        }
        // Asks whether this node bootstraps the same cluster as the sender.
        Action::Bootstrap(theirs) => into_reply(founding::check_peer_bootstrap_layout(&node, theirs)),
    }
}

fn into_reply(outcome: Result<(), GroupChangeError>) -> AdminReply {
    match outcome {
        Ok(()) => reply(AdminResult::Ok, ""),
        Err(GroupChangeError::NotLeader { leader }) => {
            AdminReply { leader: leader.map(|leader| Member::from(leader).into()), ..reply(AdminResult::NotLeader, "") }
        }
        Err(GroupChangeError::Busy) => reply(AdminResult::Busy, ""),
        Err(GroupChangeError::UnknownNode(node)) => reply(AdminResult::UnknownNode, node),
        Err(GroupChangeError::Refused(reason)) => reply(AdminResult::Refused, reason),
        Err(GroupChangeError::Permanent(reason)) => {
            AdminReply { permanent: true, ..reply(AdminResult::Refused, reason) }
        }
        Err(GroupChangeError::TimedOut(reason)) => reply(AdminResult::TimedOut, reason),
        Err(GroupChangeError::Unavailable(reason)) => reply(AdminResult::Unavailable, reason),
    }
}

/// Converts a reply back into the result that the peer had.
pub(crate) fn reply_to_result(reply: Result<AdminReply, PeerCallError>) -> Result<(), GroupChangeError> {
    let reply = reply.map_err(|error| GroupChangeError::Unavailable(error.to_string()))?;
    match AdminResult::try_from(reply.result) {
        Ok(AdminResult::Ok) => Ok(()),
        Ok(AdminResult::NotLeader) => {
            Err(GroupChangeError::NotLeader { leader: reply.leader.map(|m| Leader::from(Member::from(m))) })
        }
        Ok(AdminResult::Busy) => Err(GroupChangeError::Busy),
        Ok(AdminResult::UnknownNode) => Err(GroupChangeError::UnknownNode(reply.reason.parse().unwrap_or(0))),
        Ok(AdminResult::TimedOut) => Err(GroupChangeError::TimedOut(reply.reason)),
        Ok(AdminResult::Unavailable) => Err(GroupChangeError::Unavailable(reply.reason)),
        Ok(AdminResult::Refused) if reply.permanent => Err(GroupChangeError::Permanent(reply.reason)),
        Ok(AdminResult::No | AdminResult::Refused) => Err(GroupChangeError::Refused(reply.reason)),
        Err(_) => Err(GroupChangeError::Refused(format!("unknown reply kind {}", reply.result))),
    }
}
