//! The peer server. It passes each frame to the replica that the frame names.
//!
//! Peers use a separate connection, or **lane**, for each kind of traffic. A **session** is one stream of appends from
//! a leader to a replica. A frame's `from` and `to` are ids of replicas, not of nodes.
//!
//! A replica's **core** is the main task of its openraft instance. Calls reach it through the `core_shutdown_gate`,
//! which closes before the replica stops.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use futures::StreamExt;
use futures::stream::BoxStream;
use openraft::errors::Fatal;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use raft_tuning::leadership::LeaderContact;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use super::coalesce::coalesce_writes;
use super::incoming::AuthenticatedNode;
use super::log_throttle::LogThrottle;
use super::{LocalNode, MESSAGE_BYTES_MAX, PeerIdentity, check_replica_is_on_node, link};
use crate::identity::counters::DirectoryCounters;
use crate::replica::lag::ReplicaLag;
use crate::runtime::concurrent::spawn;
use crate::types::TypeConfig;
use crate::wire::admin_request::Action;
use crate::wire::frame::Body;
use crate::wire::peer_server::{Peer, PeerServer};
use crate::wire::{self, Appended, Frame, Refusal, SnapshotFrame};

/// Most requests of one session that wait for the core. A correct sender has fewer in flight.
const SESSION_BACKLOG: usize = 64;

/// Most control requests of one peer that are handled concurrently.
const CONTROL_CONCURRENCY: usize = 256;

/// The gRPC service for peers.
pub(crate) struct Server<H> {
    /// This node, as the network code sees it.
    host: Arc<H>,
    /// Exchanged in the headers of each stream, to detect a data directory that was replaced with an older copy.
    directory_counters: Arc<DirectoryCounters>,
    stop: CancellationToken,
    log_throttle: LogThrottle,
}

impl<H: LocalNode> Server<H> {
    pub(crate) fn service(host: Arc<H>, counters: Arc<DirectoryCounters>, stop: CancellationToken) -> PeerServer<Self> {
        PeerServer::new(Server { host, directory_counters: counters, stop, log_throttle: LogThrottle::default() })
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Returns the caller. Rejects a caller from another cluster, one whose certificate names another node,
    /// and one that the host does not admit.
    fn admit_caller<T>(&self, request: &Request<T>) -> Result<PeerIdentity, Status> {
        let cluster =
            request.metadata().get_bin(link::CLUSTER_NAME_HEADER).and_then(|v| v.to_bytes().ok()).unwrap_or_default();
        if cluster != self.host.cluster_name().as_bytes() {
            return Err(Status::failed_precondition(format!(
                "this node belongs to cluster {:?}, but the caller to cluster {:?}",
                self.host.cluster_name(),
                String::from_utf8_lossy(&cluster)
            )));
        }
        let numeric_header = |key: &str| request.metadata().get(key).and_then(|v| v.to_str().ok()?.parse::<u64>().ok());
        let node = numeric_header(link::NODE_ID_HEADER)
            .ok_or_else(|| Status::invalid_argument("the caller sent no node id"))?;
        // The caller states which member, by id and address, it believes that it is calling.
        let claimed = request.metadata().get_bin(link::MEMBERSHIP_CLAIM_HEADER).and_then(|v| v.to_bytes().ok());
        let counts_us_as_member =
            claimed.is_some_and(|claimed| claimed == link::membership_claim(self.host.own_member()));
        let caller = PeerIdentity {
            node,
            cluster_id: numeric_header(link::CLUSTER_ID_HEADER).unwrap_or(0),
            counts_us_as_member,
        };
        match request.extensions().get() {
            Some(&AuthenticatedNode(Some(authenticated))) if authenticated != node => {
                let reason =
                    format!("the caller has the certificate of node {authenticated} but claims to be node {node}");
                if self.log_throttle.should_log(&reason, Instant::now()) {
                    tracing::warn!(reason, "rejected a peer");
                }
                Err(Status::permission_denied(reason))
            }
            _ => {
                self.host.admit_caller(caller).map_err(Status::failed_precondition)?;
                self.directory_counters.merge_from_header(request.metadata());
                Ok(caller)
            }
        }
    }

    /// Spawns `work`, and returns the response that streams its `outgoing` frames.
    fn spawn_stream<F>(
        &self,
        peer: u64,
        outgoing: mpsc::Receiver<Result<F, Status>>,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> Response<BoxStream<'static, Result<F, Status>>>
    where
        F: Send + 'static,
    {
        let stop = self.stop.clone();
        spawn(async move {
            tokio::select! {
                () = work => {}
                () = stop.cancelled() => {}
            }
        });
        // The stream ends when all tasks that could reply have ended, or at once when the node stops.
        let stop = self.stop.clone().cancelled_owned();
        let mut response = Response::new(ReceiverStream::new(outgoing).take_until(stop).boxed());
        self.directory_counters.write_header(peer, response.metadata_mut());
        response
    }
}

type Outgoing = mpsc::Sender<Result<Frame, Status>>;

fn reply_frame(request: &Frame, body: Body) -> Frame {
    Frame { to: request.from, from: request.to, body: Some(body), ..*request }
}

fn append_reply(result: AppendResult<TypeConfig>, contact: &LeaderContact) -> Body {
    Body::Appended(Appended { lease_ms: contact.lease_to_grant().as_millis().try_into().ok(), ..result.into() })
}

fn refusal(reason: impl Into<String>) -> Body {
    Body::Refusal(Refusal { reason: reason.into() })
}

/// Replies with a rejection, unless the connection has closed.
async fn reject(out: &Outgoing, request: &Frame, reason: impl Into<String>) {
    let _ = out.send(Ok(reply_frame(request, refusal(reason)))).await;
}

#[tonic::async_trait]
impl<H: LocalNode> Peer for Server<H> {
    type LogStream = BoxStream<'static, Result<Frame, Status>>;
    type ControlStream = BoxStream<'static, Result<Frame, Status>>;
    type SnapshotStream = BoxStream<'static, Result<SnapshotFrame, Status>>;

    async fn log(&self, request: Request<Streaming<Frame>>) -> Result<Response<Self::LogStream>, Status> {
        let caller = self.admit_caller(&request)?;
        let (out, outgoing) = mpsc::channel(256);
        let work = serve_log_lane(self.host.clone(), caller, request.into_inner(), out, self.stop.clone());
        Ok(self.spawn_stream(caller.node, outgoing, work).map(|replies| coalesce_writes(replies).boxed()))
    }

    async fn control(&self, request: Request<Streaming<Frame>>) -> Result<Response<Self::ControlStream>, Status> {
        let caller = self.admit_caller(&request)?;
        let (out, outgoing) = mpsc::channel(256);
        let work = serve_control_lane(self.host.clone(), caller, request.into_inner(), out);
        Ok(self.spawn_stream(caller.node, outgoing, work).map(|replies| coalesce_writes(replies).boxed()))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<SnapshotFrame>>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        let node = self.admit_caller(&request)?.node;
        let (out, outgoing) = mpsc::channel(4);
        let host = self.host.clone();
        let work = super::snapshot::receive(host, node, request.into_inner(), out);
        Ok(self.spawn_stream(node, outgoing, work))
    }

    async fn query(&self, request: Request<wire::QueryBody>) -> Result<Response<wire::QueryBody>, Status> {
        self.admit_caller(&request)?;
        let answer = self.stop.run_until_cancelled(self.host.handle_async_query(request.into_inner().body)).await;
        let body = answer.unwrap_or_else(|| Err("shutting down".into())).map_err(Status::unavailable)?;
        Ok(Response::new(wire::QueryBody { body }))
    }
}

/// The receiving end of one stream of appends from a leader to one replica.
struct Session {
    leader_contact: Arc<LeaderContact>,
    lag: Arc<ReplicaLag>,
    requests: mpsc::Sender<AppendEntriesRequest<TypeConfig>>,
    /// The frame of each request without its body, from which the reply gets its addresses.
    request_headers: mpsc::UnboundedSender<Frame>,
}

/// Serves the log lane. The requests of a session reach the core in order, and sessions do not block each other.
async fn serve_log_lane<H: LocalNode>(
    host: Arc<H>,
    caller: PeerIdentity,
    mut frames: Streaming<Frame>,
    out: Outgoing,
    stop: CancellationToken,
) {
    let node = caller.node;
    // By group, receiving replica and session number.
    let mut sessions: HashMap<(u32, u64, u64), Session> = HashMap::new();
    while let Some(Ok(mut frame)) = frames.next().await
        && host.admit_caller(caller.with_membership_implied_by(&frame, host.own_member().node)).is_ok()
    {
        if let Err(reason) = check_replica_is_on_node(node, frame.from) {
            reject(&out, &frame, reason).await;
            continue;
        }
        let key = (frame.group, frame.to, frame.session);
        let request = match frame.body.take() {
            Some(Body::Append(append)) => append,
            Some(Body::End(_)) => {
                sessions.remove(&key);
                continue;
            }
            _ => {
                reject(&out, &frame, "not for the log lane").await;
                continue;
            }
        };
        let request: AppendEntriesRequest<TypeConfig> = match request.try_into() {
            Ok(request) => request,
            Err(wire::MalformedField(what)) => {
                reject(&out, &frame, what).await;
                continue;
            }
        };
        let session = match sessions.entry(key) {
            Entry::Occupied(found) => {
                // The first request of a session does not count for the lag. It may have been built while this node was
                // down, so its commit index may be outdated.
                found.get().lag.record_leader_commit_index(&request);
                found.into_mut()
            }
            Entry::Vacant(vacant) => match start_session(&host, &frame, &out, &stop) {
                Ok(session) => vacant.insert(session),
                Err(reason) => {
                    reject(&out, &frame, reason).await;
                    continue;
                }
            },
        };
        session.leader_contact.record_message(request.vote.leader_id.term, node);
        let ended_reply = reply_frame(&frame, refusal("the session has ended"));
        // Send the frame's header before its request. The session's task pairs headers and results in order.
        if session.request_headers.send(frame).is_err() {
            sessions.remove(&key);
            let _ = out.send(Ok(ended_reply)).await;
            continue;
        }
        match session.requests.try_send(request) {
            Ok(()) => {}
            Err(mpsc::error::TrySendError::Closed(_)) => {
                sessions.remove(&key);
                let _ = out.send(Ok(ended_reply)).await;
            }
            Err(mpsc::error::TrySendError::Full(_)) => {
                // Waiting for space would block every session on this connection.
                tracing::warn!(group = key.0, "a peer has too many appends in flight; closing its connection");
                return;
            }
        }
    }
}

/// Starts the task that passes the appends of a session to the core, and sends the replies in the same order.
fn start_session<H: LocalNode>(
    host: &Arc<H>,
    frame: &Frame,
    out: &Outgoing,
    stop: &CancellationToken,
) -> Result<Session, String> {
    let replica = host.replica(frame.group, frame.to)?;
    host.record_sender_durably(frame.from)?;
    let permit = replica.try_acquire_session_permit()?;
    let contact = replica.leader_contact.clone();
    let lag = replica.lag.clone();
    let (requests, inbox) = mpsc::channel(SESSION_BACKLOG);
    let (frames, mut unanswered) = mpsc::unbounded_channel::<Frame>();
    let out = out.clone();
    let stop = stop.clone();
    spawn(async move {
        let _permit = permit;
        // Returns `true` if the session ended with a final reply or with its connection, and `false` if requests may be
        // left without a reply.
        let serve = async {
            let requests = replica.core_shutdown_gate.stream_until_closed(ReceiverStream::new(inbox));
            let results = replica.raft.stream_append(requests).take_until(stop.cancelled_owned());
            let mut results = pin!(results);
            while let Some(result) = results.next().await {
                let Some(frame) = unanswered.recv().await else { return Ok(true) };
                let ends_session = !matches!(result, Ok(Ok(_)));
                let body = match result {
                    Ok(result) => append_reply(result, &replica.leader_contact),
                    Err(fatal) => refusal(fatal.to_string()),
                };
                if out.send(Ok(reply_frame(&frame, body))).await.is_err() || ends_session {
                    return Ok(true);
                }
            }
            Ok::<_, Fatal<TypeConfig>>(false)
        };
        if matches!(replica.core_shutdown_gate.run_unless_closed(serve).await, Ok(true)) {
            return;
        }
        // The core has stopped. Reject the remaining requests now, so that they do not wait for a timeout.
        unanswered.close();
        while let Some(frame) = unanswered.recv().await {
            if out.send(Ok(reply_frame(&frame, refusal("the replica stopped")))).await.is_err() {
                return;
            }
        }
    });
    Ok(Session { leader_contact: contact, lag, requests, request_headers: frames })
}

/// Serves the control lane, with one task per request.
async fn serve_control_lane<H: LocalNode>(
    host: Arc<H>,
    caller: PeerIdentity,
    mut frames: Streaming<Frame>,
    out: Outgoing,
) {
    let node = caller.node;
    let permits = Arc::new(Semaphore::new(CONTROL_CONCURRENCY));
    while let Some(Ok(mut frame)) = frames.next().await
        && host.admit_caller(caller.with_membership_implied_by(&frame, host.own_member().node)).is_ok()
    {
        let Ok(mut permit) = permits.clone().acquire_owned().await else {
            return;
        };
        let host = host.clone();
        let out = out.clone();
        spawn(async move {
            let body = frame.body.take();
            let body = match handle_control_request(host, node, &frame, body, &mut permit).await {
                Ok(body) => body,
                Err(reason) => refusal(reason),
            };
            let _ = out.send(Ok(reply_frame(&frame, body))).await;
            drop(permit);
        });
    }
    host.record_disconnect(node);
}

/// Handles a control request. One that waits for a core exchanges the lane's `permit` for that of its replica.
/// Otherwise a hung disk would block the whole lane, and the node could not even report its fault.
async fn handle_control_request<H: LocalNode>(
    host: Arc<H>,
    node: u64,
    frame: &Frame,
    body: Option<Body>,
    permit: &mut OwnedSemaphorePermit,
) -> Result<Body, String> {
    let replica = || {
        check_replica_is_on_node(node, frame.from)?;
        let replica = host.replica(frame.group, frame.to)?;
        host.record_sender_durably(frame.from)?;
        Ok::<_, String>(replica)
    };
    let mut responsive_replica = || {
        let replica = replica()?;
        *permit = replica.try_acquire_control_permit()?;
        Ok::<_, String>(replica)
    };
    let malformed_text = |e: wire::MalformedField| e.to_string();
    match body {
        Some(Body::Append(append)) => {
            let request: AppendEntriesRequest<TypeConfig> = append.try_into().map_err(malformed_text)?;
            let replica = replica()?;
            replica.lag.record_heartbeat(&request);
            replica.leader_contact.record_message(request.vote.leader_id.term, node);
            // openraft would accept the heartbeat, and its leader would report a majority that commits nothing.
            if host.is_disk_hung() {
                return Err("the disk hangs".into());
            }
            *permit = replica.try_acquire_control_permit()?;
            let response = replica.core_shutdown_gate.run_unless_closed(replica.raft.append_entries(request)).await;
            let response = response.map_err(|e| e.to_string())?;
            Ok(append_reply(response, &replica.leader_contact))
        }
        Some(Body::Vote(ballot)) => {
            let replica = responsive_replica()?;
            let request = ballot.into_request(replica.current_vote()).map_err(malformed_text)?;
            Ok(Body::BallotReply(replica.vote(request).await?.into()))
        }
        Some(Body::PreVote(ballot)) => {
            let replica = responsive_replica()?;
            let request = ballot.into_request(replica.current_vote()).map_err(malformed_text)?;
            Ok(Body::BallotReply(replica.pre_vote(request).await?.into()))
        }
        Some(Body::Transfer(transfer)) => {
            let request = transfer.try_into().map_err(malformed_text)?;
            let replica = responsive_replica()?;
            let reply =
                replica.core_shutdown_gate.run_unless_closed(replica.raft.handle_transfer_leader(request)).await;
            Ok(Body::TransferReply(reply.map_err(|e| e.to_string())?.into()))
        }
        Some(Body::Call(call)) => {
            let outcome = match host.handle_sync_call(node, call.request) {
                Ok(reply) => wire::call_reply::Outcome::Reply(reply),
                Err(reason) => wire::call_reply::Outcome::Refused(reason),
            };
            Ok(Body::CallReply(wire::CallReply { outcome: Some(outcome) }))
        }
        // `Here` announces the sender's address, and `Hints` announces the groups that it leads.
        Some(Body::AdminRequest(wire::AdminRequest { action: Some(Action::Here(member)), .. }))
            if member.node != node =>
        {
            Err(format!("node {node} announces the address of node {}", member.node))
        }
        Some(Body::AdminRequest(wire::AdminRequest { action: Some(Action::Hints(hints)), .. }))
            if hints.groups.iter().any(|view| view.leader != node) =>
        {
            Err(format!("node {node} announces the leadership of another node"))
        }
        Some(Body::AdminRequest(request)) if request.action.is_some() => {
            Ok(Body::AdminReply(host.handle_admin_request(frame.group, request).await))
        }
        _ => Err("not for the control lane".into()),
    }
}
