//! Watches, which are calls that stream changes, over HTTP: the limit on their number, and their delivery as
//! server-sent events.

use std::convert::Infallible;
use std::time::Duration;

use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures::stream::{self, BoxStream, Stream, StreamExt};
use node::error::Error;
use node::fairness::{Owner, Permit};

use super::{HttpState, Problem, WATCHES_MAX};
use crate::auth::caller::Caller;

/// The watches that waiting users cannot take, so that back ends can still watch while a line is full.
const WATCHES_RESERVED_FOR_BACK_ENDS: usize = 100;

/// The first state of a record, and its later changes.
pub type FirstStateAndChanges<T> = (Option<T>, BoxStream<'static, Result<T, Error>>);

/// The right to keep one of the node's [`WATCHES_MAX`] watches open.
pub struct WatchPermit(Permit);

impl WatchPermit {
    /// Returns the same items, as a stream that holds the permit until it is dropped.
    pub fn attach_to<T>(self, items: impl Stream<Item = T> + Send + 'static) -> BoxStream<'static, T> {
        Box::pin(items.inspect(move |_| {
            let _held = &self.0;
        }))
    }

    /// Waits for the first item, so that an error at the start becomes an HTTP error and not an event. Returns the
    /// first item, and the rest as a stream that holds the permit.
    pub async fn await_first_item<T>(
        self,
        items: impl Stream<Item = Result<T, Error>> + Send + 'static,
    ) -> Result<FirstStateAndChanges<T>, Problem> {
        let mut items = self.attach_to(items);
        Ok((items.next().await.transpose()?, items))
    }
}

impl<H> HttpState<H> {
    /// Takes a permit for a watch in a valid namespace, or rejects the watch with OVERLOADED.
    pub fn try_acquire_watch_permit(&self, namespace: &str, caller: &Caller) -> Result<WatchPermit, Problem> {
        let owner = Owner { namespace, is_operator: caller.is_operator() };
        self.watch_permits.try_take(owner, 1).map(WatchPermit).ok_or_else(too_many_watches_error)
    }

    /// The same for a user in a waiting line. A rejection is no sign of overload: thousands of users poll instead.
    pub fn try_acquire_waiting_user_permit(&self, namespace: &str) -> Result<WatchPermit, Problem> {
        let owner = Owner { namespace, is_operator: false };
        let permit = self.watch_permits.try_take_up_to(WATCHES_MAX - WATCHES_RESERVED_FOR_BACK_ENDS, owner, 1);
        permit.map(WatchPermit).ok_or_else(too_many_watches_error)
    }

    /// Responds with an event for `first` and for each item of `rest`. An error becomes a `problem` event about `path`.
    /// An idle stream gets a comment as a heartbeat.
    pub fn event_stream_response<T, E: Into<Problem>>(
        &self,
        path: String,
        first: Option<T>,
        rest: impl Stream<Item = Result<T, E>> + Send + 'static,
        to_event: impl Fn(T) -> Event + Send + 'static,
    ) -> Response {
        // The empty text is the request id, which an event leaves blank.
        let problem = move |error: E| event("problem", &error.into().with_path_and_request_id(&path, ""));
        let events =
            stream::iter(first.map(&to_event)).chain(rest.map(move |item| item.map_or_else(&problem, &to_event)));
        let heartbeat = KeepAlive::new().interval(self.gateway.node.config().sse_heartbeat_interval).text("");
        let headers = [("cache-control", "no-store"), ("x-accel-buffering", "no")];
        (headers, Sse::new(events.map(Ok::<_, Infallible>)).keep_alive(heartbeat)).into_response()
    }
}

/// Returns the error for a watch that gets no permit.
fn too_many_watches_error() -> Problem {
    tracing::debug!(max = WATCHES_MAX, "rejected a watch over HTTP: too many are open");
    Error::Overloaded { what: "the number of watches over HTTP", retry_after: Duration::from_secs(1) }.into()
}

/// Returns an event with JSON data. None of our types fails to serialize; a browser would ignore the empty event.
pub fn event(name: &str, data: &impl serde::Serialize) -> Event {
    Event::default().event(name).data(serde_json::to_string(data).unwrap_or_default())
}
