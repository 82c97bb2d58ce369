//! The sending side of a stream of forwarded calls. `rpc::forwarded` is the receiving side.
//!
//! Calls that are ready together leave in one write, and their replies arrive in any order.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt, stream};
use http::uri::PathAndQuery;
use parking_lot::{Mutex, MutexGuard};
use prost::Message;
use raft::concurrent::spawn;
use tokio::sync::{Notify, oneshot};
use tonic::Status;

use super::messages::{CALLS_IN_FLIGHT_MAX, ForwardedCall, ForwardedReply, STREAM_CHUNK_BYTES_MAX};
use super::{BytesCodec, PeerChannel, RESPONSE_BYTES_MAX, error_from_status, mark_as_forwarded, no_response_error};
use crate::error::Error;
use crate::ports::FORWARD_PATH;
use crate::wire::status;

/// The result of a call, or `None` if the other node has certainly not started it.
type CallOutcome = Option<Result<Bytes, Error>>;

/// The calls that this node forwards to one other node.
#[derive(Default)]
pub struct CallStream {
    state: Mutex<StreamState>,
    /// Wakes the writer: the connection's task, which waits in `next_item`.
    writer_wakeup: Notify,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum StreamPhase {
    #[default]
    Opening,
    Open,
    /// The other node starts no further call.
    Closing,
    Ended,
}

#[derive(Default)]
struct StreamState {
    phase: StreamPhase,
    last_id: u64,
    waiting_callers: HashMap<u64, WaitingCaller>,
    /// The waiting calls that the connection has not taken yet.
    unsent_calls: BTreeMap<u64, ForwardedCall>,
    /// The ids of calls that were cancelled after they had been sent.
    unsent_cancellations: Vec<u64>,
    is_writer_idle: bool,
}

struct WaitingCaller {
    caller: oneshot::Sender<CallOutcome>,
    /// The parts of a large response that have arrived.
    partial_response: Vec<u8>,
}

/// Withdraws or cancels a call when its caller stops waiting.
struct CancelOnDrop<'a> {
    stream: &'a CallStream,
    id: u64,
}

impl CallStream {
    /// Opens a stream in the background.
    pub(super) fn open(channel: PeerChannel) -> Arc<CallStream> {
        let stream: Arc<CallStream> = Arc::default();
        let running: Arc<CallStream> = stream.clone();
        spawn(async move {
            let failure: Option<Status> = running.clone().run(channel).await.err();
            running.end(failure.as_ref().map_or("the stream has ended", Status::message));
        });
        stream
    }

    pub(super) fn phase(&self) -> StreamPhase {
        self.state.lock().phase
    }

    /// Makes a call, and returns its encoded response. Dropping the future cancels the call.
    ///
    /// Returns `None` if the other node has not started the call and never will: the request is too large, or the
    /// stream is full or closing. The caller may then send it in another way.
    pub async fn try_call(&self, mut item: ForwardedCall) -> Option<Result<Bytes, Error>> {
        let timeout: Duration = Duration::from_micros(item.timeout_us);
        let (caller, outcome) = oneshot::channel::<CallOutcome>();
        let _cancel_on_drop: CancelOnDrop<'_> = {
            let mut state = self.state.lock();
            if state.phase != StreamPhase::Open
                || state.waiting_callers.len() >= CALLS_IN_FLIGHT_MAX
                // Only responses can be split into chunks.
                || item.request.len() > STREAM_CHUNK_BYTES_MAX
            {
                return None;
            }
            state.last_id += 1;
            let id: u64 = state.last_id;
            item.id = id;
            state.waiting_callers.insert(id, WaitingCaller { caller, partial_response: Vec::new() });
            state.unsent_calls.insert(id, item);
            self.wake_writer(state);
            CancelOnDrop { stream: self, id }
        };
        match tokio::time::timeout(timeout, outcome).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) | Err(_) => Some(Err(no_response_error("the timeout expired"))),
        }
    }

    /// Ends the stream. The outcome of each call that was sent is unknown.
    pub(super) fn end(&self, reason: &str) {
        let mut state = self.state.lock();
        state.phase = StreamPhase::Ended;
        let unsent: BTreeMap<u64, ForwardedCall> = std::mem::take(&mut state.unsent_calls);
        for (id, waiter) in state.waiting_callers.drain() {
            let _ = waiter.caller.send((!unsent.contains_key(&id)).then(|| Err(no_response_error(reason))));
        }
        self.wake_writer(state);
    }

    async fn run(self: Arc<Self>, channel: PeerChannel) -> Result<(), Status> {
        let items = stream::unfold(self.clone(), |stream: Arc<CallStream>| async move {
            let item: ForwardedCall = stream.next_item().await?;
            Some((Bytes::from(item.encode_to_vec()), stream))
        });
        let mut grpc = tonic::client::Grpc::new(channel);
        grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let path: PathAndQuery = PathAndQuery::from_static(FORWARD_PATH);
        let mut replies = grpc.streaming(mark_as_forwarded(items), path, BytesCodec).boxed().await?.into_inner();
        {
            let mut state = self.state.lock();
            if state.phase == StreamPhase::Opening {
                state.phase = StreamPhase::Open;
            }
        }
        while let Some(reply) = replies.message().await? {
            self.receive(ForwardedReply::decode(reply).map_err(|error| Status::internal(error.to_string()))?)?;
        }
        Ok(())
    }

    /// Returns the next message to send, or `None` when the stream has ended.
    async fn next_item(&self) -> Option<ForwardedCall> {
        loop {
            {
                let mut state = self.state.lock();
                if state.phase == StreamPhase::Ended {
                    return None;
                }
                if let Some(id) = state.unsent_cancellations.pop() {
                    return Some(ForwardedCall { id, is_cancellation: true, ..ForwardedCall::default() });
                }
                if let Some((_, item)) = state.unsent_calls.pop_first() {
                    return Some(item);
                }
                state.is_writer_idle = true;
            }
            self.writer_wakeup.notified().await;
            // Let the other ready tasks run first, since they may forward calls too.
            tokio::task::yield_now().await;
        }
    }

    fn wake_writer(&self, mut state: MutexGuard<'_, StreamState>) {
        let was_idle: bool = std::mem::take(&mut state.is_writer_idle);
        drop(state);
        if was_idle {
            self.writer_wakeup.notify_one();
        }
    }

    fn receive(&self, reply: ForwardedReply) -> Result<(), Status> {
        let mut state = self.state.lock();
        if reply.is_closing {
            if state.phase == StreamPhase::Open {
                state.phase = StreamPhase::Closing;
            }
            state.unsent_calls.clear();
            // A closing reply has the id of the last call that the other node accepted. Later calls never start.
            for (_, waiter) in state.waiting_callers.extract_if(|id, _| *id > reply.id) {
                let _ = waiter.caller.send(None);
            }
        } else if reply.has_more {
            let Some(waiter) = state.waiting_callers.get_mut(&reply.id) else { return Ok(()) };
            if waiter.partial_response.len() >= RESPONSE_BYTES_MAX {
                return Err(Status::internal(format!("a response has more than {RESPONSE_BYTES_MAX} bytes")));
            }
            waiter.partial_response.extend_from_slice(&reply.response);
        } else if let Some(WaitingCaller { caller, partial_response: mut parts }) =
            state.waiting_callers.remove(&reply.id)
        {
            drop(state);
            let _ = caller.send(Some(match reply.error {
                Some(error) => Err(error_from_status(status::from_status_proto(error))),
                None if parts.is_empty() => Ok(reply.response),
                None => {
                    parts.extend_from_slice(&reply.response);
                    Ok(parts.into())
                }
            }));
        }
        Ok(())
    }
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        let mut state = self.stream.state.lock();
        if state.waiting_callers.remove(&self.id).is_some() && state.unsent_calls.remove(&self.id).is_none() {
            state.unsent_cancellations.push(self.id);
            self.stream.wake_writer(state);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::future::BoxFuture;

    use super::*;
    use crate::wire::status::Reason;

    fn open() -> CallStream {
        let stream = CallStream::default();
        stream.state.lock().phase = StreamPhase::Open;
        stream
    }

    fn item() -> ForwardedCall {
        ForwardedCall { timeout_us: 3_600_000_000, ..ForwardedCall::default() }
    }

    /// Queues a call.
    fn begin(stream: &CallStream) -> BoxFuture<'_, CallOutcome> {
        let mut call = tokio::task::unconstrained(stream.try_call(item())).boxed();
        assert!((&mut call).now_or_never().is_none());
        call
    }

    /// Takes what the connection would send: each id, and whether it is a cancellation.
    fn send(stream: &CallStream) -> Vec<(u64, bool)> {
        std::iter::from_fn(|| stream.next_item().now_or_never()?).map(|item| (item.id, item.is_cancellation)).collect()
    }

    fn is_unknown(outcome: CallOutcome) -> bool {
        matches!(outcome, Some(Err(Error::OutcomeUnknown { .. })))
    }

    #[tokio::test]
    async fn a_small_response_overtakes_a_large_one_and_errors_keep_their_reason() {
        let stream = open();
        let mut large = begin(&stream);
        let small = begin(&stream);
        let rejected = begin(&stream);
        assert_eq!(send(&stream), [(1, false), (2, false), (3, false)]);
        let response: Bytes = (0..2 * STREAM_CHUNK_BYTES_MAX + 1).map(|place| (place % 251) as u8).collect();
        let mut rest = ForwardedReply::new(1, Ok(response.clone()));
        stream.receive(rest.split_off_first_part().expect("large")).expect("valid");
        stream.receive(ForwardedReply::new(3, Err(Error::ShuttingDown.into()))).expect("valid");
        stream.receive(ForwardedReply::new(2, Ok("small".into()))).expect("valid");
        assert_eq!(small.await.expect("started").expect("answered"), "small");
        assert!(Reason::ShuttingDown.matches(&rejected.await.expect("started").expect_err("rejected")));
        assert!((&mut large).now_or_never().is_none());
        stream.receive(rest.split_off_first_part().expect("large")).expect("valid");
        assert_eq!(rest.split_off_first_part(), None);
        stream.receive(rest).expect("valid");
        assert_eq!(large.await.expect("started").expect("answered"), response);
    }

    #[tokio::test(start_paused = true)]
    async fn an_abandoned_call_is_withdrawn_or_cancelled() {
        let stream = open();
        let dropped = begin(&stream);
        let expired = begin(&stream);
        send(&stream);
        drop((dropped, begin(&stream)));
        assert_eq!(send(&stream), [(1, true)]);
        assert!(is_unknown(expired.await));
        assert_eq!(send(&stream), [(2, true)]);
        assert!(stream.state.lock().waiting_callers.is_empty());
    }

    /// Fails if a call that may have been started is handed back, which would make it run twice.
    #[tokio::test]
    async fn only_a_call_that_was_not_started_is_handed_back() {
        let stream = open();
        let started = begin(&stream);
        let ignored = begin(&stream);
        send(&stream);
        let unsent = begin(&stream);
        stream.receive(ForwardedReply { id: 1, is_closing: true, ..ForwardedReply::default() }).expect("valid");
        assert!(ignored.await.is_none() && unsent.await.is_none() && stream.try_call(item()).await.is_none());
        assert_eq!(send(&stream), []);
        stream.receive(ForwardedReply::new(1, Ok(Bytes::new()))).expect("valid");
        assert!(matches!(started.await, Some(Ok(_))));

        let stream = open();
        let sent = begin(&stream);
        send(&stream);
        let unsent = begin(&stream);
        stream.end("reset");
        assert!(is_unknown(sent.await) && unsent.await.is_none());
    }

    #[tokio::test]
    async fn the_size_and_the_number_of_calls_are_limited() {
        let stream = open();
        assert!(
            stream
                .try_call(ForwardedCall { request: vec![0; STREAM_CHUNK_BYTES_MAX + 1].into(), ..item() })
                .await
                .is_none()
        );
        let _calls: Vec<_> = (0..CALLS_IN_FLIGHT_MAX).map(|_| begin(&stream)).collect();
        assert!(stream.try_call(item()).await.is_none());
    }
}
