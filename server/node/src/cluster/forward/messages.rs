//! The messages on a stream of forwarded calls. Their field numbers are a protocol between nodes.

use bytes::Bytes;
use tonic::Status;
use tonic_types::pb;

use crate::error::Error;
use crate::wire::status;

/// The size limit of a request on the stream, and of one part of a response. It keeps a large message from delaying the
/// other calls on the stream.
pub const STREAM_CHUNK_BYTES_MAX: usize = 16 << 10;

/// The most calls in flight on one stream.
pub const CALLS_IN_FLIGHT_MAX: usize = 16_384;

/// A forwarded call, or its cancellation.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ForwardedCall {
    /// The number of the call. Calls are sent in ascending order, from 1.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The gRPC path of the call's method.
    #[prost(bytes = "bytes", tag = "2")]
    pub path: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    pub request: Bytes,
    #[prost(uint64, tag = "4")]
    pub timeout_us: u64,
    /// The API key that made the call. It is trusted only on a stream that was opened with a node secret.
    #[prost(string, tag = "5")]
    pub api_key_id: String,
    #[prost(string, tag = "6")]
    pub traceparent: String,
    /// The sender has stopped waiting for the call `id`. No other field is set.
    #[prost(bool, tag = "7")]
    pub is_cancellation: bool,
}

/// The result of a forwarded call, a part of it, or the notice that the stream is closing.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ForwardedReply {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub response: Bytes,
    #[prost(message, optional, tag = "3")]
    pub error: Option<pb::Status>,
    /// A later reply continues `response`.
    #[prost(bool, tag = "4")]
    pub has_more: bool,
    /// The node that sends this reply starts no call after the call `id`. It still answers the earlier ones, and then
    /// ends the stream.
    #[prost(bool, tag = "5")]
    pub is_closing: bool,
}

impl ForwardedReply {
    /// Returns the reply with the whole result of a call.
    pub fn new(id: u64, result: Result<Bytes, Status>) -> ForwardedReply {
        match result {
            Ok(response) => ForwardedReply { id, response, ..ForwardedReply::default() },
            Err(error) => ForwardedReply {
                id,
                // `Remote` wraps an existing gRPC status.
                error: Some(status::to_status_proto(Error::Remote(Box::new(error)))),
                ..ForwardedReply::default()
            },
        }
    }

    /// Removes and returns the first part of the response, unless the rest fits into one part.
    pub fn split_off_first_part(&mut self) -> Option<ForwardedReply> {
        let response: Bytes =
            (self.response.len() > STREAM_CHUNK_BYTES_MAX).then(|| self.response.split_to(STREAM_CHUNK_BYTES_MAX))?;
        Some(ForwardedReply { id: self.id, response, has_more: true, ..ForwardedReply::default() })
    }
}
