//! Implements openraft's network traits, modelled on the product's peer client. Appends are pipelined on the log lane,
//! and small messages use the control lane.

use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, Stream, StreamExt};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{EmptyNode, OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft_rt::{AsyncRuntime, Select2};
use tokio::sync::Notify;

use super::frame::{Body, Frame, Lane};
use super::machine::{Snapshot, SnapshotData};
use super::port::{Effect, Met, OnReply, Port};
use super::runtime::Runtime;
use super::types::{TypeConfig, Vote, node_of};
use raft_tuning::commits::{CommitBeat, delay_commit_index_until_beat};
use raft_tuning::leadership::{FollowerAcks, TypeConfigWithClock, await_reply_or_heartbeat_ack};

/// The maximum number of appends in flight in one session.
const PIPELINE: usize = 32;
/// The timeout for a response on the log lane.
const APPEND_DEADLINE: Duration = Duration::from_secs(5);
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
        let heartbeat_accepted = (appends == Lane::Control).then(Arc::default);
        Client { port: self.port.clone(), me: self.me, target, appends, acks: self.acks.clone(), heartbeat_accepted }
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
    /// See [`await_reply_or_heartbeat_ack`].
    heartbeat_accepted: Option<Arc<Notify>>,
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
        let heartbeat_accepted = self.heartbeat_accepted.clone();
        let target = self.target;
        let sent = TypeConfig::uptime();
        Box::new(move |body| {
            let Body::Appended(answer) = body else { return };
            if !matches!(answer, AppendEntriesResponse::HigherVote(_)) {
                acks.record(target, term, sent);
                if let Some(accepted) = heartbeat_accepted.filter(|_| !answer.is_conflict()) {
                    accepted.notify_one();
                }
            }
        })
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
    lane: Lane,
    connection: u64,
    end: Option<Frame>,
}

impl Drop for Session {
    fn drop(&mut self) {
        if let Some(end) = self.end.take() {
            self.port.ask(Effect::Send(self.lane, end));
        }
    }
}

impl RaftNetworkV2<TypeConfig> for Client {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.ask(Lane::Control, Body::Append(request), RPCTypes::AppendEntries, option.hard_ttl()).await? {
            Body::Appended(answer) => Ok(answer),
            _ => Err(odd("an answer to something else")),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<BoxStream<'s, Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>>, RPCError<TypeConfig>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        async move {
            let (lane, to) = (self.appends, node_of(self.target));
            let number = self.port.session();
            let mut session: Option<Session> = None;
            let answers = delay_commit_index_until_beat(input, CommitBeat::default())
                .map(move |request| {
                    let (prev, vote) = (request.prev_log_id, request.vote);
                    let last = request.entries.last().map(|entry| entry.log_id).or(prev);
                    let connection = self.port.connection(to, lane);
                    let begun = session.get_or_insert_with(|| {
                        let end = (lane == Lane::Log).then(|| self.frame(number, Body::End));
                        Session { port: self.port.clone(), lane, connection, end }
                    });
                    let answer = if self.port.is_silent() {
                        Err("this leader has paused its appends")
                    } else if begun.connection != connection {
                        // A session does not outlive its connection.
                        Err("the connection broke")
                    } else {
                        let on_reply = self.acknowledged(vote.leader_id.term);
                        Ok(self.port.converse(lane, to, self.frame(number, Body::Append(request)), Some(on_reply)))
                    };
                    let (port, me, target) = (self.port.clone(), self.me, self.target);
                    let heartbeat_accepted = self.heartbeat_accepted.clone();
                    async move {
                        let mut answer = answer.map_err(unreachable)?;
                        let reply = Runtime::timeout(APPEND_DEADLINE, &mut answer);
                        let Some(reply) = await_reply_or_heartbeat_ack(reply, heartbeat_accepted).await else {
                            if answer.is_empty() {
                                port.ask(Effect::Met(Met::LateReply));
                            }
                            return Ok(Ok(prev));
                        };
                        let answer = reply.map_err(|_| {
                            let (action, timeout) = (RPCTypes::AppendEntries, APPEND_DEADLINE);
                            RPCError::Timeout(Timeout { action, id: me, target, timeout })
                        })?;
                        match accept(answer).map_err(unreachable)? {
                            Body::Appended(answer) => {
                                if prev.is_none() && answer.is_conflict() {
                                    return Err(odd("a conflict with the beginning of the log"));
                                }
                                Ok(answer.into_stream_result(prev, last))
                            }
                            _ => Err(odd("an answer to something else")),
                        }
                    }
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
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.port.ask(Effect::Voted(request.vote.leader_id.term, request.vote.leader_id.voted_for));
        match self.ask(Lane::Control, Body::Vote(request), RPCTypes::Vote, option.hard_ttl()).await? {
            Body::Ballot(reply) => Ok(reply),
            _ => Err(odd("an answer to something else")),
        }
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.port.ask(Effect::Met(Met::PreVote));
        match self.ask(Lane::Control, Body::PreVote(request), RPCTypes::Vote, option.hard_ttl()).await? {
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
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let body = Body::Transfer(request);
        match self.ask(Lane::Control, body, RPCTypes::TransferLeader, option.hard_ttl()).await? {
            Body::Transferred(reply) => Ok(reply),
            _ => Err(odd("an answer to something else")),
        }
    }
}
