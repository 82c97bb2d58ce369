//! Bounds the memory that a caller can occupy by not reading its responses. A response is charged to its connection
//! until the bytes have left the HTTP library.
//!
//! This applies only to *anonymous* connections. A request with an API key makes a connection *protected*, and exempt.

use std::pin::Pin;
use std::task::{Context, Poll};

use axum::response::Response;
use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use node::ports::connections::{InFlightRequest, MemoryCharge};

/// The estimated memory of an HTTP/2 stream that only waits for its caller to read.
const STREAM_BYTES: usize = 2 << 10;

/// Keeps the request in flight until the response ends, and counts the response against `limits.anonymous_budget`.
pub(crate) fn keep_in_flight_until_sent(response: Response, request: Option<InFlightRequest>) -> Response {
    match request.filter(|request| !request.connection().is_protected_from_eviction()) {
        Some(request) => response.map(|body| axum::body::Body::new(CountedBody { body, request })),
        None => response,
    }
}

struct CountedBody {
    body: axum::body::Body,
    request: InFlightRequest,
}

/// The HTTP library keeps data in its queue after it has dropped the body. So each piece of data carries its own memory
/// charge, which ends when the data is dropped.
struct CountedData {
    data: Bytes,
    _charge: MemoryCharge,
}

impl AsRef<[u8]> for CountedData {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Body for CountedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        let counted = |data: Bytes| {
            let charge = self.request.connection().charge_memory(STREAM_BYTES + data.len());
            Bytes::from_owner(CountedData { data, _charge: charge })
        };
        frame.map_ok(|frame| frame.map_data(counted))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
