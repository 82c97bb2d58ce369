//! The encoding of memberships in the log, which is independent of openraft's types.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;

use crate::types::Member;

/// The voters and learners of a group, with their addresses.
pub type Membership = openraft::Membership<u64, Member>;

#[derive(Clone, PartialEq, prost::Message)]
struct MembershipRecord {
    /// One set of voters, or two during a membership change.
    #[prost(message, repeated, tag = "1")]
    voter_sets: Vec<Voters>,
    #[prost(message, repeated, tag = "2")]
    replicas: Vec<StoredReplica>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Voters {
    #[prost(uint64, repeated, tag = "1")]
    ids: Vec<u64>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct StoredReplica {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    node: u64,
    /// The node's address for clients.
    #[prost(string, tag = "3")]
    client_endpoint: String,
    #[prost(string, tag = "4")]
    peer_endpoint: String,
}

/// Appends the bytes of `membership` to `buf`.
pub fn encode(membership: &Membership, buf: &mut Vec<u8>) {
    let configs =
        membership.get_joint_config().iter().map(|ids| Voters { ids: ids.iter().copied().collect() }).collect();
    let replicas = membership.nodes().map(|(id, member)| StoredReplica {
        id: *id,
        node: member.node,
        client_endpoint: member.client_endpoint.clone(),
        peer_endpoint: member.peer_endpoint.clone(),
    });
    let record = MembershipRecord { voter_sets: configs, replicas: replicas.collect() };
    // Writing to a Vec cannot run out of room.
    record.encode_raw(buf);
}

/// Reads what [`encode`] wrote.
pub fn decode(bytes: &[u8]) -> Result<Membership, String> {
    let record = MembershipRecord::decode(bytes).map_err(|e| format!("membership: {e}"))?;
    let configs: Vec<BTreeSet<u64>> =
        record.voter_sets.into_iter().map(|voters| voters.ids.into_iter().collect()).collect();
    let members = record.replicas.into_iter().map(|replica| {
        (
            replica.id,
            Member {
                node: replica.node,
                client_endpoint: replica.client_endpoint,
                peer_endpoint: replica.peer_endpoint,
            },
        )
    });
    Membership::new(configs, members.collect::<BTreeMap<_, _>>()).map_err(|e| format!("membership: {e}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joint_config_with_learner_survives() {
        let member =
            |node: u64| Member { node, client_endpoint: format!("h{node}:1"), peer_endpoint: format!("h{node}:2") };
        let configs = vec![BTreeSet::from([1 << 32 | 1, 2 << 32 | 1]), BTreeSet::from([2 << 32 | 1, 3 << 32 | 9])];
        let ids = [1 << 32 | 1, 2 << 32 | 1, 3 << 32 | 9, 4 << 32 | 1];
        let nodes: BTreeMap<u64, Member> = ids.into_iter().map(|id| (id, member(id >> 32))).collect();
        let membership = Membership::new(configs, nodes).expect("valid");
        let mut bytes = Vec::new();
        encode(&membership, &mut bytes);
        assert_eq!(decode(&bytes).expect("decodes"), membership);
    }

    #[test]
    fn the_empty_membership_survives() {
        let mut bytes = Vec::new();
        encode(&Membership::default(), &mut bytes);
        assert_eq!(decode(&bytes).expect("decodes"), Membership::default());
    }

    #[test]
    fn a_voter_without_address_is_refused() {
        let record = MembershipRecord { voter_sets: vec![Voters { ids: vec![7] }], replicas: vec![] };
        assert!(decode(&record.encode_to_vec()).is_err());
    }
}
