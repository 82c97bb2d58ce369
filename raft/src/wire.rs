//! Converts between openraft's types and this crate's protobuf messages, so that upgrading openraft changes neither the
//! wire format nor the disk format.
//!
//! A plain name, such as `LogId`, is the protobuf message, and `types::LogId` is the type that openraft uses.
//! `Appended` is the reply to `Append`, a `Ballot` is a vote request, and a `Transfer` hands over the leadership.

#[expect(clippy::allow_attributes_without_reason, reason = "generated")]
mod generated {
    tonic::include_proto!("bosingak.peer");
}

use std::collections::{BTreeMap, BTreeSet};

use openraft::impls::leader_id_std::LeaderId;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};
use openraft::{EntryPayload, SnapshotMeta};

pub(crate) use generated::*;

use crate::types::{self, Payload, TypeConfig};

/// A message with a missing or invalid field.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("malformed peer message: {0}")]
pub struct MalformedField(pub &'static str);

impl From<admin_request::Action> for AdminRequest {
    fn from(action: admin_request::Action) -> Self {
        AdminRequest { action: Some(action), ..AdminRequest::default() }
    }
}

impl AdminReply {
    /// Compares the raw number, because the generated getter turns an unknown result into the default one.
    pub(crate) fn has_result(&self, result: admin_reply::Result) -> bool {
        self.result == i32::from(result)
    }
}

impl From<types::LogId> for LogId {
    fn from(id: types::LogId) -> Self {
        LogId { term: id.leader_id.term, index: id.index }
    }
}

impl From<LogId> for types::LogId {
    fn from(id: LogId) -> Self {
        types::log_id(id.term, id.index)
    }
}

impl From<types::Vote> for Vote {
    fn from(vote: types::Vote) -> Self {
        Vote { term: vote.leader_id.term, replica: vote.leader_id.voted_for, committed: vote.committed }
    }
}

impl From<Vote> for types::Vote {
    fn from(vote: Vote) -> Self {
        types::Vote { leader_id: LeaderId { term: vote.term, voted_for: vote.replica }, committed: vote.committed }
    }
}

impl From<types::Member> for Member {
    fn from(member: types::Member) -> Self {
        Member { node: member.node, endpoint: member.client_endpoint, peer_endpoint: member.peer_endpoint }
    }
}

impl From<Member> for types::Member {
    fn from(member: Member) -> Self {
        types::Member { node: member.node, client_endpoint: member.endpoint, peer_endpoint: member.peer_endpoint }
    }
}

impl From<&types::Membership> for Membership {
    fn from(membership: &types::Membership) -> Self {
        Membership {
            configs: membership
                .get_joint_config()
                .iter()
                .map(|voters| Voters { replicas: voters.iter().copied().collect() })
                .collect(),
            replicas: membership.nodes().map(|(id, member)| (*id, member.clone().into())).collect(),
        }
    }
}

impl TryFrom<Membership> for types::Membership {
    type Error = MalformedField;

    fn try_from(membership: Membership) -> Result<Self, MalformedField> {
        if membership.configs.is_empty() && membership.replicas.is_empty() {
            return Ok(types::Membership::default());
        }
        let configs: Vec<BTreeSet<u64>> =
            membership.configs.into_iter().map(|voters| voters.replicas.into_iter().collect()).collect();
        let nodes: BTreeMap<u64, types::Member> =
            membership.replicas.into_iter().map(|(id, member)| (id, member.into())).collect();
        types::Membership::new(configs, nodes).map_err(|_| MalformedField("membership"))
    }
}

impl From<&types::StoredMembership> for StoredMembership {
    fn from(stored: &types::StoredMembership) -> Self {
        StoredMembership { at: (*stored.log_id()).map(Into::into), membership: Some(stored.membership().into()) }
    }
}

impl TryFrom<StoredMembership> for types::StoredMembership {
    type Error = MalformedField;

    fn try_from(stored: StoredMembership) -> Result<Self, MalformedField> {
        let membership = stored.membership.unwrap_or_default().try_into()?;
        Ok(types::StoredMembership::new(stored.at.map(Into::into), membership))
    }
}

impl From<types::Entry> for Entry {
    fn from(entry: types::Entry) -> Self {
        Entry {
            id: Some(entry.log_id.into()),
            payload: match entry.payload {
                EntryPayload::Blank => None,
                EntryPayload::Normal(data) => Some(entry::Payload::Data(data.0)),
                EntryPayload::Membership(m) => Some(entry::Payload::Membership((&m).into())),
            },
        }
    }
}

impl Entry {
    fn into_raft_entry(self) -> Result<types::Entry, MalformedField> {
        let log_id = self.id.ok_or(MalformedField("entry.id"))?.into();
        let payload = match self.payload {
            None => EntryPayload::Blank,
            Some(entry::Payload::Data(data)) => EntryPayload::Normal(Payload(data)),
            Some(entry::Payload::Membership(m)) => EntryPayload::Membership(m.try_into()?),
        };
        Ok(types::Entry { log_id, payload })
    }
}

impl From<AppendEntriesRequest<TypeConfig>> for Append {
    fn from(request: AppendEntriesRequest<TypeConfig>) -> Self {
        Append {
            vote: Some(request.vote.into()),
            prev: request.prev_log_id.map(Into::into),
            commit: request.leader_commit.map(Into::into),
            entries: request.entries.into_iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<Append> for AppendEntriesRequest<TypeConfig> {
    type Error = MalformedField;

    fn try_from(append: Append) -> Result<Self, MalformedField> {
        Ok(AppendEntriesRequest {
            vote: append.vote.ok_or(MalformedField("append.vote"))?.into(),
            prev_log_id: append.prev.map(Into::into),
            leader_commit: append.commit.map(Into::into),
            entries: append.entries.into_iter().map(Entry::into_raft_entry).collect::<Result<_, _>>()?,
        })
    }
}

impl From<AppendResult<TypeConfig>> for Appended {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        use appended::Result as Kind;
        let (result, log_id, vote) = match result {
            Ok(matched) => (Kind::Partial, matched, None),
            // Without the hint, the leader finds the last common entry by a binary search.
            Err(AppendError::Conflict { log_id: _, hint: _ }) => (Kind::Conflict, None, None),
            Err(AppendError::HigherVote(vote)) => (Kind::HigherVote, None, Some(vote)),
        };
        Appended { result: result.into(), log_id: log_id.map(Into::into), vote: vote.map(Into::into), lease_ms: None }
    }
}

impl Appended {
    /// Converts the reply to an append of the entries after `prev`, up to `last`.
    pub(crate) fn into_result(
        self,
        prev: Option<types::LogId>,
        last: Option<types::LogId>,
    ) -> Result<AppendResult<TypeConfig>, MalformedField> {
        use appended::Result as Kind;
        // A result that this version does not know must not count as success.
        Ok(match Kind::try_from(self.result).map_err(|_| MalformedField("appended.result"))? {
            Kind::Success => Ok(last),
            Kind::Partial => Ok(self.log_id.map(Into::into)),
            Kind::Conflict => {
                let log_id = prev.ok_or(MalformedField("a conflict at the start of the log"))?;
                Err(AppendError::Conflict { log_id, hint: None })
            }
            Kind::HigherVote => Err(AppendError::HigherVote(self.vote.ok_or(MalformedField("appended.vote"))?.into())),
        })
    }
}

impl From<VoteRequest<TypeConfig>> for Ballot {
    fn from(request: VoteRequest<TypeConfig>) -> Self {
        Ballot {
            vote: Some(request.vote.into()),
            last: request.last_log_id.map(Into::into),
            leadership_transfer: request.leadership_transfer_from.is_some(),
        }
    }
}

impl Ballot {
    /// Converts a vote request for a replica whose current vote is `own_vote`.
    ///
    /// A transfer overrides only the lease of the leader that began it. The message need not name that leader: the
    /// target of a transfer asks for the next term, and a term has only one leader.
    pub(crate) fn into_request(self, own_vote: types::Vote) -> Result<VoteRequest<TypeConfig>, MalformedField> {
        let vote = self.vote.ok_or(MalformedField("ballot.vote"))?;
        let is_next_term = vote.term.checked_sub(1) == Some(own_vote.leader_id.term);
        Ok(VoteRequest {
            vote: vote.into(),
            last_log_id: self.last.map(Into::into),
            leadership_transfer_from: (self.leadership_transfer && is_next_term).then_some(own_vote),
        })
    }
}

impl From<VoteResponse<TypeConfig>> for BallotReply {
    fn from(response: VoteResponse<TypeConfig>) -> Self {
        BallotReply {
            vote: Some(response.vote.into()),
            granted: response.vote_granted,
            last: response.last_log_id.map(Into::into),
        }
    }
}

impl TryFrom<BallotReply> for VoteResponse<TypeConfig> {
    type Error = MalformedField;

    fn try_from(reply: BallotReply) -> Result<Self, MalformedField> {
        let vote: types::Vote = reply.vote.ok_or(MalformedField("ballot_reply.vote"))?.into();
        Ok(VoteResponse::new(vote, reply.last.map(Into::into), reply.granted))
    }
}

impl From<TransferLeaderRequest<TypeConfig>> for Transfer {
    fn from(request: TransferLeaderRequest<TypeConfig>) -> Self {
        Transfer {
            from_leader: Some((*request.from_leader()).into()),
            to: *request.to_node_id(),
            last: request.last_log_id().copied().map(Into::into),
        }
    }
}

impl TryFrom<Transfer> for TransferLeaderRequest<TypeConfig> {
    type Error = MalformedField;

    fn try_from(transfer: Transfer) -> Result<Self, MalformedField> {
        Ok(TransferLeaderRequest::new(
            transfer.from_leader.ok_or(MalformedField("transfer.from_leader"))?.into(),
            transfer.to,
            transfer.last.map(Into::into),
        ))
    }
}

impl From<Result<(), TransferLeaderError<TypeConfig>>> for TransferReply {
    fn from(result: Result<(), TransferLeaderError<TypeConfig>>) -> Self {
        match result {
            Ok(()) => TransferReply::default(),
            Err(TransferLeaderError::VoteChanged { actual, .. }) => {
                TransferReply { refused: true, actual_vote: Some(actual.into()), actual_last: None }
            }
            Err(TransferLeaderError::LogNotFlushed { actual, .. }) => {
                TransferReply { refused: true, actual_vote: None, actual_last: actual.map(Into::into) }
            }
        }
    }
}

impl TransferReply {
    /// Converts this reply to `request` into openraft's result type.
    pub(crate) fn into_result(
        self,
        request: &TransferLeaderRequest<TypeConfig>,
    ) -> Result<(), TransferLeaderError<TypeConfig>> {
        if !self.refused {
            return Ok(());
        }
        match self.actual_vote {
            Some(actual) => {
                Err(TransferLeaderError::VoteChanged { expected: *request.from_leader(), actual: actual.into() })
            }
            None => Err(TransferLeaderError::LogNotFlushed {
                expected: request.last_log_id().copied(),
                actual: self.actual_last.map(Into::into),
            }),
        }
    }
}

/// Builds the metadata of a snapshot.
pub(crate) fn snapshot_meta(
    last: Option<LogId>,
    membership: Option<StoredMembership>,
) -> Result<types::SnapshotMeta, MalformedField> {
    Ok(SnapshotMeta { last_log_id: last.map(Into::into), last_membership: membership.unwrap_or_default().try_into()? })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn member(node: u64) -> types::Member {
        types::Member { node, client_endpoint: format!("client{node}:1"), peer_endpoint: format!("peer{node}:2") }
    }

    fn membership() -> types::Membership {
        let nodes: BTreeMap<u64, types::Member> = [(1, member(1)), (2, member(2)), (3, member(3))].into();
        types::Membership::new(vec![[1, 2].into(), [2, 3].into()], nodes).unwrap()
    }

    #[test]
    fn an_append_survives_the_wire() {
        let request = AppendEntriesRequest::<TypeConfig> {
            vote: Vote { term: 7, replica: 9, committed: true }.into(),
            prev_log_id: Some(types::log_id(6, 40)),
            leader_commit: None,
            entries: vec![
                types::Entry { log_id: types::log_id(7, 41), payload: EntryPayload::Blank },
                types::Entry { log_id: types::log_id(7, 42), payload: EntryPayload::Normal(Payload(Bytes::new())) },
                types::Entry { log_id: types::log_id(7, 43), payload: EntryPayload::Membership(membership()) },
            ],
        };
        let back: AppendEntriesRequest<TypeConfig> = Append::from(request.clone()).try_into().unwrap();
        assert_eq!(back.vote, request.vote);
        assert_eq!(back.prev_log_id, request.prev_log_id);
        assert_eq!(back.leader_commit, None);
        assert_eq!(back.entries, request.entries);
    }

    #[test]
    fn an_answer_of_an_unknown_kind_is_no_success() {
        let odd = Appended { result: 99, ..Default::default() };
        assert!(odd.into_result(None, None).is_err());
    }

    #[test]
    fn a_reply_without_a_log_id_takes_it_from_its_request() {
        let prev = types::log_id(6, 40);
        let last = Some(types::log_id(7, 43));
        let reply = |result: appended::Result| Appended { result: result.into(), ..Default::default() };
        assert_eq!(reply(appended::Result::Success).into_result(Some(prev), last), Ok(Ok(last)));
        let conflict = reply(appended::Result::Conflict);
        assert_eq!(conflict.into_result(Some(prev), last), Ok(Err(AppendError::Conflict { log_id: prev, hint: None })));
        assert!(conflict.into_result(None, last).is_err());
    }

    #[test]
    fn a_transfer_overrides_only_the_lease_of_the_previous_term() {
        let leader = types::Vote::new_committed(7, 1);
        for (term, leadership_transfer, expected) in
            [(8, true, Some(leader)), (8, false, None), (7, true, None), (9, true, None), (0, true, None)]
        {
            let ballot = Ballot { vote: Some(types::Vote::new(term, 2).into()), last: None, leadership_transfer };
            let request = ballot.into_request(leader).unwrap();
            assert_eq!(request.leadership_transfer_from, expected, "term {term}");
            assert_eq!(Ballot::from(request).leadership_transfer, expected.is_some());
        }
    }

    #[test]
    fn a_membership_without_members_is_malformed() {
        let odd = Membership { configs: vec![Voters { replicas: vec![5] }], replicas: BTreeMap::new() };
        assert!(types::Membership::try_from(odd).is_err());
    }
}
