//! The sending side of openraft's network: pipelined appends on the log lane, and small requests on the control lane. A
//! lane is a separate connection to a peer for one kind of traffic. A [`PeerLink`] carries one lane, and reconnects on
//! demand.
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

use super::link::{OnReply, PeerConnection, PeerLink, PeerLinks, PendingReply, Unreachable};
use super::snapshot::SendError;
use super::{APPEND_TIMEOUT, LocalNode, TrafficLane};
use crate::replica::adapter::SnapshotData;
use crate::replica::copies::ReplicasFillingFromSnapshot;
use crate::replica::gate::CoreShutdownGate;
use crate::types::{CommittedLeaderId, Member, TypeConfig, Vote};
use crate::wire::frame::Body;
use crate::wire::{EndSession, Frame, appended};
use raft_tuning::commits::delay_commit_index_until_beat;
use raft_tuning::leadership::{FollowerAcks, TypeConfigWithClock, await_reply_or_heartbeat_ack};

type Snapshot = openraft::Snapshot<CommittedLeaderId, u64, Member, SnapshotData>;

/// Most appends of one session in flight. It is below the 64 that openraft's receiver buffers.
const APPENDS_IN_FLIGHT_MAX: usize = 32;

/// The error during the backoff after a failed copy, which is the attempt to fill a replica from a snapshot.
const COPY_PAUSED: &str = "the copy to this replica has failed, and will start again later";

/// Creates the clients of one replica.
#[derive(Clone)]
pub(crate) struct ClientFactory {
    pub(crate) local_node: Arc<dyn LocalNode>,
    pub(crate) peer_connections: Arc<PeerLinks>,
    pub(crate) partition: u32,
    pub(crate) own_replica_id: u64,
    pub(crate) follower_acks: Arc<FollowerAcks>,
    pub(crate) replicas_filling_from_snapshot: Arc<ReplicasFillingFromSnapshot>,
    /// While set, no appends are sent. See [`elections`](crate::node::leaders::elections).
    pub(crate) appends_paused: Arc<AtomicBool>,
    /// Closed when this replica stops, so that nothing more is passed to openraft's core task.
    pub(crate) core_shutdown_gate: Arc<CoreShutdownGate>,
}

impl ClientFactory {
    fn client(&self, target: u64, node: &Member, lane: TrafficLane) -> ReplicaClient {
        let address_version = self.peer_connections.announced_addresses.change_count();
        let address = self.peer_connections.announced_addresses.with_current_addresses(node).peer_endpoint;
        ReplicaClient {
            factory: self.clone(),
            target_replica_id: target,
            append_link: self.peer_connections.get_or_create(node.node, &address, lane),
            control_link: self.peer_connections.get_or_create(node.node, &address, TrafficLane::Control),
            address,
            target_member: node.clone(),
            lane,
            address_version,
            heartbeat_accepted: (lane == TrafficLane::Control).then(Arc::default),
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for ClientFactory {
    type Network = ReplicaClient;

    async fn new_client(&mut self, target: u64, node: &Member) -> ReplicaClient {
        self.client(target, node, TrafficLane::Log)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Member) -> ReplicaClient {
        self.client(target, node, TrafficLane::Control)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &Member) -> ReplicaClient {
        // A snapshot transfer opens its own connection.
        self.client(target, node, TrafficLane::Control)
    }
}

/// Sends requests to one replica.
pub(crate) struct ReplicaClient {
    pub(super) factory: ClientFactory,
    pub(super) target_replica_id: u64,
    pub(super) address: String,
    /// The target's addresses in the group's membership.
    target_member: Member,
    lane: TrafficLane,
    /// The value of `AnnouncedAddresses::change_count` when `address` was resolved.
    address_version: u64,
    append_link: Arc<PeerLink>,
    control_link: Arc<PeerLink>,
    /// On the control lane: signals that the follower has accepted a heartbeat, which also ends the wait for the reply
    /// to a later one.
    heartbeat_accepted: Option<Arc<Notify>>,
}

fn unreachable_error(e: Unreachable) -> RPCError<TypeConfig> {
    RPCError::Unreachable(RaftUnreachable::from_string(e.0))
}

fn network_error(what: impl ToString) -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::from_string(what))
}

impl ReplicaClient {
    /// Switches to the target's new address if it has announced one.
    fn refresh_address(&mut self) {
        let addresses = &self.factory.peer_connections.announced_addresses;
        if addresses.change_count() == self.address_version {
            return;
        }
        self.address_version = addresses.change_count();
        let address = addresses.with_current_addresses(&self.target_member).peer_endpoint;
        if address != self.address {
            self.append_link =
                self.factory.peer_connections.get_or_create(self.target_member.node, &address, self.lane);
            self.control_link =
                self.factory.peer_connections.get_or_create(self.target_member.node, &address, TrafficLane::Control);
            self.address = address;
        }
    }

    /// Fails while no appends may be sent to the target.
    fn check_not_paused(&self) -> Result<(), Unreachable> {
        if self.factory.appends_paused.load(Ordering::Relaxed) {
            return Err(Unreachable("this leader has paused its appends".into()));
        }
        // openraft purges no entry that a running stream needs, so the stream must end.
        if self.lane == TrafficLane::Log
            && self.factory.replicas_filling_from_snapshot.is_replication_paused(self.target_replica_id, Instant::now())
        {
            return Err(Unreachable(COPY_PAUSED.into()));
        }
        Ok(())
    }

    /// Builds a frame for the target. `session` is 0 outside a stream of appends. The connection assigns `seq`.
    fn frame(&self, session: u64, body: Body) -> Frame {
        Frame {
            group: self.factory.partition,
            to: self.target_replica_id,
            from: self.factory.own_replica_id,
            session,
            seq: 0,
            body: Some(body),
        }
    }

    /// Returns a callback that records the follower's acknowledgement of a request sent now. openraft abandons a
    /// heartbeat quickly, but a late reply still counts for the lease.
    fn ack_recorder(&self, term: u64) -> OnReply {
        use appended::Result::{Conflict, Partial, Success};
        let local_node = self.factory.local_node.clone();
        let acks = self.factory.follower_acks.clone();
        let target = self.target_replica_id;
        let sent_at = TypeConfig::uptime();
        let heartbeat_accepted = self.heartbeat_accepted.clone();
        Box::new(move |frame| {
            let Some(Body::Appended(response)) = &frame.body else { return };
            let accepts_leader =
                matches!(appended::Result::try_from(response.result), Ok(Success | Partial | Conflict));
            if accepts_leader && local_node.record_sender_durably(frame.from).is_ok() {
                acks.record(target, term, sent_at);
                if let Some(accepted) = heartbeat_accepted.filter(|_| response.result() != Conflict) {
                    accepted.notify_one();
                }
            }
        })
    }

    async fn control_request(
        &mut self,
        body: Body,
        kind: RPCTypes,
        option: &RPCOption,
    ) -> Result<Body, RPCError<TypeConfig>> {
        self.refresh_address();
        let response = self
            .control_link
            .get_or_connect()
            .and_then(|connection| connection.send_request(self.frame(0, body)))
            .map_err(unreachable_error)?;
        let timeout = Timeout {
            action: kind,
            id: self.factory.own_replica_id,
            target: self.target_replica_id,
            timeout: option.hard_ttl(),
        };
        let frame = await_reply(timeout, response).await?;
        reply_body(&*self.factory.local_node, frame)
    }
}

/// Waits for a reply, or fails with `timeout` after its duration.
async fn await_reply(timeout: Timeout<TypeConfig>, response: PendingReply) -> Result<Frame, RPCError<TypeConfig>> {
    let frame = tokio::time::timeout(timeout.timeout, response.wait()).await;
    frame.map_err(|_| RPCError::Timeout(timeout))?.map_err(unreachable_error)
}

/// Returns the body of a reply. First records its sender on disk, so that this node can later tell a replica that has
/// lost its disk from a new one.
fn reply_body(local_node: &dyn LocalNode, frame: Frame) -> Result<Body, RPCError<TypeConfig>> {
    match frame.body {
        Some(Body::Refusal(refusal)) => Err(unreachable_error(Unreachable(refusal.reason))),
        Some(body) => {
            local_node.record_sender_durably(frame.from).map_err(network_error)?;
            Ok(body)
        }
        None => Err(network_error("empty reply")),
    }
}

/// Ends the session at the receiver when the stream is dropped.
struct SessionGuard {
    connection: PeerConnection,
    end_frame: Option<Frame>,
}

impl Drop for SessionGuard {
    fn drop(&mut self) {
        if let Some(end) = self.end_frame.take() {
            self.connection.send_without_waiting(end);
        }
    }
}

impl RaftNetworkV2<TypeConfig> for ReplicaClient {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.control_request(Body::Append(request.into()), RPCTypes::AppendEntries, &option).await? {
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
            let responses = delay_commit_index_until_beat(input, self.append_link.commit_beat.clone())
                .map(move |request| {
                    let prev = request.prev_log_id;
                    let term = request.vote.leader_id.term;
                    let last = request.entries.last().map(|e| e.log_id).or(prev);
                    let connection = match &session {
                        Some(session) => Ok(session.connection.clone()),
                        None => self.append_link.get_or_connect().inspect(|link| {
                            // The control lane keeps no state for a session.
                            let end = (self.lane == TrafficLane::Log)
                                .then(|| self.frame(session_id, Body::End(EndSession {})));
                            session = Some(SessionGuard { connection: link.clone(), end_frame: end });
                        }),
                    };
                    let connection = self.check_not_paused().and(connection);
                    // Take the send time before sending. If the process stalled in between, the leader's lease would
                    // start later than the follower's.
                    let ack_recorder = self.ack_recorder(term);
                    // Queue the request here, to keep the order. Only waiting for replies is concurrent.
                    let request = self.frame(session_id, Body::Append(request.into()));
                    let response =
                        connection.and_then(|link| link.send_request_with_callback(Some(ack_recorder), request));
                    let local_node = self.factory.local_node.clone();
                    let gate = self.factory.core_shutdown_gate.clone();
                    let id = self.factory.own_replica_id;
                    let target = self.target_replica_id;
                    let timeout = Timeout { action: RPCTypes::AppendEntries, id, target, timeout: APPEND_TIMEOUT };
                    let heartbeat_accepted = self.heartbeat_accepted.clone();
                    async move {
                        let reply = await_reply(timeout, response.map_err(unreachable_error)?);
                        let frame = await_reply_or_heartbeat_ack(reply, heartbeat_accepted).await.transpose()?;
                        // openraft's heartbeat task outlives its core task, and would pass the reply to the stopped
                        // core.
                        if gate.is_closed() {
                            return Err(unreachable_error(Unreachable("this replica is stopping".into())));
                        }
                        // `None`: the follower has accepted an earlier heartbeat, which counts as the reply to this
                        // one.
                        let Some(frame) = frame else { return Ok(Ok(prev)) };
                        match reply_body(&*local_node, frame)? {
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
                .buffered(APPENDS_IN_FLIGHT_MAX);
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
        match self.control_request(Body::Vote(request.into()), RPCTypes::Vote, &option).await? {
            Body::BallotReply(reply) => reply.try_into().map_err(network_error),
            _ => Err(network_error("unexpected reply type")),
        }
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.control_request(Body::PreVote(request.into()), RPCTypes::Vote, &option).await? {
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
        let SnapshotData::Own { rows, log_hold: log_purge_guard } = snapshot.snapshot else {
            return Err(StreamingError::Network(NetworkError::from_string("only a replica's own rows can be sent")));
        };
        let failed = |reason: &str| StreamingError::Unreachable(RaftUnreachable::from_string(reason));
        if self.factory.replicas_filling_from_snapshot.is_replication_paused(self.target_replica_id, Instant::now()) {
            return Err(failed(COPY_PAUSED));
        }
        let bandwidth_limiter =
            self.factory.local_node.snapshot_bandwidth_limiter(self.factory.partition, self.target_replica_id);
        let transfer = self
            .factory
            .replicas_filling_from_snapshot
            .begin_attempt(self.target_replica_id, snapshot.meta.last_log_id.map_or(0, |id| id.index));
        // Only the single stages of a transfer have timeouts. One for the whole transfer would restart a large snapshot
        // forever.
        let sent = tokio::select! {
            closed = cancel => return Err(closed.into()),
            () = transfer.wait_until_abandoned() => return Err(failed(COPY_PAUSED)),
            sent = super::snapshot::send(self, vote, rows, bandwidth_limiter, &transfer) => sent,
        };
        drop(log_purge_guard);
        let reason = match sent {
            Ok(vote) => {
                transfer.record_installed();
                return Ok(SnapshotResponse::new(vote));
            }
            Err(SendError::NotBegun(reason)) => reason,
            Err(SendError::TransferFailed(reason)) => {
                transfer.record_transfer_failure(&reason, Instant::now());
                reason
            }
        };
        crate::metrics::count_snapshot_failed(self.factory.partition);
        tracing::warn!(partition = self.factory.partition, peer = self.address, reason, "cannot send a snapshot");
        Err(failed(&reason))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.control_request(Body::Transfer(request.clone().into()), RPCTypes::TransferLeader, &option).await? {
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

    impl LocalNode for Offline {
        fn cluster_name(&self) -> &str {
            "test"
        }

        fn own_member(&self) -> &Member {
            unreachable!("only the peer server asks")
        }

        fn admit_caller(&self, _: super::super::PeerIdentity) -> Result<(), String> {
            Ok(())
        }

        fn replica(&self, _: u32, _: u64) -> Result<Arc<RunningReplica>, String> {
            Err("offline".into())
        }

        fn record_sender_durably(&self, _: u64) -> Result<(), String> {
            Ok(())
        }

        fn record_disconnect(&self, _: u64) {}

        fn snapshot_bandwidth_limiter(&self, _: u32, _: u64) -> Option<&super::super::bandwidth::BandwidthLimiter> {
            None
        }

        fn spare_disk_bytes(&self) -> u64 {
            0
        }

        fn handle_sync_call(&self, _: u64, _: bytes::Bytes) -> Result<bytes::Bytes, String> {
            Err("offline".into())
        }

        fn handle_async_query(
            &self,
            _: bytes::Bytes,
        ) -> futures::future::BoxFuture<'static, Result<bytes::Bytes, String>> {
            std::future::ready(Err("offline".into())).boxed()
        }

        fn handle_admin_request(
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
        let mut network = ClientFactory {
            local_node: Arc::new(Offline),
            peer_connections: Arc::new(PeerLinks::new(dialer, Default::default())),
            partition: 0,
            own_replica_id: 1,
            follower_acks: Arc::default(),
            replicas_filling_from_snapshot: Arc::default(),
            appends_paused: Arc::default(),
            core_shutdown_gate: Arc::default(),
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
