//! Implements openraft's network traits, modelled on the product's peer client. Appends are pipelined on the log lane,
//! and small messages use the control lane.

use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, Stream, StreamExt};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{RPCOption, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::{EmptyNode, OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft_rt::{AsyncRuntime, Select2};
use scheduler::injected_bugs::{self, Bug};

use super::frame::{Body, Frame, Lane};
use super::machine::{Snapshot, SnapshotData};
use super::port::{Effect, Met, OnReply, Port};
use super::runtime::Runtime;
use super::types::{TypeConfig, Vote, node_of};
use raft_tuning::commits::{CommitBeat, delay_commit_index_until_beat};
use raft_tuning::leadership::{Ack, FollowerAcks, TypeConfigWithClock, repeat_until_answered};

/// The maximum number of appends in flight in one session.
const PIPELINE: usize = 32;
/// The timeout for the response to a Raft message.
const REPLY_DEADLINE: Duration = Duration::from_secs(5);
/// The timeout for the response to the announcement of a snapshot.
const IDLE: Duration = Duration::from_secs(30);
/// The timeout for sending and installing a snapshot.
const INSTALL: Duration = Duration::from_secs(600);

/// The factory for the clients of one replica.
pub struct Network {
    pub port: Port,
    /// The replica's id.
    pub me: u64,
    pub acks: Arc<FollowerAcks>,
}

impl Network {
    fn client(&self, target: u64, appends: Lane) -> Client {
        Client { port: self.port.clone(), me: self.me, target, appends, acks: self.acks.clone() }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, _: &EmptyNode) -> Client {
        self.client(target, Lane::Log)
    }

    async fn new_heartbeat_client(&mut self, target: u64, _: &EmptyNode) -> Client {
        self.client(target, Lane::Control)
    }

    async fn new_snapshot_client(&mut self, target: u64, _: &EmptyNode) -> Client {
        self.client(target, Lane::Control)
    }
}

/// A client for one peer replica.
pub struct Client {
    port: Port,
    me: u64,
    target: u64,
    appends: Lane,
    acks: Arc<FollowerAcks>,
}

fn unreachable(reason: impl ToString) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::from_string(reason))
}

fn odd(what: impl ToString) -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::from_string(what))
}

/// Returns the body of a response. Turns a rejection or a closed channel into an error.
fn accept(answer: Result<Result<Body, String>, tokio::sync::oneshot::error::RecvError>) -> Result<Body, String> {
    match answer {
        Ok(Ok(Body::Refusal(reason))) => Err(reason),
        Ok(answer) => answer,
        Err(_) => Err("the process is gone".into()),
    }
}

impl Client {
    fn frame(&self, session: u64, body: Body) -> Frame {
        Frame { from: self.me, to: self.target, session, number: 0, body }
    }

    /// Returns a callback that records the follower's acknowledgement of a request sent now.
    fn acknowledged(&self, term: u64) -> OnReply {
        let acks = self.acks.clone();
        let target = self.target;
        let sent = TypeConfig::uptime();
        Box::new(move |body| {
            let Body::Appended(answer, lease) = body else { return };
            let granted_lease =
                if injected_bugs::is_enabled(Bug::IgnoresGrantedLease) { Duration::MAX } else { *lease };
            let sent_at = if injected_bugs::is_enabled(Bug::LeaseFromReply) { TypeConfig::uptime() } else { sent };
            if !matches!(answer, Err(AppendError::HigherVote(_))) {
                acks.record(target, term, Ack { sent_at, granted_lease });
            }
        })
    }

    /// Sends an append at once, on the connection with the given number. The returned future waits for the response.
    fn send_append(
        &self,
        connection: u64,
        session: u64,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> impl Future<Output = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>> + use<> {
        let answer = if self.port.is_silent() {
            Err("this leader has paused its appends")
        } else if connection != self.connection() {
            Err("the connection broke")
        } else {
            let on_reply = self.acknowledged(request.vote.leader_id.term);
            let frame = self.frame(session, Body::Append(request));
            Ok(self.port.converse(self.appends, node_of(self.target), frame, Some(on_reply)))
        };
        let timeout =
            Timeout { action: RPCTypes::AppendEntries, id: self.me, target: self.target, timeout: REPLY_DEADLINE };
        async move {
            let answer = Runtime::timeout(REPLY_DEADLINE, answer.map_err(unreachable)?).await;
            match accept(answer.map_err(|_| RPCError::Timeout(timeout))?).map_err(unreachable)? {
                Body::Appended(answer, _) => Ok(answer),
                _ => Err(odd("an answer to something else")),
            }
        }
    }

    /// Returns the number of the current connection for appends.
    fn connection(&self) -> u64 {
        self.port.connection(node_of(self.target), self.appends)
    }

    async fn ask(&self, lane: Lane, body: Body, kind: RPCTypes, limit: Duration) -> Result<Body, RPCError<TypeConfig>> {
        let answer = self.port.converse(lane, node_of(self.target), self.frame(0, body), None);
        let answer = Runtime::timeout(limit, answer).await.map_err(|_| {
            RPCError::Timeout(Timeout { action: kind, id: self.me, target: self.target, timeout: limit })
        })?;
        accept(answer).map_err(unreachable)
    }

    async fn send_snapshot(&self, vote: Vote) -> Result<Vote, String> {
        let (rows, mark) = self.port.wait(Effect::Travel).await.ok_or("the replica halted")?;
        // The rows may already include entries from a later leader.
        if mark.applied.is_some_and(|id| id.leader_id.term > vote.leader_id.term) {
            return Err("the leadership ended".into());
        }
        let kind = || RPCTypes::InstallSnapshot;
        let begin = self.ask(Lane::Bulk, Body::Begin(vote, mark.clone()), kind(), IDLE).await;
        match begin.map_err(|error| error.to_string())? {
            Body::Have => {}
            Body::Installed(vote) => return Ok(vote),
            _ => return Err("an answer to something else".into()),
        }
        let sent = self.ask(Lane::Bulk, Body::Rows(vote, mark, rows), kind(), INSTALL).await;
        match sent.map_err(|error| error.to_string())? {
            Body::Installed(vote) => Ok(vote),
            _ => Err("an answer to something else".into()),
        }
    }
}

/// Ends the session at the receiver when the stream is dropped.
struct Session {
    port: Port,
    connection: u64,
    end: Frame,
}

impl Drop for Session {
    fn drop(&mut self) {
        self.port.ask(Effect::Send(Lane::Log, self.end.clone()));
    }
}

impl RaftNetworkV2<TypeConfig> for Client {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let connection = self.connection();
        let mut copies = 0;
        let send = || {
            copies += 1;
            self.send_append(connection, 0, request.clone())
        };
        let answer = repeat_until_answered::<Runtime, _>(option.hard_ttl(), send).await?;
        if copies > 1 {
            self.port.ask(Effect::Met(Met::LateReply));
        }
        Ok(answer)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>, RPCError<TypeConfig>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        if self.appends == Lane::Control {
            return stream_append_sequential(self, input, option);
        }
        async move {
            let number = self.port.session();
            let session =
                Session { port: self.port.clone(), connection: self.connection(), end: self.frame(number, Body::End) };
            let answers = delay_commit_index_until_beat(input, CommitBeat::default())
                .map(move |request| {
                    // Naming only a field would copy it, and end the session at once.
                    let session = &session;
                    self.send_append(session.connection, number, request)
                })
                .buffered(PIPELINE);
            let answers: BoxStream<'s, _> = Box::pin(answers);
            Ok(answers)
        }
        .boxed()
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.port.ask(Effect::Voted(request.vote.leader_id.term, request.vote.leader_id.voted_for));
        match self.ask(Lane::Control, Body::Vote(request), RPCTypes::Vote, REPLY_DEADLINE).await? {
            Body::Ballot(reply) => Ok(reply),
            _ => Err(odd("an answer to something else")),
        }
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.port.ask(Effect::Met(Met::PreVote));
        match self.ask(Lane::Control, Body::PreVote(request), RPCTypes::Vote, REPLY_DEADLINE).await? {
            Body::Ballot(reply) => Ok(reply),
            _ => Err(odd("an answer to something else")),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let SnapshotData::Own { hold } = snapshot.snapshot else {
            return Err(StreamingError::Network(NetworkError::from_string("only a replica's own rows can be sent")));
        };
        let limit = option.hard_ttl();
        let sent = match Runtime::select2(cancel, Runtime::timeout(limit, self.send_snapshot(vote))).await {
            Select2::First(closed) => return Err(closed.into()),
            Select2::Second(sent) => sent,
        };
        drop(hold);
        if !matches!(sent, Ok(Ok(_))) {
            self.port.ask(Effect::Met(Met::BrokenTransfer));
        }
        match sent {
            Ok(Ok(vote)) => Ok(SnapshotResponse::new(vote)),
            Ok(Err(reason)) => Err(StreamingError::Unreachable(Unreachable::from_string(reason))),
            Err(_) => {
                let action = RPCTypes::InstallSnapshot;
                Err(StreamingError::Timeout(Timeout { action, id: self.me, target: self.target, timeout: limit }))
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let body = Body::Transfer(request);
        match self.ask(Lane::Control, body, RPCTypes::TransferLeader, REPLY_DEADLINE).await? {
            Body::Transferred(reply) => Ok(reply),
            _ => Err(odd("an answer to something else")),
        }
    }
}
