//! Connections to peers, opened on demand. Retrying is up to the caller.
//!
//! A [`PeerLink`] carries one lane (one kind of traffic) to one peer, and outlives its connections. A
//! [`PeerConnection`] is its current connection. Each request has a sequence number, by which its reply finds the
//! waiter.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use raft_tuning::commits::CommitBeat;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataValue;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request};

use super::coalesce::coalesce_writes;
use super::handshake_check::HandshakeCheck;
use super::log_throttle::LogThrottle;
use super::transport::{Connection, Transport};
use super::{MESSAGE_BYTES_MAX, TrafficLane};
use crate::error::PeerCallError;
use crate::identity::cluster_id::ClusterId;
use crate::identity::counters::DirectoryCounters;
use crate::net::addresses::AnnouncedAddresses;
use crate::runtime::concurrent::spawn;
use crate::types::{Member, TypeConfig};
use crate::wire::frame::Body;
use crate::wire::peer_client::PeerClient;
use crate::wire::{Call, CallReply, Frame, call_reply};

/// Metadata keys sent at the start of every stream.
pub(super) const CLUSTER_NAME_HEADER: &str = "bosingak-cluster-bin";
pub(super) const NODE_ID_HEADER: &str = "bosingak-node";
pub(super) const CLUSTER_ID_HEADER: &str = "bosingak-cluster-id";
/// The called node as the caller's membership lists it, if it does. See [`membership_claim`].
pub(super) const MEMBERSHIP_CLAIM_HEADER: &str = "bosingak-member-bin";

const CONNECT_TIMEOUT: Duration = timeouts::CONNECT_TIMEOUT;

/// How long requests fail at once after a connection failed. Otherwise every group would reconnect.
const RECONNECT_DELAY: Duration = Duration::from_millis(50);

/// This node's identity for its peers, and the transport that reaches them.
#[derive(Clone, Debug)]
pub(crate) struct Dialer {
    pub(crate) cluster_name: String,
    pub(crate) node: u64,
    cluster_id: Arc<ClusterId>,
    /// The data directory counters that nodes exchange in headers, to detect a node that runs on an old copy of its
    /// data.
    pub(crate) directory_counters: Arc<DirectoryCounters>,
    transport: Arc<dyn Transport>,
    /// The handshake that decides whether this node works with a peer. With `None`, every peer is accepted.
    handshake_check: Option<Arc<dyn HandshakeCheck>>,
    log_throttle: Arc<LogThrottle>,
    /// For each peer, the reason why it has rejected the latest connection.
    rejections: Arc<Mutex<HashMap<u64, String>>>,
}

impl Dialer {
    pub(crate) fn new(cluster: &str, node: u64, transport: Arc<dyn Transport>) -> Self {
        Dialer {
            cluster_name: cluster.into(),
            node,
            cluster_id: Arc::default(),
            directory_counters: Arc::default(),
            transport,
            handshake_check: None,
            log_throttle: Arc::default(),
            rejections: Arc::default(),
        }
    }

    pub(crate) fn with_cluster_id(self, cluster_id: Arc<ClusterId>) -> Self {
        Dialer { cluster_id, ..self }
    }

    /// Returns the reason why the latest connection to `peer` was rejected, if it was.
    pub(crate) fn rejection_reason(&self, peer: u64) -> Option<String> {
        self.rejections.lock().get(&peer).cloned()
    }

    pub(crate) fn with_handshake_check(self, check: Option<Arc<dyn HandshakeCheck>>) -> Self {
        Dialer { handshake_check: check, ..self }
    }

    /// Makes the first call on a new connection, and checks the reply. See [`HandshakeCheck`].
    async fn run_handshake_check(&self, peer: u64, client: &mut PeerClient<Channel>) -> Result<(), ConnectError> {
        let Some(check) = &self.handshake_check else { return Ok(()) };
        let call =
            Frame { seq: 1, body: Some(Body::Call(Call { request: check.handshake_request() })), ..Frame::default() };
        // A peer that rejects this node's certificate, or that expects TLS, closes the connection without a status.
        let failed = |status: tonic::Status| match std::error::Error::source(&status) {
            // A peer port rejects a caller only with these codes.
            None if matches!(status.code(), Code::FailedPrecondition | Code::PermissionDenied) => {
                ConnectError::Refused(status.message().to_owned())
            }
            // Any other status comes from a different gRPC service.
            None => ConnectError::Refused(format!("that is not a peer port; see listen.peers ({})", status.code())),
            Some(cause) => ConnectError::Refused(format!(
                "the peer ended the connection ({}); check that this is its peer port, and both nodes' TLS settings",
                error_chain(cause)
            )),
        };
        // `control` opens the stream of the control lane.
        let mut replies = client
            .control(self.request_with_headers(peer, tokio_stream::once(call)))
            .await
            .map_err(failed)?
            .into_inner();
        match replies.message().await.map_err(failed)?.and_then(|frame| frame.body) {
            Some(Body::CallReply(CallReply { outcome: Some(outcome) })) => match outcome {
                call_reply::Outcome::Reply(reply) => check.check_reply(peer, &reply).map_err(ConnectError::Refused),
                call_reply::Outcome::Refused(reason) => Err(ConnectError::Unreachable(reason)),
            },
            _ => Err(ConnectError::Unreachable("the peer did not reply to the first call".into())),
        }
    }

    async fn dial(self, peer: u64, address: String) -> io::Result<TokioIo<Box<dyn Connection>>> {
        self.transport.connect(peer, &address).await.map(TokioIo::new).inspect_err(|error| {
            if error.kind() == io::ErrorKind::InvalidData && self.log_throttle.should_log(&address, Instant::now()) {
                tracing::warn!(peer, address, %error, "cannot connect to a node");
            }
        })
    }

    pub(super) fn request_with_headers<T>(&self, peer: u64, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let metadata = request.metadata_mut();
        metadata.insert_bin(CLUSTER_NAME_HEADER, MetadataValue::from_bytes(self.cluster_name.as_bytes()));
        metadata.insert(NODE_ID_HEADER, MetadataValue::from(self.node));
        metadata.insert(CLUSTER_ID_HEADER, MetadataValue::from(self.cluster_id.get()));
        self.directory_counters.write_header(peer, metadata);
        if let Some(member) = self.cluster_id.member_in_local_partition_0(peer) {
            metadata
                .insert_bin(MEMBERSHIP_CLAIM_HEADER, MetadataValue::from_bytes(membership_claim(&member).as_bytes()));
        }
        request
    }
}

/// Returns the text with which a caller states that it counts the called node as a member. It includes the address,
/// because the caller may reach a node with the same id in another cluster by mistake.
pub(super) fn membership_claim(member: &Member) -> String {
    format!("{}={}", member.node, member.peer_endpoint)
}

/// The connections of a node, by peer, address and lane.
pub(crate) struct PeerLinks {
    dialer: Dialer,
    links: Mutex<HashMap<(u64, String, TrafficLane), Arc<PeerLink>>>,
    /// The separate connections for queries, by peer and address.
    query_clients: Mutex<HashMap<(u64, String), PeerClient<Channel>>>,
    pub(crate) announced_addresses: AnnouncedAddresses,
    stop: CancellationToken,
}

impl PeerLinks {
    pub(crate) fn new(dialer: Dialer, stop: CancellationToken) -> Self {
        PeerLinks {
            dialer,
            links: Mutex::default(),
            query_clients: Mutex::default(),
            announced_addresses: AnnouncedAddresses::default(),
            stop,
        }
    }

    /// Returns the link to a node at an address for one lane. It may not be connected.
    pub(crate) fn get_or_create(&self, node: u64, address: &str, lane: TrafficLane) -> Arc<PeerLink> {
        self.links
            .lock()
            .entry((node, address.to_owned(), lane))
            .or_insert_with(|| {
                Arc::new(PeerLink {
                    node,
                    address: address.to_owned(),
                    lane,
                    dialer: self.dialer.clone(),
                    state: Mutex::default(),
                    commit_beat: CommitBeat::default(),
                    last_reply_at: Arc::new(Mutex::new(Instant::now())),
                    stop: self.stop.clone(),
                })
            })
            .clone()
    }

    /// Returns the time since the node last replied on the log or control lane, or since the first request if it never
    /// did.
    pub(crate) fn time_since_last_reply(&self, node: u64, address: &str) -> Duration {
        let links = self.links.lock();
        let lanes = [TrafficLane::Log, TrafficLane::Control].map(|lane| links.get(&(node, address.to_owned(), lane)));
        lanes.into_iter().flatten().map(|link| link.last_reply_at.lock().elapsed()).min().unwrap_or_default()
    }

    /// Makes all groups send their commit indexes now, instead of at the next tick of their shared timer.
    pub(crate) fn send_commits_now(&self) {
        self.links.lock().values().for_each(|link| link.commit_beat.send_now());
    }

    /// Returns the client for queries to a node at an address. It connects on demand.
    pub(super) fn query_client(&self, node: u64, address: &str) -> Result<PeerClient<Channel>, String> {
        let mut queries = self.query_clients.lock();
        let key = (node, address.to_owned());
        if let Some(client) = queries.get(&key) {
            return Ok(client.clone());
        }
        let dialer = self.dialer.clone();
        let to = address.to_owned();
        let connector = tower::service_fn(move |_| dialer.clone().dial(node, to.clone()));
        let client = new_peer_client(build_endpoint(address)?.connect_with_connector_lazy(connector));
        queries.insert(key, client.clone());
        Ok(client)
    }

    pub(crate) fn dialer(&self) -> &Dialer {
        &self.dialer
    }

    /// Closes the connections to addresses that no member has any more.
    pub(crate) fn retain_addresses(&self, is_in_use: impl Fn(&str) -> bool) {
        self.links.lock().retain(|(_, address, _), _| is_in_use(address));
        self.query_clients.lock().retain(|(_, address), _| is_in_use(address));
    }
}

/// One lane to one peer. It reconnects on demand.
pub(crate) struct PeerLink {
    node: u64,
    address: String,
    lane: TrafficLane,
    dialer: Dialer,
    state: Mutex<LinkState>,
    /// The shared timer on which all groups send their commit indexes to this peer.
    pub(super) commit_beat: CommitBeat<TypeConfig>,
    /// When the last reply arrived, or the link was created.
    last_reply_at: Arc<Mutex<Instant>>,
    stop: CancellationToken,
}

#[derive(Default)]
struct LinkState {
    connection: Option<PeerConnection>,
    /// The id that the cluster had when `connection` was opened.
    cluster_id: u64,
    last_failure: Option<(Instant, String)>,
}

/// Why a request got no reply.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Unreachable(pub(crate) String);

/// One connection. Frames sent on it arrive in order or not at all.
#[derive(Clone)]
pub(crate) struct PeerConnection {
    out: mpsc::UnboundedSender<Frame>,
    in_flight: Arc<InFlightRequests>,
}

#[derive(Default)]
struct InFlightRequests {
    last_seq: AtomicU64,
    /// The waiters by sequence number, or the reason why the connection ended.
    waiters: Mutex<Waiters>,
}

struct Waiters(Result<HashMap<u64, Waiter>, String>);

/// A callback that sees a reply when it arrives, even if the requester no longer waits.
pub(crate) type OnReply = Box<dyn FnOnce(&Frame) + Send>;

struct Waiter {
    reply_sender: oneshot::Sender<Frame>,
    on_reply: Option<OnReply>,
}

impl Default for Waiters {
    fn default() -> Self {
        Waiters(Ok(HashMap::new()))
    }
}

impl InFlightRequests {
    fn fail_all(&self, reason: String) {
        let mut waiters = self.waiters.lock();
        if waiters.0.is_ok() {
            // Dropping the senders wakes the waiters.
            waiters.0 = Err(reason);
        }
    }

    fn end_reason(&self) -> Option<String> {
        self.waiters.lock().0.as_ref().err().cloned()
    }
}

/// A pending reply.
pub(crate) struct PendingReply {
    frame: oneshot::Receiver<Frame>,
    in_flight: Arc<InFlightRequests>,
}

impl PendingReply {
    pub(crate) async fn wait(self) -> Result<Frame, Unreachable> {
        self.frame.await.map_err(|_| Unreachable(self.in_flight.end_reason().unwrap_or_else(|| "no answer".to_owned())))
    }
}

impl PeerConnection {
    /// Sends a request. It is queued when this returns.
    pub(crate) fn send_request(&self, frame: Frame) -> Result<PendingReply, Unreachable> {
        self.send_request_with_callback(None, frame)
    }

    /// Like [`send_request`](Self::send_request), and passes the reply to `on_reply` when it arrives.
    pub(crate) fn send_request_with_callback(
        &self,
        on_reply: Option<OnReply>,
        mut frame: Frame,
    ) -> Result<PendingReply, Unreachable> {
        let (reply_sender, rx) = oneshot::channel();
        // Start at 1. Frames that expect no reply have the number 0, and a rejection of one must not reach a waiter.
        frame.seq = self.in_flight.last_seq.fetch_add(1, Ordering::Relaxed) + 1;
        {
            let mut waiters = self.in_flight.waiters.lock();
            let waiters = waiters.0.as_mut().map_err(|e| Unreachable(e.clone()))?;
            // Drop abandoned requests, whose replies may never arrive.
            if waiters.len() >= 1024 {
                waiters.retain(|_, waiter| !waiter.reply_sender.is_closed());
            }
            waiters.insert(frame.seq, Waiter { reply_sender, on_reply });
        }
        self.send_without_waiting(frame);
        Ok(PendingReply { frame: rx, in_flight: self.in_flight.clone() })
    }

    /// Sends a frame without waiting for a reply.
    pub(crate) fn send_without_waiting(&self, frame: Frame) {
        // If the connection has ended, its waiters already know.
        let _ = self.out.send(frame);
    }
}

impl PeerLink {
    /// Returns the current connection, or starts a new one. Frames are queued until it is established.
    pub(crate) fn get_or_connect(self: &Arc<Self>) -> Result<PeerConnection, Unreachable> {
        let mut state = self.state.lock();
        let cluster_id = self.dialer.cluster_id.get();
        if std::mem::replace(&mut state.cluster_id, cluster_id) != cluster_id {
            // The peer learns the id only from a new connection. The old one ends after its last reply.
            state.connection = None;
        }
        if let Some(connection) = &state.connection {
            match connection.in_flight.end_reason() {
                None => return Ok(connection.clone()),
                Some(reason) => {
                    state.connection = None;
                    state.last_failure = Some((Instant::now(), reason));
                }
            }
        }
        if let Some((at, reason)) = &state.last_failure
            && at.elapsed() < RECONNECT_DELAY
        {
            return Err(Unreachable(reason.clone()));
        }
        if self.stop.is_cancelled() {
            return Err(Unreachable("shutting down".into()));
        }
        let (out, frames) = mpsc::unbounded_channel();
        let connection = PeerConnection { out, in_flight: Arc::default() };
        state.connection = Some(connection.clone());
        let node = self.node;
        let address = self.address.clone();
        let lane = self.lane;
        let dialer = self.dialer.clone();
        let in_flight = connection.in_flight.clone();
        let last_reply_at = self.last_reply_at.clone();
        let stop = self.stop.clone();
        spawn(async move {
            let outcome = tokio::select! {
                outcome = run_connection(node, &address, lane, &dialer, frames, (&in_flight, &last_reply_at)) => outcome,
                () = stop.cancelled() => Err("shutting down".to_owned()),
            };
            let reason = outcome.err().unwrap_or_else(|| "the peer closed the connection".into());
            tracing::debug!(peer = address, ?lane, reason, "peer connection ended");
            in_flight.fail_all(reason);
        });
        Ok(connection)
    }

    /// Sends a request and waits up to `timeout` for the reply. A rejection by the peer is an error too.
    pub(crate) async fn send_and_wait(self: &Arc<Self>, frame: Frame, timeout: Duration) -> Result<Frame, Unreachable> {
        let answer = self.get_or_connect()?.send_request(frame)?;
        let frame = tokio::time::timeout(timeout, answer.wait())
            .await
            .map_err(|_| Unreachable(format!("no answer within {timeout:?}")))??;
        match frame.body {
            Some(Body::Refusal(refusal)) => Err(Unreachable(refusal.reason)),
            _ => Ok(frame),
        }
    }
}

/// Why a new connection cannot be used.
pub(super) enum ConnectError {
    /// One side rejected the other, for example for its cluster, its certificate or its release.
    Refused(String),
    /// The peer is down, starting or stopping.
    Unreachable(String),
}

impl From<ConnectError> for String {
    fn from(error: ConnectError) -> String {
        let (ConnectError::Refused(reason) | ConnectError::Unreachable(reason)) = error;
        reason
    }
}

/// Tests whether a new connection to the member succeeds, including the handshake check.
pub(crate) fn probe_new_connection<'a>(
    dialer: &'a Dialer,
    to: &'a Member,
    timeout: Duration,
) -> BoxFuture<'a, Result<(), PeerCallError>> {
    Box::pin(async move {
        match tokio::time::timeout(timeout, connect(dialer, to.node, &to.peer_endpoint)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(ConnectError::Refused(reason))) => Err(PeerCallError::Refused(reason)),
            Ok(Err(ConnectError::Unreachable(reason))) => Err(PeerCallError::Unreachable(reason)),
            Err(_) => Err(PeerCallError::Unreachable(format!("no answer within {timeout:?}"))),
        }
    })
}

/// Connects to a peer, and runs the handshake check.
pub(super) async fn connect(dialer: &Dialer, node: u64, address: &str) -> Result<PeerClient<Channel>, ConnectError> {
    // The channel must not reconnect by itself: it could reach a process that was never checked.
    let mut unused_attempt = Some((dialer.clone(), address.to_owned()));
    let connector = tower::service_fn(move |_| {
        let first = unused_attempt.take();
        async move {
            match first {
                Some((dialer, to)) => dialer.dial(node, to).await,
                None => Err(io::Error::from(io::ErrorKind::NotConnected)),
            }
        }
    });
    let channel = build_endpoint(address).map_err(ConnectError::Refused)?.connect_with_connector(connector).await;
    let mut client = channel.map(new_peer_client).map_err(|error| {
        let reason = format!("connect to {address}: {}", error_chain(&error));
        // The transport reports a rejection as `InvalidData`.
        let mut causes = std::iter::successors(std::error::Error::source(&error), |cause| cause.source());
        match causes.any(|cause| {
            cause.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::InvalidData)
        }) {
            true => ConnectError::Refused(reason),
            false => ConnectError::Unreachable(reason),
        }
    })?;
    dialer.run_handshake_check(node, &mut client).await?;
    Ok(client)
}

fn build_endpoint(address: &str) -> Result<Endpoint, String> {
    Ok(Endpoint::from_shared(format!("http://{address}"))
        .map_err(|e| format!("address {address:?}: {e}"))?
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(timeouts::PING_INTERVAL)
        .keep_alive_timeout(timeouts::PING_TIMEOUT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(8 << 20)
        .initial_connection_window_size(8 << 20))
}

fn new_peer_client(channel: Channel) -> PeerClient<Channel> {
    PeerClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX)
}

fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        text = format!("{text}: {cause}");
        next = cause.source();
    }
    text
}

/// Connects, sends `frames`, and passes each reply to its waiter until the connection ends.
async fn run_connection(
    node: u64,
    address: &str,
    lane: TrafficLane,
    dialer: &Dialer,
    frames: mpsc::UnboundedReceiver<Frame>,
    (in_flight, last_reply_at): (&InFlightRequests, &Mutex<Instant>),
) -> Result<(), String> {
    let connected = connect(dialer, node, address).await;
    match &connected {
        Err(ConnectError::Refused(reason)) => dialer.rejections.lock().insert(node, reason.clone()),
        _ => dialer.rejections.lock().remove(&node),
    };
    let mut client = connected?;
    let request = dialer.request_with_headers(node, coalesce_writes(UnboundedReceiverStream::new(frames)));
    let response = match lane {
        TrafficLane::Log => client.log(request).await,
        TrafficLane::Control => client.control(request).await,
    };
    let response = response.map_err(|e| e.message().to_owned())?;
    dialer.directory_counters.merge_from_header(response.metadata());
    let mut replies = response.into_inner();
    while let Some(frame) = replies.next().await {
        let frame = frame.map_err(|e| e.message().to_owned())?;
        *last_reply_at.lock() = Instant::now();
        let waiter = match &mut in_flight.waiters.lock().0 {
            Ok(waiters) => waiters.remove(&frame.seq),
            Err(_) => None,
        };
        if let Some(Waiter { reply_sender, on_reply }) = waiter {
            if let Some(on_reply) = on_reply {
                on_reply(&frame);
            }
            let _ = reply_sender.send(frame);
        }
    }
    Ok(())
}
