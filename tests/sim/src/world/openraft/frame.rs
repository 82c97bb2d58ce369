//! The messages between replicas.

use openraft::raft::{
    AppendEntriesRequest, AppendResult, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use raft_tuning::fitness::FitnessReport;

use super::port::Rows;
use super::types::{Mark, TypeConfig, Vote};

/// A channel between two nodes. It is unrelated to the lanes of triggers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// A connection for appends. It keeps their order, or breaks.
    Log,
    /// Datagrams for heartbeats, votes and other small, urgent messages. They may be reordered, lost or duplicated,
    /// which is harsher than the product's connections.
    Control,
    /// A connection for snapshots.
    Bulk,
}

/// A message with its addressing.
#[derive(Clone, Debug)]
pub struct Frame {
    /// The id of the sending replica.
    pub from: u64,
    /// The id of the receiving replica.
    pub to: u64,
    /// The append session. The appends of one session are processed in order.
    pub session: u64,
    /// The request's number, which the response repeats.
    pub number: u64,
    pub body: Body,
}

/// Identifies a fitness probe.
#[derive(Clone, Copy, Debug)]
pub struct ProbeId {
    /// The boot number of the probing node.
    pub boot: u32,
    pub round: u64,
    /// When it was sent.
    pub sent: crate::events::Micros,
}

/// The content of a message.
#[derive(Clone, Debug)]
pub enum Body {
    /// Entries, or a heartbeat.
    Append(AppendEntriesRequest<TypeConfig>),
    /// The response to `Append`, and the lease that it grants.
    Appended(AppendResult<TypeConfig>, std::time::Duration),
    /// The end of an append session.
    End,
    /// A candidate asks for a vote.
    Vote(VoteRequest<TypeConfig>),
    /// A replica asks whether it would get a vote.
    PreVote(VoteRequest<TypeConfig>),
    /// The response to `Vote` or `PreVote`.
    Ballot(VoteResponse<TypeConfig>),
    /// Announces a snapshot, with the leader's vote and the snapshot's position.
    Begin(Vote, Mark),
    /// The response to `Begin` if the receiver needs the snapshot.
    Have,
    /// The snapshot.
    Rows(Vote, Mark, Rows),
    /// The receiver's vote, sent once it has installed the snapshot or if it does not need it.
    Installed(Vote),
    /// A request to transfer leadership.
    Transfer(TransferLeaderRequest<TypeConfig>),
    /// The response to `Transfer`.
    Transferred(TransferLeaderResponse<TypeConfig>),
    /// A fitness probe, with the sender's measurements.
    Probe(ProbeId, FitnessReport),
    /// The response to `Probe`.
    Probed(ProbeId, FitnessReport),
    /// The request was rejected without any effect.
    Refusal(String),
}

impl Frame {
    /// Builds the response to this frame.
    #[must_use]
    pub fn answer(&self, body: Body) -> Frame {
        Frame { from: self.to, to: self.from, session: self.session, number: self.number, body }
    }
}

impl Body {
    /// Returns whether this is a response.
    #[must_use]
    pub fn is_answer(&self) -> bool {
        matches!(
            self,
            Body::Appended(..)
                | Body::Ballot(_)
                | Body::Have
                | Body::Installed(_)
                | Body::Transferred(_)
                | Body::Probed(..)
                | Body::Refusal(_)
        )
    }
}
