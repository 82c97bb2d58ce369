//! The sending side of openraft's network: pipelined appends on the log lane, and small requests on the control lane. A
//! lane is a separate connection to a peer for one kind of traffic.
//!
//! A **session** is one stream of appends to one replica. Many sessions share a connection, and the receiver keeps the
//! order within each.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use futures::{FutureExt, Stream, StreamExt};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable as RaftUnreachable,
};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult, VoteRequest, VoteResponse,
};
use openraft::raft::{TransferLeaderRequest, TransferLeaderResponse};
use openraft::{OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use tokio::sync::Notify;

use super::link::{Link, Links, OnReply, OpenLink, PendingReply, Unreachable};
use super::snapshot::SendError;
use super::{APPEND_DEADLINE, Host, Lane};
use crate::replica::adapter::SnapshotData;
use crate::replica::copies::OutgoingCopies;
use crate::replica::gate::CoreGate;
use crate::types::{CommittedLeaderId, Member, TypeConfig, Vote};
use crate::wire::frame::Body;
use crate::wire::{EndSession, Frame, appended};
use raft_tuning::commits::batch_commits;
use raft_tuning::leadership::{Acks, LeaseClock, reply_or_earlier};

type Snapshot = openraft::Snapshot<CommittedLeaderId, u64, Member, SnapshotData>;

/// Most appends of one session in flight. It is below the 64 that openraft's receiver buffers.
const IN_FLIGHT_MAX: usize = 32;

/// The error during the backoff after a failed copy, which is the attempt to fill a replica from a snapshot.
const COPY_PAUSED: &str = "the copy to this replica has failed, and will start again later";

/// Creates the clients of one replica.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) host: Arc<dyn Host>,
    pub(crate) links: Arc<Links>,
    pub(crate) partition: u32,
    pub(crate) me: u64,
    pub(crate) acks: Arc<Acks>,
    pub(crate) copies: Arc<OutgoingCopies>,
    /// While set, no appends are sent. See [`elections`](crate::node::leaders::elections).
    pub(crate) appends_paused: Arc<AtomicBool>,
    pub(crate) gate: Arc<CoreGate>,
}

impl Network {
    fn client(&self, target: u64, node: &Member, lane: Lane) -> Client {
        let address_version = self.links.addresses.changes();
        let address = self.links.addresses.resolve(node).peer_endpoint;
        Client {
            network: self.clone(),
            target,
            appends: self.links.get(node.node, &address, lane),
            control: self.links.get(node.node, &address, Lane::Control),
            address,
            node: node.clone(),
            lane,
            address_version,
            heartbeat_accepted: (lane == Lane::Control).then(Arc::default),
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, node: &Member) -> Client {
        self.client(target, node, Lane::Log)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Member) -> Client {
        self.client(target, node, Lane::Control)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &Member) -> Client {
        // A snapshot transfer opens its own connection.
        self.client(target, node, Lane::Control)
    }
}

/// Sends requests to one replica.
pub(crate) struct Client {
    pub(super) network: Network,
    pub(super) target: u64,
    pub(super) address: String,
    /// The target's addresses in the group's membership.
    node: Member,
    lane: Lane,
    /// The value of `AnnouncedAddresses::change_count` when `address` was resolved.
    address_version: u64,
    appends: Arc<Link>,
    control: Arc<Link>,
    /// On the control lane: signals that the follower has accepted a heartbeat, which also ends the wait for the reply
    /// to a later one.
    heartbeat_accepted: Option<Arc<Notify>>,
}

fn unreachable(e: Unreachable) -> RPCError<TypeConfig> {
    RPCError::Unreachable(RaftUnreachable::from_string(e.0))
}

fn network_error(what: impl ToString) -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::from_string(what))
}

impl Client {
    /// Switches to the target's new address if it has announced one.
    fn refresh_address(&mut self) {
        let addresses = &self.network.links.addresses;
        if addresses.changes() == self.address_version {
            return;
        }
        self.address_version = addresses.changes();
        let address = addresses.resolve(&self.node).peer_endpoint;
        if address != self.address {
            self.appends = self.network.links.get(self.node.node, &address, self.lane);
            self.control = self.network.links.get(self.node.node, &address, Lane::Control);
            self.address = address;
        }
    }

    /// Fails while no appends may be sent to the target.
    fn check_not_paused(&self) -> Result<(), Unreachable> {
        if self.network.appends_paused.load(Ordering::Relaxed) {
            return Err(Unreachable("this leader has paused its appends".into()));
        }
        // openraft purges no entry that a running stream needs, so the stream must end.
        if self.lane == Lane::Log && self.network.copies.is_paused(self.target, Instant::now()) {
            return Err(Unreachable(COPY_PAUSED.into()));
        }
        Ok(())
    }

    /// Builds a frame for the target. `session` is 0 outside a stream of appends. The connection assigns `seq`.
    fn frame(&self, session: u64, body: Body) -> Frame {
        Frame {
            group: self.network.partition,
            to: self.target,
            from: self.network.me,
            session,
            seq: 0,
            body: Some(body),
        }
    }

    /// Returns a callback that records the follower's acknowledgement of a request sent now. openraft abandons a
    /// heartbeat quickly, but a late reply still counts for the lease.
    fn ack_recorder(&self, term: u64) -> OnReply {
        use appended::Result::{Conflict, Partial, Success};
        let host = self.network.host.clone();
        let acks = self.network.acks.clone();
        let target = self.target;
        let sent = TypeConfig::uptime();
        let heartbeat_accepted = self.heartbeat_accepted.clone();
        Box::new(move |frame| {
            let Some(Body::Appended(response)) = &frame.body else { return };
            let accepts_leader =
                matches!(appended::Result::try_from(response.result), Ok(Success | Partial | Conflict));
            if accepts_leader && host.record_sender(frame.from).is_ok() {
                acks.record(target, term, sent);
                if let Some(accepted) = heartbeat_accepted.filter(|_| response.result() != Conflict) {
                    accepted.notify_one();
                }
            }
        })
    }

    async fn ask(&mut self, body: Body, kind: RPCTypes, option: &RPCOption) -> Result<Body, RPCError<TypeConfig>> {
        self.refresh_address();
        let response = self.control.open().and_then(|link| link.ask(self.frame(0, body))).map_err(unreachable)?;
        let timeout = Timeout { action: kind, id: self.network.me, target: self.target, timeout: option.hard_ttl() };
        let frame = await_reply(timeout, response).await?;
        reply_body(&*self.network.host, frame)
    }
}

/// Waits for a reply, or fails with `timeout` after its duration.
async fn await_reply(timeout: Timeout<TypeConfig>, response: PendingReply) -> Result<Frame, RPCError<TypeConfig>> {
    let frame = tokio::time::timeout(timeout.timeout, response.get()).await;
    frame.map_err(|_| RPCError::Timeout(timeout))?.map_err(unreachable)
}

/// Records the sender of a reply and returns its body.
fn reply_body(host: &dyn Host, frame: Frame) -> Result<Body, RPCError<TypeConfig>> {
    match frame.body {
        Some(Body::Refusal(refusal)) => Err(unreachable(Unreachable(refusal.reason))),
        Some(body) => {
            host.record_sender(frame.from).map_err(network_error)?;
            Ok(body)
        }
        None => Err(network_error("empty reply")),
    }
}

/// Ends the session at the receiver when the stream is dropped.
struct SessionGuard {
    link: OpenLink,
    end: Option<Frame>,
}

impl Drop for SessionGuard {
    fn drop(&mut self) {
        if let Some(end) = self.end.take() {
            self.link.send(end);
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
        match self.ask(Body::Append(request.into()), RPCTypes::AppendEntries, &option).await? {
            Body::Appended(response) => response.try_into().map_err(network_error),
            _ => Err(network_error("unexpected reply type")),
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
        self.refresh_address();
        async move {
            static SESSIONS: AtomicU64 = AtomicU64::new(1);
            let session_id = SESSIONS.fetch_add(1, Ordering::Relaxed);
            // Connect on the first request, so that an unreachable peer fails that request and not this call. openraft
            // backs off only before it yields a request, and would otherwise retry in a busy loop.
            let mut session: Option<SessionGuard> = None;
            let responses = batch_commits(input, self.appends.beat.clone())
                .map(move |request| {
                    let prev = request.prev_log_id;
                    let term = request.vote.leader_id.term;
                    let last = request.entries.last().map(|e| e.log_id).or(prev);
                    let connection = match &session {
                        Some(session) => Ok(session.link.clone()),
                        None => self.appends.open().inspect(|link| {
                            // The control lane keeps no state for a session.
                            let end =
                                (self.lane == Lane::Log).then(|| self.frame(session_id, Body::End(EndSession {})));
                            session = Some(SessionGuard { link: link.clone(), end });
                        }),
                    };
                    let connection = self.check_not_paused().and(connection);
                    // Take the send time before sending. If the process stalled in between, the leader's lease would
                    // start later than the follower's.
                    let ack_recorder = self.ack_recorder(term);
                    // Queue the request here, to keep the order. Only waiting for replies is concurrent.
                    let request = self.frame(session_id, Body::Append(request.into()));
                    let response = connection.and_then(|link| link.ask_with(Some(ack_recorder), request));
                    let host = self.network.host.clone();
                    let gate = self.network.gate.clone();
                    let id = self.network.me;
                    let target = self.target;
                    let timeout = Timeout { action: RPCTypes::AppendEntries, id, target, timeout: APPEND_DEADLINE };
                    let heartbeat_accepted = self.heartbeat_accepted.clone();
                    async move {
                        let reply = await_reply(timeout, response.map_err(unreachable)?);
                        let frame = reply_or_earlier(reply, heartbeat_accepted).await.transpose()?;
                        // openraft's heartbeat task outlives its core task, and would pass the reply to the stopped
                        // core.
                        if gate.is_closed() {
                            return Err(unreachable(Unreachable("this replica is stopping".into())));
                        }
                        // `None`: the follower has accepted an earlier heartbeat, which counts as the reply to this
                        // one.
                        let Some(frame) = frame else { return Ok(Ok(prev)) };
                        match reply_body(&*host, frame)? {
                            Body::Appended(response) => {
                                let response: AppendEntriesResponse<TypeConfig> =
                                    response.try_into().map_err(network_error)?;
                                if prev.is_none() && response.is_conflict() {
                                    return Err(network_error("conflict reported at the start of the log"));
                                }
                                Ok(response.into_stream_result(prev, last))
                            }
                            _ => Err(network_error("unexpected reply type")),
                        }
                    }
                })
                .buffered(IN_FLIGHT_MAX);
            let responses: BoxStream<'s, _> = Box::pin(responses);
            Ok(responses)
        }
        .boxed()
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.ask(Body::Vote(request.into()), RPCTypes::Vote, &option).await? {
            Body::BallotReply(reply) => reply.try_into().map_err(network_error),
            _ => Err(network_error("unexpected reply type")),
        }
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.ask(Body::PreVote(request.into()), RPCTypes::Vote, &option).await? {
            Body::BallotReply(reply) => reply.try_into().map_err(network_error),
            _ => Err(network_error("unexpected reply type")),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        self.refresh_address();
        let SnapshotData::Own { rows, hold } = snapshot.snapshot else {
            return Err(StreamingError::Network(NetworkError::from_string("only a replica's own rows can be sent")));
        };
        let failed = |reason: &str| StreamingError::Unreachable(RaftUnreachable::from_string(reason));
        if self.network.copies.is_paused(self.target, Instant::now()) {
            return Err(failed(COPY_PAUSED));
        }
        let pacer = self.network.host.pacer(self.network.partition, self.target);
        let transfer = self.network.copies.begin(self.target, snapshot.meta.last_log_id.map_or(0, |id| id.index));
        // Only the steps have timeouts. One for the whole transfer would restart a large snapshot forever.
        let sent = tokio::select! {
            closed = cancel => return Err(closed.into()),
            () = transfer.abandoned() => return Err(failed(COPY_PAUSED)),
            sent = super::snapshot::send(self, vote, rows, pacer, &transfer) => sent,
        };
        drop(hold);
        let reason = match sent {
            Ok(vote) => {
                transfer.installed();
                return Ok(SnapshotResponse::new(vote));
            }
            Err(SendError::NotBegun(reason)) => reason,
            Err(SendError::Broken(reason)) => {
                transfer.record_broken(&reason, Instant::now());
                reason
            }
        };
        crate::metrics::snapshot_failed(self.network.partition);
        tracing::warn!(partition = self.network.partition, peer = self.address, reason, "cannot send a snapshot");
        Err(failed(&reason))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.ask(Body::Transfer(request.clone().into()), RPCTypes::TransferLeader, &option).await? {
            Body::TransferReply(reply) => Ok(reply.into_result(&request)),
            _ => Err(network_error("unexpected reply type")),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::stream;

    use super::super::link::Dialer;
    use super::*;
    use crate::replica::RunningReplica;
    use crate::wire::AdminReply;

    struct Offline;

    impl Host for Offline {
        fn cluster(&self) -> &str {
            "test"
        }

        fn member(&self) -> &Member {
            unreachable!("only the peer server asks")
        }

        fn admit(&self, _: super::super::Caller) -> Result<(), String> {
            Ok(())
        }

        fn replica(&self, _: u32, _: u64) -> Result<Arc<RunningReplica>, String> {
            Err("offline".into())
        }

        fn record_sender(&self, _: u64) -> Result<(), String> {
            Ok(())
        }

        fn record_disconnect(&self, _: u64) {}

        fn pacer(&self, _: u32, _: u64) -> Option<&super::super::pacer::BandwidthLimiter> {
            None
        }

        fn spare_bytes(&self) -> u64 {
            0
        }

        fn call(&self, _: u64, _: bytes::Bytes) -> Result<bytes::Bytes, String> {
            Err("offline".into())
        }

        fn query(&self, _: bytes::Bytes) -> futures::future::BoxFuture<'static, Result<bytes::Bytes, String>> {
            std::future::ready(Err("offline".into())).boxed()
        }

        fn admin(
            self: Arc<Self>,
            _: u32,
            _: crate::wire::AdminRequest,
        ) -> futures::future::BoxFuture<'static, AdminReply> {
            std::future::ready(AdminReply::default()).boxed()
        }
    }

    /// Fails if `stream_append` connects before it takes a request, which would bypass openraft's backoff.
    #[tokio::test]
    async fn an_unreachable_peer_fails_the_first_request() {
        let dialer = Dialer::new("test", 1, Arc::new(crate::PlainTcp));
        let mut network = Network {
            host: Arc::new(Offline),
            links: Arc::new(Links::new(dialer, Default::default())),
            partition: 0,
            me: 1,
            acks: Arc::default(),
            copies: Arc::default(),
            appends_paused: Arc::default(),
            gate: Arc::default(),
        };
        // Nothing listens on a port that was just released.
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let member = Member { peer_endpoint: port.to_string(), ..Member::default() };
        let mut client = network.new_client(2, &member).await;
        let option = || RPCOption::new(Duration::from_secs(60));
        for _ in 0..3 {
            let request = AppendEntriesRequest {
                vote: Vote::new(1, 1),
                prev_log_id: None,
                entries: Vec::new(),
                leader_commit: None,
            };
            let input = Box::pin(stream::iter([request]));
            let mut responses = client.stream_append(input, option()).await.expect("begins without a connection");
            let first = responses.next().await.expect("an answer");
            assert!(matches!(first, Err(RPCError::Unreachable(_))), "{first:?}");
        }
    }
}
