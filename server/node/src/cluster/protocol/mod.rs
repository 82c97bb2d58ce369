//! The queries to a node that are identified by an opcode, their first byte. The list is closed: a new request is a
//! [`Query`](super::queries::Query) or a [`NodeQuery`](super::queries::NodeQuery).
//!
//! They share a connection with Raft's heartbeats, so they must be small, and their handlers must not block.

mod messages;

use std::marker::PhantomData;
use std::time::Duration;

use bytes::Bytes;
use raft::concurrent::join_all;
use raft::{Member, PeerCallError, fitness};
use scheduler::command::{SetNamespace, SetTopic};

use crate::replica::machine::PartitionMachine;
pub use messages::*;

pub(crate) const GET_CLOCK: Opcode<(), ClockReport> = opcode(b'c');
pub(crate) const GET_WARNINGS: Opcode<(), WarningAndConfigReport> = opcode(b'h');
/// Requests the feature level of the node's build. Every release answers it, and every connection begins with it.
pub(crate) const GET_FEATURE_LEVEL: Opcode<(), MaxSupportedLevel> = opcode(b'l');
/// Requests the node's last applied index of each partition.
pub(crate) const GET_APPLIED_INDEXES: Opcode<(), AppliedIndexes> = opcode(b'a');
/// The one exception to the closed list: this probe must measure the connection of the heartbeats.
pub(crate) const FITNESS_PROBE: Opcode<fitness::FitnessReport, fitness::FitnessReport> = opcode(b'f');
pub const GET_HEALTH: Opcode<(), HealthReport> = opcode(b's');
/// Requests the options from which the initial members calculate the first placement of replicas.
pub const GET_BOOTSTRAP_OPTIONS: Opcode<(), BootstrapOptions> = opcode(b'F');
/// Asks a leader to propose the settings of a topic.
pub(crate) const SET_TOPIC: Opcode<PartitionCommand<SetTopic>, ()> = opcode(b't');
pub(crate) const SET_NAMESPACE: Opcode<PartitionCommand<SetNamespace>, ()> = opcode(b'n');
pub(crate) const REPORT_QUOTA_USE: Opcode<QuotaReport, ()> = opcode(b'q');
/// Sends the pins: the leaders that operators have chosen for partitions.
pub(crate) const ANNOUNCE_LEADER_PINS: Opcode<PinTable, ()> = opcode(b'p');
/// Sends the number of replicas that each partition should have.
pub(crate) const ANNOUNCE_REPLICA_COUNT: Opcode<ReplicationFactor, ()> = opcode(b'R');
/// Reports on shares of limits, for the leader of partition 0.
pub(crate) const SEND_SHARE_REPORTS: Opcode<ShareReportBatch, ()> = opcode(b'w');
/// Changes to shares of limits, for the leaders of their partitions.
pub(crate) const SEND_SHARE_ASSIGNMENTS: Opcode<ShareAssignmentBatch, ()> = opcode(b'o');

type Raft = raft::Node<PartitionMachine>;

/// A query with the body `Q` and the response `R`. A response that cannot be decoded is [`PeerCallError::Refused`].
pub struct Opcode<Q, R>(u8, PhantomData<fn(Q) -> R>);

const fn opcode<Q, R>(byte: u8) -> Opcode<Q, R> {
    Opcode(byte, PhantomData)
}

impl<Q: WireFormat + Sync, R: WireFormat + Send + 'static> Opcode<Q, R> {
    /// Sends the query to another member.
    pub(crate) async fn ask(&self, raft: &Raft, node: u64, body: &Q, timeout: Duration) -> Result<R, PeerCallError> {
        R::from_bytes(&raft.call(node, self.encode(body), timeout).await?).map_err(PeerCallError::Refused)
    }

    /// Sends the query to a node that need not be a member yet.
    pub async fn ask_at_address(
        &self,
        raft: &Raft,
        member: &Member,
        body: &Q,
        timeout: Duration,
    ) -> Result<R, PeerCallError> {
        R::from_bytes(&raft.call_at_address(member, self.encode(body), timeout).await?).map_err(PeerCallError::Refused)
    }

    /// Sends the query to all other members at once, and returns the responses that arrive in time.
    pub(crate) async fn query_all_other_nodes(&self, raft: &Raft, body: &Q, timeout: Duration) -> Vec<(u64, R)> {
        let others = raft.members().into_iter().map(|member| member.node).filter(|id| *id != raft.id());
        let requests: Vec<_> =
            others.map(|id| async move { Some((id, self.ask(raft, id, body, timeout).await.ok()?)) }).collect();
        join_all(requests).await.into_iter().flatten().collect()
    }

    /// Answers an encoded request with `handler`. Returns `None` if it has another opcode.
    pub(crate) fn answer_if_matches(
        &self,
        request: &[u8],
        handler: impl FnOnce(Q) -> Result<R, String>,
    ) -> Option<Result<Bytes, String>> {
        let body = request.strip_prefix(&[self.0])?;
        Some(Q::from_bytes(body).and_then(handler).map(|response| response.to_bytes().into()))
    }

    pub(crate) fn encode(&self, body: &Q) -> Bytes {
        [vec![self.0], body.to_bytes()].concat().into()
    }
}

impl<Q: WireFormat> Opcode<Q, ()> {
    /// Like [`Self::answer_if_matches`], for a handler that returns nothing and cannot fail.
    pub(crate) fn receive_if_matches(&self, request: &[u8], handler: impl FnOnce(Q)) -> Option<Result<Bytes, String>> {
        Some(Q::from_bytes(request.strip_prefix(&[self.0])?).map(handler).map(|()| Bytes::new()))
    }
}
