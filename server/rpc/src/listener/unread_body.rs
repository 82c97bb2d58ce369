//! Announces the end of an HTTP/1 connection whose request was rejected before its body was read.
//!
//! hyper closes such a connection unless the whole body has already arrived, and sends no header that says so. The next
//! request of the caller, or of a proxy's other users, would then fail.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use axum::response::Response;
use http::header::CONNECTION;
use http::{HeaderValue, Version};
use hyper::body::{Body, Frame, Incoming, SizeHint};

/// Records whether a request's body has been read to its end. It holds `None` for HTTP/2, and without a body.
#[derive(Clone)]
pub(super) struct BodyReadProgress(Option<Arc<AtomicBool>>);

impl BodyReadProgress {
    /// Adds `Connection: close` to an error response, if some of the body is unread.
    pub(super) fn announce_close_if_unread(&self, response: &mut Response) {
        let is_error = response.status().is_client_error() || response.status().is_server_error();
        if is_error && self.0.as_ref().is_some_and(|is_read| !is_read.load(Ordering::Relaxed)) {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
    }
}

/// A request body that reports its end to a [`BodyReadProgress`].
pub(super) struct TrackedBody {
    body: Incoming,
    progress: BodyReadProgress,
}

pub(super) fn track(body: Incoming, version: Version) -> (TrackedBody, BodyReadProgress) {
    let progress = BodyReadProgress((version <= Version::HTTP_11 && !body.is_end_stream()).then(Arc::default));
    (TrackedBody { body, progress: progress.clone() }, progress)
}

impl Body for TrackedBody {
    type Data = <Incoming as Body>::Data;
    type Error = hyper::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Self::Data>, Self::Error>>> {
        let this = self.get_mut();
        let frame = ready!(Pin::new(&mut this.body).poll_frame(cx));
        if let Some(is_read) = &this.progress.0 {
            is_read.store(frame.is_none() || this.body.is_end_stream(), Ordering::Relaxed);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
