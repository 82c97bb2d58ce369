//! Admin requests between nodes (`Order` in `peer.proto`), and the conversion between their replies and errors.

use std::sync::Arc;

use crate::error::{CallError, ChangeError};
use crate::group::Leader;
use crate::host::NodeInner;
use crate::status::Health;
use crate::types::Member;
use crate::wire::order::Order;
use crate::wire::order_reply::Result as Kind;
use crate::wire::{self, OrderReply};
use crate::{addresses, balance, founding, hints, membership, moves, placement, stale};

fn reply(kind: Kind, reason: impl ToString) -> OrderReply {
    OrderReply { result: kind.into(), reason: reason.to_string(), ..OrderReply::default() }
}

/// Handles an admin request.
pub(crate) async fn handle(node: Arc<NodeInner>, partition: u32, request: wire::Order) -> OrderReply {
    // Read the id first: a reply that confirms leadership then has an id from before that confirmation.
    let cluster_id = node.reported_cluster_id();
    OrderReply { cluster_id, ..execute(node, partition, request).await }
}

async fn execute(node: Arc<NodeInner>, partition: u32, request: wire::Order) -> OrderReply {
    let Some(order) = request.order else { return reply(Kind::Refused, "unknown request") };
    let Some(group) = node.groups.get(partition as usize).cloned() else {
        return reply(Kind::Refused, format!("there is no partition {partition} here"));
    };
    let yes_no = |yes: bool| reply(if yes { Kind::Ok } else { Kind::No }, "");
    match order {
        Order::Heard(replica) => yes_no(node.identity.has_heard_node(crate::types::node_of(replica))),
        Order::MayLead(_) => {
            // A leader serves nothing until it has applied its backlog.
            let is_fit = !node.avoids_leadership() && group.behind().is_none_or(|entries| entries == 0);
            yes_no(is_fit && group.replica().is_ok_and(|replica| replica.may_be_elected()))
        }
        Order::Create(replica) => match node.create_for(request.cluster_id, &group, replica, request.term).await {
            Ok(()) => reply(Kind::Ok, ""),
            Err(e) => reply(Kind::Refused, e),
        },
        Order::Destroy(replica) => match node.destroy(&group, replica).await {
            Ok(()) => reply(Kind::Ok, ""),
            Err(e) => reply(Kind::Refused, e),
        },
        Order::Add(member) => into_reply(membership::add(&node, &group, member.into()).await),
        Order::Remove(id) => into_reply(membership::remove(&node, &group, id).await),
        Order::Here(member) => {
            node.note_address(member.into());
            let here = node.config.announce.then(|| node.config.member.clone().into());
            OrderReply { leader: here, ..reply(Kind::Ok, "") }
        }
        Order::Readdress(member) => into_reply(addresses::correct(&node, &group, member.into()).await),
        Order::MaySkip(entry) => {
            group.skipped.check(entry.index, entry.digest).map_or_else(|reason| reply(Kind::Refused, reason), yes_no)
        }
        Order::Skip(entry) => into_reply(crate::skip::record(&node, &group, entry).map_err(ChangeError::Refused)),
        Order::HasSkipped(entry) => yes_no(group.skipped.contains(entry.index, entry.digest)),
        Order::Transfer(to) => into_reply(balance::transfer(&group, to).await),
        Order::Hints(hints) => into_reply(hints::receive(&node, hints).map_err(ChangeError::Refused)),
        Order::Place(voters) => {
            let voters: Vec<Member> = voters.members.into_iter().map(Member::from).collect();
            into_reply(moves::place(&node, &group, &voters).await)
        }
        Order::Join(member) => into_reply(moves::join(&node, &group, member.into()).await),
        Order::Describe(_) => {
            let (view, confirmed) = placement::describe(&group).await;
            OrderReply { group: view.map(|view| view.to_wire(partition)), ..into_reply(confirmed) }
        }
        Order::HasReplica(id) => {
            yes_no(group.replica().map_or_else(|_| group.health() == Health::Rebuilding, |replica| replica.id == id))
        }
        Order::IsMember(id) => stale::is_member(&group, id).await.map_or_else(|e| into_reply(Err(e)), yes_no),
        Order::Bootstrap(theirs) => into_reply(founding::compare(&node, theirs)),
    }
}

fn into_reply(outcome: Result<(), ChangeError>) -> OrderReply {
    match outcome {
        Ok(()) => reply(Kind::Ok, ""),
        Err(ChangeError::NotLeader { leader }) => OrderReply {
            leader: leader.map(|l| wire::Member { node: l.node, endpoint: l.endpoint, peer_endpoint: l.peer_endpoint }),
            ..reply(Kind::NotLeader, "")
        },
        Err(ChangeError::Busy) => reply(Kind::Busy, ""),
        Err(ChangeError::UnknownNode(node)) => reply(Kind::UnknownNode, node),
        Err(ChangeError::Refused(reason)) => reply(Kind::Refused, reason),
        Err(ChangeError::Permanent(reason)) => OrderReply { permanent: true, ..reply(Kind::Refused, reason) },
        Err(ChangeError::TimedOut(reason)) => reply(Kind::TimedOut, reason),
        Err(ChangeError::Unavailable(reason)) => reply(Kind::Unavailable, reason),
    }
}

/// Converts a reply back into the result that the peer had.
pub(crate) fn outcome(reply: Result<OrderReply, CallError>) -> Result<(), ChangeError> {
    let reply = reply.map_err(|e| ChangeError::Unavailable(e.to_string()))?;
    match Kind::try_from(reply.result) {
        Ok(Kind::Ok) => Ok(()),
        Ok(Kind::NotLeader) => {
            Err(ChangeError::NotLeader { leader: reply.leader.map(|m| Leader::from(Member::from(m))) })
        }
        Ok(Kind::Busy) => Err(ChangeError::Busy),
        Ok(Kind::UnknownNode) => Err(ChangeError::UnknownNode(reply.reason.parse().unwrap_or(0))),
        Ok(Kind::TimedOut) => Err(ChangeError::TimedOut(reply.reason)),
        Ok(Kind::Unavailable) => Err(ChangeError::Unavailable(reply.reason)),
        Ok(Kind::Refused) if reply.permanent => Err(ChangeError::Permanent(reply.reason)),
        Ok(Kind::No | Kind::Refused) => Err(ChangeError::Refused(reply.reason)),
        Err(_) => Err(ChangeError::Refused(format!("unknown reply kind {}", reply.result))),
    }
}
