//! Forwards calls to the node that leads a partition. A call is forwarded at most once.
//!
//! Most unary calls share one [`CallStream`] to each node. A call that the stream does not take is a separate gRPC call
//! on the same connection: a large request, a batch, and any call while no stream is open.

mod messages;
mod stream;

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Buf, BufMut, Bytes};
use http::uri::PathAndQuery;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use raft::{Connection, Transport};
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::metadata::MetadataMap;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Response, Status};

pub use messages::{CALLS_IN_FLIGHT_MAX, ForwardedCall, ForwardedReply};
pub use stream::CallStream;

use crate::error::Error;
use crate::replica::machine::PartitionMachine;
use crate::security::api_keys::{ApiKeys, NodeCredential};
use crate::security::tls::Tls;
use stream::StreamPhase;

/// The metadata that marks a forwarded call. Its receiver does not forward it again.
const FORWARDED_HEADER: &str = "bosingak-forwarded";

/// The metadata with the id of the API key that made the call. It is trusted only together with a node secret.
pub const API_KEY_ID_HEADER: &str = "bosingak-key-id";

/// The size limit of another node's response. It is above the largest response that a node sends.
pub const RESPONSE_BYTES_MAX: usize = 80 << 20;

/// The shortest time between two attempts to open a stream to one node.
const STREAM_REOPEN_INTERVAL: Duration = Duration::from_millis(250);

/// Connections to the client ports of other nodes, opened when needed.
pub struct Forwarder {
    tls: Arc<Tls>,
    raft: raft::Node<PartitionMachine>,
    peers: Mutex<HashMap<String, PeerConnection>>,
    api_keys: ApiKeys,
}

/// The connection to one address.
struct PeerConnection {
    channel: PeerChannel,
    /// The newest stream on the connection, and the time when it began to open.
    stream: Option<(Arc<CallStream>, Instant)>,
}

/// A channel that adds this node's credential to each call.
pub(crate) type PeerChannel = InterceptedService<Channel, NodeCredential>;

impl Forwarder {
    pub fn new(api_keys: ApiKeys, tls: Arc<Tls>, raft: raft::Node<PartitionMachine>) -> Forwarder {
        Forwarder { tls, raft, peers: Mutex::default(), api_keys }
    }

    /// Returns the channel to a node. Fails if the address is invalid.
    pub fn channel(&self, endpoint: &str) -> Result<PeerChannel, Error> {
        self.with_peer(endpoint, |peer| peer.channel.clone())
    }

    /// Returns the stream to a node if it is open. Otherwise it starts to open one for later calls.
    pub fn stream_or_start_opening(&self, endpoint: &str) -> Option<Arc<CallStream>> {
        self.with_peer(endpoint, PeerConnection::stream_or_start_opening).ok()?
    }

    fn with_peer<T>(&self, endpoint: &str, use_peer: impl FnOnce(&mut PeerConnection) -> T) -> Result<T, Error> {
        let mut peers = self.peers.lock();
        if let Some(peer) = peers.get_mut(endpoint) {
            return Ok(use_peer(peer));
        }
        let tls = self.tls.clone();
        let raft = self.raft.clone();
        let address = endpoint.to_owned();
        let connector = tower::service_fn(move |_| connect(tls.clone(), raft.members(), address.clone()));
        let channel = Endpoint::from_shared(format!("http://{endpoint}"))
            .map_err(|error| Error::Internal(format!("invalid node address {endpoint:?}: {error}")))?
            .connect_timeout(timeouts::CONNECT_TIMEOUT)
            .http2_keep_alive_interval(timeouts::PING_INTERVAL)
            .keep_alive_timeout(timeouts::PING_TIMEOUT)
            .connect_with_connector_lazy(connector);
        let channel: PeerChannel = InterceptedService::new(channel, NodeCredential(self.api_keys.clone()));
        Ok(use_peer(peers.entry(endpoint.to_owned()).or_insert(PeerConnection { channel, stream: None })))
    }
}

impl PeerConnection {
    fn stream_or_start_opening(&mut self) -> Option<Arc<CallStream>> {
        if let Some((stream, opened_at)) = &self.stream {
            match stream.phase() {
                StreamPhase::Open => return Some(stream.clone()),
                StreamPhase::Closing | StreamPhase::Ended if opened_at.elapsed() >= STREAM_REOPEN_INTERVAL => {}
                _ => return None,
            }
        }
        self.stream = Some((CallStream::open(self.channel.clone()), Instant::now()));
        None
    }
}

impl Drop for PeerConnection {
    fn drop(&mut self) {
        if let Some((stream, _)) = &self.stream {
            stream.end("this node has stopped");
        }
    }
}

/// Connects to the member at an address, which must prove its identity. While a node is being replaced, two members may
/// have the same address.
async fn connect(
    tls: Arc<Tls>,
    members: Vec<raft::Member>,
    address: String,
) -> io::Result<TokioIo<Box<dyn Connection>>> {
    let mut failure = io::Error::other(format!("no member has the address {address}"));
    for member in members {
        if member.client_endpoint == address {
            match tls.connect(member.node, &address).await {
                Ok(stream) => return Ok(TokioIo::new(stream)),
                Err(error) => failure = error,
            }
        }
    }
    Err(failure)
}

pub fn is_forwarded(metadata: &MetadataMap) -> bool {
    metadata.contains_key(FORWARDED_HEADER)
}

/// Builds a forwarded request without a timeout, for a stream.
pub fn forwarded_stream_request<T>(messages: T) -> Request<T> {
    crate::metrics::increment(crate::metrics::FORWARDED_CALLS);
    mark_as_forwarded(messages)
}

/// Builds a request that its receiver does not forward. The metrics do not count it.
pub(crate) fn mark_as_forwarded<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(FORWARDED_HEADER, tonic::metadata::MetadataValue::from_static("1"));
    request
}

/// Converts the failure of a forwarded call. After a connection error the outcome is unknown, because the request may
/// or may not have arrived. The caller then retries with the same ids.
pub fn error_from_status(status: Status) -> Error {
    // A status with one of Bosingak's error reasons is the other node's response, not a connection error.
    if crate::wire::status::reason_of(&status).is_some() {
        return Error::Remote(Box::new(status));
    }
    match status.code() {
        tonic::Code::Unavailable | tonic::Code::Cancelled | tonic::Code::DeadlineExceeded | tonic::Code::Unknown => {
            no_response_error(status.message())
        }
        _ => Error::Remote(Box::new(status)),
    }
}

/// Returns whether the connection failed after it may have carried the request.
pub fn failed_after_connecting(status: &Status) -> bool {
    causes(status).next().is_some() && !causes(status).any(|cause| cause.is::<tonic::ConnectError>())
}

/// Returns the causes of a transport error. An error that another node has sent has none.
fn causes(status: &Status) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
    std::iter::successors(std::error::Error::source(status), |cause| cause.source())
}

pub(crate) fn no_response_error(reason: &str) -> Error {
    Error::OutcomeUnknown { reason: format!("the leader's node did not answer: {reason}") }
}

/// Returns the timeout of a call: the caller's `grpc-timeout`, but at most `timeout_max`.
pub fn call_timeout(metadata: &MetadataMap, timeout_max: Duration) -> Duration {
    let requested = metadata.get("grpc-timeout").and_then(|value| value.to_str().ok()).and_then(parse_timeout);
    requested.map_or(timeout_max, |requested| requested.min(timeout_max))
}

/// Parses up to eight digits and a unit, as in `5S`, `100m` or `20u`.
fn parse_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 {
        return None;
    }
    let number: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(number * 3_600),
        "M" => Duration::from_secs(number * 60),
        "S" => Duration::from_secs(number),
        "m" => Duration::from_millis(number),
        "u" => Duration::from_micros(number),
        "n" => Duration::from_nanos(number),
        _ => return None,
    })
}

/// Makes a unary call with an encoded request, and returns the encoded response. The request is built and sent a second
/// time if its connection was closing, and did not take it.
pub(crate) async fn send_retrying_if_unsent(
    channel: PeerChannel,
    path: &'static str,
    request: impl Fn() -> Request<Bytes>,
) -> Result<Bytes, Error> {
    let result: Result<Bytes, Status> = match send_once(channel.clone(), path, request()).await {
        Err(status) if was_not_sent(&status) => send_once(channel, path, request()).await,
        result => result,
    };
    result.map_err(error_from_status)
}

fn was_not_sent(status: &Status) -> bool {
    causes(status).any(|cause| cause.downcast_ref::<hyper::Error>().is_some_and(hyper::Error::is_canceled))
}

/// Makes a unary call once, and returns a failure unchanged.
pub(crate) async fn send_once(
    channel: PeerChannel,
    path: &'static str,
    request: Request<Bytes>,
) -> Result<Bytes, Status> {
    let mut leader = tonic::client::Grpc::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
    leader.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    leader.unary(request, PathAndQuery::from_static(path), BytesCodec).await.map(Response::into_inner)
}

/// A codec that leaves messages encoded.
#[derive(Clone, Copy, Debug)]
pub struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = BytesCodec;
    type Decoder = BytesCodec;

    fn encoder(&mut self) -> BytesCodec {
        BytesCodec
    }

    fn decoder(&mut self) -> BytesCodec {
        BytesCodec
    }
}

impl Encoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(message);
        Ok(())
    }
}

impl Decoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shorter_time_counts() {
        let mut metadata = MetadataMap::new();
        let cap = Duration::from_secs(10);
        assert_eq!(call_timeout(&metadata, cap), cap);
        for (text, expected) in
            [("100m", 100), ("2S", 2_000), ("1H", 10_000), ("x", 10_000), ("5é", 10_000), ("", 10_000)]
        {
            let value = tonic::metadata::MetadataValue::try_from(text.as_bytes()).expect("bytes");
            metadata.insert("grpc-timeout", value);
            assert_eq!(call_timeout(&metadata, cap), Duration::from_millis(expected), "{text}");
        }
    }

    #[test]
    fn a_forwarded_call_is_marked() {
        let request = forwarded_stream_request(());
        assert!(is_forwarded(request.metadata()));
        assert!(!is_forwarded(&MetadataMap::new()));
    }
}
